//! State that all partitions of a broker share: identity, clock, lease, configs and work queues.
//!
//! A partition never waits, so it queues work that needs the network or the disk. The hub runs nothing itself: the tasks in `replication`
//! drain the queues.

mod deadlines;
mod lease;
mod mailbox;
mod proposer;
mod upstreams;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use thalweg_backup::Backups;
use thalweg_env::Clock;
use thalweg_metadata_core::config::BrokerConfig;
use thalweg_metadata_core::{
    Image, LOG_START_LEVEL, LogStartProposal, REMOTE_ERASURE_LEVEL, RemoteLogProposal,
    StaticConfigs, THALWEG_VERSION,
};
use thalweg_replication_core::{Fitness, Identity, Proposal, Replica, Timing};
use thalweg_storage::CleanerConfig;
use thalweg_tiered_storage::TieredStorage;
use thalweg_types::{Moment, NodeId, TopicIdPartition};
use tokio::sync::watch;

use super::Partition;
use super::first_batches::RefusedBatches;
use crate::queue_holds::QueueHolds;
use crate::topic_metrics::TopicMetrics;
use crate::trace::SlowTrace;
use deadlines::Deadlines;
pub(crate) use lease::SharedLease;
use mailbox::Mailbox;
use proposer::Proposer;
pub(crate) use upstreams::Upstream;
use upstreams::Upstreams;

/// How long a consumer's read from a follower is remembered: as long as a fetch may wait for records.
const FOLLOWER_READ_MS: u64 = 300_000;

#[derive(Debug)]
pub(crate) struct PartitionHub {
    me: Identity,
    timing: Timing,
    configs: ArcSwap<Configs>,
    clock: Arc<dyn Clock>,
    /// In milliseconds of [`PartitionHub::now`].
    follower_reads_until: AtomicU64,
    trace: Arc<SlowTrace>,
    pub(crate) lease: SharedLease,
    pub(crate) deadlines: Deadlines,
    /// ISR proposals for the controller. The partition always receives the outcome.
    pub(crate) proposals: Mailbox<(TopicIdPartition, Proposal)>,
    /// For the controller: local replicas whose data may be incomplete.
    pub(crate) unfit: Mailbox<(TopicIdPartition, Fitness)>,
    /// Followers whose logs must be truncated.
    pub(crate) cuts: Mailbox<Arc<Partition>>,
    /// Followers whose log start offset has moved.
    pub(crate) log_starts: Mailbox<Arc<Partition>>,
    /// `None` without a bucket.
    pub(crate) tiered_storage: Option<TieredStorage>,
    /// Set when the broker has its peers.
    pub(crate) backups: watch::Sender<Weak<Backups>>,
    pub(crate) queue_holds: QueueHolds,
    /// For the compaction of remote logs.
    pub(crate) cleaner: Mutex<CleanerConfig>,
    /// Partitions that have got a remote log, and need a task for it.
    pub(crate) awaiting_tiering_task: Mailbox<Weak<Partition>>,
    /// For the controller: the next revisions of remote logs.
    pub(crate) remote_log_proposals: Proposer<RemoteLogProposal>,
    /// For the controller: the log starts of leaders.
    pub(crate) log_start_proposals: Proposer<LogStartProposal>,
    pub(super) refused_batches: Mutex<RefusedBatches>,
    pub(crate) upstreams: Upstreams,
    pub(crate) topics: TopicMetrics,
}

/// The configs that replication uses.
#[derive(Debug, Default)]
struct Configs {
    own: BrokerConfig,
    /// How fast moves may copy to each broker.
    followers: HashMap<NodeId, u64>,
    commits_log_starts: bool,
    commits_remote_erasures: bool,
}

impl PartitionHub {
    pub(crate) fn new(
        me: Identity,
        timing: Timing,
        lease: SharedLease,
        clock: Arc<dyn Clock>,
        trace: Arc<SlowTrace>,
        topics: TopicMetrics,
        tiered_storage: Option<TieredStorage>,
    ) -> Self {
        Self {
            me,
            timing,
            configs: ArcSwap::default(),
            clock,
            follower_reads_until: AtomicU64::new(0),
            trace,
            lease,
            deadlines: Deadlines::default(),
            proposals: Mailbox::default(),
            unfit: Mailbox::default(),
            cuts: Mailbox::default(),
            log_starts: Mailbox::default(),
            tiered_storage,
            backups: watch::Sender::default(),
            queue_holds: QueueHolds::default(),
            cleaner: Mutex::default(),
            awaiting_tiering_task: Mailbox::default(),
            remote_log_proposals: Proposer::default(),
            log_start_proposals: Proposer::default(),
            refused_batches: Mutex::default(),
            upstreams: Upstreams::default(),
            topics,
        }
    }

    pub(crate) fn me(&self) -> Identity {
        self.me
    }

    /// This broker's current configs.
    pub(crate) fn configs(&self) -> BrokerConfig {
        self.configs.load().own
    }

    /// Reloads the configs from the metadata image.
    pub(crate) fn configure(&self, image: &Image, settings: &StaticConfigs) {
        let own = BrokerConfig::resolve(image, self.me.node, settings);
        self.trace.configure(own.trace_slow_ms);
        if let Some(tiered_storage) = &self.tiered_storage {
            tiered_storage.set_rates(own.upload_rate, own.download_rate);
            tiered_storage.set_producer_expiration_ms(own.producer_id_expiration_ms);
        }
        let defaults = StaticConfigs::default();
        let rate = |id| BrokerConfig::resolve(image, id, &defaults).follower_catch_up_rate;
        let followers = image.nodes().map(|node| (node.id, rate(node.id))).collect();
        let level = image.feature_level(THALWEG_VERSION);
        self.configs.store(Arc::new(Configs {
            own,
            followers,
            commits_log_starts: level >= LOG_START_LEVEL,
            commits_remote_erasures: level >= REMOTE_ERASURE_LEVEL,
        }));
    }

    /// Whether the cluster's feature version allows R22.
    pub(super) fn commits_log_starts(&self) -> bool {
        self.configs.load().commits_log_starts
    }

    /// See [`REMOTE_ERASURE_LEVEL`].
    pub(super) fn commits_remote_erasures(&self) -> bool {
        self.configs.load().commits_remote_erasures
    }

    /// The rate limit of moves to a follower, in bytes per second.
    pub(crate) fn follower_catch_up_rate(&self, node: NodeId) -> u64 {
        self.configs.load().followers.get(&node).copied().unwrap_or(u64::MAX)
    }

    /// A consumer reads a partition that this broker follows.
    pub(super) fn note_follower_read(&self) {
        let until = self.now().saturating_add_ms(FOLLOWER_READ_MS);
        self.follower_reads_until.store(until.0, Ordering::Relaxed);
    }

    /// Whether leaders should tell this broker of every commit at once.
    pub(crate) fn has_follower_reads(&self) -> bool {
        self.now().0 < self.follower_reads_until.load(Ordering::Relaxed)
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    /// The machine's monotonic clock, as the rules measure time.
    pub(crate) fn now(&self) -> Moment {
        self.clock.moment()
    }

    /// Whether the controller's lease has not ended.
    pub(crate) fn has_lease(&self) -> bool {
        self.lease.deadline().is_some_and(|end| self.now() < end)
    }

    /// Creates the replica of a partition on this broker.
    pub(crate) fn replica(&self, fitness: Fitness) -> Replica {
        Replica::new(self.me, fitness, self.timing)
    }
}
