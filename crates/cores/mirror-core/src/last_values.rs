//! Whether two compacted logs end with the same committed value for each key.
//!
//! [`Comparison`](crate::compare::Comparison) has shown that records at the same offset are equal. So it is enough that each key's last
//! record has the same offset on both sides.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_types::{Offset, ProducerId, TransactionResult};

use crate::compare::Difference;
use crate::entry::{Entry, Kind};

/// About 200 MB. Beyond this many keys, only a sample of them is compared.
const KEYS_MAX: usize = 2_000_000;

/// Side 0 is this cluster, and side 1 the source.
#[derive(Debug)]
pub struct LastValues {
    /// The offsets that both logs cover, and in which every transaction is decided.
    settled: Range<Offset>,
    keys: BTreeMap<u64, [Last; 2]>,
    /// The hashes of the keys that are compared go up to here.
    key_max: u64,
    open: [BTreeMap<ProducerId, Vec<(u64, Last)>>; 2],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Last {
    offset: Offset,
    is_tombstone: bool,
}

const ABSENT: Last = Last { offset: Offset::NONE, is_tombstone: true };

impl LastValues {
    pub fn new(settled: Range<Offset>) -> Self {
        Self { settled, keys: BTreeMap::new(), key_max: u64::MAX, open: Default::default() }
    }

    /// Takes one side's next entries. Give each side up to its present end: a later record may be the reason why an earlier one is gone.
    pub fn take(&mut self, side: usize, entries: &[Entry]) {
        for &Entry { offset, kind } in entries {
            match kind {
                Kind::Record { key, is_tombstone, transaction, .. } if key <= self.key_max => {
                    let last = Last { offset, is_tombstone };
                    match transaction.filter(|_| offset < self.settled.end) {
                        Some(producer) => {
                            self.open[side].entry(producer).or_default().push((key, last))
                        }
                        None => self.note(side, key, last),
                    }
                }
                Kind::Marker { producer, result, .. } => {
                    let ended = self.open[side]
                        .remove(&producer)
                        .filter(|_| result == TransactionResult::Commit);
                    ended.into_iter().flatten().for_each(|(key, last)| self.note(side, key, last));
                }
                Kind::Record { .. } | Kind::Filler => {}
            }
        }
    }

    /// Whether keys were left out for want of memory.
    pub fn is_sample(&self) -> bool {
        self.key_max < u64::MAX
    }

    /// The difference with the lowest offset. Keys that were written after the settled offsets are left out.
    pub fn first_difference(&self) -> Option<Difference> {
        let differences = self.keys.values().filter_map(|&[ours, theirs]| {
            let offset = ours.offset.max(theirs.offset);
            let are_equal = ours == theirs || (ours.is_tombstone && theirs.is_tombstone);
            (!are_equal && self.settled.contains(&offset)).then_some(offset)
        });
        let what = "a key has its last value on one side, and another or none on the other";
        differences.min().map(|offset| Difference { offset, what })
    }

    fn note(&mut self, side: usize, key: u64, last: Last) {
        if key > self.key_max {
            return;
        }
        let known = &mut self.keys.entry(key).or_insert([ABSENT; 2])[side];
        *known = last.max(*known);
        if self.keys.len() > KEYS_MAX {
            self.key_max /= 2;
            drop(self.keys.split_off(&(self.key_max + 1)));
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::test_log::{data, marker, read, transactional};

    fn first_difference(ours: &[Bytes], theirs: &[Bytes]) -> Option<i64> {
        let mut values = LastValues::new(Offset(0)..Offset(4));
        values.take(0, &read(ours));
        values.take(1, &read(theirs));
        values.first_difference().map(|it| it.offset.0)
    }

    #[test]
    fn compaction_makes_no_difference_but_a_missed_tombstone_does() {
        let whole = [data(0, &["a=1", "b=1", "a=2", "b"])];
        assert_eq!(first_difference(&whole, &[data(2, &["a=2"])]), None);
        assert_eq!(
            first_difference(&[data(0, &["a=1", "b=1", "a=2"])], &[data(2, &["a=2"])]),
            Some(1)
        );
    }

    #[test]
    fn neither_an_aborted_record_nor_a_key_that_was_written_later_counts() {
        let aborted = [
            data(0, &["a=1"]),
            transactional(1, 7, &["a=2"]),
            marker(2, 7, TransactionResult::Abort),
        ];
        assert_eq!(first_difference(&aborted, &[data(0, &["a=1"])]), None);
        assert_eq!(first_difference(&[data(0, &["a=1"])], &[data(4, &["a=2"])]), None);
    }
}
