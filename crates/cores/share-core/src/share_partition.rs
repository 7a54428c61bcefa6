//! Tracks the unfinished records of a share-partition, and which of them are ready for delivery.

mod acknowledge;
mod acquire;
mod due;
mod keys;
mod store;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::coordination::Now;
use thalweg_types::{CLOCK_SKEW_MS_MAX, Moment, Offset, Timestamp};

use crate::block::{BLOCK_OFFSETS, ShareMemberId};
use crate::config::{DELAY_MS_MAX, ShareConfig};

pub use acknowledge::{Ack, AckError, AckType, CAUSE_BYTES_MAX, SessionEnd};
pub use acquire::{AcquiredRange, Acquisition, FetchBudget, PendingAcquisition, Read};
pub use due::Due;
pub use store::Changes;

/// The frontier stops at this many unfinished records (Q7).
pub const UNFINISHED_MAX: usize = 100_000;

/// One share group's progress in one partition. Each unfinished record is in exactly one of `acquired`, `available` and `dead_lettering`,
/// under its offset. The sets below them are indexes.
#[derive(Debug, Default)]
pub struct SharePartition {
    /// The first offset that has not been looked at.
    frontier: i64,
    acquired: BTreeMap<i64, AcquiredRecord>,
    available: BTreeMap<i64, AvailableRecord>,
    /// The records that were given up and are waiting for their dead letter, each with its cause.
    dead_lettering: BTreeMap<i64, (Progress, Arc<str>)>,
    /// The available records that can be delivered now: they are due, and no record with the same key blocks them.
    ready: BTreeSet<i64>,
    /// The available records that are not due yet, by due time.
    delayed: BTreeSet<(Timestamp, i64)>,
    /// The key hash and offset of every unfinished record that is ordered by key. The entries with one key form that key's queue.
    key_queues: BTreeSet<(u64, i64)>,
    /// Records that are acquired although they are not first in their key's queue, because they were delivered before order by key was
    /// switched on.
    acquired_out_of_order: BTreeSet<(u64, i64)>,
    /// Unfinished records at or after this offset may have a key that has not been read yet. See `keys.rs`.
    unkeyed_from: Option<i64>,
    /// No acquisition lock expires before this moment. It can be too early, because an acknowledgement does not update it.
    next_lock_expiry: Option<Moment>,
    /// The time of the last [`Self::advance`].
    advanced_at: Option<Now>,
    changed_blocks: BTreeSet<i64>,
    stored_frontier: i64,
    /// The average over the last batch that was read. It is used to estimate the size of the next read.
    bytes_per_offset: usize,
    outcomes: Outcomes,
    lookahead: due::Lookahead,
}

/// The data that a record keeps in every state.
#[derive(Debug, Clone, Copy)]
struct Progress {
    key: Option<u64>,
    /// The delivery count, including a delivery that is in flight.
    deliveries: u8,
}

#[derive(Debug, Clone, Copy)]
struct AcquiredRecord {
    progress: Progress,
    member_id: ShareMemberId,
    until: Moment,
}

#[derive(Debug, Clone, Copy)]
struct AvailableRecord {
    progress: Progress,
    due: Option<Timestamp>,
}

/// A record that waits for its dead letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingDeadLetter {
    pub offset: Offset,
    pub deliveries: u8,
    pub cause: Arc<str>,
}

/// Counts how deliveries and records have ended, for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Outcomes {
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub expired: u64,
    /// Records that were given up without a dead letter.
    pub given_up: u64,
    pub dead_letters: u64,
    /// Records that were removed from the log while they were unfinished, or before the frontier reached them.
    pub deleted: u64,
}

/// The number of unfinished records in each state, as shown to operators.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RecordCounts {
    pub acquired: usize,
    pub delayed: usize,
    pub dead_lettering: usize,
    /// Records that are due, but wait for another record with their key.
    pub blocked: usize,
    /// The frontier has stopped at [`UNFINISHED_MAX`].
    pub is_full: bool,
}

impl SharePartition {
    /// Expires locks and ends delays up to `now`. Call it before any other method, because they assume that this has been done.
    pub fn advance(&mut self, config: &ShareConfig, now: Now) {
        self.correct_delays(config, now);
        self.expire_locks(config, now);
        if config.is_ordered {
            self.skip_to_unkeyed(0);
        }
        while let Some(&(due, offset)) = self.delayed.first()
            && due <= now.wall
        {
            self.delayed.pop_first();
            self.available.entry(offset).and_modify(|available| available.due = None);
            self.mark_ready_if_unblocked(offset);
        }
    }

    /// A clock that was ahead must not prolong the delays of released records (W4). A time that a producer has asked for stays as it is.
    fn correct_delays(&mut self, config: &ShareConfig, now: Now) {
        let before = self.advanced_at.replace(now);
        let expected = before
            .map(|it| it.wall.saturating_add_ms(now.moment.ms_since(it.moment).cast_signed()));
        if expected.is_some_and(|it| it <= now.wall || !it.is_far_from(now.wall)) {
            return;
        }
        let set_back_ms = expected.map_or(0, |it| it.ms_since(now.wall));
        for (due, offset) in self.delayed.clone() {
            let progress = self.available[&offset].progress;
            let mut corrected = due.saturating_add_ms(-set_back_ms);
            // No release asks for so long, so the clock was set back before this state was loaded.
            if corrected.ms_since(now.wall) > (DELAY_MS_MAX + CLOCK_SKEW_MS_MAX).cast_signed() {
                let delay_ms = config.backoff_after(progress.deliveries.max(1)).min(DELAY_MS_MAX);
                corrected = now.wall.saturating_add_ms(delay_ms.cast_signed());
            }
            if progress.deliveries > 0 && corrected != due {
                self.remove_available(offset);
                self.make_available(offset, progress, Some(corrected));
            }
        }
    }

    /// How long until [`Self::advance`] has something to do.
    pub fn next_deadline_ms(&self, now: Now) -> Option<u64> {
        let delay =
            self.delayed.first().map(|(due, _)| due.ms_since(now.wall).max(0).cast_unsigned());
        self.next_lock_expiry
            .map(|expiry| expiry.ms_since(now.moment))
            .into_iter()
            .chain(delay)
            .min()
    }

    /// Finishes the available records that retention has deleted. Acquired records can still be acknowledged, and records that are waiting
    /// for their dead letter still get it.
    pub fn follow_log_start(&mut self, start: Offset) {
        self.outcomes.deleted += (start.0 - self.frontier).max(0).cast_unsigned();
        self.skip_missing(0..start.0);
        self.unkeyed_from = self.unkeyed_from.map(|from| from.max(start.0));
    }

    /// Up to `count_max` records that are waiting for their dead letter, starting at offset `from`.
    pub fn dead_lettering(&self, from: Offset, count_max: usize) -> Vec<PendingDeadLetter> {
        let dead_lettering = self.dead_lettering.range(from.0..).take(count_max).map(
            |(offset, (progress, cause))| PendingDeadLetter {
                offset: Offset(*offset),
                deliveries: progress.deliveries,
                cause: Arc::clone(cause),
            },
        );
        dead_lettering.collect()
    }

    /// Finishes a record that was waiting for its dead letter, either because the dead letter is committed or because none is needed.
    pub fn finish_dead_lettering(&mut self, offset: Offset, has_dead_letter: bool) {
        if let Some((progress, _)) = self.dead_lettering.remove(&offset.0) {
            *if has_dead_letter {
                &mut self.outcomes.dead_letters
            } else {
                &mut self.outcomes.given_up
            } += 1;
            self.finish(offset.0, progress);
        }
    }

    /// Returns the outcomes since the last call, and resets them.
    pub fn take_outcomes(&mut self) -> Outcomes {
        std::mem::take(&mut self.outcomes)
    }

    pub fn counts(&self) -> RecordCounts {
        RecordCounts {
            acquired: self.acquired.len(),
            delayed: self.delayed.len(),
            dead_lettering: self.dead_lettering.len(),
            blocked: self.available.len() - self.ready.len() - self.delayed.len(),
            is_full: self.is_full(),
        }
    }

    /// The offset of the record that blocks the most records with its key, and how many it blocks. This visits every ordered record.
    pub fn longest_key_queue(&self) -> Option<(Offset, usize)> {
        let key_queues: Vec<_> = self.key_queues.iter().collect();
        let longest =
            key_queues.chunk_by(|one, other| one.0 == other.0).max_by_key(|queue| queue.len())?;
        let (first, behind) = longest.split_first()?;
        (!behind.is_empty()).then_some((Offset(first.1), behind.len()))
    }

    fn is_full(&self) -> bool {
        self.acquired.len() + self.available.len() + self.dead_lettering.len() >= UNFINISHED_MAX
    }

    fn mark_changed(&mut self, offset: i64) {
        self.changed_blocks.insert(offset / BLOCK_OFFSETS);
    }

    fn first_with_key(&self, key: u64) -> Option<i64> {
        self.key_queues.range((key, 0)..).next().filter(|first| first.0 == key).map(|first| first.1)
    }

    /// Adds an available record to `ready`, unless it is delayed or another record with its key blocks it.
    fn mark_ready_if_unblocked(&mut self, offset: i64) {
        if let Some(AvailableRecord { progress, due: None }) = self.available.get(&offset)
            && progress.key.is_none_or(|key| {
                self.first_with_key(key).is_none_or(|first| first == offset)
                    && !self.has_acquired_out_of_order(key)
            })
        {
            self.ready.insert(offset);
        }
    }

    fn make_available(&mut self, offset: i64, progress: Progress, due: Option<Timestamp>) {
        self.available.insert(offset, AvailableRecord { progress, due });
        self.mark_changed(offset);
        if let Some(key) =
            progress.key.filter(|key| self.acquired_out_of_order.remove(&(*key, offset)))
        {
            self.unblock_first_with_key(key);
        }
        let Some(due) = due else { return self.mark_ready_if_unblocked(offset) };
        self.delayed.insert((due, offset));
        if mutant!(Mutant::M60) {
            self.leave_key_queue(offset, progress);
        }
    }

    fn remove_available(&mut self, offset: i64) -> Option<Progress> {
        let AvailableRecord { progress, due } = self.available.remove(&offset)?;
        match due {
            Some(due) => self.delayed.remove(&(due, offset)),
            None => self.ready.remove(&offset),
        };
        Some(progress)
    }

    fn mark_acquired(
        &mut self,
        offset: i64,
        progress: Progress,
        member_id: ShareMemberId,
        until: Moment,
    ) {
        self.acquired.insert(offset, AcquiredRecord { progress, member_id, until });
        self.next_lock_expiry =
            Some(self.next_lock_expiry.map_or(until, |expiry| expiry.min(until)));
    }

    /// Finishes a record. The caller has already removed it from the map of its state.
    fn finish(&mut self, offset: i64, progress: Progress) {
        self.mark_changed(offset);
        self.leave_key_queue(offset, progress);
    }

    fn leave_key_queue(&mut self, offset: i64, progress: Progress) {
        let Some(key) = progress.key else { return };
        self.key_queues.remove(&(key, offset));
        self.acquired_out_of_order.remove(&(key, offset));
        self.unblock_first_with_key(key);
    }

    fn unblock_first_with_key(&mut self, key: u64) {
        if let Some(first) = self.first_with_key(key) {
            self.mark_ready_if_unblocked(first);
        }
    }

    /// Notes that the log has no record to deliver at these offsets. Available records there are finished, and the frontier skips the
    /// range.
    fn skip_missing(&mut self, offsets: Range<i64>) {
        if offsets.is_empty() {
            return;
        }
        while let Some(offset) =
            self.available.range(offsets.clone()).next().map(|(offset, _)| *offset)
            && let Some(progress) = self.remove_available(offset)
        {
            self.outcomes.deleted += 1;
            self.finish(offset, progress);
        }
        if offsets.contains(&self.frontier) {
            self.frontier = offsets.end;
        }
    }
}

impl std::ops::AddAssign for Outcomes {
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
