//! The two clusters. The source is a Kafka, and the decisions of this cluster's controller are the real ones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Index, IndexMut};

use thalweg_env::{Clock, Random as _, SeededRandom};
use thalweg_metadata_core::{
    Defaults, FEATURES, Image, Mirror, Record, Registration, WayBackLeases, samples,
};
use thalweg_mirror_core::configs::Configs;
use thalweg_mirror_core::round::Offsets;
use thalweg_types::{
    AgreedTime, ClusterId, DirId, IncarnationId, LeaderEpoch, NodeId, PartitionIndex, ProducerId,
    Timestamp, TopicId, TopicName, TopicPartition, Uuid,
};
use tokio::time::Instant;

use crate::judge::Judge;
use crate::log::Log;

/// Written by a producer, and read by both groups.
pub(crate) const INPUT: &str = "input";
/// Written by the program that works exactly once.
pub(crate) const OUTPUT: &str = "output";
/// Compacted.
pub(crate) const TABLE: &str = "table";
pub(crate) const TOPICS: [&str; 3] = [INPUT, OUTPUT, TABLE];

pub(crate) const TOMBSTONE_LIFE_MS: i64 = 40_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Source,
    Here,
}

#[derive(Default)]
pub(crate) struct Site {
    pub(crate) topics: BTreeMap<String, Topic>,
    pub(crate) groups: BTreeMap<String, Group>,
    pub(crate) leader_epoch: i32,
    /// How many of a hundred calls fail.
    pub(crate) failure_percent: usize,
    producer_count: i64,
}

pub(crate) struct Topic {
    pub(crate) id: TopicId,
    pub(crate) logs: Vec<Log>,
    pub(crate) configs: Configs,
}

#[derive(Default)]
pub(crate) struct Group {
    pub(crate) offsets: Offsets,
    pub(crate) has_members: bool,
    /// An open transaction has its next offset.
    pub(crate) is_unstable: bool,
}

pub(crate) struct World {
    sites: [Site; 2],
    pub(crate) image: Image,
    pub(crate) leases: WayBackLeases,
    /// Of the last report.
    pub(crate) problems: Vec<String>,
    pub(crate) late: BTreeMap<TopicId, u32>,
    pub(crate) clock: SimulatedTime,
    pub(crate) random: SeededRandom,
    pub(crate) judge: Judge,
    /// The source never erases a tombstone or a marker, and says so as Redpanda does.
    pub(crate) keeps_tombstones: bool,
}

/// Follows the paused clock of the runtime.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimulatedTime(Instant);

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        let (node_id, dir_id) = (NodeId(1), DirId(uuid(1)));
        let broker = Record::NodeRegistered(Registration {
            node_id,
            dir_id,
            incarnation: IncarnationId(uuid(1)),
            broker_epoch: None,
            ..samples::registration(1)
        });
        let created = Record::ClusterCreated {
            cluster_id: ClusterId(uuid(1)),
            defaults: Defaults::Replicated,
        };
        let first = [created, Record::NodeIdAllocated { dir_id, node_id }, broker];
        let mut world = Self {
            sites: Default::default(),
            image: Image::default().with(&first),
            leases: WayBackLeases::default(),
            problems: Vec::new(),
            late: BTreeMap::new(),
            clock: SimulatedTime(Instant::now()),
            random: SeededRandom::new(seed),
            judge: Judge::default(),
            keeps_tombstones: seed % 4 == 3,
        };
        world.elect_controller();
        world[Side::Source].leader_epoch = 7;
        TOPICS.iter().for_each(|name| world.create_at_source(name));
        world
    }

    pub(crate) fn below(&self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    pub(crate) fn one_in(&self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(crate) fn new_topic_id(&self) -> TopicId {
        TopicId(uuid(self.random.next_u64()))
    }

    pub(crate) fn create_at_source(&mut self, name: &str) {
        let policy = if name == TABLE { "compact" } else { "delete" };
        let life_ms = if self.keeps_tombstones { -1 } else { TOMBSTONE_LIFE_MS };
        let configs =
            [("cleanup.policy", policy.to_owned()), ("delete.retention.ms", life_ms.to_string())];
        let configs = configs.map(|(name, value)| (name.to_owned(), value)).into();
        let topic = Topic { id: self.new_topic_id(), logs: vec![Log::new()], configs };
        self[Side::Source].replace(name, topic);
    }

    pub(crate) fn elect_controller(&mut self) {
        let mut position = self.image.position();
        position.controller_epoch.0 += 1;
        for feature in FEATURES {
            self.image.apply(
                position,
                &Record::FeatureSet { name: feature.name.into(), level: feature.level_max },
            );
        }
    }

    pub(crate) fn store(&mut self, records: &[Record]) {
        let mut position = self.image.position();
        position.index.0 += 1;
        records.iter().for_each(|record| self.image.apply(position, record));
    }

    pub(crate) fn mirror(&self, name: &str) -> Option<&Mirror> {
        self.image.mirror(self.image.topic(name)?.id).map(|mirror| &**mirror)
    }

    pub(crate) fn all_mirrors(&self, holds: impl Fn(&Mirror) -> bool) -> bool {
        TOPICS.iter().all(|name| self.mirror(name).is_some_and(&holds))
    }

    pub(crate) fn halted(&self) -> BTreeSet<&'static str> {
        TOPICS
            .into_iter()
            .filter(|name| self.mirror(name).is_some_and(|it| !it.halts.is_empty()))
            .collect()
    }
}

impl Site {
    /// Both clusters count from 0.
    pub(crate) fn new_producer(&mut self) -> ProducerId {
        self.producer_count += 1;
        ProducerId(self.producer_count - 1)
    }

    /// The groups' offsets go with a deleted topic.
    pub(crate) fn replace(&mut self, name: &str, topic: Topic) {
        self.topics.insert(name.to_owned(), topic);
        for group in self.groups.values_mut() {
            group.offsets.retain(|at, _| at.topic.as_str() != name);
        }
    }

    pub(crate) fn first_log(&mut self, name: &str) -> &mut Log {
        &mut self.topics.get_mut(name).unwrap().logs[0]
    }

    pub(crate) fn group(&mut self, id: &str) -> &mut Group {
        self.groups.entry(id.to_owned()).or_default()
    }

    pub(crate) fn epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch)
    }
}

impl Side {
    pub(crate) fn other(self) -> Self {
        if self == Self::Here { Self::Source } else { Self::Here }
    }
}

impl Index<Side> for World {
    type Output = Site;

    fn index(&self, side: Side) -> &Site {
        &self.sites[side as usize]
    }
}

impl IndexMut<Side> for World {
    fn index_mut(&mut self, side: Side) -> &mut Site {
        &mut self.sites[side as usize]
    }
}

impl Clock for SimulatedTime {
    fn now(&self) -> Timestamp {
        Timestamp(1_000_000_000 + self.0.elapsed().as_millis() as i64)
    }

    fn monotonic_ns(&self) -> u64 {
        self.0.elapsed().as_nanos() as u64
    }

    fn agreed(&self) -> AgreedTime {
        AgreedTime::UNKNOWN
    }
}

pub(crate) fn first_partition(name: &str) -> TopicPartition {
    TopicPartition { topic: TopicName::new(name).unwrap(), partition: PartitionIndex(0) }
}

fn uuid(number: u64) -> Uuid {
    Uuid::from_bytes((u128::from(number) + (1 << 100)).to_be_bytes())
}
