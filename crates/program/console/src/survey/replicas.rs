//! The state of all replicas, from one image of the metadata.
//!
//! A replica that a move is still copying is not out of sync: it has never been in sync, and its partition does not depend on it.

use std::collections::{BTreeMap, HashMap};

use thalweg_metadata_core::{Image, Partition};

#[derive(Debug, Default)]
pub(crate) struct Replicas {
    /// Also of the brokers that were unregistered with replicas.
    pub(crate) brokers: BTreeMap<i32, OfBroker>,
    pub(crate) topics: HashMap<String, OfTopic>,
    pub(crate) partition_count: usize,
    /// Partitions that refuse `acks=all`, and those among them that have no leader.
    pub(crate) unwritable_count: usize,
    pub(crate) leaderless_count: usize,
    /// Partitions that are being reassigned.
    pub(crate) moving_count: usize,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct OfBroker {
    pub(crate) standing: Standing,
    /// With those that are being copied to it.
    pub(crate) count: usize,
    pub(crate) copying_count: usize,
    pub(crate) out_of_sync_count: usize,
    /// A partition that takes no writes lacks its replica on this broker.
    pub(crate) is_needed: bool,
    /// One of its partitions has more replicas than there are brokers to hold them.
    pub(crate) is_irreplaceable: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It may get replicas.
    Open,
    /// It is cordoned or degraded.
    Closed,
    Decommissioning,
    ShuttingDown,
    #[default]
    Down,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct OfTopic {
    /// Of the partition that lacks most replicas.
    pub(crate) in_sync_count: usize,
    pub(crate) out_of_sync_count: usize,
    pub(crate) is_unwritable: bool,
    pub(crate) is_leaderless: bool,
}

impl Replicas {
    pub(super) fn of(image: &Image) -> Self {
        let mut replicas = Self::default();
        for node in image.brokers() {
            let standing = match () {
                () if node.fenced => Standing::Down,
                () if node.shutting_down_at.is_some() => Standing::ShuttingDown,
                () if image.decommission(node.id).is_some() => Standing::Decommissioning,
                () if image.is_cordoned(node.id) || node.degraded.is_some() => Standing::Closed,
                () => Standing::Open,
            };
            replicas.brokers.insert(node.id.0, OfBroker { standing, ..OfBroker::default() });
        }
        let live_count = image.live_brokers().count();
        for topic in image.stored_topics() {
            // A deleted topic that can be restored takes room, but nobody misses its partitions.
            let is_deleted = image.topic_by_id(topic.id).is_none();
            let mut of_topic = OfTopic::default();
            for partition in topic.partitions.values() {
                replicas.count_on_brokers(partition, is_deleted, live_count);
                if !is_deleted {
                    replicas.count_partition(partition, &mut of_topic);
                }
            }
            replicas.topics.extend((!is_deleted).then(|| (topic.name.to_string(), of_topic)));
        }
        replicas
    }

    pub(crate) fn of_broker(&self, id: i32) -> OfBroker {
        self.brokers.get(&id).copied().unwrap_or_default()
    }

    fn count_on_brokers(&mut self, partition: &Partition, is_deleted: bool, live_count: usize) {
        self.moving_count += usize::from(partition.is_reassigning());
        for id in &partition.replicas {
            let broker = self.brokers.entry(id.0).or_default();
            let (is_behind, is_new) = (!partition.isr.contains(id), partition.adding.contains(id));
            broker.count += 1;
            broker.copying_count += usize::from(is_behind && is_new);
            broker.out_of_sync_count += usize::from(is_behind && !is_new);
            let is_missed = !is_new && (is_behind || partition.leader.is_none());
            broker.is_needed |= is_missed && !is_deleted && !partition.takes_writes();
            broker.is_irreplaceable |= partition.original_count() > live_count;
        }
    }

    fn count_partition(&mut self, partition: &Partition, topic: &mut OfTopic) {
        self.partition_count += 1;
        self.unwritable_count += usize::from(!partition.takes_writes());
        self.leaderless_count += usize::from(partition.leader.is_none());
        topic.is_unwritable |= !partition.takes_writes();
        topic.is_leaderless |= partition.leader.is_none();
        let out_of_sync_count = partition.out_of_sync().count();
        let in_sync_count = partition.original_count() - out_of_sync_count;
        if out_of_sync_count >= topic.out_of_sync_count {
            (topic.in_sync_count, topic.out_of_sync_count) = (in_sync_count, out_of_sync_count);
        }
    }
}
