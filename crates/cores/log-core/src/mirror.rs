//! What a mirror topic stores: the batches of another cluster, at the offsets that they have there (N1).
//!
//! The source has accepted these batches, so no rule about sequences, times, keys or sizes applies. Its gaps become holes, and its producer
//! ids are marked. Open and aborted transactions follow from the log, as on a follower.

use std::ops::Range;

use bytes::BytesMut;
use thalweg_invariants::{Mutant, mutant};
use thalweg_record::{
    BatchError, BatchHeader, ControlRecord, control_batch, stamp, stamp_create_time,
    stamp_producer, summarize, verify_crc,
};
use thalweg_types::{
    BATCH_BYTES_MAX, CoordinatorEpoch, LeaderEpoch, Marker, Offset, ProducerEpoch, ProducerId,
    Timestamp, TimestampType, TransactionProtocol, TransactionResult,
};

use crate::PartitionLog;
use crate::compaction::stored_records;

/// N5: both clusters count producer ids from 0. A new producer with the id of a mirrored one would have its batches taken for duplicates.
const MIRRORED_BIT: i64 = 1 << 52;

/// The most offsets that one hole covers.
const HOLE_OFFSETS_MAX: i64 = i32::MAX as i64;

/// Each of the largest holes takes a segment, and this many offsets take 8,192.
const GAP_OFFSETS_MAX: i64 = 1 << 44;

/// A batch of the source as it will be stored, except for its leader epoch.
#[derive(Debug, Clone)]
pub struct MirroredBatch {
    pub bytes: BytesMut,
    pub header: BatchHeader,
}

/// Why a batch is not appended to a mirror topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    /// N2.
    #[error("the log ends at {end}, not at {expected}")]
    End { expected: Offset, end: Offset },
    #[error("the source's batch at offset {base} overlaps this log, which ends at {end}")]
    Overlap { base: Offset, end: Offset },
    #[error("the source's next batch is at offset {base}, too far from this log's end {end}")]
    Gap { base: Offset, end: Offset },
    /// The producer's next marker would decide the transaction, whatever its true outcome was.
    #[error("a transaction is open since offset {first}, and the source no longer has its marker")]
    MarkerLost { first: Offset },
}

/// Whether the id is that of a producer of another cluster.
pub fn is_mirrored(id: ProducerId) -> bool {
    id.0 >= 0 && id.0 & MIRRORED_BIT != 0
}

/// The id that a producer has in the cluster where it wrote.
pub fn unmarked(id: ProducerId) -> ProducerId {
    if is_mirrored(id) { ProducerId(id.0 & !MIRRORED_BIT) } else { id }
}

impl MirroredBatch {
    /// Checks that readers can read `batch`, whose header is `header`, and marks its producer id.
    pub fn new(header: &BatchHeader, batch: &[u8]) -> Result<Self, BatchError> {
        if batch.len() > BATCH_BYTES_MAX {
            return Err(BatchError::TooLarge { bytes: batch.len(), bytes_max: BATCH_BYTES_MAX });
        }
        verify_crc(batch, header)?;
        check_producer(header)?;
        let mut bytes = if header.is_empty() {
            let empty = if header.has_producer() { header.emptied() } else { header.to_hole() };
            BytesMut::from(&empty.to_bytes()[..])
        } else {
            ControlRecord::parse(header, batch)?;
            let (newest, mut bytes) = (newest_timestamp(header, batch)?, BytesMut::from(batch));
            // Retention and look-ups go by the header, which some producers leave wrong.
            if header.attributes.timestamp_type() == TimestampType::CreateTime {
                stamp_create_time(&mut bytes, newest);
            }
            bytes
        };
        if header.has_producer() && !mutant!(Mutant::M88) {
            let id = ProducerId(header.producer_id.0 | MIRRORED_BIT);
            stamp_producer(&mut bytes, id, header.producer_epoch, header.base_sequence);
        }
        Ok(Self { header: BatchHeader::parse(&bytes)?, bytes })
    }

    fn hole(offsets: Range<Offset>) -> Option<Self> {
        let header = BatchHeader::hole(offsets, LeaderEpoch::NONE)?;
        Some(Self { bytes: BytesMut::from(&header.to_bytes()[..]), header })
    }

    /// Like an operator's, this marker has no coordinator epoch.
    fn abort(
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        at: Offset,
        now: Timestamp,
    ) -> Option<Self> {
        let marker = Marker {
            producer_id,
            producer_epoch,
            coordinator_epoch: CoordinatorEpoch::NONE,
            result: TransactionResult::Abort,
            protocol: TransactionProtocol::V1,
        };
        let mut bytes = control_batch(&marker, now);
        stamp(&mut bytes, at, LeaderEpoch::NONE);
        Some(Self { header: BatchHeader::parse(&bytes).ok()?, bytes })
    }
}

impl PartitionLog {
    /// The batches that lead up to `batch`, if the log ends at `expected_end`. The source's log begins at `source_start`.
    ///
    /// If the source has deleted records that this log lacks, the markers of the open transactions may be among them. Their records are
    /// deleted there too, so they are aborted here, at offsets that the log start is about to pass.
    pub fn decide_mirrored(
        &self,
        batch: &BatchHeader,
        expected_end: Offset,
        source_start: Offset,
        now: Timestamp,
    ) -> Result<Vec<MirroredBatch>, MirrorError> {
        let (base, end) = (batch.base_offset, self.offsets().log_end());
        if end != expected_end {
            return Err(MirrorError::End { expected: expected_end, end });
        } else if base < end {
            return Err(MirrorError::Overlap { base, end });
        } else if base.records_since(end) > GAP_OFFSETS_MAX {
            return Err(MirrorError::Gap { base, end });
        }
        let (producers, mut next, mut leading) = (self.producers(), end, Vec::new());
        if source_start > end && (base > end || batch.is_hole()) {
            for (id, open) in producers.open_transactions() {
                let abort = producers.get(id).filter(|_| next < base.min(source_start));
                let abort =
                    abort.and_then(|state| MirroredBatch::abort(id, state.epoch, next, now));
                leading.push(abort.ok_or(MirrorError::MarkerLost { first: open.first_offset })?);
                next.0 += 1;
            }
        } else if batch.attributes.is_control()
            && batch.is_empty()
            && let Some(open) = producers.get(batch.producer_id).and_then(|state| state.open)
            && !mutant!(Mutant::M94)
        {
            return Err(MirrorError::MarkerLost { first: open.first_offset });
        }
        let starts = (next.0..base.0).step_by(HOLE_OFFSETS_MAX as usize);
        let end_of = |start: i64| Offset(start.saturating_add(HOLE_OFFSETS_MAX)).min(base);
        leading
            .extend(starts.filter_map(|start| MirroredBatch::hole(Offset(start)..end_of(start))));
        Ok(leading)
    }

    /// Whether a producer of the source has a transaction open. After a promotion, no marker will come for it.
    pub fn has_mirrored_transaction(&self) -> bool {
        self.producers().open_transactions().any(|(id, _)| is_mirrored(id))
    }
}

fn check_producer(header: &BatchHeader) -> Result<(), BatchError> {
    let BatchHeader { producer_id, producer_epoch, base_sequence, attributes, .. } = *header;
    let rule = if producer_id < ProducerId::NONE {
        "a producer id may not be below -1"
    } else if header.has_producer() && (producer_epoch.0 < 0 || base_sequence.0 < -1) {
        "a producer id needs an epoch, and no sequence is below -1"
    } else if !header.has_producer() && attributes.is_transactional() && !header.is_empty() {
        "a transactional batch needs a producer id"
    } else {
        return Ok(());
    };
    Err(BatchError::Producer {
        producer_id: producer_id.0,
        producer_epoch: producer_epoch.0,
        base_sequence: base_sequence.0,
        rule,
    })
}

/// Reads every record. The fast walk expects consecutive offsets, which a compacted batch lacks.
fn newest_timestamp(header: &BatchHeader, batch: &[u8]) -> Result<Timestamp, BatchError> {
    if header.record_count > header.last_offset_delta {
        return Ok(summarize(batch, header)?.max_timestamp);
    }
    let records = stored_records(batch)?;
    records.iter().try_fold(Timestamp::NONE, |newest, record| Ok(newest.max(record?.timestamp)))
}

#[cfg(test)]
mod tests;
