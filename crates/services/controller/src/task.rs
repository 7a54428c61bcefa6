//! The decision task of the active controller: it makes one decision at a time.
//!
//! Each decision must see all earlier ones. So the task proposes the records, waits until they are applied, responds, and only then takes
//! the next call. If the outcome of a proposal is unknown, it resolves that first. A caller may disconnect at any time: its decision is
//! still completed or not made at all, and the next decision never sees a stale image.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_env::{Clock, Random};
use thalweg_metadata_core::access::SecurityFact;
use thalweg_metadata_core::{
    Decision, Error as Refusal, Image, Policy, Record, SessionTiming, Sessions,
};
use thalweg_metadata_feed::encode_record;
use thalweg_panics::{contain, planted};
use thalweg_raft::{Leadership, PROPOSAL_BYTES_MAX, ProposeError, Quorum};
use thalweg_types::{LogIndex, Moment, Uuid};
use tokio::sync::{mpsc, oneshot, watch};

use crate::error::CallError;
use crate::machine::AppliedState;

/// Most calls that wait for the task. Each takes one flush, so a full queue is a fraction of a second's work.
const CALLS_WAITING_MAX: usize = 256;

/// How soon a leader retries to become active, unless a call makes it retry earlier.
const ACTIVATION_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A task that wakes this much too late was paused with its process.
const PAUSED_MIN: Duration = Duration::from_secs(2);

/// Sends calls to the decision task. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct DecisionQueue(mpsc::Sender<QueuedDecision>);

/// Makes a decision on the given state, or receives the reason why none can be made.
type QueuedDecision =
    Box<dyn FnOnce(Result<DecisionInput<'_>, CallError>) -> PreparedDecision + Send>;

/// The state that a decision is made on.
struct DecisionInput<'a> {
    image: &'a Image,
    sessions: &'a mut Sessions,
    now: Moment,
}

/// The records to commit, and the callback that reports the outcome to the caller.
struct PreparedDecision {
    records: Vec<Record>,
    commit: CommitMode,
    respond: Responder,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CommitMode {
    Together,
    /// Split into as many log entries as needed. Entries are filled from the end, so the last records stay together.
    InParts,
}

type Responder = Box<dyn FnOnce(Result<LogIndex, CallError>) + Send>;

/// What the task wakes up for.
enum TaskEvent {
    Called(QueuedDecision),
    LeadershipChanged,
    /// A session may have expired.
    SessionDue,
}

pub(crate) struct DecisionTask {
    quorum: Arc<Quorum>,
    state: AppliedState,
    random: Arc<dyn Random>,
    policy: Arc<Policy>,
    calls: mpsc::Receiver<QueuedDecision>,
    /// The epoch in which this node became active: it has applied all earlier entries and committed a new controller's first decision.
    active_epoch: Option<LogIndex>,
    /// It has refused a call for lack of a majority, and has served none since.
    is_unconfirmed: bool,
    /// The nodes' sessions, as tracked since this node became active.
    sessions: Sessions,
    clock: Arc<dyn Clock>,
}

impl DecisionQueue {
    /// Makes an empty decision. Afterwards this controller is active, the cluster exists, and all earlier decisions are applied.
    pub(crate) async fn become_active(&self) -> Result<(), CallError> {
        self.decide(|_| Ok(Decision { records: Vec::new(), response: () })).await.map(|_| ())
    }

    /// Makes a decision, commits it and applies it. The response is valid at the returned index.
    pub(crate) async fn decide<R, F>(&self, decide: F) -> Result<(LogIndex, R), CallError>
    where
        R: Send + 'static,
        F: FnOnce(&Image) -> Result<Decision<R>, Refusal> + Send + 'static,
    {
        self.decide_in_session(|image, _, _| decide(image)).await
    }

    /// Like [`Self::decide`], for a decision that reads or updates the sessions.
    pub(crate) async fn decide_in_session<R, F>(
        &self,
        decide: F,
    ) -> Result<(LogIndex, R), CallError>
    where
        R: Send + 'static,
        F: FnOnce(&Image, &mut Sessions, Moment) -> Result<Decision<R>, Refusal> + Send + 'static,
    {
        self.call(CommitMode::Together, decide).await
    }

    /// Like [`Self::decide_in_session`], for a decision of any size. It must be safe to repeat if only a part of it is committed.
    pub(crate) async fn decide_in_parts<R, F>(&self, decide: F) -> Result<(LogIndex, R), CallError>
    where
        R: Send + 'static,
        F: FnOnce(&Image, &mut Sessions, Moment) -> Result<Decision<R>, Refusal> + Send + 'static,
    {
        self.call(CommitMode::InParts, decide).await
    }

    async fn call<R, F>(&self, commit: CommitMode, decide: F) -> Result<(LogIndex, R), CallError>
    where
        R: Send + 'static,
        F: FnOnce(&Image, &mut Sessions, Moment) -> Result<Decision<R>, Refusal> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let call: QueuedDecision = Box::new(move |at| {
            // The caller may be gone.
            let send = |outcome| drop(sender.send(outcome));
            match at.and_then(|DecisionInput { image, sessions, now }| {
                // A decision changes no metadata before it is committed, so its panic fails only this call.
                let decided = contain(|| {
                    planted(std::any::type_name::<F>());
                    decide(image, sessions, now)
                });
                Ok(decided??)
            }) {
                Ok(Decision { records, response }) => PreparedDecision {
                    records,
                    commit,
                    respond: Box::new(move |outcome| send(outcome.map(|index| (index, response)))),
                },
                Err(error) => PreparedDecision {
                    records: Vec::new(),
                    commit,
                    respond: Box::new(move |outcome| send(outcome.and(Err(error)))),
                },
            }
        });
        self.0.send(call).await.map_err(|_| CallError::Stopping)?;
        receiver.await.unwrap_or(Err(CallError::Lost))
    }
}

impl DecisionTask {
    pub(crate) fn new(
        quorum: Arc<Quorum>,
        state: AppliedState,
        random: Arc<dyn Random>,
        policy: Arc<Policy>,
        clock: Arc<dyn Clock>,
        session_timing: SessionTiming,
    ) -> (DecisionQueue, Self) {
        let (sender, calls) = mpsc::channel(CALLS_WAITING_MAX);
        let sessions = Sessions::take_over(&Image::default(), session_timing, Moment(0));
        let active = Self {
            quorum,
            state,
            random,
            policy,
            calls,
            active_epoch: None,
            is_unconfirmed: false,
            sessions,
            clock,
        };
        (DecisionQueue(sender), active)
    }

    /// Runs until `stop` is set or every [`DecisionQueue`] is dropped. Finishes the decision in progress first.
    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>) {
        let mut leadership = self.quorum.leadership();
        let mut passed_over = 0;
        loop {
            let next = self.until_next_session_ends();
            let overdue = next.is_some_and(|next| next.is_zero());
            passed_over = if overdue { passed_over + 1 } else { 0 };
            if passed_over > CALLS_WAITING_MAX {
                // Every call that was queued when the session expired has been served.
                passed_over = 0;
                self.fence_silent().await;
                continue;
            }
            let slept_at = tokio::time::Instant::now();
            // Serve calls before expiring sessions: a queued heartbeat shows that its node is alive.
            let event = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => break,
                Ok(()) = leadership.changed() => TaskEvent::LeadershipChanged,
                call = self.calls.recv() => match call {
                    Some(call) => TaskEvent::Called(call),
                    None => break,
                },
                () = tokio::time::sleep(next.unwrap_or_default()), if next.is_some() => TaskEvent::SessionDue,
            };
            if next.is_some_and(|next| slept_at.elapsed() > next + PAUSED_MIN) {
                // The nodes were not silent, but unheard. Fencing them would make every group load again and wait for members that are gone.
                self.sessions.take_over_again(&self.state.feed.image(), self.now());
            }
            match event {
                TaskEvent::Called(call) => self.serve(call).await,
                TaskEvent::LeadershipChanged => self.handle_leadership_change().await,
                TaskEvent::SessionDue => self.fence_silent().await,
            }
        }
        self.calls.close();
        while let Some(call) = self.calls.recv().await {
            refuse(call, CallError::Stopping);
        }
    }

    /// A new leader becomes active at once, without waiting for a call.
    async fn handle_leadership_change(&mut self) {
        let now = *self.quorum.leadership().borrow();
        if matches!(now, Leadership::Leading { .. })
            && let Err(error) = self.become_active().await
            && !self.state.feed.image().is_below_floor()
        {
            tracing::warn!(
                %error,
                "controller leads the quorum but could not become active; will retry on the next \
                 request"
            );
        }
    }

    async fn serve(&mut self, call: QueuedDecision) {
        match self.become_active().await {
            Ok(()) => self.decide_and_commit(call).await,
            Err(error) => refuse(call, error),
        }
    }

    /// Becomes active if this node leads. On success the image holds every earlier decision of any controller.
    async fn become_active(&mut self) -> Result<(), CallError> {
        let leadership = *self.quorum.leadership().borrow();
        let Leadership::Leading { epoch } = leadership else {
            self.active_epoch = None;
            return Err(CallError::NotActive);
        };
        if self.active_epoch == Some(epoch) {
            // An isolated leader may have stale metadata, so it must stop answering.
            let was_unconfirmed =
                std::mem::replace(&mut self.is_unconfirmed, !self.quorum.is_confirmed());
            if self.is_unconfirmed {
                return Err(CallError::Unconfirmed);
            }
            if was_unconfirmed {
                // Its quorum is back. The nodes were refused meanwhile, so each gets a full session timeout.
                self.sessions.take_over_again(&self.state.feed.image(), self.now());
            }
            return Ok(());
        }
        self.quorum.ensure_linearizable().await?;
        self.raise_from_below_floor().await?;
        let random = Uuid::from_random_bits(self.random.next_u128());
        let decision = self.state.feed.image().decide_begin_tenure(random, &self.policy);
        // Each record concerns one partition, so a large decision can be committed in parts.
        self.commit(&decision.records, CommitMode::InParts).await?;
        if let Err(error) = self.quorum.announce_endpoint().await {
            tracing::warn!(%error, "cannot announce this controller's address to the quorum");
        }
        tracing::info!(%epoch, cluster_id = %decision.response, "this node is the active controller");
        self.active_epoch = Some(epoch);
        // No node has been heard from yet, so each gets a full session timeout.
        self.sessions.take_over_again(&self.state.feed.image(), self.now());
        Ok(())
    }

    /// Comes before every other decision, which an earlier release might not be able to read.
    async fn raise_from_below_floor(&self) -> Result<(), CallError> {
        let image = self.state.feed.image();
        if !image.is_below_floor() {
            return Ok(());
        } else if !self.state.upgrade.may_raise() {
            return Err(CallError::NotActive);
        }
        let Decision { records, response } = image.decide_raise_from_below_floor(&self.policy);
        self.commit(&records, CommitMode::Together).await?;
        tracing::info!("feature versions of an earlier release raised to this one's");
        for (old, new) in response {
            tracing::warn!(%old, %new, "topic renamed, because its name is now reserved");
        }
        Ok(())
    }

    fn now(&self) -> Moment {
        self.clock.moment()
    }

    /// `None` if no session has a deadline, or if this node does not lead.
    fn until_next_session_ends(&self) -> Option<Duration> {
        if !matches!(*self.quorum.leadership().borrow(), Leadership::Leading { .. }) {
            return None;
        }
        if self.active_epoch.is_none() {
            // It leads, but has not become active or does not know the outcome of a decision.
            return Some(ACTIVATION_RETRY_INTERVAL);
        }
        let due = self.sessions.next_deadline()?;
        Some(Duration::from_millis(due.ms_since(self.now())))
    }

    /// Fences the brokers that have been silent for too long (R11).
    async fn fence_silent(&mut self) {
        if self.become_active().await.is_err() {
            // The active controller tracks its own sessions.
            self.active_epoch = None;
            return;
        }
        let expired = self.sessions.take_expired(&self.state.feed.image(), self.now());
        for node_id in expired {
            let fenced = match self.state.feed.image().decide_fence(node_id) {
                Ok(decision) => self.commit(&decision.records, CommitMode::Together).await,
                Err(refusal) => Err(refusal.into()),
            };
            match fenced {
                Ok(_) => tracing::warn!(%node_id, "node fenced: no heartbeat received in time"),
                Err(error) => {
                    tracing::warn!(
                        %node_id, %error,
                        "cannot fence a node that missed its heartbeats; will retry"
                    );
                    // Becoming active again resets the sessions, so the node is fenced after another timeout.
                    self.active_epoch = None;
                    return;
                }
            }
        }
    }

    async fn decide_and_commit(&mut self, call: QueuedDecision) {
        let now = self.now();
        let image = self.state.feed.image();
        let at = DecisionInput { image: &image, sessions: &mut self.sessions, now };
        let PreparedDecision { records, commit, respond } = call(Ok(at));
        let outcome = self.commit(&records, commit).await;
        if let Err(CallError::Uncommitted(ProposeError::OutcomeUnknown { .. })) = &outcome {
            // Become active again first, so that the next decision sees this one's outcome.
            self.active_epoch = None;
        }
        respond(outcome);
    }

    async fn commit(&self, records: &[Record], commit: CommitMode) -> Result<LogIndex, CallError> {
        let mut index = self.state.feed.image().position().index;
        if records.is_empty() {
            return Ok(index);
        }
        // Each decision checks the feature versions itself. If one forgets, its records must not stop the nodes that cannot read them.
        self.state.feed.image().check_levels(records)?;
        let facts = records.iter().map(encode_record).collect();
        for facts in if commit == CommitMode::InParts { proposals(facts) } else { vec![facts] } {
            index = self.quorum.propose(facts).await?;
        }
        log_notable(records);
        Ok(index)
    }
}

fn log_notable(records: &[Record]) {
    for record in records {
        match record {
            Record::Security(SecurityFact::VoidPassesSet { .. }) => {}
            Record::Security(fact) => tracing::info!("{fact}"),
            Record::BrokerDegraded { node_id, cause: Some(cause) } => tracing::warn!(
                %node_id, cause = cause.name(),
                "node is degraded; healthy nodes take over its work"
            ),
            Record::BrokerDegraded { node_id, cause: None } => {
                tracing::info!(%node_id, "node is no longer degraded");
            }
            _ => {}
        }
    }
}

/// Splits the records, in order, into as many proposals as needed. The last records stay together.
fn proposals(mut facts: Vec<Bytes>) -> Vec<Vec<Bytes>> {
    let mut proposals = Vec::new();
    while !facts.is_empty() {
        let mut size_bytes = 0;
        let fitting = facts.iter().rev().take_while(|fact| {
            size_bytes += fact.len();
            size_bytes <= PROPOSAL_BYTES_MAX
        });
        let first = facts.len() - fitting.count().max(1);
        proposals.insert(0, facts.split_off(first));
    }
    proposals
}

fn refuse(call: QueuedDecision, error: CallError) {
    (call(Err(error)).respond)(Ok(LogIndex::ZERO));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_facts_than_one_proposal_takes_are_spread_over_several() {
        let fact = Bytes::from(vec![0; PROPOSAL_BYTES_MAX / 4]);
        let counts = |fact_count| {
            let proposals = proposals(vec![fact.clone(); fact_count]);
            proposals.iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert_eq!(counts(0), [0; 0]);
        assert_eq!(counts(4), [4]);
        assert_eq!(counts(9), [1, 4, 4]);
    }
}
