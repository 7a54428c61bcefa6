//! More faults for compacted topics: long absences, idle cleaners, DeleteRecords, and elections during a copy.
//!
//! A copy takes less than a second, so the other faults seldom hit one. These look for it.

use thalweg_metadata_core::Partition;
use thalweg_types::{Offset, TopicIdPartition};

use crate::env::Event;
use crate::message::{Admin, Host};
use crate::network::{MS, SECOND};
use crate::sim::Sim;

impl Sim {
    pub(crate) fn disturb_compaction(&mut self) {
        let Some(plan) = self.plan.compaction.filter(|_| !self.is_healed) else { return };
        self.env.after(self.nemesis.rng.between(50, 350) * MS, Event::CompactionFault);
        let ids = self.partitions();
        let Some(id) = self.nemesis.rng.pick(&ids) else { return };
        let Some(state) = self.quorum.image.partition_by_id(id).cloned() else { return };
        let host = self.nemesis.rng.index(self.brokers.len());
        let Some(leader) = state.leader.and_then(|node| self.host_with_disk(node)) else {
            if plan.has_unclean_elections && self.nemesis.rng.chance(400) {
                self.elect_regardless(id, host);
            }
            return;
        };
        let mut parts = self.brokers.iter().filter_map(|broker| broker.parts.get(&id));
        let is_copying = parts.any(|part| part.log.is_unfinished());
        match self.nemesis.rng.below(100) {
            0..=3 if state.isr.len() >= 3 => self.keep_away(&[host]),
            4 => {
                let is_paused = self.nemesis.rng.chance(400);
                self.pause_cleaner(host, is_paused);
            }
            5..=6 if plan.deletes_records => self.delete_some_records(id, leader),
            10..=19 if is_copying => self.stop_cleanly(leader),
            20..=29 if is_copying => self.administer(Admin::Preferred),
            30..=34 if is_copying => self.cut_power(&[host]),
            35..=49 if is_copying && plan.has_unclean_elections => self.remove_electable(&state),
            50 if plan.has_unclean_elections => self.remove_electable(&state),
            _ => {}
        }
    }

    pub(crate) fn pause_cleaner(&mut self, host: Host, is_paused: bool) {
        self.env.note(|| format!("the cleaner of broker {host} is paused: {is_paused}"));
        if let Some(cleaner) = &mut self.brokers[host].cleaner {
            cleaner.is_paused = is_paused;
        }
    }

    /// One time in six, all that are committed.
    fn delete_some_records(&mut self, id: TopicIdPartition, leader: Host) {
        let per_mille = self.nemesis.rng.below(1_200).min(1_000).cast_signed();
        let Some(part) = self.brokers[leader].parts.get(&id) else { return };
        let (start, end) = (part.log.log_start(), part.log.high_watermark());
        let to = Offset(start.0 + end.records_since(start) * per_mille / 1_000);
        self.brokers[leader].delete_records(&mut self.env, id, to);
    }

    /// Kills brokers for longer than most runs keep tombstones.
    fn keep_away(&mut self, hosts: &[Host]) {
        if !self.may_end(hosts) {
            return;
        }
        for &broker in hosts {
            self.env.fault(|| format!("kill -9 of broker {broker}"));
            self.brokers[broker].crash(&mut self.env);
            let absence = self.nemesis.rng.between(3 * SECOND, 10 * SECOND);
            self.env.after(absence, Event::StartBroker { broker });
        }
    }

    fn remove_electable(&mut self, state: &Partition) {
        let nodes = state.isr.iter().chain(&state.elr);
        let hosts: Vec<_> = nodes.filter_map(|node| self.host_with_disk(*node)).collect();
        if hosts.len() < state.replicas.len() {
            self.keep_away(&hosts);
        }
    }

    /// R14: elects the replica on `host`, however little it has.
    fn elect_regardless(&mut self, id: TopicIdPartition, host: Host) {
        let image = &self.quorum.image;
        if let Some(candidate) = self.brokers[host].candidate(id)
            && let Some((topic, state)) =
                image.topic_by_id(id.topic_id).zip(image.partition_by_id(id))
        {
            let (topic, partition_epoch) = (topic.name.to_string(), state.partition_epoch);
            self.nemesis.overdo();
            self.nemesis.careful_until = self.env.now + 8 * SECOND;
            self.administer(Admin::Unclean { topic, partition_epoch, candidates: vec![candidate] });
        }
    }
}
