//! Gives `kafka-coordination`, which translates Kafka's calls, access to this coordinator's cores.

use std::time::Duration;

use thalweg_group_core as groups;
use thalweg_group_core::TopicFacts;
use thalweg_group_core::request::ListGroups;
use thalweg_group_core::response::ListedGroups;
use thalweg_kafka_cluster::Resource;
use thalweg_kafka_coordination::Cores;
use thalweg_routes::{ClientRef, OffsetQuery};
use thalweg_txn_core as transactions;
use thalweg_txn_core::request::List;
use thalweg_txn_core::response::{Described, Listed};
use thalweg_txn_core::{Producer, Refusal};
use thalweg_types::{
    ErrorCode, GroupId, IsolationLevel, LeaderEpoch, OFFSETS_TOPIC, Offset, TopicName,
    TopicPartition, TransactionProtocol, TransactionalId,
};
use tokio::time::timeout;

use crate::coordinator::Coordinator;

/// A partition without a leader must not hold up the lag of the others.
const LOG_END_WAIT_MAX: Duration = Duration::from_secs(2);

/// A coordinator, and the client that calls it.
pub(super) struct Called<'a> {
    pub(super) coordinator: &'a Coordinator,
    pub(super) client: &'a ClientRef,
}

impl Cores for Called<'_> {
    fn ask_group(
        &self,
        group: &str,
        request: groups::Request,
    ) -> impl Future<Output = groups::Response> + Send {
        self.coordinator.ask_group(self.client, group, request)
    }

    async fn ask_groups(
        &self,
        groups: Vec<GroupId>,
        make: fn(Vec<GroupId>) -> groups::Request,
    ) -> Vec<groups::Response> {
        self.coordinator.ask_groups(self.client, groups, make).await
    }

    async fn list_groups(&self, filter: ListGroups) -> ListedGroups {
        self.coordinator.list_groups(self.client, filter).await
    }

    fn group_operations(&self, is_asked: bool) -> i32 {
        Resource::Group.authorized_operations(is_asked)
    }

    fn topic(&self, name: &str) -> Option<TopicFacts> {
        let image = self.coordinator.feed.image();
        image
            .topic(name)
            .map(|topic| TopicFacts { id: topic.id, partitions: topic.partition_count() })
    }

    async fn log_end(&self, at: TopicPartition) -> Option<Offset> {
        let found = self.coordinator.brokers.find_offset(
            at,
            OffsetQuery::Latest,
            IsolationLevel::ReadUncommitted,
            LeaderEpoch::NONE,
        );
        timeout(LOG_END_WAIT_MAX, found).await.ok()?.ok()?.map(|found| found.offset)
    }

    fn is_internal_topic(&self, name: &TopicName) -> bool {
        thalweg_metadata_core::is_internal_topic(name)
    }

    async fn make_offsets_topic(&self) -> i32 {
        self.coordinator.make_topic(OFFSETS_TOPIC).await;
        let image = self.coordinator.feed.image();
        image.topic(OFFSETS_TOPIC).map_or(0, |topic| topic.partition_count())
    }

    fn offsets_partition(&self, group: &str) -> Option<TopicPartition> {
        self.coordinator.offsets_partition(group)
    }

    async fn ask_transaction(&self, request: transactions::Request) -> transactions::Response {
        self.coordinator.ask_transaction(request).await
    }

    async fn verify(
        &self,
        id: TransactionalId,
        producer: Producer,
        at: TopicPartition,
        protocol: TransactionProtocol,
    ) -> Result<(), ErrorCode> {
        self.coordinator.verify(id, producer, at, protocol).await
    }

    async fn describe_transactions(
        &self,
        ids: Vec<TransactionalId>,
    ) -> Vec<(TransactionalId, Result<Described, Refusal>)> {
        self.coordinator.describe_transactions(ids.into_iter()).await
    }

    async fn list_transactions(&self, filter: List) -> Result<Listed, ErrorCode> {
        self.coordinator.list_transactions(filter).await
    }
}
