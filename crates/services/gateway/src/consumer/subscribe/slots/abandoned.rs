//! Narrows down the record on which a group's members keep crashing.
//!
//! A client holds many records when it crashes, and skipping the first of them would lose an
//! innocent one. So after two crashes at one offset, the next member *probes*: it gets one record at
//! a time, until it is past those that were held.

use super::Slots;
use crate::convert::Name;
use crate::groups::abandoned::Abandoned;

/// One stream that ends with unfinished records may just have been stopped.
const PROBED_FROM_COUNT: u32 = 2;

impl Slots {
    /// Takes the note that was committed with a partition's starting offset.
    pub(crate) fn inherit(&mut self, name: &Name, abandoned: Abandoned) {
        if let Some(slot) = self.slots.get_mut(name) {
            slot.abandoned = Some(abandoned);
        }
    }

    pub(crate) fn is_probing(&self) -> bool {
        self.slots.values().any(|slot| {
            let is_suspect =
                |it: Abandoned| it.count >= PROBED_FROM_COUNT && slot.acknowledged < it.end;
            slot.abandoned.is_some_and(is_suspect) && (slot.is_read() || slot.is_waiting())
        })
    }

    pub(crate) fn stop_probing(&mut self) {
        for abandoned in self.slots.values_mut().filter_map(|slot| slot.abandoned.as_mut()) {
            abandoned.end = abandoned.first;
        }
    }

    /// The client has gone with `held_count` unfinished records. Has the last commit say so.
    pub(crate) fn note_abandoned(&mut self, held_count: usize) {
        self.is_abandoned = true;
        for slot in self.slots.values_mut() {
            let first = slot.unfinished.first().unwrap_or(slot.acknowledged);
            let earlier = slot
                .abandoned
                .filter(|it| first == it.first || it.count >= PROBED_FROM_COUNT && first < it.end);
            slot.abandoned = slot.is_waiting().then(|| Abandoned {
                count: earlier.map_or(1, |it| it.count.saturating_add(1)),
                first,
                end: earlier.map_or(slot.sent, |it| it.end.max(slot.sent)),
                is_alone: held_count == 1,
            });
        }
    }
}
