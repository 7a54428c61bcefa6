//! Turns what a fetch from the source has brought into an append here.

use std::ops::Range;

use bytes::Bytes;
use thalweg_invariants::{Mutant, mutant};
use thalweg_metadata_core::HaltCause;
use thalweg_record::{BatchError, BatchHeader, Batches, MAGIC};
use thalweg_types::{BATCH_BYTES_MAX, LeaderEpoch, Offset, Timestamp};

use crate::{Bounds, Halt};

/// Every record format has its number at this place.
pub(crate) const MAGIC_POSITION: usize = 16;

/// The source's answer for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// The last one may be cut short.
    pub batches: Bytes,
    pub start: Offset,
    pub end: Offset,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    pub expected_end: Offset,
    pub batches: Bytes,
    pub source_start: Offset,
    /// The log's end afterwards.
    pub end: Offset,
    /// The offsets that the source deleted before they were copied.
    pub missed: Option<Range<Offset>>,
}

impl Fetched {
    /// For a `copy` that keeps its history. It cannot pass over a gap, in which the marker of an open transaction may have been.
    pub fn without_log_start(self, copy: Bounds) -> Result<Self, Halt> {
        if self.start <= copy.end {
            return Ok(Self { start: copy.start, ..self });
        } else if copy.is_empty() {
            return Ok(self);
        }
        Err(Halt::diverged(format!(
            "it ends at offset {} here and begins at {} at the source, and going on would delete its history",
            copy.end, self.start
        )))
    }

    /// Whether the source has records from `offset` on, but has not sent a whole batch.
    pub fn is_short_of(&self, offset: Offset) -> bool {
        offset < self.end && whole_batches(&self.batches).next().is_none()
    }
}

/// Whether a tombstone or a marker that was written after `current_at` may have been erased by now. `life_ms` is the topic's
/// `delete.retention.ms`, or `None` if it is not compacted.
pub fn is_overdue(life_ms: Option<i64>, current_at: Timestamp, now: Timestamp) -> bool {
    life_ms.is_some_and(|life_ms| now.ms_since(current_at) >= life_ms) && !mutant!(Mutant::M95)
}

/// The halt of a compacted topic that may have missed a deletion at `offset`.
pub fn stale(offset: Offset) -> Halt {
    let reason = format!(
        "the copy was behind for longer than delete.retention.ms, and offset {offset} may have \
         been compacted meanwhile"
    );
    Halt { cause: HaltCause::Stale, reason }
}

/// What to append to a log that stands at `copy`, or `None` if it has everything.
pub fn next_append(
    copy: Bounds,
    fetched: Fetched,
    is_overdue: bool,
) -> Result<Option<Append>, Halt> {
    let Fetched { mut batches, start, end: source_end } = fetched;
    // A log that loses all its records to the log start can hold no value whose tombstone it misses.
    let may_be_stale = is_overdue && copy.end > copy.start.max(start);
    let (mut end, mut first, mut whole) = (copy.end, None, 0);
    for header in whole_batches(&batches) {
        let header = match header {
            Ok(header) => header,
            // The batches before it are copied first, so that the halt names the right offset.
            Err(_) if whole > 0 => break,
            Err(error) => {
                let halt = Halt::from(error);
                return Err(Halt { reason: format!("at offset {end}: {}", halt.reason), ..halt });
            }
        };
        let is_cleaned =
            header.base_offset > end || header.record_count <= header.last_offset_delta;
        if is_cleaned && may_be_stale {
            return Err(stale(end));
        }
        (end, whole) = (header.next_offset(), whole + header.size_bytes());
        first.get_or_insert(header.base_offset);
    }
    batches.truncate(whole);
    let missed = copy.end..first.map_or(start, |first| first.min(start));
    // The log start may lie inside a batch, so a log reaches it without one only if the source has none.
    if whole == 0 && start > end && start == source_end {
        let hole = BatchHeader::hole(Offset(start.0 - 1)..start, LeaderEpoch::NONE);
        (batches, end) = (hole.map(|it| it.to_bytes().to_vec()).unwrap_or_default().into(), start);
    }
    let is_start_due = start.min(copy.stable) > copy.start && !mutant!(Mutant::M92);
    let source_start = if mutant!(Mutant::M91) && start > copy.start { end } else { start };
    Ok((end > copy.end || is_start_due).then(|| Append {
        expected_end: copy.end,
        batches,
        source_start,
        end,
        missed: Some(missed)
            .filter(|it| !it.is_empty() && end > copy.end && copy.end > Offset::ZERO),
    }))
}

/// The headers of `batches`. A last batch that is cut short ends them without an error, because Kafka cuts at its size limit.
pub(crate) fn whole_batches(
    batches: &[u8],
) -> impl Iterator<Item = Result<BatchHeader, BatchError>> {
    let mut walk = Batches::new(batches);
    std::iter::from_fn(move || {
        let magic = batches.get(walk.position() + MAGIC_POSITION).map(|byte| byte.cast_signed());
        match walk.next()? {
            Ok((header, _)) if header.size_bytes() > BATCH_BYTES_MAX => {
                Some(Err(BatchError::TooLarge {
                    bytes: header.size_bytes(),
                    bytes_max: BATCH_BYTES_MAX,
                }))
            }
            Ok((header, _)) => Some(Ok(header)),
            // A message of the old formats can be shorter than a header.
            Err(BatchError::Truncated { .. }) => {
                magic.filter(|magic| *magic != MAGIC).map(|magic| Err(BatchError::Magic(magic)))
            }
            Err(error) => Some(Err(error)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_log::{bounds, data, joined};

    fn fetched(batches: Bytes, start: i64, end: i64) -> Fetched {
        Fetched { batches, start: Offset(start), end: Offset(end) }
    }

    #[test]
    fn a_batch_that_is_cut_short_waits_for_the_next_fetch() {
        let (first, second) = (data(0, &["a", "b"]), data(2, &["c"]));
        let both = joined([&first, &second]);
        for cut in first.len()..both.len() {
            let append = next_append(bounds(0, 0), fetched(both.slice(..cut), 0, 3), false);
            let append = append.unwrap().unwrap();
            assert_eq!((append.batches, append.end), (first.clone(), Offset(2)));
        }
    }

    #[test]
    fn a_partition_is_passed_over_if_it_has_records_but_no_whole_batch_came() {
        let batch = data(0, &["a"]);
        assert!(fetched(Bytes::new(), 0, 1).is_short_of(Offset(0)));
        assert!(fetched(batch.slice(..batch.len() - 1), 0, 1).is_short_of(Offset(0)));
        assert!(!fetched(batch, 0, 2).is_short_of(Offset(0)));
        assert!(!fetched(Bytes::new(), 0, 1).is_short_of(Offset(1)));
    }

    #[test]
    fn an_old_format_halts_however_short_its_message_is() {
        let mut message = vec![0; 34];
        (message[11], message[MAGIC_POSITION]) = (22, 1);
        let halt = next_append(bounds(0, 0), fetched(message.into(), 0, 1), false).unwrap_err();
        assert_eq!(halt.cause, HaltCause::Unreadable);
    }

    #[test]
    fn only_a_gap_in_an_overdue_copy_that_keeps_records_is_stale() {
        let cause = |copy, base, start, is_overdue| {
            let fetched = fetched(data(base, &["a"]), start, base + 1);
            next_append(copy, fetched, is_overdue).err().map(|halt| halt.cause)
        };
        assert_eq!(cause(bounds(0, 5), 7, 0, true), Some(HaltCause::Stale));
        assert_eq!(cause(bounds(0, 5), 7, 0, false), None);
        assert_eq!(cause(bounds(0, 5), 5, 0, true), None);
        assert_eq!(cause(bounds(0, 0), 7, 0, true), None);
        assert_eq!(cause(bounds(0, 5), 7, 6, true), None);
    }

    #[test]
    fn the_log_start_follows_without_records_but_not_into_a_batch_that_has_not_come() {
        let next =
            |copy, start, end| next_append(copy, fetched(Bytes::new(), start, end), false).unwrap();
        assert_eq!(next(bounds(0, 5), 0, 5), None);
        assert_eq!(
            next(bounds(0, 5), 3, 5).map(|it| (it.source_start, it.end)),
            Some((Offset(3), Offset(5)))
        );
        assert_eq!(next(bounds(0, 0), 9, 12), None);
        let emptied = next(bounds(0, 5), 9, 9).unwrap();
        assert_eq!((emptied.end, emptied.missed), (Offset(9), Some(Offset(5)..Offset(9))));
    }
}
