//! Where a hosted member differs from a client's.

use thalweg_kafka_codec::messages::consumer_group_heartbeat::{
    AssignedTopicPartitions, Assignment,
};
use thalweg_types::{PartitionIndex, Uuid};

use super::*;
use crate::embedded::encode_assignment;

const ID: TopicId = TopicId(Uuid::from_bytes([1; 16]));

struct Host {
    member: Hosted,
    knows_topic: bool,
}

impl Host {
    fn new(protocol: Protocol) -> Self {
        let terms = Terms { retry_ms: 500, ..terms(protocol, Assignor::CooperativeSticky) };
        Self { member: Hosted::new(terms, "m".into(), String::new(), Moment(0)), knows_topic: true }
    }

    fn step(&mut self, now_ms: u64) -> Option<Call> {
        let listed = Listed { id: ID, partition_count: 2, is_internal: false };
        self.member.look_up(|_| self.knows_topic.then(|| (topic(), listed)), Moment(now_ms));
        self.member.poll_call(Moment(now_ms))
    }

    fn exchange(&mut self, now_ms: u64, answer: &Answer) -> Call {
        let call = self.step(now_ms).expect("a call is due");
        self.member.on_answer(answer, Moment(now_ms)).unwrap();
        call
    }

    /// One generation as a follower.
    fn join(&mut self, partition: i32) {
        let joined = JoinGroupResponse {
            generation_id: 1,
            member_id: "m".into(),
            protocol_name: Some(Assignor::CooperativeSticky.name().into()),
            ..Default::default()
        };
        self.exchange(0, &Answer::Join(joined));
        let assignment = encode_assignment(0, &vec![(topic(), vec![PartitionIndex(partition)])]);
        self.exchange(0, &Answer::Sync(SyncGroupResponse { assignment, ..Default::default() }));
    }

    fn changes(&mut self) -> Vec<Change> {
        std::iter::from_fn(|| self.member.poll_change()).collect()
    }
}

fn topic() -> TopicName {
    TopicName::new("t").unwrap()
}

fn only(partition: i32) -> Vec<TopicPartition> {
    vec![TopicPartition { topic: topic(), partition: PartitionIndex(partition) }]
}

fn assigning(partitions: Vec<i32>) -> Answer {
    let topic_partitions = vec![AssignedTopicPartitions { topic_id: ID.0, partitions }];
    Answer::ConsumerHeartbeat(ConsumerGroupHeartbeatResponse {
        member_epoch: 1,
        heartbeat_interval_ms: 5_000,
        assignment: Some(Assignment { topic_partitions }),
        ..Default::default()
    })
}

fn refusing(code: ErrorCode) -> Answer {
    let error_code = code.code();
    Answer::ConsumerHeartbeat(ConsumerGroupHeartbeatResponse { error_code, ..Default::default() })
}

#[test]
fn a_partition_is_reported_once_its_topic_is_known() {
    let mut host = Host { knows_topic: false, ..Host::new(Protocol::Consumer) };
    host.exchange(0, &assigning(vec![0]));
    assert!(host.step(0).is_none() && host.member.watches_topics());
    host.knows_topic = true;
    let Some(Call::ConsumerHeartbeat(request)) = host.step(0) else { panic!("no heartbeat") };
    assert_eq!(request.topic_partitions.unwrap()[0].partitions, [0]);
    assert_eq!(host.changes(), [Change::Assigned(only(0))]);
    assert!(!host.member.watches_topics());
}

#[test]
fn a_new_member_waits_three_seconds_for_its_predecessor() {
    let mut host = Host::new(Protocol::Consumer);
    let in_use = refusing(ErrorCode::UnreleasedInstanceId);
    host.exchange(0, &in_use);
    assert!(host.step(99).is_none());
    let Call::ConsumerHeartbeat(request) = host.exchange(100, &in_use) else {
        panic!("other call")
    };
    assert_eq!(request.subscribed_topic_regex.as_deref(), Some(""));
    assert!(host.member.on_answer(&in_use, Moment(3_000)).is_err());
    assert!(host.member.goodbye().is_none());
}

#[test]
fn an_idle_member_heartbeats_quickly_only_at_first() {
    let mut host = Host::new(Protocol::Consumer);
    host.exchange(0, &assigning(Vec::new()));
    assert_eq!(host.member.due(), Moment(100));
    host.exchange(3_000, &assigning(Vec::new()));
    assert_eq!(host.member.due(), Moment(8_000));
}

#[test]
fn a_fenced_member_reports_the_loss_and_joins_at_once() {
    let mut host = Host::new(Protocol::Consumer);
    host.exchange(0, &assigning(Vec::new()));
    host.exchange(100, &refusing(ErrorCode::FencedMemberEpoch));
    assert_eq!(host.changes(), [Change::Lost(Vec::new())]);
    assert!(host.step(100).is_some());
}

#[test]
fn a_refused_member_can_still_commit_and_leave() {
    let mut host = Host::new(Protocol::Consumer);
    host.exchange(0, &assigning(vec![0]));
    host.step(0);
    let refusal = refusing(ErrorCode::GroupAuthorizationFailed);
    assert!(host.member.on_answer(&refusal, Moment(0)).is_err());
    assert_eq!(host.changes(), [Change::Assigned(only(0))]);
    assert!(host.member.identity().1 == Some(1) && host.member.goodbye().is_some());
}

#[test]
fn a_classic_member_takes_up_after_it_has_released_and_knows_the_topic() {
    let mut host = Host { knows_topic: false, ..Host::new(Protocol::Classic) };
    host.join(0);
    assert!(host.step(0).is_none() && host.changes().is_empty());
    host.knows_topic = true;
    host.member.hurry(Moment(0));
    let error_code = ErrorCode::RebalanceInProgress.code();
    host.exchange(0, &Answer::Heartbeat(HeartbeatResponse { error_code, ..Default::default() }));
    host.join(1);
    host.member.hurry(Moment(0));
    assert!(host.step(0).is_none());
    assert_eq!(host.changes(), [Change::Assigned(only(0)), Change::Revoke(1, only(0))]);
    host.member.released(1, Moment(0));
    assert!(matches!(host.step(0), Some(Call::Join(_))));
    assert_eq!(host.changes(), [Change::Assigned(only(1))]);
}
