//! The live windows of one leader.
//!
//! A window is loaded when a worker first asks for it, and dropped when it is idle, fenced or no longer led here. What a worker may rely on
//! is stored before it is answered: its acknowledgements (Q1), and with order by key its grants (Q3). So a replaced leader needs no lease.
//!
//! | question | file |
//! |---|---|
//! | when is a call answered? | `windows/serving.rs` |
//! | who is woken when a record is free? | `windows/waiting.rs` |
//! | how is a window loaded and stored? | `windows/live.rs`, `windows/keeper.rs` |
//! | how are dead letters written, also without a worker? | `windows/letters.rs` |

mod keeper;
mod letters;
mod live;
mod serving;
mod waiting;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use thalweg_share_core::{Described, Leaders, Refusal, ShareAnswer, ShareCall, ShareConfig, Tally};
use thalweg_types::{ErrorCode, GroupId, TopicIdPartition};
use tokio::runtime::Handle;
use tokio::sync::{Notify, OnceCell, Semaphore};

use crate::host::Host;
use live::Live;

/// Of all groups together.
const WINDOWS_MAX: usize = 100_000;

/// Cheap to clone.
#[derive(Clone)]
pub struct Windows(Arc<Shared>);

struct Shared {
    host: Box<dyn Host>,
    /// Runs the groups' keepers. A caller's own runtime may end earlier.
    runtime: Handle,
    groups: Mutex<HashMap<GroupId, Group>>,
    places: Arc<Semaphore>,
    totals: Mutex<Totals>,
}

/// The windows of one group. Each group has a keeper, which removes it when it has none.
#[derive(Default)]
struct Group {
    slots: BTreeMap<TopicIdPartition, Slot>,
    keeper: Arc<Notify>,
}

/// Empty while its window is loaded, so that concurrent calls share the load.
type Slot = Arc<OnceCell<Arc<Live>>>;

/// What a load does if the group has no position in the partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IfMissing {
    Create,
    /// With GROUP_ID_NOT_FOUND.
    Fail,
}

/// Figures of all windows, for metrics.
#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    /// Since the start.
    pub tally: Tally,
    pub stores: u64,
    pub store_time: Duration,
    pub windows: usize,
    pub held: usize,
    pub delayed: usize,
    pub dying: usize,
    /// Windows whose dead letters cannot be written.
    pub stuck_windows: usize,
}

impl Windows {
    /// Must be called within a tokio runtime.
    pub fn new(host: impl Host) -> Self {
        Self(Arc::new(Shared {
            host: Box::new(host),
            runtime: Handle::current(),
            groups: Mutex::default(),
            places: Arc::new(Semaphore::new(WINDOWS_MAX)),
            totals: Mutex::default(),
        }))
    }

    /// `None` unless the window is live here.
    pub fn describe(&self, group: &GroupId, at: TopicIdPartition) -> Option<Described> {
        let config = self.0.host.config(group);
        Some(self.0.live(group, at, &config)?.describe(&self.0, &config))
    }

    /// Loads the group's unfinished windows among these partitions, so that their dying records get letters although no worker asks.
    pub async fn resume(
        &self,
        group: &GroupId,
        partitions: &BTreeSet<TopicIdPartition>,
    ) -> Result<(), Refusal> {
        letters::resume(&self.0, group, partitions).await
    }

    /// Visits every window.
    pub fn totals(&self) -> Totals {
        let lives: Vec<_> = self.0.groups.lock().values().flat_map(Group::lives).collect();
        let mut totals = Totals { windows: lives.len(), ..*self.0.totals.lock() };
        for live in lives {
            let state = live.state.lock();
            let figures = state.window.figures();
            totals.held += figures.held;
            totals.delayed += figures.delayed;
            totals.dying += figures.dying;
            totals.stuck_windows += usize::from(!state.letter_failure.is_empty());
        }
        totals
    }
}

#[async_trait]
impl Leaders for Windows {
    async fn share(&self, call: ShareCall) -> ShareAnswer {
        serving::share(&self.0, call).await
    }

    async fn await_share(&self, group: &GroupId, partitions: &[TopicIdPartition], wait: Duration) {
        let _ = tokio::time::timeout(wait, waiting::wait_for_any(&self.0, group, partitions)).await;
    }
}

impl Shared {
    /// The window, if it is loaded and still the right one.
    fn live(
        &self,
        group: &GroupId,
        at: TopicIdPartition,
        config: &ShareConfig,
    ) -> Option<Arc<Live>> {
        let live = Arc::clone(self.groups.lock().get(group)?.slots.get(&at)?.get()?);
        live.view(self, config).is_ok().then_some(live)
    }

    async fn open(
        self: &Arc<Self>,
        group: &GroupId,
        at: TopicIdPartition,
        config: &ShareConfig,
        if_missing: IfMissing,
    ) -> Result<Arc<Live>, Refusal> {
        self.host.view(at, config.isolation)?;
        let (slot, keeper) = self.slot(group, at);
        let loading = || async {
            let full = |_| {
                Refusal::new(
                    ErrorCode::BrokerNotAvailable,
                    format!("this broker serves {WINDOWS_MAX} windows already"),
                )
            };
            let place = Arc::clone(&self.places).try_acquire_owned().map_err(full)?;
            Live::load(self, (group, at), config, if_missing, keeper, place).await.map(Arc::new)
        };
        slot.get_or_try_init(loading).await.cloned()
    }

    fn slot(self: &Arc<Self>, id: &GroupId, at: TopicIdPartition) -> (Slot, Arc<Notify>) {
        let mut groups = self.groups.lock();
        let group = groups.entry(id.clone()).or_insert_with(|| {
            let group = Group::default();
            self.runtime.spawn(keeper::keep(
                Arc::clone(self),
                id.clone(),
                Arc::clone(&group.keeper),
            ));
            group
        });
        let slot = group.slots.entry(at).or_default();
        if slot.get().is_some_and(|live| live.is_lost()) {
            *slot = Slot::default();
        }
        (Arc::clone(slot), Arc::clone(&group.keeper))
    }
}

impl Group {
    fn lives(&self) -> impl Iterator<Item = Arc<Live>> {
        self.slots.values().filter_map(|slot| slot.get().cloned())
    }
}

impl fmt::Debug for Windows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Windows").finish_non_exhaustive()
    }
}
