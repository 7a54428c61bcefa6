//! One member of a group, in either protocol, as it is seen on the wire.

use bytes::Bytes;
use thalweg_kafka::KafkaString;
use thalweg_kafka::consumer_protocol::{SUBSCRIPTION_VERSION, Subscription, encode_assignment};
use thalweg_kafka::messages::consumer_group_heartbeat::OwnedTopicPartitions;
use thalweg_kafka::messages::join_group::JoinGroupRequestProtocol;
use thalweg_kafka::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_kafka::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use thalweg_testkit::wire::Connection;
use thalweg_types::{ErrorCode, PartitionIndex, TopicName};
use tokio::time::{Duration, sleep};

use super::Protocol;
use crate::cluster::topics::TOPIC;

/// Before a call that may succeed later is made again.
const PAUSE: Duration = Duration::from_millis(100);

/// A member that has a name of its own once it has joined.
#[derive(Debug)]
pub(crate) struct Member {
    group: KafkaString,
    protocol: Protocol,
    id: KafkaString,
    /// Generation or member epoch.
    epoch: i32,
    /// Of the consumer protocol; what it has taken up, and whether it has to say so.
    owned: Vec<OwnedTopicPartitions>,
    has_news: bool,
}

impl Member {
    pub(crate) fn new(group: &str, number: usize, protocol: Protocol) -> Self {
        // Members of the consumer protocol make their ids.
        let id = match protocol {
            Protocol::Classic => KafkaString::default(),
            Protocol::Consumer => format!("member-{number}").into(),
        };
        Self { group: group.into(), protocol, id, epoch: 0, owned: Vec::new(), has_news: true }
    }

    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.owned.iter().map(|topic| topic.partitions.len()).sum()
    }

    /// A heartbeat; the coordinator's verdict.
    pub(crate) async fn beat(&mut self, connection: &mut Connection) -> ErrorCode {
        match self.protocol {
            Protocol::Classic => self.beat_classic(connection).await,
            Protocol::Consumer => self.beat_consumer(connection).await,
        }
    }

    async fn beat_classic(&self, connection: &mut Connection) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: self.group.clone(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            group_instance_id: None,
        };
        let answer: HeartbeatResponse = connection.call(4, request).await.expect("an answer");
        known(answer.error_code)
    }

    async fn beat_consumer(&mut self, connection: &mut Connection) -> ErrorCode {
        let joins = self.epoch == 0;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if joins { 60_000 } else { -1 },
            subscribed_topic_names: joins.then(|| vec![TOPIC.into()]),
            topic_partitions: self.has_news.then(|| self.owned.clone()),
            ..Default::default()
        };
        let answer = connection.call(1, request).await;
        let answer: ConsumerGroupHeartbeatResponse = answer.expect("an answer");
        if answer.error_code == 0 {
            self.epoch = answer.member_epoch;
            self.has_news = false;
            if let Some(assignment) = answer.assignment {
                let topics = assignment.topic_partitions.into_iter();
                let owned = topics.map(|topic| OwnedTopicPartitions {
                    topic_id: topic.topic_id,
                    partitions: topic.partitions,
                });
                (self.owned, self.has_news) = (owned.collect(), true);
            }
        }
        known(answer.error_code)
    }

    /// Joins and gets its share, as a client that was told to; the leader shares evenly.
    pub(crate) async fn join(&mut self, connection: &mut Connection, partitions: usize) {
        loop {
            let answer: JoinGroupResponse =
                connection.call(9, self.join_request()).await.expect("an answer");
            self.id = answer.member_id.clone();
            match known(answer.error_code) {
                ErrorCode::None => {
                    self.epoch = answer.generation_id;
                    let request = self.sync_request(&answer, partitions);
                    let synced = connection.call(5, request).await;
                    let synced: SyncGroupResponse = synced.expect("an answer");
                    match known(synced.error_code) {
                        ErrorCode::None => return,
                        error => self.after_refusal(error).await,
                    }
                }
                ErrorCode::MemberIdRequired => {}
                error => self.after_refusal(error).await,
            }
        }
    }

    /// What clients do then: wait for the coordinator, or begin anew.
    async fn after_refusal(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::RebalanceInProgress => {}
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                self.id = KafkaString::default();
            }
            error if error.is_retriable() => sleep(PAUSE).await,
            error => panic!("a member is refused: {error:?}"),
        }
    }

    fn join_request(&self) -> JoinGroupRequest {
        let metadata = Subscription { topics: vec![topic()], ..Subscription::default() }.encode();
        JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: 60_000,
            rebalance_timeout_ms: 60_000,
            member_id: self.id.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata }],
            ..Default::default()
        }
    }

    fn sync_request(&self, joined: &JoinGroupResponse, partitions: usize) -> SyncGroupRequest {
        let count = joined.members.len();
        let share = |at: usize| -> Bytes {
            let of_member = (at..partitions).step_by(count);
            let partitions = of_member.map(|index| PartitionIndex(index as i32)).collect();
            encode_assignment(SUBSCRIPTION_VERSION, &vec![(topic(), partitions)])
        };
        let members = joined.members.iter().enumerate();
        let assignments = members.map(|(at, member)| SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: share(at),
        });
        SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            protocol_type: joined.protocol_type.clone(),
            protocol_name: joined.protocol_name.clone(),
            assignments: assignments.collect(),
            ..Default::default()
        }
    }
}

fn topic() -> TopicName {
    TopicName::new(TOPIC).expect("a valid name")
}

fn known(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}
