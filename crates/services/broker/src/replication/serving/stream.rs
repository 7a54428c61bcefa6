//! One follower's stream: the partitions that have something to push, and the responses built from them.
//!
//! Each partition lists itself at most once. The sender takes a limited push from each in turn, and one that has more goes to the end of
//! the list. So a replica that is far behind delays the others by at most one push. Disk reads run in the background, a few at a time. A
//! response is built only when the connection can send it.
//!
//! A push must never precede the answer that begins its session: the follower would ignore it, and it would not be resent. So an answer is
//! queued before its partition can be listed, and a response collects its answers after its pushes.

mod copies;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use parking_lot::{Mutex, MutexGuard};
use thalweg_panics::Critical;
use thalweg_proto::internal::replication::v1 as proto;
use thalweg_replication_core::{HandshakeAnswer, PushCursor};
use thalweg_rpc::Error;
use thalweg_storage::{ReadError, ReadSlice};
use thalweg_types::{BrokerEpoch, NodeId, TopicIdPartition};
use tokio::sync::Notify;

use super::deferred::DeferredCommits;
use super::window::Window;
use crate::blocking::spawn_blocking;
use crate::partition::{Downstream, NextPush, OwnedPush, Partition, PartitionHub};
use crate::replication::wire;
use copies::Copies;
pub(super) use copies::CopyBudget;

/// Bytes of batches in one response, besides those read from disk. Large enough to amortize the cost of a response, and small enough that
/// new appends do not wait long behind it.
const RESPONSE_BYTES: usize = 512 << 10;

/// Bytes of one partition's batches in a response, unless a single batch is larger.
const PUSH_BYTES: usize = 256 << 10;

/// Most bytes in flight to one follower, whatever window it asks for.
const WINDOW_BYTES_MAX: usize = 64 << 20;

/// Most queued answers: more than the partitions that a broker may have.
const ANSWERS_MAX: usize = 200_000;

/// Most responses in flight. Far more than fit into the window, which a follower acknowledges before it is full.
const RESPONSES_MAX: usize = 100_000;

/// Most disk reads for one follower, including finished ones that are not sent yet.
const READS_MAX: usize = 2;

#[derive(Debug)]
pub(super) struct FollowerStream {
    node: NodeId,
    /// The follower's broker epoch and stream number. A larger pair is newer.
    number: (BrokerEpoch, u64),
    state: Mutex<StreamState>,
    hub: Arc<PartitionHub>,
    /// Shared with the streams of all other followers.
    budget: Arc<CopyBudget>,
    /// Spares the reports a lock while nothing is copied.
    has_unflushed_copies: AtomicBool,
    /// As the follower last asked.
    defers_commits: AtomicBool,
    /// There may be something to send.
    filled: Notify,
    /// Wakes the task that reads the follower's requests.
    closing: Notify,
}

#[derive(Debug)]
struct StreamState {
    /// Partitions with something to push, in turn order.
    listed: VecDeque<Arc<Partition>>,
    deferred: DeferredCommits,
    /// Partitions that have used up their own window, and wait for the follower's acknowledgement.
    held: Vec<Arc<Partition>>,
    copies: Copies,
    /// Pushes that wait for their turn to be read from disk.
    unread: VecDeque<PendingRead>,
    reads: usize,
    loaded: VecDeque<FinishedRead>,
    answers: Vec<proto::Answer>,
    window: Window,
    end: Option<StreamEnd>,
}

#[derive(Debug)]
enum StreamEnd {
    Quiet,
    Failed(Error),
}

/// A disk read for a push.
#[derive(Debug)]
struct PendingRead {
    partition: Arc<Partition>,
    cursor: PushCursor,
    slice: ReadSlice,
}

#[derive(Debug)]
struct FinishedRead {
    partition: Arc<Partition>,
    cursor: PushCursor,
    batches: Result<Vec<Bytes>, ReadError>,
}

/// A response that is being built.
#[derive(Default)]
struct ResponseBuilder {
    message: proto::ReplicateResponse,
    sizes: Vec<(TopicIdPartition, usize)>,
    bytes: usize,
}

impl FollowerStream {
    pub(super) fn new(
        node: NodeId,
        number: (BrokerEpoch, u64),
        hello: &proto::Hello,
        hub: &Arc<PartitionHub>,
        budget: &Arc<CopyBudget>,
    ) -> Self {
        let bounded =
            |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX).min(WINDOW_BYTES_MAX);
        let window =
            Window::new(bounded(hello.window_bytes), bounded(hello.partition_window_bytes));
        let state = StreamState {
            listed: VecDeque::new(),
            deferred: DeferredCommits::default(),
            held: Vec::new(),
            copies: Copies::default(),
            unread: VecDeque::new(),
            reads: 0,
            loaded: VecDeque::new(),
            answers: Vec::new(),
            window,
            end: None,
        };
        let state = Mutex::new(state);
        let (hub, budget) = (Arc::clone(hub), Arc::clone(budget));
        Self {
            node,
            number,
            state,
            hub,
            budget,
            has_unflushed_copies: AtomicBool::new(false),
            defers_commits: AtomicBool::new(false),
            filled: Notify::new(),
            closing: Notify::new(),
        }
    }

    pub(super) fn number(&self) -> (BrokerEpoch, u64) {
        self.number
    }

    // ---- Inputs ----

    pub(super) fn set_defers_commits(&self, defers: bool) {
        self.defers_commits.store(defers, Ordering::Relaxed);
    }

    /// The follower has acknowledged its first `count` responses.
    pub(super) fn taken(&self, count: u64) -> Result<(), Error> {
        let mut state = self.state.lock();
        let taken = state.window.taken(count);
        if taken.map_err(|error| Error::invalid_request(error.to_string()))? {
            state.copies.pace.acknowledged(count, || self.pace_time());
            let held = std::mem::take(&mut state.held);
            state.listed.extend(held);
            let needed_room =
                !state.listed.is_empty() || !state.unread.is_empty() || !state.copies.is_empty();
            drop(state);
            if needed_room {
                self.filled.notify_one();
            }
        }
        Ok(())
    }

    /// Stops receiving and sending. The follower gets the error, if there is one.
    pub(super) fn close(&self, error: Option<Error>) {
        let mut state = self.state.lock();
        if state.end.is_none() {
            state.end = Some(error.map_or(StreamEnd::Quiet, StreamEnd::Failed));
            state.listed.clear();
            state.deferred = DeferredCommits::default();
            state.held.clear();
            state.copies.clear();
            state.unread.clear();
        }
        drop(state);
        self.filled.notify_one();
        self.closing.notify_one();
    }

    /// Resolves when the stream is closed. Only one task may wait.
    pub(super) async fn closed(&self) {
        while !self.is_closed() {
            self.closing.notified().await;
        }
    }

    // ---- Outputs ----

    /// The next response; `None` at the end of the stream.
    async fn next(self: &Arc<Self>) -> Option<Result<proto::ReplicateResponse, Error>> {
        loop {
            if let Some(end) = &mut self.state.lock().end {
                return match std::mem::replace(end, StreamEnd::Quiet) {
                    StreamEnd::Quiet => None,
                    StreamEnd::Failed(error) => Some(Err(error)),
                };
            }
            let response = self.compose_in_turn();
            if !response.is_empty() {
                self.state.lock().window.sent(response.sizes);
                return Some(Ok(response.message));
            }
            match self.wait_ms().map(Duration::from_millis) {
                None => self.filled.notified().await,
                Some(wait) => drop(tokio::time::timeout(wait, self.filled.notified()).await),
            }
        }
    }

    /// Time until a copy or a deferred partition is due.
    fn wait_ms(&self) -> Option<u64> {
        let mut state = self.state.lock();
        let deferred = state.deferred.wait_ms(self.hub.now());
        deferred.into_iter().chain(self.copy_wait_ms(&mut state)).min()
    }

    /// A response with anything but copies.
    fn compose(self: &Arc<Self>) -> ResponseBuilder {
        let mut response = ResponseBuilder::default();
        // Take only one finished read: its largest possible batch plus one from the loop below is all that a follower accepts.
        while response.is_empty() {
            let Some(loaded) = self.state.lock().loaded.pop_front() else { break };
            let unfinished = self.take_loaded(loaded, &mut response);
            self.state.lock().listed.extend(unfinished);
        }
        // In-sync partitions still get their turn, however much was read.
        let loaded_bytes = response.bytes;
        self.list_deferred();
        while response.bytes - loaded_bytes < RESPONSE_BYTES {
            let Some(partition) = self.next_listed() else { break };
            match partition.next_push(self, PUSH_BYTES) {
                NextPush::Nothing => {}
                NextPush::Copy => self.queue_copy(partition),
                NextPush::Ready { push, more } => {
                    response.push(partition.id(), push);
                    if more {
                        self.state.lock().listed.push_back(partition);
                    }
                }
                NextPush::Cold { cursor, slice } => {
                    self.state.lock().unread.push_back(PendingRead { partition, cursor, slice });
                }
                NextPush::Closed { session } => response.close(partition.id(), session),
            }
        }
        // Take the answers last, so that no push in this response precedes the answer that begins its session.
        response.message.answers = std::mem::take(&mut self.state.lock().answers);
        self.start_reads();
        response
    }

    fn list_deferred(self: &Arc<Self>) {
        let mut state = self.state.lock();
        let is_sending = !state.listed.is_empty();
        let due = state.deferred.take_due(self.hub.now(), is_sending);
        drop(state);
        for partition in due.into_iter().filter(|partition| partition.end_deferral(self)) {
            self.state.lock().listed.push_back(partition);
        }
    }

    /// The next listed partition that has room in the window.
    fn next_listed(&self) -> Option<Arc<Partition>> {
        let mut state = self.state.lock();
        while state.window.has_room() {
            let partition = state.listed.pop_front()?;
            // A partition's lock comes before the stream's. An acknowledgement may make room meanwhile, so that is asked last.
            let borrows = !state.window.has_room_for(partition.id())
                && state.window.can_lend()
                && MutexGuard::unlocked(&mut state, || partition.has_in_sync(self.node));
            if borrows || state.window.has_room_for(partition.id()) {
                return Some(partition);
            }
            state.held.push(partition);
        }
        None
    }

    /// Returns the partition if it has more to push.
    fn take_loaded(
        self: &Arc<Self>,
        loaded: FinishedRead,
        response: &mut ResponseBuilder,
    ) -> Option<Arc<Partition>> {
        let FinishedRead { partition, cursor, batches } = loaded;
        match batches {
            Ok(batches) => {
                let (push, more) = partition.finish_push(self, cursor, batches)?;
                response.push(partition.id(), push);
                more.then_some(partition)
            }
            Err(error) => {
                partition.handle_read_failure(self, &error);
                // Otherwise the follower would wait for pushes indefinitely.
                response.close(partition.id(), cursor.session);
                None
            }
        }
    }

    /// Starts disk reads on blocking threads, but only while the window has room: a finished read is sent at once, and other partitions
    /// need room too.
    fn start_reads(self: &Arc<Self>) {
        loop {
            let mut state = self.state.lock();
            if state.reads + state.loaded.len() >= READS_MAX || !state.window.has_room() {
                return;
            }
            let Some(read) = state.unread.pop_front() else { return };
            state.reads += 1;
            drop(state);
            let stream = Arc::clone(self);
            spawn_blocking(move || {
                let _critical = Critical::enter("a read for a follower");
                let PendingRead { partition, cursor, slice } = read;
                let batches = slice.load();
                let mut state = stream.state.lock();
                state.reads -= 1;
                state.loaded.push_back(FinishedRead { partition, cursor, batches });
                drop(state);
                stream.filled.notify_one();
            });
        }
    }
}

impl Downstream for FollowerStream {
    fn node(&self) -> NodeId {
        self.node
    }

    fn list(&self, partition: Arc<Partition>) {
        self.state.lock().listed.push_back(partition);
        self.filled.notify_one();
    }

    fn defers_commits(&self) -> bool {
        self.defers_commits.load(Ordering::Relaxed)
    }

    fn defer(&self, partition: Arc<Partition>) {
        if self.state.lock().deferred.add(partition, self.hub.now()) {
            self.filled.notify_one();
        }
    }

    fn extend_copy(&self, bytes: usize) {
        self.state.lock().copies.pace.earn(bytes, 0);
    }

    fn answer(&self, id: TopicIdPartition, answer: &HandshakeAnswer) -> Result<(), Error> {
        let answer = wire::answer_to_proto(id, answer);
        let mut state = self.state.lock();
        if state.answers.len() >= ANSWERS_MAX || state.window.responses() >= RESPONSES_MAX {
            return Err(Error::invalid_request(
                "the follower has too many unacknowledged responses",
            ));
        }
        state.answers.push(answer);
        drop(state);
        self.filled.notify_one();
        Ok(())
    }

    fn is_closed(&self) -> bool {
        self.state.lock().end.is_some()
    }
}

impl ResponseBuilder {
    fn push(&mut self, id: TopicIdPartition, push: OwnedPush) {
        self.bytes += push.bytes;
        self.sizes.push((id, push.bytes));
        self.message.pushes.push(wire::push_to_proto(
            id,
            &push.cursor,
            push.batches,
            push.appended_at,
        ));
    }

    /// The follower must send a new handshake.
    fn close(&mut self, id: TopicIdPartition, session: u32) {
        let partition = Some(wire::id_to_proto(id));
        self.message.closings.push(proto::Closing { partition, session });
    }

    fn is_empty(&self) -> bool {
        let proto::ReplicateResponse { answers, pushes, closings, part } = &self.message;
        answers.is_empty() && pushes.is_empty() && closings.is_empty() && part.is_none()
    }
}

/// Closes the stream when the connection drops it.
struct CloseOnDrop(Arc<FollowerStream>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close(None);
    }
}

/// The responses, each made when the connection asks for it.
pub(super) fn responses(
    stream: Arc<FollowerStream>,
) -> impl Stream<Item = Result<proto::ReplicateResponse, Error>> + Send + 'static {
    futures_util::stream::unfold(CloseOnDrop(stream), |sending| async move {
        let response = sending.0.next().await?;
        Some((response, sending))
    })
}

#[cfg(test)]
mod tests;
