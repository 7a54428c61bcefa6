//! What all readers of this node have asked of one broker. A link sends it and brings the answers.
//!
//! Nothing here waits for a reader, so a slow one holds up no other. A session ends with its connection.

mod reads;
mod watches;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_metadata_feed::Feed;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::Offset;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::inbox::{Event, Inbox, Waiters};
use super::kept::{Kept, Position};
use crate::fetched::Fetched;
use crate::wire::fetch::{READS_MAX, SHARE_WAITS_MAX};
use reads::Read;
use watches::Watch;
pub(super) use watches::Watched;

/// After a broker has timed out, fetches do not wait for it during this time.
const SILENCE_REMEMBERED: Duration = Duration::from_secs(5);

/// A message takes no further item once it names so many partitions.
const MESSAGE_PARTITIONS: usize = 4096;

/// A member of a share group that finds no place to wait asks for records this often.
const SHARE_POLL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct LinkSession {
    state: Mutex<State>,
}

/// Reads, watches and share waits are listed by their numbers, from the time they are asked for until their answer.
#[derive(Debug)]
struct State {
    feed: Feed,
    kept: Arc<Kept>,
    /// Why the connection has ended.
    closed: Option<Error>,
    /// The broker has no fetch stream.
    is_declined: bool,
    silent_until: Option<Instant>,
    answered_at: Option<Instant>,
    last_number: u64,
    sender: Option<Waker>,
    reads: BTreeMap<u64, Read>,
    unsent_reads: BTreeMap<u64, proto::StreamRead>,
    /// The positions of reads whose fetch has ended, and the fetches that want those records now.
    late: BTreeMap<Position, Waiters>,
    watches: BTreeMap<Watched, Watch>,
    watched: BTreeMap<u64, Watched>,
    unsent_watches: BTreeMap<u64, proto::StreamWatch>,
    share_waits: BTreeMap<u64, oneshot::Sender<()>>,
    unsent_share_waits: BTreeMap<u64, proto::AwaitShareRequest>,
    cancelled: Vec<u64>,
}

/// Cancels a share wait when it is dropped, because the broker reserves records for the member that it wakes.
struct ShareWait<'a>(&'a LinkSession, u64);

impl LinkSession {
    pub(super) fn new(feed: Feed, kept: Arc<Kept>) -> Self {
        let state = State {
            feed,
            kept,
            closed: None,
            is_declined: false,
            silent_until: None,
            answered_at: None,
            last_number: 0,
            sender: None,
            reads: BTreeMap::new(),
            unsent_reads: BTreeMap::new(),
            late: BTreeMap::new(),
            watches: BTreeMap::new(),
            watched: BTreeMap::new(),
            unsent_watches: BTreeMap::new(),
            share_waits: BTreeMap::new(),
            unsent_share_waits: BTreeMap::new(),
            cancelled: Vec::new(),
        };
        Self { state: Mutex::new(state) }
    }

    // ------------------------------------------------------------------- Readers

    /// `parts` has the index in the call and the position of each partition of `read`. Returns the read's number.
    pub(super) fn read(
        &self,
        inbox: &Arc<Inbox>,
        parts: Vec<(usize, Position)>,
        read: proto::StreamRead,
    ) -> u64 {
        self.change(|state| state.add_read(inbox, parts, read))
    }

    /// The fetch has ended. If the answer is still to come, its records are kept.
    pub(super) fn abandon(&self, number: u64) {
        self.state.lock().abandon(number);
    }

    /// Whether the records from `position` on are already on their way. If so, a given fetch gets an event when they are kept.
    pub(super) fn is_late(&self, position: Position, fetch: Option<(&Arc<Inbox>, usize)>) -> bool {
        let mut state = self.state.lock();
        // They may have arrived since the fetch has looked for kept records.
        if state.kept.has(position) {
            if let Some((inbox, index)) = fetch {
                inbox.put([(index, Event::AskAgain)]);
            }
            return true;
        }
        let Some(waiters) = state.late.get_mut(&position) else { return false };
        if let Some((inbox, index)) = fetch {
            waiters.add(inbox, index);
        }
        true
    }

    /// Waits at the end of a partition for a reader at `offset`. Only a reader that has `known` offsets from the broker can begin a watch.
    /// Returns the watch's offsets, or `None` if the partition has to be read.
    pub(super) fn watch(
        &self,
        watched: Watched,
        (offset, known): (Offset, Option<&Fetched>),
        fetch: (&Arc<Inbox>, usize),
    ) -> Result<Option<Fetched>, Error> {
        self.change(|state| state.join_watch(watched, offset, known, fetch))
    }

    /// Lets a resting partition wait for the watch's answer. Returns false if it has come since the reader learnt these `offsets`.
    pub(super) fn rest(
        &self,
        watched: &Watched,
        offsets: &Fetched,
        reader: (&Arc<Inbox>, usize),
    ) -> bool {
        self.state.lock().join_unchanged_watch(watched, offsets, reader)
    }

    /// Does the job of the call AwaitShare, and may return early. Gives the request back if the broker has no fetch stream.
    pub(crate) async fn await_share(
        &self,
        request: proto::AwaitShareRequest,
    ) -> Result<(), proto::AwaitShareRequest> {
        let (wake, woken) = oneshot::channel();
        let number = self.change(|state| {
            if state.is_declined {
                return Err(request);
            }
            if state.closed.is_some() || state.share_waits.len() >= SHARE_WAITS_MAX {
                return Ok(None);
            }
            let number = state.next_number();
            state.share_waits.insert(number, wake);
            state.unsent_share_waits.insert(number, request);
            Ok(Some(number))
        })?;
        match number.map(|number| ShareWait(self, number)) {
            Some(_wait) => drop(woken.await),
            None => sleep(SHARE_POLL).await,
        }
        Ok(())
    }

    /// The broker did not answer in the time it was given.
    pub(super) fn note_silence(&self) {
        self.state.lock().silent_until = Some(Instant::now() + SILENCE_REMEMBERED);
    }

    pub(super) fn is_silent(&self) -> bool {
        self.state.lock().silent_until.is_some_and(|until| Instant::now() < until)
    }

    /// When the broker last answered any reader.
    pub(super) fn answered_at(&self) -> Option<Instant> {
        self.state.lock().answered_at
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().closed.is_some()
    }

    // ------------------------------------------------------------------- The link

    /// Everything that is ready to be sent, as one message.
    pub(super) fn poll_request(&self, context: &Context<'_>) -> Poll<proto::FetchStreamRequest> {
        let mut state = self.state.lock();
        if !state.has_unsent() {
            state.sender = Some(context.waker().clone());
            return Poll::Pending;
        }
        let cancelled = std::mem::take(&mut state.cancelled);
        let mut message = proto::FetchStreamRequest { cancelled, ..Default::default() };
        let mut partition_count = 0;
        while partition_count < MESSAGE_PARTITIONS {
            if let Some((_, watch)) = state.unsent_watches.pop_first() {
                partition_count += 1;
                message.watches.push(watch);
            } else if let Some((number, request)) = state.unsent_share_waits.pop_first() {
                partition_count += request.partitions.len();
                message.share_waits.push(proto::StreamShareWait { number, request: Some(request) });
            } else if state.may_send_read()
                && let Some((_, read)) = state.unsent_reads.pop_first()
            {
                partition_count += read.request.as_ref().map_or(0, |it| it.partitions.len());
                message.reads.push(read);
            } else {
                break;
            }
        }
        Poll::Ready(message)
    }

    pub(super) fn receive(&self, answers: impl IntoIterator<Item = proto::StreamAnswer>) {
        self.change(|state| {
            (state.silent_until, state.answered_at) = (None, Some(Instant::now()));
            for answer in answers {
                if state.reads.contains_key(&answer.number) {
                    state.answer_read(answer);
                } else if state.share_waits.remove(&answer.number).is_none() {
                    state.answer_watch(answer);
                }
            }
        });
    }

    /// Ends the watches of partitions that the metadata has changed.
    pub(super) fn follow_metadata(&self) {
        self.change(State::end_outdated_watches);
    }

    /// The broker has no fetch stream. The members of share groups return, and then wait by gRPC.
    pub(super) fn decline(&self) {
        let mut state = self.state.lock();
        state.is_declined = true;
        state.end_share_waits();
    }

    /// The broker has a fetch stream after all. Everything is asked again there.
    pub(super) fn upgrade(&self) {
        let mut state = self.state.lock();
        state.is_declined = false;
        state.end_all(None);
    }

    pub(super) fn close(&self, error: &Error) {
        let mut state = self.state.lock();
        state.closed.get_or_insert_with(|| error.clone());
        state.end_all(Some(error));
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        let sender = if state.has_unsent() { state.sender.take() } else { None };
        drop(state);
        if let Some(sender) = sender {
            sender.wake();
        }
        result
    }
}

impl State {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn may_send_read(&self) -> bool {
        !self.unsent_reads.is_empty() && self.reads.len() - self.unsent_reads.len() < READS_MAX
    }

    fn has_unsent(&self) -> bool {
        self.may_send_read()
            || !self.unsent_watches.is_empty()
            || !self.unsent_share_waits.is_empty()
            || !self.cancelled.is_empty()
    }

    fn end_share_waits(&mut self) {
        self.share_waits.clear();
        self.unsent_share_waits.clear();
    }

    /// Without an error, the fetches ask again.
    fn end_all(&mut self, error: Option<&Error>) {
        self.end_reads(error);
        self.end_watches();
        self.end_share_waits();
    }
}

impl Drop for ShareWait<'_> {
    fn drop(&mut self) {
        let Self(session, number) = *self;
        session.change(|state| {
            if state.share_waits.remove(&number).is_some()
                && state.unsent_share_waits.remove(&number).is_none()
            {
                state.cancelled.push(number);
            }
        });
    }
}
