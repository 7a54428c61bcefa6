//! What a log has at one offset, reduced to what two clusters must agree on.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::ops::Range;

use thalweg_log_core::compaction::stored_records;
use thalweg_log_core::unmarked;
use thalweg_record::{BatchError, ControlRecord};
use thalweg_types::{Offset, ProducerId, Timestamp, TimestampType, TransactionResult};

use crate::follow::whole_batches;
use crate::way_back::is_filler;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    pub offset: Offset,
    pub(crate) kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Record {
        /// A hash of the key.
        key: u64,
        /// A hash of the value and the headers.
        rest: u64,
        is_tombstone: bool,
        /// `None` if a broker has set it, which it does anew on the way back.
        time: Option<Timestamp>,
        /// The producer, if a marker decides the record.
        transaction: Option<ProducerId>,
    },
    Marker {
        producer: ProducerId,
        result: TransactionResult,
        time: Timestamp,
    },
    /// A marker that the way back has written in place of something that no reader sees.
    Filler,
}

/// The entries of `batches` within `offsets`, and the offset after the last whole batch.
pub fn entries(
    batches: &[u8],
    offsets: Range<Offset>,
) -> Result<(Vec<Entry>, Option<Offset>), BatchError> {
    let (mut entries, mut reach, mut rest) = (Vec::new(), None, batches);
    for header in whole_batches(batches) {
        let header = header?;
        let (batch, after) = rest.split_at(header.size_bytes());
        (rest, reach) = (after, Some(header.next_offset()));
        if header.is_empty() || header.base_offset >= offsets.end {
            continue;
        }
        if let Some(ControlRecord { result, .. }) = ControlRecord::parse(&header, batch)? {
            let kind = match header.producer_id {
                producer if is_filler(unmarked(producer)) => Kind::Filler,
                producer => Kind::Marker { producer, result, time: header.max_timestamp },
            };
            entries.push(Entry { offset: header.base_offset, kind });
            continue;
        }
        let is_producers = header.attributes.timestamp_type() == TimestampType::CreateTime;
        for record in &stored_records(batch)? {
            let record = record?;
            let kind = Kind::Record {
                key: hash(record.key),
                rest: hash((record.value, record.headers.encoded())),
                is_tombstone: record.value.is_none(),
                time: is_producers.then_some(record.timestamp),
                transaction: header.attributes.is_transactional().then_some(header.producer_id),
            };
            entries.push(Entry { offset: record.offset, kind });
        }
    }
    entries.retain(|entry| offsets.contains(&entry.offset));
    Ok((entries, reach))
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
