//! Fetches for one reader when it has room, and keeps what it cannot send yet for only as long as memory allows (ADR 57).
//!
//! ```text
//!  room to send ─► fetch ─► in hand ─► memory for a message ─► pieces
//!       ▲                      │ no memory, or the client takes nothing for five seconds
//!       └──── given back ◄─────┘
//! ```
//!
//! Records in hand are only a copy of the log, so giving them back costs another fetch and nothing else.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use thalweg_routes::{FetchCall, FetchPartition, FetchedPartition};
use thalweg_rpc::Error;
use thalweg_rpc::unsent::{Lease, Share};
use thalweg_types::{Caller, IsolationLevel};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};

use super::fetched::InHand;
use super::reading;
use crate::room::Room;
use crate::shared::Shared;

const KEPT_TIME_MAX: Duration = Duration::from_secs(5);

/// A fetch may always bring so many bytes, or wait for so many.
const FETCH_BYTES_MIN: usize = 16 << 10;

/// A fast stream fetches so many messages at once, but no more than so many bytes. The brokers share a fetch, and each read has a price.
const FAST_MESSAGES: usize = 3;
const FAST_BYTES_MAX: usize = 3 << 20;

/// A reader that takes a few records at a time fetches at most this part of the free memory for records in hand.
const FREE_PARTS: usize = 8;

/// The wait of a fetch that holds a turn or memory. It is not zero, because only a waiting fetch passes over a silent broker.
const BRIEF_WAIT: Duration = Duration::from_millis(1);

pub(super) struct Hands {
    shared: Arc<Shared>,
    caller: Arc<Caller>,
    pub(super) room: Room,
    pub(super) list: VecDeque<InHand>,
    kept: Option<Share>,
    used_at: Instant,
    /// Why the records in hand could not be sent. The next fetch first waits for it.
    lack: Option<Lack>,
    claims: Claims,
    /// The last fetch has left records in the logs, or there was none yet.
    is_behind: bool,
    /// The last records were given back, so reading ahead is not worth it.
    has_given_back: bool,
}

#[derive(Clone, Copy)]
enum Lack {
    /// With the size of the first record, and of the message that was wanted.
    Memory(usize, usize),
    Turn,
}

/// What a fetch has waited for. It is held until the message is made.
#[derive(Default)]
struct Claims {
    lease: Option<Lease>,
    turn: Option<OwnedSemaphorePermit>,
    /// The memory of compressed records while they wait for a thread.
    work: Option<Lease>,
}

/// The result of [`Hands::fetch`], for [`Hands::accept`].
pub(super) struct Brought {
    fetched: Result<Vec<FetchedPartition>, Error>,
    claims: Claims,
    isolation: IsolationLevel,
}

impl Hands {
    pub(super) fn new(shared: Arc<Shared>, caller: Arc<Caller>, room: Room) -> Self {
        Self {
            shared,
            caller,
            room,
            list: VecDeque::new(),
            kept: None,
            used_at: Instant::now(),
            lack: None,
            claims: Claims::default(),
            is_behind: true,
            has_given_back: false,
        }
    }

    // ------------------------------------------------------------------- Fetching

    /// Fetches no more than the next message may hold, unless the reader is fast. A stream first waits until its client has room. The future may be dropped.
    pub(super) fn fetch(
        &self,
        mut call: FetchCall,
        is_stream: bool,
    ) -> impl Future<Output = Brought> + use<> {
        let (shared, caller) = (Arc::clone(&self.shared), Arc::clone(&self.caller));
        let (room, lack, is_behind) = (self.room.clone(), self.lack, self.is_behind);
        async move {
            let (outlet, mut claims) = (&room.outlet, Claims::default());
            loop {
                if is_stream {
                    room.ready().await;
                }
                let is_slow = is_stream && is_behind && !outlet.is_plentiful() && !outlet.is_fast();
                if let Some(Lack::Memory(first_bytes, wanted_bytes)) = lack {
                    claims.lease = Some(outlet.wait_for_lease(first_bytes, wanted_bytes).await);
                } else if !is_slow && lack.is_none() {
                    break;
                }
                claims.turn = Arc::clone(&shared.budgets.slow_fetches).acquire_owned().await.ok();
                call.bounds.max_wait = call.bounds.max_wait.min(BRIEF_WAIT);
                // Meanwhile, other streams of its connection may have used up the client's room.
                if !is_stream || claims.lease.is_some() || room.is_ready() {
                    break;
                }
                claims.turn = None;
            }
            let bounds = &mut call.bounds;
            // A fast reader soon takes a whole fetch, also in small messages.
            if !outlet.is_fast() {
                bounds.max_bytes = outlet.size(bounds.max_bytes);
            }
            bounds.min_bytes = bounds.min_bytes.min(bounds.max_bytes);
            // Records that wait for more to come are in memory too.
            let _gathered = (bounds.min_bytes > FETCH_BYTES_MIN).then(|| {
                let mut share = shared.budgets.read_ahead.share(&caller.identity.principal);
                if !share.try_resize(bounds.min_bytes) {
                    bounds.min_bytes = FETCH_BYTES_MIN;
                }
                share
            });
            let isolation = bounds.isolation;
            Brought { fetched: reading::read(&shared, &caller, call).await, claims, isolation }
        }
    }

    /// The caller puts the results that it wants to send into the list.
    pub(super) fn accept(&mut self, brought: Brought) -> Result<Vec<FetchedPartition>, Error> {
        let Brought { fetched, claims, isolation } = brought;
        let fetched = fetched?;
        (self.claims, self.lack, self.used_at) = (claims, None, Instant::now());
        let mut results = fetched.iter().flat_map(|one| &one.result);
        let bytes: usize = results.clone().flat_map(|it| &it.batches).map(|it| it.len()).sum();
        self.shared.metrics.fetched_bytes.inc_by(bytes as u64);
        // Finding the ends walks over all batches, and they matter only while memory is short.
        self.is_behind = bytes > 0
            && (self.room.outlet.is_plentiful()
                || results
                    .any(|it| it.end_offset().is_some_and(|end| end < it.readable_end(isolation))));
        Ok(fetched)
    }

    /// How much a stream should fetch whose messages may have `message_bytes`.
    pub(super) fn stream_bytes(&self, message_bytes: usize) -> usize {
        if self.room.outlet.is_fast() && self.room.outlet.is_plentiful() {
            message_bytes.max(FAST_BYTES_MAX.min(FAST_MESSAGES * message_bytes))
        } else {
            message_bytes
        }
    }

    /// How much a reader should fetch that takes only a few records at a time.
    pub(super) fn read_ahead_bytes(&mut self) -> usize {
        (self.kept().free_bytes() / FREE_PARTS).max(FETCH_BYTES_MIN)
    }

    /// Whether a fetch is worth it before the client wants more.
    pub(super) fn may_read_ahead(&self) -> bool {
        !self.has_given_back
    }

    // ------------------------------------------------------------------- Sending

    /// Whether a stream may make its next message now.
    pub(super) fn is_ready(&self) -> bool {
        self.claims.lease.is_some() || self.room.is_ready()
    }

    /// The memory for a message of the records in hand. After `None`, call [`Self::shed`] and fetch again.
    pub(super) async fn lease(&mut self, wanted_bytes: usize) -> Option<Lease> {
        self.used_at = Instant::now();
        let is_heavy = self.list.iter().any(InHand::is_heavy);
        if is_heavy && self.claims.turn.is_none() && !self.keep() && !self.room.outlet.is_fast() {
            self.lack = Some(Lack::Turn);
            return None;
        }
        let first_bytes = match self.list.iter_mut().find(|hand| !hand.is_empty()) {
            Some(hand) => hand.next_bytes().await,
            None => 0,
        };
        let outlet = &self.room.outlet;
        let granted = self.claims.lease.take().filter(|lease| lease.bytes() >= first_bytes);
        // A reader that has caught up has few records. A message of just their size may pass where a usual one would not.
        let just_these = || outlet.try_lease(first_bytes, self.held_bytes().clamp(1, wanted_bytes));
        let lease = outlet.try_lease(first_bytes, wanted_bytes).or(granted).or_else(just_these);
        match lease {
            None => self.lack = Some(Lack::Memory(first_bytes, wanted_bytes)),
            Some(_) if is_heavy => self.claims.work = Some(outlet.lease(self.held_bytes())),
            Some(_) => {}
        }
        lease
    }

    /// Call it when the message is made.
    pub(super) fn release(&mut self) {
        self.claims = Claims::default();
    }

    // ------------------------------------------------------------------- Keeping

    /// Call it before every wait. `may_send`: the next step is a message. Returns the partitions whose records were given back.
    pub(super) fn shed(&mut self, may_send: bool) -> Vec<FetchPartition> {
        if may_send && self.lack.is_none() && !self.list.is_empty() {
            return Vec::new();
        }
        self.release();
        let is_overdue = self.kept_until().is_some_and(|until| until <= Instant::now());
        if self.lack.is_none() && !is_overdue && self.keep() {
            self.has_given_back &= self.list.is_empty();
            return Vec::new();
        }
        // The first has had its turn.
        self.list.rotate_left(1.min(self.list.len()));
        let mut partitions = Vec::new();
        self.list.retain_mut(|hand| {
            if !hand.is_empty() {
                hand.give_back(&*self.shared.broker, hand.partition.wanted.offset);
                partitions.push(hand.partition.clone());
            }
            hand.is_empty()
        });
        self.has_given_back = true;
        self.keep();
        partitions
    }

    /// When [`Self::shed`] is due at the latest.
    pub(super) fn kept_until(&self) -> Option<Instant> {
        self.list.iter().any(|hand| !hand.is_empty()).then(|| self.used_at + KEPT_TIME_MAX)
    }

    /// Waits until then. Never resolves while no records are kept.
    pub(super) async fn overdue(&self) {
        match self.kept_until() {
            Some(until) => sleep_until(until).await,
            None => std::future::pending().await,
        }
    }

    fn keep(&mut self) -> bool {
        match self.held_bytes() {
            0 if self.kept.is_none() => true,
            bytes => self.kept().try_resize(bytes),
        }
    }

    fn kept(&mut self) -> &mut Share {
        let (budgets, user) = (&self.shared.budgets, &self.caller.identity.principal);
        self.kept.get_or_insert_with(|| budgets.read_ahead.share(user))
    }

    fn held_bytes(&self) -> usize {
        self.list.iter().map(InHand::held_bytes).sum()
    }
}
