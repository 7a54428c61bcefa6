//! Cleaners side by side on the same log.
//!
//! Each run fills a topic with `cleanup.policy=delete` on a fresh server, then changes the policy to `compact`. The clock runs until the
//! server's `cleaner-offset-checkpoint` covers the log, and then a reader must find as many records as there are keys. A smaller log is
//! cleaned first, because Java is slow until it has compiled itself. Latency has a run of its own, so that the producer's cost is not
//! counted as the cleaner's.

mod log;
mod table;

use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use thalweg_types::CompressionType;

use crate::compare::{touch, turns};
use crate::error::Error;
use crate::figures::{Figures, Meter, Tally};
use crate::kafka::Resource;
use crate::pace::Pace;
use crate::produce::Flow;
use crate::system::{self, Running, Site, System};
use crate::{batches, kafka};
use log::{Log, Shape};
use table::Table;

/// Until the filled log is on the disk.
const SETTLING: Duration = Duration::from_secs(5);

/// How long the steady producer runs without the cleaner.
const BASELINE: Duration = Duration::from_secs(10);

const STEADY_TOPIC: &str = "steady";
const STEADY_BATCH_BYTES: u32 = 16 << 10;

#[derive(Debug, Clone, Args)]
pub(crate) struct Compact {
    #[command(flatten)]
    site: Site,
    #[command(flatten)]
    shape: Shape,
    /// Number of runs per system.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Bytes per second that the steady producer sends to another topic, in batches of 16 KiB.
    #[arg(long, default_value_t = 4_000_000, value_parser = clap::value_parser!(u64).range(100_000..))]
    rate: u64,
}

/// The cost of cleaning one log.
struct Cleaning {
    figures: Figures,
    /// Resident memory at the start, and its peak.
    before_bytes: u64,
    peak_bytes: u64,
}

/// A steady producer on one server.
struct Latency {
    alone: Figures,
    beside_cleaner: Figures,
}

/// Prints the tables at the end, and progress on standard error.
pub(crate) fn run(arguments: &Compact) -> Result<(), Error> {
    let systems = system::with_defaults(&arguments.site);
    let mut table = Table::new(&systems);
    arguments.site.clear()?;
    for round in 0..arguments.rounds as usize {
        let progress = format!("round {} of {}", round + 1, arguments.rounds);
        for index in turns(round, systems.len()) {
            let (running, log) = prepare(arguments, &systems[index])?;
            let cleaning = clean(&arguments.site, &running, &log)?;
            log.verify(&running)?;
            eprintln!("{progress}, {}: {}", systems[index].name, cleaning.figures);
            table.add_cleaning(index, cleaning);
        }
        let latency = latency(arguments, &systems[0])?;
        eprintln!("{progress}, producer alone: {}", latency.alone);
        eprintln!("{progress}, producer beside the cleaner: {}", latency.beside_cleaner);
        table.add_latency(latency);
    }
    println!("{table}");
    arguments.site.clear()
}

/// A warm server with a log that is not compacted yet.
fn prepare(arguments: &Compact, system: &System) -> Result<(Running, Log), Error> {
    let Compact { site, shape, .. } = arguments;
    touch(2 * shape.bytes.min(1 << 30));
    let mut running = Running::start(site, system)?;
    let warm_up = Log::fill(&running, "warm-up", shape.for_warm_up())?;
    let log = Log::fill(&running, "load", *shape)?;
    running.configure(Resource::Cluster, "log.cleaner.backoff.ms", "20")?;
    thread::sleep(SETTLING);
    if system.is_ours() {
        // The cleaner could reuse memory that the filling left allocated, which would hide its growth.
        running = running.kill_and_restart(site, system)?;
    }
    running.make_topic(STEADY_TOPIC, 1)?;
    clean(site, &running, &warm_up)?;
    thread::sleep(SETTLING);
    Ok((running, log))
}

fn clean(site: &Site, running: &Running, log: &Log) -> Result<Cleaning, Error> {
    const PAUSE: Duration = Duration::from_millis(10);
    // A minute, and a second for each megabyte.
    let deadline = Instant::now() + Duration::from_secs(60 + log.bytes / 1_000_000);
    let stopped = || Error::NotCompacted(log.topic);
    let before_bytes = running.resident_bytes().ok_or_else(stopped)?;
    let mut peak_bytes = before_bytes;
    let meter = Meter::start(Some(running.pid()));
    running.configure(Resource::Topic(log.topic), "cleanup.policy", "compact")?;
    while site.clean_end(log.topic) < Some(log.records) {
        if Instant::now() > deadline {
            return Err(stopped());
        }
        thread::sleep(PAUSE);
        peak_bytes = running.resident_bytes().ok_or_else(stopped)?.max(peak_bytes);
    }
    let figures = meter.end(Tally { records: log.records, bytes: log.bytes, ..Tally::default() });
    Ok(Cleaning { figures, before_bytes, peak_bytes })
}

fn latency(arguments: &Compact, system: &System) -> Result<Latency, Error> {
    let (running, log) = prepare(arguments, system)?;
    let produce_for = |time| {
        let begun = Instant::now();
        produce_until(&running, arguments.rate, || begun.elapsed() > time)
    };
    // The first writes to a topic are slower, and would flatter the ratio.
    produce_for(BASELINE / 5)?;
    let alone = produce_for(BASELINE)?;
    let beside_cleaner = thread::scope(|scope| {
        let cleaning = scope.spawn(|| clean(&arguments.site, &running, &log));
        let figures = produce_until(&running, arguments.rate, || cleaning.is_finished());
        cleaning.join().expect("waiting does not panic").and(figures)
    })?;
    log.verify(&running)?;
    Ok(Latency { alone, beside_cleaner })
}

fn produce_until(
    running: &Running,
    rate: u64,
    is_over: impl Fn() -> bool,
) -> Result<Figures, Error> {
    let batch = batches::generated(CompressionType::None, STEADY_BATCH_BYTES, 1024)?;
    let mut flow =
        Flow::new(Box::new(kafka::Producer::open(&running.place(STEADY_TOPIC), &[0])?), 1);
    let meter = Meter::start(None);
    let mut pace = Pace::new(rate, batch.bytes.len() as u64, 0, 1);
    while !is_over() {
        flow.send(0, &batch, Some(pace.wait()))?;
        flow.take_answer()?;
    }
    Ok(meter.end(flow.finish()?))
}
