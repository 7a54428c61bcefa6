//! The balancer and the judging of disks together, second by second, with slow, shared and dead disks and brokers that return late.
//!
//! Once the faults stop, every partition must regain its replicas, and then nothing may move (V11). The disks stay as they are. A copy
//! keeps a slow disk so busy that its broker is degraded, as it does where leaders cannot pace it finely enough.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_invariants::{Mutant, Plant, mutant};
use thalweg_metadata_core::*;
use thalweg_types::{DirId, Moment, NodeId, TopicIdPartition};

use crate::cluster::{AUTOMATIC, Cluster, MB, ROOMY, move_to};
use crate::seeded::{Dice, ensure, seeds};

const SETTINGS: Balancing =
    Balancing { interval_ms: 10_000, repair_delay_ms: 120_000, ..AUTOMATIC };
const TIMING: SessionTiming = SessionTiming { timeout_ms: 9_000, return_ms: 1_000 };

const STEP_SECONDS: u64 = 2;
const FAULTS_END: Moment = Moment(600_000);
const END_MAX: Moment = Moment(4 * 3_600_000);

/// Longer than the balancer ever waits of its own accord.
const QUIET_MS: u64 = 20 * 60_000;

const REGAINS: &str = "every partition regains its replicas";
const RESTS: &str = "then nothing moves";
const REJOINS: &str = "a broker that returns joins again";
const FITS: &str = "BAL1";
const WAITS: &str = "a cancelled move is not tried again at once";

type Copy = (TopicIdPartition, NodeId);

struct Simulator {
    cluster: Cluster,
    dice: Dice,
    sessions: Sessions,
    /// The brokers whose processes exist, whether or not they are in reach.
    brokers: BTreeMap<NodeId, Broker>,
    /// It has one replica, on broker 1, and no copy gets past its first batch.
    damaged: Option<TopicIdPartition>,
    /// When a copy was cancelled because its target was down.
    cancelled_at: BTreeMap<Copy, Moment>,
    changed_at: Moment,
}

struct Broker {
    disk: DirId,
    is_slow: bool,
    away_until: Moment,
}

impl Simulator {
    fn new(seed: u64) -> Self {
        let mut dice = Dice(seed);
        let mut cluster = Cluster::of(&"-".repeat(4 + dice.below(2) as usize));
        let count = 6 + dice.below(6);
        cluster.create("t", 3, &dice.sizes(count));
        let damaged = (dice.below(3) == 0).then(|| {
            cluster.create("damaged", 1, &[dice.sizes(1)[0]]);
            cluster.reassign(&[move_to("damaged", 0, &[1])]);
            cluster.catch_up(|| true);
            let topic_id = cluster.image.topic("damaged").unwrap().id;
            *cluster.loads.keys().find(|id| id.topic_id == topic_id).unwrap()
        });
        cluster.is_disk_shared = dice.below(3) == 0;
        cluster.fail_over(SETTINGS);
        let sessions = Sessions::take_over(&cluster.image, TIMING, cluster.now);
        let (brokers, cancelled_at) = Default::default();
        let mut it =
            Self { cluster, dice, sessions, brokers, damaged, cancelled_at, changed_at: Moment(0) };
        // There is room for two or three large copies at a time.
        let largest = it.cluster.loads.values().map(|load| load.size_bytes).max().unwrap();
        let shared = (it.bytes(|_, _| true) + (2 + it.dice.below(2)) * largest) * 100 / 90;
        it.fit_disks(if it.cluster.is_disk_shared { shared } else { ROOMY });
        it
    }

    /// Gives each new broker a disk.
    fn fit_disks(&mut self, bytes: u64) {
        for node in self.cluster.image.live_brokers() {
            let (is_slow, away_until) = (self.dice.below(3) == 0, Moment(0));
            self.brokers.entry(node.id).or_insert(Broker {
                disk: node.dir_id,
                is_slow,
                away_until,
            });
            self.cluster.disks.insert(node.id, bytes);
        }
    }

    fn run(mut self) -> Result<(), &'static str> {
        while self.cluster.now < FAULTS_END {
            self.cause_fault();
            self.step(STEP_SECONDS)?;
        }
        while self.cluster.now.ms_since(self.changed_at) < QUIET_MS && self.cluster.now < END_MAX {
            let is_calm = self.cluster.now.ms_since(self.changed_at) > 300_000;
            let is_calm =
                is_calm && self.cluster.image.brokers().all(|it| !self.is_on_probation(it));
            self.step(if is_calm { 30 } else { STEP_SECONDS })?;
        }
        let Cluster { image, balancer, now, .. } = &self.cluster;
        ensure(self.brokers.keys().all(|id| image.is_live(*id)), REJOINS)?;
        let mut sound = image.stored_partitions().filter(|(id, _)| Some(*id) != self.damaged);
        ensure(sound.all(|(_, it)| it.isr.len() == 3 && !it.is_reassigning()), REGAINS)?;
        ensure(*now < END_MAX && !balancer.is_busy(image), RESTS)
    }

    fn is_on_probation(&self, node: &Node) -> bool {
        node.degraded.is_some() && !self.cluster.dead_disks.contains(&node.id)
    }

    fn step(&mut self, seconds: u64) -> Result<(), &'static str> {
        let before = self.cluster.image.clone();
        let busy = self.copy(seconds);
        for id in Vec::from_iter(self.brokers.keys().copied()) {
            self.beat(id, busy.contains(&id));
        }
        let image = self.cluster.image.clone();
        let done = self.cluster.tick(seconds);
        self.check(&image, &done)?;
        self.remove_vanished();
        let sharing = |image: &Image| {
            Vec::from_iter(image.brokers().map(|it| it.id).filter(|id| !image.is_cordoned(*id)))
        };
        if sharing(&before) != sharing(&self.cluster.image) {
            self.cancelled_at.clear();
        }
        if !busy.is_empty() || before != self.cluster.image {
            self.changed_at = self.cluster.now;
        }
        Ok(())
    }

    /// Lets the copies advance, and the replicas that have everything join the ISR. Returns the brokers that have received something.
    fn copy(&mut self, seconds: u64) -> BTreeSet<NodeId> {
        let Cluster { image, loads, copied_bytes, dead_disks, .. } = &mut self.cluster;
        let works = |id: NodeId| image.is_live(id) && !dead_disks.contains(&id);
        let (known, mut growing) = (std::mem::take(copied_bytes), Vec::new());
        for (id, state) in image.stored_partitions() {
            for &broker in state.adding.iter().filter(|it| !state.isr.contains(it)) {
                let bytes = known.get(&(id, broker)).copied().unwrap_or(0);
                copied_bytes.insert((id, broker), bytes);
                let flows = works(broker) && state.leader.is_some() && Some(id) != self.damaged;
                growing.extend((flows && bytes < loads[&id].size_bytes).then_some((id, broker)));
            }
        }
        for &(id, broker) in &growing {
            let sharers = growing.iter().filter(|(_, other)| *other == broker).count() as u64;
            let rate = if self.brokers[&broker].is_slow { 8 * MB } else { 100 * MB };
            let bytes = copied_bytes.get_mut(&(id, broker)).unwrap();
            *bytes = loads[&id].size_bytes.min(*bytes + rate * seconds / sharers);
        }
        let mut complete = BTreeSet::new();
        for (id, state) in image.stored_partitions() {
            let has_all =
                |it| copied_bytes.get(&(id, it)).is_none_or(|it| *it == loads[&id].size_bytes);
            let joins = |it: &NodeId| works(*it) && has_all(*it) && !image.is_kept_out(*it, state);
            complete.extend(state.replicas.iter().copied().filter(joins).map(|it| (id, it)));
        }
        self.cluster.join(|id, broker| complete.contains(&(id, broker)), || true);
        growing.into_iter().map(|(_, broker)| broker).collect()
    }

    fn beat(&mut self, id: NodeId, is_copying: bool) {
        let (broker, cluster) = (&self.brokers[&id], &mut self.cluster);
        if cluster.now < broker.away_until {
            return;
        }
        if cluster.image.node(id).is_none() {
            if mutant!(Mutant::M110) {
                return;
            }
            cluster.register(broker.disk, None);
        }
        cluster.heartbeat(id, false);
        let ms = if broker.is_slow && is_copying { 1_500 } else { 2 };
        let report = HealthReport {
            log_dir_failed: cluster.dead_disks.contains(&id),
            disk_wait_ms: ms,
            flush: Some(Flush { ms, bytes: 1_000 }),
            ..HealthReport::default()
        };
        let verdict = self.sessions.judge_health(&cluster.image, id, report, cluster.now);
        cluster.apply(&verdict);
    }

    fn cause_fault(&mut self) {
        let image = self.cluster.image.clone();
        // The targets of copies are hit more often.
        let targets = self.cluster.copied_bytes.keys().map(|(_, broker)| *broker);
        let victims = image.live_brokers().map(|it| it.id).chain(targets);
        let victims: Vec<_> = victims.filter(|id| image.is_live(*id)).collect();
        let victim = victims[self.dice.below(victims.len() as u64) as usize];
        match self.dice.below(300) {
            0..=4 if image.live_brokers().count() > 2 => {
                self.cluster.kill(victim.0);
                let until = self.cluster.now.saturating_add_ms(1_000 * (10 + self.dice.below(250)));
                self.brokers.get_mut(&victim).unwrap().away_until = until;
            }
            5 if self.can_spare(victim) => self.cluster.fail_disk(victim),
            6 if self.can_spare(victim) => {
                self.cluster.kill(victim.0);
                self.brokers.remove(&victim);
            }
            7 if self.brokers.len() < 7 => {
                self.cluster.add("-");
                self.fit_disks(self.cluster.disks[&NodeId(1)]);
                self.cancelled_at.clear();
            }
            8 => {
                self.cluster.fail_over(SETTINGS);
                self.sessions.take_over_again(&image, self.cluster.now);
                self.cancelled_at.clear();
            }
            9..=11 => self.move_by_hand(),
            _ => {}
        }
    }

    /// Whether three brokers with disks remain, and two good copies of what this one has.
    fn can_spare(&self, id: NodeId) -> bool {
        let Cluster { image, dead_disks, .. } = &self.cluster;
        let others = self.brokers.keys().filter(|it| **it != id && !dead_disks.contains(it));
        let mut partitions = image.stored_partitions();
        others.count() >= 3 && partitions.all(|(_, it)| !it.isr.contains(&id) || it.isr.len() >= 3)
    }

    /// The operator does not look whether the target is well.
    fn move_by_hand(&mut self) {
        let image = self.cluster.image.clone();
        let partitions = &image.topic("t").unwrap().partitions;
        let (index, state) =
            partitions.iter().nth(self.dice.below(partitions.len() as u64) as usize).unwrap();
        let others = image.brokers().map(|it| it.id).filter(|id| !state.replicas.contains(id));
        let Some(broker) = others.min_by_key(|id| image.is_up(*id)) else { return };
        let request =
            [move_to("t", index.0, &[state.replicas[0].0, state.replicas[1].0, broker.0])];
        let answers =
            image.check_reassign(&request, self.cluster.balancer.usage(), &Policy::default());
        if answers[0].is_ok() && !state.is_reassigning() {
            let id = TopicIdPartition { topic_id: image.topic("t").unwrap().id, partition: *index };
            self.cluster.balancer.hold(&[id].into(), self.cluster.now);
            self.cluster.reassign(&request);
        }
    }

    /// If many brokers have vanished, the manual leaves it to the operator to say which are gone for good.
    fn remove_vanished(&mut self) {
        let Cluster { image, balancer, .. } = &self.cluster;
        let many = balancer.obstacles().iter().filter(|it| it.kind == ObstacleKind::ManyDown);
        let named = many.flat_map(|it| it.brokers.iter().copied());
        let gone = named.filter(|id| !self.brokers.contains_key(id) && image.node(*id).is_some());
        let decision = image.decide_decommission(&gone.collect(), Decommission::Remove);
        self.cluster.commit(decision.unwrap());
    }

    /// Judges one step of the balancer, which has found the image `before`.
    fn check(&mut self, before: &Image, done: &Balanced) -> Result<(), &'static str> {
        let (now, image) = (self.cluster.now, &self.cluster.image);
        let copies = |request: &Reassign, image: &Image| -> Vec<Copy> {
            let topic = image.topic(&request.topic).unwrap();
            let id = TopicIdPartition { topic_id: topic.id, partition: request.partition };
            topic.partitions[&request.partition].adding.iter().map(|it| (id, *it)).collect()
        };
        for (request, _) in done.cancelled.iter().filter(|(_, it)| *it != Reason::Balance) {
            let down = copies(request, before).into_iter().filter(|(_, it)| !before.is_up(*it));
            self.cancelled_at.extend(down.map(|copy| (copy, now)));
        }
        for (request, _) in &done.started {
            let mut cancelled =
                copies(request, image).into_iter().filter_map(|it| self.cancelled_at.get(&it));
            ensure(cancelled.all(|at| now.ms_since(*at) >= SETTINGS.repair_delay_ms), WAITS)?;
        }
        // The files of a broker that is down make the disk smaller, like any other program's.
        let others = self.bytes(|broker, is_complete| !image.is_up(broker) && is_complete);
        let room = self.cluster.disks[&NodeId(1)] - others;
        let is_within = self.bytes(|broker, _| image.is_up(broker)) * 100 <= room * 90;
        let mut copying = done.started.iter().flat_map(|(request, _)| copies(request, image));
        ensure(is_within || copying.next().is_none(), FITS)
    }

    /// The full size of the replicas that `counts` picks, by their broker and by whether their copy is complete.
    fn bytes(&self, counts: impl Fn(NodeId, bool) -> bool) -> u64 {
        let Cluster { image, loads, .. } = &self.cluster;
        let each = image.stored_partitions().map(|(id, state)| {
            let counted =
                state.replicas.iter().filter(|it| counts(**it, !state.adding.contains(it)));
            loads[&id].size_bytes * counted.count() as u64
        });
        each.sum()
    }
}

#[test]
fn once_the_faults_stop_every_partition_regains_its_replicas_and_then_nothing_moves() {
    for seed in seeds().take(seeds().count() / 4) {
        assert_eq!(Simulator::new(seed).run(), Ok(()), "seed {seed}");
    }
}

#[test]
fn each_planted_bug_is_found() {
    for (bug, rule) in [
        (Mutant::M109, REGAINS),
        (Mutant::M110, REJOINS),
        (Mutant::M111, REGAINS),
        (Mutant::M112, FITS),
        (Mutant::M113, RESTS),
        (Mutant::M114, REGAINS),
        (Mutant::M115, WAITS),
    ] {
        let _planted = Plant::new(bug);
        let seed = (0..300).find(|seed| Simulator::new(*seed).run() == Err(rule));
        println!(
            "{bug:?} breaks \"{rule}\" with seed {}",
            seed.unwrap_or_else(|| panic!("{bug:?}"))
        );
    }
}
