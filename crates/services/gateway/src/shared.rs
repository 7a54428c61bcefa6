//! What all services of a gateway work with.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_access::{Authorizer, Rights};
use thalweg_audit::Recorder;
use thalweg_client_core::partitioner::Rotation;
use thalweg_controller_client::{ControllerClient, NodeSession};
use thalweg_env::Clock;
use thalweg_metadata_feed::Feed;
use thalweg_routes::{BrokerPort, CoordinatorPort};
use thalweg_rpc::{CallContext, Deadline, Error, LeaderChannel};
use thalweg_types::access::Right;
use thalweg_types::{ErrorCode, GroupId, LogIndex, PartitionIndex, TopicName};
use tokio::sync::watch;

use crate::audit_entries::Outages;
use crate::budgets::Budgets;
use crate::drain::Drain;
use crate::idle_workers::IdleWorkers;
use crate::metrics::Metrics;
use crate::options::REQUEST_ID_WINDOW_MS;
use crate::ticks::Ticks;
use crate::topic_configs::TopicConfigs;
use crate::turns::Turns;

/// Longest wait for this node to see a change it has made itself. The change stands in any case.
pub(crate) const OWN_CHANGE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The parts a gateway is made of.
pub struct Parts {
    pub broker: Arc<dyn BrokerPort>,
    pub coordinators: Arc<dyn CoordinatorPort>,
    /// The metadata this node follows.
    pub feed: Feed,
    pub authorizer: Authorizer,
    /// To the internal service of the active controller.
    pub controller: LeaderChannel,
    /// The registration that the members of `Subscribe` are tied to.
    pub session: Option<Arc<NodeSession>>,
    /// Gives a time to records that come without one.
    pub clock: Arc<dyn Clock>,
    pub metrics: Arc<Metrics>,
    /// Hears of the changes that clients make.
    pub audit: Recorder,
}

pub(crate) struct Shared {
    pub(crate) broker: Arc<dyn BrokerPort>,
    pub(crate) coordinators: Arc<dyn CoordinatorPort>,
    pub(crate) feed: Feed,
    pub(crate) authorizer: Authorizer,
    /// Reports changes to the audit log.
    pub(crate) controller: ControllerClient,
    pub(crate) audit: Recorder,
    pub(crate) session: Option<Arc<NodeSession>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    /// How long a stream of records waits for a partition's next leader.
    pub(crate) leader_wait_max: Duration,
    pub(crate) request_id_window_ms: i64,
    /// Partitions for records without a key.
    pub(crate) rotation: Rotation,
    pub(crate) topic_configs: TopicConfigs,
    /// A user's filters run on at most half of the processors, so that producers keep the others.
    pub(crate) search_threads: Turns,
    pub(crate) budgets: Budgets,
    pub(crate) idle_workers: IdleWorkers,
    /// The queues that have all their configs, which the brokers know too. Their workers need not ask whether the group exists.
    pub(crate) whole_queues: Mutex<HashSet<GroupId>>,
    pub(crate) outages: tokio::sync::Mutex<Outages>,
    pub(crate) ticks: Ticks,
    pub(crate) drain: Arc<Drain>,
    /// True once streams shall come to an end.
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Shared {
    pub(crate) fn new(
        parts: Parts,
        leader_wait_max: Duration,
        budgets: Budgets,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        Self {
            broker: parts.broker,
            coordinators: parts.coordinators,
            feed: parts.feed,
            authorizer: parts.authorizer,
            audit: parts.audit.clone(),
            controller: ControllerClient::new(parts.controller).observed_by(Arc::new(parts.audit)),
            session: parts.session,
            clock: parts.clock,
            metrics: parts.metrics,
            leader_wait_max,
            request_id_window_ms: REQUEST_ID_WINDOW_MS,
            rotation: Rotation::default(),
            topic_configs: TopicConfigs::default(),
            search_threads: Turns::with_spare((processors() / 2).max(1)),
            budgets,
            idle_workers: IdleWorkers::default(),
            whole_queues: Mutex::default(),
            outages: tokio::sync::Mutex::default(),
            ticks: Ticks::new(),
            drain: Arc::default(),
            stopping,
        }
    }

    pub(crate) fn rights<'a>(&'a self, context: &'a CallContext) -> Result<Rights<'a>, Error> {
        Ok(self.authorizer.admit(&context.caller)?)
    }

    /// Refuses a caller that lacks the right.
    pub(crate) fn require(&self, context: &CallContext, right: Right<'_>) -> Result<(), Error> {
        Ok(self.authorizer.check(&context.caller, right)?)
    }

    /// For one call on behalf of a caller: it ends at the caller's deadline, or after `time_max`.
    pub(crate) fn controller_for(
        &self,
        context: &CallContext,
        time_max: Duration,
    ) -> ControllerClient {
        self.controller.within(time_max.min(context.deadline.remaining()))
    }

    /// How many partitions a topic has, at least 1.
    pub(crate) fn partition_count(&self, topic: &TopicName) -> Result<u32, Error> {
        let image = self.feed.image();
        let count = image.topic(topic.as_str()).map_or(0, |topic| topic.partitions.len());
        match u32::try_from(count) {
            Ok(0) | Err(_) => Err(unknown_topic(topic)),
            Ok(count) => Ok(count),
        }
    }

    /// The next partition for records without a key. It passes over those whose leaders do not answer this gateway, unless none does.
    pub(crate) fn keyless_partition(&self, topic: &TopicName, count: u32) -> PartitionIndex {
        let next = || self.rotation.next(count);
        let failing = self.session.as_ref().map(|it| it.pings().failing()).unwrap_or_default();
        if failing.is_empty() {
            return next();
        }
        let image = self.feed.image();
        let leader = |index| image.topic(topic.as_str())?.partitions.get(&index)?.leader;
        let is_reached = |index: &_| leader(*index).is_some_and(|id| !failing.contains(&id));
        (0..count).map(|_| next()).find(is_reached).unwrap_or_else(next)
    }

    /// Waits until this node has seen a change made through it, so that the next call finds it.
    pub(crate) async fn see(&self, index: LogIndex, deadline: Deadline) {
        let wait = OWN_CHANGE_WAIT_MAX.min(deadline.remaining());
        match tokio::time::timeout(wait, self.feed.wait_for(index)).await {
            Ok(Ok(_image)) => {}
            Ok(Err(_)) | Err(_) => tracing::warn!(
                index = index.0,
                "a change made through this gateway is not yet visible in its metadata"
            ),
        }
    }

    /// Resolves when streams shall end.
    pub(crate) async fn stopped(&self) {
        // A gateway that is gone stops its streams, too.
        let _ = self.stopping.clone().wait_for(|stopping| *stopping).await;
    }
}

pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

pub(crate) fn unknown_topic(topic: &TopicName) -> Error {
    Error::new(ErrorCode::UnknownTopicOrPartition, format!("there is no topic {topic}"))
        .not_applied()
}

/// What a stream ends with when its gateway stops.
pub(crate) fn stopping_error() -> Error {
    Error::new(ErrorCode::BrokerNotAvailable, "this gateway is shutting down; connect again")
}
