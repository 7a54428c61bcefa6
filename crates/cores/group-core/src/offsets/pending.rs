//! Offsets of transactions that have not ended, by partition and by producer.
//!
//! Of two commits of one partition, the one that was *sent* later wins, whenever the markers arrive. Kafka compares the positions of their
//! records. Here an offset that takes effect removes the pending ones before it, so every pending offset is later than the committed one.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{GroupId, ProducerEpoch, ProducerId};

use crate::record::{CommittedOffset, OffsetKey, PendingKey, PendingOffset, Record};
use crate::step::Step;

#[derive(Debug, Default)]
pub(super) struct PendingOffsets {
    /// Each partition's entries are in log order, which compaction preserves. No inner map or list is empty.
    groups: BTreeMap<GroupId, BTreeMap<OffsetKey, Vec<PendingEntry>>>,
    producers: BTreeMap<ProducerId, OpenTransaction>,
    count: usize,
}

#[derive(Debug)]
pub(super) struct PendingEntry {
    pub(super) producer_id: ProducerId,
    pub(super) offset: CommittedOffset,
    /// Its topic has been in this core's metadata. If it is missing later, it was deleted.
    pub(super) is_topic_seen: bool,
}

/// A transaction with pending offsets.
#[derive(Debug)]
pub(super) struct OpenTransaction {
    pub(super) epoch: ProducerEpoch,
    /// Its coordinator has confirmed it to this core. A replayed transaction may be left over from a half-written marker.
    pub(super) is_verified: bool,
    pub(super) keys: BTreeSet<OffsetKey>,
}

impl PendingOffsets {
    pub(super) fn replay(&mut self, key: PendingKey, value: Option<PendingOffset>) {
        match value {
            Some(value) => self.insert(key, value, false),
            None => self.remove(&key),
        }
    }

    /// Adds an offset of a verified transaction and writes its record.
    pub(super) fn store(&mut self, step: &mut Step<'_>, key: PendingKey, value: PendingOffset) {
        self.insert(key.clone(), value.clone(), true);
        step.record(Record::PendingOffset(key, Some(value)));
    }

    /// Removes one offset and writes its tombstone.
    pub(super) fn tombstone(&mut self, step: &mut Step<'_>, key: PendingKey) {
        self.remove(&key);
        step.record(Record::PendingOffset(key, None));
    }

    /// Removes the first `count` pending offsets of one partition, oldest first.
    pub(super) fn tombstone_first(&mut self, step: &mut Step<'_>, key: &OffsetKey, count: usize) {
        let entries = self.entries(key).iter().take(count);
        for producer_id in entries.map(|entry| entry.producer_id).collect::<Vec<_>>() {
            self.tombstone(step, PendingKey { producer_id, offset: key.clone() });
        }
    }

    pub(super) fn tombstone_all(&mut self, step: &mut Step<'_>, key: &OffsetKey) {
        self.tombstone_first(step, key, usize::MAX);
    }

    /// Removes the offsets of topics that were deleted.
    pub(super) fn purge(&mut self, step: &mut Step<'_>) {
        let mut to_purge = Vec::new();
        for (key, entries) in self.groups.values_mut().flatten() {
            let current = step.topics.topic(key.topic.as_str()).map(|facts| facts.id);
            for entry in entries {
                if current == Some(entry.offset.topic_id) {
                    entry.is_topic_seen = true;
                } else if entry.is_topic_seen {
                    to_purge
                        .push(PendingKey { producer_id: entry.producer_id, offset: key.clone() });
                }
            }
        }
        to_purge.into_iter().for_each(|key| self.tombstone(step, key));
    }

    /// The pending offsets of one partition, oldest first.
    pub(super) fn entries(&self, key: &OffsetKey) -> &[PendingEntry] {
        self.groups.get(&key.group).and_then(|keys| keys.get(key)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn keys_of(&self, group: &GroupId) -> impl Iterator<Item = &OffsetKey> + use<'_> {
        self.groups.get(group).into_iter().flat_map(BTreeMap::keys)
    }

    pub(super) fn open(&self, producer_id: ProducerId) -> Option<&OpenTransaction> {
        self.producers.get(&producer_id)
    }

    pub(super) fn has(&self, group: &GroupId) -> bool {
        self.groups.contains_key(group)
    }

    pub(super) fn group_ids(&self) -> impl Iterator<Item = &GroupId> {
        self.groups.keys()
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    fn insert(&mut self, key: PendingKey, value: PendingOffset, is_live: bool) {
        self.remove(&key);
        let PendingKey { producer_id, offset: key } = key;
        let epoch = value.producer_epoch;
        let new = || OpenTransaction { epoch, is_verified: false, keys: BTreeSet::new() };
        let open = self.producers.entry(producer_id).or_insert_with(new);
        open.epoch = open.epoch.max(epoch);
        open.is_verified = is_live;
        open.keys.insert(key.clone());
        let entries = self.groups.entry(key.group.clone()).or_default().entry(key).or_default();
        entries.push(PendingEntry { producer_id, offset: value.offset, is_topic_seen: is_live });
        self.count += 1;
    }

    fn remove(&mut self, PendingKey { producer_id, offset: key }: &PendingKey) {
        let Some(open) = self.producers.get_mut(producer_id) else { return };
        if !open.keys.remove(key) {
            return;
        }
        if open.keys.is_empty() {
            self.producers.remove(producer_id);
        }
        self.count -= 1;
        let Some(keys) = self.groups.get_mut(&key.group) else { return };
        let Some(entries) = keys.get_mut(key) else { return };
        entries.retain(|entry| entry.producer_id != *producer_id);
        if entries.is_empty() {
            keys.remove(key);
        }
        if keys.is_empty() {
            self.groups.remove(&key.group);
        }
    }
}
