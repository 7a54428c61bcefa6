//! What a plan is asked to achieve, what it consists of, and the order in which it is made.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{NodeId, TopicIdPartition, TopicName};

use super::layout::Layout;
use super::obstacle::{self, Obstacle, Staying};
use super::scales::Subject;
use super::usage::{FULL_PERCENT, PartitionUsage, TARGET_PERCENT, Usage};
use super::{evening, repair};
use crate::decide::Reassign;
use crate::image::Image;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Goal {
    /// Brokers that an operator wants empty.
    pub leaving: BTreeSet<NodeId>,
    /// Brokers that have been down, or have had a dead disk, for too long.
    pub lost: BTreeSet<NodeId>,
    /// Brokers that are about to stop. They give up only what would take no writes without them.
    pub stopping: BTreeSet<NodeId>,
    /// Whether to add the replicas that partitions lack (BAL10).
    pub adds_replicas: bool,
    /// Whether to do that, to spread replicas over racks, and to relieve disks.
    pub mends: bool,
    pub evening: Evening,
    /// Replicas that do not move for evenness (BAL3).
    pub resting: BTreeSet<(TopicIdPartition, NodeId)>,
    /// Replicas that are not made now, because a move to there was cancelled lately (BAL8).
    pub barred: BTreeSet<(TopicIdPartition, NodeId)>,
    /// Partitions that neither move nor change their preferred leader for evenness.
    pub held: BTreeSet<TopicIdPartition>,
}

/// When loads are evened out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Evening {
    #[default]
    Never,
    /// If a load that matters is far off, and moves would help.
    IfUneven,
    /// Wherever a move is worth its price.
    Always,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// The most urgent come first.
    pub moves: Vec<Move>,
    /// Partitions that keep a replica on a broker that should give it up.
    pub staying: Vec<Staying>,
    pub obstacles: Vec<Obstacle>,
}

/// Where a partition should end up. It may take several reassignments to get there (BAL3).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    pub id: TopicIdPartition,
    pub topic: TopicName,
    pub source: Vec<NodeId>,
    /// The first is the preferred leader.
    pub target: Vec<NodeId>,
    pub reason: Reason,
}

/// Why a partition moves (BAL7), in order of urgency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    Stopping,
    Lost,
    Decommission,
    /// It lacks replicas, because the cluster had too few brokers (BAL10).
    ReplicationFactor,
    Racks,
    DiskFilling,
    Balance,
    Leaders,
    /// An operator named the replicas.
    Manual,
}

/// What one broker carries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BrokerLoad {
    pub replica_count: u32,
    pub preferred_count: u32,
    pub size_bytes: u64,
    pub write_rate: u64,
    pub read_rate: u64,
}

impl Image {
    /// The moves that reach `goal`. Those in progress count as finished.
    pub fn plan(&self, usage: &Usage, goal: &Goal) -> Plan {
        let mut layout = Layout::new(self, usage, goal);
        let staying = repair::replace_departing(&mut layout);
        let mut obstacles = obstacle::of_staying(self, usage, &staying);
        if goal.adds_replicas || goal.mends {
            obstacles.extend(repair::add_lacking(&mut layout));
        }
        if goal.mends {
            repair::spread_over_racks(&mut layout);
            obstacles.extend(repair::relieve_disks(&mut layout));
            obstacles.extend(obstacle::of_large_partitions(&layout));
        }
        let has_evened = evening::even_out(&mut layout, Subject::Replicas, goal.evening);
        layout.keep_order();
        let of_leaders = if has_evened { Evening::Always } else { goal.evening };
        evening::even_out(&mut layout, Subject::Leaders, of_leaders);
        Plan { moves: layout.into_moves(), staying, obstacles }
    }

    /// What each broker carries now. One that is down has no traffic.
    pub fn loads(&self, usage: &Usage) -> BTreeMap<NodeId, BrokerLoad> {
        let mut loads = self.no_loads();
        for (id, state) in self.stored_partitions() {
            count(&mut loads, &state.originals(), state.leader, usage.of(id));
        }
        loads.iter_mut().filter(|(id, _)| !self.is_up(**id)).for_each(|(_, it)| it.write_rate = 0);
        loads
    }

    /// What each broker carries after `moves` and those in progress, once the preferred leaders lead.
    pub fn loads_after(&self, usage: &Usage, moves: &[Move]) -> BTreeMap<NodeId, BrokerLoad> {
        let targets: BTreeMap<_, _> = moves.iter().map(|it| (it.id, &it.target)).collect();
        let mut loads = self.no_loads();
        for (id, state) in self.stored_partitions() {
            let replicas = targets.get(&id).map_or_else(|| state.target(), |it| it.to_vec());
            count(&mut loads, &replicas, replicas.first().copied(), usage.of(id));
        }
        loads
    }

    fn no_loads(&self) -> BTreeMap<NodeId, BrokerLoad> {
        self.brokers().map(|node| (node.id, BrokerLoad::default())).collect()
    }
}

fn count(
    loads: &mut BTreeMap<NodeId, BrokerLoad>,
    replicas: &[NodeId],
    leader: Option<NodeId>,
    usage: PartitionUsage,
) {
    for (at, id) in replicas.iter().enumerate() {
        let Some(load) = loads.get_mut(id) else { continue };
        load.replica_count += 1;
        load.preferred_count += u32::from(at == 0);
        load.size_bytes += usage.size_bytes;
        load.write_rate += usage.write_rate;
        load.read_rate += if leader == Some(*id) { usage.read_rate } else { 0 };
    }
}

impl Move {
    /// The brokers that get a copy.
    pub fn added(&self) -> impl Iterator<Item = NodeId> {
        self.target.iter().copied().filter(|id| !self.source.contains(id))
    }

    /// The whole move as one reassignment.
    pub fn to_reassign(&self) -> Reassign {
        let (topic, partition) = (self.topic.to_string(), self.id.partition);
        Reassign { topic, partition, target: Some(self.target.clone()) }
    }
}

impl Reason {
    /// Those for which the balancer starts moves.
    pub const PLANNED: [Self; 8] = [
        Self::Stopping,
        Self::Lost,
        Self::Decommission,
        Self::ReplicationFactor,
        Self::Racks,
        Self::DiskFilling,
        Self::Balance,
        Self::Leaders,
    ];

    /// As operators read it in the API and in logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stopping => "broker stopping",
            Self::Lost => "broker lost",
            Self::Decommission => "decommission",
            Self::ReplicationFactor => "replication factor",
            Self::Racks => "racks",
            Self::DiskFilling => "disk filling",
            Self::Balance => "balance",
            Self::Leaders => "leaders",
            Self::Manual => "manual",
        }
    }

    /// Whether the move only makes the cluster more even.
    pub(crate) fn is_optional(self) -> bool {
        matches!(self, Self::Balance | Self::Leaders)
    }

    /// BAL1: how full the move may make a disk.
    pub(crate) fn percent_max(self) -> u64 {
        if self <= Self::Racks { FULL_PERCENT } else { TARGET_PERCENT }
    }
}
