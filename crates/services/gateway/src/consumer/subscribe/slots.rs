//! The partitions assigned to a member, and the offsets that it has reached in each.
//!
//! ```text
//!      committed ──── acknowledged ──── sent ──── next to be read
//!  0 ──────│────────────────│─────────────│────────────│──► offsets
//! ```
//!
//! The offsets keep this order; a seek moves no offset past an unfinished record but the last. Only acknowledged offsets are committed. The gap after the last
//! record sent (transaction markers, aborted records, records removed by compaction) counts as acknowledged together with that record.

mod abandoned;
mod by_record;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_invariants::{Mutant, mutant};
use thalweg_rpc::Error;
use thalweg_types::Offset;

use super::unfinished::Unfinished;
use crate::convert::Name;
use crate::groups::abandoned::Abandoned;
use crate::groups::offsets::{GroupOffset, UNFINISHED_NOTE};
use by_record::Style;
pub(super) use by_record::{Standing, never_sent};

/// One partition.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Slot {
    /// The client has acknowledged everything before this offset.
    acknowledged: i64,
    /// The offset after the last record sent to the client.
    sent: i64,
    next: i64,
    /// The last committed offset. `None` while a start at the log's end is uncommitted. Reading waits, as a successor would start later.
    committed: Option<i64>,
    /// Whether that commit had the [`UNFINISHED_NOTE`].
    is_noted: bool,
    /// Empty if the client gets batches.
    unfinished: Unfinished,
    /// The records from here on were sent without being listed as unfinished.
    unlisted_from: Option<i64>,
    /// The first unfinished record when the last commit began.
    first_at_commit: Option<i64>,
    /// The same, if it was also the first at the commit before.
    stuck: Option<i64>,
    last_ack: Option<i64>,
    /// Too many records were sent after the first unfinished one.
    is_full: bool,
    /// Reading has gone on here after deleted records. Nothing is committed until an acknowledgement from here on shows that the client has
    /// read the warning, so that otherwise the next member gets it.
    skipped_to: Option<i64>,
    /// What earlier members have noted at this offset, or what this one leaves for the next.
    abandoned: Option<Abandoned>,
    is_paused: bool,
    is_revoking: bool,
}

/// The slots of all assigned partitions.
#[derive(Debug, Default)]
pub(super) struct Slots {
    slots: BTreeMap<Name, Slot>,
    /// The highest offset ever sent of each partition, even before a seek or in an earlier assignment. Late acknowledgements may reach it.
    furthest: BTreeMap<Name, i64>,
    /// The same, as it was when the partition was last lost or moved.
    furthest_before: BTreeMap<Name, i64>,
    /// The stream has ended, and its last commit has the slots' `abandoned`.
    is_abandoned: bool,
    /// The topics of partitions that were taken from the client before it had acknowledged their records.
    pub(super) unfinished_topics: BTreeSet<String>,
    style: Style,
    /// An `ack` has covered the last record sent. A client whose `ack`s are one short can never do that.
    has_acked_all: bool,
    has_reopened: bool,
}

impl Slot {
    fn at(offset: i64) -> Self {
        Self {
            acknowledged: offset,
            sent: offset,
            next: offset,
            committed: Some(offset),
            is_noted: false,
            unfinished: Unfinished::default(),
            unlisted_from: None,
            first_at_commit: None,
            stuck: None,
            last_ack: None,
            is_full: false,
            skipped_to: None,
            abandoned: None,
            is_paused: false,
            is_revoking: false,
        }
    }

    fn is_read(&self) -> bool {
        !self.is_paused && !self.is_full && !self.is_revoking && self.committed.is_some()
    }

    /// Something was sent and not acknowledged.
    fn is_waiting(&self) -> bool {
        self.acknowledged < self.sent
    }

    fn move_to(&mut self, offset: i64) {
        let Self { committed, is_noted, is_paused, is_revoking, .. } = *self;
        *self = Self { committed, is_noted, is_paused, is_revoking, ..Self::at(offset) };
    }

    /// Like [`Self::move_to`], but unfinished records before `offset` stay so.
    fn jump_to(&mut self, offset: i64) {
        if !self.is_waiting() || offset <= self.acknowledged {
            return self.move_to(offset);
        }
        self.unlisted_from.take_if(|from| *from >= offset);
        let is_listed = self.unfinished.count() > 0 && self.unlisted_from.is_none();
        let listed_end = self.unfinished.forget_from(offset).unwrap_or(self.acknowledged);
        self.sent = if is_listed { listed_end } else { self.sent.min(offset) };
        (self.next, self.last_ack, self.is_full) = (offset, None, false);
        self.settle();
    }

    fn is_stuck(&self) -> bool {
        self.stuck == Some(self.acknowledged)
    }

    fn position(&self, is_abandoned: bool) -> GroupOffset {
        let metadata = match self.abandoned.filter(|_| is_abandoned) {
            Some(abandoned) => abandoned.to_string(),
            None if self.is_stuck() => UNFINISHED_NOTE.to_owned(),
            None => String::new(),
        };
        let offset = if mutant!(Mutant::M140) { self.sent } else { self.acknowledged };
        GroupOffset { metadata, ..GroupOffset::at(offset.max(self.acknowledged)) }
    }

    fn settle(&mut self) {
        if !self.is_waiting() {
            self.unlisted_from = None;
            self.acknowledged = self.acknowledged.max(self.next);
        }
    }
}

impl Slots {
    /// Moves a partition to the position that was found, which `is_end` of its log. Returns whether the partition is new.
    pub(super) fn place(&mut self, name: &Name, offset: i64, is_end: bool) -> bool {
        let is_new = !self.has(name);
        self.note_move(name);
        let slot = self.slots.entry(name.clone()).or_insert_with(|| Slot::at(offset));
        slot.move_to(offset);
        slot.committed = (!is_end).then_some(offset);
        is_new
    }

    /// Has a start committed while it is read, so that the next member is told of records that are deleted before their turn.
    pub(super) fn commit_start(&mut self, name: &Name) {
        self.committed(name, &GroupOffset::at(Offset::NONE.0));
    }

    pub(super) fn has(&self, name: &Name) -> bool {
        self.slots.contains_key(name)
    }

    /// Removes the partitions that are being revoked, or all of them, and returns their names.
    pub(super) fn remove(&mut self, all: bool) -> Vec<Name> {
        let removed = self.slots.extract_if(.., |_, slot| all || slot.is_revoking);
        let note = |(name, slot): (Name, Slot)| {
            self.unfinished_topics.extend(slot.is_waiting().then(|| name.0.clone()));
            self.furthest_before.extend(self.furthest.get(&name).map(|it| (name.clone(), *it)));
            name
        };
        removed.map(note).collect()
    }

    /// The partition's next offset, if it may be read.
    pub(super) fn wanted(&self, name: &Name) -> Option<Offset> {
        self.slots.get(name).filter(|slot| slot.is_read()).map(|slot| Offset(slot.next))
    }

    /// Whether the client may still acknowledge a record from `offset` on. No other record may be sent with its offset before that.
    pub(super) fn is_waiting_from(&self, name: &Name, offset: i64) -> bool {
        self.slots.get(name).is_some_and(|slot| slot.is_waiting() && offset < slot.sent)
    }

    pub(super) fn is_at(&self, name: &Name, next: Offset) -> bool {
        self.slots.get(name).is_some_and(|slot| slot.next == next.0)
    }

    /// Goes on after a change of the log.
    pub(super) fn go_on(&mut self, name: &Name, offset: i64) {
        self.note_move(name);
        if let Some(slot) = self.slots.get_mut(name) {
            let has_skipped = slot.skipped_to.is_some() || offset > slot.next;
            slot.jump_to(offset);
            slot.skipped_to = has_skipped.then_some(offset);
        }
    }

    /// Reading goes on at `next`; the client has been sent records up to `records_end`, if any.
    pub(super) fn sent(&mut self, name: &Name, records_end: Option<i64>, next: Offset) {
        if let Some(slot) = self.slots.get_mut(name) {
            slot.next = slot.next.max(next.0);
            let furthest = self.furthest.entry(name.clone()).or_insert(slot.next);
            *furthest = slot.next.max(*furthest);
            slot.sent = slot.sent.max(records_end.unwrap_or(slot.sent));
            slot.settle();
        }
    }

    /// The number of unfinished records. Subtracting offsets would give a wrong count, because offsets can have gaps.
    pub(super) fn held_count(&self) -> usize {
        self.slots.values().map(|slot| slot.unfinished.count()).sum()
    }

    /// Applies an acknowledgement. Ignores it for a lost partition or records sent before a seek. Fails for records that were never sent.
    pub(super) fn acknowledge(&mut self, name: &Name, next: i64) -> Result<(), Error> {
        self.assume_cumulative();
        let Some(slot) = self.slots.get_mut(name) else { return Ok(()) };
        let furthest = self.furthest.get(name).map_or(slot.next, |sent| slot.next.max(*sent));
        if next > furthest {
            return Err(Error::invalid_request(format!(
                "cannot ack {}-{} up to offset {next}: only records before offset {furthest} were \
                 sent",
                name.0, name.1
            )));
        }
        if next > slot.next {
            return Ok(());
        }
        self.has_acked_all |= slot.is_waiting() && next >= slot.sent;
        (slot.acknowledged, slot.last_ack) = (slot.acknowledged.max(next), Some(next));
        slot.skipped_to.take_if(|offset| next > *offset);
        slot.unfinished.remove_before(next);
        slot.settle();
        if self.style == Style::ByRecord {
            self.has_reopened |= slot.advance();
        }
        Ok(())
    }

    /// Whether the client has yet to show that it knows which offset an `ack` takes.
    pub(super) fn may_ack_short(&self) -> bool {
        self.style == Style::Cumulative && !self.has_acked_all
    }

    /// A partition whose last `ack` named the last record that was sent, instead of the offset after it.
    pub(super) fn short_ack(&self) -> Option<(&Name, i64)> {
        let is_short = |slot: &Slot| slot.is_waiting() && slot.last_ack == Some(slot.sent - 1);
        let (name, slot) = self.slots.iter().find(|(_, slot)| is_short(slot))?;
        self.may_ack_short().then_some((name, slot.sent - 1))
    }

    pub(super) fn pause(&mut self, name: &Name, is_paused: bool) {
        if let Some(slot) = self.slots.get_mut(name) {
            slot.is_paused = is_paused;
        }
    }

    /// Moves the partition to `offset`. Once the records before it are finished, it is committed, even if it is below the committed offset.
    pub(super) fn seek(&mut self, name: &Name, offset: i64) {
        self.note_move(name);
        if let Some(slot) = self.slots.get_mut(name).filter(|slot| !slot.is_revoking) {
            slot.jump_to(offset);
            slot.skipped_to = None;
        }
    }

    /// Leaves the records from `offset` on unread, which the client has not been sent.
    pub(super) fn take_back(&mut self, name: &Name, offset: i64) {
        if let Some(slot) = self.slots.get_mut(name) {
            let kept = (slot.skipped_to, slot.abandoned);
            slot.jump_to(offset);
            (slot.skipped_to, slot.abandoned) = kept;
        }
    }

    fn note_move(&mut self, name: &Name) {
        self.furthest_before.extend(self.furthest.get(name).map(|it| (name.clone(), *it)));
    }

    pub(super) fn names(&self) -> Vec<Name> {
        self.slots.keys().cloned().collect()
    }

    pub(super) fn is_paused(&self, name: &Name) -> bool {
        self.slots.get(name).is_some_and(|slot| slot.is_paused)
    }

    pub(super) fn is_revoking(&self, name: &Name) -> bool {
        self.slots.get(name).is_some_and(|slot| slot.is_revoking)
    }

    pub(super) fn revoke<'a>(&mut self, names: impl IntoIterator<Item = &'a Name>) {
        for name in names {
            if let Some(slot) = self.slots.get_mut(name) {
                slot.is_revoking = true;
            }
        }
    }

    /// Whether all records sent from the partitions being revoked are acknowledged.
    pub(super) fn can_give_up(&self) -> bool {
        !self.slots.values().any(|slot| slot.is_revoking && slot.is_waiting())
    }

    pub(super) fn revoking(&self) -> Vec<Name> {
        let revoking = self.slots.iter().filter(|(_, slot)| slot.is_revoking);
        revoking.map(|(name, _)| name.clone()).collect()
    }

    /// The client owes an acknowledgement.
    pub(super) fn is_waiting(&self) -> bool {
        self.slots.values().any(Slot::is_waiting)
    }

    /// One partition for which it does, with the offset up to which that is acknowledged.
    pub(super) fn first_waiting(&self) -> Option<(&Name, i64)> {
        let (name, slot) = self.slots.iter().find(|(_, slot)| slot.is_waiting())?;
        Some((name, slot.acknowledged))
    }

    /// The acknowledged positions that are not committed yet.
    pub(super) fn to_commit(&self) -> BTreeMap<Name, GroupOffset> {
        let is_new = |slot: &Slot| {
            slot.committed != Some(slot.acknowledged)
                || slot.is_noted != slot.is_stuck()
                || self.is_abandoned && slot.abandoned.is_some()
        };
        let news = self.slots.iter().filter(|(_, slot)| is_new(slot) && slot.skipped_to.is_none());
        news.map(|(name, slot)| (name.clone(), slot.position(self.is_abandoned))).collect()
    }

    pub(super) fn acknowledged(&self, name: &Name) -> i64 {
        self.slots.get(name).map_or(0, |slot| slot.acknowledged)
    }

    /// The position for a partition that may be committed up to `offset`, unless that is nothing new.
    pub(super) fn to_commit_at(&self, name: &Name, offset: i64) -> Option<GroupOffset> {
        let slot = self.slots.get(name)?;
        if offset == slot.acknowledged {
            let is_new = slot.is_noted != slot.is_stuck() || self.is_abandoned;
            return (is_new || slot.committed != Some(offset))
                .then(|| slot.position(self.is_abandoned));
        }
        (slot.committed != Some(offset)).then(|| GroupOffset::at(offset))
    }

    /// Whether a partition cannot be read until its starting position is committed.
    pub(super) fn is_held_up(&self) -> bool {
        self.slots.values().any(|slot| slot.committed.is_none())
    }

    /// The starting positions that must be committed before they are read from.
    pub(super) fn held_up(&self) -> BTreeMap<Name, GroupOffset> {
        let held = self.slots.iter().filter(|(_, slot)| slot.committed.is_none());
        held.map(|(name, slot)| (name.clone(), GroupOffset::at(slot.acknowledged))).collect()
    }

    pub(super) fn committed(&mut self, name: &Name, position: &GroupOffset) {
        if let Some(slot) = self.slots.get_mut(name) {
            slot.committed = Some(position.offset);
            slot.is_noted = position.metadata == UNFINISHED_NOTE;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn name(partition: i32) -> Name {
        ("orders".to_owned(), partition)
    }

    fn readable(slots: &Slots) -> Vec<i32> {
        (0..3).filter(|partition| slots.wanted(&name(*partition)).is_some()).collect()
    }

    pub(super) fn slots() -> Slots {
        let mut slots = Slots::default();
        slots.place(&name(0), 10, false);
        slots.place(&name(1), 20, false);
        slots
    }

    #[test]
    fn only_what_is_acknowledged_is_committed() {
        let mut slots = slots();
        slots.sent(&name(0), Some(15), Offset(15));
        assert_eq!(slots.to_commit(), BTreeMap::new());
        slots.acknowledge(&name(0), 12).unwrap();
        assert_eq!(slots.to_commit(), BTreeMap::from([(name(0), GroupOffset::at(12))]));
        slots.committed(&name(0), &GroupOffset::at(12));
        assert_eq!(slots.to_commit(), BTreeMap::new());
        assert!(slots.is_waiting());
    }

    #[test]
    fn acknowledgements_go_neither_back_nor_beyond_what_was_sent() {
        let mut slots = slots();
        slots.sent(&name(0), Some(15), Offset(15));
        slots.acknowledge(&name(0), 14).unwrap();
        slots.acknowledge(&name(0), 11).unwrap();
        assert_eq!(slots.to_commit(), BTreeMap::from([(name(0), GroupOffset::at(14))]));
        assert!(slots.acknowledge(&name(0), 16).is_err());
        assert_eq!(slots.acknowledge(&name(9), 1_000), Ok(()), "not assigned any more");
    }

    #[test]
    fn what_is_paused_or_given_up_is_not_read() {
        let mut slots = slots();
        slots.pause(&name(0), true);
        assert_eq!(readable(&slots), [1]);
        slots.revoke([&name(1)]);
        assert!(readable(&slots).is_empty());
        slots.pause(&name(0), false);
        assert!(slots.wanted(&name(0)) == Some(Offset(10)) && slots.wanted(&name(1)).is_none());
    }

    #[test]
    fn the_end_of_a_log_is_committed_before_anything_is_read_from_there() {
        let mut slots = slots();
        assert!(slots.place(&name(2), 30, true));
        assert!(!slots.place(&name(0), 40, true), "it had a position before");
        assert_eq!(readable(&slots), [1]);
        let ends = [(name(0), GroupOffset::at(40)), (name(2), GroupOffset::at(30))];
        assert_eq!(slots.to_commit(), BTreeMap::from(ends));
        assert!(slots.is_held_up());
        slots.committed(&name(0), &GroupOffset::at(40));
        slots.committed(&name(2), &GroupOffset::at(30));
        assert!(!slots.is_held_up());
        assert!(
            slots.wanted(&name(0)) == Some(Offset(40))
                && slots.wanted(&name(2)) == Some(Offset(30))
        );
    }

    #[test]
    fn a_partition_is_given_up_when_what_was_sent_is_acknowledged() {
        let mut slots = slots();
        slots.sent(&name(1), Some(22), Offset(22));
        slots.revoke([&name(0), &name(1)]);
        assert!(!slots.can_give_up());
        slots.acknowledge(&name(1), 22).unwrap();
        assert!(slots.can_give_up());
        assert_eq!(slots.revoking(), [name(0), name(1)]);
    }

    #[test]
    fn deleted_records_are_committed_only_with_a_record_that_followed_their_warning() {
        let mut slots = slots();
        slots.sent(&name(0), Some(12), Offset(12));
        slots.go_on(&name(0), 30);
        slots.sent(&name(0), Some(31), Offset(31));
        slots.acknowledge(&name(0), 12).unwrap();
        assert_eq!(slots.to_commit(), BTreeMap::new());
        slots.acknowledge(&name(0), 31).unwrap();
        assert_eq!(slots.to_commit(), BTreeMap::from([(name(0), GroupOffset::at(31))]));
    }

    #[test]
    fn a_seek_starts_over_from_its_place() {
        let mut slots = slots();
        slots.sent(&name(0), Some(15), Offset(15));
        slots.seek(&name(0), 3);
        assert_eq!(slots.wanted(&name(0)), Some(Offset(3)));
        assert!(!slots.is_waiting());
        assert_eq!(slots.to_commit(), BTreeMap::from([(name(0), GroupOffset::at(3))]));
    }

    #[test]
    fn a_seek_in_either_direction_acknowledges_nothing() {
        for offset in [13, 100] {
            let mut slots = slots();
            slots.sent(&name(0), Some(16), Offset(16));
            slots.hold(&name(0), &[10, 11, 12, 13, 14, 15], true);
            slots.finish(vec![(name(0), 11), (name(0), 14)]).unwrap();
            slots.seek(&name(0), offset);
            assert_eq!(
                (slots.wanted(&name(0)), slots.to_commit()),
                (Some(Offset(offset)), BTreeMap::new())
            );
            let before = [10, 12, 13, 15].into_iter().filter(|it| *it < offset);
            slots.finish(before.map(|it| (name(0), it)).collect()).unwrap();
            assert_eq!(slots.to_commit(), BTreeMap::from([(name(0), GroupOffset::at(offset))]));
        }
    }

    #[test]
    fn an_acknowledgement_from_before_a_seek_or_an_assignment_is_passed_over() {
        let mut slots = slots();
        slots.sent(&name(0), Some(15), Offset(15));
        slots.seek(&name(0), 3);
        assert_eq!(slots.acknowledge(&name(0), 15), Ok(()));
        slots.remove(true);
        slots.place(&name(0), 4, false);
        assert_eq!(slots.acknowledge(&name(0), 15), Ok(()));
        assert_eq!(slots.to_commit(), BTreeMap::new());
        assert!(slots.acknowledge(&name(0), 16).is_err());
    }

    #[test]
    fn what_holds_no_record_is_acknowledged_with_the_record_before_it() {
        let mut slots = slots();
        slots.sent(&name(0), None, Offset(12));
        assert_eq!(slots.to_commit(), BTreeMap::from([(name(0), GroupOffset::at(12))]));
        slots.sent(&name(0), Some(14), Offset(18));
        slots.acknowledge(&name(0), 13).unwrap();
        assert!(slots.is_waiting());
        slots.acknowledge(&name(0), 14).unwrap();
        assert_eq!(slots.to_commit(), BTreeMap::from([(name(0), GroupOffset::at(18))]));
        assert!(!slots.is_waiting());
    }
}
