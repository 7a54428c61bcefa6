//! K1, K2, K4, K5 and K7: compacted logs, compared with their full history and with each other.
//!
//! A log is compared at its cleaned end, the lowest offset to which it may be truncated. Nothing may be missing above that. So it is also
//! correct at every later offset, and no later write can hide a mistake.

use std::ops::Range;

use thalweg_log_core::ProducerStates;
use thalweg_types::{LeaderEpoch, NodeId, Offset, Timestamp, TopicIdPartition};

use super::Oracle;
use super::history::History;
use crate::disk::Batch;
use crate::keys::{is_tombstone, key_of};
use crate::log::Log;
use crate::message::Host;

/// The broken rule, and how it is broken.
type Broken = (&'static str, String);

/// The offset and value of each key's last record.
#[derive(Default)]
struct Table(Vec<Option<(Offset, u64)>>);

impl Oracle {
    /// A leader has appended the last batch of its log. A late start is an unknown producer's batch with another sequence than 0.
    pub(crate) fn appended(&mut self, id: TopicIdPartition, log: &Log, is_late_start: bool) {
        let Some(batch) = log.disk.batches_from(Offset(log.end().0 - 1)).next() else { return };
        if is_late_start && batch.base() == Offset::ZERO {
            self.violated("R16", || {
                format!("{id} begins with sequence {}", batch.header.base_sequence)
            });
        }
        if log.is_compacted() {
            self.histories.entry(id).or_default().append(*batch, is_late_start);
        }
    }

    /// Whether a batch has overtaken this one, and the leader has lost that batch for a valid reason, so that it cannot refuse this one.
    pub(crate) fn was_overtaken(&self, id: TopicIdPartition, batch: &Batch, log: &Log) -> bool {
        self.histories.get(&id).is_some_and(|history| history.was_overtaken(batch, log))
    }

    /// Whether the leader has lost an earlier append of this batch for a valid reason, so that it cannot recognise a retry.
    pub(crate) fn is_forgotten(&self, id: TopicIdPartition, batch: &Batch, log: &Log) -> bool {
        self.histories.get(&id).is_some_and(|history| history.is_forgotten(batch, log))
    }

    /// K7: an unfinished copy leads only after an unclean election.
    pub(crate) fn rebased(
        &mut self,
        id: TopicIdPartition,
        epoch: LeaderEpoch,
        is_recovering: bool,
        log: &Log,
    ) {
        self.histories.entry(id).or_default().rebase(epoch, log);
        if !is_recovering {
            self.violated("K7", || {
                format!("{id}: an unfinished copy is elected cleanly in {epoch}")
            });
        }
    }

    /// K4: a replica that may be elected never drops its log. `epoch` is that of the leader that asks for it.
    pub(crate) fn check_restart(
        &mut self,
        id: TopicIdPartition,
        node: Option<NodeId>,
        epoch: LeaderEpoch,
    ) {
        let Some((truth, node)) = self.truths.get(&id).zip(node) else { return };
        if truth.candidates.contains(&node) && !self.is_given_up(id, epoch) {
            self.violated("K4", || format!("{id}: node {node} may be elected, but drops its log"));
        }
    }

    /// Checks the log, unless its marks say that it is an unfinished copy.
    pub(crate) fn check_if_finished(&mut self, id: TopicIdPartition, who: Host, log: &Log) {
        if !log.is_unfinished() {
            self.check_compacted(id, who, log);
        }
    }

    /// Checks a log that must be complete up to its end.
    pub(crate) fn check_compacted(&mut self, id: TopicIdPartition, who: Host, log: &Log) {
        if let Some(Err((rule, what))) = self.histories.get(&id).map(|it| check(it, log)) {
            let (state, offsets) = (log.core.compaction(), log.log_start()..log.end());
            self.violated(rule, || format!("{id}: broker {who} {what}; {offsets:?}, {state:?}"));
        }
    }

    /// I2: after healing, two replicas have the same last values, leader epochs and last batches of producers.
    pub(crate) fn check_agreement(
        &mut self,
        id: TopicIdPartition,
        who: Host,
        log: &Log,
        leader: &Log,
    ) {
        let offsets = log.log_start().max(leader.log_start())..leader.end();
        let summary = |log: &Log| {
            let values: Vec<_> = Table::of(log.batches(), &offsets).values().collect();
            let epochs: Vec<_> = log.core.epochs().split(offsets.clone()).collect();
            (values, epochs, producers_of(log.batches(), &offsets))
        };
        if summary(log) != summary(leader) {
            self.violated("I2", || format!("{id}: broker {who} differs from its leader"));
        }
    }

    /// The batches of a log from its start on, with the records that compaction has removed.
    pub(crate) fn uncompacted(&self, id: TopicIdPartition, log: &Log) -> Vec<Batch> {
        let originals = self.histories.get(&id).and_then(|history| history.originals(log).ok());
        originals.unwrap_or_else(|| log.batches().collect()).into_iter().copied().collect()
    }
}

fn check(history: &History, log: &Log) -> Result<(), Broken> {
    let expected = history.expected(log);
    let expected = expected.map_err(|at| ("K1", format!("has no batch of its history at {at}")))?;
    let cleaned = log.log_start()..log.marks().cleaned.end_offset;
    let wanted = Table::of(expected.iter().copied(), &cleaned);
    let found = Table::of(log.batches(), &cleaned);
    if let Some((key, (at, _))) = wanted.values().find(|(key, it)| found.get(*key) != Some(*it)) {
        return Err(("K2", format!("lacks the last value of key {key}, at {at}")));
    }
    if let Some((key, (at, _))) = found.values().find(|(key, it)| wanted.get(*key) != Some(*it)) {
        return Err(("K4", format!("has a value of the deleted key {key}, at {at}")));
    }
    if producers_of(expected.into_iter(), &cleaned) != producers_of(log.batches(), &cleaned) {
        return Err(("K5", "lacks one of a producer's last batches".to_owned()));
    }
    let above = cleaned.start.max(cleaned.end)..log.end();
    if records_in(log.batches(), &above).count() != (above.start.0..above.end.0).count() {
        return Err(("K7", "lacks records above its cleaned end".to_owned()));
    }
    let clean = log.log_start()..log.core.compaction().clean_end;
    let key_count = Table::of(log.batches(), &clean).0.iter().flatten().count();
    if records_in(log.batches(), &clean).count() > key_count {
        return Err(("K2", "has replaced records below its clean end".to_owned()));
    }
    Ok(())
}

impl Table {
    fn of<'a>(batches: impl Iterator<Item = &'a Batch>, offsets: &Range<Offset>) -> Self {
        let mut table = Self::default();
        records_in(batches, offsets).for_each(|(offset, value)| {
            let key = key_of(value);
            if key >= table.0.len() {
                table.0.resize(key + 1, None);
            }
            table.0[key] = Some((offset, value));
        });
        table
    }

    fn get(&self, key: usize) -> Option<(Offset, u64)> {
        *self.0.get(key)?
    }

    /// The keys that are not deleted.
    fn values(&self) -> impl Iterator<Item = (usize, (Offset, u64))> {
        let records = self.0.iter().enumerate().filter_map(|(key, last)| Some((key, (*last)?)));
        records.filter(|(_, (_, value))| !is_tombstone(*value))
    }
}

fn records_in<'a>(
    batches: impl Iterator<Item = &'a Batch>,
    offsets: &Range<Offset>,
) -> impl Iterator<Item = (Offset, u64)> {
    batches.flat_map(Batch::records).filter(|(offset, _)| offsets.contains(offset))
}

fn producers_of<'a>(
    batches: impl Iterator<Item = &'a Batch>,
    offsets: &Range<Offset>,
) -> ProducerStates {
    let mut producers = ProducerStates::default();
    for batch in batches.filter(|batch| offsets.contains(&batch.base())) {
        producers.apply(&batch.header, Timestamp(0));
    }
    producers
}
