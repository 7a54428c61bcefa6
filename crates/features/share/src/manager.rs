//! The share-partitions that one leader has loaded.
//!
//! A share-partition is loaded when a member first asks for it, or when its lag is measured. It is unloaded when it is idle or fenced, or when this node stops leading the
//! partition. Everything that a member may rely on is stored before the member gets its answer: its acknowledgements (Q1) and, with order by
//! key, its acquisitions (Q3). The coordinator refuses the stores of a replaced leader, so leaders need no lease.
//!
//! | question | file |
//! |---|---|
//! | when is a call answered? | `manager/serving.rs` |
//! | which fetch is woken when a record becomes available? | `manager/waiting.rs` |
//! | how is a share-partition loaded and stored? | `manager/loaded.rs`, `manager/store_task.rs` |
//! | how are dead letters written, even when no member is fetching? | `manager/dead_letters.rs` |
//! | how is the lag known without members? | `manager/examining.rs` |

mod dead_letters;
mod examining;
mod loaded;
mod serving;
mod store_task;
mod waiting;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use thalweg_panics::critical;
use thalweg_share_core::{
    Leaders, Outcomes, ShareAnswer, ShareCall, ShareConfig, ShareError, SharePartitionStatus,
};
use thalweg_types::{ErrorCode, GroupId, Offset, TopicIdPartition};
use tokio::runtime::Handle;
use tokio::sync::{Notify, OnceCell, Semaphore};

use crate::host::Host;
use loaded::LoadedPartition;

/// The most share-partitions that one node keeps loaded, for all groups together.
const SHARE_PARTITIONS_MAX: usize = 100_000;

/// Serves the share-partitions that this node leads. Cheap to clone.
#[derive(Clone, derive_more::Debug)]
#[debug("SharePartitionManager")]
pub struct SharePartitionManager(Arc<ManagerInner>);

struct ManagerInner {
    host: Box<dyn Host>,
    /// Runs the store tasks of the groups. They cannot run on a caller's runtime, because that may shut down earlier.
    runtime: Handle,
    groups: Mutex<HashMap<GroupId, Group>>,
    permits: Arc<Semaphore>,
    totals: Mutex<Totals>,
}

/// The share-partitions of one group. Each group has a store task, which removes the group when it has no share-partitions left.
#[derive(Default)]
struct Group {
    slots: BTreeMap<TopicIdPartition, Slot>,
    wake_store_task: Arc<Notify>,
}

/// A slot is empty while its share-partition is being loaded. Concurrent calls wait for the same load.
type Slot = Arc<OnceCell<Arc<LoadedPartition>>>;

/// What a load does if the group has no position in the partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IfMissing {
    Create,
    /// The load fails with GROUP_ID_NOT_FOUND.
    Fail,
}

/// Totals over all share-partitions, for metrics.
#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    /// The outcomes since the node started.
    pub outcomes: Outcomes,
    pub stores: u64,
    pub store_time: Duration,
    pub share_partitions: usize,
    pub acquired: usize,
    pub delayed: usize,
    pub dead_lettering: usize,
    /// The number of share-partitions whose dead letters cannot be written.
    pub stuck_share_partitions: usize,
}

impl SharePartitionManager {
    /// Must be called within a tokio runtime.
    pub fn new(host: impl Host) -> Self {
        Self(Arc::new(ManagerInner {
            host: Box::new(host),
            runtime: Handle::current(),
            groups: Mutex::default(),
            permits: Arc::new(Semaphore::new(SHARE_PARTITIONS_MAX)),
            totals: Mutex::default(),
        }))
    }

    /// Returns `None` unless the share-partition is loaded on this node.
    pub fn describe(&self, group: &GroupId, at: TopicIdPartition) -> Option<SharePartitionStatus> {
        let config = self.0.host.config(group);
        Some(self.0.loaded(group, at, &config)?.describe(&self.0, &config))
    }

    /// Prepares [`Self::describe`] to know which records are due. Returns the status of the partitions that cannot be loaded, because the
    /// group has no position in them.
    pub async fn examine(
        &self,
        group: &GroupId,
        partitions: &[TopicIdPartition],
    ) -> Vec<(TopicIdPartition, SharePartitionStatus)> {
        examining::examine(&self.0, group, partitions).await
    }

    /// Loads those of these share-partitions that have unfinished records, so that pending dead letters are written even if no member
    /// fetches.
    pub async fn resume(
        &self,
        group: &GroupId,
        partitions: &BTreeSet<TopicIdPartition>,
    ) -> Result<(), ShareError> {
        dead_letters::resume(&self.0, group, partitions).await
    }

    /// Asks the group's coordinator for the oldest unfinished offset of each partition in which the group has a position, whoever leads it.
    pub async fn starts(
        &self,
        group: &GroupId,
    ) -> Result<Vec<(TopicIdPartition, Offset)>, ShareError> {
        loaded::starts(&self.0, group).await
    }

    /// This visits every loaded share-partition.
    pub fn totals(&self) -> Totals {
        let loaded_partitions: Vec<_> =
            self.0.groups.lock().values().flat_map(Group::loaded_partitions).collect();
        let mut totals =
            Totals { share_partitions: loaded_partitions.len(), ..*self.0.totals.lock() };
        for loaded in loaded_partitions {
            let state = loaded.state.lock();
            let counts = state.share_partition.counts();
            totals.acquired += counts.acquired;
            totals.delayed += counts.delayed;
            totals.dead_lettering += counts.dead_lettering;
            totals.stuck_share_partitions += usize::from(!state.dead_letter_failure.is_empty());
        }
        totals
    }
}

#[async_trait]
impl Leaders for SharePartitionManager {
    async fn share(&self, call: ShareCall) -> ShareAnswer {
        serving::share(&self.0, call).await
    }

    async fn await_share(&self, group: &GroupId, partitions: &[TopicIdPartition], wait: Duration) {
        let _ = tokio::time::timeout(wait, waiting::wait_for_any(&self.0, group, partitions)).await;
    }
}

impl ManagerInner {
    /// Returns the share-partition if it is loaded, and this node still leads in the epoch in which it was loaded.
    fn loaded(
        &self,
        group: &GroupId,
        at: TopicIdPartition,
        config: &ShareConfig,
    ) -> Option<Arc<LoadedPartition>> {
        let loaded = Arc::clone(self.groups.lock().get(group)?.slots.get(&at)?.get()?);
        loaded.stays_loaded(self, config).then_some(loaded)
    }

    async fn open(
        self: &Arc<Self>,
        group: &GroupId,
        at: TopicIdPartition,
        config: &ShareConfig,
        if_missing: IfMissing,
    ) -> Result<Arc<LoadedPartition>, ShareError> {
        self.host.view(at, config.isolation)?;
        let (slot, wake_store_task) = self.slot(group, at);
        let loading = || async {
            let full = |_| {
                ShareError::new(
                    ErrorCode::BrokerNotAvailable,
                    format!("this broker serves {SHARE_PARTITIONS_MAX} share-partitions already"),
                )
            };
            let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(full)?;
            LoadedPartition::load(self, (group, at), config, if_missing, wake_store_task, permit)
                .await
                .map(Arc::new)
        };
        slot.get_or_try_init(loading).await.cloned()
    }

    fn slot(self: &Arc<Self>, id: &GroupId, at: TopicIdPartition) -> (Slot, Arc<Notify>) {
        let mut groups = self.groups.lock();
        let group = groups.entry(id.clone()).or_insert_with(|| {
            let group = Group::default();
            self.runtime.spawn(critical(
                "the task that stores a share group's state",
                store_task::run(Arc::clone(self), id.clone(), Arc::clone(&group.wake_store_task)),
            ));
            group
        });
        let slot = group.slots.entry(at).or_default();
        if slot.get().is_some_and(|loaded| loaded.is_unloaded()) {
            *slot = Slot::default();
        }
        (Arc::clone(slot), Arc::clone(&group.wake_store_task))
    }
}

impl Group {
    fn loaded_partitions(&self) -> impl Iterator<Item = Arc<LoadedPartition>> {
        self.slots.values().filter_map(|slot| slot.get().cloned())
    }
}
