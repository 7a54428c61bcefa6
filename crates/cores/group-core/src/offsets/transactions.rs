//! TxnOffsetCommit and markers: offsets become pending, and are then committed or dropped.
//!
//! A marker may write more than one batch of records, and the coordinator may fail between two batches. So a pending offset is removed only
//! after its committed offset is written. After such a failure the marker is unanswered, so it is sent again and finishes the rest.

#[cfg(test)]
mod tests;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{
    ErrorCode, Marker, ProducerEpoch, ProducerId, TransactionProtocol, TransactionResult,
};

use super::{Guard, Offsets};
use crate::Token;
use crate::record::{MarkerAuthor, OffsetKey, PendingKey, PendingOffset, Record};
use crate::request::CommitInTransaction;
use crate::response::TopicErrors;
use crate::step::Step;

impl Offsets {
    pub(crate) fn replay_pending(&mut self, key: PendingKey, value: Option<PendingOffset>) {
        self.pending.replay(key, value);
    }

    pub(crate) fn replay_author(&mut self, producer_id: ProducerId, author: Option<MarkerAuthor>) {
        self.authors.apply(producer_id, author);
    }

    /// Whether the producer's epoch may be that of an open transaction, as far as this partition knows.
    pub(crate) fn check_producer(&self, request: &CommitInTransaction) -> Result<(), ErrorCode> {
        if request.producer_id.0 < 0 {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        let lowest = self.pending.open(request.producer_id).map_or(0, |open| open.epoch.0);
        if request.producer_epoch.0 < lowest {
            Err(ErrorCode::InvalidProducerEpoch)
        } else {
            Ok(())
        }
    }

    /// The guard for verifying the transaction with its coordinator; `None` if its marker is already certain to arrive here (X2).
    pub(crate) fn guard_needed(
        &mut self,
        step: &Step<'_>,
        token: Token,
        request: &CommitInTransaction,
    ) -> Option<Guard> {
        let transaction = (request.producer_id, request.producer_epoch);
        let open = self.pending.open(request.producer_id);
        let is_open =
            open.is_some_and(|open| open.is_verified && open.epoch == request.producer_epoch);
        let is_guarded = request.guard.is_some() && request.guard == self.guards.get(transaction);
        let new = Guard { made_at: step.now.moment, token };
        (!is_open && !is_guarded)
            .then(|| self.guards.note(transaction, new, step.config.producers_max))
    }

    /// Stores the offsets of a verified transaction, whose sender may commit for the group.
    pub(crate) fn commit_pending(
        &mut self,
        step: &mut Step<'_>,
        request: &CommitInTransaction,
    ) -> Vec<TopicErrors> {
        let CommitInTransaction { producer_id, producer_epoch, ref commit, .. } = *request;
        let (records, answer) = super::commit::decide(step, commit, None);
        let open = self.pending.open(producer_id);
        let own = open.filter(|open| open.epoch == producer_epoch).map(|open| &open.keys);
        let new =
            records.iter().filter(|(key, _)| own.is_none_or(|own| !own.contains(key))).count();
        if own.map_or(0, |own| own.len()) + new > step.config.call_partitions_max {
            return commit.refused(ErrorCode::InvalidCommitOffsetSize);
        }
        if self.pending.count() + new > step.config.pending_offsets_max {
            return commit.refused(ErrorCode::CoordinatorNotAvailable);
        }
        // An earlier epoch got no marker here, so its coordinator has lost that transaction. Abort it, or the next marker would commit it.
        if own.is_none() {
            self.end(step, producer_id, TransactionResult::Abort);
        }
        for (key, offset) in records {
            let key = PendingKey { producer_id, offset: key };
            self.pending.store(step, key, PendingOffset { producer_epoch, offset });
        }
        answer
    }

    /// Ends the producer's transaction if the marker belongs to it (X5). If none is open, the marker is a duplicate or no offset was sent.
    pub(crate) fn write_marker(
        &mut self,
        step: &mut Step<'_>,
        marker: &Marker,
    ) -> Result<(), ErrorCode> {
        let last_epoch = match marker.protocol {
            TransactionProtocol::V1 => marker.producer_epoch,
            TransactionProtocol::V2 if mutant!(Mutant::M16) => marker.producer_epoch,
            TransactionProtocol::V2 => ProducerEpoch(marker.producer_epoch.0.saturating_sub(1)),
        };
        // The next transaction's guard stays. Its verification often waits for this very marker.
        if !mutant!(Mutant::M37) {
            self.guards.remove(marker.producer_id, last_epoch);
        }
        if self.pending.open(marker.producer_id).is_some_and(|open| open.epoch > last_epoch) {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        self.authors.admit(step, marker)?;
        self.end(step, marker.producer_id, marker.result);
        Ok(())
    }

    /// Forgets the authors of old markers, `count_max` at most. Returns how many.
    pub(crate) fn expire_authors(&mut self, step: &mut Step<'_>, count_max: usize) -> usize {
        self.authors.expire(step, count_max)
    }

    fn end(&mut self, step: &mut Step<'_>, producer_id: ProducerId, result: TransactionResult) {
        let Some(open) = self.pending.open(producer_id) else { return };
        for key in open.keys.clone() {
            match result {
                TransactionResult::Commit => self.take_effect(step, producer_id, key),
                TransactionResult::Abort => {
                    self.pending.tombstone(step, PendingKey { producer_id, offset: key });
                }
            }
        }
    }

    /// Commits one pending offset, and drops those that other producers sent before it.
    fn take_effect(&mut self, step: &mut Step<'_>, producer_id: ProducerId, key: OffsetKey) {
        let mut entries = self.pending.entries(&key).iter().enumerate();
        let Some((position, entry)) = entries.find(|(_, entry)| entry.producer_id == producer_id)
        else {
            return;
        };
        let offset = entry.offset.clone();
        let seen = entry.is_topic_seen.then_some(offset.topic_id);
        self.insert(key.clone(), offset.clone());
        if let Some(used) = self.topics.get_mut(&key.topic) {
            used.seen = used.seen.or(seen);
        }
        step.record(Record::Offset(key.clone(), Some(offset)));
        self.pending.tombstone_first(step, &key, position + 1);
    }
}
