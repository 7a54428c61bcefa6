//! One connection: reads requests, lets them be handled, sends the answers in the order of the requests.
//!
//! ```text
//! Wire ─► Frames ─► slots: [waiting][ready][waiting] ... ─► WriteQueue ─► Wire
//! ```
//!
//! All of it is one task that is polled as a whole. Requests take effect as if one after another, which Kafka's protocol promises: each is
//! deferred in its slot until those before it are done, and answers leave from the front only. [`Slot::admits`] has the two exceptions.
//! Limits: unanswered requests and their bytes, and answers that the client does not take; at a limit nothing more is read. Two more are
//! shared by all connections: memory for requests ([`RequestMemory`](super::memory::RequestMemory)) and bytes of answers that clients do
//! not take ([`Unsent`](super::unsent::Unsent)). A client that holds some of these while others wait and that sends or takes
//! nothing for `stall_timeout` is closed. So is one whose answers an erasure has [recalled](crate::Recalls::recall).

mod sasl;
mod throttling;

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use thalweg_inline::{Task, Wakers};
use thalweg_login::RosterEntry;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep};

use super::frames::Frames;
use super::memory::{Granted, Share, UNCOUNTED_BYTES_MAX};
use super::opening::{Opened, open};
use super::requests::{self, Client, Parsed, Question, Refused, escaped};
use super::session::SaslSession;
use super::unsent::{UnsentShare, has_small_answer};
use super::wire::Wire;
use super::write_queue::WriteQueue;
use super::{Accepted, Shared};
use crate::backend::Reply;
use crate::fetch::Hurry;
use crate::messages::{ApiKey, Request};
use crate::recall::{Recallable, Recalls};
use throttling::Throttling;

/// Bytes of answers that may wait for the client before no further request is read.
const UNSENT_BYTES_MAX: usize = 256 * 1024;

/// Bytes of an unfinished request that count as progress.
const PROGRESS_BYTES: usize = 64 * 1024;

/// Requests that arrive together are replicated in one message. After this many bytes, it leaves without the rest.
const GATHERED_BYTES_MAX: usize = 256 * 1024;

type Answer = BoxFuture<'static, Reply>;

struct Connection {
    shared: Arc<Shared>,
    wire: Wire,
    client: Client,
    /// `None` on a listener without a policy.
    listed: Option<RosterEntry>,
    /// `None` on a listener without SASL.
    session: Option<Box<SaslSession>>,
    /// `None` while the cluster has no quota.
    throttling: Option<Box<Throttling>>,
    frames: Frames,
    slots: VecDeque<Slot>,
    /// Bytes of the requests in `slots`.
    slots_bytes: usize,
    /// Memory of the request being read.
    share: Share,
    /// A wait for more of it.
    wait: Option<BoxFuture<'static, Granted>>,
    queue: WriteQueue,
    /// What `queue` holds, as all connections together see it.
    unsent: UnsentShare,
    /// `None` while `queue` is empty.
    recallable: Option<Recallable>,
    /// A wait until others' clients have taken their answers.
    gate: Option<BoxFuture<'static, ()>>,
    /// False once the client has ended its side, broken the protocol, or the listener stops.
    is_reading: bool,
    /// When the client ended its side. It may be gone, which a socket does not tell before something is written.
    client_ended: Option<Instant>,
    last_progress: Instant,
    /// Bytes since `last_progress` that have not counted as progress.
    unfinished_bytes: usize,
    idle: Pin<Box<Sleep>>,
    /// Whether the `idle` timer fires soon enough to detect a stall.
    is_watched: bool,
}

/// A request without its answer sent.
struct Slot {
    question: Question,
    request_bytes: usize,
    /// Held until the request is answered.
    _share: Share,
    state: SlotState,
}

enum SlotState {
    /// Not polled yet. Every slot after a deferred one is deferred too.
    Deferred(Answer),
    Waiting(Answer),
    Ready(Reply),
}

impl Slot {
    fn is_deferred(&self) -> bool {
        matches!(self.state, SlotState::Deferred(_))
    }

    /// Whether a later request of this kind may begin while this one is in its slot.
    fn admits(&self, later: ApiKey) -> bool {
        let is_alike = self.question.key == later;
        match self.state {
            SlotState::Deferred(_) | SlotState::Ready(Reply::Close) => false,
            // These take their place in the log's order when they are first polled, and then share a flush.
            SlotState::Waiting(_) => {
                is_alike && matches!(later, ApiKey::Produce | ApiKey::OffsetCommit)
            }
            // A slow reader holds one answer and no more.
            SlotState::Ready(_) => !(is_alike && later == ApiKey::Fetch),
        }
    }
}

impl SlotState {
    fn begin(mut answer: Answer, key: ApiKey, wakers: Wakers<'_>) -> Self {
        match poll_answer(&mut answer, key, wakers) {
            Poll::Ready(reply) => Self::Ready(reply),
            Poll::Pending => Self::Waiting(answer),
        }
    }
}

/// Only a produce request is sure to finish quickly enough for another thread.
fn poll_answer(answer: &mut Answer, key: ApiKey, wakers: Wakers<'_>) -> Poll<Reply> {
    let waker = if key == ApiKey::Produce { wakers.inline } else { wakers.home };
    answer.as_mut().poll(&mut Context::from_waker(waker))
}

/// Serves the connection to its end.
pub(super) async fn serve(
    accepted: Accepted,
    shared: Arc<Shared>,
    mut stopped: watch::Receiver<bool>,
) {
    let Accepted { entrance, wire, peer, number, mut place } = accepted;
    let has_tls = entrance.tls.is_some();
    let Some(_memory) = shared.options.room.take_connection("Kafka connections", has_tls) else {
        return shared.counters.refused();
    };
    let wire = match wire.register() {
        Ok(wire) => wire,
        Err(error) => {
            tracing::debug!(%error, %peer, "cannot register a Kafka connection for polling");
            return;
        }
    };
    let listener = wire.local_addr().unwrap_or(shared.options.address);
    let quotas = shared.options.quotas.as_deref();
    let opened = tokio::select! {
        biased;
        opened = Box::pin(open(&entrance, wire, peer, &mut place, &shared.counters, quotas)) => opened,
        _ = stopped.wait_for(|stop| *stop) => None,
    };
    let Some(Opened { wire, peer, caller, session }) = opened else { return };
    let idle_at = Instant::now() + shared.options.idle_timeout;
    let login_by = session.as_deref().and_then(SaslSession::deadline);
    let span = tracing::debug_span!(
        "kafka",
        %peer,
        listener = &*caller.listener,
        principal = &*caller.identity.principal,
    );
    let mut connection = Connection {
        listed: entrance.policy.as_ref().map(|policy| policy.roster().enter("Kafka", &caller)),
        client: Client {
            caller,
            peer,
            listener,
            connection: number,
            software: None,
            hurry: Hurry::default(),
            open: watch::Sender::new(()),
        },
        frames: Frames::new(shared.options.frame_bytes_max),
        slots: VecDeque::new(),
        slots_bytes: 0,
        share: Share::default(),
        wait: None,
        queue: WriteQueue::default(),
        unsent: UnsentShare::new(Arc::clone(&shared.unsent)),
        recallable: None,
        gate: None,
        is_reading: true,
        client_ended: None,
        last_progress: Instant::now(),
        unfinished_bytes: 0,
        idle: Box::pin(tokio::time::sleep_until(login_by.map_or(idle_at, |by| by.min(idle_at)))),
        is_watched: false,
        session,
        throttling: None,
        wire,
        shared,
    };
    connection.limit_frames();
    let mut stop = Box::pin(async move {
        // A dropped sender means the same as a stop.
        let _ = stopped.wait_for(|stop| *stop).await;
    });
    let mut is_stopping = false;
    let ended = Task::new(move |wakers| {
        let _span = span.enter();
        if wakers.is_inline {
            connection.acknowledge(wakers)?;
            return Poll::Pending;
        }
        let context = &mut Context::from_waker(wakers.home);
        if !is_stopping && stop.as_mut().poll(context).is_ready() {
            is_stopping = true;
            connection.is_reading = false;
        }
        connection.poll(wakers)
    });
    if let Err(error) = ended.await {
        tracing::debug!(%error, %peer, "Kafka connection failed");
    }
}

impl Connection {
    /// Ready when the connection is to be closed: everything answered, or broken.
    fn poll(&mut self, wakers: Wakers<'_>) -> Poll<io::Result<()>> {
        let context = &mut Context::from_waker(wakers.home);
        loop {
            let had_unsent = !self.queue.is_empty();
            let was_held = thalweg_inline::scope(|| self.poll_read(wakers))?;
            self.poll_login(wakers);
            self.poll_waiting(wakers);
            self.collect_answers();
            if let Poll::Ready(written) = self.queue.poll_write(&mut self.wire, context)
                && written.map(|bytes| self.count_written(bytes))? > 0
                && !self.queue.is_empty()
            {
                // The write side wants to be polled again for what is left; nothing is lost by doing so at once.
                continue;
            }
            self.note_unsent();
            if !self.is_reading && self.slots.is_empty() && self.queue.is_empty() {
                return Poll::Ready(Ok(()));
            }
            if self.begin_deferred(wakers) {
                continue;
            }
            // Reading stopped at a limit that the answers just sent have lifted.
            let may_pass_gate = self.gate.is_some() && had_unsent && self.queue.is_empty();
            if !((was_held || may_pass_gate) && self.may_read()) {
                break;
            }
        }
        self.poll_idle(context)
    }

    /// Sends the responses to finished produce requests, on the thread that finished them. Anything more is left to [`Self::poll`].
    fn acknowledge(&mut self, wakers: Wakers<'_>) -> io::Result<()> {
        if self.awaits_only_produce() {
            self.poll_waiting(wakers);
            self.collect_answers();
            let context = &mut Context::from_waker(wakers.home);
            if let Poll::Ready(bytes) = self.queue.poll_write(&mut self.wire, context)? {
                self.count_written(bytes);
            }
        }
        if !self.awaits_only_produce() {
            wakers.home.wake_by_ref();
        }
        Ok(())
    }

    /// Whether no limit, unsent response or other request is waiting for the produce requests to finish.
    fn awaits_only_produce(&self) -> bool {
        let is_producing =
            |slot: &Slot| slot.question.key == ApiKey::Produce && !slot.is_deferred();
        self.may_read()
            && self.gate.is_none()
            && self.queue.is_empty()
            && self.slots.iter().all(is_producing)
    }

    // ---- in ----

    fn may_read(&self) -> bool {
        let options = &self.shared.options;
        self.is_reading
            && self.slots.len() < options.in_flight_max
            && self.slots_bytes < options.in_flight_bytes_max
            && self.queue.bytes() < UNSENT_BYTES_MAX
            && self.session.as_ref().is_none_or(|session| {
                session.may_read(self.slots.is_empty() && self.queue.is_empty())
            })
    }

    /// Reads and starts requests. True when a limit, not a lack of bytes, ended it.
    fn poll_read(&mut self, wakers: Wakers<'_>) -> io::Result<bool> {
        let context = &mut Context::from_waker(wakers.home);
        let mut gathered_bytes = 0;
        while self.may_read() {
            if self.poll_pause(context).is_pending() || self.poll_gate(context).is_pending() {
                return Ok(false);
            }
            match self.frames.next() {
                Ok(Some(frame)) => {
                    gathered_bytes += frame.len();
                    self.start(frame, wakers);
                    if gathered_bytes >= GATHERED_BYTES_MAX {
                        gathered_bytes = 0;
                        thalweg_inline::poll_woken();
                    }
                    continue;
                }
                Ok(None) => {}
                Err(error) => {
                    self.shared.counters.requests_malformed.fetch_add(1, Ordering::Relaxed);
                    self.refuse(&error, None);
                    return Ok(false);
                }
            }
            let Poll::Ready(readable) = self.wire.poll_read_ready(context) else {
                return Ok(false);
            };
            readable?;
            let Poll::Ready(room) = self.poll_room(context) else {
                return Ok(false);
            };
            match self.frames.fill(&mut self.wire, room) {
                Ok(0) => {
                    // The client may have closed one direction only: what it has asked is still answered.
                    self.is_reading = false;
                    let now = Instant::now();
                    self.client_ended = Some(now);
                    self.client.hurry.set_share(true);
                    self.idle.as_mut().reset(now + self.shared.options.drain_timeout);
                    return Ok(false);
                }
                Ok(bytes) => self.count_read(bytes),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Ready when the next request may begin: unsent answers are within the limit, or this client reads its own and asks for little.
    fn poll_gate(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.gate.is_none() && !self.shared.unsent.is_full() {
            return Poll::Ready(());
        }
        if self.queue.is_empty() && self.frames.api_key().is_none_or(has_small_answer) {
            self.gate = None;
        } else if self.gate.is_none() {
            self.gate = Some(Box::pin(Arc::clone(&self.shared.unsent).until_room()));
        }
        if let Some(gate) = &mut self.gate {
            ready!(gate.as_mut().poll(context));
            self.gate = None;
            self.last_progress = Instant::now();
        }
        Poll::Ready(())
    }

    /// Ready with how many bytes more of the request being read there is memory for.
    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<usize> {
        let Some((declared, arrived)) = self.frames.unfinished() else {
            return Poll::Ready(usize::MAX);
        };
        // Unauthenticated clients have their own limit, and must not make authenticated clients wait.
        if declared <= UNCOUNTED_BYTES_MAX || self.login_deadline().is_some() {
            return Poll::Ready(usize::MAX);
        }
        while self.share.bytes() <= arrived {
            if let Some(wait) = &mut self.wait {
                let granted = ready!(wait.as_mut().poll(context));
                self.wait = None;
                self.share.add(granted);
                // The idle time starts now, because until now the client was waiting for the server.
                self.last_progress = Instant::now();
            } else if let Err(lacks) = self.shared.memory.grow(&mut self.share, declared, arrived) {
                let is_begun = self.share.bytes() > 0;
                let memory = Arc::clone(&self.shared.memory);
                self.wait = Some(Box::pin(memory.wait(lacks, is_begun)));
            }
        }
        Poll::Ready(self.share.bytes() - arrived)
    }

    fn start(&mut self, frame: BytesMut, wakers: Wakers<'_>) {
        let received_at = Instant::now();
        self.last_progress = received_at;
        self.unfinished_bytes = 0;
        let request_bytes = frame.len();
        let share = std::mem::take(&mut self.share);
        let Some(frame) = self.screen(frame, received_at) else { return };
        let apis = self.shared.backend.apis();
        let parsed = match requests::parse(frame, apis) {
            Ok(parsed) => parsed,
            Err(error) => {
                let counters = &self.shared.counters;
                let counter = match error {
                    Refused::Malformed { .. } => &counters.requests_malformed,
                    Refused::Api(_) | Refused::Version { .. } => &counters.requests_unsupported,
                };
                counter.fetch_add(1, Ordering::Relaxed);
                self.refuse(&error, None);
                return;
            }
        };
        self.shared.counters.request(parsed.question.key);
        if matches!(parsed.question.key, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            return self.start_sasl(parsed.question, parsed.request, wakers);
        }
        let room = &self.shared.options.room;
        let Some(share) = share.with_work(room, &parsed.request, request_bytes) else {
            // Not every request has an error that says "later", but every client connects again.
            self.is_reading = false;
            return;
        };
        let (question, answer) = self.answer_to(parsed, request_bytes, received_at);
        self.add_slot(question, answer, request_bytes, share, wakers);
    }

    #[inline]
    fn add_slot(
        &mut self,
        question: Question,
        answer: Answer,
        request_bytes: usize,
        share: Share,
        wakers: Wakers<'_>,
    ) {
        let state = if self.slots.iter().all(|earlier| earlier.admits(question.key)) {
            SlotState::begin(answer, question.key, wakers)
        } else {
            SlotState::Deferred(answer)
        };
        self.slots_bytes += request_bytes;
        self.slots.push_back(Slot { question, request_bytes, _share: share, state });
        self.update_hurry(question.key);
    }

    /// After a request of this kind has come or begun.
    fn update_hurry(&self, key: ApiKey) {
        if key == ApiKey::FindCoordinator {
            let is_held_up = |slot: &Slot| slot.question.key == key && slot.is_deferred();
            self.client.hurry.set(self.slots.iter().any(is_held_up));
        }
        self.client.hurry.set_share(
            self.slots.back().is_some_and(Slot::is_deferred) || self.client_ended.is_some(),
        );
    }

    /// The question as it will be answered, and the work of answering, which has not begun.
    fn answer_to(
        &mut self,
        parsed: Parsed,
        request_bytes: usize,
        received_at: Instant,
    ) -> (Question, Answer) {
        let Parsed { question, client_id, request } = parsed;
        if let Some(listed) = &self.listed {
            listed.name(&self.client.caller, client_id.as_deref().unwrap_or_default());
        }
        if let Request::ApiVersions(request) = &request {
            let backend = Arc::clone(&self.shared.backend);
            self.client.software =
                requests::client_software(request).or_else(|| self.client.software.take());
            if let Some((listed, software)) =
                self.listed.as_ref().zip(self.client.software.as_ref())
            {
                listed.name_software(&format!("{} {}", software.name, software.version));
            }
            let answered = requests::in_known_version(question, backend.apis());
            let answer = async move {
                Reply::Response(requests::api_versions(
                    question,
                    backend.apis(),
                    backend.features(),
                ))
            };
            return (answered, Box::pin(answer));
        }
        let context = self.client.context(question, client_id, received_at.into_std());
        (question, self.metered(context, request, request_bytes))
    }

    // ---- out ----

    /// Begins the first deferred request, if its turn has come and the client has caught up. Says whether it did.
    fn begin_deferred(&mut self, wakers: Wakers<'_>) -> bool {
        let first = self.slots.partition_point(|slot| !slot.is_deferred());
        let has_turn = self.slots.get(first).is_some_and(|slot| {
            self.slots.range(..first).all(|earlier| earlier.admits(slot.question.key))
        });
        if !has_turn || self.queue.bytes() >= UNSENT_BYTES_MAX {
            return false;
        }
        if let Some(Slot { state, question, .. }) = self.slots.get_mut(first)
            && let SlotState::Deferred(answer) =
                std::mem::replace(state, SlotState::Ready(Reply::None))
        {
            *state = SlotState::begin(answer, question.key, wakers);
            let key = question.key;
            self.update_hurry(key);
        }
        true
    }

    fn poll_waiting(&mut self, wakers: Wakers<'_>) {
        for slot in &mut self.slots {
            if let SlotState::Waiting(answer) = &mut slot.state
                && let Poll::Ready(reply) = poll_answer(answer, slot.question.key, wakers)
            {
                slot.state = SlotState::Ready(reply);
            }
        }
    }

    /// Moves the answers that are ready at the front to the write queue.
    fn collect_answers(&mut self) {
        while let Some(Slot { state: SlotState::Ready(_), .. }) = self.slots.front() {
            let Some(Slot { question, request_bytes, state: SlotState::Ready(reply), .. }) =
                self.slots.pop_front()
            else {
                return;
            };
            self.slots_bytes -= request_bytes;
            match reply {
                Reply::None => {}
                Reply::Close => self.abandon(),
                Reply::Response(response) if response.api_key() != question.key => {
                    self.fail(question, &"the response's API key does not match the request's");
                }
                Reply::Response(response) => match requests::encode(question, response) {
                    Ok(segments) => self.queue.push(segments),
                    Err(error) => self.fail(question, &error),
                },
            }
        }
    }

    /// A response that cannot be encoded is our bug. The client only sees the connection close.
    fn fail(&mut self, question: Question, error: &dyn std::fmt::Display) {
        self.shared.counters.responses_failed.fetch_add(1, Ordering::Relaxed);
        self.refuse(error, Some(question));
        self.abandon();
    }

    /// Nothing more is read or answered; what has been answered is still sent.
    fn abandon(&mut self) {
        self.is_reading = false;
        self.slots.clear();
        self.slots_bytes = 0;
    }

    /// Ends reading, with a line in the log unless there have been many.
    fn refuse(&mut self, error: &dyn std::fmt::Display, question: Option<Question>) {
        self.is_reading = false;
        let Some(suppressed) = self.shared.log_limit.admit(Instant::now().into_std()) else {
            return;
        };
        let peer = self.client.peer;
        let software = self.client.software.as_ref();
        let software = software.map(|software| escaped(&software.name)).unwrap_or_default();
        match question {
            None => {
                tracing::warn!(%peer, software, suppressed, %error, "closing a Kafka connection");
            }
            Some(Question { key, version, .. }) => tracing::error!(
                %peer,
                software,
                suppressed,
                api = key.name(),
                version,
                %error,
                "cannot respond to a Kafka request; closing the connection"
            ),
        }
    }

    // ---- progress ----

    fn count_read(&mut self, bytes: usize) {
        self.shared.counters.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
        self.listed.iter().for_each(|listed| listed.count_in(bytes));
        self.unfinished_bytes += bytes;
        if self.unfinished_bytes >= PROGRESS_BYTES {
            self.unfinished_bytes = 0;
            self.last_progress = Instant::now();
        }
    }

    fn count_written(&mut self, bytes: usize) -> usize {
        if bytes > 0 {
            self.shared.counters.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
            self.listed.iter().for_each(|listed| listed.count_out(bytes));
            self.last_progress = Instant::now();
        }
        bytes
    }

    fn note_unsent(&mut self) {
        self.unsent.set(self.queue.bytes());
        if self.queue.is_empty() {
            self.recallable = None;
        } else if self.recallable.is_none() {
            self.recallable = self.shared.backend.recalls().map(Recalls::enter);
        }
    }

    /// Whether it holds something that another connection or an erasure waits for.
    fn is_in_the_way(&self) -> bool {
        let holds_memory = self.share.bytes() > 0 && self.wait.is_none()
            || !self.queue.is_empty() && self.slots_bytes > UNCOUNTED_BYTES_MAX;
        holds_memory && self.shared.memory.is_short()
            || !self.queue.is_empty()
                && (self.shared.unsent.is_full() || self.shared.backend.is_short_of_memory())
            || self.recallable.as_ref().is_some_and(Recallable::is_recalled)
    }

    fn holds_anything(&self) -> bool {
        self.share.bytes() > 0 || !self.queue.is_empty()
    }

    /// Ready when the connection has made no progress for too long. Requests that are being handled are progress by themselves, but
    /// not for a client that has ended its side: a fetch that waits for days must not hold the connection of somebody who is gone.
    fn poll_idle(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_watched && self.holds_anything() {
            self.is_watched = true;
            let soon = Instant::now() + self.shared.options.stall_timeout;
            if soon < self.idle.deadline() {
                self.idle.as_mut().reset(soon);
            }
        }
        while self.idle.as_mut().poll(context).is_ready() {
            let now = Instant::now();
            let deadline = self.deadline(now);
            if deadline <= now {
                self.shared.counters.connections_idle.fetch_add(1, Ordering::Relaxed);
                tracing::debug!(
                    peer = %self.client.peer,
                    unfinished_bytes = self.frames.unfinished_bytes(),
                    unsent_bytes = self.queue.bytes(),
                    "closing an idle Kafka connection"
                );
                return Poll::Ready(Ok(()));
            }
            self.is_watched = self.holds_anything();
            let next = if self.is_watched {
                deadline.min(now + self.shared.options.stall_timeout)
            } else {
                deadline
            };
            self.idle.as_mut().reset(next);
        }
        Poll::Pending
    }

    /// When the connection will be closed unless it makes progress.
    fn deadline(&mut self, now: Instant) -> Instant {
        let options = &self.shared.options;
        let is_handled = !self.slots.is_empty() && self.queue.is_empty();
        // A connection that waits for the server or for other connections is not idle.
        let is_held = self.gate.is_some() || self.is_paused();
        if is_handled || self.wait.is_some() || is_held && self.queue.is_empty() {
            self.last_progress = now;
        }
        let patience =
            if self.is_in_the_way() { options.stall_timeout } else { options.idle_timeout };
        let mut deadline = self.last_progress + patience;
        if let Some(ended) = self.client_ended {
            let since = if self.queue.is_empty() { ended } else { ended.max(self.last_progress) };
            deadline = deadline.min(since + options.drain_timeout);
        }
        self.login_deadline().map_or(deadline, |login_by| login_by.min(deadline))
    }
}
