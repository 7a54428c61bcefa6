//! When offsets expire (KIP-211): not while they are used, and long after.

use std::collections::BTreeMap;

use thalweg_types::{GroupId, Timestamp, TopicName};

use super::Offsets;
use crate::record::{CommittedOffset, OffsetKey};
use crate::step::Step;

/// What the time until expiry is counted from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// Somebody may be using any of them.
    Never,
    /// From when each was committed, except for topics that the group subscribes to.
    SinceCommit,
    /// From when the last member left, or from the last commit since, however old the others are. Where nobody knows when the last one left, the
    /// last commit counts.
    SinceEmpty(Timestamp),
}

/// What one look at a group found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Looked {
    pub(crate) offsets: usize,
    pub(crate) expired: usize,
}

impl Offsets {
    /// Removes what has expired of one group, at most so many at once.
    pub(crate) fn expire(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        expiry: Expiry,
        expired_max: usize,
        is_subscribed: impl Fn(&TopicName) -> bool,
    ) -> Looked {
        let Some(topics) = self.groups.get(group) else { return Looked { offsets: 0, expired: 0 } };
        let commits = topics.values().flat_map(BTreeMap::values).map(|offset| offset.committed_at);
        let last_commit = commits.max().unwrap_or(Timestamp::NONE);
        let mut offsets = 0;
        let mut expired = Vec::new();
        for (topic, partitions) in topics {
            offsets += partitions.len();
            if is_subscribed(topic) {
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
                    // A transaction uses it, and falls back to it if it aborts.
                    if self.pending.line(&key).is_empty() {
                        expired.push(key);
                    }
                }
            }
        }
        let looked = Looked { offsets, expired: expired.len() };
        for key in expired {
            let record = self.tombstone(key);
            step.record(record);
        }
        looked
    }
}

/// An expiry that the client asked for holds by itself, but not against a group in use.
fn is_expired(offset: &CommittedOffset, since: Timestamp, step: &Step<'_>) -> bool {
    let now = step.now.wall;
    match offset.expires_at {
        Some(expires_at) => now >= expires_at,
        None => u64::try_from(now.ms_since(since))
            .is_ok_and(|age_ms| age_ms >= step.config.offsets_retention_ms),
    }
}
