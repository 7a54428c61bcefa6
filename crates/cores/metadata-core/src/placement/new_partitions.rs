//! Which brokers get the replicas of new partitions.
//!
//! Each partition takes the broker that leads least, first within this topic and then in the whole cluster, as its leader, and then
//! the least loaded brokers as followers, out of racks not used yet for as long as there are any. Ties are broken by a pseudo-random
//! order made from the seed, so that the same image, request and seed always give the same placement.
//!
//! Healthy brokers come first until the partition can take writes. After that an unused rack counts for more, even if it is down: the
//! replica catches up when its broker returns, while one in the wrong rack would have to be moved.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::NodeId;

use crate::config::default_min_in_sync;
use crate::decide::Policy;
use crate::image::{Image, Node, Topic};

/// Brokers to choose from, and what they carry already. Choices made are counted, so that later ones of a request see them.
#[derive(Debug, Clone)]
pub(crate) struct Placement {
    brokers: Vec<Load>,
    seed: u64,
}

#[derive(Debug, Clone)]
struct Load {
    id: NodeId,
    rack: Option<String>,
    fitness: Fitness,
    leader_count: u64,
    replica_count: u64,
}

/// The best comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fitness {
    Open,
    /// Short of room, or about to stop.
    Avoided,
    Degraded,
    Down,
}

/// How often each broker was chosen for the topic at hand: as the leader of a partition that has no followers yet, and as a replica.
type Chosen = BTreeMap<NodeId, (u64, u64)>;

impl Placement {
    /// Over the brokers of `image` that are not cordoned, and whose log directory has not failed.
    pub(crate) fn new(image: &Image, seed: u64, policy: &Policy) -> Self {
        let loads = chosen_for(image.stored_topics().map(|topic| &**topic));
        let loaded = |node: &Node| {
            let (leader_count, replica_count) = loads.get(&node.id).copied().unwrap_or_default();
            let fitness = match node.degraded {
                _ if !node.is_live() => Fitness::Down,
                Some(_) => Fitness::Degraded,
                None if policy.avoided_brokers.contains(&node.id) => Fitness::Avoided,
                None => Fitness::Open,
            };
            Load { id: node.id, rack: node.rack.clone(), fitness, leader_count, replica_count }
        };
        let brokers = image.brokers().filter(|node| !image.is_cordoned(node.id));
        let brokers = brokers.filter(|node| !policy.failed_brokers.contains(&node.id));
        Self { brokers: brokers.map(|node| loaded(node)).collect(), seed }
    }

    pub(crate) fn live_count(&self) -> usize {
        self.brokers.iter().filter(|load| load.fitness != Fitness::Down).count()
    }

    /// The most replicas that a new partition can have. It needs a live leader.
    pub(crate) fn replication_factor_max(&self) -> usize {
        if self.live_count() == 0 { 0 } else { self.brokers.len() }
    }

    /// Replicas for each of `partition_count` new partitions of one topic, which is `grown` if it exists. `factor` is at most
    /// [`Self::replication_factor_max`].
    pub(crate) fn place(
        &mut self,
        grown: Option<&Topic>,
        partition_count: usize,
        factor: usize,
        min_in_sync: Option<u32>,
    ) -> Vec<Vec<NodeId>> {
        let mut chosen = chosen_for(grown.into_iter());
        let minimum = min_in_sync.unwrap_or_else(|| default_min_in_sync(factor)).max(1) as usize;
        // All leaders come first. Each is a replica too, which the choice of followers must know of to come out even.
        let mut placed = vec![Vec::with_capacity(factor); partition_count];
        for wanted in [1, factor] {
            for (partition, replicas) in (0..).zip(&mut placed) {
                if let Some(leader) = replicas.first() {
                    chosen.entry(*leader).or_default().0 -= 1;
                }
                for _ in replicas.len()..wanted {
                    self.add_replica(partition, replicas, minimum, &mut chosen);
                }
            }
        }
        placed
    }

    /// Counts a manual assignment, so that what is placed after it sees it.
    pub(crate) fn count(&mut self, replicas: &[NodeId]) {
        for load in &mut self.brokers {
            load.leader_count += u64::from(replicas.first() == Some(&load.id));
            load.replica_count += u64::from(replicas.contains(&load.id));
        }
    }

    fn add_replica(
        &mut self,
        partition: u64,
        replicas: &mut Vec<NodeId>,
        minimum: usize,
        chosen: &mut Chosen,
    ) {
        let leads = replicas.is_empty();
        let taken = self.brokers.iter().filter(|load| replicas.contains(&load.id));
        let racks: BTreeSet<_> = taken.filter_map(|load| load.rack.clone()).collect();
        let candidates = self.brokers.iter_mut().filter(|load| !replicas.contains(&load.id));
        let best = candidates.min_by_key(|load| {
            let is_needed = replicas.len() < minimum || load.rack.is_none();
            let trouble = Some(load.fitness).filter(|it| is_needed && *it >= Fitness::Degraded);
            let rack_is_used = load.rack.as_ref().is_some_and(|rack| racks.contains(rack));
            let (led, held) = chosen.get(&load.id).copied().unwrap_or_default();
            // A broker that leads more of the remaining partitions has fewer chances left to follow.
            let counts = if leads {
                (led, load.leader_count, load.replica_count)
            } else {
                (held, load.replica_count, u64::MAX - led)
            };
            (trouble, rack_is_used, load.fitness, counts, mix(self.seed, partition, load.id))
        });
        let Some(best) = best else { return };
        let (led, held) = chosen.entry(best.id).or_default();
        *led += u64::from(leads);
        *held += 1;
        best.leader_count += u64::from(leads);
        best.replica_count += 1;
        replicas.push(best.id);
    }
}

fn chosen_for<'a>(topics: impl Iterator<Item = &'a Topic>) -> Chosen {
    let mut chosen = Chosen::new();
    for partition in topics.flat_map(|topic| topic.partitions.values()) {
        for (at, replica) in partition.replicas.iter().enumerate() {
            let (led, held) = chosen.entry(*replica).or_default();
            *led += u64::from(at == 0);
            *held += 1;
        }
    }
    chosen
}

/// A fixed scrambling of its arguments (the finaliser of SplitMix64): a different order of brokers for every partition and seed.
fn mix(seed: u64, partition: u64, id: NodeId) -> u64 {
    let mut bits = seed
        .wrapping_add(partition.wrapping_mul(0x9e37_79b9_7f4a_7c15))
        .wrapping_add(u64::from(id.0.unsigned_abs()).wrapping_mul(0xd1b5_4a32_d192_ed03));
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
