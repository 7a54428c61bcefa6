//! Offset expiry (KIP-211): an offset expires only after it has been unused for the retention time.

use std::collections::BTreeMap;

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

impl Offsets {
    /// Every group has been passed to [`expire`](Self::expire) since the last call.
    pub(crate) fn end_expiry_round(&mut self) {
        self.future_times.end_round();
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
        let mut expired = Vec::new();
        for (topic, partitions) in topics {
            offsets += partitions.len();
            if is_subscribed(topic) || step.topics.aliased(topic).is_some() {
                continue;
            }
            for (partition, offset) in partitions {
                let since = match expiry {
                    Expiry::Never => continue,
                    Expiry::SinceCommit => capped(offset.committed_at),
                    Expiry::SinceEmpty(since) => capped(since).max(last_commit),
                };
                // A client's own retention time replaces ours.
                let is_expired = match offset.expires_at {
                    Some(at) => {
                        now.ms_since(capped(offset.committed_at))
                            >= at.ms_since(offset.committed_at)
                    }
                    None => now.ms_since(since).unsigned_abs() >= step.config.offsets_retention_ms,
                };
                if expired.len() < expired_max && is_expired {
                    let (group, topic) = (group.clone(), topic.clone());
                    let key = OffsetKey { group, topic, partition: *partition };
                    // Keep an offset that has a pending commit: it applies again if the transaction aborts.
                    if self.pending.entries(&key).is_empty() {
                        expired.push(key);
                    }
                }
            }
        }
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
