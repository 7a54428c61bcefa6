//! Seeded clusters with skew, unequal disks and racks. `THALWEG_BALANCE_SEEDS` says how many.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use thalweg_invariants::{Mutant, Plant};
use thalweg_metadata_core::*;
use thalweg_types::{NodeId, TopicIdPartition};

use crate::cluster::{AUTOMATIC, Cluster, MB, ROOMY, balance, ids};

pub(crate) struct Dice(pub(crate) u64);

impl Dice {
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let wide = u128::from(self.0) * u128::from(self.0 ^ 0xd1b5_4a32_d192_ed03);
        ((wide >> 64) as u64 ^ wide as u64) % end
    }

    /// Sizes that differ up to tenfold within a topic, and thirtyfold between topics.
    pub(crate) fn sizes(&mut self, count: u64) -> Vec<u64> {
        let scale = (1 + self.below(30)) * 20 * MB;
        (0..count).map(|_| scale / (1 + self.below(10))).collect()
    }

    /// Makes the rates differ from the sizes.
    fn skew_rates(&mut self, cluster: &mut Cluster) {
        for load in cluster.loads.values_mut() {
            load.write_rate = load.write_rate * (1 + self.below(4)) / 2;
            load.read_rate = load.write_rate * self.below(3);
        }
    }

    fn cluster(&mut self) -> Cluster {
        let racks = ["-", "-", "ab", "abc", "ab-"][self.below(5) as usize].as_bytes();
        let (old, new) = (3 + self.below(3), self.below(4));
        let all: String = (0..old + new)
            .map(|_| racks[self.below(racks.len() as u64) as usize] as char)
            .collect();
        let mut cluster = Cluster::of(&all[..old as usize]);
        for topic in 0..=self.below(4) {
            let count = 1 + self.below(12);
            let sizes =
                if self.below(4) == 0 { vec![0; count as usize] } else { self.sizes(count) };
            cluster.create(&format!("t{topic}"), 1 + self.below(3) as i16, &sizes);
        }
        cluster.add(&all[old as usize..]);
        self.skew_rates(&mut cluster);
        let (is_tight, first) =
            (self.below(2) == 0, cluster.carried(NodeId(1), |it| it.size_bytes));
        for id in (1..=(old + new) as i32).map(NodeId) {
            let used = cluster.carried(id, |it| it.size_bytes).max(first / 3) + MB;
            let size =
                if is_tight { used * 100 / (35 + self.below(60)) } else { ROOMY << self.below(2) };
            cluster.disks.insert(id, size);
        }
        let odd = 1 + self.below(old + new) as i32;
        match self.below(8) {
            0 => cluster.degrade(odd),
            1 => cluster.kill(odd),
            2 => cluster.silent = ids(&[odd]),
            3 => {
                cluster.configure(ConfigTarget::Broker(NodeId(odd)), "cordoned.log.dirs", Some("*"))
            }
            _ => {}
        }
        cluster
    }
}

#[expect(clippy::disallowed_methods, reason = "the soak asks for more seeds")]
pub(crate) fn seeds() -> Range<u64> {
    0..std::env::var("THALWEG_BALANCE_SEEDS").map_or(200, |count| count.parse().unwrap())
}

pub(crate) fn ensure(holds: bool, rule: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(rule) }
}

/// BAL1 and BAL2, for a move that has just started.
fn check_move(
    cluster: &Cluster,
    source: &[NodeId],
    target: &[NodeId],
    percent_max: u64,
) -> Result<(), &'static str> {
    ensure(source.len() == target.len(), "the replication factor stays")?;
    ensure(cluster.racks(target) >= cluster.racks(source), "BAL2: racks")?;
    for &id in target.iter().filter(|it| !source.contains(it)) {
        let is_open = cluster.image.is_healthy(id) && !cluster.image.is_cordoned(id);
        ensure(is_open && !cluster.silent.contains(&id), "BAL2: target")?;
        ensure(
            cluster.carried(id, |it| it.size_bytes) * 100 <= cluster.disks[&id] * percent_max,
            "BAL1",
        )?;
    }
    Ok(())
}

/// Lets the balancer run until it rests, with copies of any duration and a controller that fails over.
fn run_balancer(seed: u64) -> Result<(), &'static str> {
    let mut dice = Dice(seed);
    let (mut cluster, settings) =
        (dice.cluster(), Balancing { repair_delay_ms: 60_000, ..AUTOMATIC });
    let (failover, mut arrived, mut idle) = (dice.below(12), BTreeSet::new(), 0);
    let mut gave_way = false;
    for round in 0..1_000 {
        let before = cluster.clone();
        if round == 0 || round == failover {
            cluster.fail_over(settings);
            arrived.clear();
            // The new controller waits for the repair delay again.
            gave_way = false;
        }
        let (done, mut replayed) = (cluster.tick(30), before);
        let repairs = done.started.iter().any(|(_, reason)| *reason == Reason::Lost);
        ensure(!std::mem::take(&mut gave_way) || repairs, "a repair follows a cancelled copy")?;
        for (request, reason) in done.cancelled.iter().chain(&done.started) {
            let source = replayed
                .image
                .partition(&request.topic, request.partition)
                .unwrap()
                .replicas
                .clone();
            replayed.reassign(std::slice::from_ref(request));
            let Some(target) = &request.target else {
                ensure(*reason == Reason::Balance, "only copies for balance are cancelled")?;
                gave_way = true;
                continue;
            };
            check_move(&replayed, &source, target, if *reason <= Reason::Racks { 90 } else { 75 })?;
            let state = replayed.image.partition(&request.topic, request.partition).unwrap();
            ensure(state.adding.len() <= 1, "BAL3: one replica at a time")?;
            let replica = |id: &NodeId| (request.topic.clone(), request.partition, *id);
            if *reason == Reason::Balance {
                ensure(
                    !state.removing.iter().any(|id| arrived.contains(&replica(id))),
                    "BAL3: once a day",
                )?;
                arrived.extend(state.adding.iter().map(replica));
            }
        }
        ensure(copies_max(&cluster) <= 2, "BAL3: two copies for each broker")?;
        if !done.unregistered.is_empty() {
            arrived.clear();
        }
        cluster.catch_up(|| dice.below(3) > 0);
        idle = if cluster.balancer.is_busy(&cluster.image) { 0 } else { idle + 1 };
        if idle == 4 {
            return ensure(cluster.image.reassignments().count() == 0, "all moves end");
        }
    }
    Err("the balancer comes to rest")
}

fn copies_max(cluster: &Cluster) -> usize {
    let mut copies = BTreeMap::<NodeId, usize>::new();
    let is_large = |id: &TopicIdPartition| cluster.loads[id].size_bytes > 0;
    for (_, state) in
        cluster.image.stored_partitions().filter(|(id, it)| it.is_reassigning() && is_large(id))
    {
        state
            .adding
            .iter()
            .chain(&state.leader)
            .for_each(|id| *copies.entry(*id).or_default() += 1);
    }
    copies.into_values().max().unwrap_or(0)
}

#[test]
fn every_move_of_the_balancer_keeps_the_rules_and_it_comes_to_rest() {
    for seed in seeds() {
        assert_eq!(run_balancer(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn each_planted_bug_is_found() {
    for (bug, rule) in [(Mutant::M101, "BAL1"), (Mutant::M102, "BAL2: target")] {
        let _planted = Plant::new(bug);
        assert_eq!((0..1_000).find_map(|seed| run_balancer(seed).err()), Some(rule));
    }
}

#[test]
fn a_second_plan_is_empty_unless_the_first_has_freed_space_that_was_lacking() {
    for seed in seeds() {
        let mut cluster = Dice(seed).cluster();
        let plans_max = if cluster.disks[&NodeId(1)] >= ROOMY { 1 } else { 12 };
        for count in 0.. {
            let plan = cluster.image.plan(&cluster.usage(), &balance());
            if plan.moves.is_empty() {
                break;
            }
            assert!(count < plans_max, "seed {seed}: {plan:?}");
            // A plan is safe even if all of it starts at once.
            cluster.reassign(&plan.moves.iter().map(Move::to_reassign).collect::<Vec<_>>());
            let percent_max = if plan.moves[0].reason <= Reason::Racks { 90 } else { 75 };
            for it in &plan.moves {
                assert_eq!(
                    check_move(&cluster, &it.source, &it.target, percent_max),
                    Ok(()),
                    "seed {seed}"
                );
            }
            cluster.catch_up(|| true);
        }
    }
}

/// How far the farthest broker is from the mean, as a part of the mean.
fn farthest(cluster: &Cluster, load: fn(&PartitionUsage) -> u64) -> f64 {
    let loads: Vec<_> =
        cluster.image.brokers().map(|it| cluster.carried(it.id, load) as f64).collect();
    let mean = loads.iter().sum::<f64>() / loads.len() as f64;
    loads.iter().map(|it| (it / mean - 1.0).abs()).fold(0.0, f64::max)
}

#[test]
fn new_brokers_get_their_share_for_little_copying_and_noise_then_moves_nothing() {
    let mut worst = [0.0_f64; 3];
    for seed in seeds().step_by(10).chain([750]) {
        let (mut dice, mut cluster) = (Dice(seed), Cluster::of("---"));
        cluster.create("idle", 3, &[0; 20]);
        for topic in ["a", "b", "c"] {
            let count = 8 + dice.below(8);
            cluster.create(topic, 3, &dice.sizes(count));
        }
        dice.skew_rates(&mut cluster);
        let (added, each) = (1 + dice.below(3), cluster.carried(NodeId(1), |it| it.size_bytes));
        cluster.run(1);
        cluster.add(&"-".repeat(added as usize));
        cluster.run(10);
        let copied: u64 = cluster.copies.drain(..).map(|(_, bytes)| bytes).sum();
        let figures = [
            farthest(&cluster, |it| it.size_bytes),
            farthest(&cluster, |it| it.write_rate),
            copied as f64 / (3 * each * added / (3 + added)) as f64,
        ];
        assert!(
            figures[0] <= 0.2 && figures[1] <= 0.2 && figures[2] <= 1.3,
            "seed {seed}: {figures:?}"
        );
        worst = std::array::from_fn(|at| worst[at].max(figures[at]));
        let steady = cluster.loads.clone();
        for _ in 0..10 {
            for (id, load) in &mut cluster.loads {
                load.write_rate = steady[id].write_rate * (80 + dice.below(41)) / 100;
            }
            cluster.run(1);
        }
        assert_eq!(cluster.copies, [], "seed {seed}");
    }
    println!("at worst: bytes off, write rate off, copies for the share: {worst:.2?}");
}

#[test]
#[ignore = "measures time, so `make soak` runs it alone"]
#[cfg(target_os = "linux")]
fn a_hundred_thousand_partitions_are_planned_within_a_second() {
    let cpu_seconds = || {
        let line = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
        line.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e9
    };
    let (mut dice, mut cluster) = (Dice(1), Cluster::of(&"abc".repeat(8)));
    (0..200).for_each(|topic| cluster.create(&format!("t{topic}"), 3, &dice.sizes(500)));
    dice.skew_rates(&mut cluster);
    cluster.add("abcabc");
    cluster.disks.values_mut().for_each(|size| *size *= 4);
    let (usage, began) = (cluster.usage(), cpu_seconds());
    let plan = cluster.image.plan(&usage, &balance());
    let seconds = cpu_seconds() - began;
    cluster.carry_out(&plan);
    let off = farthest(&cluster, |it| it.size_bytes);
    println!("{} moves in {seconds:.2} s; bytes are {off:.2} off", plan.moves.len());
    assert!(seconds <= 1.0 && off <= 0.1);
}
