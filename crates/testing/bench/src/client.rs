//! Our client beside librdkafka: the same loads and settings, by turns, each in a process that is confined to one core.
//!
//! The servers run on the other cores. One is a sink that acknowledges without storing, so that the client alone limits the rate.

mod ours;
mod sink;
mod table;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;

use crate::Protocol;
use crate::compare::turns;
use crate::error::Error;
use crate::system::{self, Running, Site};
pub(crate) use ours::run as run_ours;
use sink::Sink;
use table::{Outcome, Table};

const PEER_SOURCE: &str = include_str!("client/librdkafka.c");

const LOADS: [Load; 4] = [
    Load { name: "100 B", record_bytes: 100, partitions: 1, rate: 0 },
    Load { name: "1 KiB", record_bytes: 1024, partitions: 1, rate: 0 },
    Load { name: "100 B with keys, 16 partitions", record_bytes: 100, partitions: 16, rate: 0 },
    Load { name: "100 B at 50,000 a second", record_bytes: 100, partitions: 1, rate: 50_000 },
];

#[derive(Debug, Clone, Args)]
pub(crate) struct Client {
    #[command(flatten)]
    site: Site,
    /// Bytes of values in each run at full speed.
    #[arg(long, default_value_t = 256 << 20, value_parser = clap::value_parser!(u64).range(1 << 20..))]
    bytes: u64,
    /// Duration of each run at a steady rate.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Number of turns per client.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Compression of the batches. Each value is half random digits and half one letter.
    #[arg(long, default_value = "none")]
    compression: thalweg_types::CompressionType,
    /// A shared library to measure instead of the system's librdkafka.
    #[arg(long, value_name = "FILE")]
    librdkafka: Option<PathBuf>,
}

/// One run of one client. Both programs take these arguments in this order, and print an [`Outcome`].
#[derive(Debug, Clone, Args)]
pub(crate) struct Run {
    #[arg(value_parser = ["produce", "consume"])]
    direction: String,
    address: SocketAddr,
    topic: String,
    /// With more than one, records have keys.
    partitions: i32,
    records: u64,
    record_bytes: usize,
    /// Records a second, or 0 for full speed.
    rate: u64,
    compression: String,
}

#[derive(Debug, Clone, Copy)]
struct Load {
    name: &'static str,
    record_bytes: usize,
    partitions: i32,
    rate: u64,
}

/// The two clients, ours first.
struct Programs {
    commands: [Vec<PathBuf>; 2],
    core: String,
}

pub(crate) fn run(arguments: &Client) -> Result<(), Error> {
    let site = &arguments.site;
    site.clear()?;
    let peer = build_peer(site, arguments.librdkafka.as_deref())?;
    let version = output(Command::new(&peer).arg("version"))?;
    let ours = vec![std::env::current_exe()?, "client-run".into()];
    let programs = Programs { commands: [ours, vec![peer]], core: set_a_core_aside()? };
    let sink = Sink::start()?;
    let mut table = Table::default();
    for round in 0..arguments.rounds as usize {
        let broker = Running::start(site, &system::for_clients(site))?;
        for (number, load) in LOADS.iter().enumerate() {
            for client in turns(round, programs.commands.len()) {
                eprintln!("round {}: {}, {}", round + 1, load.name, Table::CLIENTS[client]);
                let mut measure = |what: &str, run: &Run| {
                    let title = format!("{what}: {}", load.name);
                    let outcome =
                        programs.run(client, run).map_err(|error| error.during(&title))?;
                    table.add(title, client, outcome);
                    Ok::<_, Error>(())
                };
                let topic = format!("load-{number}-{client}");
                broker.make_topic(&topic, load.partitions)?;
                let run = load.run(arguments, broker.address(Protocol::Kafka), topic);
                measure("produce", &run)?;
                if load.rate == 0 {
                    measure("consume", &Run { direction: "consume".into(), ..run })?;
                    let topic = Sink::topic(load.partitions);
                    measure("produce to the sink", &load.run(arguments, sink.address, topic))?;
                }
            }
        }
        broker.stop()?;
    }
    println!("librdkafka {}, compression {}\n\n{table}", version.trim(), arguments.compression);
    site.clear()
}

impl Load {
    fn run(&self, arguments: &Client, address: SocketAddr, topic: String) -> Run {
        let Self { record_bytes, partitions, rate, .. } = *self;
        let records = match rate {
            0 => arguments.bytes / record_bytes as u64,
            _ => rate * arguments.seconds,
        };
        let (direction, compression) = ("produce".into(), arguments.compression.to_string());
        Run { direction, address, topic, partitions, records, record_bytes, rate, compression }
    }
}

impl Programs {
    fn run(&self, client: usize, run: &Run) -> Result<Outcome, Error> {
        let mut command = Command::new("taskset");
        command.args(["--cpu-list", &self.core]).args(&self.commands[client]);
        command.args([&run.direction, &run.address.to_string(), &run.topic]);
        let numbers = [run.partitions as u64, run.records, run.record_bytes as u64, run.rate];
        command.args(numbers.map(|number| number.to_string())).arg(&run.compression);
        Outcome::parse(run.records, &output(&mut command)?)
            .ok_or(Error::Malformed("a client printed no figures"))
    }
}

fn build_peer(site: &Site, library: Option<&Path>) -> Result<PathBuf, Error> {
    let (source, program) = (site.new_file("librdkafka.c")?, site.new_file("librdkafka-client")?);
    std::fs::write(&source, PEER_SOURCE)?;
    let mut compile = Command::new("cc");
    compile.args(["-O2", "-o"]).args([&program, &source]);
    match library.map(Path::canonicalize).transpose()? {
        Some(file) => {
            compile.arg(&file).args(["-Xlinker", "-rpath", "-Xlinker"]).args(file.parent())
        }
        None => compile.arg("-lrdkafka"),
    };
    output(&mut compile).map_err(|error| error.during(&"building with librdkafka-dev"))?;
    Ok(program)
}

/// Moves this process, and so the servers, off the last core that it may use, and gives that core.
fn set_a_core_aside() -> Result<String, Error> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    let mut cores = allowed.and_then(cores).unwrap_or_default();
    let last = cores.pop().ok_or(Error::Malformed("/proc/self/status lists no cores"))?;
    if !cores.is_empty() {
        let (others, pid) = (cores.join(","), std::process::id().to_string());
        output(Command::new("taskset").args([
            "--all-tasks",
            "--cpu-list",
            "--pid",
            &others,
            &pid,
        ]))?;
    }
    Ok(last)
}

/// Expands a list such as `0-2,5`.
fn cores(list: &str) -> Option<Vec<String>> {
    let ranges = list.trim().split(',').map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse::<u32>().ok()?..=last.parse().ok()?)
    });
    Some(
        ranges
            .collect::<Option<Vec<_>>>()?
            .into_iter()
            .flatten()
            .map(|it| it.to_string())
            .collect(),
    )
}

fn output(command: &mut Command) -> Result<String, Error> {
    let program = command.get_program().display().to_string();
    let output = command.output().map_err(|error| Error::NotStarted(program.clone(), error))?;
    if !output.status.success() {
        return Err(Error::Failed(program, String::from_utf8_lossy(&output.stderr).trim().into()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_cores_is_expanded() {
        assert_eq!(cores("\t0-2,5\n").unwrap(), ["0", "1", "2", "5"]);
        assert_eq!(cores(""), None);
    }
}
