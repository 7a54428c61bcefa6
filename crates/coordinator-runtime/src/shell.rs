//! Drives one machine: calls in, answers out, questions to the log.
//!
//! A task of its own takes in what comes, in the order in which it came, and waits for the log. What is decided in a moment, as heartbeats
//! are, is decided on the thread of whoever asks, if nothing else waits: two threads fewer have to be woken for it.
//!
//! ```text
//!   call ─┬─ inputs ─► task ──────────────┬─► machine ─► answers; questions to the log ─► task
//!         └─ the caller, if that is light ─┘
//! ```

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::{Mutex, MutexGuard};
use thalweg_env::Clock;
use thalweg_types::{CoordinatorEpoch, Moment, NodeId, Offset};
use tokio::sync::{Notify, oneshot};
use tracing::{debug, info, warn};

use crate::core::{Core, Now, Refusal, Token};
use crate::machine::{Action, Limits, Machine, Report, Ticket};
use crate::port::{Condition, LogEnds, LogPort, PortError};

/// Inputs taken in before what they led to is sent: what they decide shares batches.
const INPUTS_AT_ONCE: usize = 256;

/// How often a light call looks whether the desk is free, and how long it pauses in between: some ten microseconds together.
const DESK_TRIES: u32 = 40;
const PAUSES_PER_TRY: u32 = 8;

const FAILURES_PER_WARNING: u32 = 10;

/// Longest pause of the task when nothing is due.
const PAUSE_MS_MAX: u64 = 60_000;

/// Until when the coordinator's session surely holds; `None`: it does not.
pub type Lease = Arc<dyn Fn() -> Option<Moment> + Send + Sync>;

#[derive(Clone)]
pub struct ShellOptions {
    /// The partition's name in log lines.
    pub name: String,
    pub limits: Limits,
    pub node: NodeId,
    pub epoch: CoordinatorEpoch,
    /// Random, another one for every shell.
    pub chain_base: u64,
    pub clock: Arc<dyn Clock>,
    pub lease: Lease,
    /// Of all partitions together.
    pub counts: Arc<Counts>,
}

/// One partition that is hosted, until it is stopped or dropped.
pub struct Shell<C: Core> {
    shared: Arc<Shared<C>>,
    tokens: AtomicU64,
}

/// What a partition does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    Loading,
    Serving,
    Stopped,
    /// By a panic. Whoever began it may begin another one.
    Broken,
}

/// What has happened since the process began, to be looked at from anywhere.
#[derive(Debug, Default)]
pub struct Counts {
    /// Loads begun, times that one was held up or had to begin again, and the time of those that got to their end.
    pub loads: AtomicU64,
    pub loads_failed: AtomicU64,
    pub loaded_ms: AtomicU64,
    pub loaded_records: AtomicU64,
    pub appends: AtomicU64,
    pub checks: AtomicU64,
    /// Times that what was decided had to be thrown away.
    pub dropped: AtomicU64,
}

/// Common to the task and to whoever calls.
struct Shared<C: Core> {
    inputs: Mutex<Inputs<C>>,
    /// Held while something is decided, and never while anybody waits.
    desk: Mutex<Desk<C>>,
    /// There is something for the task.
    news: Notify,
    standing: AtomicU8,
}

/// What came and was not taken in yet.
struct Inputs<C: Core> {
    waiting: VecDeque<Input<C>>,
    is_closed: bool,
}

enum Input<C: Core> {
    Call { token: Token, request: C::Request, answer: oneshot::Sender<Answer<C>> },
    Cancel(Token),
    Event(C::Event),
}

/// What became of a call on the thread of who made it.
enum Here<C: Core> {
    Answered(Answer<C>),
    /// Decided, and it will be answered.
    Waits(oneshot::Receiver<Answer<C>>),
    NotDecided(C::Request),
}

type Answer<C> = Result<<C as Core>::Response, Refusal>;

/// The machine and what belongs to its actions.
struct Desk<C: Core> {
    machine: Machine<C, Box<dyn Fn() -> C + Send>>,
    options: ShellOptions,
    callers: HashMap<Token, oneshot::Sender<Answer<C>>>,
    /// Whose call is being decided on its own thread, and its answer.
    here: Option<(Token, Option<Answer<C>>)>,
    /// For the task to ask, in this order.
    questions: Vec<Question>,
    /// For what is due then, the task wakes up by itself.
    wakes_for: Moment,
    /// Loads that failed since the last one that did not.
    failures: u32,
}

/// To the log.
enum Question {
    Locate(Ticket),
    Read(Ticket, Offset),
    Append(Ticket, Condition, Bytes),
}

/// An answer of the log.
enum Done {
    Located(Ticket, Result<LogEnds, PortError>),
    Read(Ticket, Result<Vec<Bytes>, PortError>),
    Appended(Ticket, Result<(), PortError>),
}

type Asking = Pin<Box<dyn Future<Output = Done> + Send>>;

// ---- Shell ----

impl<C> Shell<C>
where
    C: Core + Send + 'static,
    C::Request: Send,
    C::Response: Send,
    C::Event: Send,
{
    /// Begins to load. `make` makes the core of every load.
    pub fn start<F, P>(make: F, port: P, options: ShellOptions) -> Self
    where
        F: Fn() -> C + Send + 'static,
        P: LogPort,
    {
        let now = now_of(&*options.clock);
        let (limits, node, epoch) = (options.limits, options.node, options.epoch);
        let make: Box<dyn Fn() -> C + Send> = Box::new(make);
        let desk = Desk {
            machine: Machine::new(make, limits, node, epoch, options.chain_base, now),
            options,
            callers: HashMap::new(),
            here: None,
            questions: Vec::new(),
            wakes_for: now.moment,
            failures: 0,
        };
        let shared = Arc::new(Shared {
            inputs: Mutex::new(Inputs { waiting: VecDeque::new(), is_closed: false }),
            desk: Mutex::new(desk),
            news: Notify::new(),
            standing: AtomicU8::new(Standing::Loading as u8),
        });
        tokio::spawn(run(Arc::clone(&shared), port));
        Self { shared, tokens: AtomicU64::new(0) }
    }

    /// Has the core serve a call. Dropping the future is no longer to wait for the answer; what was decided stays.
    pub async fn call(&self, request: C::Request) -> Result<C::Response, Refusal> {
        let token = Token(self.tokens.fetch_add(1, Ordering::Relaxed));
        let answered = match self.shared.decide_here(token, request) {
            Here::Answered(answer) => return answer,
            Here::Waits(answered) => answered,
            Here::NotDecided(request) => {
                let (answer, answered) = oneshot::channel();
                self.shared.put(Input::Call { token, request, answer });
                answered
            }
        };
        let mut waiting = Waiting { shared: &self.shared, token: Some(token) };
        let answer = answered.await;
        waiting.token = None;
        // Whoever held the other end has stopped.
        answer.unwrap_or(Err(Refusal::NotCoordinator))
    }

    /// Tells the core what has happened; a core that does not serve is not told.
    pub fn tell(&self, event: C::Event) {
        self.shared.put(Input::Event(event));
    }
}

impl<C: Core> Shell<C> {
    /// Gives the partition up: whoever waits is told that another coordinator serves.
    pub fn stop(&self) {
        self.shared.close();
    }

    pub fn standing(&self) -> Standing {
        match self.shared.standing.load(Ordering::Relaxed) {
            0 => Standing::Loading,
            1 => Standing::Serving,
            2 => Standing::Stopped,
            _ => Standing::Broken,
        }
    }
}

impl<C: Core> Drop for Shell<C> {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Takes a call back when its future is dropped.
struct Waiting<'a, C: Core> {
    shared: &'a Shared<C>,
    token: Option<Token>,
}

impl<C: Core> Drop for Waiting<'_, C> {
    fn drop(&mut self) {
        if let Some(token) = self.token {
            self.shared.put(Input::Cancel(token));
        }
    }
}

// ---- Shared ----

impl<C: Core> Shared<C> {
    /// Hands an input over to the task.
    fn put(&self, input: Input<C>) {
        {
            let mut inputs = self.inputs.lock();
            if inputs.is_closed {
                return;
            }
            inputs.waiting.push_back(input);
        }
        self.news.notify_one();
    }

    /// The desk, if it is free within the time of a light call or two: to hand a call over wakes two threads.
    fn desk_soon(&self) -> Option<MutexGuard<'_, Desk<C>>> {
        (0..DESK_TRIES).find_map(|_| {
            let desk = self.desk.try_lock();
            if desk.is_none() {
                (0..PAUSES_PER_TRY).for_each(|_| std::hint::spin_loop());
            }
            desk
        })
    }

    /// Decides a light call at once, unless others wait or somebody is busy with more than a light one.
    fn decide_here(&self, token: Token, request: C::Request) -> Here<C> {
        if !C::is_light(&request) {
            return Here::NotDecided(request);
        }
        let _abandoning = AbandonOnPanic(self);
        let Some(mut desk) = self.desk_soon() else { return Here::NotDecided(request) };
        {
            let inputs = self.inputs.lock();
            if inputs.is_closed || !inputs.waiting.is_empty() {
                return Here::NotDecided(request);
            }
        }
        desk.here = Some((token, None));
        desk.renew_lease();
        let now = desk.now();
        desk.machine.handle_call(token, request, now);
        desk.act(&self.standing);
        let here = match desk.here.take() {
            Some((_, Some(answer))) => Here::Answered(answer),
            _ => {
                let (answer, answered) = oneshot::channel();
                desk.callers.insert(token, answer);
                Here::Waits(answered)
            }
        };
        if !desk.questions.is_empty() || desk.next_due() < desk.wakes_for {
            self.news.notify_one();
        }
        here
    }

    /// A part of the task's work. Returns what to ask the log, and how long to wait if nothing happens; `None` when it is over.
    fn take_some(&self) -> Option<(Vec<Question>, Duration)> {
        let mut desk = self.desk.lock();
        let some: Vec<_> = {
            let mut inputs = self.inputs.lock();
            if inputs.is_closed {
                return None;
            }
            let count = inputs.waiting.len().min(INPUTS_AT_ONCE);
            if inputs.waiting.len() > count {
                self.news.notify_one();
            }
            inputs.waiting.drain(..count).collect()
        };
        for input in some {
            desk.take(input);
        }
        // Not only after a pause: a busy partition has none.
        if desk.next_due() <= desk.now().moment {
            desk.take_deadline();
        }
        desk.act(&self.standing);
        let now = desk.now().moment;
        desk.wakes_for = desk.next_due().min(now.saturating_add_ms(PAUSE_MS_MAX));
        // A deadline is met a moment after it, never before.
        let pause_ms = desk.wakes_for.ms_since(now) + 1;
        Some((std::mem::take(&mut desk.questions), Duration::from_millis(pause_ms)))
    }

    /// Nothing more is taken in. Those who wait for an answer see that nobody will give it.
    fn close(&self) {
        {
            let mut inputs = self.inputs.lock();
            inputs.is_closed = true;
            inputs.waiting.clear();
        }
        self.news.notify_one();
    }

    /// The same when nobody is there who could answer those whose calls were taken in.
    fn abandon(&self) {
        self.close();
        self.desk.lock().callers.clear();
        let standing = if std::thread::panicking() { Standing::Broken } else { Standing::Stopped };
        // The task ends in order after a panic on another thread.
        self.standing.fetch_max(standing as u8, Ordering::Relaxed);
    }
}

/// Nobody goes on with what a panic has left behind.
struct AbandonOnPanic<'a, C: Core>(&'a Shared<C>);

impl<C: Core> Drop for AbandonOnPanic<'_, C> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.abandon();
        }
    }
}

// ---- The task ----

/// However the task ends.
struct AbandonAtEnd<C: Core>(Arc<Shared<C>>);

impl<C: Core> Drop for AbandonAtEnd<C> {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

async fn run<C: Core, P: LogPort>(shared: Arc<Shared<C>>, port: P) {
    let end = AbandonAtEnd(shared);
    let shared = &end.0;
    let mut pending = FuturesUnordered::new();
    while let Some((questions, pause)) = shared.take_some() {
        pending.extend(questions.into_iter().map(|question| ask(&port, question)));
        tokio::select! {
            () = shared.news.notified() => {}
            Some(done) = pending.next() => shared.desk.lock().take_done(done),
            () = tokio::time::sleep(pause) => {}
        }
    }
    let mut desk = shared.desk.lock();
    desk.machine.stop();
    desk.act(&shared.standing);
}

fn ask<P: LogPort>(port: &P, question: Question) -> Asking {
    match question {
        Question::Locate(ticket) => {
            let located = port.locate();
            Box::pin(async move { Done::Located(ticket, located.await) })
        }
        Question::Read(ticket, from) => {
            let read = port.read(from);
            Box::pin(async move { Done::Read(ticket, read.await) })
        }
        Question::Append(ticket, condition, batch) => {
            let appended = port.append(condition, batch);
            Box::pin(async move { Done::Appended(ticket, appended.await) })
        }
    }
}

// ---- Desk ----

impl<C: Core> Desk<C> {
    fn now(&self) -> Now {
        now_of(&*self.options.clock)
    }

    fn renew_lease(&mut self) {
        self.machine.handle_lease((self.options.lease)().unwrap_or(Moment(0)));
    }

    /// The next deadline; a time far off if there is none.
    fn next_due(&self) -> Moment {
        self.machine.next_deadline().unwrap_or(Moment(u64::MAX))
    }

    fn take(&mut self, input: Input<C>) {
        let now = self.now();
        self.renew_lease();
        match input {
            Input::Call { token, request, answer } => {
                self.callers.insert(token, answer);
                self.machine.handle_call(token, request, now);
            }
            Input::Cancel(token) => {
                self.callers.remove(&token);
                self.machine.cancel(token);
            }
            Input::Event(event) => self.machine.handle_event(event, now),
        }
    }

    fn take_done(&mut self, done: Done) {
        let now = self.now();
        self.renew_lease();
        match done {
            Done::Located(ticket, result) => self.machine.handle_located(ticket, result, now),
            Done::Read(ticket, result) => self.machine.handle_read(ticket, result, now),
            Done::Appended(ticket, result) => self.machine.handle_appended(ticket, result, now),
        }
    }

    fn take_deadline(&mut self) {
        self.renew_lease();
        self.machine.handle_deadline(self.now());
    }

    fn act(&mut self, standing: &AtomicU8) {
        while let Some(action) = self.machine.poll_action() {
            let question = match action {
                Action::Locate { ticket } => Question::Locate(ticket),
                Action::Read { ticket, from } => Question::Read(ticket, from),
                Action::Append { ticket, condition, batch } => {
                    let counts = &self.options.counts;
                    let count = if batch.is_empty() { &counts.checks } else { &counts.appends };
                    count.fetch_add(1, Ordering::Relaxed);
                    Question::Append(ticket, condition, batch)
                }
                Action::Answer { token, answer } => {
                    if let Some((here, given)) = &mut self.here
                        && *here == token
                    {
                        *given = Some(answer);
                    } else if let Some(caller) = self.callers.remove(&token) {
                        // Whoever does not wait any more has taken the call back, or is about to.
                        let _ = caller.send(answer);
                    }
                    continue;
                }
                Action::Report(report) => {
                    self.report(report, standing);
                    continue;
                }
            };
            self.questions.push(question);
        }
    }

    fn report(&mut self, report: Report, standing: &AtomicU8) {
        let ShellOptions { name, epoch, counts, .. } = &self.options;
        let set = |now: Standing| standing.store(now as u8, Ordering::Relaxed);
        let add = |count: &AtomicU64, amount| count.fetch_add(amount, Ordering::Relaxed);
        match report {
            Report::Loading => {
                set(Standing::Loading);
                add(&counts.loads, 1);
                debug!(partition = %name, %epoch, "coordinator is loading the partition");
            }
            Report::Serving { records, ms } => {
                set(Standing::Serving);
                self.failures = 0;
                add(&counts.loaded_ms, ms);
                add(&counts.loaded_records, records);
                info!(
                    partition = %name, %epoch, records, ms,
                    "coordinator loaded the partition and is serving it"
                );
            }
            Report::LoadFailed(why) => {
                add(&counts.loads_failed, 1);
                self.failures += 1;
                // At first, a topic or a leader is only new. Then it is worth a word, but not one a second.
                if self.failures.is_multiple_of(FAILURES_PER_WARNING) {
                    let failures = self.failures;
                    warn!(
                        partition = %name, %epoch, failures, why,
                        "coordinator cannot load the partition, retrying"
                    );
                } else {
                    debug!(
                        partition = %name, %epoch, why,
                        "coordinator's attempt to load the partition failed, retrying"
                    );
                }
            }
            Report::Dropped(why) => {
                set(Standing::Loading);
                add(&counts.dropped, 1);
                warn!(
                    partition = %name, %epoch, why,
                    "coordinator discarded uncommitted state and is reloading the partition"
                );
            }
            Report::Deposed(why) => {
                set(Standing::Stopped);
                info!(partition = %name, %epoch, why, "partition moved to another coordinator");
            }
        }
    }
}

fn now_of(clock: &dyn Clock) -> Now {
    Now { moment: Moment(clock.monotonic_ns() / 1_000_000), wall: clock.now() }
}
