//! The broker: the methods that both protocols call, and the tasks that keep it in step with the cluster.
//!
//! ```text
//!  Kafka listener ─┐                        ┌─► admission ─► partition ─► log (journal, tail, segments)
//!                  ├─► Broker ── image ─────┤
//!  gateway port  ──┘      ▲                 └─► fetch ◄── woken by the partition when its positions move
//!                         └── feed of metadata records ─ reconciler ─► partitions hosted
//! ```

use std::cmp::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use thalweg_env::Clock;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_replication_core::Lease;
use thalweg_routes::{BrokerPort, CoordinatorPort, Fetched, Verifier};
use thalweg_rpc::Error;
use thalweg_share::SharePartitionManager;
use thalweg_storage::{DirFailed, LogDir};
use thalweg_types::{
    Acks, BrokerEpoch, CoordinatorEpoch, ErrorCode, LogIndex, NodeId, PartitionIndex, ProducerId,
    TopicId, TopicIdPartition,
};

use crate::admission::Admission;
use crate::error::{AppendError, ConditionError, FetchError, Unknown};
use crate::fetch::{FetchCall, FetchMemory, fetch};
use crate::hosting::{BacklogTicket, Hosted};
use crate::keys::KeyIndexes;
use crate::metrics::Metrics;
use crate::options::BrokerOptions;
use crate::partition::{Condition, CoordinatorCondition, LineBudget, Partition, Pending};
use crate::producer_budget::ProducerBudget;
use crate::replication::ReplicationService;
use crate::schema_check::Schemas;
use crate::strays::Strays;
use crate::tasks::{BackupTask, ControllerSession, Tasks};
use thalweg_controller_client::ControllerClient;
use tokio::task::JoinHandle;

/// A registered broker. Cheap to share behind an [`Arc`]; all methods take `&self`.
#[derive(Debug)]
pub struct Broker {
    pub(crate) node_id: NodeId,
    pub(crate) broker_epoch: BrokerEpoch,
    pub(crate) options: BrokerOptions,
    pub(crate) feed: Feed,
    pub(crate) hosted: Arc<Hosted>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) replication: ReplicationService,
    pub(crate) session: ControllerSession,
    pub(crate) controller: ControllerClient,
    pub(crate) verifier: Arc<dyn Verifier>,
    pub(crate) line_budget: LineBudget,
    pub(crate) producer_budget: Arc<ProducerBudget>,
    pub(crate) metrics: Metrics,
    pub(crate) log_dir: Arc<LogDir>,
    pub(crate) strays: Arc<Strays>,
    pub(crate) key_indexes: Arc<KeyIndexes>,
    pub(crate) recalls: thalweg_kafka::Recalls,
    /// Held by the thread that makes a storage report.
    pub(crate) report_turn: Arc<tokio::sync::Mutex<()>>,
    pub(crate) tasks: Tasks,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) share_partitions: SharePartitionManager,
    pub(crate) backup_task: BackupTask,
    pub(crate) peers: OnceLock<Peers>,
    pub(crate) schemas: Schemas,
}

/// A topic as a request names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicRef<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// A partition, and the caller's place in its queue if it had to wait. Hold it until the batch is appended, and no longer.
#[derive(Debug)]
pub struct Awaited<'a> {
    pub partition: Arc<Partition>,
    _place: Option<BacklogTicket<'a>>,
}

/// The local replica of a partition that exists, or why there is none.
type LocalReplica = Result<Arc<Partition>, Unknown>;

/// How long a request that created a topic waits for this broker to serve it. After that the request is answered anyway.
const HOSTED_WAIT: Duration = Duration::from_secs(5);

impl Broker {
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    pub fn options(&self) -> &BrokerOptions {
        &self.options
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The cluster as this broker knows it.
    pub fn image(&self) -> Arc<Image> {
        self.feed.image()
    }

    /// Milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> i64 {
        self.clock.now().0
    }

    pub(crate) fn controller(&self) -> &ControllerClient {
        &self.controller
    }

    /// What other brokers call to follow the partitions led here: to be served on the internal listener.
    pub fn replication_service(&self) -> ReplicationService {
        self.replication.clone()
    }

    /// The failure of the log directory, if any. After one, nothing is acknowledged.
    pub fn log_dir_failure(&self) -> Option<&DirFailed> {
        self.log_dir.failure()
    }

    /// Tells whether it goes on without a controller, because most brokers have none either (R11).
    pub fn without_quorum(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let hub = Arc::downgrade(&self.session.hub);
        move || hub.upgrade().is_some_and(|hub| hub.lease.is_witnessed(hub.now()))
    }

    pub fn pings(&self) -> &thalweg_controller_client::Pings {
        &self.session.pings
    }

    /// Whether the controller has probably replaced this broker, and its metadata does not show that.
    pub(crate) fn is_left_behind(&self) -> bool {
        self.session.hub.lease.at(self.session.hub.now()) == Lease::Ended
            && self.image().is_live(self.node_id)
            && self.session.pings.others_may_go_on()
    }

    /// The error for the creator of a topic or of partitions, if this broker has failed to host them.
    pub fn hosting_failure(&self, topic: &str) -> Option<Error> {
        let reason = self.hosted.unhosted_topics().remove(&self.image().topic(topic)?.id)?;
        let message = format!("the topic exists, but broker {} {reason}", self.node_id);
        Some(Error {
            retriable: false,
            ..Error::new(ErrorCode::KafkaStorageError, message).outcome_unknown()
        })
    }

    /// Finds the hosted partition that a request names.
    ///
    /// # Errors
    ///
    /// The topic or partition does not exist, or is not hosted here.
    pub fn partition(
        &self,
        topic: &TopicRef<'_>,
        partition: PartitionIndex,
    ) -> Result<Arc<Partition>, Unknown> {
        self.look_up(topic, partition)?.1
    }

    /// Like [`Broker::partition`], but waits a limited time for a new partition that this broker is to lead. Calls for one partition return
    /// in the order of their first polls.
    ///
    /// # Errors
    ///
    /// As [`Broker::partition`].
    pub async fn await_partition(
        &self,
        topic: &TopicRef<'_>,
        index: PartitionIndex,
    ) -> Result<Awaited<'_>, Unknown> {
        let is_coming = |found: &LocalReplica| matches!(found, Err(Unknown::Elsewhere { leader, .. }) if *leader == self.node_id);
        let backlog = &self.hosted.backlog;
        let (id, found) = self.look_up(topic, index)?;
        if !is_coming(&found) && !backlog.has_line(id) {
            return found.map(|partition| Awaited { partition, _place: None });
        }
        let find = || self.partition(topic, index);
        let mut place = backlog.join_line(id);
        let wait = async {
            place.reach_front().await;
            backlog.until(|| !is_coming(&find())).await;
        };
        // Boxed, so that the future of every other append stays small.
        match Box::pin(tokio::time::timeout(self.options.room_patience, wait)).await {
            Ok(()) => find().map(|partition| Awaited { partition, _place: Some(place) }),
            Err(_elapsed) => Err(Unknown::Unhosted("the partition is still being created".into())),
        }
    }

    fn look_up(
        &self,
        topic: &TopicRef<'_>,
        partition: PartitionIndex,
    ) -> Result<(TopicIdPartition, LocalReplica), Unknown> {
        let image = self.feed.image();
        let (found, unknown) = match topic {
            TopicRef::Name(name) => (image.topic(name), Unknown::TopicOrPartition),
            TopicRef::Id(id) => (image.topic_by_id(*id), Unknown::TopicId),
        };
        let found = found.ok_or(unknown)?;
        let state = found.partitions.get(&partition).ok_or(Unknown::TopicOrPartition)?;
        let id = TopicIdPartition { topic_id: found.id, partition };
        let leader = state.leader.unwrap_or(NodeId::NONE);
        let absent = || match self.hosted.backlog.failure(id) {
            Some(reason) if leader == self.node_id => Unknown::Unhosted(reason),
            _ => Unknown::Elsewhere { leader, epoch: state.leader_epoch },
        };
        // A topic that has just been restored is served once the partition has its name and its new epoch.
        let hosted = self.hosted.get(id).filter(|it| it.is_named(&found.name));
        Ok((id, hosted.ok_or_else(absent)))
    }

    /// The live brokers in a reader's rack. Empty if this broker is in that rack, or if reading by rack is off.
    pub(crate) fn nearer_than_here(&self, rack: &str) -> Vec<NodeId> {
        let here = self.options.rack.as_deref();
        if rack.is_empty() || here == Some(rack) || !self.session.hub.configs().reads_by_rack {
            return Vec::new();
        }
        let image = self.feed.image();
        let there = image.live_brokers().filter(|node| node.rack.as_deref() == Some(rack));
        there.map(|node| node.id).collect()
    }

    /// Checks the condition now and appends nothing. The result waits until the log is committed up to the condition's end.
    pub(crate) fn check_condition(
        &self,
        partition: &Partition,
        condition: CoordinatorCondition,
    ) -> Result<Pending, AppendError> {
        let of_coordinator = Condition::Coordinator(condition);
        self.check_author(partition, Acks::All, Some(&of_coordinator))?;
        partition.check(&condition)
    }

    /// Only coordinators may write to internal topics. The check of the coordinator epoch here is the second line of defence. The first is
    /// the condition itself, which is checked under the partition's lock.
    pub(crate) fn check_author(
        &self,
        partition: &Partition,
        acks: Acks,
        condition: Option<&Condition>,
    ) -> Result<(), AppendError> {
        let is_internal = partition.name().topic.is_internal();
        let condition = match condition {
            Some(Condition::Coordinator(condition)) if is_internal => condition,
            Some(Condition::Coordinator(_)) => return Err(ConditionError::NotCoordinated.into()),
            _ if is_internal => {
                return Err(AppendError::InternalTopic(partition.name().topic.to_string()));
            }
            _ => return Ok(()),
        };
        if acks != Acks::All {
            return Err(ConditionError::WeakAcks.into());
        }
        let assigned = self.image().coordinator_of(partition.id());
        let current = assigned.map_or(CoordinatorEpoch(0), |assigned| assigned.epoch);
        let given = condition.coordinator_epoch;
        match given.cmp(&current) {
            Ordering::Less => Err(ConditionError::Deposed { given, current }.into()),
            Ordering::Greater => Err(ConditionError::UnknownCoordinator { given, current }.into()),
            Ordering::Equal => Ok(()),
        }
    }

    /// Fetches without a memory budget, for callers that limit both the size (a few megabytes) and the number of their calls. See
    /// [`crate::fetch`].
    pub async fn fetch(&self, call: &FetchCall) -> Vec<Result<Fetched, FetchError>> {
        self.fetch_within(call, None).await
    }

    pub(crate) async fn fetch_within(
        &self,
        call: &FetchCall,
        memory: Option<&FetchMemory>,
    ) -> Vec<Result<Fetched, FetchError>> {
        let fetched = fetch(call, memory).await;
        self.count_fetch(&fetched);
        fetched
    }

    pub(crate) fn count_fetch(&self, fetched: &[Result<Fetched, FetchError>]) {
        self.metrics.fetches.inc();
        let bytes: usize =
            fetched.iter().flatten().flat_map(|one| &one.batches).map(|slice| slice.len()).sum();
        self.metrics.bytes_out.inc_by(bytes as u64);
    }

    /// A producer id that was never handed out before.
    pub async fn new_producer_id(&self) -> Result<ProducerId, Error> {
        let ids = self.controller.take_producer_ids((self.node_id, self.broker_epoch), 1).await?;
        Ok(ProducerId(ids.start))
    }

    /// Waits a limited time until this broker's partitions have applied the metadata up to `index` and all new logs exist.
    pub async fn served(&self, index: LogIndex) {
        let backlog = &self.hosted.backlog;
        let served = backlog.until(|| self.served_index() >= index && !backlog.has_uncreated());
        if tokio::time::timeout(HOSTED_WAIT, served).await.is_err() {
            tracing::warn!(%index, "timed out waiting for the broker to apply metadata");
        }
    }

    /// The metadata index that this broker's partitions have applied.
    pub(crate) fn served_index(&self) -> LogIndex {
        *self.tasks.reconciled().borrow()
    }
}

/// How a broker reaches the other nodes that its share-partitions need.
#[derive(derive_more::Debug)]
#[debug("Peers")]
pub(crate) struct Peers {
    pub(crate) coordinators: Arc<dyn CoordinatorPort>,
    pub(crate) brokers: Arc<dyn BrokerPort>,
    pub(crate) resuming: JoinHandle<()>,
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.resuming.abort();
    }
}
