//! Drives one machine: calls in, answers out, log requests and orders.
//!
//! A task processes inputs in arrival order and waits for the log and for orders. A light call, such as a heartbeat, is decided on the
//! caller's thread if no input is queued, which saves two thread wake-ups.
//!
//! ```text
//!   call ─┬─ inputs ─► task ──────────────┬─► machine ─► answers; log requests and orders ─► task
//!         └─ the caller, if that is light ─┘
//! ```

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::{Mutex, MutexGuard};
use thalweg_env::Clock;
use thalweg_types::{CoordinatorEpoch, Moment, NodeId, Offset};
use tokio::sync::{Notify, oneshot};
use tracing::{debug, info, warn};

use crate::core::{Core, Now, Refusal, Token};
use crate::machine::{Action, Limits, Machine, Report, Ticket};
use crate::port::{Condition, LogEnds, LogPort, OrderPort, PortError, REFUSED};

/// How many inputs are processed before their records are sent, so that the records share batches.
const INPUTS_AT_ONCE: usize = 256;

/// How often a light call looks whether the driver is free, and how long it pauses in between: some ten microseconds together.
const DRIVER_TRIES: u32 = 40;
const PAUSES_PER_TRY: u32 = 8;

const FAILURES_PER_WARNING: u32 = 10;

/// When a cluster starts, loads fail until enough brokers have come. They are not worth a warning for this long.
const QUIET_MS: u64 = 30_000;

/// A deadline that is this late shows that the process was paused, or starved for as long.
const LATE_MS: u64 = 2_000;

/// After such a pause, how often and how many times the task looks whether its lease is back.
const RESUME_INTERVAL: Duration = Duration::from_millis(250);
const RESUME_TRIES: u32 = 12;

/// Longest pause of the task when nothing is due.
const PAUSE_MS_MAX: u64 = 60_000;

/// Until when the coordinator's session surely holds; `None`: it does not.
pub type LeaseEnd = Arc<dyn Fn() -> Option<Moment> + Send + Sync>;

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
    pub lease: LeaseEnd,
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
    /// A panic ended it. Its owner may start a new shell.
    Broken,
}

/// Counters since the process started. Any thread may read them.
#[derive(Debug, Default)]
pub struct Counts {
    /// The loads started, the times that a load was delayed or restarted, and the duration of the completed loads.
    pub loads: AtomicU64,
    pub loads_failed: AtomicU64,
    pub loaded_ms: AtomicU64,
    pub loaded_records: AtomicU64,
    pub appends: AtomicU64,
    pub checks: AtomicU64,
    /// Times that what was decided had to be thrown away.
    pub dropped: AtomicU64,
}

/// Shared by the task and the callers.
struct Shared<C: Core> {
    inputs: Mutex<Inputs<C>>,
    /// Held while something is decided, and never while anybody waits.
    driver: Mutex<Driver<C>>,
    /// There is something for the task.
    news: Notify,
    standing: AtomicU8,
}

/// Inputs that the task has not processed yet.
struct Inputs<C: Core> {
    waiting: VecDeque<Input<C>>,
    is_closed: bool,
}

enum Input<C: Core> {
    Call { token: Token, request: C::Request, answer: oneshot::Sender<Answer<C>> },
    Cancel(Token),
    Event(C::Event),
}

/// The outcome of trying a call on the caller's thread.
enum Here<C: Core> {
    Answered(Answer<C>),
    /// Decided, and it will be answered.
    Waits(oneshot::Receiver<Answer<C>>),
    NotDecided(C::Request),
}

type Answer<C> = Result<<C as Core>::Response, Refusal>;

/// The machine and what belongs to its actions.
struct Driver<C: Core> {
    machine: Machine<C, Box<dyn Fn() -> C + Send>>,
    options: ShellOptions,
    callers: HashMap<Token, oneshot::Sender<Answer<C>>>,
    /// The call that is being decided on its caller's thread, and its answer.
    here: Option<(Token, Option<Answer<C>>)>,
    /// For the task to start, in this order.
    jobs: Vec<Job<C::Order>>,
    /// The time at which the task will wake up without a notification.
    wakes_for: Moment,
    /// Loads that failed since the last one that did not.
    failures: u32,
    /// When the first of them failed.
    failing_since: Moment,
}

/// Work that only the task can start.
enum Job<O> {
    Locate(Ticket),
    Read(Ticket, Offset),
    Append(Ticket, Condition, Bytes),
    Order(Ticket, O),
    /// The core that gave the running orders is gone.
    CancelOrders,
}

/// An answer of the log.
enum Done {
    Located(Ticket, Result<LogEnds, PortError>),
    Read(Ticket, Result<Vec<Bytes>, PortError>),
    Appended(Ticket, Result<(), PortError>),
}

// ---- Shell ----

impl<C> Shell<C>
where
    C: Core + Send + 'static,
    C::Request: Send,
    C::Response: Send,
    C::Event: Send,
    C::Order: Send,
{
    /// Begins to load. `make` makes the core of every load.
    pub fn start<F, P>(make: F, log: P, orders: impl OrderPort<C>, options: ShellOptions) -> Self
    where
        F: Fn() -> C + Send + 'static,
        P: LogPort,
    {
        let now = options.clock.read();
        let (limits, node, epoch) = (options.limits, options.node, options.epoch);
        let make: Box<dyn Fn() -> C + Send> = Box::new(make);
        let driver = Driver {
            machine: Machine::new(make, limits, node, epoch, options.chain_base, now),
            options,
            callers: HashMap::new(),
            here: None,
            jobs: Vec::new(),
            wakes_for: now.moment,
            failures: 0,
            failing_since: now.moment,
        };
        let shared = Arc::new(Shared {
            inputs: Mutex::new(Inputs { waiting: VecDeque::new(), is_closed: false }),
            driver: Mutex::new(driver),
            news: Notify::new(),
            standing: AtomicU8::new(Standing::Loading as u8),
        });
        tokio::spawn(run(Arc::clone(&shared), log, orders));
        Self { shared, tokens: AtomicU64::new(0) }
    }

    /// Passes a call to the core. Dropping the future only stops waiting; the decision stands.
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
        // The sender is dropped when the shell stops.
        answer.unwrap_or(Err(Refusal::NotCoordinator))
    }

    /// Passes an event to the core. It is discarded unless the partition is being served.
    pub fn notify(&self, event: C::Event) {
        self.shared.put(Input::Event(event));
    }
}

impl<C: Core> Shell<C> {
    /// Gives the partition up. Waiting calls fail with [`Refusal::NotCoordinator`], and running orders are cancelled.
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

    /// Locks the driver if it becomes free within a light call or two. That is cheaper than a hand-over, which wakes two threads.
    fn driver_soon(&self) -> Option<MutexGuard<'_, Driver<C>>> {
        (0..DRIVER_TRIES).find_map(|_| {
            let driver = self.driver.try_lock();
            if driver.is_none() {
                (0..PAUSES_PER_TRY).for_each(|_| std::hint::spin_loop());
            }
            driver
        })
    }

    /// Decides a light call at once, unless other inputs are queued or the driver is busy with heavier work.
    fn decide_here(&self, token: Token, request: C::Request) -> Here<C> {
        if !C::is_light(&request) {
            return Here::NotDecided(request);
        }
        let _abandoning = AbandonOnPanic(self);
        let Some(mut driver) = self.driver_soon() else { return Here::NotDecided(request) };
        {
            let inputs = self.inputs.lock();
            if inputs.is_closed || !inputs.waiting.is_empty() {
                return Here::NotDecided(request);
            }
        }
        let now = driver.now();
        if driver.is_late(now.moment) {
            return Here::NotDecided(request);
        }
        driver.here = Some((token, None));
        driver.renew_lease();
        driver.machine.handle_call(token, request, now);
        driver.act(&self.standing);
        let here = match driver.here.take() {
            Some((_, Some(answer))) => Here::Answered(answer),
            _ => {
                let (answer, answered) = oneshot::channel();
                driver.callers.insert(token, answer);
                Here::Waits(answered)
            }
        };
        if !driver.jobs.is_empty() || driver.next_due() < driver.wakes_for {
            self.news.notify_one();
        }
        here
    }

    /// One round of the task. Returns the jobs to start and how long to sleep if nothing happens; `None` once the shell is closed.
    fn take_some(&self) -> Option<(Vec<Job<C::Order>>, Duration)> {
        let mut driver = self.driver.lock();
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
        // A heartbeat that has waited out a pause must not renew a session that its member has given up. The group would wait for that member.
        if driver.is_late(driver.options.clock.moment()) {
            driver.take_deadline();
        }
        for input in some {
            driver.take(input);
        }
        // Check deadlines in every round, because a busy partition never pauses.
        if driver.next_due() <= driver.options.clock.moment() {
            driver.take_deadline();
        }
        driver.act(&self.standing);
        let now = driver.options.clock.moment();
        driver.wakes_for = driver.next_due().min(now.saturating_add_ms(PAUSE_MS_MAX));
        // A deadline is met a moment after it, never before.
        let pause_ms = driver.wakes_for.ms_since(now) + 1;
        Some((std::mem::take(&mut driver.jobs), Duration::from_millis(pause_ms)))
    }

    /// After a pause, waits a little longer than this node needs to renew its lease. A leader that was paused too refuses appends until it has
    /// renewed its own, and the new load would give a whole session to the members that are gone.
    async fn resume(&self) {
        for _ in 0..RESUME_TRIES {
            let has_lease = {
                let driver = self.driver.lock();
                let now = driver.options.clock.moment();
                if !driver.is_late(now) {
                    return;
                }
                (driver.options.lease)().is_some_and(|until| now < until)
            };
            tokio::time::sleep(RESUME_INTERVAL).await;
            if has_lease {
                return;
            }
        }
    }

    /// Stops accepting inputs and drops the queued ones, so that their callers stop waiting.
    fn close(&self) {
        {
            let mut inputs = self.inputs.lock();
            inputs.is_closed = true;
            inputs.waiting.clear();
        }
        self.news.notify_one();
    }

    /// Closes the shell and also drops the accepted calls, because no task is left to answer them.
    fn abandon(&self) {
        self.close();
        self.driver.lock().callers.clear();
        let standing = if std::thread::panicking() { Standing::Broken } else { Standing::Stopped };
        // After a panic on another thread the task ends normally, which must not overwrite `Broken`.
        self.standing.fetch_max(standing as u8, Ordering::Relaxed);
    }
}

/// Stops the shell on a panic, because the core may be inconsistent.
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

async fn run<C: Core>(shared: Arc<Shared<C>>, log: impl LogPort, orders: impl OrderPort<C>) {
    let end = AbandonAtEnd(shared);
    let shared = &end.0;
    let mut pending = FuturesUnordered::<BoxFuture<'static, Done>>::new();
    let mut running = FuturesUnordered::new();
    while let Some((jobs, pause)) = shared.take_some() {
        for job in jobs {
            match job {
                Job::Locate(ticket) => {
                    pending.push(log.locate().map(move |ends| Done::Located(ticket, ends)).boxed());
                }
                Job::Read(ticket, from) => {
                    pending.push(log.read(from).map(move |read| Done::Read(ticket, read)).boxed());
                }
                Job::Append(ticket, condition, batch) => {
                    let appended = log.append(condition, batch);
                    pending
                        .push(appended.map(move |result| Done::Appended(ticket, result)).boxed());
                }
                Job::Order(ticket, order) => {
                    running.push(orders.execute(order).map(move |result| (ticket, result)));
                }
                Job::CancelOrders => running.clear(),
            }
        }
        tokio::select! {
            () = shared.news.notified() => {}
            Some(done) = pending.next() => shared.driver.lock().take_done(done),
            Some((ticket, result)) = running.next() => shared.driver.lock().take_executed(ticket, result),
            () = tokio::time::sleep(pause) => {}
        }
        shared.resume().await;
    }
    let mut driver = shared.driver.lock();
    driver.machine.stop();
    driver.act(&shared.standing);
}

// ---- Driver ----

impl<C: Core> Driver<C> {
    fn now(&self) -> Now {
        self.options.clock.read()
    }

    fn renew_lease(&mut self) {
        self.machine.handle_lease((self.options.lease)().unwrap_or(Moment(0)));
    }

    /// The next deadline; a time far off if there is none.
    fn next_due(&self) -> Moment {
        self.machine.next_deadline().unwrap_or(Moment(u64::MAX))
    }

    fn is_late(&self, now: Moment) -> bool {
        now.ms_since(self.wakes_for) >= LATE_MS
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

    fn take_executed(&mut self, ticket: Ticket, result: C::Event) {
        self.renew_lease();
        self.machine.handle_executed(ticket, result, self.now());
    }

    fn take_deadline(&mut self) {
        self.renew_lease();
        self.machine.handle_deadline(self.now());
    }

    fn act(&mut self, standing: &AtomicU8) {
        while let Some(action) = self.machine.poll_action() {
            let job = match action {
                Action::Locate { ticket } => Job::Locate(ticket),
                Action::Read { ticket, from } => Job::Read(ticket, from),
                Action::Append { ticket, condition, batch } => {
                    let counts = &self.options.counts;
                    let count = if batch.is_empty() { &counts.checks } else { &counts.appends };
                    count.fetch_add(1, Ordering::Relaxed);
                    Job::Append(ticket, condition, batch)
                }
                Action::Answer { token, answer } => {
                    if let Some((here, given)) = &mut self.here
                        && *here == token
                    {
                        *given = Some(answer);
                    } else if let Some(caller) = self.callers.remove(&token) {
                        // A caller that stopped waiting has cancelled the call, or is about to.
                        let _ = caller.send(answer);
                    }
                    continue;
                }
                Action::Order { ticket, order } => Job::Order(ticket, order),
                Action::Report(report) => {
                    if matches!(report, Report::Dropped(_) | Report::Deposed(_)) {
                        self.jobs.push(Job::CancelOrders);
                    }
                    self.report(report, standing);
                    continue;
                }
            };
            self.jobs.push(job);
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
                let now = self.options.clock.moment();
                if self.failures == 0 {
                    self.failing_since = now;
                }
                self.failures += 1;
                let has_lasted = now.ms_since(self.failing_since) >= QUIET_MS;
                if has_lasted && self.failures.is_multiple_of(FAILURES_PER_WARNING) {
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
                let what = "coordinator discarded uncommitted state and is reloading the partition";
                // Every planned change of the leader refuses an append. If a refusal lasts, the load fails and warns.
                if why.starts_with(REFUSED) {
                    info!(partition = %name, %epoch, why, "{what}");
                } else {
                    warn!(partition = %name, %epoch, why, "{what}");
                }
            }
            Report::Deposed(why) => {
                set(Standing::Stopped);
                info!(partition = %name, %epoch, why, "partition moved to another coordinator");
            }
        }
    }
}
