//! Every batch that a leader of a compacted partition has appended, committed or not.
//!
//! One leader writes one batch at one offset, and compaction keeps the leader epoch of each offset. So any log can be restored to its
//! uncompacted form, even one whose records an unclean election has given up.

use std::collections::BTreeMap;

use thalweg_types::{LeaderEpoch, Offset};

use crate::disk::Batch;
use crate::log::Log;

#[derive(Debug, Default)]
pub(super) struct History {
    /// By the epoch of their leader, in offset order.
    appended: BTreeMap<LeaderEpoch, Vec<Batch>>,
    /// Every offset at which a batch was appended, by its first value.
    attempts: BTreeMap<u64, Vec<Offset>>,
    /// The batches that a leader took at another sequence than 0 because it did not know their producer (R16).
    late_starts: Vec<Batch>,
    /// The unfinished copies that began to lead, by that epoch. The records that one lacked are lost to all logs copied from it.
    bases: BTreeMap<LeaderEpoch, Vec<Batch>>,
}

impl History {
    pub(super) fn append(&mut self, batch: Batch, is_late_start: bool) {
        self.appended.entry(batch.header.leader_epoch).or_default().push(batch);
        self.attempts.entry(batch.value).or_default().push(batch.base());
        self.late_starts.extend(is_late_start.then_some(batch));
    }

    /// Whether an earlier append of this batch is gone.
    pub(super) fn is_forgotten(&self, batch: &Batch, log: &Log) -> bool {
        self.attempts.get(&batch.value).into_iter().flatten().any(|at| self.is_gone(*at, log))
    }

    /// Whether a later batch of the same producer and epoch was taken as a late start, and is gone.
    pub(super) fn was_overtaken(&self, batch: &Batch, log: &Log) -> bool {
        let producer = |it: &Batch| (it.header.producer_id, it.header.producer_epoch);
        self.late_starts.iter().any(|start| {
            producer(start) == producer(batch)
                && start.value > batch.value
                && self.is_gone(start.base(), log)
        })
    }

    /// Whether the offset lies below the log start, or was a hole in an unfinished copy that was elected.
    fn is_gone(&self, at: Offset, log: &Log) -> bool {
        let base = self.bases.get(&log.marks().rebased_in).map_or(&[][..], Vec::as_slice);
        at < log.log_start() || from(base, at).first().is_some_and(|it| it.header.is_hole())
    }

    pub(super) fn rebase(&mut self, epoch: LeaderEpoch, log: &Log) {
        self.bases.insert(epoch, log.disk.batches().copied().collect());
    }

    /// The batches of `log` from its start on, as their leaders appended them. Fails with the first offset that none of them wrote.
    pub(super) fn originals(&self, log: &Log) -> Result<Vec<&Batch>, Offset> {
        let (mut originals, mut next) = (Vec::new(), log.log_start());
        for batch in log.batches() {
            let appended = self.appended.get(&batch.header.leader_epoch).ok_or(next)?;
            let mut appended = from(appended, next).iter();
            if batch.base() > next {
                return Err(next);
            }
            while next < batch.end() {
                let is_next = |it: &&Batch| it.base() <= next && it.end() <= batch.end();
                let original = appended.next().filter(is_next).ok_or(next)?;
                originals.push(original);
                next = original.end();
            }
        }
        Ok(originals)
    }

    /// Like [`Self::originals`], but without the records that were lost with the election of an unfinished copy.
    pub(super) fn expected(&self, log: &Log) -> Result<Vec<&Batch>, Offset> {
        let mut batches = self.originals(log)?;
        let Some(base) = self.bases.get(&log.marks().rebased_in) else { return Ok(batches) };
        for batch in &mut batches {
            let last = batch.header.last_offset();
            if let Some(kept) = from(base, last).first()
                && kept.base() <= last
                && kept.header.leader_epoch == batch.header.leader_epoch
            {
                *batch = kept;
            }
        }
        Ok(batches)
    }
}

/// From the batch that holds `offset`.
fn from(batches: &[Batch], offset: Offset) -> &[Batch] {
    &batches[batches.partition_point(|batch| batch.end() <= offset)..]
}
