//! The index of aborted transactions: its entries, and how those of a range of offsets are found.
//!
//! Entries are in the order of their markers. A `.txnindex` file has them in Kafka's format, big-endian:
//!
//! ```text
//! version 2 = 0 | producer id 8 | first offset 8 | last offset 8 | last stable offset 8
//! ```
//!
//! A reader needs the entries whose marker lies in its range, and those of transactions that reach beyond the range. One long transaction
//! can put any number of other entries between the two. So entries are grouped in blocks, and an [`AbortBlock`] tells whether its entries
//! are worth reading.

use std::ops::Range;

use thalweg_types::{AbortedRange, Offset, ProducerId};

/// One aborted transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortEntry {
    pub range: AbortedRange,
    /// No transaction that begins below this offset has a later marker. Kafka calls it the last stable offset.
    pub stable_end: Offset,
}

/// A summary of up to [`AbortBlock::ENTRIES_MAX`] adjacent entries, which a search can use without reading them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortBlock {
    first_offset_min: Offset,
    /// Both are those of the last entry.
    last_offset: Offset,
    stable_end: Offset,
}

impl AbortEntry {
    /// Bytes of one entry in the file.
    pub const SIZE_BYTES: usize = 34;

    pub fn to_bytes(self) -> [u8; Self::SIZE_BYTES] {
        let AbortedRange { producer_id, first_offset, last_offset } = self.range;
        let fields = [producer_id.0, first_offset.0, last_offset.0, self.stable_end.0];
        let mut bytes = [0; Self::SIZE_BYTES];
        bytes[2..].copy_from_slice(fields.map(i64::to_be_bytes).as_flattened());
        bytes
    }

    /// `None` for another version, and for fields that contradict each other.
    pub fn from_bytes(bytes: [u8; Self::SIZE_BYTES]) -> Option<Self> {
        let ([0, 0], fields) = bytes.split_first_chunk()? else { return None };
        let fields: [[u8; 8]; 4] = fields.as_chunks().0.try_into().ok()?;
        let [producer_id, first, last, stable_end] = fields.map(i64::from_be_bytes);
        let range = AbortedRange {
            producer_id: ProducerId(producer_id),
            first_offset: Offset(first),
            last_offset: Offset(last),
        };
        let is_possible = producer_id >= 0
            && (0..last).contains(&first)
            && (0..=last.saturating_add(1)).contains(&stable_end);
        is_possible.then_some(Self { range, stable_end: Offset(stable_end) })
    }

    /// Whether the transaction may have records in `offsets`.
    pub fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.range.first_offset < offsets.end && offsets.start < self.range.last_offset
    }
}

impl AbortBlock {
    /// About one page of the file.
    pub const ENTRIES_MAX: usize = 128;

    pub fn new(first: &AbortEntry) -> Self {
        let AbortedRange { first_offset, last_offset, .. } = first.range;
        Self { first_offset_min: first_offset, last_offset, stable_end: first.stable_end }
    }

    pub fn push(&mut self, entry: &AbortEntry) {
        let first_offset_min = self.first_offset_min.min(entry.range.first_offset);
        *self = Self { first_offset_min, ..Self::new(entry) };
    }

    /// Of the last marker.
    pub fn last_offset(&self) -> Offset {
        self.last_offset
    }

    /// The positions of the blocks that may have entries which overlap `offsets`.
    pub fn search<'a>(
        blocks: &'a [Self],
        offsets: &Range<Offset>,
    ) -> impl Iterator<Item = usize> + use<'a> {
        let Range { start, end } = *offsets;
        let first = blocks.partition_point(|block| block.last_offset <= start);
        let is_needed = move |at: &usize| *at == first || blocks[at - 1].stable_end < end;
        let has_overlap = move |at: &usize| blocks[*at].first_offset_min < end;
        (first..blocks.len()).take_while(is_needed).filter(has_overlap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(first: i64, last: i64, stable_end: i64) -> AbortEntry {
        let (first_offset, last_offset) = (Offset(first), Offset(last));
        let range = AbortedRange { producer_id: ProducerId(7), first_offset, last_offset };
        AbortEntry { range, stable_end: Offset(stable_end) }
    }

    #[test]
    fn an_entry_has_kafkas_bytes_and_zeros_are_none() {
        let mut expected = [0; AbortEntry::SIZE_BYTES];
        (expected[9], expected[17], expected[25], expected[33]) = (7, 2, 5, 6);
        assert_eq!(entry(2, 5, 6).to_bytes(), expected);
        assert_eq!(AbortEntry::from_bytes(expected), Some(entry(2, 5, 6)));
        expected[1] = 1;
        for wrong in [expected, [0; AbortEntry::SIZE_BYTES], entry(2, 5, 7).to_bytes()] {
            assert_eq!(AbortEntry::from_bytes(wrong), None);
        }
    }

    #[test]
    fn a_search_skips_the_blocks_between_a_range_and_the_end_of_a_long_transaction() {
        let short = (1..9).map(|it| entry(10 * it, 10 * it + 5, 0));
        let entries = short.chain([entry(0, 90, 91), entry(100, 105, 106)]);
        let blocks: Vec<_> = entries.map(|entry| AbortBlock::new(&entry)).collect();
        let search = |start, end| {
            AbortBlock::search(&blocks, &(Offset(start)..Offset(end))).collect::<Vec<_>>()
        };
        assert_eq!(search(20, 31), [1, 2, 8]);
        assert_eq!(search(25, 30), [8]);
        assert_eq!(search(95, 200), [9]);
    }
}
