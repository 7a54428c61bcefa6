//! What the cache holds, and what it gives up first.
//!
//! | class | what | evicted |
//! |---|---|---|
//! | idle | indexes, and runs that their reader has passed | first, least recently used |
//! | unread | runs that a reader is in or will reach | only for somebody who waits |
//! | awaited | runs whose reader was woken and has not come yet | never, so every reader makes progress |
//!
//! The last two lose their protection when the reader stays away.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use thalweg_tiered_storage_core::format::Address;
use thalweg_types::{ClusterId, LeaderEpoch, Moment, ObjectId, Offset, TopicIdPartition};

use super::readers::READER_MS;
use super::{Found, Item, Loading, Need};

/// Indexes count as used this much later than they were. Otherwise one fast reader would evict the manifests of all idle partitions.
const INDEX_BONUS_MS: u64 = 600_000;

/// The memory that the maps use for one item.
const SLOT_BYTES: usize = 400;

/// Identifies the manifests of one leader between two rewrites. They all have the same records at an offset, so a cached run stays valid
/// when a newer manifest is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct History(TopicIdPartition, ClusterId, LeaderEpoch, u64, u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Manifest(Address),
    Page(Address),
    Footer(Address),
    /// A block by its position, for a search by time.
    Block(Address, u64),
    /// A run by its end offset.
    Run(History, Offset),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Idle,
    Unread,
    Awaited,
}

#[derive(Debug)]
pub(crate) struct Contents {
    slots: BTreeMap<Key, Slot>,
    /// What is loaded, for each class by the time of its last use.
    queues: [BTreeSet<(Moment, Key)>; 3],
    bytes: usize,
    bytes_max: usize,
    evicted: Vec<Item>,
    has_freed: bool,
}

#[derive(Debug)]
struct Slot {
    /// The first offset, if the item is a run.
    start: Offset,
    bytes: usize,
    class: Class,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Loading(Loading),
    Ready { item: Item, used: Moment },
}

/// A run that is loaded or being loaded.
#[derive(Debug)]
pub(crate) struct Placed {
    pub(crate) offsets: Range<Offset>,
    pub(crate) bytes: usize,
    pub(crate) item: Option<Item>,
}

impl History {
    pub(crate) fn new(id: TopicIdPartition, manifest: ObjectId, rewrite_count: u64) -> Self {
        Self(id, manifest.cluster, manifest.name.epoch, manifest.name.random, rewrite_count)
    }
}

impl Contents {
    pub(super) fn new(bytes_max: usize) -> Self {
        let (slots, queues, evicted) = Default::default();
        Self { slots, queues, bytes: 0, bytes_max, evicted, has_freed: false }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// What was evicted since the last call, and whether a load that waits for room should look again.
    pub(super) fn take_freed(&mut self) -> (Vec<Item>, bool) {
        (std::mem::take(&mut self.evicted), std::mem::take(&mut self.has_freed))
    }

    /// Looks an item up, which counts as a use.
    pub(crate) fn find(&mut self, key: Key, now: Moment) -> Option<Found> {
        let slot = self.slots.get(&key)?;
        let found = match &slot.stage {
            Stage::Loading(loading) => Found::Loading(loading.clone()),
            Stage::Ready { item, .. } => Found::Ready(item.clone()),
        };
        self.rank(key, slot.class, now);
        Some(found)
    }

    /// The run that holds `offset`, or else the next one.
    pub(crate) fn run_from(&self, history: History, offset: Offset) -> Option<Placed> {
        let keys = Key::Run(history, offset.checked_add(1)?)..=Key::Run(history, Offset::MAX);
        let (Key::Run(_, end), slot) = self.slots.range(keys).next()? else { return None };
        let item = match &slot.stage {
            Stage::Loading(_) => None,
            Stage::Ready { item, .. } => Some(item.clone()),
        };
        Some(Placed { offsets: slot.start..*end, bytes: slot.bytes, item })
    }

    pub(crate) fn run_at(&self, history: History, offset: Offset) -> Option<Placed> {
        self.run_from(history, offset).filter(|run| run.offsets.start <= offset)
    }

    /// Sets an item's class and its last use.
    pub(crate) fn rank(&mut self, key: Key, class: Class, now: Moment) {
        let Some(slot) = self.slots.get_mut(&key) else { return };
        if let Stage::Ready { used, .. } = &mut slot.stage {
            self.queues[slot.class as usize].remove(&(*used, key));
            let is_index = !matches!(key, Key::Run(..) | Key::Block(..));
            *used = now.saturating_add_ms(if is_index { INDEX_BONUS_MS } else { 0 });
            self.queues[class as usize].insert((*used, key));
            self.has_freed |= slot.class == Class::Awaited;
        }
        slot.class = class;
    }

    /// Like [`rank`](Self::rank), but leaves an awaited run to the reader that waits for it.
    pub(crate) fn rank_unless_awaited(&mut self, key: Key, class: Class, now: Moment) {
        if self.slots.get(&key).is_some_and(|slot| slot.class != Class::Awaited) {
            self.rank(key, class, now);
        }
    }

    pub(super) fn begin(&mut self, key: Key, start: Offset, loading: Loading, need: Need) {
        let class = match (key, need) {
            (Key::Run(..), Need::Now) => Class::Awaited,
            (Key::Run(..), _) => Class::Unread,
            _ => Class::Idle,
        };
        self.slots.insert(key, Slot { start, bytes: 0, class, stage: Stage::Loading(loading) });
    }

    /// Sets the memory that a slot counts for.
    pub(super) fn reserve(&mut self, key: Key, bytes: usize) {
        if let Some(slot) = self.slots.get_mut(&key) {
            self.bytes = self.bytes - slot.bytes + bytes + SLOT_BYTES;
            slot.bytes = bytes + SLOT_BYTES;
        }
    }

    /// Ends a load.
    pub(super) fn keep(&mut self, key: Key, item: Item, bytes: usize, now: Moment) {
        self.reserve(key, bytes);
        // The item may be larger than its load expected.
        self.evict_to(self.bytes_max, Need::Now, now);
        let Some(slot) = self.slots.get_mut(&key) else { return };
        slot.stage = Stage::Ready { item, used: now };
        let class = slot.class;
        self.rank(key, class, now);
        self.has_freed = true;
        if let Key::Manifest(address) = key {
            self.forget_manifests_before(address);
        }
    }

    /// The previous manifest is kept, because it remains the committed one until the next fact.
    fn forget_manifests_before(&mut self, address: Address) {
        let older = self.slots.range(..Key::Manifest(address)).rev().map(|(key, _)| *key);
        let same = older.take_while(|key| matches!(key, Key::Manifest(it) if it.id == address.id));
        for key in same.skip(1).collect::<Vec<_>>() {
            self.evict(key);
        }
    }

    /// Evicts for a load of `bytes`, and says whether it may begin.
    pub(super) fn make_room(&mut self, bytes: usize, need: Need, now: Moment) -> bool {
        match self.bytes_max.checked_sub(bytes + SLOT_BYTES) {
            Some(others_max) => self.evict_to(others_max, need, now),
            None => need == Need::Now && self.evict_to(0, need, now),
        }
    }

    fn evict_to(&mut self, bytes_max: usize, need: Need, now: Moment) -> bool {
        while self.bytes > bytes_max {
            let [idle, unread, awaited] = self.queues.each_ref().map(|it| it.first().copied());
            let is_left = |(used, _): &(Moment, Key)| now.ms_since(*used) >= READER_MS;
            let unwanted = [idle, unread.filter(is_left), awaited.filter(is_left)];
            let last_resort = unread.filter(|_| need == Need::Now);
            let Some((_, key)) = unwanted.into_iter().flatten().min().or(last_resort) else {
                return false;
            };
            self.remove(key);
        }
        true
    }

    /// Evicts an item, unless it is still being loaded.
    pub(crate) fn evict(&mut self, key: Key) {
        if self.slots.get(&key).is_some_and(|slot| matches!(slot.stage, Stage::Ready { .. })) {
            self.remove(key);
        }
    }

    pub(super) fn remove(&mut self, key: Key) {
        let Some(slot) = self.slots.remove(&key) else { return };
        self.bytes -= slot.bytes;
        self.has_freed = true;
        if let Stage::Ready { item, used } = slot.stage {
            self.queues[slot.class as usize].remove(&(used, key));
            self.evicted.push(item);
        }
    }
}
