//! What partitions store and show of transactions, held against the coordinator's log.

use thalweg_group_core::Record;
use thalweg_group_core::record::CommittedOffset;
use thalweg_log_core::LogOffsets;
use thalweg_txn_core::Producer;
use thalweg_types::TransactionResult::Commit;
use thalweg_types::{Marker, Offset, TopicPartition};

use super::{Judge, Verdict};
use crate::transactions::History;

/// Values of markers begin here: above those of clients, and below those of coordinators.
const FIRST_MARKER_VALUE: u64 = 1 << 59;

/// A record's partition and offset.
type Place<'a> = (&'a TopicPartition, Offset);

impl Judge {
    // ---- Committed records ----

    pub(super) fn follow_data(
        &mut self,
        history: &History,
        place: Place<'_>,
        value: u64,
    ) -> Verdict {
        if let Some(at) = value.checked_sub(FIRST_MARKER_VALUE) {
            return self.follow_marker(place, self.markers[at as usize]);
        }
        let Some(attempt) = history.attempt_of(value) else { return Ok(()) };
        self.follow_write(history, place, attempt)?.write_count += 1;
        Ok(())
    }

    pub(super) fn follow_offsets(
        &mut self,
        history: &History,
        place: Place<'_>,
        record: Record,
    ) -> Verdict {
        let partition = place.0;
        match record {
            Record::PendingOffset(key, Some(pending)) => {
                // A repeated call stores the same offset again.
                let is_new = !self.open.contains_key(&(partition.clone(), key.producer_id));
                let logged = self.follow_write(history, place, attempt_of(&pending.offset)?)?;
                logged.write_count += usize::from(is_new);
            }
            Record::Offset(_, Some(offset)) => {
                let attempt = attempt_of(&offset)?;
                let logged = self.placed.get(&attempt).map(|at| &mut self.logged[*at]);
                let Some(logged) = logged.filter(|logged| logged.result() == Some(Commit)) else {
                    return Err(format!("T2: the offset of transaction {attempt} takes effect"));
                };
                logged.marked.insert(partition.clone());
                self.offsets.insert(history.attempt(attempt).owner.number, offset.offset);
            }
            Record::PendingOffset(key, None) => {
                let open = self.open.remove(&(partition.clone(), key.producer_id));
                let Some(logged) = open.map(|(at, _)| &self.logged[at]) else { return Ok(()) };
                let has_effect = logged.marked.contains(partition);
                if logged.result().is_none_or(|result| result == Commit && !has_effect) {
                    return Err(format!("T8: the pending offset of {logged:?} is dropped"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// A record or a pending offset. It lies before its marker, so its transaction cannot be complete yet.
    fn follow_write(
        &mut self,
        history: &History,
        (partition, offset): Place<'_>,
        attempt: usize,
    ) -> Result<&mut super::Logged, String> {
        let producer = history.attempt(attempt).producer;
        let key = (partition.clone(), producer.id);
        let what = || format!("{partition} {offset}: transaction {attempt} of {producer:?}");
        if self.fences.get(&key).is_some_and(|fence| producer.epoch < *fence) {
            return Err(format!("T7: {} writes after its fence", what()));
        }
        if !self.added.contains(&(producer, partition.clone())) {
            return Err(format!("T5: {} writes before the partition is added", what()));
        }
        let at = self.latest[&producer.id];
        let logged = &mut self.logged[at];
        let will_end = logged.producer == producer
            && logged.partitions.contains(partition)
            && !logged.is_complete;
        if !will_end {
            return Err(format!("T4: {} writes, and no marker will follow: {logged:?}", what()));
        }
        if *logged.attempt.get_or_insert(attempt) != attempt
            || *self.placed.entry(attempt).or_insert(at) != at
        {
            return Err(format!("T3: {} writes into {logged:?}", what()));
        }
        self.open.entry(key).or_insert((at, offset));
        Ok(logged)
    }

    /// T8: a marker tells a decision, and ends only the transaction of that decision.
    fn follow_marker(&mut self, (partition, offset): Place<'_>, marker: Marker) -> Verdict {
        let Marker { producer_id: id, producer_epoch: epoch, result, .. } = marker;
        if !self.decisions.contains(&(Producer { id, epoch }, result)) {
            return Err(format!("T6: {partition} {offset}: {marker:?} was never decided"));
        }
        let key = (partition.clone(), id);
        let fence = self.fences.entry(key.clone()).or_insert(epoch);
        *fence = epoch.max(*fence);
        let ended = self.open.remove(&key).map(|(at, _)| at);
        let logged = &mut self.logged[ended.unwrap_or_else(|| self.latest[&id])];
        if logged.decision == Some((epoch, result)) {
            logged.marked.insert(partition.clone());
        } else if ended.is_some() {
            return Err(format!("T8: {partition} {offset}: {marker:?} ends {logged:?}"));
        }
        Ok(())
    }

    // ---- Brokers ----

    /// The value for a marker's record.
    pub(crate) fn value_of(&mut self, marker: Marker) -> u64 {
        self.markers.push(marker);
        FIRST_MARKER_VALUE + self.markers.len() as u64 - 1
    }

    /// T5: a leader has appended a batch, which may never be committed.
    pub(crate) fn check_appended(&mut self, producer: Producer, partition: TopicPartition) {
        let key = (producer, partition);
        if !self.added.contains(&key) {
            self.report(Err(format!("T5: {key:?} is appended before it is added")));
        }
    }

    /// T4: no replica's last stable offset passes an open transaction. X6: one that knows all that is committed lags no further.
    pub(crate) fn check_stable(
        &mut self,
        partition: &TopicPartition,
        offsets: LogOffsets,
        true_end: Offset,
    ) {
        let open = self.open.iter().filter(|((other, _), _)| other == partition);
        let due = open.map(|(_, (_, first))| *first).min().unwrap_or(true_end);
        let stable = offsets.last_stable();
        if stable > due {
            self.report(Err(format!("T4: {partition} is stable up to {stable}, not {due}")));
        } else if stable < due && offsets.high_watermark() == true_end {
            self.report(Err(format!("X6: {partition} is stable up to {stable}, not {due}")));
        }
    }

    // ---- Readers ----

    /// T1, T2: a reader of committed records keeps exactly those of committed transactions, and those outside transactions.
    pub(in crate::transactions) fn check_read(
        &mut self,
        history: &History,
        value: u64,
        is_kept: bool,
    ) {
        let attempt = history.attempt_of(value);
        let logged = attempt.and_then(|it| self.placed.get(&it)).map(|at| &self.logged[*at]);
        let is_committed =
            attempt.is_none() || logged.is_some_and(|it| it.result() == Some(Commit));
        if is_kept != is_committed {
            let invariant = if is_kept { "T2: a reader keeps" } else { "T1: a reader drops" };
            self.report(Err(format!("{invariant} {value} of {logged:?}")));
        }
    }
}

/// An offset has its attempt's number as metadata.
fn attempt_of(offset: &CommittedOffset) -> Result<usize, String> {
    offset.metadata.parse().map_err(|_| format!("G4: nobody sent {offset:?}"))
}
