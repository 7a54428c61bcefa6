//! One call's way to its client: what it holds that is not sent yet, and how much more it may make.
//!
//! ```text
//!  service ── leased ──► response's task ── held ──► HTTP/2 library ── queued ──► socket
//! ```

use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::task::Context;

use bytes::{Buf, Bytes};
use h2::SendStream;
use parking_lot::Mutex;
use tokio::sync::{Notify, SemaphorePermit};

use super::budget::{Account, Budget, Level};
use super::line::Ticket;
use crate::link::Link;
use crate::rate::Rate;

/// So much of each call is not counted. It lets small responses and notices pass, however full the budget is.
const UNCOUNTED_BYTES: usize = 2 << 10;

/// While memory is plentiful, a stream makes further messages until so many bytes wait for their turn.
const AHEAD_BYTES: usize = 256 << 10;

/// The size of a message by which memory is judged as plentiful.
const USUAL_BYTES: usize = 1 << 20;

/// A message may exceed the window by what its client has read in this part of a second.
const PACE_PARTS: usize = 4;

/// HTTP/1 has no window, and that of nginx says nothing. Their sockets are assumed to take this much at once.
const SOCKET_ROOM_BYTES: usize = 32 << 10;

/// So much may pass although the client reads nothing: into the two sockets of HTTP/1, and into those and the windows behind a proxy.
const SOCKETS_BYTES: usize = 512 << 10;
const BUFFERED_BYTES_MAX: usize = 8 << 20;

/// Cheap to clone. Every request of a [`Server`](crate::Server) has one among its extensions. The default is for a call that came by
/// another way. Nothing is counted or limited before [`Outlet::charge_to`].
#[derive(Debug, Clone, Default)]
pub struct Outlet(Arc<Inner>);

/// The memory of a message that is being made, or that waits to be sent.
#[derive(Debug)]
pub struct MessageMemory {
    outlet: Outlet,
    bytes: usize,
}

/// Bytes in the HTTP/2 library, which drops them once they are written or their call has ended.
#[derive(Debug)]
pub(crate) struct Chunk {
    outlet: Outlet,
    bytes: Bytes,
    length: usize,
}

/// The library drops chunks under its own lock, so `state` is always locked last.
#[derive(Debug, Default)]
struct Inner {
    link: Option<Arc<Link>>,
    /// Set from the response's head to its end.
    stream: Mutex<Option<SendStream<Chunk>>>,
    state: Mutex<State>,
    changed: Notify,
    payer: OnceLock<(Budget, Arc<str>)>,
    /// Looked up when it is first needed, which is never for most calls.
    account: OnceLock<Arc<Account>>,
    /// Locked while the call waits, so that it never has two places in line.
    ticket: tokio::sync::Mutex<Ticket>,
}

#[derive(Debug, Default)]
struct State {
    leased_bytes: usize,
    held_bytes: usize,
    queued_bytes: usize,
    counted_bytes: usize,
    sent_bytes: usize,
    /// Of the bytes beyond the client's first window. Only they show that its program reads.
    pace: Option<Rate>,
}

impl Outlet {
    /// Only the first call has an effect.
    pub fn charge_to(&self, budget: &Budget, user: &Arc<str>) {
        self.0.payer.get_or_init(|| (budget.clone(), Arc::clone(user)));
    }

    // ------------------------------------------------------------------- For services

    /// Whether the budget is still far from full for this user.
    pub fn is_plentiful(&self) -> bool {
        self.account().is_none_or(|account| account.allows(USUAL_BYTES, Level::Plenty))
    }

    /// Whether the client reads fast enough for messages of the usual size.
    pub fn is_fast(&self) -> bool {
        self.pace() / PACE_PARTS >= USUAL_BYTES
    }

    /// Whether a stream may make its next message. With `is_strict`, or if memory is short, all earlier ones must have left, and the
    /// client must have room.
    pub fn is_ready(&self, is_strict: bool) -> bool {
        self.is_ready_with(self.credit_bytes(), is_strict)
    }

    fn is_ready_with(&self, credit_bytes: usize, is_strict: bool) -> bool {
        if !is_strict && self.is_plentiful() {
            return self.0.state.lock().leased_bytes < AHEAD_BYTES;
        }
        let is_empty = self.0.state.lock().bytes() == 0;
        is_empty && self.window_bytes().is_some_and(|bytes| bytes > 0) && credit_bytes > 0
    }

    /// Waits until [`Self::is_ready`]. Memory that other calls give back does not end the wait, because this client is still behind.
    pub async fn ready(&self, is_strict: bool) {
        loop {
            let mut changed = pin!(self.0.changed.notified());
            changed.as_mut().enable();
            // It is read once, or credit that returns between two looks would wake nobody.
            let credit_bytes = self.credit_bytes();
            if self.is_ready_with(credit_bytes, is_strict) {
                return;
            }
            match &self.0.link {
                // The permit is used up, or two waiting streams would pass it back and forth.
                Some(link) if credit_bytes == 0 => {
                    link.credit.acquire().await.into_iter().for_each(SemaphorePermit::forget);
                }
                _ => changed.await,
            }
        }
    }

    /// How large the next message may be, unless its first record is larger.
    pub fn size(&self, wanted_bytes: usize) -> usize {
        match self.account() {
            Some(account) if !account.allows(wanted_bytes, Level::Plenty) => {
                self.plan(account, 0, wanted_bytes).0
            }
            _ => wanted_bytes,
        }
    }

    /// The memory for a message of up to `wanted_bytes`, whose first record takes `first_bytes`. `None`: the call has to wait for it.
    pub fn try_lease(&self, first_bytes: usize, wanted_bytes: usize) -> Option<MessageMemory> {
        let most = wanted_bytes.max(first_bytes);
        let is_short = |it: &&Account| most > UNCOUNTED_BYTES && !it.allows(most, Level::Plenty);
        let Some(account) = self.account().filter(is_short) else { return Some(self.lease(most)) };
        let (bytes, level) = self.plan(account, first_bytes, wanted_bytes);
        account.allows_in_turn(bytes, level).then(|| self.lease(bytes))
    }

    /// Waits in line for what [`Self::try_lease`] has refused. The future may be dropped: the call's next wait has the same place.
    pub async fn wait_for_lease(&self, first_bytes: usize, wanted_bytes: usize) -> MessageMemory {
        let Some(account) = self.account() else { return self.lease(first_bytes) };
        let (bytes, level) = self.plan(account, first_bytes, wanted_bytes);
        account.wait(&mut *self.0.ticket.lock().await, bytes, level, || self.lease(bytes)).await
    }

    /// Waits while the user is above its limit. This is for a call that cannot tell the size of its response beforehand.
    pub async fn wait_while_full(&self) {
        if let Some(account) = self.account().filter(|it| !it.allows(0, Level::Full)) {
            account.wait(&mut *self.0.ticket.lock().await, 0, Level::Full, || ()).await;
        }
    }

    /// Counts bytes that exist already, whether or not there is room for them.
    pub fn lease(&self, bytes: usize) -> MessageMemory {
        let mut lease = MessageMemory { outlet: self.clone(), bytes: 0 };
        lease.resize(bytes);
        lease
    }

    // ------------------------------------------------------------------- For whoever sends the response

    /// Sets how many bytes the sender has in hand.
    pub fn hold(&self, bytes: usize) {
        self.update(|state| state.held_bytes = bytes);
    }

    /// These bytes have gone to the socket.
    pub fn note_sent(&self, bytes: usize) {
        self.0.state.lock().note_sent(bytes, self.buffered_bytes());
    }

    pub(crate) fn on(link: Arc<Link>) -> Self {
        let mut inner = Inner::default();
        inner.link = Some(link);
        Self(Arc::new(inner))
    }

    pub(crate) fn open(&self, stream: SendStream<Chunk>) {
        *self.0.stream.lock() = Some(stream);
    }

    /// A chunk may be the last owner of the outlet, and must not drop the stream under the library's lock.
    pub(crate) fn close(&self) {
        self.0.stream.lock().take();
        self.hold(0);
    }

    pub(crate) fn with_stream<T>(&self, work: impl FnOnce(&mut SendStream<Chunk>) -> T) -> T {
        work(self.0.stream.lock().as_mut().expect("the outlet is open"))
    }

    /// If the call goes on, its task is woken when that changes, or when the client's window opens.
    pub(crate) fn is_cancelled(&self, context: &mut Context<'_>) -> bool {
        self.with_stream(|stream| stream.poll_reset(context).is_ready())
    }

    pub(crate) fn chunk(&self, bytes: Bytes) -> Chunk {
        let length = bytes.len();
        self.update(|state| state.queued_bytes += length);
        Chunk { outlet: self.clone(), bytes, length }
    }

    /// The count of sent bytes, if some others wait for the client.
    pub(super) fn progress(&self) -> Option<usize> {
        let state = self.0.state.lock();
        (state.held_bytes + state.queued_bytes > 0).then_some(state.sent_bytes)
    }

    /// Whether the call holds memory that others need. If so, it is counted as ended.
    pub(super) fn must_yield(&self) -> bool {
        let bytes = self.0.state.lock().counted_bytes;
        let Some(account) = self.account().filter(|it| bytes > 0 && it.is_short()) else {
            return false;
        };
        account.count_ended();
        let user = self.0.payer.get().map(|(_, user)| &**user);
        tracing::warn!(user, bytes, "ending a call that reads nothing, as others need its memory");
        true
    }

    // ------------------------------------------------------------------- Room

    /// The size of the next message while memory is short, and how full the budget may be for it.
    fn plan(&self, account: &Account, first_bytes: usize, wanted_bytes: usize) -> (usize, Level) {
        let (open_bytes, pace) = (self.window_bytes(), self.pace());
        let link = self.0.link.as_deref();
        let window_bytes = open_bytes.unwrap_or_else(|| link.map_or(0, Link::peer_window_bytes));
        let fitted = |bytes: usize| bytes.max(UNCOUNTED_BYTES).min(wanted_bytes).max(first_bytes);
        // A unary call has no past, so the link's rate stands in for its pace.
        let rate = link.filter(|_| open_bytes.is_none()).map(|it| it.delivery_rate.load(Relaxed));
        // Bytes beyond the window are a bet, because even a fast reader may stop at any moment.
        let bet_bytes = fitted(rate.unwrap_or(pace) / PACE_PARTS);
        if bet_bytes > window_bytes && account.allows_in_turn(bet_bytes, Level::Risky) {
            return (bet_bytes, Level::Risky);
        }
        // The link's credit does not matter here, because it returns whether or not the program reads.
        let will_leave = first_bytes <= UNCOUNTED_BYTES + window_bytes + 2 * pace;
        let level = if will_leave { Level::Full } else { Level::Risky };
        (fitted(window_bytes.min(self.credit_bytes())), level)
    }

    /// What HTTP/2 would let the response send now. `None` before its head.
    fn window_bytes(&self) -> Option<usize> {
        let Some(link) = &self.0.link else { return Some(SOCKET_ROOM_BYTES) };
        let mut stream = self.0.stream.lock();
        let stream = stream.as_mut()?;
        if self.0.state.lock().held_bytes > 0 {
            // The response's task has its own reservation, which must not be changed.
            return Some(0);
        }
        // The library tells only what it could reserve. A reservation that stayed would be missing from the connection's window. One
        // byte is enough to be told when the window opens.
        stream.reserve_capacity(BUFFERED_BYTES_MAX);
        let bytes = stream.capacity();
        stream.reserve_capacity(usize::from(bytes == 0));
        Some(if link.peer_lacks_flow_control() { bytes.min(SOCKET_ROOM_BYTES) } else { bytes })
    }

    fn credit_bytes(&self) -> usize {
        self.0.link.as_ref().map_or(usize::MAX, |link| link.credit.available_permits())
    }

    fn buffered_bytes(&self) -> usize {
        let window_bytes = self.0.link.as_ref().map(|link| link.peer_window_bytes());
        window_bytes.unwrap_or(SOCKETS_BYTES).min(BUFFERED_BYTES_MAX)
    }

    fn pace(&self) -> usize {
        self.0.state.lock().pace.as_mut().map_or(0, |pace| pace.add(0))
    }

    // ------------------------------------------------------------------- Counting

    fn account(&self) -> Option<&Account> {
        let (budget, user) = self.0.payer.get()?;
        Some(self.0.account.get_or_init(|| budget.account(user)))
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.state.lock();
        change(&mut state);
        let bytes = state.bytes().saturating_sub(UNCOUNTED_BYTES);
        if bytes != state.counted_bytes
            && let Some(account) = self.account()
        {
            account.change(std::mem::replace(&mut state.counted_bytes, bytes), bytes);
        }
        drop(state);
        self.0.changed.notify_waiters();
    }
}

impl State {
    fn bytes(&self) -> usize {
        self.leased_bytes + self.held_bytes + self.queued_bytes
    }

    fn note_sent(&mut self, bytes: usize, buffered_bytes: usize) {
        self.sent_bytes = self.sent_bytes.wrapping_add(bytes);
        let read_bytes = self.sent_bytes.saturating_sub(buffered_bytes).min(bytes);
        if read_bytes > 0 {
            self.pace.get_or_insert_default().add(read_bytes);
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(account) = self.account.get() {
            account.change(self.state.get_mut().counted_bytes, 0);
        }
    }
}

impl MessageMemory {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the size, whether or not there is room for it.
    pub fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes != before {
            self.outlet.update(|state| state.leased_bytes = state.leased_bytes - before + bytes);
        }
    }
}

impl Drop for MessageMemory {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        if let Some(link) = &self.outlet.0.link {
            link.written_bytes.fetch_add(count, Relaxed);
        }
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        let (sent_bytes, buffered_bytes) =
            (self.length - self.bytes.len(), self.outlet.buffered_bytes());
        self.outlet.update(|state| {
            state.queued_bytes -= self.length;
            state.note_sent(sent_bytes, buffered_bytes);
        });
    }
}
