//! One state of the model, the steps that can follow it, and what each of them does.

use std::collections::BTreeSet;

use thalweg_log_core::{AppendDecision, Guard};
use thalweg_txn_core::request::{AddPartitions, End, InitProducer};
use thalweg_txn_core::{
    self as txn_core, EPOCH_MAX, MarkerOutcome, Producer, Refusal, Request, Response,
};
use thalweg_types::TransactionProtocol::V1;
use thalweg_types::TransactionResult::{Abort, Commit};
use thalweg_types::{CoordinatorEpoch, ErrorCode, Marker, ProducerEpoch, TransactionResult};

use super::coordinator::{self, Coordinator, FIRST_PRODUCER_ID, Output, TIMEOUT_MS};
use super::oracle::{Findings, Oracle};
use super::partition::{Admission, Batch, Entry, Partition};
use super::producer::Client;
use super::scope::Scope;
use crate::oracle::Broken;
use crate::shared::Shared;

/// The first protocol takes a repeated call for a new one. So only these bounds make its states finite: how many needless copies of its markers
/// arrive, and how many transactions a late AddPartitionsToTxn begins.
const EXTRA_MARKERS_MAX: u8 = 1;
const EXTRA_TRANSACTIONS_MAX: usize = 1;

#[derive(Debug, Clone, PartialEq, Hash)]
pub(super) struct State {
    pub(super) producer: Client,
    coordinator: Shared<Coordinator>,
    pub(super) partitions: [Shared<Partition>; 2],
    /// All that were ever sent.
    calls: Shared<BTreeSet<Call>>,
    /// Only those that somebody waits for. Calls come again, so any of them may be lost.
    replies: Shared<BTreeSet<Reply>>,
    pub(super) oracle: Shared<Oracle>,
    /// The last coordinator that ordered markers. Only where the scope asks who that was.
    author: Option<CoordinatorEpoch>,
    spent: Spent,
    pub(super) broken: Option<Broken>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Hash)]
struct Spent {
    failovers: u8,
    timeouts: u8,
    elections: u8,
    extra_markers: u8,
}

/// One thing that happens. Partitions and the producer's transactions are named by their places.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Step {
    Deliver(Call),
    Answer(Reply),
    /// The producer sends EndTxn.
    End(TransactionResult),
    /// The partition's high watermark passes one more entry.
    Commit(usize),
    /// The partition's next leader has so many entries.
    Elect(usize, usize),
    Failover,
    Timeout,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Call {
    /// All partitions of a transaction of the first protocol.
    Add(usize, Producer),
    End(usize, Producer, TransactionResult),
    Init(Producer),
    /// InitProducerId of another process.
    Newcomer,
    Batch(usize, Batch),
    /// Of a partition to the coordinator, and its answer.
    Question(usize, Batch, Guard),
    Yes(usize, Batch, Guard),
    Marker(usize, Marker),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reply {
    Written(usize, Batch),
    /// With the id and epoch to go on with.
    Granted(Call, Producer),
    Refused(Call),
    Marked(usize, Marker, MarkerOutcome),
}

impl State {
    pub(super) fn new(scope: &Scope) -> Self {
        let epoch = if scope.has_last_epoch { EPOCH_MAX } else { ProducerEpoch(0) };
        let first = Producer { id: FIRST_PRODUCER_ID, epoch };
        let (producer, calls) = Client::new(first, scope);
        let newcomer = scope.has_newcomer.then_some(Call::Newcomer);
        Self {
            producer,
            coordinator: Shared::new(Coordinator::new(first)),
            partitions: [(); 2].map(|()| Shared::new(Partition::new())),
            calls: Shared::new(calls.into_iter().chain(newcomer).collect()),
            replies: Shared::new(BTreeSet::new()),
            oracle: Shared::new(Oracle::default()),
            author: None,
            spent: Spent::default(),
            broken: None,
        }
    }

    pub(super) fn steps(&self, scope: &Scope, steps: &mut Vec<Step>) {
        let calls = self.calls.iter().filter(|call| self.is_within_bounds(call, scope));
        steps.extend(calls.copied().map(Step::Deliver));
        steps.extend(self.replies.iter().copied().map(Step::Answer));
        steps.extend(
            [Commit, Abort].into_iter().filter(|it| self.producer.may_end(*it)).map(Step::End),
        );
        for (at, partition) in self.partitions.iter().enumerate() {
            let (committed, end) = (partition.committed().len(), partition.entries.len());
            steps.extend((committed < end).then_some(Step::Commit(at)));
            if self.spent.elections < scope.elections
                && scope.writes.iter().any(|it| it.contains(&at))
            {
                steps.extend((committed..=end).map(|count| Step::Elect(at, count)));
            }
        }
        steps.extend((self.spent.failovers < scope.failovers).then_some(Step::Failover));
        let is_ongoing = self.coordinator.stored.state == txn_core::State::Ongoing;
        steps.extend((is_ongoing && self.spent.timeouts < scope.timeouts).then_some(Step::Timeout));
    }

    fn is_within_bounds(&self, call: &Call, scope: &Scope) -> bool {
        match *call {
            Call::Add(..) if self.is_at_rest() => {
                self.oracle.logged.len() < scope.writes.len() + EXTRA_TRANSACTIONS_MAX
            }
            Call::Marker(at, marker) if self.is_extra(at, marker) => {
                self.spent.extra_markers < EXTRA_MARKERS_MAX
            }
            _ => true,
        }
    }

    /// A marker of the first protocol that nobody needs any more.
    fn is_extra(&self, at: usize, marker: Marker) -> bool {
        let reply = Reply::Marked(at, marker, MarkerOutcome::Committed);
        let is_answered = self.replies.contains(&reply)
            || self.partitions[at].waiting.iter().any(|(_, it)| *it == reply);
        marker.protocol == V1 && (is_answered || !self.is_awaited(&reply))
    }

    pub(super) fn take(&mut self, step: Step, scope: &Scope) {
        match step {
            Step::Deliver(call) => self.deliver(call, scope),
            Step::Answer(Reply::Marked(at, marker, outcome)) => {
                self.coordinate(scope, |coordinator| {
                    coordinator.handle_marked(at, marker, outcome)
                });
            }
            Step::Answer(reply) => {
                let calls = self.producer.handle(reply, scope);
                self.send(calls);
                let attempt = self.producer.attempt;
                let is_late =
                    |call: &Call| matches!(call, Call::End(other, ..) if *other < attempt);
                if scope.is_timely {
                    self.calls.edit(|calls| calls.retain(|call| !is_late(call)));
                }
            }
            Step::End(result) => {
                let (attempt, calls) = (self.producer.attempt, self.producer.end(result));
                self.oracle
                    .edit(|it| it.asked_to_commit.extend((result == Commit).then_some(attempt)));
                self.send(calls);
                if scope.is_timely {
                    self.calls.edit(|calls| calls.retain(|call| !matches!(call, Call::Add(..))));
                }
            }
            Step::Commit(at) => self.partitions[at].edit(|it| it.commit(it.committed().len() + 1)),
            Step::Elect(at, count) => {
                self.spent.elections += 1;
                self.partitions[at].edit(|partition| partition.elect(count));
            }
            Step::Failover => {
                self.spent.failovers += 1;
                self.coordinate(scope, Coordinator::take_over);
            }
            Step::Timeout => {
                self.spent.timeouts += 1;
                self.coordinate(scope, Coordinator::time_out);
            }
        }
        self.settle(scope);
    }

    // ---- Accessors ----

    pub(super) fn is_at_rest(&self) -> bool {
        self.coordinator.stored.state.is_idle()
    }

    /// The producer's transactions with this result.
    pub(super) fn count(&self, result: TransactionResult) -> usize {
        (0..=self.producer.attempt).filter(|it| self.oracle.result_of(*it) == Some(result)).count()
    }

    fn is_awaited(&self, reply: &Reply) -> bool {
        match reply {
            Reply::Marked(at, marker, _) => self.coordinator.ordered.contains(&(*at, *marker)),
            reply => self.producer.awaits(reply),
        }
    }

    // ---- Calls ----

    fn deliver(&mut self, call: Call, scope: &Scope) {
        let (id, protocol) = (coordinator::id(), scope.protocol);
        let add = |producer, verify_only, partitions: &[usize]| {
            let partitions = partitions.iter().copied().map(coordinator::partition).collect();
            let id = id.clone();
            Request::AddPartitions(AddPartitions {
                id,
                producer,
                protocol,
                verify_only,
                partitions,
            })
        };
        let init = |producer| InitProducer { id: id.clone(), timeout_ms: TIMEOUT_MS, producer };
        let request = match call {
            Call::Batch(at, batch) => return self.write(at, batch, None, scope),
            Call::Yes(at, batch, guard) => return self.write(at, batch, Some(guard), scope),
            Call::Marker(at, marker) => return self.mark(at, marker, scope),
            Call::Add(attempt, producer) => add(producer, false, scope.writes[attempt]),
            Call::Question(at, batch, _) => add(batch.producer, protocol == V1, &[at]),
            Call::End(_, producer, result) => Request::End(End { id, producer, protocol, result }),
            Call::Init(producer) => Request::InitProducer(init(Some(producer))),
            Call::Newcomer => Request::InitProducer(init(None)),
        };
        let answer = match self.coordinate(scope, |coordinator| coordinator.handle(request)) {
            Some(Response::InitProducer(answer) | Response::End(answer)) => answer,
            Some(Response::AddPartitions(all)) => {
                all.into_iter().try_for_each(|(_, result)| result).map(|()| self.producer.producer)
            }
            _ => return self.note(vec![("unexpected", false)], scope),
        };
        match (call, answer) {
            (Call::Question(at, batch, guard), Ok(_)) => {
                self.send(vec![Call::Yes(at, batch, guard)])
            }
            (Call::Newcomer, Ok(granted)) => {
                self.calls.edit(|calls| calls.remove(&call));
                self.note(vec![("T7", granted != self.producer.producer)], scope);
            }
            (_, Ok(next)) => self.reply(Reply::Granted(call, next), scope),
            (_, Err(Refusal::StillEnding)) => {}
            (_, Err(_)) => self.reply(Reply::Refused(call), scope),
        }
    }

    fn coordinate(
        &mut self,
        scope: &Scope,
        input: impl FnOnce(&mut Coordinator) -> Output,
    ) -> Option<Response> {
        let output = self.coordinator.edit(input);
        for change in &output.changes {
            let findings =
                self.oracle.edit(|oracle| oracle.stored(change, &self.partitions, scope));
            self.note(findings, scope);
            let begins = change.0.state.is_idle() && !change.1.state.is_idle();
            if let Some(author) = self.author.take_if(|_| begins) {
                let is_late = |it: &Marker| it.protocol == V1 && it.coordinator_epoch == author;
                self.calls.edit(|all| {
                    all.retain(|call| !matches!(call, Call::Marker(_, it) if is_late(it)))
                });
            }
        }
        if scope.is_timely && !output.markers.is_empty() {
            self.author = Some(self.coordinator.epoch);
        }
        self.send(
            output.markers.into_iter().map(|(at, marker)| Call::Marker(at, marker)).collect(),
        );
        output.response
    }

    fn write(&mut self, at: usize, batch: Batch, guard: Option<Guard>, scope: &Scope) {
        match self.partitions[at].edit(|partition| partition.write(batch, scope.protocol, guard)) {
            Admission::Decided(decision) => {
                self.wait(at, (decision, Entry::Batch(batch)), Reply::Written(at, batch), scope)
            }
            Admission::Unverified(guard) => self.send(vec![Call::Question(at, batch, guard)]),
            // The producer may abort at any time, so it need not hear of it.
            Admission::Refused => {}
        }
    }

    fn mark(&mut self, at: usize, marker: Marker, scope: &Scope) {
        self.spent.extra_markers += u8::from(self.is_extra(at, marker));
        let reply = |outcome| Reply::Marked(at, marker, outcome);
        match self.partitions[at].edit(|partition| partition.mark(marker)) {
            Ok(decision) => self.wait(
                at,
                (decision, Entry::Marker(marker)),
                reply(MarkerOutcome::Committed),
                scope,
            ),
            Err(error) if error.code() == ErrorCode::InvalidProducerEpoch => {
                self.reply(reply(MarkerOutcome::Superseded), scope);
            }
            // It would be refused for ever (KAFKA-19999).
            Err(_) => {
                self.note(vec![("V5", !self.is_awaited(&reply(MarkerOutcome::Failed)))], scope)
            }
        }
    }

    /// The partition has decided, and replies when its high watermark allows.
    fn wait(
        &mut self,
        at: usize,
        (decision, entry): (AppendDecision, Entry),
        reply: Reply,
        scope: &Scope,
    ) {
        if matches!(decision, AppendDecision::Append { .. }) {
            let (entries, stored) = (&self.partitions[at].entries, &self.coordinator.stored);
            let findings = self.oracle.edit(|oracle| oracle.appended(at, entries, stored));
            self.note(findings, scope);
        }
        self.partitions[at].edit(|partition| {
            partition.waiting.insert((decision.awaited_end(&entry.header()), reply));
            if !scope.slow_commits {
                partition.commit(partition.entries.len());
            }
        });
    }

    fn send(&mut self, calls: Vec<Call>) {
        if !calls.iter().all(|call| self.calls.contains(call)) {
            self.calls.edit(|all| all.extend(calls));
        }
    }

    fn reply(&mut self, reply: Reply, scope: &Scope) {
        if !self.is_awaited(&reply) {
            return;
        }
        let findings = match reply {
            Reply::Granted(Call::End(attempt, _, result), _) => self.oracle.told(attempt, result),
            Reply::Written(at, batch) => {
                vec![("I1", self.partitions[at].committed().contains(&Entry::Batch(batch)))]
            }
            _ => Vec::new(),
        };
        self.note(findings, scope);
        self.replies.edit(|replies| replies.insert(reply));
    }

    // ---- After every step ----

    /// Sends the replies that are due, forgets those that nobody waits for, and checks the partitions.
    fn settle(&mut self, scope: &Scope) {
        for at in 0..self.partitions.len() {
            let high_watermark = self.partitions[at].log.offsets().high_watermark();
            for waiter in self.partitions[at].waiting.clone() {
                if waiter.0 <= high_watermark || !self.is_awaited(&waiter.1) {
                    self.partitions[at].edit(|partition| partition.waiting.remove(&waiter));
                    self.reply(waiter.1, scope);
                }
            }
            self.note(self.oracle.check(at, &self.partitions[at], &self.coordinator.stored), scope);
        }
        if !self.replies.iter().all(|reply| self.is_awaited(reply)) {
            let awaited = self.replies.iter().copied().filter(|reply| self.is_awaited(reply));
            self.replies = Shared::new(awaited.collect());
        }
    }

    fn note(&mut self, findings: Findings, scope: &Scope) {
        let mut broken = findings.into_iter().filter(|(_, holds)| !holds).map(|(name, _)| name);
        self.broken = self.broken.or_else(|| broken.find(|name| !scope.excused.contains(name)));
    }
}
