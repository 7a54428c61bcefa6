//! Brokers and coordinators as traits: plain calls within one process, routed calls in a cluster.
//!
//! The caller has validated the arguments: topic names are valid, numbers are not negative, a batch is one whole batch by its header.
//! The broker checks the rest (topic, checksum, offset range) and returns an [`Error`] with Kafka's code and the outcome.

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::BoxFuture;

use thalweg_kafka::{KafkaString, Request, Response};
use thalweg_metadata_core::ConfigTarget;
use thalweg_metadata_core::config::Entry;
use thalweg_proto::admin::v1::ReplicaStatus;
use thalweg_rpc::Error;
use thalweg_types::{
    Caller, Claim, CoordinatorKey, ErrorCode, IsolationLevel, LeaderEpoch, LogIndex, Marker,
    NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicName, TopicPartition,
};

use crate::brokers::RoutedBrokers;
use crate::calls::{
    BrokerStorage, EpochEnd, FetchCall, FetchedPartition, ListedOffset, OffsetQuery, ProduceCall,
    Produced,
};
use crate::maintenance::MaintenanceCall;
use crate::transactions::{MarkerAuthor, PartitionProducers, ProducerFilter};

/// The brokers of a cluster.
///
/// A fetch or a look-up answers only from a topic that had its name in this node's metadata at some time during the call.
#[async_trait]
pub trait BrokerPort: Send + Sync + 'static {
    /// Appends one batch. The first poll of the future hands it over: of two calls for one partition, the one polled first is
    /// appended first. With `Acks::None` the future resolves after that, without offsets (`Offset::NONE`).
    ///
    /// Other producers' batches may pass a transactional batch that waits for its coordinator. Such a batch is refused, definitely, with
    /// `NOT_ENOUGH_REPLICAS` if it may be sent again, `TRANSACTION_ABORTABLE` if its transaction must be aborted, and
    /// `INVALID_PRODUCER_EPOCH` or `INVALID_PRODUCER_ID_MAPPING` if its producer is fenced.
    async fn produce(&self, call: ProduceCall) -> Result<Produced, Error>;

    /// Whether a writer that is able to wait should hand over so many bytes now. Otherwise `produce` might refuse them, or those of others.
    fn has_room(&self, _topic: &TopicName, _partition: PartitionIndex, _bytes: usize) -> bool {
        true
    }

    /// Reads from several partitions, waiting for `min_bytes` at most `max_wait`. An error of one partition is in its place in the
    /// answer (and ends the wait); answers come in the order of the call.
    ///
    /// A partition whose `max_bytes` is 0 gets only its leader's offsets, and ends the wait too. An answer that could hide acknowledged
    /// records is an error instead ([`Fetched::check_end`](crate::Fetched::check_end)).
    async fn fetch(&self, call: FetchCall) -> Result<Vec<FetchedPartition>, Error>;

    /// Takes back a result of which the reader has used only the records before `next`, so that a fetch from there need not move the rest
    /// again. A broker in this process has no use for it.
    fn give_back(&self, _fetched: FetchedPartition, _next: Offset) {}

    /// This node's rack. Clients' records pass through here, so it counts for more than a client's own.
    fn rack(&self) -> Option<&str> {
        None
    }

    /// Finds an offset; `None` if no record matches.
    async fn list_offset(
        &self,
        topic: TopicName,
        partition: PartitionIndex,
        at: OffsetQuery,
        isolation: IsolationLevel,
    ) -> Result<Option<ListedOffset>, Error>;

    /// Where a leader epoch ends in the leader's log or its remote log, or else the newest epoch before it. An epoch from before all
    /// records ends at the log start, and is returned as itself. `None` if the leader has not reached the epoch.
    async fn epoch_end(
        &self,
        at: TopicPartition,
        epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, Error> {
        self.routed().search_epoch_end(at, epoch).await
    }

    /// Ends a transaction in one partition. Resolves when the marker is committed there, also if it was written before (X4). Follows
    /// leader changes for a limited time. Calling again does no harm.
    ///
    /// | error | meaning |
    /// |---|---|
    /// | `UNKNOWN_TOPIC_OR_PARTITION` | This node's metadata has no such partition. The same code from a broker is not passed on. |
    /// | `TRANSACTION_COORDINATOR_FENCED` | The author was replaced. |
    /// | `INVALID_PRODUCER_EPOCH` | The producer has a later transaction open there, so this one is over (X5). |
    /// | `INVALID_REQUEST`, `INVALID_TOPIC_EXCEPTION` | Nobody may write this marker, or none to this topic. |
    /// | `INVALID_TXN_STATE` | The author is an operator, and the producer has no open transaction there. |
    /// | any other | Call again. |
    async fn write_marker(
        &self,
        at: TopicPartition,
        marker: Marker,
        author: MarkerAuthor,
    ) -> Result<(), Error>;

    /// The producers of partitions, from their leaders, in the order of the call.
    async fn describe_producers(
        &self,
        partitions: Vec<TopicPartition>,
        filter: ProducerFilter,
    ) -> Vec<Result<PartitionProducers, Error>>;

    /// Every config of a resource, set or not; those of a broker are known to that broker alone.
    async fn describe_configs(&self, target: ConfigTarget) -> Result<Vec<Entry>, Error>;

    /// Waits, for a limited time, until the live brokers have applied the metadata up to `index`.
    async fn served(&self, index: LogIndex);

    /// Why a broker in this process cannot host a topic that the metadata has from `index` on, if it cannot. Waits until it has tried.
    async fn hosting_failure(&self, _topic: &str, _index: LogIndex) -> Option<Error> {
        None
    }

    /// Describes a broker's log directory and process; with `sizes` also the size of each replica.
    async fn describe_storage(&self, broker: NodeId, sizes: bool) -> Result<BrokerStorage, Error>;

    /// Starts work on a broker's replicas without waiting for it. Returns their state just before, in the order of the call.
    async fn maintain_replicas(
        &self,
        broker: NodeId,
        call: MaintenanceCall,
    ) -> Result<Vec<ReplicaStatus>, Error>;

    /// A new identity for an idempotent producer.
    async fn init_producer(&self) -> Result<(ProducerId, ProducerEpoch), Error>;

    /// The route through the brokers' internal service, even within one process. Calls that are not on the data path use it, so they need
    /// no method in this trait and no second implementation.
    fn routed(&self) -> &RoutedBrokers;
}

/// The coordinators of a cluster. Calls and answers are Kafka's messages.
pub trait CoordinatorPort: Send + Sync + 'static {
    /// Asks the coordinator of `key`. A call of a group's member may be answered as late as its rebalance ends; dropping the future
    /// withdraws it. Refusals of the coordinator itself, `NOT_COORDINATOR` among them, are in the response; the error says that none came.
    fn call<'a>(
        &'a self,
        key: CoordinatorKey<'a>,
        client: ClientRef,
        request: Request,
        version: i16,
    ) -> BoxFuture<'a, Result<Response, Error>>;

    /// Asks every live coordinator: each answers for the groups or transactional ids it has. If some may exist and no coordinator is live,
    /// the one answer is an error of [`NodeId::NONE`], so that nobody takes the list for empty.
    fn call_each(
        &self,
        client: ClientRef,
        request: Request,
        version: i16,
    ) -> BoxFuture<'_, Vec<(NodeId, Result<Response, Error>)>>;

    /// Aborts the open transaction of `id` for an operator and fences its producer. `seen` is the producer that the operator means; the
    /// transaction of any other is left alone. Resolves when the decision is committed, which may be before all markers are written.
    ///
    /// Fails with TRANSACTIONAL_ID_NOT_FOUND, with INVALID_TXN_STATE if nothing is open, and with PRODUCER_FENCED if `seen` is out of date.
    /// The default is for a port that reaches no coordinator of transactions.
    fn abort_transaction<'a>(
        &'a self,
        id: &'a str,
        _seen: Option<(ProducerId, ProducerEpoch)>,
        _client: ClientRef,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(std::future::ready(Err(no_coordinator(CoordinatorKey::Transaction(id)))))
    }
}

/// The client on whose behalf a coordinator is called. A group shows `id` and `host` for its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientRef {
    pub id: KafkaString,
    /// Its address, as text.
    pub host: KafkaString,
    /// The identity and the listener of its connection.
    pub caller: Arc<Caller>,
    /// Set when a gateway is the member for this client.
    pub claim: Option<Claim>,
}

impl ClientRef {
    pub fn new(
        id: impl Into<KafkaString>,
        host: impl Into<KafkaString>,
        caller: Arc<Caller>,
    ) -> Self {
        Self { id: id.into(), host: host.into(), caller, claim: None }
    }

    /// A node that calls on its own behalf, under this name.
    pub fn of_node(name: &str) -> Self {
        Self::new(name, "", Caller::local().into())
    }
}

/// A cluster without coordinators: there are no groups, and none can be made.
#[derive(Debug, Clone, Copy)]
pub struct NoCoordinators;

impl CoordinatorPort for NoCoordinators {
    fn call(
        &self,
        key: CoordinatorKey<'_>,
        _client: ClientRef,
        _request: Request,
        _version: i16,
    ) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(std::future::ready(Err(no_coordinator(key))))
    }

    fn call_each(
        &self,
        _client: ClientRef,
        _request: Request,
        _version: i16,
    ) -> BoxFuture<'_, Vec<(NodeId, Result<Response, Error>)>> {
        Box::pin(std::future::ready(Vec::new()))
    }
}

fn no_coordinator(key: CoordinatorKey<'_>) -> Error {
    let message = format!("no coordinator is known for {key}");
    Error::new(ErrorCode::CoordinatorNotAvailable, message).not_applied()
}
