//! Periodic cleanup: removes expired offsets, and groups that have neither members nor offsets. It also keeps the groups' first uses of
//! topics up to date.
//!
//! A round visits all groups in name order. It runs in parts, so that requests do not wait long behind it.

use thalweg_types::{Bookkeeping, GroupId, Moment, TopicName};

use super::{AnyGroup, Groups};
use crate::offsets::Expiry;
use crate::step::Step;

/// Groups and offsets visited in one part. That takes a few milliseconds.
const LOOKED_AT_MAX: usize = 10_000;

/// Tombstones written in one part. They fit into one append.
const TOMBSTONES_MAX: usize = 1_000;

/// Groups whose first uses are noted in one part.
const NOTED_GROUPS_MAX: usize = 100;

/// The progress of the current round.
#[derive(Debug, Default)]
pub(super) struct Cleanup {
    /// When the next part is due; `None` before the start.
    next_at: Option<Moment>,
    /// Groups up to this one are done in this round.
    cursor: Option<GroupId>,
    /// The round after a load expires nothing. It stores the first uses that an earlier release did not, before a partition is added.
    only_notes: bool,
    /// What the feature level allowed when the metadata was last seen.
    stores_share_topics: bool,
}

impl Cleanup {
    pub(super) fn start(&mut self, step: &Step<'_>) {
        self.only_notes = step.topics.stores_first_uses();
        let wait_ms = if self.only_notes { 0 } else { step.config.offsets_check_interval_ms };
        self.next_at = Some(step.now.moment.saturating_add_ms(wait_ms));
        self.stores_share_topics = step.topics.stores_share_topics();
    }

    /// Begins a round as soon as the names of share groups' topics can be stored.
    pub(super) fn notice_level(&mut self, step: &Step<'_>) {
        let stores_share_topics = step.topics.stores_share_topics();
        if self.stores_share_topics != stores_share_topics {
            *self = Self { next_at: Some(step.now.moment), stores_share_topics, ..Self::default() };
        }
    }

    pub(super) fn next_at(&self) -> Option<Moment> {
        self.next_at
    }
}

impl Groups {
    pub(super) fn clean_up(&mut self, step: &mut Step<'_>) {
        if self.cleanup.next_at.is_none_or(|at| at > step.now.moment) {
            return;
        }
        self.offsets.notice_renames(step);
        if self.offsets.has_topics_to_purge() {
            return self.purge(step);
        }
        if self.cleanup.only_notes {
            return self.note_uses_of_some(step);
        }
        let (mut looked_at, mut tombstones) =
            (0, self.offsets.expire_authors(step, TOMBSTONES_MAX));
        while looked_at < LOOKED_AT_MAX && tombstones < TOMBSTONES_MAX {
            let Some(id) = self.group_after(self.cleanup.cursor.as_ref()) else {
                self.cleanup.cursor = None;
                self.offsets.end_expiry_round();
                let interval_ms = step.config.offsets_check_interval_ms;
                self.cleanup.next_at = Some(step.now.moment.saturating_add_ms(interval_ms));
                return;
            };
            let (offsets, written) = self.clean_up_group(step, &id, TOMBSTONES_MAX - tombstones);
            looked_at += offsets + 1;
            tombstones += written;
            self.cleanup.cursor = Some(id);
        }
        // Run the next part at once, after the requests that have arrived meanwhile.
        self.cleanup.next_at = Some(step.now.moment);
    }

    fn note_uses_of_some(&mut self, step: &mut Step<'_>) {
        self.cleanup.next_at = Some(step.now.moment);
        for _ in 0..NOTED_GROUPS_MAX {
            self.cleanup.cursor = self.group_after(self.cleanup.cursor.as_ref());
            let Some(id) = self.cleanup.cursor.clone() else {
                let interval_ms = step.config.offsets_check_interval_ms;
                self.cleanup.next_at = Some(step.now.moment.saturating_add_ms(interval_ms));
                self.cleanup.only_notes = false;
                return;
            };
            if !matches!(self.groups.get(&id), Some(AnyGroup::Share(_))) {
                self.note_all_uses(step, &id);
            }
        }
    }

    /// Removes some offsets of deleted topics, and schedules the next part if more remain.
    pub(super) fn purge(&mut self, step: &mut Step<'_>) {
        self.offsets.purge(step, TOMBSTONES_MAX);
        if self.offsets.has_topics_to_purge() {
            self.cleanup.next_at = Some(step.now.moment);
        }
    }

    /// Returns how many offsets the group had, and how many records were written about them.
    fn clean_up_group(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        expired_max: usize,
    ) -> (usize, usize) {
        if let Some(AnyGroup::Share(group)) = self.groups.get_mut(id) {
            return (0, group.purge_share_partitions(step));
        }
        let group = self.groups.get(id);
        let expiry = match Bookkeeping::named(id.as_str()) {
            // It may be idle for months. Without its offsets, the letters would be sent back again.
            Some(Bookkeeping::DeadLetters { .. }) => Expiry::Never,
            _ => group.map_or(Expiry::SinceCommit, AnyGroup::expiry),
        };
        let written = step.effects.records.len();
        let is_subscribed =
            |topic: &TopicName| group.is_some_and(|group| group.is_subscribed(topic));
        let scan = self.offsets.expire(step, id, expiry, expired_max, is_subscribed);
        let is_over = group.is_some_and(AnyGroup::is_unused) && !self.offsets.has_pending(id);
        let is_over = is_over && scan.offsets == scan.expired;
        if is_over || group.is_none() && !self.offsets.has(id) {
            self.offsets.first_uses.forget_group(step, id);
        } else {
            // A group without members, or in a rebalance, does not show which topics it will read.
            let may_use_all = group.is_some() && expiry != Expiry::SinceCommit;
            self.offsets.expire_first_uses(step, id, |topic| may_use_all || is_subscribed(topic));
            self.note_all_uses(step, id);
        }
        let written = step.effects.records.len() - written;
        if is_over {
            self.remove_group(step, id);
        }
        (scan.offsets, written)
    }

    /// Removes a group, and writes its tombstones if it was stored.
    pub(super) fn remove_group(&mut self, step: &mut Step<'_>, id: &GroupId) {
        if let Some(group) = self.groups.remove(id) {
            group.tombstones(id).into_iter().for_each(|record| step.record(record));
        }
        self.alarms.set(id, None);
    }

    /// The first group after `cursor`, including groups that only have offsets or first uses.
    fn group_after(&self, cursor: Option<&GroupId>) -> Option<GroupId> {
        let with_entry = self.groups.name_after(cursor);
        let with_offsets = self.offsets.group_after(cursor);
        let with_first_uses = self.offsets.first_uses.group_after(cursor);
        with_entry.into_iter().chain(with_offsets).chain(with_first_uses).min().cloned()
    }
}
