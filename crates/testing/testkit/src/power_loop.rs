//! Power cuts on real file systems, again and again, under load.
//!
//! The clients of [`kill_loop`](crate::kill_loop()) work through all cuts, and are judged in the end. Beside them, workloads write the other
//! kinds of state, and are checked after each round.

mod caller;
mod drive;
mod machines;
mod workload;

use std::thread::sleep;
use std::time::{Duration, Instant};

pub use drive::{Cache, Drive};
pub use machines::Layout;

use crate::Dice;
use crate::checker::{Verdict, check};
use crate::client::{Client, Library};
use crate::load::crowd::{Crowd, Target};
use crate::network::Party;
use crate::operator::Operator as _;
use crate::rate::Rate;
use crate::skip::skip;
use crate::small_disk::FileSystem;
use crate::wait::wait_until;
use caller::Caller;
use machines::Machines;
use workload::{Catalogue, Offsets, Records, Topic, Transactions, Workload};

const TOPIC: &str = "crowd";

/// Backups are taken and deleted, and deleted topics are erased, all the time.
const CONFIGS: &str = "thalweg.backup.interval.ms=2000 thalweg.backup.keep.ms=5000 thalweg.sweep.interval.ms=2000 thalweg.delete.grace.ms=0";

/// A busy machine may not saturate even a slow drive. The round's line says whether it did.
const SATURATION_WAIT_MAX: Duration = Duration::from_secs(15);

/// What happens before all machines lose power.
#[derive(Debug, Clone, Copy)]
enum Round {
    /// In a cluster, some machines lose power first, and come back.
    Plain,
    LargeRecords,
    SlowDrives,
}

/// Runs `rounds` rounds on new drives, and prints a line for each. The cuts follow from the seed, as far as clocks do. `None`, with a
/// recorded skip of `test`, when something is missing. Only one may run in a process at a time.
///
/// # Panics
/// When anything that was acknowledged or read is gone, a node does not come back, or a client is not served any more.
pub fn power_loop(
    test: &str,
    layout: Layout,
    kind: FileSystem,
    seed: u64,
    rounds: usize,
) -> Option<Verdict> {
    let client = Client::find(Library::Librdkafka, test)?;
    let has_small_journal = !seed.is_multiple_of(4);
    let mut machines = Machines::start(test, layout, kind, has_small_journal)?;
    let (caller, mut dice) = (Caller::new(&machines), Dice::new(seed));
    caller.ok(&format!("config set cluster {CONFIGS}"));
    caller.ok(&format!("topic create {TOPIC} -p 3"));
    let mut steady = steady_workloads(&caller);
    let [mut large, mut wide] = [Topic::LARGE, Topic::WIDE].map(|it| Records::create(&caller, it));
    let (kafka, grpc) = machines.addresses();
    let target = Target { client, kafka, grpc };
    let rotation = [Round::Plain, Round::LargeRecords, Round::SlowDrives];

    let (history, complaints) = Crowd::new(TOPIC, Rate::for_program()).under(&target, |crowd| {
        for round in rotation.into_iter().cycle().take(rounds) {
            crowd.wait_for_all();
            let more: &mut [Box<dyn Workload>] = match round {
                Round::Plain => &mut [],
                Round::LargeRecords => &mut large,
                Round::SlowDrives => &mut wide,
            };
            let writes = workload::under(steady.iter_mut().chain(more), &caller, || {
                match round {
                    Round::Plain if layout == Layout::Cluster => cut_some(&mut machines, &mut dice),
                    Round::SlowDrives => saturate(test, &mut machines),
                    _ => {}
                }
                sleep(dice.milliseconds_below(3_000));
                cut_all(&mut machines, &mut dice);
            });
            let saturated = if machines.is_saturated() { ", saturated" } else { "" };
            println!("{:.0?}: {round:?}{saturated}, {writes} writes to check", crowd.now());
            recover(&mut machines, layout, &mut dice);
            let mut verdict = Verdict::default();
            for workload in steady.iter_mut().chain(&mut large).chain(&mut wide) {
                workload.check(&caller, &mut verdict);
                verdict.expect_sound();
            }
        }
        crowd.wait_for_all();
    });

    let verdict = check(&history);
    verdict.expect_sound();
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
    expect_health(&caller);
    Some(verdict)
}

/// The control: cuts one node whose topic is acknowledged before its flush, until records are found lost or `rounds` are over.
pub fn power_loop_without_flushes(test: &str, kind: FileSystem, rounds: usize) -> Option<Verdict> {
    let mut machines = Machines::start(test, Layout::OneNode, kind, true)?;
    let (caller, all) = (Caller::new(&machines), machines.all());
    let (mut workloads, mut verdict) =
        (Records::create(&caller, Topic::UNFLUSHED), Verdict::default());
    for _ in 0..rounds {
        verdict.acknowledged += workload::under(workloads.iter_mut(), &caller, || {
            sleep(Duration::from_millis(300));
            machines.cut(&all, Cache::Lost);
        });
        machines.restart(&all);
        workloads.iter_mut().for_each(|workload| workload.check(&caller, &mut verdict));
        if !verdict.violations.is_empty() {
            break;
        }
    }
    Some(verdict)
}

fn steady_workloads(caller: &Caller) -> Vec<Box<dyn Workload>> {
    let mut workloads = Records::create(caller, Topic::COMPACTED);
    workloads.extend(Records::create(caller, Topic::TIERED));
    workloads.push(Box::new(Offsets::new(TOPIC)));
    workloads.push(Box::new(Transactions::create(caller)));
    workloads.push(Box::new(Catalogue::default()));
    workloads
}

fn saturate(test: &str, machines: &mut Machines) {
    if let Err(error) = machines.throttle() {
        return skip(test, &format!("no control group to slow a drive: {error}"));
    }
    let begun = Instant::now();
    while !machines.is_saturated() && begun.elapsed() < SATURATION_WAIT_MAX {
        sleep(Duration::from_millis(100));
    }
}

fn random_cache(dice: &mut Dice) -> Cache {
    match dice.below(4) {
        0 => Cache::Kept,
        1 => Cache::PartlyLost(dice.below(1 << 16)),
        _ => Cache::Lost,
    }
}

fn cut_all(machines: &mut Machines, dice: &mut Dice) {
    let cache = random_cache(dice);
    println!("  cut of all, cache {cache:?}");
    machines.cut(&machines.all(), cache);
}

/// One or two brokers, and perhaps a controller.
fn cut_some(machines: &mut Machines, dice: &mut Dice) {
    let mut any = || 1 + dice.below(3) as usize;
    let mut parties = vec![Party::Broker(any()), Party::Broker(any()), Party::Controller(any())];
    parties.truncate(any());
    parties.dedup();
    let cache = random_cache(dice);
    println!("  cut of {parties:?}, cache {cache:?}");
    machines.cut(&parties, cache);
    sleep(dice.milliseconds_below(2_000));
    machines.restart(&parties);
}

/// Starts all machines. The power may fail again while they recover, but not so often that the clients give up.
fn recover(machines: &mut Machines, layout: Layout, dice: &mut Dice) {
    let (all, start_ms) = (machines.all(), if layout == Layout::Cluster { 3_000 } else { 600 });
    for _ in 0..dice.below(5).saturating_sub(2) {
        machines.spawn(&all);
        sleep(dice.milliseconds_below(start_ms));
        cut_all(machines, dice);
    }
    machines.restart(&all);
}

/// Clients read only from leaders. These commands read the other replicas and the bucket.
fn expect_health(caller: &Caller) {
    wait_until("`thalweg doctor` finds no error", || caller.attempt("doctor", "").is_some());
    for topic in caller.json("topic list --internal") {
        caller.ok(&format!("topic scrub {}", topic["name"].as_str().expect("it has a name")));
    }
    caller.ok("backup verify");
}
