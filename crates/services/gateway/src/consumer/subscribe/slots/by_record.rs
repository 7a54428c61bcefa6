//! Acknowledgements by record (`done`), and the limits on what the gateway keeps for them.
//!
//! A stream does not say beforehand how it acknowledges, so the records of every stream are listed from the start.
//!
//! | the client has sent | at the limit |
//! |---|---|
//! | `done` | Records wait, in one partition or in all. |
//! | only `ack` | Records go on, and are not listed. If `done` follows after all, those are sent again. |
//! | neither | Records wait for a few seconds. Then the client counts as one that sends only `ack`. |

use thalweg_rpc::Error;

use super::{Slot, Slots};
use crate::convert::Name;

/// Most records of a partition that are sent from its first unfinished one on.
const SPAN_MAX: usize = 100_000;

/// A partition at that limit is read again from here, so that a fetch is not made for a single record.
const SPAN_RESUMED: usize = SPAN_MAX / 10 * 9;

/// Most unfinished records of a stream that has sent `done`, and most runs of them in any other. A run takes about 50 bytes.
const UNFINISHED_MAX: usize = 20_000;

/// A client may have got far more records before its first `done`. Rather than split them into more runs, the gateway sends some again.
const RUNS_MAX: usize = 2 * UNFINISHED_MAX;

/// How the client acknowledges.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Style {
    #[default]
    Unknown,
    Cumulative,
    /// It may send `ack` too.
    ByRecord,
}

/// What a record that the client names is to the member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    Held,
    /// It may have been sent before its partition was lost or moved.
    Lost,
    Other,
}

impl Slots {
    /// Lists records that were sent. Call [`Self::has_room_to_list`] once for each message.
    pub(crate) fn hold(&mut self, name: &Name, offsets: &[i64], has_room: bool) {
        let Some(slot) = self.slots.get_mut(name) else { return };
        if has_room && slot.unlisted_from.is_none() {
            slot.unfinished.add(offsets);
        } else {
            slot.unlisted_from = slot.unlisted_from.or_else(|| offsets.first().copied());
        }
        if self.style == Style::ByRecord {
            slot.advance();
        }
    }

    pub(crate) fn has_room_to_list(&self) -> bool {
        self.style != Style::Cumulative || self.run_count() < UNFINISHED_MAX
    }

    /// Applies `done`. Ignores a record that is finished already, or whose partition is lost. Fails for one that was never sent.
    pub(crate) fn finish(&mut self, records: Vec<(Name, i64)>) -> Result<(), Error> {
        if std::mem::replace(&mut self.style, Style::ByRecord) != Style::ByRecord {
            for slot in self.slots.values_mut() {
                if let Some(offset) = slot.unlisted_from.take() {
                    slot.rewind(offset);
                    self.has_reopened = true;
                }
                slot.advance();
            }
        }
        let mut run_count = self.run_count();
        for (name, offset) in records {
            let furthest = self.furthest.get(&name).copied();
            let slot = match self.slots.get_mut(&name) {
                None if furthest.is_some() => continue,
                Some(slot) if offset < slot.next.max(furthest.unwrap_or(0)) => slot,
                _ => return Err(never_sent(&name, offset, furthest)),
            };
            run_count -= slot.unfinished.run_count();
            let is_at_limit = run_count + slot.unfinished.run_count() >= RUNS_MAX;
            if is_at_limit && slot.unfinished.is_inside_run(offset) {
                slot.unfinished.forget_after(offset);
                slot.rewind(offset + 1);
                self.has_reopened = true;
            }
            slot.skipped_to.take_if(|first| offset >= *first);
            slot.unfinished.remove(offset);
            run_count += slot.unfinished.run_count();
            self.has_reopened |= slot.advance();
        }
        Ok(())
    }

    /// `is_unsent`: the record is listed, but still waits for its key.
    pub(crate) fn standing(&self, name: &Name, offset: i64, is_unsent: bool) -> Standing {
        if !is_unsent && self.slots.get(name).is_some_and(|slot| slot.unfinished.has(offset)) {
            Standing::Held
        } else if self.furthest_before.get(name).is_some_and(|furthest| offset < *furthest) {
            Standing::Lost
        } else {
            Standing::Other
        }
    }

    /// How many more records may be sent, of all partitions together.
    pub(crate) fn room(&self) -> usize {
        match self.style {
            Style::ByRecord => UNFINISHED_MAX.saturating_sub(self.held_count()),
            _ if self.awaits_style() => 0,
            _ => usize::MAX,
        }
    }

    /// How many more records of one partition may be sent. At least 1 if it is read.
    pub(crate) fn room_in(&self, name: &Name) -> usize {
        let slot = self.slots.get(name).filter(|_| self.style == Style::ByRecord);
        slot.map_or(usize::MAX, |slot| SPAN_MAX.saturating_sub(slot.unfinished.span_count()))
    }

    /// Whether records wait until the client shows how it acknowledges.
    pub(crate) fn awaits_style(&self) -> bool {
        self.style == Style::Unknown && self.run_count() >= UNFINISHED_MAX
    }

    pub(crate) fn assume_cumulative(&mut self) {
        if self.style == Style::Unknown {
            self.style = Style::Cumulative;
        }
    }

    /// Whether an acknowledgement has changed what is to be fetched, since the last call.
    pub(crate) fn take_reopened(&mut self) -> bool {
        std::mem::take(&mut self.has_reopened)
    }

    /// Call it before each commit. A record that is the first unfinished one at two commits in a row counts as stuck.
    pub(crate) fn note_stuck(&mut self) {
        if self.style == Style::ByRecord {
            for slot in self.slots.values_mut() {
                let first = slot.unfinished.first();
                let earlier = std::mem::replace(&mut slot.first_at_commit, first);
                slot.stuck = first.filter(|_| first == earlier);
            }
        }
    }

    fn run_count(&self) -> usize {
        self.slots.values().map(|slot| slot.unfinished.run_count()).sum()
    }
}

impl Slot {
    /// Acknowledges everything before the first unfinished record. Returns whether that lets a partition at its limit be read again.
    pub(super) fn advance(&mut self) -> bool {
        self.acknowledged = self.acknowledged.max(self.unfinished.first().unwrap_or(self.sent));
        self.settle();
        let (span_count, was_full) = (self.unfinished.span_count(), self.is_full);
        self.is_full = span_count >= SPAN_MAX || (was_full && span_count > SPAN_RESUMED);
        was_full && !self.is_full
    }

    /// The records from `offset` on will be sent again. None of them may be listed.
    fn rewind(&mut self, offset: i64) {
        self.next = offset.max(self.acknowledged);
        self.sent = self.next;
    }
}

pub(crate) fn never_sent((topic, partition): &Name, offset: i64, furthest: Option<i64>) -> Error {
    let sent = match furthest {
        Some(end) => format!("only records before offset {end}"),
        None => "no record".to_owned(),
    };
    Error::invalid_request(format!(
        "done names offset {offset} of {}-{partition}, but this stream has sent {sent} of that \
         partition; name the record's own offset, on the stream that has sent it",
        crate::convert::shown(topic)
    ))
}

#[cfg(test)]
mod tests {
    use thalweg_types::Offset;

    use super::super::tests::{name, slots};
    use super::*;
    use crate::groups::offsets::UNFINISHED_NOTE;

    /// From partition 0, which starts at offset 10.
    fn send(slots: &mut Slots, offsets: impl IntoIterator<Item = i64>) {
        let (offsets, has_room) = (Vec::from_iter(offsets), slots.has_room_to_list());
        let end = offsets.last().unwrap() + 1;
        slots.sent(&name(0), Some(end), Offset(end));
        slots.hold(&name(0), &offsets, has_room);
    }

    fn finish(slots: &mut Slots, offsets: impl IntoIterator<Item = i64>) {
        slots.finish(offsets.into_iter().map(|offset| (name(0), offset)).collect()).unwrap();
    }

    fn acknowledged(slots: &Slots) -> i64 {
        slots.slots[&name(0)].acknowledged
    }

    #[test]
    fn a_stream_has_a_limit_on_its_unfinished_records() {
        let mut slots = slots();
        send(&mut slots, 10..20_011);
        assert_eq!(slots.room(), usize::MAX, "one run costs nothing");
        finish(&mut slots, [500]);
        assert_eq!(slots.room(), 0);
        finish(&mut slots, [700, 700, 600]);
        assert_eq!(slots.room(), 2);
    }

    #[test]
    fn a_cumulative_client_is_not_held_up_by_gaps_and_loses_nothing_if_it_turns_to_done() {
        let mut slots = slots();
        send(&mut slots, (10..40_010).step_by(2));
        assert!(slots.awaits_style() && slots.room() == 0);
        slots.assume_cumulative();
        send(&mut slots, [50_000, 50_002, 50_004]);
        assert_eq!((slots.room(), slots.run_count()), (usize::MAX, UNFINISHED_MAX));
        slots.acknowledge(&name(0), 50_001).unwrap();
        finish(&mut slots, [50_004]);
        assert!(slots.take_reopened() && slots.wanted(&name(0)) == Some(Offset(50_001)));
        assert_eq!(acknowledged(&slots), 50_001);
    }

    #[test]
    fn no_order_of_finishing_makes_the_list_grow_beyond_its_limit() {
        let mut slots = slots();
        send(&mut slots, 10..1_000_000);
        finish(&mut slots, (11..100_000).step_by(2));
        assert_eq!((slots.run_count(), acknowledged(&slots)), (RUNS_MAX, 10));
        finish(&mut slots, (10..100_000).step_by(2));
        assert_eq!(
            slots.wanted(&name(0)),
            Some(Offset(80_010)),
            "the later records are sent again"
        );
        assert_eq!(acknowledged(&slots), 80_010);
    }

    #[test]
    fn a_stuck_record_is_noted_in_one_commit() {
        let mut slots = slots();
        send(&mut slots, [12, 13]);
        finish(&mut slots, [13]);
        let commit = |slots: &mut Slots| {
            slots.note_stuck();
            let position = slots.to_commit().remove(&name(0))?;
            slots.committed(&name(0), &position);
            Some((position.offset, position.metadata == UNFINISHED_NOTE))
        };
        assert_eq!(
            [(); 3].map(|()| commit(&mut slots)),
            [Some((12, false)), Some((12, true)), None]
        );
        finish(&mut slots, [12]);
        assert_eq!(commit(&mut slots), Some((14, false)));
    }
}
