//! Moves records through a server and measures what that costs: time, and the server's CPU and memory.
//!
//! Its Kafka client is as thin as it can be, so that the server is what is measured: blocking sockets, prebuilt batches, and fixed
//! versions that every broker since Kafka 0.11 answers. `compare` and `paths` run whole systems side by side on the same load.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use thalweg_types::CompressionType;

mod batches;
mod chart;
mod compare;
mod connections;
mod error;
mod fetch;
mod kafka;
mod measurement;
mod model_volume;
mod pace;
mod produce;
mod summary;
mod system;
mod tiered_storage;
mod usage;

/// Measures throughput and latency of a Kafka listener, and compares Thalweg with Apache Kafka.
#[derive(Debug, Parser)]
#[command(name = "thalweg-bench", version)]
#[command(after_help = "Examples:
  thalweg-bench produce --topic load --bytes 1073741824 --batch-bytes 65536 --server-pid 4711
  thalweg-bench produce --topic load --connections 10 --partitions 10
  thalweg-bench fetch --topic load --server-pid 4711
  thalweg-bench produce --topic lines --file /var/log/dpkg.log --compression lz4
  thalweg-bench fetch --topic lines --output lines.txt
  thalweg-bench compare --thalweg target/release/thalweg --kafka-jars target/kafka/libs --rounds 5
  thalweg-bench compare --kafka-jars target/kafka/libs --only backlog --scale 0.1 --rounds 1
  thalweg-bench compare --kafka-jars target/kafka/libs --baseline old/thalweg --only 'slow disk'
  thalweg-bench paths --kafka-jars target/kafka/libs --baseline old/thalweg --only '256 callers'
  thalweg-bench chart docs/reference/performance.md docs/reference/speed.svg")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write a file's lines, or generated records, with acks=all.
    Produce(Produce),
    /// Read partitions from the beginning to their current end.
    Fetch(Fetch),
    /// Run single nodes side by side, by turns, and print medians and ratios as Markdown.
    Compare(compare::Compare),
    /// The same for clusters of three replicas, at the brokers and through the edge.
    Paths(compare::paths::Paths),
    /// The time from a writer to live consumers at fixed rates, on the same clusters.
    Latency(compare::paths::Paths),
    /// Draw the tables of `paths`, `latency` and `compare` in a Markdown page as a bar chart.
    Chart {
        /// The Markdown page to read.
        page: PathBuf,
        /// The SVG file to write.
        svg: PathBuf,
    },
    /// Measure tiered storage: writing, reading, reassignment and restore, with the program that THALWEG_BIN names.
    TieredStorage(tiered_storage::TieredStorage),
    /// A process of its own, because one that waits for a disk that it serves could not be killed.
    #[command(hide = true)]
    ModelVolume(model_volume::ModelVolume),
}

#[derive(Debug, Clone, Args)]
struct Place {
    /// Address of the partition leader's Kafka listener.
    #[arg(long, default_value = "127.0.0.1:9092")]
    address: SocketAddr,
    #[arg(long)]
    topic: String,
    /// First partition to use.
    #[arg(long, default_value_t = 0)]
    partition: i32,
    /// Number of partitions to use, starting at --partition; divided among the connections.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=100_000))]
    partitions: i32,
    /// Number of connections, each with its own thread.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    connections: u32,
    /// Process whose CPU time and memory are reported.
    #[arg(long)]
    server_pid: Option<u32>,
}

#[derive(Debug, Clone, Args)]
struct Produce {
    #[command(flatten)]
    place: Place,
    /// Send each line of this file as a record, including empty lines. Uses one connection and the
    /// first partition.
    #[arg(long, conflicts_with_all = ["bytes", "record_bytes", "connections", "partitions"])]
    file: Option<PathBuf>,
    /// Total bytes to send over all connections, by repeating one generated batch.
    #[arg(long, default_value_t = 1 << 30)]
    bytes: u64,
    /// Size of each generated record value, in bytes.
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..=1 << 20))]
    record_bytes: u32,
    /// Maximum batch size in bytes, before compression.
    #[arg(long, default_value_t = 64 * 1024, value_parser = clap::value_parser!(u32).range(1..=1 << 24))]
    batch_bytes: u32,
    /// Maximum unacknowledged batches per connection. The default matches the Java client.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1024))]
    in_flight: u32,
    /// Total send rate in bytes per second. Connections take turns, one batch each. Latency is
    /// measured from a batch's scheduled send time.
    #[arg(long, conflicts_with_all = ["in_flight", "file"])]
    rate: Option<u64>,
    #[arg(long, default_value = "none")]
    compression: CompressionType,
}

#[derive(Debug, Clone, Args)]
struct Fetch {
    #[command(flatten)]
    place: Place,
    /// Write each record's value and a newline to this file; without it, batches are counted and dropped.
    #[arg(long, conflicts_with = "connections")]
    output: Option<PathBuf>,
    /// Maximum bytes per fetch.
    #[arg(long, default_value_t = 4 * 1024 * 1024, value_parser = clap::value_parser!(i32).range(1..=1 << 25))]
    fetch_bytes: i32,
}

impl Produce {
    /// The defaults of the command: records of 1 KiB in batches of 64 KiB.
    fn at_full_speed(place: Place, bytes: u64) -> Self {
        Self {
            place,
            file: None,
            bytes,
            record_bytes: 1024,
            batch_bytes: 64 << 10,
            in_flight: 5,
            rate: None,
            compression: CompressionType::None,
        }
    }
}

impl Place {
    /// Over one Kafka connection.
    fn first_partition(address: SocketAddr, topic: &str) -> Self {
        Self {
            address,
            topic: topic.to_owned(),
            partition: 0,
            partitions: 1,
            connections: 1,
            server_pid: None,
        }
    }

    /// The partitions that connection `index` works on, from 0: every partition belongs to some connection, and none has nothing to do.
    fn share(&self, index: u32) -> Vec<i32> {
        connections::share(self.partitions.unsigned_abs(), index, self.connections)
            .filter_map(|p| self.partition.checked_add_unsigned(p))
            .collect()
    }
}

fn main() -> ExitCode {
    let (name, outcome) = match Cli::parse().command {
        Command::Produce(arguments) => ("produce", produce::run(&arguments).map(print("produce"))),
        Command::Fetch(arguments) => ("fetch", fetch::run(&arguments).map(print("fetch"))),
        Command::Compare(arguments) => ("compare", compare::run(&arguments)),
        Command::Paths(arguments) => ("paths", compare::paths::run(&arguments)),
        Command::Latency(arguments) => ("latency", compare::paths::run_live(&arguments)),
        Command::Chart { page, svg } => ("chart", chart::run(&page, &svg).map_err(Into::into)),
        Command::TieredStorage(arguments) => ("tiered-storage", tiered_storage::run(&arguments)),
        Command::ModelVolume(it) => ("model-volume", model_volume::run(&it).map_err(Into::into)),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{name}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn print(name: &str) -> impl Fn(measurement::Measurement) {
    move |measurement| println!("{name}: {measurement}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(partitions: i32, connections: u32) -> Place {
        Place {
            partitions,
            connections,
            ..Place::first_partition(([127, 0, 0, 1], 9092).into(), "load")
        }
    }

    #[test]
    fn partitions_are_shared_out_and_none_is_left_over() {
        let place = place(5, 2);
        assert_eq!((place.share(0), place.share(1)), (vec![0, 2, 4], vec![1, 3]));
    }

    #[test]
    fn more_connections_than_partitions_meet_in_them() {
        let place = place(2, 3);
        assert_eq!((place.share(0), place.share(1), place.share(2)), (vec![0], vec![1], vec![0]));
    }

    #[test]
    fn the_command_line_is_consistent() {
        use clap::CommandFactory as _;
        Cli::command().debug_assert();
    }
}
