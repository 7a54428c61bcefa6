//! The committed records that the source took after a promotion, and that this cluster lacks (N7).
//!
//! The way back may have written between them, and an interrupted command may have brought some over. So those that are here already, with
//! the same key, value, headers and timestamp, are struck out.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::BytesMut;
use thalweg_record::BatchError;
use thalweg_types::{Offset, ProducerId, Timestamp, TransactionResult};

use crate::entry::{Entry, Kind, entries};
use crate::follow::whole_batches;
use crate::way_back::repacked;

/// The hash of the key, the producer's time, the hash of the rest, and the offset at the source.
type Identity = (u64, Option<Timestamp>, u64, Offset);

#[derive(Debug, Default)]
pub struct Late {
    batches: Vec<u8>,
    due: BTreeSet<Identity>,
    /// The records of open transactions, there and here.
    open: [BTreeMap<ProducerId, Vec<Identity>>; 2],
    /// Records that are left out because their key has a newer value here.
    pub superseded: usize,
    /// Records that are left out because they are here.
    pub present: usize,
}

impl Late {
    /// Takes the source's next batches, and returns the offset after them.
    pub fn take(
        &mut self,
        batches: &[u8],
        offsets: Range<Offset>,
    ) -> Result<Option<Offset>, BatchError> {
        let (entries, reach) = entries(batches, offsets)?;
        let whole = whole_batches(batches).map_while(Result::ok).map(|it| it.size_bytes()).sum();
        self.batches.extend(&batches[..whole]);
        self.due.extend(committed(&mut self.open[0], &entries));
        Ok(reach)
    }

    /// Takes the next entries here. In a compacted topic, an old value must not replace a newer one.
    pub fn strike(&mut self, ours: &[Entry], is_compacted: bool) {
        for (key, time, rest, _) in committed(&mut self.open[1], ours) {
            // A broker's timestamp differs between the sides. Such a record is rather repeated than taken for another with its content.
            if time.is_none() {
                continue;
            }
            let same = (key, time, rest, Offset::ZERO)..=(key, time, rest, Offset::MAX);
            if let Some(found) = self.due.range(same).next().copied() {
                self.present += usize::from(self.due.remove(&found));
            }
            if is_compacted {
                let older =
                    (key, Some(Timestamp(i64::MIN)), 0, Offset::ZERO)..(key, time, 0, Offset::ZERO);
                self.superseded += self.due.extract_if(older, |_| true).count();
            }
        }
    }

    pub fn count(&self) -> usize {
        self.due.len()
    }

    /// Roughly the memory that it takes.
    pub fn size_bytes(&self) -> usize {
        let open: usize = self.open[0].values().map(Vec::len).sum();
        self.batches.len() + (self.due.len() + open) * 2 * size_of::<Identity>()
    }

    /// Whether every transaction in the batches has ended in them.
    pub fn is_decided(&self) -> bool {
        self.open[0].is_empty()
    }

    /// What to produce here, in the source's order.
    pub fn to_batches(&self, message_bytes_max: usize) -> Result<Vec<BytesMut>, BatchError> {
        let offsets: BTreeSet<_> = self.due.iter().map(|(.., offset)| *offset).collect();
        repacked(&self.batches, |offset| offsets.contains(&offset), message_bytes_max)
    }
}

/// The records that `entries` show to be committed.
fn committed(open: &mut BTreeMap<ProducerId, Vec<Identity>>, entries: &[Entry]) -> Vec<Identity> {
    let mut found = Vec::new();
    for &Entry { offset, kind } in entries {
        match kind {
            Kind::Record { key, rest, time, transaction, .. } => {
                let list = transaction.map_or(&mut found, |id| open.entry(id).or_default());
                list.push((key, time, rest, offset));
            }
            Kind::Marker { producer, result, .. } => {
                let ended = open.remove(&producer).filter(|_| result == TransactionResult::Commit);
                found.extend(ended.into_iter().flatten());
            }
            Kind::Filler => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use thalweg_types::TransactionResult::{Abort, Commit};

    use super::*;
    use crate::test_log::{data, joined, marker, read, transactional};

    fn late(theirs: &[Bytes]) -> Late {
        let mut late = Late::default();
        late.take(&joined(theirs), Offset::ZERO..Offset::MAX).unwrap();
        late
    }

    #[test]
    fn each_committed_record_that_is_not_here_comes_over_once_and_in_order() {
        let mut late = late(&[
            data(0, &["twice=1", "back=1", "twice=1"]),
            transactional(3, 7, &["aborted=1"]),
            transactional(4, 8, &["paid=1"]),
            marker(5, 7, Abort),
            marker(6, 8, Commit),
        ]);
        let ours = [
            data(0, &["back=1", "twice=1"]),
            transactional(2, 9, &["paid=1"]),
            marker(3, 9, Abort),
        ];
        late.strike(&read(&ours), false);
        let batches =
            Vec::from_iter(late.to_batches(1 << 20).unwrap().into_iter().map(BytesMut::freeze));
        assert_eq!((read(&batches), late.present), (read(&[data(0, &["twice=1", "paid=1"])]), 2));
    }

    #[test]
    fn only_a_compacted_topic_drops_a_value_that_is_older_than_its_own() {
        let mut newer = read(&[data(0, &["a=2"])]);
        let Kind::Record { time, .. } = &mut newer[0].kind else { unreachable!() };
        *time = Some(Timestamp(2));
        for (is_compacted, expected) in [(false, (2, 0)), (true, (1, 1))] {
            let mut late = late(&[data(0, &["a=1", "b=1"])]);
            late.strike(&newer, is_compacted);
            assert_eq!((late.count(), late.superseded), expected);
        }
    }
}
