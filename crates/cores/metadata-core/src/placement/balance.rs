//! Plans moves that give all brokers equal numbers of replicas and of preferred leaderships.
//!
//! Each step moves a replica, or a preferred leadership, to a broker that has at least two fewer. So the sum of the squares of the brokers'
//! counts falls with every step: planning terminates, a cluster never returns to an earlier state, and a balanced cluster is left alone.
//!
//! The largest differences come first. Otherwise a short plan could move a partition from the fullest broker to an average one, and the
//! next plan could move it again, which would copy its records twice.

use thalweg_types::{NodeId, PartitionIndex};

use super::moves::{Loads, reassign};
use crate::decide::Reassign;
use crate::image::{Image, Partition, Topic};

/// The limit on passes over all partitions. Two or three suffice, and the next plan covers any remainder.
const ROUNDS_MAX: usize = 64;

/// A partition, and where it shall be as far as the plan goes.
struct Planned<'a> {
    topic: &'a Topic,
    index: PartitionIndex,
    old: &'a Partition,
    target: Vec<NodeId>,
}

impl Image {
    /// Plans at most `moves_max` moves from the fullest brokers to the emptiest, such as new ones, while they differ by more than one.
    /// Every partition keeps its replica count, on live brokers, and no move puts replicas from two racks into one. Partitions that are
    /// being reassigned or have no leader are skipped.
    pub fn plan_balance(&self, moves_max: usize, seed: u64) -> Vec<Reassign> {
        let mut loads = Loads::new(self, &Default::default(), seed);
        let mut partitions: Vec<_> = self
            .settled_partitions()
            .filter(|(topic, _, partition)| partition.leader.is_some() && !topic.is_trashed())
            .map(|(topic, index, old)| Planned { topic, index, old, target: old.replicas.clone() })
            .collect();
        for gap in halvings(loads.spread()) {
            even_out(&mut partitions, moves_max, |planned| planned.move_one(gap, &mut loads));
        }
        even_out(&mut partitions, moves_max, |planned| planned.prefer_another(&mut loads));
        partitions
            .into_iter()
            .filter_map(|planned| {
                let Planned { topic, index, old, target } = planned;
                reassign(topic, index, old, target)
            })
            .collect()
    }
}

/// Ever smaller differences to look for, down to 2, the least that a move makes smaller.
fn halvings(spread: u64) -> impl Iterator<Item = u64> {
    let smaller = |gap: &u64| (*gap > 2).then(|| (gap / 2).max(2));
    std::iter::successors(Some(spread).filter(|gap| *gap >= 2), smaller)
}

/// Takes steps with one partition after the other until there is none to take, and changes at most `moves_max` of them altogether.
fn even_out(
    partitions: &mut [Planned<'_>],
    moves_max: usize,
    mut step: impl FnMut(&mut Planned<'_>) -> bool,
) {
    let mut changed = partitions.iter().filter(|planned| planned.is_changed()).count();
    for _ in 0..ROUNDS_MAX {
        let mut has_stepped = false;
        for planned in partitions.iter_mut() {
            let was_changed = planned.is_changed();
            if changed >= moves_max && !was_changed {
                continue;
            }
            if step(planned) {
                has_stepped = true;
                changed = changed + usize::from(planned.is_changed()) - usize::from(was_changed);
            }
        }
        if !has_stepped {
            break;
        }
    }
}

impl Planned<'_> {
    fn is_changed(&self) -> bool {
        self.target != self.old.replicas
    }

    /// Moves one replica to a broker with at least `gap` fewer, trying the fullest broker first. Returns whether one was moved.
    fn move_one(&mut self, gap: u64, loads: &mut Loads) -> bool {
        let mut replicas = self.target.clone();
        replicas.sort_by_key(|id| std::cmp::Reverse(loads.count(*id)));
        for leaves in replicas {
            let Some(successor) = loads.emptiest(leaves, &self.target, self.index) else {
                continue;
            };
            if loads.count(leaves) >= loads.count(successor) + gap
                && loads.keeps_racks_apart(&self.target, leaves, successor)
            {
                loads.replace(&mut self.target, leaves, successor);
                return true;
            }
        }
        false
    }

    /// Makes the replica whose broker has the fewest preferred leaderships the preferred leader. Returns whether that changed anything.
    fn prefer_another(&mut self, loads: &mut Loads) -> bool {
        let Some(first) = self.target.first().copied() else { return false };
        let followers = self.target.iter().enumerate().skip(1);
        let least = followers
            .filter(|(_, id)| loads.is_placeable(**id))
            .min_by_key(|(at, id)| (loads.leaders(**id), *at))
            .map(|(at, id)| (at, *id));
        match least {
            Some((at, id)) if loads.leaders(first) > loads.leaders(id) + 1 => {
                loads.prefer(&mut self.target, at);
                true
            }
            _ => false,
        }
    }
}
