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

use thalweg_routes::{FetchCall, Fetched, FetchedPartition};
use thalweg_rpc::Error;
use thalweg_rpc::unsent::{MessageMemory, Share};
use thalweg_types::{Caller, TopicPartition};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};

use super::in_hand::InHand;
use super::{Terms, or_never, permitted};
use crate::room::ResponseRoom;
use crate::shared::Shared;
use crate::turns::ThreadTurn;

const KEPT_TIME_MAX: Duration = Duration::from_secs(5);

/// A fetch may always bring so many bytes, or wait for so many.
const FETCH_BYTES_MIN: usize = 16 << 10;

/// A fast stream fetches so many messages at once, but no more than so many bytes. The brokers share a fetch, and each read has a price.
const FAST_MESSAGES: usize = 3;
const FAST_BYTES_MAX: usize = 3 << 20;

/// A reader that takes a few records at a time fetches at most this part of the free memory for records in hand.
const FREE_PARTS: usize = 8;

/// The wait of a fetch that holds a turn or memory. It is not zero, because only a waiting fetch passes over a silent broker.
pub(super) const BRIEF_WAIT: Duration = Duration::from_millis(1);

pub(super) struct Hands {
    shared: Arc<Shared>,
    caller: Arc<Caller>,
    pub(super) room: ResponseRoom,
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
    lease: Option<MessageMemory>,
    turn: Option<OwnedSemaphorePermit>,
    /// The memory of compressed records while they wait for a thread.
    work: Option<MessageMemory>,
    /// For a filter.
    thread: Option<ThreadTurn>,
}

/// The result of [`Hands::fetch`], for [`Hands::accept`].
pub(super) struct Brought {
    fetched: Result<Vec<FetchedPartition>, Error>,
    claims: Claims,
    /// The memory of what was fetched ahead.
    _ahead: Option<Share>,
}

impl Hands {
    pub(super) fn new(shared: Arc<Shared>, caller: Arc<Caller>, room: ResponseRoom) -> Self {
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

    /// How many bytes to fetch now, if any. With records in hand, only a fast stream fetches, and it gets the memory for that first.
    pub(super) fn plan(
        &mut self,
        terms: &Terms,
        wanted_bytes: usize,
    ) -> Option<(usize, Option<Share>)> {
        let outlet = &self.room.outlet;
        let is_fast = terms.is_stream && outlet.is_fast() && outlet.is_plentiful();
        let mut bytes = terms.max_bytes;
        if is_fast {
            bytes = bytes.max(FAST_BYTES_MAX.min(FAST_MESSAGES * bytes));
        }
        if terms.is_paced {
            bytes = bytes.min((self.kept().free_bytes() / FREE_PARTS).max(FETCH_BYTES_MIN));
        }
        if self.list.is_empty() {
            return (wanted_bytes > 0).then(|| (bytes.min(wanted_bytes), None));
        }
        if !is_fast || terms.is_paced || wanted_bytes < self.held_bytes() + bytes {
            return None;
        }
        let mut share = self.shared.budgets.read_ahead.share(&self.caller.identity.principal);
        // Half of the memory is left to the records in hand of slow readers, who would otherwise fetch theirs again and again.
        (share.free_bytes() > 4 * bytes && share.try_resize(bytes)).then_some((bytes, Some(share)))
    }

    /// Fetches no more than the next message may hold, unless the reader is fast. A stream first waits until its client has room. The future may be dropped.
    pub(super) fn fetch(
        &self,
        mut call: FetchCall,
        terms: &Terms,
        ahead: Option<Share>,
    ) -> impl Future<Output = Brought> + use<> {
        let (shared, caller) = (Arc::clone(&self.shared), Arc::clone(&self.caller));
        let (room, lack, is_behind) = (self.room.clone(), self.lack, self.is_behind);
        let (is_stream, matcher) = (terms.is_stream, terms.matcher.clone());
        async move {
            let (outlet, mut claims) = (&room.outlet, Claims::default());
            while ahead.is_none() {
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
            let fetched = permitted::read(&shared, &caller, call).await;
            if let Some(matcher) =
                matcher.filter(|_| fetched.as_deref().is_ok_and(|it| size_bytes(it) > 0))
            {
                matcher.prepare().await;
            }
            Brought { fetched, claims, _ahead: ahead }
        }
    }

    /// The caller puts the results that it wants to send into the list.
    pub(super) fn accept(&mut self, brought: Brought) -> Result<Vec<FetchedPartition>, Error> {
        let fetched = brought.fetched?;
        (self.claims, self.lack, self.used_at) = (brought.claims, None, Instant::now());
        self.shared.metrics.fetched_bytes.inc_by(size_bytes(&fetched) as u64);
        Ok(fetched)
    }

    /// `has_more`: the last fetch has left records in the logs.
    pub(super) fn note(&mut self, has_more: bool) {
        self.is_behind = has_more || (!self.list.is_empty() && self.room.outlet.is_plentiful());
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

    pub(super) fn is_short(&self) -> bool {
        matches!(self.lack, Some(Lack::Memory(..)))
    }

    /// The memory for a message of the records in hand. After `None`, call [`Self::shed`] and fetch again.
    pub(super) async fn lease(
        &mut self,
        wanted_bytes: usize,
        has_filter: bool,
    ) -> Option<MessageMemory> {
        self.used_at = Instant::now();
        let is_heavy = self.list.iter().any(InHand::is_heavy);
        if is_heavy && self.claims.turn.is_none() && !self.keep() && !self.room.outlet.is_fast() {
            self.lack = Some(Lack::Turn);
            return None;
        }
        if has_filter {
            self.claims.thread = Some(self.shared.search_threads.take(&self.caller).await);
        }
        let first_bytes = match self.list.front_mut() {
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

    /// `may_send`: the next step is a message. Returns the partitions whose records were given back.
    pub(super) fn shed(&mut self, may_send: bool) -> Vec<TopicPartition> {
        if may_send && self.lack.is_none() && !self.list.is_empty() {
            return Vec::new();
        }
        self.release();
        let is_overdue = self.kept_until().is_some_and(|until| until <= Instant::now());
        if self.lack.is_none() && !is_overdue && self.keep() {
            self.has_given_back &= self.list.is_empty();
            return Vec::new();
        }
        self.has_given_back = true;
        let names = self.give_back(|_| true);
        self.keep();
        names
    }

    pub(super) fn give_back(
        &mut self,
        is_meant: impl Fn(&TopicPartition) -> bool,
    ) -> Vec<TopicPartition> {
        let (meant, others): (VecDeque<_>, _) =
            self.list.drain(..).partition(|it| is_meant(&it.name));
        self.list = others;
        meant.into_iter().map(|hand| hand.give_back(&*self.shared.broker)).collect()
    }

    /// When [`Self::shed`] is due at the latest.
    fn kept_until(&self) -> Option<Instant> {
        (!self.list.is_empty()).then(|| self.used_at + KEPT_TIME_MAX)
    }

    /// Waits until then. Never resolves while no records are kept.
    pub(super) async fn overdue(&self) {
        or_never(self.kept_until().map(sleep_until)).await;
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

/// The next call of the same client goes on there.
impl Drop for Hands {
    fn drop(&mut self) {
        self.give_back(|_| true);
    }
}

fn size_bytes(fetched: &[FetchedPartition]) -> usize {
    fetched.iter().flat_map(|one| &one.result).map(Fetched::size_bytes).sum()
}
