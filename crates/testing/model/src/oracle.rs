//! What was ever committed, and what must hold because of it.
//!
//! The truth is every record that any leader ever counted as committed, by offset; it only grows. An acknowledged record is one of these.

use std::collections::BTreeMap;

use thalweg_metadata_core::{LeaderRecovery, Partition};
use thalweg_types::{BrokerEpoch, Durability, LeaderEpoch, NodeId};

use crate::broker::{Broker, Health};
use crate::controller::Controller;
use crate::log::{Entry, Log};

/// An invariant that does not hold, by its name in docs/internals/rules.md.
pub(crate) type Broken = &'static str;

#[derive(Debug, Clone, Default, Hash)]
pub(crate) struct Oracle {
    /// The epoch of the last unclean election: what it gives up is no part of the truth once its leader has begun.
    pub(crate) unclean: Option<LeaderEpoch>,
    /// Records that were given up.
    pub(crate) given_up: usize,
    /// From offset 0: below some leader's high watermark at some time.
    pub(crate) committed: Vec<Entry>,
    leaders: BTreeMap<LeaderEpoch, (NodeId, BrokerEpoch)>,
    /// Flushed records were lost on purpose: the truth is not to be had any more, and only what each replica itself knows counts.
    pub(crate) was_lied_to: bool,
}

/// Whether the named invariant holds.
fn hold(invariant: Broken, condition: bool) -> Result<(), Broken> {
    if condition { Ok(()) } else { Err(invariant) }
}

/// R15: a replica that has everything is taken out of the assignment only if enough others have everything too.
pub(crate) fn keeps_copies(before: &Partition, after: &Partition) -> Result<(), Broken> {
    let good = || before.isr.iter().chain(&before.elr);
    let Some(gone) = good().find(|id| !after.replicas.contains(id)) else { return Ok(()) };
    let is_good = |id: &&NodeId| after.isr.contains(id) || good().any(|it| it == *id);
    let needed = if before.adding.contains(gone) {
        before.min_isr as usize
    } else {
        good().filter(|id| !before.adding.contains(id)).count().min(after.replicas.len())
    };
    hold("R15", after.replicas.iter().filter(is_good).count() >= needed)
}

impl Oracle {
    /// I7: one leader per epoch.
    pub(crate) fn begins(
        &mut self,
        leader: (NodeId, BrokerEpoch),
        epoch: LeaderEpoch,
        log: &Log,
    ) -> Result<(), Broken> {
        if self.unclean == Some(epoch) {
            let pairs = self.committed.iter().zip(&log.entries);
            let kept = pairs.take_while(|(committed, there)| committed == there).count();
            self.given_up += self.committed.len() - kept;
            self.committed.truncate(kept);
        }
        let known = *self.leaders.entry(epoch).or_insert(leader);
        hold("I7", known == leader)
    }

    /// A leader has committed everything below `to`.
    pub(crate) fn commits(
        &mut self,
        log: &Log,
        (to, epoch): (usize, LeaderEpoch),
        is_on_disk: bool,
    ) -> Result<(), Broken> {
        let durable = if is_on_disk { log.flushed } else { log.end() };
        hold("I6", log.high_watermark <= to && to <= durable)?;
        if self.was_lied_to || self.unclean > Some(epoch) {
            // What a leader of before still commits, the unclean election gave up.
            return Ok(());
        }
        self.agrees("I1", log, to)?;
        let fresh = log.entries.get(self.committed.len()..to).unwrap_or_default();
        self.committed.extend_from_slice(fresh);
        Ok(())
    }

    /// A follower believes that everything below `to` is committed.
    pub(crate) fn follows(
        &self,
        log: &Log,
        (to, epoch): (usize, LeaderEpoch),
    ) -> Result<(), Broken> {
        hold("I6", to <= log.end())?;
        if self.was_lied_to || self.unclean > Some(epoch) {
            return Ok(());
        }
        hold("I6", to <= self.committed.len())?;
        self.agrees("I2", log, to)
    }

    /// The log has what is committed below `to`.
    fn agrees(&self, invariant: Broken, log: &Log, to: usize) -> Result<(), Broken> {
        let committed = self.committed.iter().take(to);
        let has_all = committed.enumerate().all(|(at, entry)| log.entries.get(at) == Some(entry));
        hold(invariant, has_all)
    }

    /// I13: everyone for whom the present leader waited has everything below `to` on its disk, and they are enough.
    pub(crate) fn is_safe(
        &self,
        controller: &Controller,
        brokers: &[&Broker],
        (leader, to): (&Broker, usize),
    ) -> Result<(), Broken> {
        let state = controller.partition();
        let Some(role) = leader.as_leader().filter(|role| role.epoch() == state.leader_epoch)
        else {
            return Ok(());
        };
        let known = role.partition();
        let is_promised = state.durability == Durability::Fsync
            && known.durability == Durability::Fsync
            && known.unproven.is_empty();
        if !is_promised || self.was_lied_to {
            return Ok(());
        }
        let members: Vec<_> = role.maximal_isr().filter_map(|id| find(brokers, id)).collect();
        hold("I13", members.len() >= known.min_isr as usize)?;
        // Who was taken out of the assignment has deleted what it had, and who was damaged has lost it.
        let mut others = members.iter().filter(|member| {
            let is_in = state.isr.contains(&member.node);
            is_in || (state.replicas.contains(&member.node) && member.health == Health::Good)
        });
        hold("I13", others.all(|member| member.log.flushed >= to || member.is_down_damaged()))
    }

    /// What must hold whatever has just happened.
    pub(crate) fn check(&self, controller: &Controller, brokers: &[&Broker]) -> Result<(), Broken> {
        for broker in brokers {
            self.check_log(&broker.log)?;
        }
        // Whoever has not heard of an unclean election yet has what it gave up.
        let has_heard =
            |broker: &&&Broker| self.unclean.is_none_or(|epoch| broker.has_come_to(epoch));
        let heard: Vec<_> = brokers.iter().filter(has_heard).collect();
        for (at, one) in heard.iter().enumerate() {
            for other in heard.iter().skip(at + 1) {
                let both = one.log.high_watermark.min(other.log.high_watermark);
                hold("I2", one.log.entries.get(..both) == other.log.entries.get(..both))?;
            }
        }
        if self.was_lied_to {
            return Ok(());
        }
        self.check_candidates(controller, brokers)?;
        self.check_leader(controller, brokers)
    }

    /// I7 and the order of positions, of one log.
    fn check_log(&self, log: &Log) -> Result<(), Broken> {
        hold("I6", log.high_watermark <= log.end() && log.flushed <= log.end())?;
        let pairs = log.entries.iter().zip(log.entries.iter().skip(1));
        hold("I7", pairs.clone().all(|(one, next)| one.0 <= next.0))?;
        let indexed = |(at, entry): (usize, &Entry)| {
            log.epochs.epoch_at(crate::log::offset(at)) == Some(entry.0)
        };
        hold("I7", log.entries.iter().enumerate().all(indexed))
    }

    /// I4: whoever may be elected has everything that is committed.
    fn check_candidates(&self, controller: &Controller, brokers: &[&Broker]) -> Result<(), Broken> {
        let (state, end) = (controller.partition(), self.committed.len());
        if state.recovery == LeaderRecovery::Recovering {
            // What is given up is settled when the leader begins.
            return Ok(());
        }
        let candidates = state.isr.iter().chain(&state.elr);
        for member in candidates.filter_map(|id| find(brokers, *id)) {
            if member.is_down_damaged() {
                // It may only be elected when it is there again, and then it says so.
                continue;
            }
            let is_on_disk =
                state.durability == Durability::Fsync && !state.unproven.contains(&member.node);
            hold("I4", !is_on_disk || member.log.flushed >= end)?;
            if is_on_disk || member.process.is_some() {
                self.agrees("I4", &member.log, end)?;
            }
        }
        Ok(())
    }

    /// I3, I5, I6: the present leader has everything, waits for everybody who may follow it, and tells no older end.
    fn check_leader(&self, controller: &Controller, brokers: &[&Broker]) -> Result<(), Broken> {
        let (state, end) = (controller.partition(), self.committed.len());
        let Some(leader) = state.leader.and_then(|id| find(brokers, id)) else { return Ok(()) };
        let Some(role) = leader.as_leader().filter(|role| role.epoch() == state.leader_epoch)
        else {
            return Ok(());
        };
        self.agrees("I3", &leader.log, end)?;
        let maximal: Vec<_> = role.maximal_isr().collect();
        if role.partition().isr.len() >= role.partition().min_isr as usize {
            let mut candidates = state.isr.iter().chain(&state.elr);
            hold("I5", candidates.all(|id| maximal.contains(id)))?;
        }
        hold("I5", role.has_pending_proposal() || maximal == role.partition().isr)?;
        let replica = leader.process.as_ref().and_then(|process| process.replica.as_ref());
        let told = replica.and_then(thalweg_replication_core::Replica::true_high_watermark);
        hold("I6", told.is_none_or(|told| crate::log::index(told) >= end))
    }
}

fn find<'a>(brokers: &[&'a Broker], node: NodeId) -> Option<&'a Broker> {
    brokers.iter().copied().find(|broker| broker.node == node)
}
