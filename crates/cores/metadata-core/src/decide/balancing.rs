//! Automatic balancing, in small steps and only while the cluster is healthy.
//!
//! Preferred leader elections are cheap, so they come first; then replicas are moved, a few at a time. Neither starts while a replica is
//! out of sync or a partition has no leader: a broker may be down only briefly, and moves would add to the load on the remaining brokers.

use thalweg_types::PartitionIndex;

use super::{Decision, Policy};
use crate::image::{Image, Partition};
use crate::record::Record;

/// Partitions that change their leader at a time.
const ELECTIONS_MAX: usize = 500;

/// What is balanced, and how much of it at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BalanceLimits {
    /// Leadership goes back to the preferred leaders. `None` leaves it to the cluster's [`Defaults`](crate::Defaults).
    pub leaders: Option<bool>,
    /// Replicas are moved from brokers that have more to brokers that have less.
    pub replicas: bool,
    /// The limit on concurrent reassignments, including those that the balancer did not start.
    pub moves_max: usize,
}

/// What was done about the balance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Balanced {
    /// There is nothing to do.
    Even,
    /// The number of partitions that went back to their preferred leaders.
    Elected(usize),
    /// The number of reassignments that were started.
    Begun(usize),
    /// The limit on concurrent reassignments is reached.
    Waiting,
    /// No election or move starts until this condition ends.
    Paused(Pause),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Pause {
    #[error("{topic}-{partition} has no leader")]
    NoLeader { topic: String, partition: PartitionIndex },
    #[error("{topic}-{partition} has replicas out of sync")]
    OutOfSync { topic: String, partition: PartitionIndex },
}

impl Image {
    /// One step towards balance, if one may be taken now.
    pub fn decide_balance(
        &self,
        limits: &BalanceLimits,
        seed: u64,
        policy: &Policy,
    ) -> Decision<Balanced> {
        let done = |response| Decision { records: Vec::new(), response };
        let leaders = limits.leaders.unwrap_or_else(|| self.returns_leaders_by_default());
        if !leaders && !limits.replicas {
            return done(Balanced::Even);
        }
        if let Some(pause) = self.trouble() {
            return done(Balanced::Paused(pause));
        }
        if leaders {
            let mut records = self.decide_elect_all_preferred().records;
            records.truncate(ELECTIONS_MAX);
            if !records.is_empty() {
                let response = Balanced::Elected(records.len());
                return Decision { records, response };
            }
        }
        if !limits.replicas {
            return done(Balanced::Even);
        }
        let room = limits.moves_max.saturating_sub(self.reassignments().count());
        if room == 0 {
            return done(Balanced::Waiting);
        }
        let plan = self.plan_balance(room, seed);
        let records: Vec<Record> = self.decide_reassign(&plan, policy).records;
        match records.len() {
            0 => done(Balanced::Even),
            begun => Decision { records, response: Balanced::Begun(begun) },
        }
    }

    /// Why nothing should be moved now.
    fn trouble(&self) -> Option<Pause> {
        for topic in self.topics() {
            for (index, partition) in &topic.partitions {
                let (topic, partition_index) = (|| topic.name.to_string(), *index);
                if partition.leader.is_none() {
                    return Some(Pause::NoLeader { topic: topic(), partition: partition_index });
                }
                if !partition.is_in_sync_but_for_moves() {
                    return Some(Pause::OutOfSync { topic: topic(), partition: partition_index });
                }
            }
        }
        None
    }
}

impl Partition {
    /// Whether every replica that is not just being added is in sync.
    fn is_in_sync_but_for_moves(&self) -> bool {
        self.replicas.iter().all(|id| self.adding.contains(id) || self.isr.contains(id))
    }
}
