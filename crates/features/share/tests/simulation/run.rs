//! One run: records are written and worked on under faults. Then the faults end, and everything must finish.

use std::collections::BTreeMap;
use std::hash::Hasher as _;
use std::sync::Arc;

use thalweg_dice::Dice;
use thalweg_share::SharePartitionManager;
use tokio::task::JoinSet;

use crate::faults::{afflict, heal};
use crate::host::NodeHost;
use crate::worker::work;
use crate::world::{NODES, Sim, World, pause};

const FAULTS_MS: i64 = 50_000;

/// Enough for a stalled worker to come back, and for a lock and a delay to end after that.
const HEALING_MS_MAX: i64 = 90_000;

/// A reset waits for all workers, so one that hangs would keep the faults from ever ending.
const RUN_MS_MAX: i64 = 600_000;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) violation: Option<String>,
    pub(crate) events: BTreeMap<&'static str, u64>,
    pub(crate) trace_hash: u64,
}

/// Everything runs on the caller's thread, where a bug may be planted.
pub(crate) fn run_seed(seed: u64) -> Report {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().expect("a runtime").block_on(run(seed))
}

async fn run(seed: u64) -> Report {
    let mut dice = Dice::new(seed);
    let sim = Arc::new(Sim::new(dice.fork()));
    let host = |node| NodeHost { sim: Arc::clone(&sim), node };
    let nodes: Vec<_> = (0..NODES).map(host).map(SharePartitionManager::new).collect();
    let mut tasks = JoinSet::new();
    for _ in 0..dice.within(2..5) {
        tasks.spawn(work(Arc::clone(&sim), nodes.clone(), dice.fork()));
    }
    tasks.spawn(produce(Arc::clone(&sim), dice.fork()));
    let story = tasks.spawn(story(Arc::clone(&sim), dice.fork()));
    while !story.is_finished() && sim.with(|world| world.checker.violation.is_none()) {
        pause(1_000).await;
        sim.with(|world| {
            if world.ms() > RUN_MS_MAX {
                world.checker.fail("Q4: a worker's call never returns".into());
            }
        });
    }
    while let Some(ended) = tasks.try_join_next() {
        assert!(ended.is_ok(), "seed {seed}: {ended:?}");
    }
    sim.with(|world| Report {
        violation: world.checker.violation.take(),
        events: world.events.clone(),
        trace_hash: world.trace.finish(),
    })
}

async fn story(sim: Arc<Sim>, mut dice: Dice) {
    afflict(&sim, dice.fork(), FAULTS_MS).await;
    heal(&sim);
    let until = sim.with(|world| {
        let now = world.now().wall;
        for partition in 0..sim.partitions {
            append(world, partition, &mut dice);
            world.logs[partition].end_transaction(now);
        }
        world.ms() + HEALING_MS_MAX
    });
    sim.news.notify_waiters();
    while sim.with(|it| !it.checker.has_finished(&it.logs, it.ms() >= until)) {
        pause(1_000).await;
    }
}

/// Sometimes the group begins on a quiet topic.
async fn produce(sim: Arc<Sim>, mut dice: Dice) {
    pause(dice.pick(&[0, 0, 5_000, 10_000])).await;
    while sim.with(|world| !world.is_healed && world.ms() < FAULTS_MS) {
        for _ in 0..dice.within(1..4) {
            sim.with(|world| append(world, dice.index(sim.partitions), &mut dice));
        }
        sim.news.notify_waiters();
        pause(dice.within(0..5_000)).await;
    }
}

fn append(world: &mut World, partition: usize, dice: &mut Dice) {
    let now = world.now().wall;
    world.logs[partition].produce(&mut world.producer, dice, now);
    let end = world.logs[partition].end;
    world.note("append", format_args!("partition {partition} ends at {end}"));
}
