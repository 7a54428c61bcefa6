//! Repairs a segment: copies its whole batches, and fills each damaged range with another replica's batches.
//!
//! The result is swapped in like a compacted segment, so it lies on other blocks of the disk, and a crash cannot make the damage worse.
//! The caller fetches the batches, because this crate knows no network.

use std::ops::Range;
use std::sync::Arc;

use thalweg_log_core::EpochIndex;
use thalweg_log_core::compaction::State;
use thalweg_record::{BatchHeader, Batches, verify_crc};
use thalweg_types::{LeaderEpoch, Offset};

use super::{Claim, Log, Rewrite};
use crate::dir::{LogDir, Throttle};
use crate::error::{ReadError, RewriteError};
use crate::segment::Reader;

mod markers;

use markers::Markers;

/// The repair of one segment. Call [`Self::next_missing`] and fill what it returns until it returns nothing, then [`Self::finish`].
/// Dropping it leaves the log as it is. All methods wait for the disk, and so does dropping it.
#[derive(Debug)]
pub struct Repair {
    log: Arc<Log>,
    reader: Reader,
    rewrite: Rewrite,
    throttle: Throttle,
    /// Durable. Damage below it needs no other replica.
    log_start: Offset,
    /// The rest of the current damaged range.
    missing: Range<Offset>,
    /// Of the last whole batch.
    last_epoch: LeaderEpoch,
    /// The log's compaction state with the batches supplied so far.
    state: State,
    markers: Markers,
}

impl LogDir {
    /// Begins the repair of a segment, which is ended first if it is the active one. Waits for the disk.
    pub fn begin_repair(
        &self,
        log: &Arc<Log>,
        segment_base_offset: Offset,
    ) -> Result<Repair, RewriteError> {
        let claim = Claim::new(log)?;
        if log.inspect(|core| core.active_segment().base_offset) == segment_base_offset {
            log.roll()?;
        }
        self.inner.checkpoint_logs(&[log.id()])?;
        let checkpointed = log.checkpointed();
        let source = log.sources(segment_base_offset..checkpointed.end).into_iter().next();
        let source = source.filter(|source| source.facts.base_offset == segment_base_offset);
        let source = source.ok_or(RewriteError::Interrupted)?;
        Ok(Repair {
            log: Arc::clone(log),
            reader: Reader::new(&source),
            markers: Markers::at_start_of(log, &source.segment),
            rewrite: Rewrite::new(&claim, &[source]),
            throttle: Throttle::unlimited(&log.shared),
            log_start: checkpointed.start,
            missing: Offset::ZERO..Offset::ZERO,
            last_epoch: LeaderEpoch(0),
            state: log.compaction(),
        })
    }
}

impl Repair {
    /// Copies whole batches up to the next damage, and returns the offsets that are missing there.
    pub fn next_missing(&mut self) -> Result<Option<Range<Offset>>, RewriteError> {
        while self.wanted().is_empty() {
            self.skip_deleted(self.missing.end)?;
            match self.reader.next(&mut self.throttle) {
                Ok(Some((header, batch))) => {
                    self.rewrite.push(&header, batch, &mut self.throttle)?;
                    self.markers.pass(&header, batch);
                    self.last_epoch = header.leader_epoch;
                }
                Ok(None) => return Ok(None),
                Err(RewriteError::Read(ReadError::Corrupt { reason, .. })) => {
                    self.missing = self.reader.skip_damage(reason, &mut self.throttle)?.offsets;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Some(self.wanted()))
    }

    /// Takes `batches` that begin with the first missing offset, from a replica whose compaction state is `source`. They may end before
    /// or after the missing range. After [`RewriteError::Unusable`] nothing was taken, and another replica can be tried.
    pub fn supply(&mut self, batches: &[u8], source: &State) -> Result<(), RewriteError> {
        let offset = self.wanted().start;
        let unusable = |reason: &str| RewriteError::Unusable { offset, reason: reason.to_owned() };
        let (epochs, offsets) = self.log.inspect(|core| (core.epochs().clone(), core.offsets()));
        if offset < offsets.log_start() {
            return Err(RewriteError::Interrupted);
        }
        let is_cleaned = offset < source.marks.cleaned.end_offset;
        if is_cleaned && !source.marks.are_within(&epochs, offsets.recovery_point()) {
            return Err(unusable("they were compacted with records that this replica lacks"));
        }
        let state = self.log.compaction().repaired(&self.wanted(), source);
        let state =
            state.ok_or_else(|| unusable("the replicas have erased different tombstones"))?;
        let fitting = self.fitting(batches, &epochs).map_err(|reason| unusable(&reason))?;
        // This log may have had those batches settled, and then knows of no abort.
        let cleaned_end = self.log.compaction().marks.cleaned.end_offset;
        if fitting
            .iter()
            .any(|(it, _)| it.attributes.awaits_marker() && it.base_offset < cleaned_end)
        {
            return Err(unusable("their transactions must be compacted there first"));
        }
        for (header, batch) in fitting {
            self.skip_deleted(header.base_offset)?;
            self.rewrite.push(&header, batch, &mut self.throttle)?;
            self.markers.pass(&header, batch);
            self.missing.start = header.next_offset();
        }
        self.state = merged(self.state, state);
        Ok(())
    }

    /// Gives up the missing records below `end`, where a batch begins: holes take their place. Lost markers are written again.
    pub fn give_up(&mut self, end: Offset) -> Result<(), RewriteError> {
        let start = self.wanted().start;
        let end = end.clamp(start, self.missing.end);
        self.skip_deleted(start)?;
        let mut from = start;
        for (header, batch) in self.markers.lost_in(&self.log, start..end) {
            self.push_holes(from..header.base_offset)?;
            self.rewrite.push(&header, &batch, &mut self.throttle)?;
            self.markers.pass(&header, &batch);
            from = header.next_offset();
        }
        self.push_holes(from..end)?;
        self.missing.start = end;
        Ok(())
    }

    fn push_holes(&mut self, Range { start, end }: Range<Offset>) -> Result<(), RewriteError> {
        // The high watermark must stay between two batches.
        let middle = self.log.offsets().high_watermark().clamp(start, end);
        [start..middle, middle..end].into_iter().try_for_each(|offsets| {
            self.rewrite.end_hole(&mut self.throttle)?;
            self.rewrite.push_holes(offsets, &mut self.throttle)
        })
    }

    /// Swaps the repaired segment in, once nothing is missing.
    pub fn finish(mut self) -> Result<(), RewriteError> {
        self.rewrite.swap(|state| merged(state, self.state), &mut self.throttle)?;
        self.log.retry_compaction();
        self.reader.into_segment().reclaim(&mut self.throttle);
        Ok(())
    }

    fn wanted(&self) -> Range<Offset> {
        self.missing.start.max(self.log_start).min(self.missing.end)..self.missing.end
    }

    /// Covers the missing offsets below `end` with a hole. They lie below the log start.
    fn skip_deleted(&mut self, end: Offset) -> Result<(), RewriteError> {
        if let Some(hole) = BatchHeader::hole(self.missing.start..end, self.last_epoch) {
            self.rewrite.push(&hole, &hole.to_bytes(), &mut self.throttle)?;
            self.missing.start = end;
        }
        Ok(())
    }

    /// The batches that belong into the missing range, verified. Holes are trimmed to it.
    fn fitting<'a>(
        &self,
        batches: &'a [u8],
        epochs: &EpochIndex,
    ) -> Result<Vec<(BatchHeader, &'a [u8])>, String> {
        let Range { start: mut next, end } = self.wanted();
        // Only the first batch may begin earlier, if the log start lies in it.
        let mut earliest = self.missing.start;
        let (mut batches, mut fitting) = (Batches::new(batches), Vec::new());
        while next < end
            && let Some(batch) = batches.next()
        {
            let (mut header, batch) = batch.map_err(|error| error.to_string())?;
            verify_crc(batch, &header).map_err(|error| error.to_string())?;
            if header.is_hole() {
                let offsets = header.base_offset.max(next)..header.next_offset().min(end);
                header = BatchHeader::hole(offsets, header.leader_epoch).unwrap_or(header);
            }
            // One leader writes one batch at one offset, so an equal epoch means equal records.
            let is_ours = [next, header.last_offset()].map(|it| epochs.epoch_at(it))
                == [Some(header.leader_epoch); 2];
            if !is_ours
                || !(earliest..=next).contains(&header.base_offset)
                || !(next..end).contains(&header.last_offset())
            {
                return Err("their offsets or leader epochs do not match this log".to_owned());
            }
            fitting.push((header, batch));
            (earliest, next) = (header.next_offset(), header.next_offset());
        }
        if fitting.is_empty() { Err("there are none".to_owned()) } else { Ok(fitting) }
    }
}

/// A state that is valid for a log with batches of both.
fn merged(mut state: State, other: State) -> State {
    state.marks.extend(other.marks.cleaned);
    state.marks.erased_to = state.marks.erased_to.max(other.marks.erased_to);
    state.clean_end = state.clean_end.min(other.clean_end);
    state
}
