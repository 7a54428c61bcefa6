//! R16.1: keeps a producer's batches in order while the log does not know the producer.
//!
//! The log may have forgotten the producer, which then goes on at any sequence. Or the producer's first batch has failed, here or at another
//! node, and this is one that was in flight behind it. The batch does not tell which. But a client sends its oldest batch again first:
//!
//! ```text
//!  forgotten:  7 refused ─► 7 again: appended ─► 8
//!  overtaking: 0 fails elsewhere, 1 refused ─► 0 again: appended ─► 1
//!  given up:   0 fails for good, 1 refused ─► 1 again: appended
//! ```
//!
//! So such a batch is refused once, and appended when it comes again. No producer waits for longer than one retry.

use std::collections::BTreeSet;

use thalweg_record::BatchHeader;
use thalweg_types::{Offset, ProducerEpoch, ProducerId, Sequence, TopicIdPartition};

use super::Partition;
use crate::error::AppendError;

/// A broker remembers between this many refusals and twice as many, in about 5 MB. A batch that was forgotten is refused once more.
const REFUSALS_KEPT_MIN: usize = 32_768;

/// Ends with the base sequence as a plain number, so that a producer's batches are adjacent and in order.
type BatchId = (TopicIdPartition, ProducerId, ProducerEpoch, i32);

/// The batches that were refused once, in all partitions of a broker.
#[derive(Debug, Default)]
pub(super) struct RefusedBatches {
    newer: BTreeSet<BatchId>,
    older: BTreeSet<BatchId>,
}

impl Partition {
    /// Refuses a batch that may have overtaken its producer's first one. Call it under the partition's lock.
    pub(super) fn admit_sequence(&self, header: &BatchHeader) -> Result<(), AppendError> {
        let (producer_id, sequence) = (header.producer_id, header.base_sequence);
        if !has_sequence(header) || sequence == Sequence::ZERO {
            return Ok(());
        }
        // In all other cases, the log knows which sequence is due.
        let may_start_anywhere = self.log.inspect(|log| {
            let known = log.producers().get(producer_id);
            log.offsets().log_end() > Offset::ZERO
                && known.is_none_or(|it| it.batches.is_empty() && it.epoch == header.producer_epoch)
        });
        if may_start_anywhere && !self.hub.refused_batches.lock().is_repeat(self.batch_id(header)) {
            return Err(AppendError::MayOvertake { producer_id, sequence });
        }
        Ok(())
    }

    /// The batch was refused for any cause. The producer may send the later ones behind it again, so their return proves nothing.
    pub(crate) fn handle_refusal(&self, header: &BatchHeader) {
        if has_sequence(header) {
            self.hub.refused_batches.lock().forget_after(self.batch_id(header));
        }
    }

    fn batch_id(&self, header: &BatchHeader) -> BatchId {
        (self.id, header.producer_id, header.producer_epoch, header.base_sequence.0)
    }
}

impl RefusedBatches {
    /// Whether the batch was refused before. If not, it counts as refused from now on.
    fn is_repeat(&mut self, batch: BatchId) -> bool {
        if self.newer.contains(&batch) || self.older.contains(&batch) {
            return true;
        }
        if self.newer.len() >= REFUSALS_KEPT_MIN {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(batch);
        false
    }

    fn forget_after(&mut self, batch: BatchId) {
        let last = (batch.0, batch.1, batch.2, i32::MAX);
        for refused in [&mut self.newer, &mut self.older] {
            refused.extract_if(batch..=last, |it| *it != batch).for_each(drop);
        }
    }
}

/// The log refuses a negative epoch or sequence for good.
fn has_sequence(header: &BatchHeader) -> bool {
    header.has_producer()
        && header.request_id().is_none()
        && header.producer_epoch.0 >= 0
        && header.base_sequence.0 >= 0
}

#[cfg(test)]
mod tests {
    use thalweg_types::{Acks, ErrorCode};

    use super::*;
    use crate::fixture::{Fixture, batch, checked, idempotent_batch};

    const REFUSED: Result<i64, ErrorCode> = Err(ErrorCode::NotEnoughReplicas);

    /// With one record that has no producer.
    fn written(fixture: &Fixture) -> std::sync::Arc<Partition> {
        let (partition, batch) = (fixture.leading(), batch(1));
        let produced = checked(&batch);
        partition.append(batch, &produced, Acks::Leader, None, None).unwrap();
        partition
    }

    /// Returns the offset of the batch's only record.
    fn send(partition: &Partition, producer: i64, sequence: i32) -> Result<i64, ErrorCode> {
        let batch = idempotent_batch(producer, sequence, 1);
        let produced = checked(&batch);
        let pending = partition.append(batch, &produced, Acks::Leader, None, None);
        pending.map(|it| it.appended.base_offset.0).map_err(|error| error.code())
    }

    #[test]
    fn batches_in_flight_wait_for_a_first_one_that_this_broker_has_never_seen() {
        let fixture = Fixture::stepped();
        let partition = written(&fixture);
        let answers = [1, 2, 0, 1, 2].map(|sequence| send(&partition, 7, sequence));
        assert_eq!(answers, [REFUSED, REFUSED, Ok(1), Ok(2), Ok(3)]);
    }

    #[test]
    fn a_producer_that_was_forgotten_or_gave_a_batch_up_goes_on_after_one_retry() {
        let fixture = Fixture::stepped();
        let partition = written(&fixture);
        let answers = [40, 41, 40, 41, 42].map(|sequence| send(&partition, 7, sequence));
        assert_eq!(answers, [REFUSED, REFUSED, Ok(1), Ok(2), Ok(3)]);
        let answers = [40, 41, 41].map(|sequence| send(&partition, 8, sequence));
        assert_eq!(answers, [REFUSED, REFUSED, Ok(4)]);
    }

    #[test]
    fn a_batch_is_refused_again_if_an_earlier_one_has_failed_again() {
        let fixture = Fixture::stepped();
        let partition = written(&fixture);
        assert_eq!([7, 8].map(|producer| send(&partition, producer, 1)), [REFUSED; 2]);
        partition.handle_refusal(&checked(&idempotent_batch(7, 0, 1)).header);
        assert_eq!([7, 8].map(|producer| send(&partition, producer, 1)), [REFUSED, Ok(1)]);
    }

    #[test]
    fn only_the_latest_refusals_are_remembered() {
        let (id, mut refused) = (Fixture::stepped().partition().id, RefusedBatches::default());
        let batch = |number: usize| (id, ProducerId(number as i64), ProducerEpoch(0), 1);
        assert!((0..=2 * REFUSALS_KEPT_MIN).all(|number| !refused.is_repeat(batch(number))));
        assert!(refused.is_repeat(batch(REFUSALS_KEPT_MIN)) && !refused.is_repeat(batch(0)));
    }
}
