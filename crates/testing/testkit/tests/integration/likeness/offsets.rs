//! Committing, fetching and deleting offsets, in every version.

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_kafka::messages::offset_delete::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use thalweg_kafka::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use thalweg_kafka::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};
use thalweg_types::Uuid;

use crate::likeness::talk::Talk;

/// First version of both calls that names topics by id.
const BY_ID_SINCE: i16 = 10;
/// First version of OffsetFetch for several groups.
const MANY_GROUPS_SINCE: i16 = 8;

/// A commit of `topic`, partition 0.
fn commit(group: &str, generation: i32, member: &str) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition {
        partition_index: 0,
        committed_offset: 7,
        committed_metadata: Some("words".into()),
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: generation,
        member_id: member.into(),
        topics: vec![OffsetCommitRequestTopic {
            name: "topic".into(),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    }
}

async fn commits(talk: &mut Talk, what: &str, version: i16, request: OffsetCommitRequest) {
    let _: OffsetCommitResponse = talk.call(what, version, request).await;
}

/// By name.
pub(crate) async fn commit_by(
    talk: &mut Talk,
    what: &str,
    version: i16,
    group: &str,
    generation: i32,
    member: &str,
) {
    commits(talk, what, version, commit(group, generation, member)).await;
}

async fn fetch(talk: &mut Talk, what: &str, version: i16, group: &str, topics: Option<&[&str]>) {
    fetch_by(talk, what, version, (group, None, -1), topics).await;
}

/// Partitions 0 and 9 of topics, or all; as a member, or nobody.
pub(crate) async fn fetch_by(
    talk: &mut Talk,
    what: &str,
    version: i16,
    (group, member, epoch): (&str, Option<&str>, i32),
    topics: Option<&[&str]>,
) {
    let partition_indexes = vec![0, 9];
    let request = match version {
        ..MANY_GROUPS_SINCE => OffsetFetchRequest {
            group_id: group.into(),
            topics: topics.map(|names| {
                let topic = |name: &&str| OffsetFetchRequestTopic {
                    name: KafkaString::from(*name),
                    partition_indexes: partition_indexes.clone(),
                };
                names.iter().map(topic).collect()
            }),
            require_stable: version >= 7,
            ..Default::default()
        },
        _ => OffsetFetchRequest {
            groups: vec![OffsetFetchRequestGroup {
                group_id: group.into(),
                member_id: member.map(KafkaString::from),
                member_epoch: epoch,
                topics: topics.map(|names| {
                    let topic = |name: &&str| OffsetFetchRequestTopics {
                        name: KafkaString::from(*name),
                        partition_indexes: partition_indexes.clone(),
                        ..Default::default()
                    };
                    names.iter().map(topic).collect()
                }),
            }],
            require_stable: true,
            ..Default::default()
        },
    };
    talk.begin("main", version, request).await;
    let mut answer: OffsetFetchResponse = talk.answer("main", version).await;
    answer.topics.sort_by(|a, b| a.name.cmp(&b.name));
    for group in &mut answer.groups {
        group.topics.sort_by(|a, b| a.name.cmp(&b.name));
    }
    talk.note(what, version, &answer);
}

pub(crate) async fn delete_offset(
    talk: &mut Talk,
    what: &str,
    group: &str,
    topic: &str,
    partition: i32,
) {
    let partitions = vec![OffsetDeleteRequestPartition { partition_index: partition }];
    let topics = vec![OffsetDeleteRequestTopic { name: topic.into(), partitions }];
    let request = OffsetDeleteRequest { group_id: group.into(), topics };
    let _: OffsetDeleteResponse = talk.call(what, 0, request).await;
}

pub(crate) async fn talk(talk: &mut Talk) {
    talk.scene("committing");
    for version in 2..BY_ID_SINCE {
        commit_by(talk, "by nobody", version, "offsets", -1, "").await;
        commit_by(talk, "a generation of nothing", version, "nothing", 1, "").await;
        commit_by(talk, "a member of nothing", version, "nothing", 1, "nobody").await;
        commit_by(talk, "a member, no generation", version, "offsets", -1, "nobody").await;
        commit_by(talk, "no group id", version, "", -1, "").await;
    }
    for (what, change) in CHANGES {
        for version in [2, 8, 9] {
            let mut request = commit("offsets", -1, "");
            change(&mut request);
            commits(talk, what, version, request).await;
        }
    }
    let mut request = commit("offsets", -1, "");
    request.group_instance_id = Some("i".into());
    commits(talk, "an instance", 9, request).await;

    talk.scene("fetching");
    let mut request = commit("fetch", -1, "");
    request.topics[0].partitions[0].committed_leader_epoch = 0;
    commits(talk, "with an epoch", 9, request).await;
    for version in 1..BY_ID_SINCE {
        fetch(talk, "some", version, "fetch", Some(&["topic", "other", "unknown"])).await;
        fetch(talk, "none", version, "fetch", Some(&[])).await;
        fetch(talk, "of nothing", version, "nothing", Some(&["topic"])).await;
        fetch(talk, "no group id", version, "", Some(&["topic"])).await;
        if version >= 2 {
            fetch(talk, "all", version, "fetch", None).await;
            fetch(talk, "all of nothing", version, "nothing", None).await;
            fetch(talk, "all, no group id", version, "", None).await;
        }
    }
    fetch_by(talk, "a member of nothing", 9, ("nothing", Some("nobody"), 1), None).await;
    fetch_by(talk, "a member of a simple group", 9, ("fetch", Some("nobody"), 1), None).await;
    fetch_by(talk, "an epoch alone", 9, ("fetch", None, 1), None).await;
    let groups = ["fetch", "nothing", ""]
        .map(|group| OffsetFetchRequestGroup { group_id: group.into(), ..Default::default() });
    let request = OffsetFetchRequest { groups: groups.into(), ..Default::default() };
    let _: OffsetFetchResponse = talk.call("several groups", 9, request).await;

    for offset in [-1, -2] {
        let mut request = commit("negative", -1, "");
        request.topics[0].partitions[0].committed_offset = offset;
        commits(talk, "a negative offset", 2, request).await;
        fetch(talk, "a negative offset", 9, "negative", None).await;
    }

    talk.scene("deleting offsets");
    delete_offset(talk, "of nothing", "nothing", "topic", 0).await;
    delete_offset(talk, "no group id", "", "topic", 0).await;
    delete_offset(talk, "an unknown topic", "fetch", "unknown", 0).await;
    delete_offset(talk, "an unknown partition", "fetch", "topic", 99).await;
    delete_offset(talk, "not committed", "fetch", "other", 0).await;
    delete_offset(talk, "committed", "fetch", "topic", 0).await;
    delete_offset(talk, "the group had nothing else", "fetch", "topic", 0).await;
    fetch(talk, "after that", 9, "fetch", None).await;
    let request = OffsetDeleteRequest { group_id: "offsets".into(), ..Default::default() };
    let _: OffsetDeleteResponse = talk.call("nothing of it", 0, request).await;
}

pub(crate) async fn by_topic_id(talk: &mut Talk, known: Uuid) {
    talk.scene("offsets by topic id");
    let fetch = |topics| {
        let group =
            OffsetFetchRequestGroup { group_id: "by-id".into(), topics, ..Default::default() };
        OffsetFetchRequest { groups: vec![group], ..Default::default() }
    };
    for (what, topic_id) in
        [("known", known), ("unknown", Uuid::from_bytes([7; 16])), ("zero", Uuid::ZERO)]
    {
        let mut request = commit("by-id", -1, "");
        request.topics[0].topic_id = topic_id;
        commits(talk, what, BY_ID_SINCE, request).await;
        let topic = OffsetFetchRequestTopics {
            topic_id,
            partition_indexes: vec![0, 9],
            ..Default::default()
        };
        let _: OffsetFetchResponse = talk.call(what, BY_ID_SINCE, fetch(Some(vec![topic]))).await;
    }
    let _: OffsetFetchResponse = talk.call("all", BY_ID_SINCE, fetch(None)).await;
}

type Change = fn(&mut OffsetCommitRequest);

/// What a simple group may ask for and what not.
const CHANGES: [(&str, Change); 9] = [
    ("no topics", |request| request.topics.clear()),
    ("no partitions", |request| request.topics[0].partitions.clear()),
    ("an unknown topic", |request| request.topics[0].name = "unknown".into()),
    ("a name that is none", |request| request.topics[0].name = "a/b".into()),
    ("no name", |request| request.topics[0].name = "".into()),
    ("an unknown partition", |request| request.topics[0].partitions[0].partition_index = 99),
    ("a negative offset", |request| request.topics[0].partitions[0].committed_offset = -5),
    ("no metadata", |request| request.topics[0].partitions[0].committed_metadata = None),
    ("much metadata", |request| {
        request.topics[0].partitions[0].committed_metadata = Some("m".repeat(4097).into());
    }),
];
