//! One partition as a machine: inputs come in, actions are taken out; no clock, no task, no socket.
//!
//! Every request to the log carries a ticket. A response whose ticket is not awaited (late, repeated, or from an abandoned load) is
//! ignored.

mod batches;
mod loading;
mod orders;
mod serving;

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use thalweg_types::{CoordinatorEpoch, Moment, NodeId, Offset};

use crate::core::{Core, Now, Refusal, Token};
use crate::port::{Condition, LogEnds, PortError};
use loading::Loading;
use serving::{Proof, Serving};

/// Pauses between loads that fail, doubled each time.
const PAUSE_MS_MIN: u64 = 20;
const PAUSE_MS_MAX: u64 = 1_000;

/// Identifies one request to the log, or one order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// How much may be under way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Appends without an answer; what is decided meanwhile shares the next batch.
    pub appends_max: usize,
    /// The largest batch. It is below the topic's limit, and no record may be larger.
    pub batch_bytes_max: usize,
    /// Records that wait for their turn to be appended; beyond it calls are refused.
    pub waiting_bytes_max: usize,
    /// Calls without an answer; beyond it calls are refused.
    pub calls_max: usize,
    /// Orders without a result; beyond it calls are refused.
    pub orders_max: usize,
    /// How long the log may be silent once the lease is over; waiting callers are then sent to another coordinator.
    pub silence_ms_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            appends_max: 16,
            batch_bytes_max: 900 << 10,
            waiting_bytes_max: 16 << 20,
            calls_max: 50_000,
            // One for each call that may wait.
            orders_max: 50_000,
            // A stalled flush takes less than this. A member with the shortest session needs the rest of it to find the next coordinator.
            silence_ms_max: 1_500,
        }
    }
}

/// What the shell has to do.
#[derive(Debug, PartialEq, Eq)]
pub enum Action<R, O = !> {
    Locate {
        ticket: Ticket,
    },
    Read {
        ticket: Ticket,
        from: Offset,
    },
    /// Appends must be sent in the order in which they are taken out. An empty batch is a check.
    Append {
        ticket: Ticket,
        condition: Condition,
        batch: Bytes,
    },
    Answer {
        token: Token,
        answer: Result<R, Refusal>,
    },
    /// Carry it out and pass the result to [`Machine::handle_executed`]. Cancel it at the next [`Report::Dropped`] or [`Report::Deposed`].
    Order {
        ticket: Ticket,
        order: O,
    },
    Report(Report),
}

/// What people should know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    Loading,
    /// Serves from now on.
    Serving {
        records: u64,
        ms: u64,
    },
    /// A load was held up, or has to begin again.
    LoadFailed(String),
    /// The core was dropped, and every decision after the last committed record is void.
    Dropped(String),
    /// A later coordinator is known. Nothing more is tried in this epoch.
    Deposed(String),
}

pub struct Machine<C: Core, F> {
    make: F,
    limits: Limits,
    node: NodeId,
    epoch: CoordinatorEpoch,
    /// A random base, so that this machine's chains differ from those of all other machines.
    chain_base: u64,
    phase: Phase<C>,
    /// Until when no other coordinator can have been given the partition by a controller that waits for this one's session to end.
    lease_until: Moment,
    tickets: u64,
    pause_ms: u64,
    /// Calls that the core has accepted and not answered yet.
    calls: BTreeSet<Token>,
    actions: VecDeque<Action<C::Response, C::Order>>,
}

enum Phase<C: Core> {
    /// Between two loads.
    Pausing {
        until: Moment,
        refusal: Refusal,
    },
    Loading(Box<Loading<C>>),
    Serving(Box<Serving<C>>),
    Stopped,
}

/// Why a phase ended before its time.
#[derive(Debug)]
struct Failure {
    why: String,
    refusal: Refusal,
}

impl<C: Core, F: Fn() -> C> Machine<C, F> {
    /// Begins to load. `make` makes the core of every load; `chain_base` is random.
    pub fn new(
        make: F,
        limits: Limits,
        node: NodeId,
        epoch: CoordinatorEpoch,
        chain_base: u64,
        now: Now,
    ) -> Self {
        let mut machine = Self {
            make,
            limits,
            node,
            epoch,
            chain_base,
            phase: Phase::Stopped,
            lease_until: Moment(0),
            tickets: 0,
            pause_ms: PAUSE_MS_MIN,
            calls: BTreeSet::new(),
            actions: VecDeque::new(),
        };
        machine.load(now);
        machine
    }

    // ---- Inputs ----

    pub fn handle_call(&mut self, token: Token, request: C::Request, now: Now) {
        let has_lease = now.moment < self.lease_until;
        let refusal = match &self.phase {
            // Clients wait for a coordinator that is loading. One that may have been replaced must send them elsewhere instead.
            Phase::Pausing { .. } | Phase::Loading(_) if !has_lease => {
                Some(Refusal::NotCoordinator)
            }
            Phase::Pausing { refusal, .. } => Some(*refusal),
            Phase::Loading(_) => Some(Refusal::Loading),
            Phase::Stopped => Some(Refusal::NotCoordinator),
            Phase::Serving(serving) => {
                let is_full = self.calls.len() >= self.limits.calls_max
                    || serving.orders.unfinished_count() >= self.limits.orders_max
                    || serving.waiting_bytes() >= self.limits.waiting_bytes_max;
                is_full.then_some(Refusal::Busy)
            }
        };
        if let Some(refusal) = refusal {
            self.actions.push_back(Action::Answer { token, answer: Err(refusal) });
            return;
        }
        self.calls.insert(token);
        let proof = if C::must_be_current(&request) || !has_lease {
            self.proof(now)
        } else {
            Proof::Nothing
        };
        let Phase::Serving(serving) = &mut self.phase else { return };
        let effects = serving.core.handle(token, request, now);
        let decided = serving.decide(effects, proof, now, &self.limits);
        if let Err(Failure { refusal: Refusal::TooLarge, .. }) = decided
            && self.calls.remove(&token)
        {
            let answer = Err(Refusal::TooLarge);
            self.actions.push_back(Action::Answer { token, answer });
        }
        self.settle(decided, now);
    }

    pub fn handle_event(&mut self, event: C::Event, now: Now) {
        let proof = self.proof(now);
        let Phase::Serving(serving) = &mut self.phase else { return };
        let effects = serving.core.handle_event(event, now);
        let decided = serving.decide(effects, proof, now, &self.limits);
        self.settle(decided, now);
    }

    /// The result of an order. It reaches only the core that gave the order, and only once.
    pub fn handle_executed(&mut self, ticket: Ticket, result: C::Event, now: Now) {
        if let Phase::Serving(serving) = &mut self.phase
            && serving.orders.finish(ticket)
        {
            self.handle_event(result, now);
        }
    }

    /// The lease of this coordinator's session.
    pub fn handle_lease(&mut self, until: Moment) {
        self.lease_until = until;
    }

    pub fn cancel(&mut self, token: Token) {
        self.calls.remove(&token);
        if let Phase::Serving(serving) = &mut self.phase {
            serving.core.cancel(token);
        }
    }

    pub fn handle_located(&mut self, ticket: Ticket, result: Result<LogEnds, PortError>, now: Now) {
        let Phase::Loading(loading) = &mut self.phase else { return };
        if !loading.awaits(ticket) {
            return;
        }
        match result.map(|ends| loading.handle_located(ends)) {
            Ok(next) => self.go_on_loading(next, now),
            Err(error) => self.hold_up(error, now),
        }
    }

    pub fn handle_read(&mut self, ticket: Ticket, result: Result<Vec<Bytes>, PortError>, now: Now) {
        let Phase::Loading(loading) = &mut self.phase else { return };
        if !loading.awaits(ticket) {
            return;
        }
        match result.map(|batches| loading.handle_read(&batches)) {
            Ok(next) => self.go_on_loading(next, now),
            Err(error) => self.hold_up(error, now),
        }
    }

    /// The answer to an append or to a check.
    pub fn handle_appended(&mut self, ticket: Ticket, result: Result<(), PortError>, now: Now) {
        match &mut self.phase {
            Phase::Loading(loading) if loading.awaits(ticket) => match result {
                Ok(()) => self.serve(now),
                Err(error) => self.hold_up(error, now),
            },
            Phase::Serving(serving) if serving.awaits(ticket) => match result {
                Ok(()) => {
                    let answers = serving.handle_appended(ticket, now.moment);
                    self.answer(answers);
                }
                Err(error) => self.settle(Err(Failure::from(error)), now),
            },
            _ => {}
        }
    }

    pub fn handle_deadline(&mut self, now: Now) {
        let proof = self.proof(now);
        match &mut self.phase {
            Phase::Pausing { until, .. } if *until <= now.moment => self.load(now),
            Phase::Loading(loading) if loading.pause_until.is_some_and(|at| at <= now.moment) => {
                loading.pause_until = None;
                self.locate();
            }
            Phase::Serving(serving)
                if serving
                    .gives_up_at(self.lease_until, &self.limits)
                    .is_some_and(|at| at <= now.moment) =>
            {
                let why = "the partition leader is not responding, and the coordinator's session \
                     may have expired"
                    .to_owned();
                self.settle(Err(Failure { why, refusal: Refusal::Loading }), now);
            }
            Phase::Serving(serving)
                if serving.core.next_deadline().is_some_and(|at| at <= now.moment) =>
            {
                let effects = serving.core.handle_deadline(now);
                let decided = serving.decide(effects, proof, now, &self.limits);
                self.settle(decided, now);
            }
            _ => {}
        }
    }

    /// Stops deciding, because another coordinator has the partition or this one shuts down. Appends in flight may still land before the
    /// next coordinator's fence.
    pub fn stop(&mut self) {
        self.phase = Phase::Stopped;
        self.refuse_all(Refusal::NotCoordinator);
    }

    // ---- Outputs ----

    pub fn poll_action(&mut self) -> Option<Action<C::Response, C::Order>> {
        if let Some(action) = self.actions.pop_front() {
            return Some(action);
        }
        let Phase::Serving(serving) = &mut self.phase else { return None };
        if let Some((ticket, order)) = serving.poll_order(&mut self.tickets) {
            return Some(Action::Order { ticket, order });
        }
        let (ticket, condition, batch) =
            serving.poll_append(&mut self.tickets, self.epoch, &self.limits)?;
        Some(Action::Append { ticket, condition, batch })
    }

    pub fn next_deadline(&self) -> Option<Moment> {
        match &self.phase {
            Phase::Pausing { until, .. } => Some(*until),
            Phase::Loading(loading) => loading.pause_until,
            Phase::Serving(serving) => {
                let gives_up_at = serving.gives_up_at(self.lease_until, &self.limits);
                serving.core.next_deadline().into_iter().chain(gives_up_at).min()
            }
            Phase::Stopped => None,
        }
    }

    pub fn is_serving(&self) -> bool {
        matches!(self.phase, Phase::Serving(_))
    }

    pub fn is_loading(&self) -> bool {
        matches!(self.phase, Phase::Loading(_) | Phase::Pausing { .. })
    }

    /// The core, while it serves.
    pub fn core(&self) -> Option<&C> {
        match &self.phase {
            Phase::Serving(serving) => Some(&serving.core),
            _ => None,
        }
    }

    /// The proof needed for an answer that the lease alone does not allow.
    fn proof(&self, now: Now) -> Proof {
        if now.moment < self.lease_until { Proof::Check } else { Proof::Append }
    }

    // ---- Between phases ----

    fn load(&mut self, now: Now) {
        self.phase = Phase::Loading(Box::new(Loading::new((self.make)(), now.moment)));
        self.actions.push_back(Action::Report(Report::Loading));
        self.locate();
    }

    fn locate(&mut self) {
        let ticket = take_ticket(&mut self.tickets);
        if let Phase::Loading(loading) = &mut self.phase {
            loading.ticket = Some(ticket);
            self.actions.push_back(Action::Locate { ticket });
        }
    }

    fn go_on_loading(&mut self, next: Result<loading::Next, Failure>, now: Now) {
        let Phase::Loading(loading) = &mut self.phase else { return };
        loading.ticket = None;
        match next {
            Ok(loading::Next::Locate) => self.locate(),
            Ok(loading::Next::Pause) => {
                loading.pause_until = Some(now.moment.saturating_add_ms(loading.pause_ms()));
            }
            Ok(loading::Next::Read(from)) => {
                let ticket = take_ticket(&mut self.tickets);
                loading.ticket = Some(ticket);
                self.actions.push_back(Action::Read { ticket, from });
            }
            Ok(loading::Next::Fence(ends)) => {
                let ticket = take_ticket(&mut self.tickets);
                let chain = self.chain_base.wrapping_add(ticket.0);
                match loading.fence(ends, ticket, chain, self.node, self.epoch, now) {
                    Ok((condition, batch)) => {
                        self.actions.push_back(Action::Append { ticket, condition, batch });
                    }
                    Err(failure) => self.settle(Err(failure), now),
                }
            }
            Ok(loading::Next::ServeUnproven) => self.serve(now),
            Err(failure) => self.settle(Err(failure), now),
        }
    }

    /// Handles a failed log request during a load. The records read so far are committed, so the load continues after them.
    fn hold_up(&mut self, error: PortError, now: Now) {
        match error {
            // Another writer appended, or the leader has changed or is unreachable. A fence with an unknown outcome is either read back
            // later, or can never land once another fence has taken its offset.
            PortError::Refused(_) | PortError::Unknown(_) => {
                self.actions.push_back(Action::Report(Report::LoadFailed(error.to_string())));
                self.go_on_loading(Ok(loading::Next::Pause), now);
            }
            PortError::Deposed(_) => self.settle(Err(error.into()), now),
        }
    }

    fn serve(&mut self, now: Now) {
        let Phase::Loading(loading) = std::mem::replace(&mut self.phase, Phase::Stopped) else {
            return;
        };
        self.pause_ms = PAUSE_MS_MIN;
        self.actions.push_back(Action::Report(Report::Serving {
            records: loading.records,
            ms: now.moment.ms_since(loading.since),
        }));
        let proof = self.proof(now);
        let mut serving = Box::new(loading.into_serving(self.node));
        let effects = serving.core.start(now);
        let decided = serving.decide(effects, proof, now, &self.limits);
        self.phase = Phase::Serving(serving);
        self.settle(decided, now);
    }

    /// Sends the answers of a decision, or ends the phase.
    fn settle(&mut self, decided: Result<Vec<(Token, C::Response)>, Failure>, now: Now) {
        let failure = match decided {
            Ok(answers) => return self.answer(answers),
            Err(failure) => failure,
        };
        if failure.refusal == Refusal::NotCoordinator {
            self.actions.push_back(Action::Report(Report::Deposed(failure.why)));
            return self.stop();
        }
        let report = match &self.phase {
            Phase::Serving(_) => Report::Dropped(failure.why),
            _ => Report::LoadFailed(failure.why),
        };
        self.actions.push_back(Action::Report(report));
        let (of_taken, refusal) = if now.moment < self.lease_until {
            (Refusal::Interrupted, Refusal::Loading)
        } else {
            (Refusal::NotCoordinator, Refusal::NotCoordinator)
        };
        self.refuse_all(of_taken);
        let until = now.moment.saturating_add_ms(self.pause_ms);
        self.pause_ms = (self.pause_ms * 2).min(PAUSE_MS_MAX);
        self.phase = Phase::Pausing { until, refusal };
    }

    fn answer(&mut self, answers: Vec<(Token, C::Response)>) {
        for (token, response) in answers {
            if self.calls.remove(&token) {
                self.actions.push_back(Action::Answer { token, answer: Ok(response) });
            }
        }
    }

    fn refuse_all(&mut self, refusal: Refusal) {
        for token in std::mem::take(&mut self.calls) {
            self.actions.push_back(Action::Answer { token, answer: Err(refusal) });
        }
    }
}

impl From<PortError> for Failure {
    fn from(error: PortError) -> Self {
        let refusal = match error {
            PortError::Deposed(_) => Refusal::NotCoordinator,
            PortError::Refused(_) | PortError::Unknown(_) => Refusal::Loading,
        };
        Self { why: error.to_string(), refusal }
    }
}

fn take_ticket(tickets: &mut u64) -> Ticket {
    *tickets += 1;
    Ticket(*tickets)
}
