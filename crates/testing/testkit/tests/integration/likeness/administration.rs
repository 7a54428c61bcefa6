//! Listing, describing and deleting groups.

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, ListGroupsRequest, ListGroupsResponse,
};

use crate::likeness::classic;
use crate::likeness::consumer;
use crate::likeness::offsets::commit_by;
use crate::likeness::talk::Talk;

fn strings(words: &[&str]) -> Vec<KafkaString> {
    words.iter().map(|word| KafkaString::from(*word)).collect()
}

/// By both calls, in the newest versions.
pub(crate) async fn describe(talk: &mut Talk, what: &str, group: &str) {
    describe_classic(talk, what, 6, &[group]).await;
    describe_consumer(talk, what, 1, &[group]).await;
}

async fn describe_classic(talk: &mut Talk, what: &str, version: i16, groups: &[&str]) {
    let request = DescribeGroupsRequest { groups: strings(groups), ..Default::default() };
    talk.begin("main", version, request).await;
    let mut answer: DescribeGroupsResponse = talk.answer("main", version).await;
    for group in &mut answer.groups {
        group.members.sort_by_key(|member| talk.named(&member.member_id));
    }
    talk.note(what, version, &answer);
}

async fn describe_consumer(talk: &mut Talk, what: &str, version: i16, groups: &[&str]) {
    let request = ConsumerGroupDescribeRequest { group_ids: strings(groups), ..Default::default() };
    talk.begin("main", version, request).await;
    let mut answer: ConsumerGroupDescribeResponse = talk.answer("main", version).await;
    for group in &mut answer.groups {
        group.members.sort_by_key(|member| talk.named(&member.member_id));
        for member in &mut group.members {
            member.subscribed_topic_names.sort();
            for assignment in [&mut member.assignment, &mut member.target_assignment] {
                assignment.topic_partitions.iter_mut().for_each(|t| t.partitions.sort_unstable());
            }
        }
    }
    talk.note(what, version, &answer);
}

pub(crate) async fn delete_groups(talk: &mut Talk, what: &str, groups: &[&str]) {
    for version in [0, 2] {
        let request = DeleteGroupsRequest { groups_names: strings(groups) };
        talk.begin("main", version, request).await;
        let mut answer: DeleteGroupsResponse = talk.answer("main", version).await;
        answer.results.sort_by(|a, b| a.group_id.cmp(&b.group_id));
        talk.note(what, version, &answer);
    }
}

async fn list(talk: &mut Talk, what: &str, version: i16, states: &[&str], types: &[&str]) {
    let request =
        ListGroupsRequest { states_filter: strings(states), types_filter: strings(types) };
    talk.begin("main", version, request).await;
    let mut answer: ListGroupsResponse = talk.answer("main", version).await;
    answer.groups.retain(|group| group.group_id.starts_with("list-"));
    answer.groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    talk.note(what, version, &answer);
}

pub(crate) async fn talk(talk: &mut Talk) {
    finding(talk).await;
    talk.scene("groups as a whole");
    for version in 0..=6 {
        describe_classic(talk, "unknown", version, &["nothing"]).await;
    }
    describe_classic(talk, "no id", 6, &[""]).await;
    describe_classic(talk, "none", 6, &[]).await;
    for version in 0..=1 {
        describe_consumer(talk, "unknown", version, &["nothing"]).await;
    }
    describe_consumer(talk, "no id", 1, &[""]).await;
    delete_groups(talk, "unknown", &["nothing"]).await;
    delete_groups(talk, "no id", &[""]).await;
    delete_groups(talk, "none", &[]).await;

    commit_by(talk, "a simple group", 8, "list-simple", -1, "").await;
    for version in 0..=6 {
        describe_classic(talk, "simple", version, &["list-simple"]).await;
    }
    describe_consumer(talk, "simple", 1, &["list-simple"]).await;
    let member = classic::stable(talk, "list-stable").await;
    let left = classic::stable(talk, "list-empty").await;
    classic::leave(talk, "the only member", 5, "list-empty", &[(&left, None)]).await;
    for version in 0..=6 {
        describe_classic(talk, "stable", version, &["list-stable"]).await;
    }
    consumer::join_group(talk, "list-consumer").await;
    for version in 0..=5 {
        list(talk, "all", version, &[], &[]).await;
    }
    for state in ["Stable", "stable", "Empty", "Dead", "nonsense", "", "Assigning"] {
        list(talk, &format!("state {state}"), 5, &[state], &[]).await;
    }
    for kind in ["classic", "consumer", "Consumer", "CLASSIC", "nonsense", "", "share"] {
        list(talk, &format!("type {kind}"), 5, &[], &[kind]).await;
    }
    list(talk, "states and types", 5, &["Empty", "Stable"], &["classic", "consumer"]).await;
    list(talk, "what is known and what not", 5, &["Empty", "nonsense"], &[]).await;
    delete_groups(talk, "several", &["list-simple", "list-empty", "list-stable"]).await;
    list(talk, "what is left", 5, &[], &[]).await;
    classic::leave(talk, "the only member", 5, "list-stable", &[(&member, None)]).await;
}

/// Addresses are everybody's own.
async fn finding(talk: &mut Talk) {
    talk.scene("finding the coordinator");
    for (key, kind) in [("group", 0), ("", 0), ("group", 7)] {
        for version in 0..=6 {
            if version == 0 && kind != 0 {
                continue;
            }
            let mut request = FindCoordinatorRequest { key_type: kind, ..Default::default() };
            match version {
                ..=3 => request.key = key.into(),
                _ => request.coordinator_keys = strings(&[key]),
            }
            talk.begin("main", version, request).await;
            let mut answer: FindCoordinatorResponse = talk.answer("main", version).await;
            (answer.host, answer.port) = (KafkaString::default(), answer.port.signum());
            answer.node_id = answer.node_id.signum();
            for found in &mut answer.coordinators {
                (found.host, found.port) = (KafkaString::default(), found.port.signum());
                found.node_id = found.node_id.signum();
            }
            talk.note(&format!("{key:?} of type {kind}"), version, &answer);
        }
    }
}
