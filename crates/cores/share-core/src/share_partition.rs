//! The unfinished records of a window, and which of them may go out.

mod grant;
mod keys;
mod settle;
mod store;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::coordination::Now;
use thalweg_types::{Moment, Offset, Timestamp};

use crate::block::{BLOCK_OFFSETS, Holder};
use crate::config::ShareConfig;

pub use grant::{Acquired, Grant, Read, Room, Taking};
pub use settle::{Ack, AckKind, CAUSE_BYTES_MAX, Parting, Unacknowledged};
pub use store::Changes;

/// The frontier stops at this many unfinished records (Q7).
pub const UNFINISHED_MAX: usize = 100_000;

/// Each unfinished record is in one of `held`, `waiting` and `dying`, by its offset.
#[derive(Debug, Default)]
pub struct Window {
    /// The first offset that has not been looked at.
    frontier: i64,
    held: BTreeMap<i64, Held>,
    waiting: BTreeMap<i64, Waiting>,
    dying: BTreeMap<i64, (Progress, Arc<str>)>,
    /// The waiting records that are due, and first in their lane.
    ready: BTreeSet<i64>,
    /// The waiting records that are not due.
    delayed: BTreeSet<(Timestamp, i64)>,
    /// Key and offset of every unfinished record that keeps an order.
    lanes: BTreeSet<(u64, i64)>,
    /// Records that are held although they are not first in their lane, because they went out before the order was switched on.
    overtakers: BTreeSet<(u64, i64)>,
    /// Unfinished records from here on may have a key that the window has not looked at.
    unkeyed_from: Option<i64>,
    /// At or before the end of the first lock.
    lock_alarm: Option<Moment>,
    changed_blocks: BTreeSet<i64>,
    stored_frontier: i64,
    /// Of the last batch, to guess how much a grant has to read.
    bytes_per_offset: usize,
    tally: Tally,
}

/// What a record keeps through all states.
#[derive(Debug, Clone, Copy)]
struct Progress {
    key: Option<u64>,
    /// With the one under way.
    deliveries: u8,
}

#[derive(Debug, Clone, Copy)]
struct Held {
    progress: Progress,
    holder: Holder,
    until: Moment,
}

#[derive(Debug, Clone, Copy)]
struct Waiting {
    progress: Progress,
    due: Option<Timestamp>,
}

/// A record that waits for its dead letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dying {
    pub offset: Offset,
    pub deliveries: u8,
    pub cause: Arc<str>,
}

/// What has happened to records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub expired: u64,
    /// Finished without an acceptance or a letter.
    pub given_up: u64,
    pub dead_letters: u64,
    /// Removed from the log while they were unfinished, or before the frontier reached them.
    pub deleted: u64,
}

/// A window as an operator sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Figures {
    pub held: usize,
    pub delayed: usize,
    pub dying: usize,
    /// Due, but behind another record with their key.
    pub blocked: usize,
    /// The frontier has stopped at [`UNFINISHED_MAX`].
    pub is_full: bool,
}

impl Window {
    /// Ends the locks and the delays that are over. Call it before anything else.
    pub fn advance(&mut self, config: &ShareConfig, now: Now) {
        self.expire_locks(config, now);
        if config.is_ordered {
            self.skip_to_unkeyed(0);
        }
        while let Some(&(due, offset)) = self.delayed.first()
            && due <= now.wall
        {
            self.delayed.pop_first();
            self.waiting.entry(offset).and_modify(|waiting| waiting.due = None);
            self.offer(offset);
        }
    }

    /// How long until [`Self::advance`] has something to do.
    pub fn next_deadline_ms(&self, now: Now) -> Option<u64> {
        let delay =
            self.delayed.first().map(|(due, _)| due.ms_since(now.wall).max(0).cast_unsigned());
        self.lock_alarm.map(|alarm| alarm.ms_since(now.moment)).into_iter().chain(delay).min()
    }

    /// Finishes what is below the log's start. Held records may still be settled, and dying ones still get their letter.
    pub fn follow_log_start(&mut self, start: Offset) {
        self.tally.deleted += (start.0 - self.frontier).max(0).cast_unsigned();
        self.pass_over(0..start.0);
        self.unkeyed_from = self.unkeyed_from.map(|from| from.max(start.0));
    }

    /// Some dying records from this offset on.
    pub fn dying(&self, from: Offset, count_max: usize) -> Vec<Dying> {
        let dying =
            self.dying.range(from.0..).take(count_max).map(|(offset, (progress, cause))| Dying {
                offset: Offset(*offset),
                deliveries: progress.deliveries,
                cause: Arc::clone(cause),
            });
        dying.collect()
    }

    /// Finishes a dying record, because its letter is committed or the group wants none any more.
    pub fn bury(&mut self, offset: Offset, has_letter: bool) {
        if let Some((progress, _)) = self.dying.remove(&offset.0) {
            *if has_letter { &mut self.tally.dead_letters } else { &mut self.tally.given_up } += 1;
            self.finish(offset.0, progress);
        }
    }

    /// What has happened since the last call.
    pub fn take_tally(&mut self) -> Tally {
        std::mem::take(&mut self.tally)
    }

    pub fn figures(&self) -> Figures {
        Figures {
            held: self.held.len(),
            delayed: self.delayed.len(),
            dying: self.dying.len(),
            blocked: self.waiting.len() - self.ready.len() - self.delayed.len(),
            is_full: self.is_full(),
        }
    }

    /// The record that most others wait for, and how many do. Visits every record.
    pub fn longest_lane(&self) -> Option<(Offset, usize)> {
        let lanes: Vec<_> = self.lanes.iter().collect();
        let longest =
            lanes.chunk_by(|one, other| one.0 == other.0).max_by_key(|lane| lane.len())?;
        let (first, behind) = longest.split_first()?;
        (!behind.is_empty()).then_some((Offset(first.1), behind.len()))
    }

    fn is_full(&self) -> bool {
        self.held.len() + self.waiting.len() + self.dying.len() >= UNFINISHED_MAX
    }

    fn touch(&mut self, offset: i64) {
        self.changed_blocks.insert(offset / BLOCK_OFFSETS);
    }

    fn first_in_lane(&self, key: u64) -> Option<i64> {
        self.lanes.range((key, 0)..).next().filter(|first| first.0 == key).map(|first| first.1)
    }

    /// Lets a waiting record go out, if nothing holds it back.
    fn offer(&mut self, offset: i64) {
        if let Some(Waiting { progress, due: None }) = self.waiting.get(&offset)
            && progress.key.is_none_or(|key| {
                self.first_in_lane(key).is_none_or(|first| first == offset)
                    && !self.is_overtaken(key)
            })
        {
            self.ready.insert(offset);
        }
    }

    fn wait(&mut self, offset: i64, progress: Progress, due: Option<Timestamp>) {
        self.waiting.insert(offset, Waiting { progress, due });
        self.touch(offset);
        if let Some(key) = progress.key.filter(|key| self.overtakers.remove(&(*key, offset))) {
            self.offer_first(key);
        }
        let Some(due) = due else { return self.offer(offset) };
        self.delayed.insert((due, offset));
        if mutant!(Mutant::M60) {
            self.leave_lane(offset, progress);
        }
    }

    fn stop_waiting(&mut self, offset: i64) -> Option<Progress> {
        let Waiting { progress, due } = self.waiting.remove(&offset)?;
        match due {
            Some(due) => self.delayed.remove(&(due, offset)),
            None => self.ready.remove(&offset),
        };
        Some(progress)
    }

    fn hold(&mut self, offset: i64, progress: Progress, holder: Holder, until: Moment) {
        self.held.insert(offset, Held { progress, holder, until });
        self.lock_alarm = Some(self.lock_alarm.map_or(until, |alarm| alarm.min(until)));
    }

    /// For a record that is in no state any more.
    fn finish(&mut self, offset: i64, progress: Progress) {
        self.touch(offset);
        self.leave_lane(offset, progress);
    }

    fn leave_lane(&mut self, offset: i64, progress: Progress) {
        let Some(key) = progress.key else { return };
        self.lanes.remove(&(key, offset));
        self.overtakers.remove(&(key, offset));
        self.offer_first(key);
    }

    fn offer_first(&mut self, key: u64) {
        if let Some(first) = self.first_in_lane(key) {
            self.offer(first);
        }
    }

    /// The log has no record to deliver at these offsets.
    fn pass_over(&mut self, offsets: Range<i64>) {
        if offsets.is_empty() {
            return;
        }
        while let Some(offset) =
            self.waiting.range(offsets.clone()).next().map(|(offset, _)| *offset)
            && let Some(progress) = self.stop_waiting(offset)
        {
            self.tally.deleted += 1;
            self.finish(offset, progress);
        }
        if offsets.contains(&self.frontier) {
            self.frontier = offsets.end;
        }
    }
}

impl std::ops::AddAssign for Tally {
    fn add_assign(&mut self, more: Self) {
        self.accepted += more.accepted;
        self.released += more.released;
        self.rejected += more.rejected;
        self.expired += more.expired;
        self.given_up += more.given_up;
        self.dead_letters += more.dead_letters;
        self.deleted += more.deleted;
    }
}
