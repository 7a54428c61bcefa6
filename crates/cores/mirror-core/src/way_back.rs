//! The requests that give an unchanged Kafka the same committed records at the same offsets (N8).
//!
//! Kafka accepts neither a given offset nor a gap. But a marker takes one offset and no consumer sees it, so markers fill every offset that
//! has no committed record here.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::BytesMut;
use thalweg_log_core::compaction::stored_records;
use thalweg_record::{BatchBuilder, BatchError, Batches, Record};
use thalweg_types::{CompressionType, Offset, ProducerId, Sequence};

use crate::{Bounds, Halt};

/// The most markers for one partition in one request. Each has a producer id of its own, because Kafka answers by producer id.
pub const FILLERS_MAX: i64 = 1_000;

/// Far above the ids that Kafka gives out, and below the bit of mirrored ones.
const FIRST_FILLER: i64 = 1 << 51;

/// What a record's lengths and deltas take at most.
const RECORD_OVERHEAD_BYTES: usize = 36;

/// Larger batches gain nothing.
const BATCH_BYTES_MAX: usize = 512 * 1024;

/// One request for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// This many markers. They may take several requests.
    Fill(i64),
    /// A batch without a producer, and its number of records.
    Produce(BytesMut, i32),
}

/// The sequence numbers of one partition at Kafka.
///
/// After a lost answer the same number is used again if the log has not grown. Kafka then refuses one of the two batches, should the first
/// still arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sequences {
    pub producer: ProducerId,
    pub next: Sequence,
    /// Kafka's log end, for which `next` holds.
    pub end: Offset,
}

pub fn filler_producer(index: i64) -> ProducerId {
    ProducerId(FIRST_FILLER + index)
}

pub fn is_filler(producer: ProducerId) -> bool {
    (FIRST_FILLER..FIRST_FILLER + FILLERS_MAX).contains(&producer.0)
}

/// Kafka's bounds must have been read first.
pub fn check_not_overtaken(ours: Bounds, theirs: Bounds) -> Result<(), Halt> {
    if theirs.end <= ours.end {
        return Ok(());
    }
    Err(Halt::diverged(format!(
        "it ends at offset {} at the source, but at {} here, so something else has written there",
        theirs.end, ours.end
    )))
}

/// The steps that write `offsets`, of which `committed` has all committed records. Kafka's topic takes batches of `message_bytes_max`.
pub fn steps(
    committed: &[u8],
    offsets: Range<Offset>,
    message_bytes_max: usize,
) -> Result<VecDeque<Step>, BatchError> {
    let mut plan = Plan::new(offsets.start, message_bytes_max);
    each_record(committed, |record, codec| {
        if offsets.contains(&record.offset) {
            plan.fill_to(record.offset)?;
            plan.push(record, codec)?;
        }
        Ok(())
    })?;
    plan.fill_to(offsets.end)?;
    plan.close()?;
    Ok(plan.steps)
}

/// Batches without a producer that have the wanted records of `batches`, and no gaps.
pub(crate) fn repacked(
    batches: &[u8],
    is_wanted: impl Fn(Offset) -> bool,
    message_bytes_max: usize,
) -> Result<Vec<BytesMut>, BatchError> {
    let mut plan = Plan::new(Offset::ZERO, message_bytes_max);
    each_record(
        batches,
        |record, codec| if is_wanted(record.offset) { plan.push(record, codec) } else { Ok(()) },
    )?;
    plan.close()?;
    let batch = |step| if let Step::Produce(batch, _) = step { Some(batch) } else { None };
    Ok(plan.steps.into_iter().filter_map(batch).collect())
}

fn each_record(
    batches: &[u8],
    mut take: impl FnMut(Record<'_>, CompressionType) -> Result<(), BatchError>,
) -> Result<(), BatchError> {
    for batch in Batches::new(batches) {
        let (header, batch) = batch?;
        if header.is_empty() || header.attributes.is_control() {
            continue;
        }
        let codec = header
            .attributes
            .compression()
            .ok_or_else(|| BatchError::Codec(header.attributes.codec()))?;
        for record in &stored_records(batch)? {
            take(record?, codec)?;
        }
    }
    Ok(())
}

/// Records with consecutive offsets are joined into large batches, because each batch costs a round trip.
struct Plan {
    steps: VecDeque<Step>,
    open: Option<(CompressionType, BatchBuilder)>,
    end: Offset,
    bytes_max: usize,
}

impl Plan {
    fn new(end: Offset, message_bytes_max: usize) -> Self {
        // Compression can make a batch a little larger.
        let bytes_max = BATCH_BYTES_MAX.min(message_bytes_max / 2);
        Self { steps: VecDeque::new(), open: None, end, bytes_max }
    }

    fn push(&mut self, record: Record<'_>, codec: CompressionType) -> Result<(), BatchError> {
        let parts = [record.key, record.value, Some(record.headers.encoded())];
        let bytes =
            RECORD_OVERHEAD_BYTES + parts.iter().flatten().map(|it| it.len()).sum::<usize>();
        let fits = |(its, open): &(_, BatchBuilder)| {
            *its == codec && open.size_estimate() + bytes <= self.bytes_max
        };
        if !self.open.as_ref().is_some_and(fits) {
            self.close()?;
        }
        let (_, open) = self.open.get_or_insert_with(|| (codec, BatchBuilder::new(codec)));
        open.push(record.timestamp, record.key, record.value, &Vec::from_iter(record.headers))?;
        self.end.0 += 1;
        Ok(())
    }

    fn fill_to(&mut self, offset: Offset) -> Result<(), BatchError> {
        if offset > self.end {
            self.close()?;
            self.steps.push_back(Step::Fill(offset.records_since(self.end)));
            self.end = offset;
        }
        Ok(())
    }

    fn close(&mut self) -> Result<(), BatchError> {
        if let Some((_, open)) = self.open.take() {
            let count = open.record_count();
            self.steps.push_back(Step::Produce(open.finish()?, count));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_log::{data, joined, transactional};

    /// Markers count as negative.
    fn shape(committed: &[u8], offsets: Range<i64>, message_bytes_max: usize) -> Vec<i64> {
        let steps = steps(committed, Offset(offsets.start)..Offset(offsets.end), message_bytes_max);
        let count = |step| match step {
            Step::Fill(count) => -count,
            Step::Produce(batch, count) => {
                let produced = thalweg_record::check_produced(&batch, &Default::default()).unwrap();
                assert_eq!(
                    (produced.header.record_count, produced.header.attributes.0),
                    (count, 0)
                );
                count.into()
            }
        };
        steps.unwrap().into_iter().map(count).collect()
    }

    #[test]
    fn markers_fill_exactly_the_offsets_without_a_committed_record() {
        let log = joined([&data(0, &["a", "b"]), &transactional(2, 7, &["c"]), &data(6, &["d"])]);
        assert_eq!(shape(&log, 1..9, 1 << 20), [2, -3, 1, -2]);
        assert_eq!(shape(&[], 4..6, 1 << 20), [-2]);
    }

    #[test]
    fn batches_are_split_for_a_topic_with_a_small_limit() {
        assert_eq!(shape(&data(0, &["a", "b", "c"]), 0..3, 100), [1, 1, 1]);
    }
}
