//! The records that a ShareFetch has acquired. Its batches may also hold records that belong to other members.

use thalweg_kafka_codec::messages::share_fetch::{AcquiredRecords, PartitionData};
use thalweg_record::{BatchError, Batches, DecompressLimits, RecordsCursor, verify_crc};
use thalweg_types::TopicPartition;

use crate::Record;

/// In the order of their offsets.
pub(super) fn records(
    partition: &TopicPartition,
    fetched: &PartitionData,
) -> Result<Vec<Record>, BatchError> {
    let mut records = Vec::new();
    let mut ranges = fetched.acquired_records.iter().peekable();
    for piece in &fetched.records {
        for batch in Batches::new(piece) {
            let (header, bytes) = match batch {
                Err(BatchError::Truncated { .. }) => break,
                batch => batch?,
            };
            verify_crc(bytes, &header)?;
            if header.attributes.is_control() {
                continue;
            }
            let mut cursor =
                RecordsCursor::open(&piece.slice_ref(bytes), &DecompressLimits::default())?;
            while let Some((header, buffer, record)) = cursor.read()? {
                while ranges.next_if(|range| range.last_offset < record.offset.0).is_some() {}
                if let Some(range) =
                    ranges.peek().filter(|range| range.first_offset <= record.offset.0)
                {
                    let delivery_count = u16::try_from(range.delivery_count).ok();
                    records.push(Record {
                        delivery_count,
                        ..Record::sliced(partition.clone(), header, buffer, &record)
                    });
                }
            }
        }
    }
    Ok(records)
}

/// First and last offset of each acquired stretch without a record: markers, and records that compaction has removed.
pub(super) fn gaps(
    ranges: &[AcquiredRecords],
    offsets: impl Iterator<Item = i64>,
) -> Vec<(i64, i64)> {
    let (mut gaps, mut offsets) = (Vec::new(), offsets.peekable());
    for range in ranges {
        let mut next = range.first_offset;
        while let Some(offset) = offsets.next_if(|offset| *offset <= range.last_offset) {
            gaps.extend((next < offset).then(|| (next, offset - 1)));
            next = offset.saturating_add(1);
        }
        gaps.extend((next <= range.last_offset).then_some((next, range.last_offset)));
    }
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_the_acquired_offsets_without_a_record() {
        let range = |(first_offset, last_offset)| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count: 1,
        };
        let ranges = [(0, 5), (8, 9), (10, 11)].map(range);
        assert_eq!(gaps(&ranges, [1, 2, 4, 10, 11].into_iter()), [(0, 0), (3, 3), (5, 5), (8, 9)]);
    }
}
