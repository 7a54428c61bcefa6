//! Making producer states from a snapshot and the batches after it.
//!
//! Retention and compaction remove markers, but not the snapshots that show their transactions open. So a replay has a *floor*, below which
//! no readable batch needs a marker: the durable log start, or the end of what compaction has settled. It forgets the transactions that are
//! open there, as a replica that begins at the floor never knew them. One that goes on above the floor opens again with its next batch.

use std::ops::Range;

use thalweg_log_core::{AbortEntry, OVERDUE_UNCOUNTED_MAX, ProducerStates};
use thalweg_record::{BatchHeader, ControlRecord};
use thalweg_types::{AbortedRange, Offset, Timestamp};

use crate::error::ReadError;
use crate::segment::{Located, Segment};

#[derive(Debug)]
pub(crate) struct Replay {
    pub(crate) states: ProducerStates,
    floor: Offset,
    now: Timestamp,
    /// A log may have more request ids than fit into memory. A replay from a recent snapshot adds fewer than that has, and so keeps all.
    request_count_max: usize,
}

/// What the indexes of aborts need to know of a batch. Only a batch in or during a transaction has one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Note {
    pub(crate) aborted: Option<AbortedRange>,
    /// The start of the oldest transaction that is open after the batch, or else the end of the batch.
    pub(crate) stable_end: Offset,
}

impl Replay {
    /// Begins with the states at the offset `at`.
    pub(crate) fn new(
        mut states: ProducerStates,
        at: Offset,
        floor: Offset,
        now: Timestamp,
    ) -> Self {
        if at < floor {
            states.forget_open_transactions();
        }
        let request_count_max = OVERDUE_UNCOUNTED_MAX + 2 * states.requests().len();
        Self { states, floor, now, request_count_max }
    }

    pub(crate) fn apply(
        &mut self,
        header: &BatchHeader,
        control: Option<ControlRecord>,
    ) -> Option<Note> {
        let aborted = self.states.apply_with(header, control, self.now);
        self.states.trim_requests(self.request_count_max, self.now);
        if header.next_offset() <= self.floor {
            self.states.forget_open_transactions();
        }
        Note::of(header, aborted, &self.states)
    }

    /// Applies the batches of a segment that lie in `offsets`, from the one at `position` on. Stops after a batch for which `is_last` says so.
    pub(crate) fn walk(
        &mut self,
        segment: &Segment,
        position: u64,
        offsets: Range<Offset>,
        mut is_last: impl FnMut(&Located, Option<&Note>) -> bool,
    ) -> Result<(), ReadError> {
        let mut outcome = Ok(());
        segment.walk_from(position, |located| {
            let header = &located.header;
            if header.base_offset < offsets.start || header.next_offset() > offsets.end {
                return header.next_offset() > offsets.end;
            }
            match control_record(segment, located) {
                Ok(control) => {
                    let note = self.apply(header, control);
                    is_last(located, note.as_ref()) || header.next_offset() == offsets.end
                }
                Err(error) => {
                    outcome = Err(error);
                    true
                }
            }
        })?;
        outcome
    }
}

impl Note {
    /// `states` are those after the batch.
    pub(crate) fn of(
        header: &BatchHeader,
        aborted: Option<AbortedRange>,
        states: &ProducerStates,
    ) -> Option<Self> {
        let first_open = states.first_open();
        let stable_end = first_open.unwrap_or_else(|| header.next_offset());
        (header.attributes.is_transactional() || first_open.is_some())
            .then_some(Self { aborted, stable_end })
    }

    pub(crate) fn entry(&self) -> Option<AbortEntry> {
        self.aborted.map(|range| AbortEntry { range, stable_end: self.stable_end })
    }
}

fn control_record(
    segment: &Segment,
    located: &Located,
) -> Result<Option<ControlRecord>, ReadError> {
    if !located.header.attributes.is_control() {
        return Ok(None);
    }
    ControlRecord::parse(&located.header, &segment.read_batch(located)?)
        .map_err(|error| segment.corrupt(located.position, error))
}
