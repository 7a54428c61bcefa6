//! Evening out: moves that give every broker as many replicas, and as much to lead, as the others.
//!
//! Each step takes a replica from a broker to one that has at least two fewer, or the first place in the order of preference to a replica
//! whose broker is first at least two times less. So the sum of the squares of what brokers have falls with every step: plans end, a cluster
//! never returns to where it was, and what is even is left alone.
//!
//! The greatest differences come first. Were they not, a plan of few moves would carry a partition from the fullest broker to one in the
//! middle, and the next plan on from there: its records copied twice.

use thalweg_types::{NodeId, PartitionIndex};

use super::moves::{Loads, reassign};
use crate::decide::Reassign;
use crate::image::{Image, Partition, Topic};

/// Rounds over all partitions. Two or three do; what would be left is planned the next time.
const ROUNDS_MAX: usize = 64;

/// A partition, and where it shall be as far as the plan goes.
struct Planned<'a> {
    topic: &'a Topic,
    index: PartitionIndex,
    old: &'a Partition,
    target: Vec<NodeId>,
}

impl Image {
    /// At most `moves_max` moves from the brokers that have most to those that have least, such as new ones, as long as they differ by
    /// more than one. Every partition keeps as many replicas as it has, on brokers that live, and no move puts two of them into one rack
    /// that were in two. What is being moved already, or led by nobody, is let be.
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

    /// Takes one replica to where there are at least `gap` fewer, the fullest broker's first. Whether there was one to take.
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

    /// Gives the first place to the replica whose broker has it least often. Whether that is another one.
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
