//! Finds the first offset at which two logs contradict each other (N4).
//!
//! Each side compacts by itself, and the way back gives Kafka fillers for whatever no reader sees. Neither is a contradiction.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_log_core::unmarked;
use thalweg_types::{Offset, ProducerId, TransactionResult};

use crate::Bounds;
use crate::entry::{Entry, Kind};

/// How far back from the common end two logs are compared, until they have something to compare.
pub const TAIL_WINDOWS: [i64; 3] = [1, 64, 4096];

/// Compares two logs page by page, in the order of their offsets.
#[derive(Debug)]
pub struct Comparison {
    /// Neither log is compacted, so each must have all that the other has.
    is_dense: bool,
    matched: u64,
    matched_end: Option<Offset>,
    /// By transaction: its first record here for which the source has a filler. It must not commit.
    filled: BTreeMap<ProducerId, Offset>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("at offset {offset}, {what}")]
pub struct Difference {
    pub offset: Offset,
    pub what: &'static str,
}

/// The offsets that both logs cover.
pub fn common(ours: Bounds, theirs: Bounds) -> Range<Offset> {
    ours.start.max(theirs.start)..ours.end.min(theirs.end)
}

impl Comparison {
    pub fn new(is_dense: bool) -> Self {
        Self { is_dense, matched: 0, matched_end: None, filled: BTreeMap::new() }
    }

    /// The records and markers that both logs were seen to have.
    pub fn matched(&self) -> u64 {
        self.matched
    }

    /// The offset after the last of them.
    pub fn matched_end(&self) -> Option<Offset> {
        self.matched_end
    }

    /// Takes the entries that both logs have in one range of offsets.
    pub fn page(&mut self, ours: &[Entry], theirs: &[Entry]) -> Result<(), Difference> {
        let (mut ours, mut theirs) = (ours.iter().peekable(), theirs.iter().peekable());
        while let Some(offset) =
            ours.peek().into_iter().chain(theirs.peek()).map(|it| it.offset).min()
        {
            let is_here = |entry: &&Entry| entry.offset == offset;
            let (one, other) = (ours.next_if(is_here), theirs.next_if(is_here));
            self.compare(offset, one.map(|it| it.kind), other.map(|it| it.kind))?;
        }
        Ok(())
    }

    fn compare(
        &mut self,
        offset: Offset,
        ours: Option<Kind>,
        theirs: Option<Kind>,
    ) -> Result<(), Difference> {
        if let Some(Kind::Marker { producer, result, .. }) = ours
            && let Some(offset) = self.filled.remove(&producer)
            && result == TransactionResult::Commit
        {
            return Err(Difference { offset, what: "the source lacks a committed record" });
        }
        let what = match (ours, theirs) {
            (Some(Kind::Record { transaction: Some(producer), .. }), Some(Kind::Filler)) => {
                self.filled.entry(producer).or_insert(offset);
                return Ok(());
            }
            (None | Some(Kind::Marker { .. } | Kind::Filler), Some(Kind::Filler))
            | (None | Some(Kind::Filler), None) => return Ok(()),
            (Some(one), Some(other)) if are_equal(one, other) => {
                self.matched += 1;
                self.matched_end = Some(Offset(offset.0 + 1));
                return Ok(());
            }
            (Some(_), Some(_)) => "the two logs have different records",
            _ if !self.is_dense => return Ok(()),
            (Some(_), None) => "the source lacks the record",
            (None, Some(_)) => "this cluster lacks the record",
        };
        Err(Difference { offset, what })
    }
}

fn are_equal(one: Kind, other: Kind) -> bool {
    match (one, other) {
        (
            Kind::Record { key, rest, time, .. },
            Kind::Record { key: other_key, rest: other_rest, time: other_time, .. },
        ) => {
            (key, rest) == (other_key, other_rest)
                && time.zip(other_time).is_none_or(|(a, b)| a == b)
        }
        (
            Kind::Marker { producer, result, time },
            Kind::Marker { producer: other, result: other_result, time: other_time },
        ) => (unmarked(producer), result, time) == (unmarked(other), other_result, other_time),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use thalweg_types::TransactionResult::{Abort, Commit};

    use super::*;
    use crate::test_log::{data, marker, read, transactional};
    use crate::way_back::filler_producer;

    fn first_difference(is_dense: bool, ours: &[Bytes], theirs: &[Bytes]) -> Option<i64> {
        Comparison::new(is_dense).page(&read(ours), &read(theirs)).err().map(|it| it.offset.0)
    }

    #[test]
    fn batch_boundaries_do_not_count_but_records_do() {
        let ours = [data(0, &["a", "b", "c"])];
        assert_eq!(first_difference(true, &ours, &[data(0, &["a"]), data(1, &["b", "c"])]), None);
        assert_eq!(first_difference(false, &ours, &[data(0, &["a", "x", "c"])]), Some(1));
    }

    #[test]
    fn a_missing_record_counts_only_in_logs_that_are_not_compacted() {
        let (whole, cleaned) = ([data(0, &["a", "b"])], [data(1, &["b"])]);
        for (ours, theirs) in [(&whole, &cleaned), (&cleaned, &whole)] {
            assert_eq!(first_difference(true, ours, theirs), Some(0));
            assert_eq!(first_difference(false, ours, theirs), None);
        }
    }

    #[test]
    fn the_abort_of_a_forced_promotion_contradicts_the_sources_commit() {
        let log = |result| [transactional(0, 7, &["a"]), marker(1, 7, result)];
        assert_eq!(first_difference(false, &log(Abort), &log(Commit)), Some(1));
    }

    #[test]
    fn a_filler_stands_for_anything_but_a_committed_record() {
        let fillers = [0, 1].map(|offset| marker(offset, filler_producer(0).0, Abort));
        let log = |result| [transactional(0, 7, &["a"]), marker(1, 7, result)];
        assert_eq!(first_difference(true, &log(Abort), &fillers), None);
        assert_eq!(first_difference(true, &[], &fillers), None);
        assert_eq!(first_difference(true, &log(Commit), &fillers), Some(0));
        assert_eq!(first_difference(false, &[data(1, &["a"])], &fillers), Some(1));
    }
}
