//! The key index: for each key of a replica, where its newest record is (ADR 80).
//!
//! ```text
//!  log:  ├────────── in the store ──────────┼────── recent, in memory ──────┤
//!        start                           position                        log end
//! ```
//!
//! | question | file |
//! |---|---|
//! | which replicas have an index? | this one |
//! | what is on disk? | `store` |
//! | how does the store follow the log? | `index` |
//! | what does a leader know of the records behind it? | `recent` |
//!
//! Nothing here is a stored format. Whatever goes wrong, the index is dropped and built again, and no write waits for it.

mod index;
mod recent;
mod store;

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_storage::LogDir;
use thalweg_types::{LogIndex, TopicId, TopicIdPartition};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::blocking::blocking;
use crate::hosting::Hosted;
use crate::partition::Partition;

pub(crate) use index::{Fault, Index, read_from};
pub(crate) use recent::Recent;
use store::{Folder, Store};
pub(crate) use store::{KeyHash, Progress, Version};

const FOLDER: &str = "key-index";
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The indexes go when the disk is this near to refusing records.
const DISK_MARGIN_BYTES: u64 = 256 << 20;
/// Each holds a few megabytes and a core.
const STEPS_AT_ONCE: usize = 2;
/// For the [`Recent`] records of all partitions, at about 150 bytes each.
const RECENT_OFFSETS_MAX: usize = 400_000;

/// The indexes of one broker.
#[derive(derive_more::Debug)]
#[debug("KeyIndexes")]
pub(crate) struct KeyIndexes {
    log_dir: Arc<LogDir>,
    hosted: Arc<Hosted>,
    /// The topics that have been looked into.
    asked: Mutex<HashSet<TopicId>>,
    wake: Notify,
    open: watch::Sender<Open>,
    keeping: tokio::sync::Mutex<Keeping>,
    steps: Arc<Semaphore>,
    pub(crate) recent_budget: Arc<Semaphore>,
}

#[derive(Default)]
pub(crate) struct Open {
    pub(crate) indexes: HashMap<TopicIdPartition, Arc<Index>>,
    /// Why there are none, although they are wanted.
    pub(crate) obstacle: Option<String>,
}

#[derive(Default)]
struct Keeping {
    store: Option<Store>,
    /// Whether the folder is known to hold no store and no salt.
    is_empty: bool,
    /// What the store took when the disk ran short. Without room for that, it would only be built and dropped again.
    dropped_bytes: u64,
    followers: JoinSet<()>,
}

impl KeyIndexes {
    pub(crate) fn new(log_dir: Arc<LogDir>, hosted: Arc<Hosted>) -> Arc<Self> {
        Arc::new(Self {
            log_dir,
            hosted,
            asked: Mutex::default(),
            wake: Notify::new(),
            open: watch::Sender::default(),
            keeping: tokio::sync::Mutex::default(),
            steps: Arc::new(Semaphore::new(STEPS_AT_ONCE)),
            recent_budget: Arc::new(Semaphore::new(RECENT_OFFSETS_MAX)),
        })
    }

    pub(crate) fn ask_for(&self, topic: TopicId) {
        if self.asked.lock().insert(topic) {
            self.wake.notify_one();
        }
    }

    /// The index of a partition, as soon as it is open.
    ///
    /// # Errors
    ///
    /// Why this broker keeps no indexes now.
    pub(crate) async fn of(&self, partition: &Partition) -> Result<Arc<Index>, String> {
        let mut changes = self.open.subscribe();
        loop {
            {
                let open = changes.borrow_and_update();
                if let Some(index) =
                    open.indexes.get(&partition.id()).filter(|it| it.is_of(partition))
                {
                    return Ok(Arc::clone(index));
                }
                self.ask_for(partition.id().topic_id);
                open.obstacle.clone().map_or(Ok(()), Err)?;
            }
            self.wake.notify_one();
            // The sender lives in `self`.
            let _ = changes.changed().await;
        }
    }

    /// Opens and drops indexes for as long as the broker runs.
    pub(crate) async fn keep(self: Arc<Self>, mut reconciled: watch::Receiver<LogIndex>) {
        let folder = self.folder();
        let remembered = blocking(move || folder.topics()).await;
        self.asked.lock().extend(remembered);
        let mut is_due = true;
        loop {
            if is_due {
                reconciled.mark_unchanged();
                self.tidy(|_| false).await;
            }
            is_due = timeout(LOOK_INTERVAL, self.wake.notified()).await.is_ok()
                || reconciled.has_changed().unwrap_or(false)
                || !self.asked.lock().is_empty();
        }
    }

    /// Leaves nothing by which the key of a deleted record could be recognised. Returns whether that has succeeded.
    pub(crate) async fn erase(&self) -> bool {
        self.tidy(Index::may_know_deleted).await
    }

    fn folder(&self) -> Folder {
        Folder(PathBuf::from(self.log_dir.path()).join(FOLDER))
    }

    fn wanted(&self) -> Vec<Arc<Partition>> {
        let (mut wanted, mut asked) = (self.hosted.all(), self.asked.lock());
        wanted
            .retain(|it| it.rules().key_index.unwrap_or_else(|| asked.contains(&it.id().topic_id)));
        *asked = wanted.iter().map(|it| it.id().topic_id).collect();
        wanted
    }

    /// Makes the open indexes the wanted ones. Returns whether the disk has no others.
    async fn tidy(&self, is_renewed: impl Fn(&Index) -> bool) -> bool {
        let mut keeping = self.keeping.lock().await;
        while keeping.followers.try_join_next().is_some() {}
        let (mut wanted, space) = (self.wanted(), self.log_dir.disk_space());
        let needed_bytes = space.reserve_bytes + DISK_MARGIN_BYTES + keeping.dropped_bytes;
        let is_short = space.is_low || space.available_bytes < needed_bytes;
        let mut obstacle = is_short.then(|| "its disk is nearly full".to_owned());
        if is_short {
            wanted.clear();
        }
        let mut dropped = self.open.borrow().indexes.clone();
        let is_damaged = dropped.values().any(|it| it.has_damaged_store());
        let (mut kept, mut missing) = (HashMap::new(), Vec::new());
        for partition in wanted {
            let is_good = |it: &Arc<Index>| it.is_of(&partition) && !is_damaged && !is_renewed(it);
            match dropped.get(&partition.id()).is_some_and(is_good) {
                true => kept.extend(dropped.remove_entry(&partition.id())),
                false => missing.push(partition),
            }
        }
        let is_settled = if kept.is_empty() { keeping.is_empty } else { keeping.store.is_some() };
        let mut is_done = true;
        if !is_settled || !dropped.is_empty() || !missing.is_empty() {
            dropped.values().for_each(|index| index.close());
            let (folder, store) = (self.folder(), keeping.store.take());
            let (stay, gone) = (kept.keys().copied().collect(), dropped.into_keys().collect());
            let ids: Vec<_> = missing.iter().map(|it| it.id()).collect();
            let (bytes, arranged) = blocking(move || {
                let bytes = store.as_ref().map(Store::size_bytes);
                let changes = store::Changes { stay, gone, missing: ids, is_damaged };
                (bytes, folder.arrange(store, &changes))
            })
            .await;
            keeping.dropped_bytes =
                if is_short { bytes.unwrap_or(keeping.dropped_bytes) } else { 0 };
            keeping.is_empty = matches!(arranged, Ok(None));
            match arranged {
                Ok(None) => {}
                Ok(Some((store, tables))) => {
                    keeping.store = Some(store);
                    for (partition, table) in missing.into_iter().zip(tables) {
                        let index = Index::new(Arc::clone(&partition), table);
                        keeping.followers.spawn(Arc::clone(&index).follow(Arc::clone(&self.steps)));
                        kept.insert(partition.id(), index);
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot keep the key index; building it again");
                    kept.drain().for_each(|(_, index)| index.close());
                    (obstacle, is_done) = (Some(error.to_string()), false);
                }
            }
        }
        self.open.send_replace(Open { indexes: kept, obstacle });
        is_done
    }
}
