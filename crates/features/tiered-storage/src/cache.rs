//! One cache for manifests, pages, footers and blocks. Its limit also counts the loads in flight.
//!
//! A load first claims its key, so that other readers share it, and then waits for memory. It holds no memory while it waits for more, so
//! loads cannot deadlock. An item that is larger than the limit is loaded alone. Objects never change, so nothing is ever invalidated.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use thalweg_types::{Moment, Offset};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::error::TieredStorageError;

mod contents;
mod readers;
mod waits;

use contents::Contents;
pub(crate) use contents::{Class, History, Key};
use readers::Readers;
use waits::Waits;

/// How often a load that waits for memory checks whether abandoned readers have left something to evict.
const RECHECK: Duration = Duration::from_millis(500);

pub(crate) type Item = Arc<dyn Any + Send + Sync>;
type Outcome = Option<Result<Item, TieredStorageError>>;

#[derive(Debug)]
pub(crate) struct Cache {
    pub(crate) bytes_max: usize,
    state: Mutex<State>,
    /// The queue of the loads that wait for room. Only the first waits for `freed`.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
    origin: Instant,
    pub(crate) hits: Counter,
    pub(crate) misses: Counter,
    bytes: Gauge,
}

/// All that a read needs, under one lock.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) contents: Contents,
    pub(crate) readers: Readers,
    pub(crate) waits: Waits,
}

/// How urgently an item is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// A reader is waiting for the item. The load waits for memory, and may evict what was read ahead.
    Now,
    /// The item is read ahead. The load evicts nothing unread, and is abandoned if there is no memory.
    Ahead,
    /// A load that already holds memory needs the item, and must not wait for more. The item bypasses the cache.
    Aside,
}

pub(crate) enum Found {
    Ready(Item),
    Loading(Loading),
    Claimed(Claim),
    NoRoom,
}

/// Another task's load.
#[derive(Debug, Clone)]
pub(crate) struct Loading(watch::Receiver<Outcome>);

/// The right and duty to load one item. If the claim is dropped, one of the waiting tasks takes over.
pub(crate) struct Claim {
    cache: Arc<Cache>,
    key: Key,
    /// The memory that the load has not reserved yet.
    lacking_bytes: Option<usize>,
    outcome: watch::Sender<Outcome>,
    is_kept: bool,
}

// ---- Cache ----

impl Cache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let (readers, waits) = Default::default();
        Self {
            bytes_max,
            state: Mutex::new(State { contents: Contents::new(bytes_max), readers, waits }),
            turn: tokio::sync::Mutex::default(),
            freed: Notify::new(),
            origin: Instant::now(),
            hits: Counter::default(),
            misses: Counter::default(),
            bytes: Gauge::default(),
        }
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        let (hits, misses, bytes) = (self.hits.clone(), self.misses.clone(), self.bytes.clone());
        registry.register("archive_cache_hits", "Remote reads served from the cache", hits);
        registry.register(
            "archive_cache_misses",
            "Remote reads that had to wait for the bucket",
            misses,
        );
        let help = "Memory of the remote read cache, including loads in flight";
        registry.register_with_unit("archive_cache", help, Unit::Bytes, bytes);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.state.lock().contents.bytes()
    }

    /// Runs `change` under the lock. What it evicts is freed afterwards, because that may take a system call.
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut State, Moment) -> T) -> T {
        let now = Moment(u64::try_from(self.origin.elapsed().as_millis()).unwrap_or(u64::MAX));
        let mut state = self.state.lock();
        let result = change(&mut state, now);
        let (evicted, has_freed) = state.contents.take_freed();
        self.bytes.set(i64::try_from(state.contents.bytes()).unwrap_or(i64::MAX));
        drop(state);
        drop(evicted);
        if has_freed {
            self.freed.notify_one();
        }
        result
    }

    /// Returns the item under `key`, and loads it with `fetch` if it is missing. `bytes` is the memory to reserve during the load.
    pub(crate) async fn load<T: Any + Send + Sync>(
        self: &Arc<Self>,
        key: Key,
        bytes: usize,
        need: Need,
        fetch: impl Future<Output = Result<(T, usize), TieredStorageError>>,
    ) -> Result<Arc<T>, TieredStorageError> {
        loop {
            let found = self.with(|state, now| match state.contents.find(key, now) {
                Some(found) => found,
                None => self.claim(state, key, Offset::NONE, bytes, need, now),
            });
            match found {
                Found::Ready(item) => return Ok(downcast(item)),
                Found::Claimed(claim) => return claim.fill(fetch).await,
                _ if need == Need::Aside => return Ok(Arc::new(fetch.await?.0)),
                Found::NoRoom => return Err(TieredStorageError::Busy),
                Found::Loading(loading) => {
                    if let Some(outcome) = loading.outcome().await {
                        return outcome.map(downcast);
                    }
                }
            }
        }
    }

    /// Claims a key that is not there. `start` is the first offset of a run. A claim must not be dropped under the lock.
    pub(crate) fn claim(
        self: &Arc<Self>,
        state: &mut State,
        key: Key,
        start: Offset,
        bytes: usize,
        need: Need,
        now: Moment,
    ) -> Found {
        let is_first = need != Need::Aside && self.turn.try_lock().is_ok();
        let has_room = is_first && state.contents.make_room(bytes, need, now);
        if !has_room && need != Need::Now {
            return Found::NoRoom;
        }
        let (outcome, loading) = watch::channel(None);
        state.contents.begin(key, start, Loading(loading), need);
        if has_room {
            state.contents.reserve(key, bytes);
        }
        let lacking_bytes = (!has_room).then_some(bytes);
        Found::Claimed(Claim {
            cache: Arc::clone(self),
            key,
            lacking_bytes,
            outcome,
            is_kept: false,
        })
    }

    async fn wait_for_room(&self, key: Key, bytes: usize) {
        let _turn = self.turn.lock().await;
        let reserve = |state: &mut State, now| {
            let has_room = state.contents.make_room(bytes, Need::Now, now);
            has_room.then(|| state.contents.reserve(key, bytes))
        };
        while self.with(reserve).is_none() {
            let _ = timeout(RECHECK, self.freed.notified()).await;
        }
    }
}

pub(crate) fn downcast<T: Any + Send + Sync>(item: Item) -> Arc<T> {
    item.downcast().expect("each kind of key has one type")
}

// ---- Loads ----

impl Loading {
    /// `None` if the load was abandoned.
    pub(crate) async fn outcome(mut self) -> Outcome {
        self.0.wait_for(Option::is_some).await.ok()?.clone()
    }
}

impl Claim {
    pub(crate) async fn fill<T: Any + Send + Sync>(
        mut self,
        fetch: impl Future<Output = Result<(T, usize), TieredStorageError>>,
    ) -> Result<Arc<T>, TieredStorageError> {
        if let Some(bytes) = self.lacking_bytes {
            self.cache.wait_for_room(self.key, bytes).await;
        }
        let outcome = fetch.await.map(|(value, bytes)| {
            let item: Item = Arc::new(value);
            self.cache.with(|state, now| state.contents.keep(self.key, item.clone(), bytes, now));
            self.is_kept = true;
            item
        });
        self.outcome.send_replace(Some(outcome.clone()));
        outcome.map(downcast)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if !self.is_kept {
            self.cache.with(|state, _| state.contents.remove(self.key));
        }
    }
}
