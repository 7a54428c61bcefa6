//! Which of the batches that a reader got were aborted.
//!
//! The tail knows the aborts of its own markers, and each segment has an index of its markers' aborts. A look-up begins where the batches
//! are and goes on until every transaction among them has ended. An index that is lost or damaged is rebuilt on the way.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_record::{BatchHeader, Batches};
use thalweg_types::{AbortedRange, Offset, ProducerId};

use super::Log;
use crate::error::ReadError;
use crate::replay::Replay;
use crate::segment::{AbortIndex, Miss, Patience, Segment, Trace};

/// Batches that a rebuild reads before it writes their entries.
const REBUILD_BATCHES: usize = 32 << 10;

/// How often one look-up tries a segment again, because its index was lost or the segment was replaced.
const ATTEMPTS_MAX: usize = 4;

/// Aborted transactions, ordered by producer and marker.
#[derive(Debug, Default)]
pub(crate) struct Aborted(Vec<AbortedRange>);

impl Aborted {
    /// The transaction that a producer had open at `offset`, if it is one of these.
    pub(crate) fn holding(&self, id: ProducerId, offset: Offset) -> Option<AbortedRange> {
        let at = self.0.partition_point(|it| (it.producer_id, it.last_offset) < (id, offset));
        self.0.get(at).filter(|it| it.producer_id == id && it.first_offset <= offset).copied()
    }
}

impl Log {
    /// The aborted transactions that have records in `batches`, ordered by first offset. `batches` are the result of one read below the last
    /// stable offset. May wait for the disk, unless none of them is transactional.
    ///
    /// After an error the batches must not be given to the reader. [`ReadError::OutOfRange`] and [`ReadError::Outdated`] mean that the log
    /// has changed since the read.
    pub fn aborted_ranges(&self, batches: &[Bytes]) -> Result<Vec<AbortedRange>, ReadError> {
        self.aborted_among(batches, Patience::Wait).map_err(Miss::into_error)
    }

    /// The same without waiting for the disk; `None` when something is not in memory.
    pub fn aborted_ranges_cached(
        &self,
        batches: &[Bytes],
    ) -> Result<Option<Vec<AbortedRange>>, ReadError> {
        match self.aborted_among(batches, Patience::CachedOnly) {
            Ok(ranges) => Ok(Some(ranges)),
            Err(Miss::WouldWait) => Ok(None),
            Err(Miss::Failed(error)) => Err(error),
        }
    }

    fn aborted_among(
        &self,
        batches: &[Bytes],
        patience: Patience,
    ) -> Result<Vec<AbortedRange>, Miss> {
        let headers = || {
            let all = batches.iter().flat_map(|bytes| Batches::new(bytes).flatten());
            all.map(|(header, _)| header).filter(|header| header.attributes.awaits_marker())
        };
        let Some(first) = headers().next() else { return Ok(Vec::new()) };
        let last = headers().last().unwrap_or(first);
        let aborted = self.aborted_in(&(first.base_offset..last.next_offset()), patience)?;
        // Afterwards, so that no entry can have gone unnoticed.
        self.check_unchanged(&first, &last)?;
        let mut ranges: Vec<_> =
            headers().filter_map(|it| aborted.holding(it.producer_id, it.base_offset)).collect();
        ranges.sort_unstable_by_key(|range| range.first_offset);
        ranges.dedup();
        Ok(ranges)
    }

    /// Whether the log still has these transactional batches and their markers. The entries of an abort go when its batches go.
    fn check_unchanged(&self, first: &BatchHeader, last: &BatchHeader) -> Result<(), ReadError> {
        let core = &self.state.lock().core;
        let (offset, offsets) = (first.base_offset, core.offsets());
        if first.next_offset() <= offsets.log_start() {
            let (log_start, log_end) = (offsets.log_start(), offsets.log_end());
            return Err(ReadError::OutOfRange { offset, log_start, log_end });
        }
        let is_unchanged = offset >= core.compaction().settled_to()
            && last.next_offset() <= offsets.last_stable()
            && core.epochs().epoch_at(last.last_offset()).is_none_or(|it| it == last.leader_epoch)
            && !self.is_deleted();
        if is_unchanged { Ok(()) } else { Err(ReadError::Outdated { offset }) }
    }

    /// The aborted transactions that overlap `offsets`, which lie below the last stable offset.
    pub(crate) fn aborted_in(
        &self,
        offsets: &Range<Offset>,
        patience: Patience,
    ) -> Result<Aborted, Miss> {
        let mut found = Vec::new();
        // Look in the tail first, because any batch that has left it by now is in the segments.
        let mut next = {
            let state = self.state.lock();
            state.tail.find_aborted(offsets, &mut found);
            state.tail.from(offsets.start).is_none().then_some(offsets.start)
        };
        let mut attempts = 0;
        while let Some(at) = next
            && let Some((segment, following)) = self.segment_from(at)
        {
            match segment.find_aborted(offsets, patience, &mut found)? {
                Some(stable_end) => next = following.filter(|_| stable_end < offsets.end),
                None if patience == Patience::CachedOnly => return Err(Miss::WouldWait),
                None if attempts == ATTEMPTS_MAX => {
                    return Err(ReadError::Outdated { offset: offsets.start }.into());
                }
                None => self.rebuild_aborts(&segment)?,
            }
            attempts = if next == Some(at) { attempts + 1 } else { 0 };
        }
        found.sort_unstable_by_key(|range| (range.producer_id, range.last_offset));
        Ok(Aborted(found))
    }

    /// The segment that holds `offset`, or else the first; and where the next one begins.
    fn segment_from(&self, offset: Offset) -> Option<(Arc<Segment>, Option<Offset>)> {
        let segments = &self.state.lock().segments;
        let base_offset = segments.range(..=offset).next_back().map_or(offset, |(base, _)| *base);
        let mut rest = segments.range(base_offset..);
        Some((Arc::clone(rest.next()?.1), rest.next().map(|(base, _)| *base)))
    }

    /// Makes a segment's index of aborts from the producer states at its base and its batches. Does nothing if the index is there, or if
    /// the segment has left the log.
    pub(crate) fn rebuild_aborts(&self, segment: &Arc<Segment>) -> Result<(), ReadError> {
        let _turn = segment.rebuilding_aborts.lock();
        if segment.knows_aborts() || !self.has(segment) {
            return Ok(());
        }
        tracing::info!(segment = %segment.path("log").display(), "rebuilding the transaction index");
        let rebuilt = self
            .replay_before(segment.base_offset)
            .and_then(|replay| self.index_aborts(segment, replay));
        match rebuilt {
            Err(_) if !self.has(segment) => Ok(()),
            rebuilt => rebuilt.inspect_err(|error| segment.note_damage(error)),
        }
    }

    fn index_aborts(&self, segment: &Arc<Segment>, mut replay: Replay) -> Result<(), ReadError> {
        let (mut index, mut position) = (AbortIndex::empty(), 0);
        // The last piece is read under the lock, or a busy writer would always be ahead.
        let mut files = None;
        loop {
            let (mut trace, mut count) = (Trace::default(), 0);
            replay.walk(segment, position, Offset::ZERO..Offset::MAX, |located, note| {
                trace.push(located.header.next_offset(), note);
                position += located.header.size_bytes() as u64;
                count += 1;
                count == REBUILD_BATCHES
            })?;
            let held = files.take().unwrap_or_else(|| self.files.lock());
            if !self.has(segment) {
                return Ok(());
            }
            index.extend(segment, &trace).map_err(|error| segment.abort_error(error))?;
            if position == segment.written_bytes() {
                return segment.install_aborts(index).map_err(|error| segment.abort_error(error));
            }
            files = (count < REBUILD_BATCHES).then_some(held);
        }
    }

    /// Reads a segment's index of aborts from its files again, and rebuilds it if they are wrong. For the scrubber.
    pub(crate) fn check_aborts(&self, segment: &Arc<Segment>) -> Result<(), ReadError> {
        {
            let _files = self.files.lock();
            if self.has(segment) {
                segment.reload_aborts();
            }
        }
        self.rebuild_aborts(segment)
    }
}
