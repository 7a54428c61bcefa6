//! Clusters of three brokers side by side, with three replicas of every partition.
//!
//! Starting and warming three Java processes takes longer than a load, so one cluster runs all loads of a round. It settles before each
//! load. The cost of a load is counted from its first batch to its last acknowledgement, in the server processes only: the kernel's
//! write-back threads are not included. Java's compiler shows among the kinds of thread, but not in the total.

mod loads;
mod table;

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use super::{Compare, select, touch, turns};
use crate::error::Error;
use crate::figures::Figures;
use crate::produce;
use crate::system::{self, Cluster, Site, System};
use crate::usage::{self, Cost};
use loads::Load;
use table::Table;

/// A cluster has settled when it uses less CPU time and writes fewer bytes than this in one window. Heartbeats stay below both.
/// The window covers the second that the segment writer may wait for more records.
const QUIET_WINDOW: Duration = Duration::from_secs(1);
const QUIET_CPU_SECONDS: f64 = 0.2;
const QUIET_WRITTEN_BYTES: u64 = 1 << 20;

/// A cluster that stays busy for longer is measured as it is, with a warning.
const SETTLING_MAX: Duration = Duration::from_secs(20);

/// One load on one system in one round.
struct Outcome {
    produced: Figures,
    cost: Cost,
    /// Of all processes, at the end of the load.
    resident_bytes: Option<u64>,
}

/// Prints the tables at the end, and progress on standard error.
pub(super) fn run(arguments: &Compare) -> Result<(), Error> {
    let loads = select(loads::all(), &arguments.only)?;
    let systems = arguments.systems(system::with_defaults);
    let mut table = Table::new(systems.iter().map(|system| system.name), &loads);
    arguments.site.clear()?;
    for round in 0..arguments.rounds as usize {
        for index in turns(round, systems.len()) {
            let system = &systems[index];
            let turn = format!("round {} of {}, {}", round + 1, arguments.rounds, system.name);
            let outcomes = run_turn(arguments, system, &loads, &turn);
            table.add(index, outcomes.map_err(|error| error.during(&turn))?);
        }
    }
    println!("{table}");
    arguments.site.clear()
}

/// Runs all loads on a fresh cluster.
fn run_turn(
    arguments: &Compare,
    system: &System,
    loads: &[Load],
    turn: &str,
) -> Result<Vec<Outcome>, Error> {
    touch(2 * arguments.bytes.min(1 << 30));
    let mut cluster = Cluster::start(&arguments.site, system)?;
    if arguments.warm_up_bytes > 0 {
        make_topic(&mut cluster, &loads::WARM_UP)?;
        let outcome = measure(&mut cluster, &loads::WARM_UP, arguments.warm_up_bytes)?;
        eprintln!("{turn}, warm-up: {outcome}");
    }
    let (mut topics, mut outcomes) = (BTreeSet::new(), Vec::new());
    for load in loads {
        if topics.insert(load.topic()) {
            make_topic(&mut cluster, load)?;
        }
        settle(&arguments.site, &cluster)?;
        let bytes = load.bytes(arguments.bytes, arguments.seconds);
        let outcome = measure(&mut cluster, load, bytes).map_err(|error| error.during(load))?;
        eprintln!("{turn}, {load}: {outcome}");
        outcomes.push(outcome);
    }
    Ok(outcomes)
}

/// Also writes to every partition, because the first batch waits until the followers have opened it.
fn make_topic(cluster: &mut Cluster, load: &Load) -> Result<(), Error> {
    cluster.make_topic(&load.topic(), load.partitions)?;
    let bytes = 2 * u64::from(load.batch_bytes) * u64::from(load.partitions.unsigned_abs());
    measure(cluster, &Load { rate: None, ..*load }, bytes).map(drop)
}

/// Waits for the work that earlier loads left: dirty pages, segment writes and Java's compilations.
fn settle(site: &Site, cluster: &Cluster) -> Result<(), Error> {
    site.flush()?;
    let written_bytes = || cluster.pids().filter_map(usage::written_bytes).sum::<u64>();
    let started = Instant::now();
    while started.elapsed() < SETTLING_MAX {
        let (before, before_bytes) = (cluster.sample()?, written_bytes());
        thread::sleep(QUIET_WINDOW);
        if cluster.cost_since(&before)?.cpu_seconds() < QUIET_CPU_SECONDS
            && written_bytes() < before_bytes + QUIET_WRITTEN_BYTES
        {
            return Ok(());
        }
    }
    eprintln!("warning: the cluster is still busy after {SETTLING_MAX:?} without load");
    Ok(())
}

/// Fails if a process ends, or if a replica is out of sync before or after the load.
fn measure(cluster: &mut Cluster, load: &Load, bytes: u64) -> Result<Outcome, Error> {
    cluster.check_running()?;
    let routes = cluster.leaders(&load.topic())?.routes(load.connections_min);
    let mut before = Ok(Vec::new());
    let produced = produce::run_routed(
        &load.producing(routes.len() as u32, bytes),
        |index| routes[index as usize].clone(),
        || before = cluster.sample(),
    );
    // An ended process explains a failure better than the producer's error does.
    cluster.check_running()?;
    let (produced, cost) = (produced?, cluster.cost_since(&before?)?);
    let resident_bytes = cluster.pids().map(usage::resident_bytes).sum();
    cluster.leaders(&load.topic())?;
    Ok(Outcome { produced, cost, resident_bytes })
}
