//! The oracle of transactions (T1 to T8). It takes in every record at the moment at which it is committed, in whichever log.
//!
//! The coordinator's log is the truth about which transactions exist and how they end. This file follows it. `partitions.rs` holds the
//! other logs against it, and so finds out which attempt of a producer each logged transaction contains.

mod partitions;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_txn_core::{self as txn_core, AbortCause, Producer, State, Transaction};
use thalweg_types::TransactionResult::{Abort, Commit};
use thalweg_types::{
    Marker, Offset, ProducerEpoch, ProducerId, TopicIdPartition, TopicPartition,
    TransactionProtocol, TransactionResult, TransactionalId,
};

use super::{History, STATE_TOPIC, TransactionCounts, offsets_partition};
use crate::coordinators::{Batches, Said};
use crate::oracle::Oracle;

/// What was broken, beginning with the invariant's name.
type Verdict = Result<(), String>;

#[derive(Debug, Default)]
pub(crate) struct Judge {
    followed: BTreeMap<TopicIdPartition, Offset>,
    /// The last record of each id.
    stored: BTreeMap<TransactionalId, Transaction>,
    logged: Vec<Logged>,
    /// The place in `logged` of each producer id's latest transaction.
    latest: BTreeMap<ProducerId, usize>,
    /// The place in `logged` of each attempt that has a committed write.
    placed: BTreeMap<usize, usize>,
    /// Every partition that was ever added, and every decision as its markers tell it.
    added: BTreeSet<(Producer, TopicPartition)>,
    decisions: BTreeSet<(Producer, TransactionResult)>,
    /// Writes without a committed marker: their transaction, and the first one's offset.
    open: BTreeMap<(TopicPartition, ProducerId), (usize, Offset)>,
    /// The highest epoch of a committed marker.
    fences: BTreeMap<(TopicPartition, ProducerId), ProducerEpoch>,
    /// Those that leaders were about to append, in the order of their values.
    markers: Vec<Marker>,
    /// The process that was given each epoch.
    holders: BTreeMap<Producer, u64>,
    /// By owner: the committed offset.
    offsets: BTreeMap<usize, Offset>,
    pub(crate) violations: Vec<String>,
    pub(crate) counts: TransactionCounts,
}

/// A transaction as the coordinator's log shows it, from Ongoing to Complete.
#[derive(Debug)]
struct Logged {
    producer: Producer,
    protocol: TransactionProtocol,
    partitions: BTreeSet<TopicPartition>,
    /// The epoch of its markers, and its result.
    decision: Option<(ProducerEpoch, TransactionResult)>,
    is_complete: bool,
    attempt: Option<usize>,
    /// Committed records and pending offsets.
    write_count: usize,
    /// Where its marker is committed, or its offset has taken effect.
    marked: BTreeSet<TopicPartition>,
}

impl Judge {
    /// Takes in what has been committed on one partition since the last call.
    pub(crate) fn follow(
        &mut self,
        (id, name): (TopicIdPartition, &TopicPartition),
        (oracle, batches): (&Oracle, &Batches),
        history: &History,
    ) {
        let end = oracle.true_end(id);
        let from = self.followed.insert(id, end).unwrap_or(Offset::ZERO);
        for offset in (from.0..end.0).map(Offset) {
            let Some(value) = oracle.value_at(id, offset) else { continue };
            let verdict = match name.topic.is_internal().then(|| batches.said_at(value)) {
                None => self.follow_data(history, (name, offset), value),
                Some(Some(Said::Other(key, value))) if name.topic.as_str() == STATE_TOPIC => {
                    match txn_core::record::decode(key, value.as_ref()) {
                        Ok(Some(record)) => self.follow_state(history, record),
                        _ => Ok(()),
                    }
                }
                Some(Some(Said::Other(key, value))) => {
                    match thalweg_group_core::record::decode(key, value.as_ref()) {
                        Ok(Some(record)) => self.follow_offsets(history, (name, offset), record),
                        _ => Ok(()),
                    }
                }
                Some(_) => Ok(()),
            };
            self.report(verdict);
        }
    }

    // ---- The coordinator's log ----

    fn follow_state(&mut self, history: &History, record: txn_core::Record) -> Verdict {
        let before = match record.transaction.clone() {
            Some(after) => self.stored.insert(record.id.clone(), after),
            None => self.stored.remove(&record.id),
        };
        let is_idle = before.as_ref().is_none_or(|before| before.state.is_idle());
        match (&before, &record.transaction) {
            (Some(before), Some(after)) => match (before.state, after.state) {
                (State::Ongoing, State::Ongoing) => self.extend(after),
                (State::Ongoing, State::Prepare(result)) => self.decide(history, after, result),
                (State::Prepare(decided), State::Complete(result)) if decided == result => {
                    self.complete(before.producer.id)
                }
                (_, State::Ongoing) if is_idle => self.begin(after),
                (_, State::Empty | State::Complete(Abort)) if is_idle => Ok(()),
                _ => Err(format!("T6: {after:?} follows {before:?}")),
            },
            (None, Some(after)) if after.state == State::Empty => Ok(()),
            (_, None) if is_idle => Ok(()),
            _ => Err(format!("T6: {record:?} follows {before:?}")),
        }
    }

    fn begin(&mut self, ongoing: &Transaction) -> Verdict {
        let producer = ongoing.producer;
        let before = self.latest.insert(producer.id, self.logged.len());
        self.logged.push(Logged {
            producer,
            protocol: ongoing.protocol,
            partitions: BTreeSet::new(),
            decision: None,
            is_complete: false,
            attempt: None,
            write_count: 0,
            marked: BTreeSet::new(),
        });
        let fence = before.and_then(|before| self.logged[before].decision);
        if fence.is_some_and(|(epoch, _)| producer.epoch < epoch) {
            return Err(format!("T7: {producer:?} begins a transaction after {fence:?}"));
        }
        self.extend(ongoing)
    }

    fn extend(&mut self, ongoing: &Transaction) -> Verdict {
        let logged = self.latest_mut(ongoing.producer.id)?;
        if logged.producer != ongoing.producer
            || !ongoing.partitions.is_superset(&logged.partitions)
        {
            return Err(format!("T4: {ongoing:?} forgets {logged:?}"));
        }
        logged.partitions.clone_from(&ongoing.partitions);
        self.added.extend(ongoing.partitions.iter().map(|it| (ongoing.producer, it.clone())));
        Ok(())
    }

    fn decide(
        &mut self,
        history: &History,
        prepare: &Transaction,
        result: TransactionResult,
    ) -> Verdict {
        self.decisions.insert((prepare.producer, result));
        let counts = &mut self.counts;
        *(if result == Commit { &mut counts.commits } else { &mut counts.aborts }) += 1;
        counts.timeouts += u64::from(prepare.abort_cause == Some(AbortCause::Timeout));
        counts.exhausted_ids += u64::from(prepare.next_producer_id.is_some());
        counts.first_protocol_commits +=
            u64::from(result == Commit && prepare.protocol == TransactionProtocol::V1);

        let logged = self.latest_mut(prepare.producer.id)?;
        logged.decision = Some((prepare.producer.epoch, result));
        let must_raise =
            logged.protocol == TransactionProtocol::V2 || prepare.abort_cause.is_some();
        if must_raise && prepare.producer.epoch <= logged.producer.epoch {
            return Err(format!("X1: {prepare:?} does not raise the epoch"));
        }
        if prepare.partitions != logged.partitions {
            return Err(format!("T4: {prepare:?} forgets {logged:?}"));
        }
        match logged.attempt.map(|attempt| history.attempt(attempt)).filter(|_| result == Commit) {
            Some(attempt) if !attempt.has_asked_to_commit => {
                Err(format!("T3: {attempt:?} is committed by another transaction's call"))
            }
            Some(attempt) if attempt.write_count != logged.write_count => {
                Err(format!("T1: {attempt:?} is committed as {logged:?}"))
            }
            _ => Ok(()),
        }
    }

    /// X4: every marker is committed before the coordinator forgets the partitions.
    fn complete(&mut self, producer_id: ProducerId) -> Verdict {
        let logged = self.latest_mut(producer_id)?;
        logged.is_complete = true;
        // A marker that finds no offsets leaves no record.
        let offsets = offsets_partition();
        let unmarked = logged.partitions.difference(&logged.marked).find(|it| **it != offsets);
        if let Some(partition) = unmarked {
            return Err(format!("X4: {partition} has no marker of {logged:?}"));
        }
        match self.open.keys().find(|(_, id)| *id == producer_id) {
            Some(open) => Err(format!("T4: {open:?} is open, and its transaction is complete")),
            None => Ok(()),
        }
    }

    // ---- What producers are told ----

    /// T7: no two processes work with one epoch.
    pub(super) fn check_epoch(&mut self, producer: Producer, life: u64) {
        let holder = *self.holders.entry(producer).or_insert(life);
        if holder != life {
            self.report(Err(format!("T7: processes {holder} and {life} both have {producer:?}")));
        }
    }

    /// T6: an EndTxn that succeeds tells a committed decision. An abort of nothing has none.
    pub(super) fn check_told(&mut self, attempt: usize, told: TransactionResult) {
        let logged = self.placed.get(&attempt).map(|at| &self.logged[*at]);
        if logged.map_or(Some(Abort), Logged::result) != Some(told) {
            self.report(Err(format!("T6: transaction {attempt} is told {told}: {logged:?}")));
        }
    }

    // ---- Accessors ----

    /// V5: a transaction that has not ended everywhere.
    pub(crate) fn unfinished(&self) -> Option<String> {
        let stored = self.stored.values().find(|stored| !stored.state.is_idle());
        let stored = stored.map(|stored| format!("V5: {stored:?} does not end"));
        stored.or_else(|| self.open.keys().next().map(|open| format!("V5: {open:?} hangs")))
    }

    /// What the coordinator's log says about an id.
    pub(crate) fn stored(&self, id: &TransactionalId) -> Option<&Transaction> {
        self.stored.get(id)
    }

    /// Names the producer id's latest transaction among all of the run.
    pub(super) fn latest(&self, producer_id: ProducerId) -> Option<usize> {
        self.latest.get(&producer_id).copied()
    }

    pub(super) fn offsets(&self) -> &BTreeMap<usize, Offset> {
        &self.offsets
    }

    fn latest_mut(&mut self, id: ProducerId) -> Result<&mut Logged, String> {
        let at = self.latest(id).ok_or_else(|| format!("T5: producer {id} has begun nothing"))?;
        Ok(&mut self.logged[at])
    }

    fn report(&mut self, verdict: Verdict) {
        self.violations.extend(verdict.err());
    }
}

impl Logged {
    fn result(&self) -> Option<TransactionResult> {
        self.decision.map(|(_, result)| result)
    }
}
