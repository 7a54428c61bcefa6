//! T1 to T8: the partitions and the producer's answers, held against the coordinator's log.

use thalweg_txn_core::{Producer, State, Transaction};
use thalweg_types::TransactionResult::{Abort, Commit};
use thalweg_types::{Offset, ProducerEpoch, TransactionResult};

use super::coordinator;
use super::partition::{Batch, Entry, Partition};
use super::scope::Scope;
use crate::oracle::Broken;
use crate::shared::Shared;

/// Each invariant that was looked at, and whether it holds.
pub(super) type Findings = Vec<(Broken, bool)>;

#[derive(Debug, Clone, Default, Hash)]
pub(super) struct Oracle {
    pub(super) logged: Vec<Logged>,
    /// The attempts that the producer has asked to commit.
    pub(super) asked_to_commit: Vec<usize>,
}

/// A transaction as the coordinator's log shows it.
#[derive(Debug, Clone, Copy, Hash)]
pub(super) struct Logged {
    pub(super) producer: Producer,
    /// The epoch of its markers, and its result.
    decision: Option<(ProducerEpoch, TransactionResult)>,
    /// Whose batches were appended while it lasted.
    attempt: Option<usize>,
}

impl Oracle {
    /// A record of the coordinator is committed.
    pub(super) fn stored(
        &mut self,
        (before, after): &(Transaction, Transaction),
        partitions: &[Shared<Partition>],
        scope: &Scope,
    ) -> Findings {
        match (before.state, after.state) {
            (State::Ongoing, State::Ongoing) => vec![("T6", before.producer == after.producer)],
            (State::Ongoing, State::Prepare(result)) => {
                let Some(logged) = self.logged.last_mut() else { return vec![("T6", false)] };
                logged.decision = Some((after.producer.epoch, result));
                let Some(attempt) = logged.attempt.filter(|_| result == Commit) else {
                    return Vec::new();
                };
                let is_there = |at: &usize| {
                    batches(partitions[*at].committed()).any(|(_, it)| it.attempt == attempt)
                };
                let is_whole = scope.writes[attempt].iter().all(is_there);
                vec![("T3", self.asked_to_commit.contains(&attempt)), ("T1", is_whole)]
            }
            (State::Prepare(decided), _) => vec![("T6", after.state == State::Complete(decided))],
            (State::Empty | State::Complete(_), State::Ongoing) => {
                self.logged.push(Logged {
                    producer: after.producer,
                    decision: None,
                    attempt: None,
                });
                Vec::new()
            }
            (State::Empty | State::Complete(_), State::Empty | State::Complete(Abort)) => {
                Vec::new()
            }
            _ => vec![("T6", false)],
        }
    }

    /// The last of these entries of partition `at` has just been appended.
    pub(super) fn appended(
        &mut self,
        at: usize,
        entries: &[Entry],
        stored: &Transaction,
    ) -> Findings {
        let Some((last, earlier)) = entries.split_last() else { return Vec::new() };
        let producer = last.producer();
        let mut own = earlier.iter().rev().filter(|it| it.producer().id == producer.id);
        match *last {
            Entry::Batch(batch) => {
                let is_fenced = own.any(|it| it.producer().epoch > producer.epoch);
                let has_begun = self.logged.iter().any(|it| it.producer == producer);
                let is_added = stored.partitions.contains(&coordinator::partition(at));
                let places = self.logged.iter().rev().skip(1);
                let is_split = places.into_iter().any(|it| it.attempt == Some(batch.attempt));
                let Some(logged) =
                    self.logged.last_mut().filter(|it| it.producer == producer && is_added)
                else {
                    let is_over = has_begun && stored.state != State::Ongoing;
                    return vec![("T7", !is_fenced), (if is_over { "T4" } else { "T5" }, false)];
                };
                let is_alone = *logged.attempt.get_or_insert(batch.attempt) == batch.attempt;
                vec![("T7", !is_fenced), ("T3", is_alone && !is_split)]
            }
            Entry::Marker(marker) => {
                let decision = Some((marker.producer_epoch, marker.result));
                let is_decided = self
                    .logged
                    .iter()
                    .any(|it| it.producer.id == producer.id && it.decision == decision);
                let is_its_own = match own.next() {
                    Some(Entry::Batch(open)) => {
                        self.of(open.attempt).is_some_and(|it| it.decision == decision)
                    }
                    _ => true,
                };
                vec![("T6", is_decided), ("T8", is_its_own)]
            }
        }
    }

    /// The producer's EndTxn is granted. An abort of nothing has no decision.
    pub(super) fn told(&self, attempt: usize, result: TransactionResult) -> Findings {
        vec![("T1", self.of(attempt).map_or(Some(Abort), Logged::result) == Some(result))]
    }

    /// What must hold of partition `at` in every state.
    pub(super) fn check(&self, at: usize, partition: &Partition, stored: &Transaction) -> Findings {
        let (committed, stable) = (partition.committed(), partition.log.offsets().last_stable());
        let is_open = |(offset, batch): &(Offset, Batch)| {
            let mut later = committed.iter().skip(offset.0 as usize);
            !later.any(
                |it| matches!(it, Entry::Marker(marker) if marker.producer_id == batch.producer.id),
            )
        };
        let first_open = batches(&partition.entries).find(is_open).map(|(offset, _)| offset);
        let will_end =
            first_open.is_none() || stored.partitions.contains(&coordinator::partition(at));
        let end = Offset(committed.len() as i64);
        let due = first_open.map_or(end, |first| first.min(end));
        let mut findings = vec![("T4", will_end && stable <= due), ("X6", stable >= due)];
        for (offset, batch) in batches(committed).filter(|(offset, _)| *offset < stable) {
            let is_skipped = partition.aborted.iter().any(|range| {
                range.producer_id == batch.producer.id
                    && (range.first_offset..range.last_offset).contains(&offset)
            });
            let is_committed = self.result_of(batch.attempt) == Some(Commit);
            findings.push((if is_committed { "T1" } else { "T2" }, is_committed != is_skipped));
        }
        findings
    }

    pub(super) fn result_of(&self, attempt: usize) -> Option<TransactionResult> {
        self.of(attempt)?.result()
    }

    fn of(&self, attempt: usize) -> Option<&Logged> {
        self.logged.iter().find(|logged| logged.attempt == Some(attempt))
    }
}

impl Logged {
    fn result(&self) -> Option<TransactionResult> {
        self.decision.map(|(_, result)| result)
    }
}

fn batches(entries: &[Entry]) -> impl Iterator<Item = (Offset, Batch)> {
    (0..).map(Offset).zip(entries).filter_map(|(offset, entry)| match entry {
        Entry::Batch(batch) => Some((offset, *batch)),
        Entry::Marker(_) => None,
    })
}
