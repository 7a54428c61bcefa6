//! The consumer protocol (KIP-848): heartbeats, who is refused what, and calls of one protocol in groups of the other.

use std::collections::BTreeMap;

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::consumer_group_heartbeat::OwnedTopicPartitions;
use thalweg_kafka::messages::update_features::FeatureUpdateKey;
use thalweg_kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, JoinGroupRequest, SyncGroupResponse, UpdateFeaturesRequest,
    UpdateFeaturesResponse,
};
use thalweg_types::Uuid;

use crate::likeness::administration::{delete_groups, describe};
use crate::likeness::classic::{self, heartbeat, join, joins, leave, protocols, sync};
use crate::likeness::offsets::{commit_by, delete_offset, fetch_by};
use crate::likeness::talk::Talk;

type Beat = ConsumerGroupHeartbeatRequest;

/// A first heartbeat.
fn first(group: &str, member: &str) -> Beat {
    Beat {
        group_id: group.into(),
        member_id: member.into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["topic".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

/// A heartbeat without news.
fn next(group: &str, member: &str, epoch: i32) -> Beat {
    Beat {
        group_id: group.into(),
        member_id: member.into(),
        member_epoch: epoch,
        ..Default::default()
    }
}

fn with_instance(beat: Beat, instance: &str) -> Beat {
    Beat { instance_id: Some(instance.into()), ..beat }
}

async fn beats(
    talk: &mut Talk,
    what: &str,
    version: i16,
    request: Beat,
) -> ConsumerGroupHeartbeatResponse {
    talk.begin("main", version, request).await;
    let mut answer: ConsumerGroupHeartbeatResponse = talk.answer("main", version).await;
    if version == 0 && answer.member_id.is_some() {
        answer.member_id = Some("<made up>".into());
    }
    for topic in answer.assignment.iter_mut().flat_map(|share| &mut share.topic_partitions) {
        topic.partitions.sort_unstable();
    }
    talk.note(what, version, &answer);
    answer
}

/// A member `member` that has what it was assigned; its epoch is 1, or what a group that was there before made of it.
pub(crate) async fn join_group(talk: &mut Talk, group: &str) {
    let _: ConsumerGroupHeartbeatResponse = talk.ask(1, first(group, "member")).await;
}

fn owned(id: Uuid, partitions: &[i32]) -> Option<Vec<OwnedTopicPartitions>> {
    Some(vec![OwnedTopicPartitions { topic_id: id, partitions: partitions.to_vec() }])
}

pub(crate) async fn talk(talk: &mut Talk, topic_id: Uuid) {
    let joined: ConsumerGroupHeartbeatResponse = talk.ask(1, first("first-epoch", "member")).await;
    talk.first_epoch = joined.member_epoch;
    invalid(talk, topic_id).await;
    one_member(talk, topic_id).await;
    static_members(talk).await;
    other_protocol(talk).await;
}

pub(crate) async fn removed(talk: &mut Talk, topic_id: Uuid) {
    talk.scene("a member that does not revoke");
    let group = "stuck";
    let epoch = beats(talk, "joins", 1, first(group, "slow")).await.member_epoch;
    let holding = Beat { topic_partitions: owned(topic_id, &[0, 1]), ..next(group, "slow", epoch) };
    for beat in [holding.clone(), first(group, "new"), holding] {
        let _: ConsumerGroupHeartbeatResponse = talk.ask(1, beat).await;
    }
    holdings(talk, group).await;
    leave(talk, "by its member id", 5, group, &[("slow", None)]).await;
    holdings(talk, group).await;
}

/// No scene of the consumer protocol can follow this one.
pub(crate) async fn switched_off(talk: &mut Talk) {
    talk.scene("group.version=0");
    let feature_updates =
        vec![with!(FeatureUpdateKey { feature: "group.version".into(), upgrade_type: 2 })];
    let _: UpdateFeaturesResponse =
        talk.ask(2, with!(UpdateFeaturesRequest { feature_updates })).await;
    tokio::time::sleep(super::configs::SETTLING).await;
    beats(talk, "joins", 1, first("late", "member")).await;
    holdings(talk, "stuck").await;
}

async fn holdings(talk: &mut Talk, group: &str) {
    let request = with!(ConsumerGroupDescribeRequest { group_ids: vec![group.into()] });
    let answer: ConsumerGroupDescribeResponse = talk.ask(1, request).await;
    let held = answer.groups[0].members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        (member.member_id.as_str(), topics.map(|topic| topic.partitions.len()).sum::<usize>())
    });
    let (code, held) = (answer.groups[0].error_code, held.collect::<BTreeMap<_, _>>());
    talk.write(format!("ConsumerGroupDescribe: error_code: {code}, partitions {held:?}"));
}

type Change = fn(&mut Beat);

const CHANGES: [(&str, Change); 22] = [
    ("no group id", |beat| beat.group_id = "".into()),
    ("no rebalance timeout", |beat| beat.rebalance_timeout_ms = -1),
    ("rebalance timeout 0", |beat| beat.rebalance_timeout_ms = 0),
    ("no subscription", |beat| beat.subscribed_topic_names = None),
    ("nothing owned is not said", |beat| beat.topic_partitions = None),
    ("an epoch that is none", |beat| beat.member_epoch = -3),
    ("epoch -2 without instance", |beat| beat.member_epoch = -2),
    ("epoch -2 with instance", |beat| {
        (beat.member_epoch, beat.instance_id) = (-2, Some("i".into()));
    }),
    ("leaves what is not there", |beat| beat.member_epoch = -1),
    ("an epoch of another time", |beat| beat.member_epoch = 5),
    ("an empty instance", |beat| beat.instance_id = Some("".into())),
    ("an empty rack", |beat| beat.rack_id = Some("".into())),
    ("an empty assignor", |beat| beat.server_assignor = Some("".into())),
    ("an unknown assignor", |beat| beat.server_assignor = Some("sticky".into())),
    ("a topic name that is none", |beat| beat.subscribed_topic_names = Some(vec!["a/b".into()])),
    ("owns something at once", |beat| beat.topic_partitions = owned(Uuid::ZERO, &[0])),
    ("an empty subscription", |beat| beat.subscribed_topic_names = Some(Vec::new())),
    ("a topic that is not there", |beat| {
        beat.subscribed_topic_names = Some(vec!["unknown".into()]);
    }),
    ("the same topic twice", |beat| {
        beat.subscribed_topic_names = Some(vec!["topic".into(), "topic".into()]);
    }),
    ("the other assignor", |beat| beat.server_assignor = Some("range".into())),
    ("a rack", |beat| beat.rack_id = Some("here".into())),
    ("everything as it should be", |_| {}),
];

async fn invalid(talk: &mut Talk, topic_id: Uuid) {
    talk.scene("first heartbeats");
    for (number, (what, change)) in CHANGES.into_iter().enumerate() {
        for version in [0, 1] {
            let id = if version == 0 { "" } else { "member" };
            let mut beat = first(&format!("first-{number}-{version}"), id);
            change(&mut beat);
            beats(talk, what, version, beat).await;
        }
    }
    beats(talk, "no member id", 1, first("first", "")).await;
    beats(talk, "a member id in version 0", 0, first("first-0", "member")).await;
    beats(
        talk,
        "owns it at once",
        1,
        Beat { topic_partitions: owned(topic_id, &[0]), ..first("first-own", "member") },
    )
    .await;
    for (number, regex) in ["top.*", "", "(", "nothing.*"].into_iter().enumerate() {
        let beat = Beat {
            subscribed_topic_names: None,
            subscribed_topic_regex: Some(regex.into()),
            ..first(&format!("regex-{number}"), "member")
        };
        beats(talk, &format!("expression {regex:?}"), 1, beat.clone()).await;
        let both = Beat { subscribed_topic_names: Some(vec!["topic".into()]), ..beat };
        let both = Beat { group_id: format!("both-{number}").into(), ..both };
        beats(talk, &format!("names and {regex:?}"), 1, both).await;
    }
}

async fn one_member(talk: &mut Talk, topic_id: Uuid) {
    talk.scene("a consumer group of one");
    let group = "consumer-one";
    let joined = beats(talk, "joins", 1, first(group, "member")).await;
    let epoch = joined.member_epoch;
    beats(talk, "joins once more", 1, first(group, "member")).await;
    let has =
        |epoch| Beat { topic_partitions: owned(topic_id, &[0, 1]), ..next(group, "member", epoch) };
    beats(talk, "has it", 1, has(epoch)).await;
    beats(talk, "no news", 1, next(group, "member", epoch)).await;
    beats(talk, "no member id", 1, next(group, "", epoch)).await;
    beats(talk, "an epoch to come", 1, next(group, "member", epoch + 1)).await;
    beats(talk, "another member", 1, next(group, "nobody", epoch)).await;
    beats(talk, "another member leaves", 1, next(group, "nobody", -1)).await;
    beats(talk, "an instance that it has not", 1, with_instance(next(group, "member", epoch), "i"))
        .await;
    let stranger = Beat { topic_partitions: owned(topic_id, &[9]), ..next(group, "member", epoch) };
    beats(talk, "has what is not its own", 1, stranger).await;
    let changed = |change: fn(&mut Beat)| {
        let mut beat = next(group, "member", epoch);
        change(&mut beat);
        beat
    };
    let beat = changed(|beat| beat.server_assignor = Some("nonsense".into()));
    beats(talk, "an unknown assignor", 1, beat).await;
    let beat = changed(|beat| beat.subscribed_topic_regex = Some("(".into()));
    beats(talk, "an expression that is none", 1, beat).await;
    let beat = changed(|beat| {
        beat.subscribed_topic_names = Some(vec!["topic".into(), "unknown".into()]);
    });
    let news = beats(talk, "a subscription that changes", 1, beat).await;
    beats(talk, "an epoch of before", 1, next(group, "member", epoch)).await;
    beats(talk, "an epoch of before, has it", 1, has(epoch)).await;
    beats(talk, "the new epoch", 1, has(news.member_epoch)).await;
    beats(
        talk,
        "joins again after it was fenced",
        1,
        Beat {
            subscribed_topic_names: Some(vec!["topic".into(), "unknown".into()]),
            ..first(group, "member")
        },
    )
    .await;
    describe(talk, "stable", group).await;
    let epoch = news.member_epoch;
    for version in [2, 8, 9] {
        commit_by(talk, "by the member", version, group, epoch, "member").await;
        commit_by(talk, "an epoch of before", version, group, epoch - 1, "member").await;
        commit_by(talk, "an epoch to come", version, group, epoch + 1, "member").await;
        commit_by(talk, "another member", version, group, epoch, "nobody").await;
        commit_by(talk, "by nobody", version, group, -1, "").await;
        commit_by(talk, "no epoch", version, group, -1, "member").await;
    }
    for (what, member, epoch) in [
        ("by the member", Some("member"), epoch),
        ("an epoch of before", Some("member"), epoch - 1),
        ("an epoch to come", Some("member"), epoch + 1),
        ("another member", Some("nobody"), epoch),
        ("by nobody", None, -1),
        ("an epoch alone", None, epoch),
        ("no epoch", Some("member"), -1),
    ] {
        fetch_by(talk, what, 9, (group, member, epoch), Some(&["topic"])).await;
    }
    delete_offset(talk, "subscribed", group, "topic", 0).await;
    delete_offset(talk, "not subscribed", group, "other", 0).await;
    delete_groups(talk, "not empty", &[group]).await;
    let second = beats(talk, "a second member", 1, first(group, "second")).await;
    beats(talk, "the first hears of it", 1, next(group, "member", epoch)).await;
    beats(talk, "the second", 1, next(group, "second", second.member_epoch)).await;
    beats(talk, "the second leaves", 1, next(group, "second", -1)).await;
    beats(talk, "the second has left", 1, next(group, "second", second.member_epoch)).await;
    beats(talk, "leaves", 1, next(group, "member", -1)).await;
    beats(talk, "leaves once more", 1, next(group, "member", -1)).await;
    describe(talk, "empty", group).await;
    commit_by(talk, "empty, by nobody", 9, group, -1, "").await;
    commit_by(talk, "empty, by who left", 9, group, epoch, "member").await;
    delete_offset(talk, "empty", group, "topic", 0).await;
    delete_groups(talk, "empty", &[group]).await;
    describe(talk, "deleted", group).await;
}

async fn static_members(talk: &mut Talk) {
    talk.scene("static members of a consumer group");
    let group = "consumer-static";
    let joined = beats(talk, "joins", 1, with_instance(first(group, "old"), "i")).await;
    let epoch = joined.member_epoch;
    beats(talk, "its place is taken", 1, with_instance(first(group, "new"), "i")).await;
    beats(talk, "the id alone", 1, next(group, "old", epoch)).await;
    beats(talk, "another id", 1, with_instance(next(group, "nobody", epoch), "i")).await;
    beats(talk, "goes for a while", 1, with_instance(next(group, "old", -2), "i")).await;
    describe(talk, "while it is gone", group).await;
    beats(talk, "comes back as another", 1, with_instance(first(group, "new"), "i")).await;
    beats(talk, "the old one", 1, with_instance(next(group, "old", epoch), "i")).await;
    beats(talk, "the old one leaves", 1, with_instance(next(group, "old", -1), "i")).await;
    leave(talk, "by another protocol", 5, group, &[("", Some("i"))]).await;
    beats(talk, "the new one leaves", 1, with_instance(next(group, "new", -1), "i")).await;
    describe(talk, "empty", group).await;
}

async fn other_protocol(talk: &mut Talk) {
    talk.scene("classic calls in a consumer group");
    let group = "upgraded";
    join_group(talk, group).await;
    heartbeat(talk, "its member", group, 1, "member").await;
    heartbeat(talk, "nobody", group, 1, "nobody").await;
    let _: SyncGroupResponse = talk.call("its member", 5, sync(group, 1, "member", &[])).await;
    let _: SyncGroupResponse = talk.call("nobody", 5, sync(group, 1, "nobody", &[])).await;
    leave(talk, "nobody", 5, group, &[("nobody", None)]).await;
    let other = JoinGroupRequest { protocol_type: "connect".into(), ..join(group, "") };
    joins(talk, "another type", 9, other).await;
    let mut garbage = join(group, "");
    garbage.protocols[0].metadata = bytes::Bytes::from_static(b"?");
    joins(talk, "no subscription inside", 9, garbage).await;
    joins(talk, "an unknown id", 9, join(group, "nobody")).await;
    let asked = joins(talk, "a classic member", 9, join(group, "")).await;
    let id = asked.member_id.to_string();
    let joined = joins(talk, "with its id", 9, join(group, &id)).await;
    let generation = joined.generation_id;
    heartbeat(talk, "the classic member", group, generation, &id).await;
    heartbeat(talk, "another generation", group, generation + 5, &id).await;
    let _: SyncGroupResponse = talk.call("it syncs", 5, sync(group, generation, &id, &[])).await;
    leave(talk, "the classic member", 5, group, &[(&id, None)]).await;
    beats(talk, "the other leaves", 1, next(group, "member", -1)).await;

    talk.scene("heartbeats of the consumer protocol in classic groups");
    let member = classic::stable(talk, "classic-consumer").await;
    beats(talk, "no member, some epoch", 1, next("classic-consumer", "nobody", 1)).await;
    beats(talk, "nobody leaves", 1, next("classic-consumer", "nobody", -1)).await;
    leave(talk, "the classic member", 5, "classic-consumer", &[(&member, None)]).await;
    beats(talk, "joins the empty group", 1, first("classic-consumer", "new")).await;
    describe(talk, "of the other protocol now", "classic-consumer").await;

    let other = JoinGroupRequest {
        protocol_type: "connect".into(),
        protocols: protocols(&["x"]),
        ..join("connect", "")
    };
    let asked = joins(talk, "a group of something else", 9, other.clone()).await;
    let id = asked.member_id.clone();
    joins(talk, "its member", 9, JoinGroupRequest { member_id: id.clone(), ..other }).await;
    beats(talk, "joins a group of something else", 1, first("connect", "member")).await;
    let name = KafkaString::from("connect");
    leave(talk, "its member", 5, &name, &[(&id, None)]).await;
}
