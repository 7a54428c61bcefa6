//! Writes stored records as the field `records` of `FetchedPartition` and `ReadResponse`, in one pass and into one buffer.
//!
//! The bytes are exactly those of the generated encoder, which the tests and the fuzzer check.

use std::collections::VecDeque;
use std::sync::LazyLock;

use bytes::Bytes;
use prost::encoding::{WireType, encode_varint, encoded_len_varint};
use thalweg_env::simulation;
use thalweg_record::{BatchError, BatchHeader, Batches, DecompressLimits, Record, RecordsCursor};
use thalweg_rpc::Error;
use thalweg_types::{CompressionType, ErrorCode, LeaderEpoch, Offset, PartitionIndex};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::matching::{Matching, Scanned, Verdict};
use super::{Hidden, RECORD_OVERHEAD_BYTES, is_heavy, undecodable};
use crate::convert;
use crate::shared::processors;

// Field numbers of `FetchedPartition`, `Record` and `Header`. All are below 16, so each tag takes one byte.
const RECORDS: u8 = 8;
const OFFSET: u8 = 1;
const TIMESTAMP: u8 = 2;
const TIMESTAMP_TYPE: u8 = 3;
const KEY: u8 = 4;
const VALUE: u8 = 5;
const HEADERS: u8 = 6;
const LEADER_EPOCH: u8 = 7;
const PARTITION: u8 = 8;
const HEADER_KEY: u8 = 1;
const HEADER_VALUE: u8 = 2;

/// More threads would not be faster, and each holds a decompressed batch that no budget has counted yet.
static HEAVY_WORK: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(2 * processors()));

/// The batches of one fetch of one partition. It holds at most one of them decompressed.
pub(crate) struct Transcoder {
    /// Each is one or more whole batches.
    runs: VecDeque<Bytes>,
    open: Option<RecordsCursor>,
    hidden: Hidden,
    partition: PartitionIndex,
    is_heavy: bool,
    /// Was found by a look at the next record, and is reported when that is taken.
    failure: Option<BatchError>,
    /// The last record that the filter has let through. It is not asked again.
    matched: Offset,
    /// Everything before it has been taken, or is hidden, or does not match.
    pub(crate) next_offset: Offset,
    /// Of the batch that has the offset before that.
    pub(crate) epoch: LeaderEpoch,
    /// The records from here on are left out.
    pub(crate) end_offset: Offset,
    pub(crate) matching: Option<Matching>,
    pub(crate) scanned: Scanned,
}

/// Of the records that are taken at once.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) bytes: usize,
    /// The first record may take so many instead.
    pub(crate) first_bytes: usize,
    pub(crate) count: usize,
}

/// Some records, ready to be sent.
#[derive(Debug, Default)]
pub(crate) struct Transcoded {
    pub(crate) encoded: Vec<u8>,
    pub(crate) offsets: Vec<i64>,
    /// Their size as budgets and credit count it.
    pub(crate) bytes: usize,
    /// What follows them cannot be read.
    pub(crate) error: Option<Error>,
}

impl Transcoder {
    pub(crate) fn new(
        mut runs: Vec<Bytes>,
        hidden: Hidden,
        partition: PartitionIndex,
        from: Offset,
    ) -> Self {
        runs.retain(|run| !run.is_empty());
        let (is_heavy, runs) = (is_heavy(&runs), runs.into());
        Self {
            is_heavy,
            runs,
            open: None,
            hidden,
            partition,
            failure: None,
            matched: Offset::NONE,
            next_offset: from,
            epoch: LeaderEpoch::NONE,
            end_offset: Offset::MAX,
            matching: None,
            scanned: Scanned::default(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty() && self.open.is_none() && self.failure.is_none()
    }

    /// The next records. A filter may run out of time before it has found one.
    pub(crate) async fn take(&mut self, limits: Limits) -> Transcoded {
        let taken = self.work(move |it| it.take_here(limits)).await;
        taken.unwrap_or_else(|| Transcoded {
            error: Some(ErrorCode::UnknownServerError.into()),
            ..Transcoded::default()
        })
    }

    /// The size of the next record, as budgets count it. 0 if there is none, or if taking it will fail.
    pub(crate) async fn next_bytes(&mut self) -> usize {
        // The record is nearly always in a batch that is open already, and then this is little work.
        let bytes = match self.open {
            Some(_) if self.matching.is_none() => Some(self.next_bytes_here()),
            _ => self.work(Self::next_bytes_here).await,
        };
        bytes.unwrap_or(0)
    }

    /// The size of the batch that it holds decompressed.
    pub(crate) fn inflated_bytes(&self) -> usize {
        let is_compressed = |open: &&RecordsCursor| {
            open.header().attributes.compression() != Some(CompressionType::None)
        };
        self.open.as_ref().filter(is_compressed).map_or(0, RecordsCursor::size_bytes)
    }

    /// Whether its work waits for a thread.
    pub(crate) fn is_heavy(&self) -> bool {
        self.is_heavy || self.matching.is_some()
    }

    /// `None` after a panic.
    async fn work<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Self) -> T + Send + 'static,
    ) -> Option<T> {
        if !self.is_heavy() || simulation::is_on() {
            return Some(work(self));
        }
        let turn = HEAVY_WORK.acquire().await;
        let empty = Self::new(Vec::new(), Hidden::default(), self.partition, self.next_offset);
        let mut moved = std::mem::replace(self, empty);
        let done = tokio::task::spawn_blocking(move || (work(&mut moved), moved, turn));
        let (result, moved, _) = done.await.ok()?;
        *self = moved;
        Some(result)
    }

    fn next_bytes_here(&mut self) -> usize {
        if self.failure.is_some() {
            return 0;
        }
        let mut bytes = 0;
        let found = self.read_while(|record, _| {
            bytes = charged_bytes(record);
            false
        });
        self.failure = found.err();
        bytes
    }

    /// Like [`take`](Self::take), on this thread.
    pub(crate) fn take_here(&mut self, limits: Limits) -> Transcoded {
        let open_bytes = self.open.as_ref().map_or(0, RecordsCursor::size_bytes);
        let stored_bytes = open_bytes + self.runs.iter().map(Bytes::len).sum::<usize>();
        // Whole offsets and timestamps take more room than the deltas in a batch.
        let likely_bytes = limits.bytes.min(stored_bytes + stored_bytes / 4);
        let capacity = if self.matching.is_some() { 0 } else { likely_bytes };
        let mut taken = Transcoded { encoded: Vec::with_capacity(capacity), ..Default::default() };
        let filled = self.failure.take().map_or(Ok(()), Err);
        if let Err(error) = filled.and_then(|()| self.fill(&mut taken, limits)) {
            taken.error = Some(undecodable(self.next_offset, &error));
            self.runs.clear();
        }
        taken
    }

    fn fill(&mut self, taken: &mut Transcoded, limits: Limits) -> Result<(), BatchError> {
        let partition = self.partition.0.into();
        let (decoding, mut decoded) =
            (self.matching.clone().filter(|it| it.purpose == super::Purpose::Showing), Vec::new());
        let filled = self.read_while(|record, header| {
            let mut bytes = taken.bytes + charged_bytes(record);
            let bytes_max = if taken.bytes == 0 { limits.first_bytes } else { limits.bytes };
            if bytes > bytes_max || taken.offsets.len() >= limits.count {
                return false;
            }
            if let Some(matching) = &decoding {
                let parts = matching.decode(record);
                bytes += parts.iter().flatten().flatten().map(|it| it.json.len()).sum::<usize>();
                decoded.push(parts);
            }
            let timestamp_type = convert::timestamp_type(header.attributes.timestamp_type()) as i64;
            let leader_epoch = header.leader_epoch.0.into();
            let fields = Fields { record, timestamp_type, leader_epoch, partition };
            taken.encoded.message(RECORDS, &fields);
            taken.offsets.push(record.offset.0);
            taken.bytes = bytes;
            true
        });
        self.scanned.decoded = decoded;
        filled
    }

    /// Offers the reader's next records to `take`, and stops before the first that it declines.
    #[inline]
    fn read_while(
        &mut self,
        mut take: impl FnMut(&Record<'_>, &BatchHeader) -> bool,
    ) -> Result<(), BatchError> {
        let began = self.matching.as_ref().map(|_| Instant::now());
        let first_offset = self.next_offset;
        while let Some(mut cursor) = self.next_visible()? {
            let (header, mut is_at_end) = (*cursor.header(), false);
            cursor.read_while(|record| {
                if record.offset < self.next_offset {
                    return true;
                }
                is_at_end = record.offset >= self.end_offset;
                let verdict = match &self.matching {
                    _ if is_at_end => Verdict::Later,
                    Some(matching) if record.offset != self.matched => {
                        // Each call gets on, however slow its filter is.
                        let began = began.filter(|_| self.next_offset > first_offset);
                        matching.judge(self.partition, record, began, &mut self.scanned)
                    }
                    _ => Verdict::Yes,
                };
                if verdict == Verdict::Yes {
                    self.matched = record.offset;
                }
                let is_passed =
                    verdict == Verdict::No || (verdict == Verdict::Yes && take(record, &header));
                if is_passed {
                    (self.next_offset, self.epoch) =
                        (Offset(record.offset.0.saturating_add(1)), header.leader_epoch);
                }
                is_passed
            })?;
            if is_at_end {
                self.end();
            } else if cursor.is_at_end() {
                // Compaction may have removed the batch's last records.
                self.pass(&header);
            } else {
                self.open = Some(cursor);
                break;
            }
        }
        self.scanned.time += began.map(|it| it.elapsed()).unwrap_or_default();
        Ok(())
    }

    fn pass(&mut self, header: &BatchHeader) {
        if header.next_offset() > self.next_offset {
            (self.next_offset, self.epoch) =
                (header.next_offset().min(self.end_offset), header.leader_epoch);
        }
    }

    fn end(&mut self) {
        self.next_offset = self.next_offset.max(self.end_offset);
        self.runs.clear();
    }

    /// Takes the open batch, or opens the next one that has records for the reader.
    fn next_visible(&mut self) -> Result<Option<RecordsCursor>, BatchError> {
        if self.open.is_some() {
            return Ok(self.open.take());
        }
        while let Some(mut run) = self.runs.pop_front() {
            let Some((header, _)) = Batches::new(&run).next().transpose()? else { continue };
            if header.base_offset >= self.end_offset {
                self.end();
                break;
            }
            let batch = run.split_to(header.size_bytes());
            self.scanned.bytes += batch.len();
            if !run.is_empty() {
                self.runs.push_front(run);
            }
            if header.next_offset() > self.next_offset && !self.hidden.covers(&header) {
                return RecordsCursor::open(&batch, &DecompressLimits::default()).map(Some);
            }
            self.pass(&header);
        }
        Ok(None)
    }
}

/// As [`super::charged_bytes`] counts the decoded record.
#[inline(always)]
fn charged_bytes(record: &Record<'_>) -> usize {
    let length = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let headers = record.headers.clone();
    let headers = headers.map(|it| String::from_utf8_lossy(it.key).len() + length(it.value));
    RECORD_OVERHEAD_BYTES + length(record.key) + length(record.value) + headers.sum::<usize>()
}

// ------------------------------------------------------------------- Encoding

/// A message lists its fields once, both to measure and to write them.
trait Message {
    fn put(&self, sink: &mut impl Sink);
}

/// A record, with the fields that it takes from its batch and its partition.
struct Fields<'a> {
    record: &'a Record<'a>,
    timestamp_type: i64,
    leader_epoch: i64,
    partition: i64,
}

impl Message for Fields<'_> {
    #[inline(always)]
    fn put(&self, sink: &mut impl Sink) {
        let Record { offset, timestamp, key, value, headers } = self.record;
        sink.number(OFFSET, offset.0);
        sink.number(TIMESTAMP, timestamp.0);
        sink.number(TIMESTAMP_TYPE, self.timestamp_type);
        sink.optional(KEY, *key);
        sink.optional(VALUE, *value);
        headers.clone().for_each(|header| sink.message(HEADERS, &header));
        sink.number(LEADER_EPOCH, self.leader_epoch);
        sink.number(PARTITION, self.partition);
    }
}

impl Message for thalweg_record::RecordHeader<'_> {
    fn put(&self, sink: &mut impl Sink) {
        // Kafka's clients write UTF-8 here, but nothing stops others, and protobuf's clients refuse any other string.
        let key = String::from_utf8_lossy(self.key);
        sink.optional(HEADER_KEY, Some(key.as_bytes()).filter(|key| !key.is_empty()));
        sink.optional(HEADER_VALUE, self.value);
    }
}

/// A buffer, or a count of the bytes that a buffer would get. As calls, its methods would load and store the buffer's length for each field.
trait Sink: Sized {
    fn head(&mut self, field: u8, wire_type: WireType, number: u64);
    fn payload(&mut self, bytes: &[u8]);

    #[inline(always)]
    fn number(&mut self, field: u8, number: i64) {
        if number != 0 {
            self.head(field, WireType::Varint, number.cast_unsigned());
        }
    }

    #[inline(always)]
    fn optional(&mut self, field: u8, bytes: Option<&[u8]>) {
        if let Some(bytes) = bytes {
            self.head(field, WireType::LengthDelimited, bytes.len() as u64);
            self.payload(bytes);
        }
    }

    #[inline(always)]
    fn message(&mut self, field: u8, message: &impl Message) {
        let mut length = 0_usize;
        message.put(&mut length);
        self.head(field, WireType::LengthDelimited, length as u64);
        message.put(self);
    }
}

impl Sink for usize {
    #[inline]
    fn head(&mut self, _: u8, _: WireType, number: u64) {
        *self += 1 + encoded_len_varint(number);
    }

    #[inline]
    fn payload(&mut self, bytes: &[u8]) {
        *self += bytes.len();
    }
}

impl Sink for Vec<u8> {
    #[inline(always)]
    fn head(&mut self, field: u8, wire_type: WireType, number: u64) {
        let tag = field << 3 | wire_type as u8;
        match number {
            ..0x80 => self.extend_from_slice(&[tag, number as u8]),
            0x80..WORD_NUMBER_END => {
                let bytes = encoded_len_varint(number);
                let (word, end) = (varint_word(number, bytes), self.len() + 1 + bytes);
                self.extend_from_slice(&(word << 8 | u64::from(tag)).to_le_bytes());
                self.truncate(end);
            }
            _ => {
                self.push(tag);
                encode_varint(number, self);
            }
        }
    }

    #[inline]
    fn payload(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

/// A smaller number has a varint that fits into one word with its tag. That includes timestamps until the year 19,000.
const WORD_NUMBER_END: u64 = 1 << 49;

/// The varint of `number`, which has so many `bytes`, without a loop: the bits are moved apart in groups of 28, of 14 and of 7.
#[inline]
fn varint_word(number: u64, bytes: usize) -> u64 {
    let word = number & 0x0fff_ffff | (number & 0x00ff_ffff_f000_0000) << 4;
    let word = word & 0x0000_3fff_0000_3fff | (word & 0x0fff_c000_0fff_c000) << 2;
    let word = word & 0x007f_007f_007f_007f | (word & 0x3f80_3f80_3f80_3f80) << 1;
    word | 0x8080_8080_8080_8080 & ((1 << (8 * (bytes - 1))) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_every_width_are_written_as_the_generated_encoder_writes_them() {
        let edges =
            (0..64).flat_map(|bit| [1 << bit, (1 << bit) - 1, 0xd3a5_96c7_1e2b_f48d >> bit]);
        for number in edges {
            let (mut ours, mut generated) = (vec![7], vec![7]);
            ours.head(OFFSET, WireType::Varint, number);
            prost::encoding::uint64::encode(OFFSET.into(), &number, &mut generated);
            assert_eq!(ours, generated, "{number:#x}");
        }
    }
}
