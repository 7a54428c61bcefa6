//! Control batches: the markers that end transactions (KIP-98).
//!
//! A control batch has its producer's id and epoch, no sequence, and one uncompressed record:
//!
//! ```text
//! key     version 2 = 0 | type 2: 0 abort, 1 commit
//! value   version 2 = 0 | coordinator epoch 4
//! ```

use bytes::BytesMut;
use thalweg_types::{
    CompressionType, CoordinatorEpoch, Marker, Sequence, Timestamp, TransactionResult,
};

use crate::builder::BatchBuilder;
use crate::compression::DecompressLimits;
use crate::error::BatchError;
use crate::header::BatchHeader;
use crate::records::records;

/// The part of a marker that is not in the header of its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ControlRecord {
    pub result: TransactionResult,
    pub coordinator_epoch: CoordinatorEpoch,
}

impl ControlRecord {
    /// The record of a whole batch. `None` for a batch of data, and for a marker that compaction has emptied. The CRC is not checked.
    pub fn parse(header: &BatchHeader, batch: &[u8]) -> Result<Option<Self>, BatchError> {
        if !header.attributes.is_control() || header.is_empty() {
            return Ok(None);
        }
        let malformed = BatchError::ControlRecord;
        if header.last_offset_delta != 0 || !header.has_producer() {
            return Err(malformed("it needs one offset and a producer id"));
        }
        let records = records(batch, &DecompressLimits::default())?;
        let record = records.iter().next().ok_or(BatchError::Empty)??;
        // Later versions may only add fields.
        let result = match record.key {
            Some([0..=0x7f, _, 0, 0, ..]) => TransactionResult::Abort,
            Some([0..=0x7f, _, 0, 1, ..]) => TransactionResult::Commit,
            _ => return Err(malformed("its key is neither an abort nor a commit")),
        };
        let Some(&[0..=0x7f, _, a, b, c, d, ..]) = record.value else {
            return Err(malformed("its value has no coordinator epoch"));
        };
        let coordinator_epoch = CoordinatorEpoch(i32::from_be_bytes([a, b, c, d]));
        Ok(Some(Self { result, coordinator_epoch }))
    }
}

impl From<&Marker> for ControlRecord {
    fn from(marker: &Marker) -> Self {
        Self { result: marker.result, coordinator_epoch: marker.coordinator_epoch }
    }
}

/// The control batch of a marker, with base offset 0 and no leader epoch. The log [stamps](crate::stamp) it.
pub fn control_batch(marker: &Marker, timestamp: Timestamp) -> BytesMut {
    let key = [0, 0, 0, u8::from(marker.result == TransactionResult::Commit)];
    let [a, b, c, d] = marker.coordinator_epoch.0.to_be_bytes();
    let mut builder = BatchBuilder::new(CompressionType::None)
        .producer(marker.producer_id, marker.producer_epoch, Sequence::NONE)
        .control();
    builder
        .push(timestamp, Some(&key), Some(&[0, 0, a, b, c, d]), &[])
        .and_then(|()| builder.finish())
        .expect("one small record fits into a batch")
}

#[cfg(test)]
mod tests {
    use thalweg_types::{ProducerEpoch, ProducerId, TransactionProtocol};

    use super::*;

    fn parse(batch: &[u8]) -> Result<Option<ControlRecord>, BatchError> {
        ControlRecord::parse(&BatchHeader::parse(batch)?, batch)
    }

    #[test]
    fn both_results_are_read_back_and_an_emptied_marker_has_no_record() {
        for result in [TransactionResult::Abort, TransactionResult::Commit] {
            let marker = Marker {
                producer_id: ProducerId(7),
                producer_epoch: ProducerEpoch(3),
                coordinator_epoch: CoordinatorEpoch(0x0102_0304),
                result,
                protocol: TransactionProtocol::V2,
            };
            let batch = control_batch(&marker, Timestamp(5));
            assert_eq!(parse(&batch), Ok(Some(ControlRecord::from(&marker))));
            let emptied = BatchHeader::parse(&batch).unwrap().emptied();
            assert!(emptied.attributes.is_control());
            assert_eq!(parse(&emptied.to_bytes()), Ok(None));
        }
    }

    #[test]
    fn a_control_batch_that_is_no_marker_is_refused() {
        let build = |id, key: &[u8], value: Option<&[u8]>, count| {
            let mut builder = BatchBuilder::new(CompressionType::None)
                .producer(ProducerId(id), ProducerEpoch(0), Sequence::NONE)
                .control();
            (0..count).for_each(|_| builder.push(Timestamp(1), Some(key), value, &[]).unwrap());
            parse(&builder.finish().unwrap())
        };
        assert!(matches!(build(1, &[0, 1, 0, 1, 9], Some(&[0; 8]), 1), Ok(Some(_))));
        for refused in [
            build(-1, &[0; 4], Some(&[0; 6]), 1),
            build(1, &[0; 4], Some(&[0; 6]), 2),
            build(1, &[0; 3], Some(&[0; 6]), 1),
            build(1, &[0, 0, 0, 2], Some(&[0; 6]), 1),
            build(1, &[0xff, 0xff, 0, 0], Some(&[0; 6]), 1),
            build(1, &[0; 4], Some(&[0; 5]), 1),
            build(1, &[0; 4], None, 1),
        ] {
            assert!(matches!(refused, Err(BatchError::ControlRecord(_))), "{refused:?}");
        }
    }
}
