//! The partitions of one internal topic that this coordinator serves, started and stopped as the metadata assigns them.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use thalweg_controller_client::Standing;
use thalweg_coordinator_runtime::{
    Core, Counts, LeaseEnd, Limits, Refusal, Shell, ShellOptions, Standing as Phase,
};
use thalweg_env::{Clock, Random};
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::{Feed, FeedStopped};
use thalweg_routes::RoutedBrokers;
use thalweg_types::{
    ErrorCode, NodeId, PartitionIndex, TopicIdPartition, TopicName, TopicPartition,
    coordinator_partition,
};
use tokio::sync::{Mutex, watch};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, interval, sleep};

use crate::log_port::Logs;
use crate::tenant::{Assignment, Tenant};

/// How often partitions that panicked are restarted. The cause may be in the log and strike again at once.
const REVIVAL_INTERVAL: Duration = Duration::from_secs(5);

/// How long a call is held while its partition loads: less than the shortest session of a group's member.
const HOLD_MAX: Duration = Duration::from_secs(5);

/// The number of queues for held calls. With the usual number of partitions, each partition has its own.
const LINES: usize = 64;

/// How often a call that waits for a load looks at its partition.
pub(crate) const LOAD_CHECK_INTERVAL: Duration = Duration::from_millis(10);

type Request<T> = <<T as Tenant>::Core as Core>::Request;
type Response<T> = <<T as Tenant>::Core as Core>::Response;

/// The partitions of one tenant's topic on this node. A key, such as a group id, belongs to one partition.
pub(crate) struct Shards<T: Tenant, L = RoutedBrokers> {
    tenant: Arc<T>,
    resources: Arc<Resources<L>>,
    hosted: RwLock<HashMap<PartitionIndex, Shard<T>>>,
    /// For held calls that keep their order. Tokio's mutex is fair.
    lines: [Mutex<()>; LINES],
}

struct Shard<T: Tenant> {
    node: NodeId,
    assignment: Assignment,
    shell: Arc<Shell<T::Core>>,
    figures: Arc<T::Figures>,
}

/// Why a request has no response from its core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unserved {
    /// The internal topic does not exist yet.
    NoTopic,
    Refused(Refusal),
}

/// Shared by all tenants of a node.
pub(crate) struct Resources<L> {
    pub(crate) feed: Feed,
    pub(crate) logs: Arc<L>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) random: Arc<dyn Random>,
    pub(crate) lease: LeaseEnd,
    pub(crate) counts: Arc<Counts>,
}

impl Unserved {
    pub(crate) fn code(self) -> ErrorCode {
        match self {
            Self::NoTopic => ErrorCode::CoordinatorNotAvailable,
            Self::Refused(refusal) => refusal.code(),
        }
    }
}

impl<T: Tenant, L: Logs> Shards<T, L> {
    pub(crate) fn new(tenant: T, resources: Arc<Resources<L>>) -> Self {
        let lines = std::array::from_fn(|_| Mutex::default());
        Self { tenant: Arc::new(tenant), resources, hosted: RwLock::default(), lines }
    }

    /// Passes a request to the partition of `key`.
    pub(crate) async fn ask(
        &self,
        key: &str,
        request: Request<T>,
    ) -> Result<Response<T>, Unserved> {
        let partition = self.partition_of(key).ok_or(Unserved::NoTopic)?;
        self.ask_partition(partition, request).await
    }

    pub(crate) async fn ask_partition(
        &self,
        partition: PartitionIndex,
        request: Request<T>,
    ) -> Result<Response<T>, Unserved> {
        let shell = self.hosted.read().get(&partition).map(|shard| Arc::clone(&shard.shell));
        let shell = shell.ok_or(Unserved::Refused(Refusal::NotCoordinator))?;
        shell.call(request).await.map_err(Unserved::Refused)
    }

    #[cfg(test)]
    pub(crate) fn partitions(&self) -> Vec<PartitionIndex> {
        let mut partitions: Vec<_> = self.hosted.read().keys().copied().collect();
        partitions.sort_unstable();
        partitions
    }

    /// Whether the partition is served here, or about to be.
    pub(crate) fn hosts(&self, partition: PartitionIndex) -> bool {
        self.hosted.read().contains_key(&partition)
    }

    /// The partitions that the metadata gives to `node`. They start a moment after it says so.
    pub(crate) fn assigned(&self, node: NodeId) -> Vec<PartitionIndex> {
        let image = self.resources.feed.image();
        Self::assignments(&image, node).map(|assignment| assignment.id.partition).collect()
    }

    fn assignments(image: &Image, node: NodeId) -> impl Iterator<Item = Assignment> {
        let topic = image.topic(T::TOPIC).map(|topic| topic.id);
        let own = image.coordinated_by(node).filter(move |(id, _)| Some(id.topic_id) == topic);
        own.map(|(id, epoch)| Assignment { id, epoch })
    }

    /// Partitions that are being loaded.
    pub(crate) fn loading_count(&self) -> usize {
        let hosted = self.hosted.read();
        hosted.values().filter(|shard| shard.shell.standing() == Phase::Loading).count()
    }

    pub(crate) fn partition_of(&self, key: &str) -> Option<PartitionIndex> {
        Self::locate(&self.resources.feed.image(), key).map(|id| id.partition)
    }

    fn locate(image: &Image, key: &str) -> Option<TopicIdPartition> {
        let topic = image.topic(T::TOPIC)?;
        let partition = coordinator_partition(key, topic.partition_count())?;
        Some(TopicIdPartition { topic_id: topic.id, partition })
    }

    /// Whether the key's partition is served here at this moment.
    pub(crate) fn serves(&self, key: &str) -> bool {
        let hosted = self.hosted.read();
        let shard = self.partition_of(key).and_then(|partition| hosted.get(&partition));
        shard.is_some_and(|shard| shard.shell.standing() == Phase::Serving)
    }

    /// Holds a call while its partition loads. A load usually takes under a second, but clients back off for seconds. `node` gives our id.
    pub(crate) async fn hold_while_loading(&self, key: &str, node: impl Fn() -> NodeId) {
        self.hold_until(key, node, Instant::now() + HOLD_MAX).await;
    }

    /// Like `hold_while_loading`, but concurrent calls continue in the order in which they arrived.
    pub(crate) async fn hold_in_order(&self, key: &str, node: impl Fn() -> NodeId) {
        let deadline = Instant::now() + HOLD_MAX;
        let partition = self.partition_of(key).map_or(0, |index| index.0.unsigned_abs() as usize);
        let _first = unconstrained(self.lines[partition % LINES].lock()).await;
        self.hold_until(key, node, deadline).await;
    }

    async fn hold_until(&self, key: &str, node: impl Fn() -> NodeId, deadline: Instant) {
        while !self.serves(key) && self.is_given(key, node()) && Instant::now() < deadline {
            sleep(LOAD_CHECK_INTERVAL).await;
        }
    }

    /// Whether the metadata gives the key's partition to `node`, whose session holds.
    fn is_given(&self, key: &str, node: NodeId) -> bool {
        let image = self.resources.feed.image();
        let assigned = Self::locate(&image, key).and_then(|id| image.coordinator_node(id));
        let now = self.resources.clock.moment();
        assigned.is_some_and(|assigned| assigned.id == node)
            && (self.resources.lease)().is_some_and(|until| now < until)
    }

    /// Stops all partitions. Waiting calls fail with NOT_COORDINATOR.
    pub(crate) fn clear(&self) {
        for (_, shard) in self.hosted.write().drain() {
            shard.shell.stop();
        }
    }

    /// Follows the metadata until the feed ends.
    pub(crate) async fn follow(self: Arc<Self>, mut session: watch::Receiver<Standing>) {
        let mut changes = self.resources.feed.subscribe();
        let mut revival = interval(REVIVAL_INTERVAL);
        loop {
            let change = tokio::select! {
                change = changes.next() => match change {
                    Ok(change) => Some(change),
                    Err(FeedStopped) => return,
                },
                changed = session.changed() => match changed {
                    Ok(()) => None,
                    Err(_) => return,
                },
                _ = revival.tick() => {
                    self.revive();
                    continue;
                }
            };
            let node = match &*session.borrow() {
                Standing::Held(registered) => Some(registered.node_id),
                _ => None,
            };
            self.settle(&self.resources.feed.image(), node);
            if let Some(event) = change.as_ref().and_then(T::event_for) {
                for shard in self.hosted.read().values() {
                    shard.shell.notify(event.clone());
                }
            }
        }
    }

    /// Starts and stops partitions until they match those that the metadata assigns to this node.
    pub(crate) fn settle(&self, image: &Image, node: Option<NodeId>) {
        let mut wanted = HashMap::new();
        if let Some(node) = node {
            wanted
                .extend(Self::assignments(image, node).map(|own| (own.id.partition, (node, own))));
        }
        let mut hosted = self.hosted.write();
        hosted.retain(|partition, shard| {
            let is_kept = wanted.get(partition) == Some(&(shard.node, shard.assignment));
            if !is_kept {
                // Waiting calls hold the shell too, so dropping it here would not stop it.
                shard.shell.stop();
            }
            is_kept
        });
        for (partition, (node, assignment)) in wanted {
            hosted.entry(partition).or_insert_with(|| self.begin(node, assignment));
        }
    }

    /// Restarts the partitions that panicked.
    fn revive(&self) {
        let mut hosted = self.hosted.write();
        let broken = hosted.iter_mut().filter(|(_, shard)| shard.shell.standing() == Phase::Broken);
        for (partition, shard) in broken {
            tracing::error!(
                %partition, topic = T::TOPIC,
                "coordinator task for the partition panicked, restarting it"
            );
            *shard = self.begin(shard.node, shard.assignment);
        }
    }

    fn begin(&self, node: NodeId, assignment: Assignment) -> Shard<T> {
        let name = TopicName::new(T::TOPIC).expect("the topic's name is a valid one");
        let at = TopicPartition { topic: name, partition: assignment.id.partition };
        let options = ShellOptions {
            name: at.to_string(),
            limits: Limits::default(),
            node,
            epoch: assignment.epoch,
            chain_base: self.resources.random.next_u64(),
            clock: Arc::clone(&self.resources.clock),
            lease: Arc::clone(&self.resources.lease),
            counts: Arc::clone(&self.resources.counts),
        };
        let figures = Arc::<T::Figures>::default();
        let (tenant, counted) = (Arc::clone(&self.tenant), Arc::clone(&figures));
        let make = move || tenant.core(assignment, Arc::clone(&counted));
        let orders = self.tenant.orders(assignment);
        let shell = Arc::new(Shell::start(make, self.resources.logs.open(at), orders, options));
        Shard { node, assignment, shell, figures }
    }

    /// Partitions that are served, or about to be.
    pub(crate) fn count(&self) -> usize {
        self.hosted.read().len()
    }

    /// One metric, summed over all partitions.
    pub(crate) fn sum(&self, figure: impl Fn(&T::Figures) -> &AtomicU64) -> u64 {
        self.each(figure).into_iter().sum()
    }

    /// One metric for each partition.
    pub(crate) fn each(&self, figure: impl Fn(&T::Figures) -> &AtomicU64) -> Vec<u64> {
        let hosted = self.hosted.read();
        hosted.values().map(|shard| figure(&shard.figures).load(Ordering::Relaxed)).collect()
    }

    /// Of all tenants together.
    pub(crate) fn counts(&self) -> &Counts {
        &self.resources.counts
    }
}

#[cfg(test)]
mod tests;
