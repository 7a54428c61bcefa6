//! Share groups (KIP-932): members, sessions, acknowledgements and offsets.
//!
//! Only what clients act on is written down. Epochs, leader hints and the moment at which an assignment arrives are everybody's own.

use std::time::Duration;

use thalweg_kafka::messages::*;
use thalweg_record::BatchBuilder;
use thalweg_types::{CompressionType, ErrorCode, Timestamp, Uuid};

use crate::likeness::talk::Talk;

const TOPIC: &str = "jobs";
const GROUP: &str = "queue";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// The first and last offset, and their types.
type Batch<'a> = (i64, i64, &'a [i8]);

/// One member's share session.
struct Session {
    member: &'static str,
    topic_id: Uuid,
    epoch: i32,
}

pub(crate) async fn talk(talk: &mut Talk) {
    let topic_id = furnish(talk).await;
    talk.scene("members of a share group");
    members(talk).await;
    talk.scene("share sessions and acknowledgements");
    sessions(talk, topic_id).await;
    talk.scene("offsets of a share group");
    offsets(talk).await;
    talk.scene("a share session without records");
    idle(talk, topic_id).await;
}

/// A new group starts at the end of the log.
async fn idle(talk: &mut Talk, topic_id: Uuid) {
    let mut answer = beat(talk, "idle", "one", 0, Some(&[TOPIC])).await;
    while answer.assignment.as_ref().is_none_or(|it| it.topic_partitions.is_empty()) {
        pause().await;
        answer = beat(talk, "idle", "one", answer.member_epoch, None).await;
    }
    let request = with!(ShareFetchRequest {
        group_id: Some("idle".into()),
        member_id: Some("one".into()),
        max_wait_ms: 500,
        max_records: 1,
        batch_size: 1,
        topics: vec![share_fetch::FetchTopic { topic_id, partitions: vec![Default::default()] }],
    });
    let answer: ShareFetchResponse = talk.ask(2, request).await;
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    let listed: Vec<_> =
        partitions.map(|it| (name(it.error_code), it.acquired_records.len())).collect();
    talk.write(format!("ShareFetch, opening: {listed:?}"));
}

/// A topic with one batch of ten records.
async fn furnish(talk: &mut Talk) -> Uuid {
    let topics = vec![with!(create_topics::CreatableTopic {
        name: TOPIC.into(),
        num_partitions: 1,
        replication_factor: 1
    })];
    let created: CreateTopicsResponse =
        talk.ask(7, with!(CreateTopicsRequest { topics, timeout_ms: 30_000 })).await;
    loop {
        let mut batch = BatchBuilder::new(CompressionType::None);
        (0..10).for_each(|_| {
            batch.push(Timestamp(i64::MAX >> 23), None, Some(b"job"), &[]).expect("it fits")
        });
        let partition_data =
            vec![produce::PartitionProduceData { index: 0, records: batch.finish().ok() }];
        let topic_data =
            vec![with!(produce::TopicProduceData { name: TOPIC.into(), partition_data })];
        let produced: ProduceResponse =
            talk.ask(12, with!(ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data })).await;
        if produced.responses[0].partition_responses[0].error_code == 0 {
            return created.topics[0].topic_id;
        }
        pause().await;
    }
}

async fn members(talk: &mut Talk) {
    describe(talk, "no such group", GROUP).await;
    // Kafka's first answers may say that its topic of share states is not there yet.
    while alter(talk, GROUP, TOPIC, 0).await != "NONE [\"NONE\"]" {
        pause().await;
    }
    describe(talk, "made by a reset", GROUP).await;
    for (what, group, member, epoch, topics) in [
        ("no group id", "", "one", 0, Some(&[TOPIC][..])),
        ("no member id", GROUP, "", 0, Some(&[TOPIC])),
        ("no topics", GROUP, "one", 0, None),
        ("an empty list of topics", GROUP, "one", 0, Some(&[])),
        ("an epoch below -1", GROUP, "one", -2, None),
        ("a stranger", GROUP, "stranger", 1, None),
        ("a stranger leaves", GROUP, "stranger", -1, None),
        ("no such group", "no queue", "one", 1, None),
    ] {
        let answer = beat(talk, group, member, epoch, topics).await;
        talk.write(format!("ShareGroupHeartbeat, {what}: {}", name(answer.error_code)));
    }
    let mut answer = beat(talk, GROUP, "one", 0, Some(&[TOPIC])).await;
    while answer.assignment.as_ref().is_none_or(|it| it.topic_partitions.is_empty()) {
        assert_eq!(answer.error_code, 0);
        pause().await;
        answer = beat(talk, GROUP, "one", answer.member_epoch, None).await;
    }
    talk.write(format!(
        "ShareGroupHeartbeat, assigned: {:?} every {} ms",
        answer.assignment.map(|it| it.topic_partitions[0].partitions.clone()),
        answer.heartbeat_interval_ms
    ));
    describe(talk, "with a member", GROUP).await;
    let reset = alter(talk, GROUP, TOPIC, 0).await;
    talk.write(format!("AlterShareGroupOffsets, with a member: {reset}"));
    delete(talk, "with a member", GROUP, TOPIC).await;
    let deleted: DeleteGroupsResponse =
        talk.ask(2, DeleteGroupsRequest { groups_names: vec![GROUP.into()] }).await;
    talk.write(format!("DeleteGroups, with a member: {}", name(deleted.results[0].error_code)));
    let join = with!(ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "consumer".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        topic_partitions: Some(Vec::new()),
    });
    let joined: ConsumerGroupHeartbeatResponse = talk.ask(1, join).await;
    talk.write(format!("ConsumerGroupHeartbeat, in a share group: {}", name(joined.error_code)));
    let listed: ListGroupsResponse =
        talk.ask(5, with!(ListGroupsRequest { types_filter: vec!["share".into()] })).await;
    talk.note("of the type share", 5, &listed);
    let ahead = beat(talk, GROUP, "one", answer.member_epoch + 5, None).await;
    talk.write(format!(
        "ShareGroupHeartbeat, an epoch from the future: {}",
        name(ahead.error_code)
    ));
    let odd = beat(talk, GROUP, "odd", 0, Some(&["^jobs$"])).await;
    talk.write(format!("ShareGroupHeartbeat, only an invalid name: {}", name(odd.error_code)));
    beat(talk, GROUP, "odd", -1, None).await;
    let left = beat(talk, GROUP, "one", -1, None).await;
    talk.write(format!(
        "ShareGroupHeartbeat, leaves: {} {}",
        name(left.error_code),
        left.member_epoch
    ));
}

async fn sessions(talk: &mut Talk, topic_id: Uuid) {
    let (mut one, mut two) = (
        Session { member: "one", topic_id, epoch: 0 },
        Session { member: "two", topic_id, epoch: 0 },
    );
    Session { epoch: 1, ..one }.fetch(talk, "no session", 1, &[]).await;
    Session { ..one }.fetch(talk, "opening with acknowledgements", 1, &[(0, 0, &[ACCEPT])]).await;
    Session { ..one }.acknowledge(talk, "in epoch 0", &[(0, 0, &[ACCEPT])]).await;
    one.fetch(talk, "four of the batch", 4, &[]).await;
    two.fetch(talk, "the next two", 2, &[]).await;
    Session { epoch: 7, ..two }.fetch(talk, "a wrong epoch", 1, &[]).await;
    one.acknowledge(talk, "another member's", &[(4, 4, &[ACCEPT])]).await;
    one.acknowledge(talk, "never delivered", &[(9, 9, &[ACCEPT])]).await;
    one.acknowledge(talk, "overlapping", &[(0, 2, &[ACCEPT]), (1, 3, &[ACCEPT])]).await;
    one.acknowledge(talk, "backwards", &[(1, 0, &[ACCEPT])]).await;
    one.acknowledge(talk, "too few types", &[(0, 2, &[ACCEPT, ACCEPT])]).await;
    one.acknowledge(talk, "an unknown type", &[(0, 0, &[9])]).await;
    one.acknowledge(talk, "partly another member's", &[(3, 4, &[ACCEPT])]).await;
    one.acknowledge(talk, "a renewal", &[(0, 0, &[RENEW])]).await;
    one.acknowledge(talk, "one of each type", &[(1, 3, &[ACCEPT, RELEASE, REJECT])]).await;
    one.acknowledge(talk, "accepted again", &[(1, 1, &[ACCEPT])]).await;
    one.fetch(talk, "the released one, while accepting", 1, &[(0, 0, &[ACCEPT])]).await;
    Session { epoch: -1, ..two }.acknowledge(talk, "closing", &[(4, 4, &[ACCEPT])]).await;
    // Kafka frees those records a moment after its answer.
    tokio::time::sleep(Duration::from_millis(500)).await;
    one.fetch(talk, "what the other one left", 1, &[(2, 2, &[ACCEPT])]).await;
    two.fetch(talk, "after closing", 1, &[]).await;
    Session { epoch: -1, ..one }.acknowledge(talk, "closing", &[(5, 5, &[ACCEPT])]).await;
}

async fn offsets(talk: &mut Talk) {
    positions(talk, "all topics", GROUP, None).await;
    positions(talk, "a topic without a position", GROUP, Some("other")).await;
    positions(talk, "no such topic", GROUP, Some("nothing")).await;
    positions(talk, "no such group", "no queue", None).await;
    for (what, group, topic) in [
        ("forwards", GROUP, TOPIC),
        ("no such topic", GROUP, "nothing"),
        ("no group id", "", TOPIC),
    ] {
        let reset = alter(talk, group, topic, 8).await;
        talk.write(format!("AlterShareGroupOffsets, {what}: {reset}"));
    }
    positions(talk, "after the reset", GROUP, Some(TOPIC)).await;
    for (what, group, topic) in [
        ("no such group", "no queue", TOPIC),
        ("no such topic", GROUP, "nothing"),
        ("no position", GROUP, "other"),
        ("all", GROUP, TOPIC),
    ] {
        delete(talk, what, group, topic).await;
    }
    positions(talk, "after the deletion", GROUP, None).await;
}

impl Session {
    /// With a strict limit on the records (KIP-1206).
    async fn fetch(
        &mut self,
        talk: &mut Talk,
        what: &str,
        max_records: i32,
        batches: &[Batch<'_>],
    ) {
        let batch =
            |&(first_offset, last_offset, types): &Batch<'_>| share_fetch::AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: types.into(),
            };
        let partitions = vec![with!(share_fetch::FetchPartition {
            acknowledgement_batches: batches.iter().map(batch).collect()
        })];
        let request = with!(ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.into()),
            share_session_epoch: self.epoch,
            max_wait_ms: 20_000,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records,
            batch_size: max_records,
            share_acquire_mode: 1,
            topics: vec![share_fetch::FetchTopic { topic_id: self.topic_id, partitions }],
        });
        let answer: ShareFetchResponse = talk.ask(2, request).await;
        self.epoch += 1;
        let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions).map(|it| {
            let acquired: Vec<_> = it
                .acquired_records
                .iter()
                .map(|it| (it.first_offset..=it.last_offset, it.delivery_count))
                .collect();
            (
                name(it.error_code),
                name(it.acknowledge_error_code),
                acquired,
                answer.acquisition_lock_timeout_ms,
            )
        });
        talk.write(format!(
            "ShareFetch, {what}: {} {:?}",
            name(answer.error_code),
            partitions.collect::<Vec<_>>()
        ));
    }

    async fn acknowledge(&mut self, talk: &mut Talk, what: &str, batches: &[Batch<'_>]) {
        let batch = |&(first_offset, last_offset, types): &Batch<'_>| {
            share_acknowledge::AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: types.into(),
            }
        };
        let partitions = vec![with!(share_acknowledge::AcknowledgePartition {
            acknowledgement_batches: batches.iter().map(batch).collect()
        })];
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.into()),
            share_session_epoch: self.epoch,
            is_renew_ack: batches.iter().any(|batch| batch.2.contains(&RENEW)),
            topics: vec![share_acknowledge::AcknowledgeTopic {
                topic_id: self.topic_id,
                partitions,
            }],
        };
        let answer: ShareAcknowledgeResponse = talk.ask(2, request).await;
        self.epoch += 1;
        let partitions: Vec<_> = answer
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|it| name(it.error_code))
            .collect();
        talk.write(format!("ShareAcknowledge, {what}: {} {partitions:?}", name(answer.error_code)));
    }
}

async fn beat(
    talk: &mut Talk,
    group: &str,
    member: &str,
    member_epoch: i32,
    topics: Option<&[&str]>,
) -> ShareGroupHeartbeatResponse {
    let subscribed_topic_names =
        topics.map(|names| names.iter().map(|name| (*name).into()).collect());
    talk.ask(
        1,
        with!(ShareGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: member.into(),
            member_epoch,
            subscribed_topic_names
        }),
    )
    .await
}

async fn describe(talk: &mut Talk, what: &str, group: &str) {
    let answer: ShareGroupDescribeResponse =
        talk.ask(1, with!(ShareGroupDescribeRequest { group_ids: vec![group.into()] })).await;
    let group = &answer.groups[0];
    let members: Vec<_> = group
        .members
        .iter()
        .map(|it| {
            (
                &it.member_id,
                &it.client_id,
                &it.subscribed_topic_names,
                it.assignment.topic_partitions.len(),
            )
        })
        .collect();
    talk.write(format!(
        "ShareGroupDescribe, {what}: {} {:?} {:?} {members:?}",
        name(group.error_code),
        group.group_state,
        group.assignor_name
    ));
}

async fn positions(talk: &mut Talk, what: &str, group: &str, topic: Option<&str>) {
    let topics = topic.map(|name| {
        vec![describe_share_group_offsets::AskedTopic {
            topic_name: name.into(),
            partitions: vec![0],
        }]
    });
    let groups = vec![describe_share_group_offsets::AskedGroup { group_id: group.into(), topics }];
    let answer: DescribeShareGroupOffsetsResponse =
        talk.ask(1, DescribeShareGroupOffsetsRequest { groups }).await;
    let partitions = answer.groups[0].topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|it| (&topic.topic_name, it.start_offset, it.lag, name(it.error_code)))
    });
    talk.write(format!(
        "DescribeShareGroupOffsets, {what}: {} {:?}",
        name(answer.groups[0].error_code),
        partitions.collect::<Vec<_>>()
    ));
}

async fn alter(talk: &mut Talk, group: &str, topic: &str, start_offset: i64) -> String {
    let partitions =
        vec![alter_share_group_offsets::AskedPartition { partition_index: 0, start_offset }];
    let topics =
        vec![alter_share_group_offsets::AskedTopic { topic_name: topic.into(), partitions }];
    let answer: AlterShareGroupOffsetsResponse =
        talk.ask(0, AlterShareGroupOffsetsRequest { group_id: group.into(), topics }).await;
    let partitions: Vec<_> = answer
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|it| name(it.error_code))
        .collect();
    format!("{} {partitions:?}", name(answer.error_code))
}

async fn delete(talk: &mut Talk, what: &str, group: &str, topic: &str) {
    let topics = vec![delete_share_group_offsets::AskedTopic { topic_name: topic.into() }];
    let answer: DeleteShareGroupOffsetsResponse =
        talk.ask(0, DeleteShareGroupOffsetsRequest { group_id: group.into(), topics }).await;
    let topics: Vec<_> = answer.responses.iter().map(|it| name(it.error_code)).collect();
    talk.write(format!("DeleteShareGroupOffsets, {what}: {} {topics:?}", name(answer.error_code)));
}

fn name(code: i16) -> &'static str {
    ErrorCode::from_code(code).map_or("?", ErrorCode::name)
}

async fn pause() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}
