//! An expression matches only the topics that a member who has it may describe.

use thalweg_kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    consumer_group_heartbeat::OwnedTopicPartitions,
};
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD};
use thalweg_testkit::wire::Connection;
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::Read;
use tokio::time::{Duration, sleep, timeout};

use super::{PASSWORD, PATIENCE, Stage};

struct Member {
    connection: Connection,
    request: ConsumerGroupHeartbeatRequest,
}

impl Member {
    fn new(connection: Connection, id: &str, expression: &str) -> Self {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "group".into(),
            member_id: id.into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_regex: Some(expression.into()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        Self { connection, request }
    }

    /// Sends heartbeats, and takes what it is given, until it has partitions of so many topics.
    async fn until_it_reads(&mut self, topics: usize) {
        let reached = async {
            loop {
                let response: ConsumerGroupHeartbeatResponse =
                    self.connection.call(1, self.request.clone()).await.unwrap();
                let code = ErrorCode::from_code(response.error_code).unwrap();
                assert!(code == ErrorCode::None || code.is_retriable(), "{response:?}");
                if let Some(assignment) = response.assignment {
                    let owned =
                        assignment.topic_partitions.into_iter().map(|topic| OwnedTopicPartitions {
                            topic_id: topic.topic_id,
                            partitions: topic.partitions,
                        });
                    let owned: Vec<_> = owned.collect();
                    let is_reached = owned.len() == topics;
                    self.request.member_epoch = response.member_epoch;
                    self.request.topic_partitions = Some(owned);
                    if is_reached {
                        return;
                    }
                }
                sleep(Duration::from_millis(10)).await;
            }
        };
        let reached = timeout(PATIENCE, reached).await;
        reached.unwrap_or_else(|_| panic!("not {topics} topics: {:?}", self.request));
    }

    async fn describe(&mut self) -> i16 {
        let request =
            ConsumerGroupDescribeRequest { group_ids: vec!["group".into()], ..Default::default() };
        let response: ConsumerGroupDescribeResponse =
            self.connection.call(1, request).await.unwrap();
        response.groups[0].error_code
    }
}

pub(super) async fn follow_the_rights_of_their_members(stage: &mut Stage) {
    let find = FindCoordinatorRequest { key: "group".into(), ..Default::default() };
    let _: FindCoordinatorResponse = stage.rules.admin.call(3, find).await.unwrap();
    let rights = [Read.on_group("group"), Read.on_topic("topic"), Read.on_topic("secret")];
    stage.rules.set(&rights[..2], &[]).await;
    let mut alice = Member::new(stage.secure.log_in("alice", PASSWORD).await, "alice", ".*");
    alice.until_it_reads(1).await;
    assert_eq!(alice.describe().await, 0);
    stage.rules.set(&rights, &[]).await;
    alice.until_it_reads(2).await;

    // The heartbeats of a member with more rights do not widen the expression of another, nor the other way round.
    let mut admin = Member::new(stage.secure.log_in(ADMIN, ADMIN_PASSWORD).await, "admin", "sec.*");
    stage.rules.set(&rights[..2], &[]).await;
    admin.until_it_reads(0).await;
    alice.until_it_reads(1).await;
    alice.until_it_reads(1).await;
    admin.until_it_reads(1).await;
    assert_eq!(alice.describe().await, ErrorCode::TopicAuthorizationFailed.code());
}
