//! The result of reading one partition, and how such results are joined and cut without a copy of their records.

use bytes::Bytes;
use thalweg_kafka::fetch::{Bounds, Wanted};
use thalweg_record::{BatchHeader, Batches, surely_has_record_from};
use thalweg_rpc::Error;
use thalweg_types::{AbortedRange, ErrorCode, IsolationLevel, LeaderEpoch, NodeId, Offset};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// Compaction may have erased the tombstones below this offset. It is never lower than it was when `batches` were read.
    pub erased_to: Offset,
    /// How far the log was clean before `batches` were read. See [`Self::applied_to`].
    pub clean_to: Offset,
    /// Of the last offset below the high watermark; [`LeaderEpoch::NONE`] if that is not known.
    pub last_epoch: LeaderEpoch,
    pub certainty: Certainty,
    /// Whole batches, back to back; the first may begin below the offset asked for. A slice holds one batch or several.
    pub batches: Vec<Bytes>,
    /// For `read_committed`: the aborted transactions that have records in `batches`, by first offset.
    pub aborted: Vec<AbortedRange>,
    /// The replica that a Kafka reader should use instead (KIP-392); then there are no batches. Routed fetches never set it.
    pub read_at: Option<NodeId>,
}

/// Whether records beyond a replica's high watermark may have been acknowledged (R3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Certainty {
    /// None has been.
    Sure,
    /// The replica is a follower, or a leader that may have been replaced.
    InDoubt,
    /// The replica is a new leader, and has yet to commit records from before its epoch.
    Behind,
}

impl Fetched {
    /// No records, and no offsets.
    pub const NOTHING: Self = Self {
        high_watermark: Offset::NONE,
        last_stable_offset: Offset::NONE,
        log_start_offset: Offset::NONE,
        erased_to: Offset::ZERO,
        clean_to: Offset::ZERO,
        last_epoch: LeaderEpoch::NONE,
        certainty: Certainty::Sure,
        batches: Vec::new(),
        aborted: Vec::new(),
        read_at: None,
    };

    /// The offset after its last batch; `None` without batches.
    pub fn end_offset(&self) -> Option<Offset> {
        let last_of =
            |slice: &Bytes| Batches::new(slice).flatten().last().map(|(header, _)| header);
        self.batches.iter().rev().find_map(last_of).map(|header| header.next_offset())
    }

    pub fn size_bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }

    pub fn readable_end(&self, isolation: IsolationLevel) -> Offset {
        match isolation {
            IsolationLevel::ReadUncommitted => self.high_watermark,
            IsolationLevel::ReadCommitted => self.last_stable_offset,
        }
    }

    /// No tombstone below this offset deletes a record of `batches`, so their reader can do without those tombstones.
    pub fn applied_to(&self) -> Offset {
        self.clean_to.max(self.erased_to)
    }

    /// Fails, retriably, if its reader could take this answer for all that has been acknowledged, and be wrong.
    ///
    /// | | the fetch does not wait | it waits |
    /// |---|---|---|
    /// | [`Certainty::InDoubt`] | fails without records to read | passes: doubt comes with every election of a controller |
    /// | [`Certainty::Behind`] | fails | fails without records to read: too few replicas may keep a leader behind for long |
    pub fn check_end(&self, wanted: &Wanted, bounds: &Bounds) -> Result<(), Error> {
        let has_none =
            wanted.max_bytes == 0 || wanted.offset >= self.readable_end(bounds.isolation);
        let waits = bounds.min_bytes > 0 && !bounds.max_wait.is_zero();
        let message = match self.certainty {
            Certainty::InDoubt if has_none && !waits => {
                "the leader has not confirmed where the log ends; retry"
            }
            Certainty::Behind if has_none || !waits => {
                "the new leader's high watermark has not caught up yet; retry"
            }
            _ => return Ok(()),
        };
        Err(Error::new(ErrorCode::OffsetNotAvailable, message).not_applied())
    }

    /// A copy without the records.
    pub fn offsets(&self) -> Self {
        Self { batches: Vec::new(), aborted: Vec::new(), ..*self }
    }

    /// Adds the result of a read that began where this one ends. Either may be the older one.
    pub(crate) fn append(&mut self, mut next: Self) {
        self.high_watermark = self.high_watermark.max(next.high_watermark);
        self.last_stable_offset = self.last_stable_offset.max(next.last_stable_offset);
        self.log_start_offset = self.log_start_offset.max(next.log_start_offset);
        self.erased_to = self.erased_to.max(next.erased_to);
        self.last_epoch = self.last_epoch.max(next.last_epoch);
        self.certainty = next.certainty;
        if self.batches.is_empty() {
            self.clean_to = next.clean_to;
        } else if !next.batches.is_empty() {
            self.clean_to = self.clean_to.min(next.clean_to);
        }
        self.batches.append(&mut next.batches);
        if !next.aborted.is_empty() {
            self.aborted.append(&mut next.aborted);
            self.aborted.sort_by_key(|range| (range.first_offset, range.producer_id));
            self.aborted.dedup();
        }
    }

    /// Removes and returns the batches that fit into `max_bytes`, for a reader at `offset`. The first may take up to `first_bytes_max`. If
    /// batches remain, `offset` moves to where they are asked for.
    pub fn split_to(
        &mut self,
        offset: &mut Offset,
        max_bytes: usize,
        first_bytes_max: usize,
    ) -> Self {
        if self.size_bytes() <= max_bytes {
            return std::mem::replace(self, self.offsets());
        }
        let (mut bytes, mut is_first) = (0, true);
        let batches = self.remove_while(|_, batch| {
            bytes += batch.len();
            let fits = bytes <= if is_first { first_bytes_max } else { max_bytes };
            // A compacted batch may have nothing for this reader, so the next one counts as first too.
            is_first = is_first && !surely_has_record_from(batch, *offset);
            fits
        });
        let mut taken = Self { batches, ..self.offsets() };
        if let Some(end) = taken.end_offset() {
            taken.aborted.extend(self.aborted.iter().filter(|range| range.first_offset < end));
            self.advance(end);
            *offset = end;
        }
        taken
    }

    /// Leaves what a read from `offset` would have returned. A Kafka client that got a transaction without its marker would also hide the
    /// producer's later records.
    pub(crate) fn advance(&mut self, offset: Offset) {
        self.remove_while(|header, _| header.next_offset() <= offset);
        self.aborted.retain(|range| range.last_offset >= offset);
    }

    fn remove_while(
        &mut self,
        mut is_removed: impl FnMut(&BatchHeader, &[u8]) -> bool,
    ) -> Vec<Bytes> {
        let cut = self.batches.iter().enumerate().find_map(|(index, slice)| {
            let mut position = 0;
            for (header, batch) in Batches::new(slice).flatten() {
                if !is_removed(&header, batch) {
                    return Some((index, position));
                }
                position += batch.len();
            }
            None
        });
        let Some((index, position)) = cut else { return std::mem::take(&mut self.batches) };
        let mut removed: Vec<_> = self.batches.drain(..index).collect();
        if position > 0 {
            removed.push(self.batches[0].split_to(position));
        }
        removed
    }
}

#[cfg(test)]
mod tests {
    use thalweg_record::BatchBuilder;
    use thalweg_types::{CompressionType, ProducerId, Timestamp};

    use super::*;

    fn batch(offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(CompressionType::None);
        builder.push(Timestamp(1), None, Some(b"a"), &[]).unwrap();
        [&offset.to_be_bytes(), &builder.finish().unwrap()[8..]].concat()
    }

    #[test]
    fn an_end_that_may_hide_records_is_refused_and_a_waiting_reader_still_gets_records() {
        // Offsets only, records, and the end. First without a wait, and then with one.
        for (certainty, expected) in [
            (Certainty::Sure, [[true, true, true], [true, true, true]]),
            (Certainty::InDoubt, [[false, true, false], [true, true, true]]),
            (Certainty::Behind, [[false, false, false], [false, true, false]]),
        ] {
            let fetched = Fetched { high_watermark: Offset(5), certainty, ..Fetched::NOTHING };
            let passes = [0, 1].map(std::time::Duration::from_secs).map(|max_wait| {
                let isolation = IsolationLevel::ReadUncommitted;
                let bounds = Bounds { min_bytes: 1, max_bytes: 1, max_wait, isolation };
                [(0, 0), (0, 1), (5, 1)].map(|(offset, max_bytes)| {
                    let (offset, reader_epoch) = (Offset(offset), LeaderEpoch::NONE);
                    fetched.check_end(&Wanted { offset, max_bytes, reader_epoch }, &bounds).is_ok()
                })
            });
            assert_eq!(passes, expected, "{certainty:?}");
        }
    }

    #[test]
    fn joined_reads_are_as_clean_as_the_oldest_records_and_as_erased_as_the_newest_answer() {
        let read = |clean_to, erased_to, batches| Fetched {
            clean_to: Offset(clean_to),
            erased_to: Offset(erased_to),
            batches,
            ..Fetched::NOTHING
        };
        let mut joined = Fetched::NOTHING;
        joined.append(read(20, 5, vec![batch(0).into()]));
        joined.append(read(30, 10, vec![batch(1).into()]));
        joined.append(read(15, 12, Vec::new()));
        assert_eq!((joined.clean_to, joined.erased_to), (Offset(20), Offset(12)));
    }

    #[test]
    fn each_side_of_a_cut_has_its_own_batches_and_aborted_transactions() {
        let aborted = [(0, 1), (2, 4), (3, 5)].map(|(first, last)| AbortedRange {
            producer_id: ProducerId(first),
            first_offset: Offset(first),
            last_offset: Offset(last),
        });
        let batches = [0..2, 2..6].map(|it| it.flat_map(batch).collect::<Bytes>()).to_vec();
        let whole = Fetched { batches, aborted: aborted.to_vec(), ..Fetched::NOTHING };
        let size = batch(0).len();
        for (max_bytes, first_bytes_max, count, taken_aborted, left_aborted) in [
            (1, 1, 0, 0..0, 0..3),
            (1, size, 1, 0..1, 0..3),
            (2 * size, size, 2, 0..1, 1..3),
            (4 * size - 1, size, 3, 0..2, 1..3),
            (5 * size, size, 5, 0..3, 2..3),
        ] {
            let (mut left, mut offset) = (whole.clone(), Offset::ZERO);
            let mut taken = left.split_to(&mut offset, max_bytes, first_bytes_max);
            assert_eq!((taken.size_bytes(), offset), (count * size, Offset(count as i64)));
            assert_eq!(taken.aborted, aborted[taken_aborted]);
            assert_eq!(left.aborted, aborted[left_aborted]);
            taken.append(left);
            assert_eq!(taken.batches.concat(), whole.batches.concat());
            assert_eq!(taken.aborted, aborted);
        }
    }
}
