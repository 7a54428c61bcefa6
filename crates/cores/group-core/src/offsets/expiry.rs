//! Offset expiry (KIP-211): an offset expires only after it has been unused for the retention time.

use std::collections::BTreeMap;

use thalweg_types::{GroupId, Timestamp, TopicName};

use super::Offsets;
use crate::record::{CommittedOffset, OffsetKey};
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
        let commits = topics.values().flat_map(BTreeMap::values).map(|offset| offset.committed_at);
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
                    Expiry::SinceCommit => offset.committed_at,
                    Expiry::SinceEmpty(since) => since.max(last_commit),
                };
                if expired.len() < expired_max && is_expired(offset, since, step) {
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
        for key in expired {
            let record = self.tombstone(key);
            step.record(record);
        }
        scan
    }
}

/// A client's own expiry time replaces the retention time. The caller has already skipped offsets that are in use.
fn is_expired(offset: &CommittedOffset, since: Timestamp, step: &Step<'_>) -> bool {
    let now = step.now.wall;
    match offset.expires_at {
        Some(expires_at) => now >= expires_at,
        None => u64::try_from(now.ms_since(since))
            .is_ok_and(|age_ms| age_ms >= step.config.offsets_retention_ms),
    }
}
