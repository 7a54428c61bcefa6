//! Builds the metadata records that make the controllers' image (`self`) match `source`, the broker's copy that a recovery (C7) restores.

use std::collections::BTreeSet;

use thalweg_types::{CoordinatorEpoch, NodeId, Offset, TopicIdPartition, TopicName};

use super::{EPOCHS_SKIPPED, Inventory};
use crate::image::{Image, Topic};
use crate::key::Key;
use crate::record::{ConfigResource, NodeRole, Record, Registration};

#[derive(Default)]
pub(super) struct Topics {
    pub(super) records: Vec<Record>,
    pub(super) restored: Vec<TopicName>,
    pub(super) removed: Vec<TopicName>,
}

impl Image {
    /// Records that copy the source's users, ACLs and quotas and the node and voter ids it has used up, and raise features to its versions.
    pub(super) fn settings_as_in(&self, source: &Self) -> Vec<Record> {
        let raised = source.features().filter(|(name, level)| *level > self.feature_level(name));
        let raised = raised.map(|(name, level)| Record::FeatureSet { name: name.into(), level });
        let is_meant = |key: &Key| matches!(key, Key::Security(_));
        let is_taken = |key: &Key| matches!(key, Key::NodeId(_) | Key::RetiredVoter(_));
        let mut records: Vec<_> = raised.collect();
        records.extend(self.differing_in(source, |key| is_meant(key) || is_taken(key)));
        // Removals come last, so that no intermediate state allows a request that both the old and the restored ACLs refuse.
        records.extend(self.lacking_in(source, is_meant));
        records
    }

    /// Records that copy the source's configs, log starts, remote log states, backups and mirrors. A topic that the source lacks keeps
    /// its own.
    pub(super) fn configs_as_in(&self, source: &Self) -> Vec<Record> {
        let is_meant = |key: &Key| match key {
            Key::Config(ConfigResource::Topic(id), _) => source.stored_topic(*id).is_some(),
            Key::LogStart(id) => source.partition_by_id(*id).is_some(),
            key => {
                matches!(
                    key,
                    Key::Config(..)
                        | Key::RemoteLog(_)
                        | Key::Backup(_)
                        | Key::Restoration
                        | Key::Mirror(_)
                        | Key::Owner(..)
                )
            }
        };
        let mut records = self.differing_in(source, is_meant);
        records.extend(self.lacking_in(source, is_meant));
        records
    }

    /// The records of `source` that are missing or different in this image, among the keys that `is_meant` selects.
    fn differing_in(&self, source: &Self, is_meant: impl Fn(&Key) -> bool) -> Vec<Record> {
        let keys = source.keys().into_iter().filter(is_meant);
        let differing = |key: Key| {
            source.record_at(&key).filter(|it| self.record_at(&key).as_ref() != Some(it))
        };
        keys.filter_map(differing).collect()
    }

    /// Records that remove the configs, log starts, backups, owners and security entries that `is_meant` selects and that `source` does not have.
    fn lacking_in(&self, source: &Self, is_meant: impl Fn(&Key) -> bool) -> Vec<Record> {
        let keys = self.keys().into_iter().filter(is_meant);
        let own = keys.filter(|key| source.record_at(key).is_none());
        own.filter_map(|key| match self.record_at(&key)? {
            Record::ConfigSet { resource, name, .. } => {
                Some(Record::ConfigRemoved { resource, name })
            }
            Record::LogStartMoved { id, .. } => {
                Some(Record::LogStartMoved { id, log_start: Offset::ZERO })
            }
            Record::BackupChanged(it) => Some(Record::BackupRemoved { number: it.name.number }),
            Record::OwnerChanged(it) => {
                Some(Record::OwnerChanged(crate::Ownership { owner: None, ..it }))
            }
            Record::Security(fact) => fact.undone().map(Record::Security),
            _ => None,
        })
        .collect()
    }

    /// Records that make the topics match the source's. A topic that the source lacks was deleted after the controllers' disks were copied,
    /// or created after they were restored. It is kept if a broker has a log of it and the source does not use its name. Brokers learn of a
    /// removal before they start, so they move the topic's logs aside and delete nothing (C5).
    pub(super) fn topics_as_in(&self, inventory: &Inventory<'_>) -> Topics {
        let source = inventory.source;
        let logs = inventory.stocks.values().flat_map(|stock| stock.logs.keys());
        let held: BTreeSet<_> = logs.map(|id| id.topic_id).collect();
        let mut topics = Topics::default();
        for topic in self.stored_topics().filter(|topic| source.stored_topic(topic.id).is_none()) {
            if !held.contains(&topic.id) || source.topic(topic.name.as_str()).is_some() {
                topics.records.push(Record::TopicDeleted { topic_id: topic.id });
                topics.removed.extend((!topic.is_trashed()).then(|| topic.name.clone()));
            }
        }
        for topic in source.stored_topics() {
            let Topic { id: topic_id, name, partitions } = Topic::clone(topic);
            let known = self.stored_topic(topic_id);
            if known.is_none() {
                topics.records.push(Record::TopicCreated { topic_id, name: name.clone() });
            }
            match (known.filter(|own| !own.is_trashed()), topic.is_trashed()) {
                (None, false) => topics.restored.push(name),
                (Some(own), true) => topics.removed.push(own.name.clone()),
                _ => {}
            }
            topics.records.extend(self.named_as_in(source, topic));
            let added = partitions.into_iter().skip(known.map_or(0, |it| it.partitions.len()));
            topics.records.extend(added.map(|(partition, state)| Record::PartitionRegistered {
                topic_id,
                partition,
                state: state.without_leader(),
            }));
        }
        topics
    }

    /// The record that moves `topic` into or out of the trash (the restorable deleted topics) as in `source`. `None` if both images agree.
    fn named_as_in(&self, source: &Self, topic: &Topic) -> Option<Record> {
        let key = Key::Trash(topic.id);
        let never_trashed = || {
            self.stored_topic(topic.id).filter(|own| own.name != topic.name)?;
            let (topic_id, name) = (topic.id, topic.name.clone());
            Some(Record::TopicRestored { topic_id, name, epochs: Vec::new() })
        };
        let fact = source.record_at(&key).or_else(never_trashed);
        fact.filter(|it| self.record_at(&key).as_ref() != Some(it))
    }

    /// The coordinators and gateways whose node id belongs to a broker, according to the source or to a waiting broker's disk.
    pub(super) fn displaced_by(&self, inventory: &Inventory<'_>) -> Vec<NodeId> {
        let is_broker = |id: &NodeId| {
            inventory.stocks.contains_key(id)
                || inventory.source.node(*id).is_some_and(|node| node.role == NodeRole::Broker)
        };
        let nodes = self.nodes().filter(|node| !node.role.keeps_data());
        nodes.map(|node| node.id).filter(is_broker).collect()
    }

    /// Reassigns the internal topics' partitions in a much higher coordinator epoch, because a log refuses an epoch below its last
    /// writer's.
    pub(super) fn coordinators_anew(&self, inventory: &Inventory<'_>) -> Vec<Record> {
        let mut records = Vec::new();
        for topic in self.topics().filter(|topic| topic.name.is_internal()) {
            for partition in topic.partitions.keys().copied() {
                let id = TopicIdPartition { topic_id: topic.id, partition };
                let known = inventory.images().chain([self]).filter_map(|it| it.coordinator_of(id));
                let last = known.map(|it| it.epoch.0).max().unwrap_or(0);
                let epoch = CoordinatorEpoch(last.saturating_add(EPOCHS_SKIPPED));
                let (topic_id, node) = (topic.id, None);
                records.push(Record::CoordinatorAssigned { topic_id, partition, node, epoch });
            }
        }
        records.extend(self.with(&records).coordinators_settled());
        records
    }

    /// Records that register the brokers that are waiting for the recovery, and register the source's other brokers as fenced.
    pub(super) fn brokers_as_in(&self, inventory: &Inventory<'_>) -> Vec<Record> {
        let away = inventory.source.nodes().filter(|node| {
            node.role == NodeRole::Broker && !inventory.stocks.contains_key(&node.id)
        });
        let away = away.map(|node| Registration {
            broker_epoch: None,
            fenced: true,
            shutting_down_at: None,
            degraded: None,
            ..node.registration()
        });
        let waiting = inventory.stocks.iter().map(|(id, it)| it.registration.as_node(*id));
        away.chain(waiting).map(Record::NodeRegistered).collect()
    }
}
