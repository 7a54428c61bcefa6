//! Size limits for a group's records. A record that fits into no batch could never be stored.
//!
//! A record lists one member's partitions, or the topics that one expression matches. A member may be alone in its group, so its whole
//! subscription must fit into one record. A larger subscription is refused before anything changes. Topics that are created or grow later
//! cannot be refused. The excess is then left out, and stays unread until another member shares the work.

use std::collections::BTreeSet;

use thalweg_client_core::{PartitionSet, Pattern};
use thalweg_types::{ErrorCode, TopicName};

use crate::Refusal;
use crate::record::MemberMetadata;
use crate::topics::Topics;

/// Upper bounds in a record that lists partitions: for its ids and fixed fields, for each topic, and for each partition.
const FRONT_BYTES: usize = 2 * (i16::MAX as usize) + 64;
const TOPIC_BYTES: usize = 16 + 8;
const PARTITION_BYTES: usize = 4;

/// The length prefix of a topic name.
const LENGTH_BYTES: usize = 3;

/// The space for lists in one record.
#[derive(Debug, Clone, Copy)]
pub(super) struct RecordLimits {
    /// For one list of partitions. A current assignment has two: assigned and revoking.
    list_bytes: usize,
    /// For the names that an expression matches.
    names_bytes: usize,
}

impl RecordLimits {
    pub(super) fn of_records(records_bytes_max: usize) -> Self {
        let names_bytes = records_bytes_max.saturating_sub(FRONT_BYTES);
        Self { list_bytes: names_bytes / 2, names_bytes }
    }

    /// Checks that the member could own every partition that it subscribes to.
    pub(super) fn check(
        self,
        updated: &MemberMetadata,
        topics: &dyn Topics,
    ) -> Result<(), Refusal> {
        let expression = updated.subscribed_regex.as_deref().map(Pattern::new);
        let matched = match expression {
            Some(Ok(pattern)) => matched(&pattern, topics),
            _ => BTreeSet::new(),
        };
        if matched.iter().map(name_bytes).sum::<usize>() > self.names_bytes {
            return Err(too_large(format!("{} topics", matched.len())));
        }
        let all: BTreeSet<&TopicName> = updated.subscribed_names.iter().chain(&matched).collect();
        let counts = all.iter().filter_map(|name| topics.topic(name.as_str()));
        let counts = counts.map(|facts| usize::try_from(facts.partitions).unwrap_or(0));
        let (mut partitions, mut bytes) = (0, 0);
        for count in counts {
            partitions += count;
            bytes += TOPIC_BYTES + count * PARTITION_BYTES;
        }
        if bytes > self.list_bytes {
            Err(too_large(format!("{partitions} partitions")))
        } else {
            Ok(())
        }
    }

    /// Truncates a member's target to fit.
    pub(super) fn cut(self, target: PartitionSet) -> PartitionSet {
        let topics = target.topics().count();
        if topics * TOPIC_BYTES + target.len() * PARTITION_BYTES <= self.list_bytes {
            return target;
        }
        let mut left = self.list_bytes;
        let mut kept = PartitionSet::EMPTY;
        for (topic, partitions) in target.topics() {
            let Some(room) = left.checked_sub(TOPIC_BYTES) else { break };
            let count = partitions.len().min(room / PARTITION_BYTES);
            left = room - count * PARTITION_BYTES;
            kept.extend_topic(topic, partitions.iter().take(count).copied());
        }
        kept
    }

    /// Truncates the topics that an expression matches to fit.
    pub(super) fn cut_names(self, matched: BTreeSet<TopicName>) -> BTreeSet<TopicName> {
        let mut left = self.names_bytes;
        let fits = move |name: &TopicName| match left.checked_sub(name_bytes(name)) {
            Some(rest) => {
                left = rest;
                true
            }
            None => false,
        };
        matched.into_iter().take_while(fits).collect()
    }
}

/// The topics that an expression matches.
pub(super) fn matched(pattern: &Pattern, topics: &dyn Topics) -> BTreeSet<TopicName> {
    let mut matched = BTreeSet::new();
    topics.for_each_name(&mut |name| {
        if pattern.matches(name) {
            matched.insert(name.clone());
        }
    });
    matched
}

fn name_bytes(name: &TopicName) -> usize {
    name.as_str().len() + LENGTH_BYTES
}

fn too_large(what: String) -> Refusal {
    let message = format!("a subscription to {what} is too large for one member");
    Refusal::new(ErrorCode::InvalidRequest, message)
}
