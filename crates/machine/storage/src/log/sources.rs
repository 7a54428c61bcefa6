//! The log's segments as compaction, repairs and the scrubber see them.

use std::ops::Range;
use std::sync::Arc;

use thalweg_log_core::{ProducerStates, SegmentFacts};
use thalweg_types::Offset;

use super::Log;
use super::truncate::replay_floor;
use crate::damage::DamagedRange;
use crate::error::ReadError;
use crate::replay::Replay;
use crate::segment::{Segment, Source};

impl Log {
    /// The damage that the scrubber has found, in the order of the log. It may lie below the log start.
    pub fn damaged_ranges(&self) -> Vec<DamagedRange> {
        self.state.lock().segments.values().flat_map(|segment| segment.damaged_ranges()).collect()
    }

    /// The segments that overlap `offsets`, as far as they are in files. May wait for the segment writer.
    pub(crate) fn sources(&self, offsets: Range<Offset>) -> Vec<Source> {
        let files = self.files.lock();
        let state = self.state.lock();
        let (newest, epochs) = (&files.checkpoint.active, Arc::new(state.core.epochs().clone()));
        let ended = state.core.segments().iter().filter(|it| it.base_offset < newest.base_offset);
        let overlaps = |it: &&SegmentFacts| {
            it.base_offset.max(offsets.start) < it.next_offset.min(offsets.end)
        };
        let source = |facts: &SegmentFacts| {
            let segment = Arc::clone(state.segments.get(&facts.base_offset)?);
            Some(Source { segment, facts: *facts, epochs: Arc::clone(&epochs) })
        };
        ended.chain([newest]).filter(overlaps).filter_map(source).collect()
    }

    /// Notes all the damage in a segment, unless the segment was replaced while it was read.
    pub(crate) fn report_damage(&self, source: &Source, damaged: Vec<DamagedRange>) {
        let _files = self.files.lock();
        if self.has(&source.segment) {
            source.segment.set_damaged_ranges(damaged);
        }
    }

    /// Whether the segment is still part of the log.
    pub(super) fn has(&self, segment: &Arc<Segment>) -> bool {
        let state = self.state.lock();
        state.segments.get(&segment.base_offset).is_some_and(|it| Arc::ptr_eq(it, segment))
    }

    /// From the log start to the active segment, as the durable checkpoint has them. Only segments below the end may be rewritten (K3).
    pub(crate) fn checkpointed(&self) -> Range<Offset> {
        let files = self.files.lock();
        files.durable_log_start..files.durable_active_base
    }

    /// The producer states at an offset in the segments. Waits for the disk, without a lock.
    pub(crate) fn producers_before(&self, offset: Offset) -> Result<ProducerStates, ReadError> {
        if self.inspect(|core| core.producers().is_empty()) {
            return Ok(ProducerStates::default());
        }
        Ok(self.replay_before(offset)?.states)
    }

    /// A replay that has reached an offset in the segments. Waits for the disk, without a lock.
    pub(super) fn replay_before(&self, offset: Offset) -> Result<Replay, ReadError> {
        let (snapshots, segments, floor) = {
            let files = self.files.lock();
            let state = self.state.lock();
            (files.snapshots.clone(), state.segments.clone(), replay_floor(&state, &files))
        };
        Ok(self.rebuild_producers(&snapshots, &segments, floor, offset)?.0)
    }
}
