//! Offset expiry (KIP-211): an offset expires only after it has been unused for the retention time.
//!
//! If its topic keeps records for longer, that time counts instead. Otherwise a group that rests would lose its place among records that
//! are still there. Abandoned groups would then pile up, so only a limited number of groups gets the longer time.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{GroupId, Timestamp, TopicName};

use super::Offsets;
use crate::record::OffsetKey;
use crate::step::Step;

/// When the retention time starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// Any of the group's offsets may be in use.
    Never,
    /// At each offset's commit. Offsets of subscribed topics do not expire.
    SinceCommit,
    /// When the last member left or at the group's last commit, whichever is later, for all its offsets. The first time may be unknown.
    SinceEmpty(Timestamp),
}

/// The result of checking one group for expired offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ExpiryScan {
    pub(crate) offsets: usize,
    pub(crate) expired: usize,
}

/// The groups that keep offsets only because their topics keep records. Each goes by the time since which it is idle.
#[derive(Debug, Default)]
pub(super) struct IdleGroups {
    /// Those that this round has met, without the surplus.
    kept: BTreeSet<(Timestamp, GroupId)>,
    /// The youngest of this round's surplus.
    surplus: Option<(Timestamp, GroupId)>,
    /// The same of the last round. It and all older ones lose their offsets in this round.
    evicted: Option<(Timestamp, GroupId)>,
}

impl IdleGroups {
    /// Whether the group may keep its offsets for another round.
    fn admit(&mut self, since: Timestamp, group: &GroupId, groups_max: usize) -> bool {
        let rank = (since, group.clone());
        if groups_max == 0 || self.evicted.as_ref().is_some_and(|evicted| rank <= *evicted) {
            return false;
        }
        self.kept.insert(rank);
        if self.kept.len() > groups_max {
            self.surplus = self.surplus.take().max(self.kept.pop_first());
        }
        true
    }

    fn end_round(&mut self) {
        *self = Self { evicted: self.surplus.take(), ..Self::default() };
    }
}

impl Offsets {
    /// Every group has been passed to [`expire`](Self::expire) since the last call.
    pub(crate) fn end_expiry_round(&mut self) {
        self.future_times.end_round();
        self.idle.end_round();
    }

    #[cfg(test)]
    pub(crate) fn remembers_future_times(&self) -> bool {
        !self.future_times.is_empty()
    }

    /// Removes up to `expired_max` expired offsets of one group.
    pub(crate) fn expire(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        expiry: Expiry,
        expired_max: usize,
        is_subscribed: impl Fn(&TopicName) -> bool,
    ) -> ExpiryScan {
        let Some(topics) = self.groups.get(group) else {
            return ExpiryScan { offsets: 0, expired: 0 };
        };
        let now = step.now.agreed;
        let mut capped = |time| self.future_times.cap(time, now);
        let commits = topics.values().flat_map(BTreeMap::values).map(|it| capped(it.committed_at));
        let last_commit = commits.max().unwrap_or(Timestamp::NONE);
        let mut offsets = 0;
        // Beyond the offsets' retention. Those that their topic's retention still covers have the time since which they are unused.
        let mut overdue = Vec::new();
        for (topic, partitions) in topics {
            offsets += partitions.len();
            if is_subscribed(topic) || step.topics.aliased(topic).is_some() {
                continue;
            }
            let current = LazyCell::new(|| {
                let id = step.topics.topic(topic.as_str())?.id;
                Some((id, step.topics.retention_ms(id)))
            });
            for (partition, offset) in partitions {
                let since = match expiry {
                    Expiry::Never => continue,
                    Expiry::SinceCommit => capped(offset.committed_at),
                    Expiry::SinceEmpty(since) => capped(since).max(last_commit),
                };
                let idle_ms = now.ms_since(since).unsigned_abs();
                // A client's own retention time replaces both of ours.
                if let Some(at) = offset.expires_at {
                    let age_ms = now.ms_since(capped(offset.committed_at));
                    if age_ms >= at.ms_since(offset.committed_at) {
                        overdue.push((topic, *partition, None));
                    }
                } else if idle_ms >= step.config.offsets_retention_ms {
                    let is_covered = current.is_some_and(|(id, retention_ms)| {
                        idle_ms < retention_ms
                            && (offset.topic_id.is_zero() || offset.topic_id == id)
                    });
                    overdue.push((topic, *partition, is_covered.then_some(since)));
                }
            }
        }
        let idle_since = overdue.iter().filter_map(|(_, _, since)| *since).max();
        if idle_since
            .is_some_and(|since| self.idle.admit(since, group, step.config.idle_groups_max))
        {
            overdue.retain(|(_, _, since)| since.is_none());
        }
        let expired: Vec<_> = overdue
            .into_iter()
            .map(|(topic, partition, _)| OffsetKey {
                group: group.clone(),
                topic: topic.clone(),
                partition,
            })
            // Keep an offset that has a pending commit: it applies again if the transaction aborts.
            .filter(|key| self.pending.entries(key).is_empty())
            .take(expired_max)
            .collect();
        let scan = ExpiryScan { offsets, expired: expired.len() };
        for keys in expired.chunk_by(|one, other| one.topic == other.topic) {
            self.first_uses.exempt(step, group, &keys[0].topic, keys.iter().map(|it| it.partition));
        }
        for key in expired {
            let record = self.tombstone(key);
            step.record(record);
        }
        scan
    }
}
