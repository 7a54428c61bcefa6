//! OffsetCommit, after the group has accepted the caller.

use thalweg_types::{ErrorCode, LeaderEpoch, PartitionIndex, Timestamp, TopicId, TopicName};

use super::{Offsets, resolve};
use crate::record::{CommittedOffset, OffsetKey, Record};
use crate::request::{CommitOffsets, PartitionCommit, TopicRef};
use crate::response::TopicErrors;
use crate::step::Step;
use crate::topics::TopicFacts;

impl Offsets {
    pub(crate) fn commit(
        &mut self,
        step: &mut Step<'_>,
        commit: &CommitOffsets,
    ) -> Vec<TopicErrors> {
        let (records, answer) = decide(step, commit, commit.retention_ms);
        for (key, value) in records {
            self.insert(key.clone(), value.clone());
            if let Some(used) = self.topics.get_mut(&key.topic) {
                used.seen = step.topics.topic(key.topic.as_str()).map(|facts| facts.id);
            }
            let overtaken = self.pending.has(&key.group).then(|| key.clone());
            step.record(Record::Offset(key, Some(value)));
            // The tombstones follow the offset, so no transaction loses anything if a batch ends between the two.
            if let Some(key) = overtaken {
                self.pending.tombstone_all(step, &key);
            }
        }
        answer
    }

    /// The partitions of a commit; `None` if one is unknown, or its committed or a pending offset would be set back.
    pub(crate) fn advanced_by(
        &self,
        step: &Step<'_>,
        commit: &CommitOffsets,
    ) -> Option<Vec<(TopicId, PartitionIndex)>> {
        let mut advanced = Vec::new();
        for topic in &commit.topics {
            let (name, facts) = find(&topic.topic, step).ok()?;
            for item in &topic.partitions {
                let stored = self.get(&commit.group, &name, item.partition);
                let (group, topic) = (commit.group.clone(), name.clone());
                let pending =
                    self.pending.entries(&OffsetKey { group, topic, partition: item.partition });
                let mut known = stored.into_iter().chain(pending.iter().map(|entry| &entry.offset));
                if known.any(|known| item.offset < known.offset) {
                    return None;
                }
                advanced.push((facts.id, item.partition));
            }
        }
        Some(advanced)
    }
}

/// The offsets to store, and the answer. Each partition is checked separately. If the total is too large for one append, none is committed.
pub(super) fn decide(
    step: &Step<'_>,
    commit: &CommitOffsets,
    retention_ms: Option<i64>,
) -> (Vec<(OffsetKey, CommittedOffset)>, Vec<TopicErrors>) {
    let mut records = Vec::new();
    let mut answer = Vec::with_capacity(commit.topics.len());
    for topic in &commit.topics {
        let found = find(&topic.topic, step);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for item in &topic.partitions {
            let error = match &found {
                Ok((name, facts)) => check(item, facts, step)
                    .map(|()| records.push(record(commit, name, facts, item, retention_ms, step))),
                Err(error) => Err(*error),
            };
            partitions.push((item.partition, error.err().unwrap_or(ErrorCode::None)));
        }
        answer.push(TopicErrors { topic: topic.topic.clone(), partitions });
    }
    if !fits(&records, step.config.records_bytes_max) {
        return (Vec::new(), commit.refused(ErrorCode::InvalidCommitOffsetSize));
    }
    (records, answer)
}

fn find(topic: &TopicRef, step: &Step<'_>) -> Result<(TopicName, TopicFacts), ErrorCode> {
    let unknown = match topic {
        TopicRef::Name(_) => ErrorCode::UnknownTopicOrPartition,
        TopicRef::Id(_) => ErrorCode::UnknownTopicId,
    };
    let name = resolve(topic, step.topics).ok_or(unknown)?;
    let facts = step.topics.topic(name.as_str()).ok_or(unknown)?;
    Ok((name, facts))
}

fn check(item: &PartitionCommit, facts: &TopicFacts, step: &Step<'_>) -> Result<(), ErrorCode> {
    if !(0..facts.partitions).contains(&item.partition.0) {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    // Kafka counts UTF-16 units here, although its setting says bytes.
    if item.metadata.encode_utf16().count() > step.config.offset_metadata_bytes_max
        || item.metadata.len() > crate::ID_BYTES_MAX
    {
        return Err(ErrorCode::OffsetMetadataTooLarge);
    }
    // A negative offset is stored like any other. KafkaJS commits one to start over, and readers treat it as no offset.
    Ok(())
}

fn record(
    commit: &CommitOffsets,
    topic: &TopicName,
    facts: &TopicFacts,
    item: &PartitionCommit,
    retention_ms: Option<i64>,
    step: &Step<'_>,
) -> (OffsetKey, CommittedOffset) {
    let committed_at = step.now.wall;
    let retention_ms = retention_ms.filter(|ms| *ms >= 0);
    let expires_at = retention_ms.map(|ms| committed_at.saturating_add_ms(ms));
    let key =
        OffsetKey { group: commit.group.clone(), topic: topic.clone(), partition: item.partition };
    (key, value(item, facts, committed_at, expires_at))
}

/// Keeps only what the record can hold, so that a replay gives the same value.
fn value(
    item: &PartitionCommit,
    facts: &TopicFacts,
    committed_at: Timestamp,
    expires_at: Option<Timestamp>,
) -> CommittedOffset {
    let (leader_epoch, topic_id) = match expires_at {
        Some(_) => (LeaderEpoch::NONE, TopicId::ZERO),
        None => (item.leader_epoch.max(LeaderEpoch::NONE), facts.id),
    };
    CommittedOffset {
        offset: item.offset,
        leader_epoch,
        metadata: item.metadata.clone(),
        committed_at,
        expires_at,
        topic_id,
    }
}

/// Whether the records fit into one batch, by an upper bound on their size.
fn fits(records: &[(OffsetKey, CommittedOffset)], bytes_max: usize) -> bool {
    /// The fixed fields of key and value, and a record's overhead in the batch.
    const FIXED_BYTES_MAX: usize = 80;
    let bytes = |(key, value): &(OffsetKey, CommittedOffset)| {
        FIXED_BYTES_MAX + key.group.as_str().len() + key.topic.as_str().len() + value.metadata.len()
    };
    records.iter().map(bytes).sum::<usize>() <= bytes_max
}
