//! Systems side by side on the same load.
//!
//! [`steady`] keeps its servers running. The other sets are short runs, described here.
//!
//! What is claimed is a ratio from one run: the same client, the same machine, fresh processes and wiped directories for each run, systems
//! taking turns so that a machine that grows slower or faster does so for all of them. Each run first warms the system up on another
//! topic, because a virtual machine of Java is slow until it has compiled itself, and a fresh directory is dear for everybody. The
//! memory that a run may need is touched and given back before it, so that the first system does not pay for the page faults of all.

mod cases;
mod replicas;
mod steady;
pub(crate) mod table;

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use thalweg_types::CompressionType;

use crate::error::Error;
use crate::figures::Figures;
use crate::system::{self, Running, Site, System};
use crate::{Fetch, Place, Produce, fetch, produce};
use cases::Case;
use table::Table;

/// A topic of at most this many bytes is read from memory by a reader that comes at once.
const CAUGHT_UP_BYTES: u64 = 160 << 20;

/// Until what the warm-up has left in memory is on the disk.
const SETTLING: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Args)]
pub(crate) struct Compare {
    #[command(flatten)]
    site: Site,
    /// Another `thalweg` program to measure by turns, with default settings.
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
    /// Do not measure Apache Kafka. `steady` still uses its clients.
    #[arg(long)]
    without_kafka: bool,
    /// Set of workloads to run.
    #[arg(long, value_enum, default_value = "steady")]
    cases: Cases,
    /// Run only the workloads whose printed name contains this text. Repeat it to add more.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Multiplies all amounts and the warm-up of `steady`; 0.1 gives a first impression.
    #[arg(long, default_value_t = 1.0, value_parser = parse_scale)]
    scale: f64,
    /// The file system on the slow disk of `steady`.
    #[arg(long, default_value = "ext4", value_parser = ["ext4", "xfs"])]
    file_system: String,
    /// Duration of each workload with a fixed rate. Not for `steady`.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Number of runs per system and workload.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Bytes of batches in each run at full speed; `replicas` sends half of it. Not for `steady`.
    #[arg(long, default_value_t = 512 << 20)]
    bytes: u64,
    /// Bytes of batches to warm each system up with. Not for `steady`.
    #[arg(long, default_value_t = 256 << 20)]
    warm_up_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Cases {
    /// Beside a warm Kafka, with its own clients and kcat: live readers, full speed, backlogs, a slow disk, gRPC.
    Steady,
    /// One connection, records of 1 KiB, batches of 16 KiB, 64 KiB and 1 MiB.
    Sizes,
    /// One connection, batches of 64 KiB, 1 and 1,000 partitions.
    Partitions,
    /// Acknowledgement latency: one batch in flight, one 1 KiB record per batch.
    Latency,
    /// Latency at fixed rates of 20, 60 and 120 MB/s: eight connections, batches of 64 KiB.
    Rates,
    /// Every combination of protocol, record size, batch size and connections; Thalweg only.
    Matrix,
    /// Three brokers and three replicas: fixed rates and full speed, 1 and 100 partitions, CPU time by kind of thread.
    Replicas,
}

impl Compare {
    fn systems(&self, usual: fn(&Site) -> Vec<System>) -> Vec<System> {
        let mut systems = usual(&self.site);
        systems.retain(|system| system.is_ours() || !self.without_kafka);
        systems.extend(self.baseline.as_deref().map(system::baseline));
        systems
    }
}

fn parse_scale(text: &str) -> Result<f64, &'static str> {
    let scale = text.parse().ok().filter(|scale| (0.01..=4.0).contains(scale));
    scale.ok_or("expected a number from 0.01 to 4")
}

/// What one system did with one load in one round.
struct Outcome {
    produced: Figures,
    fetched: Figures,
    /// From the start of the process to the first topic made.
    ready_in: Duration,
    /// Resident before the load.
    idle_bytes: Option<u64>,
}

/// Prints the table when all is done, and how it goes on standard error.
pub(crate) fn run(arguments: &Compare) -> Result<(), Error> {
    let cases = match arguments.cases {
        Cases::Steady => return steady::run(arguments),
        Cases::Sizes => cases::sizes(),
        Cases::Partitions => cases::partitions(),
        Cases::Latency => cases::latency(),
        Cases::Rates => cases::rates(),
        Cases::Matrix => cases::matrix(),
        Cases::Replicas => return replicas::run(arguments),
    };
    let cases = select(cases, &arguments.only)?;
    let mut systems = arguments.systems(system::all);
    systems.retain(|system| system.is_ours() || arguments.cases != Cases::Matrix);
    let mut table = Table::new(&systems);
    arguments.site.clear()?;
    for round in 0..arguments.rounds as usize {
        for case in &cases {
            for index in turns(round, systems.len()) {
                let Some(system) = systems.get(index).filter(|system| system.speaks(case.protocol))
                else {
                    continue;
                };
                let outcome = run_once(arguments, system, case)?;
                eprintln!(
                    "round {} of {}, {case}, {}: {:.0} MB/s, {:.2} CPU s/GB",
                    round + 1,
                    arguments.rounds,
                    system.name,
                    outcome.produced.megabytes_per_second(),
                    outcome.produced.cpu_seconds_per_gigabyte().unwrap_or(f64::NAN)
                );
                table.add(case, index, outcome);
            }
        }
    }
    println!("{table}");
    arguments.site.clear()
}

/// Keeps the loads whose name contains one of the texts, or all if there is no text. A text that matches nothing is an error.
fn select<T: Display>(mut loads: Vec<T>, texts: &[String]) -> Result<Vec<T>, Error> {
    let matches = |load: &T, text: &str| load.to_string().contains(text);
    if let Some(text) = texts.iter().find(|text| !loads.iter().any(|load| matches(load, text))) {
        let names = loads.iter().map(T::to_string).collect();
        return Err(Error::NoSuchLoad { text: text.clone(), names });
    }
    loads.retain(|load| texts.is_empty() || texts.iter().any(|text| matches(load, text)));
    Ok(loads)
}

/// The order of the systems in a round. It rotates, so that no system is always first.
pub(crate) fn turns(round: usize, system_count: usize) -> impl Iterator<Item = usize> {
    (0..system_count).map(move |turn| (turn + round) % system_count)
}

fn run_once(arguments: &Compare, system: &System, case: &Case) -> Result<Outcome, Error> {
    touch(2 * arguments.bytes.min(1 << 30));
    let running = Running::start(&arguments.site, system)?;
    let ready_in = running.make_topic("load", case.partitions)?;
    std::thread::sleep(Duration::from_millis(500));
    let idle_bytes = running.resident_bytes();
    if arguments.warm_up_bytes > 0 {
        running.make_topic("warm-up", case.partitions)?;
        let unpaced = Case { rate: None, ..*case };
        produce::run(&load(&running, &unpaced, "warm-up", arguments.warm_up_bytes))?;
        fetch::run(&reading(&running, case, "warm-up"))?;
        if case.rate.is_some() {
            // How long answers take at a steady rate is asked, not what a load at full rate leaves to be written.
            std::thread::sleep(SETTLING);
        }
    }
    let bytes = case.bytes(arguments.bytes, arguments.seconds);
    let produced = produce::run(&load(&running, case, "load", bytes))?;
    let fetched = fetch::run(&reading(&running, case, "load"))?;
    running.stop()?;
    Ok(Outcome { produced, fetched, ready_in, idle_bytes })
}

fn load(running: &Running, case: &Case, topic: &str, bytes: u64) -> Produce {
    Produce {
        place: place(running, case, topic),
        file: None,
        bytes,
        record_bytes: case.record_bytes,
        batch_bytes: case.batch_bytes,
        in_flight: case.in_flight,
        rate: case.rate,
        compression: CompressionType::None,
    }
}

fn reading(running: &Running, case: &Case, topic: &str) -> Fetch {
    Fetch { place: place(running, case, topic), output: None, fetch_bytes: 4 << 20 }
}

fn place(running: &Running, case: &Case, topic: &str) -> Place {
    Place {
        protocol: case.protocol,
        address: Some(running.address(case.protocol)),
        tls: None,
        topic: topic.to_owned(),
        partition: 0,
        partitions: case.partitions,
        connections: case.connections,
        server_pid: Some(running.pid()),
    }
}

/// Has the machine find this much memory, and gives it back.
pub(crate) fn touch(bytes: u64) {
    const PAGE_BYTES: usize = 4096;
    let mut memory = vec![0_u8; usize::try_from(bytes).unwrap_or(0)];
    for page in memory.chunks_mut(PAGE_BYTES) {
        page[0] = 1;
    }
    std::hint::black_box(&memory);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loads_that_match_any_text_are_kept_in_order() {
        let loads = || vec!["a b", "b c", "c d"];
        assert_eq!(select(loads(), &[]).unwrap(), loads());
        assert_eq!(select(loads(), &["d".into(), "a".into()]).unwrap(), ["a b", "c d"]);
    }

    #[test]
    fn a_text_that_matches_nothing_is_an_error_that_lists_the_loads() {
        let error = select(vec!["a", "b"], &["a".into(), "x".into()]).unwrap_err();
        assert_eq!(error.to_string(), "--only \"x\" matches no load; the loads are:\n  a\n  b");
    }
}
