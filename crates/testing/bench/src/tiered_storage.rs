//! Measures tiered storage on a real S3 server with a delay on each request: writing beside uploads, reading from the bucket, and
//! moving and restoring partitions.

mod moves;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use rustix::process::setpriority_process;
use thalweg_bucket::{Bucket, BucketOptions, Credentials};
use thalweg_testkit::network::Party;
use thalweg_testkit::s3::{BUCKET, Keys, S3, Trouble};
use thalweg_testkit::{Cluster, Operator as _, Shape};

use crate::compare::turns;
use crate::error::Error;
use crate::measurement::Measurement;
use crate::summary::{Figure, Row, section};
use crate::{Fetch, Place, Produce, fetch, produce};

const LAG: Trouble = Trouble::Lag(Duration::from_millis(30));
const TIERED: &str = "--config remote.storage.enable=true";
/// Records leave the disk soon after their upload.
const COLD: &str = "--config local.retention.bytes=0 --config segment.bytes=134217728";

/// The S3 server and the cold reader stand for other machines. So they get what is left of the processors, and none of the disk.
const LOWEST_PRIORITY: i32 = 19;
const MEMORY: &str = "/dev/shm";

/// Four times the broker's cache.
const RUN_BYTES: u64 = 1 << 30;
const STEADY_RATE: u64 = 10_000_000;
const STEADY_SECONDS: u64 = 10;
/// As a broker reads ahead.
const RANGE_BYTES: u64 = 4 << 20;
const RANGES_AT_ONCE: usize = 8;

const WRITING: &[Figure<Measurement>] = &[
    Figure { name: "MB/s", of: |it| Some(it.megabytes_per_second()), decimals: 0 },
    Figure { name: "broker's CPU s/GB", of: Measurement::cpu_seconds_per_gigabyte, decimals: 2 },
];
const LATENCY: &[Figure<Measurement>] = &[
    Figure { name: "median ms", of: |it| it.answered_ms(0.5), decimals: 2 },
    Figure { name: "p99 ms", of: |it| it.answered_ms(0.99), decimals: 2 },
    Figure { name: "CPU s/GB", of: Measurement::cpu_seconds_per_gigabyte, decimals: 2 },
];
const READING: &[Figure<f64>] = &[Figure { name: "MB/s", of: |rate| Some(*rate), decimals: 0 }];

#[derive(Debug, Clone, Args)]
pub(crate) struct TieredStorage {
    /// Number of turns.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Instead: fill a broker with so many GiB, and time a second broker's joining and a restore.
    #[arg(long, value_name = "GIB")]
    moves: Option<u64>,
}

pub(crate) fn run(TieredStorage { rounds, moves }: &TieredStorage) -> Result<(), Error> {
    if let Some(gibibytes) = moves {
        return moves::run(*gibibytes << 30);
    }
    let (bucket, rounds) = (start_bucket(Path::new(MEMORY))?, *rounds as usize);
    let cluster = Cluster::start("tiered-storage", &shape(1, &bucket)).ok_or(Error::NoProgram)?;
    cluster.ok(&format!("topic create cold {TIERED} {COLD}"));
    produce::run(&Produce::at_full_speed(place(&cluster, "cold"), RUN_BYTES))?;
    cluster.ok("backup now");

    let mut reading: [Row<f64>; 2] = [("consumer", Vec::new()), ("plain download", Vec::new())];
    for turn in (0..rounds).flat_map(|round| turns(round, 2)) {
        let rate = if turn == 0 { read_cold(&cluster)? } else { download(&bucket)? };
        reading[turn].1.push(rate);
    }
    print("reading from the bucket", READING, &reading);

    let mut steady =
        ["tiered", "tiered, beside a cold reader", "not tiered"].map(|name| (name, Vec::new()));
    for turn in (0..rounds).flat_map(|round| turns(round, 3)) {
        steady[turn].1.push(write_steadily(&cluster, turn != 2, turn == 1)?);
    }
    print("10 MB/s", LATENCY, &steady);

    let mut writing = ["tiered", "not tiered"].map(|name| (name, Vec::new()));
    for turn in (0..rounds).flat_map(|round| turns(round, 2)) {
        writing[turn]
            .1
            .push(write(&cluster, turn == 0, |place| Produce::at_full_speed(place, RUN_BYTES))?);
        // What is under way must not fall into the next turn.
        thread::sleep(Duration::from_secs(3));
    }
    print("writing at full speed", WRITING, &writing);
    Ok(())
}

fn start_bucket(folder: &Path) -> Result<S3, Error> {
    let missing =
        || Error::Failed("the S3 server".into(), "run scripts/dev/install-seaweedfs".into());
    // The server and the threads of its proxy inherit the priority.
    let start = || setpriority_process(None, LOWEST_PRIORITY).map(|()| S3::start_in(folder));
    let started = thread::scope(|scope| scope.spawn(start).join().expect("SeaweedFS starts"));
    let bucket = started.map_err(std::io::Error::from)?.ok_or_else(missing)?;
    bucket.set(Some(LAG));
    Ok(bucket)
}

fn shape(brokers: usize, bucket: &S3) -> Shape {
    let shape = Shape::new(1, brokers, 1).direct();
    bucket.settings().iter().fold(shape, |shape, (key, value)| shape.with(key, value))
}

fn place(cluster: &Cluster, topic: &str) -> Place {
    let server_pid = Some(cluster.process_id(Party::Broker(1)));
    Place { server_pid, ..Place::first_partition(cluster.kafka(1), topic) }
}

/// Each case beside the last.
fn print<T: Clone>(title: &str, figures: &[Figure<T>], rows: &[Row<T>]) {
    let Some((reference, cases)) = rows.split_last() else { return };
    for case in cases {
        let pair = [case.clone(), reference.clone()];
        println!("{}", std::fmt::from_fn(|f| section(f, title, figures, &pair)));
    }
}

fn write(
    cluster: &Cluster,
    is_tiered: bool,
    load: impl Fn(Place) -> Produce,
) -> Result<Measurement, Error> {
    cluster.ok(&format!("topic create load {}", if is_tiered { TIERED } else { "" }));
    let figures = produce::run(&load(place(cluster, "load")));
    if is_tiered {
        // Uploads give way to producers, so a good rate must not hide that they fell behind.
        let partition = cluster.partition("load", 0);
        let offset = |name: &str| partition[name].as_f64().unwrap_or_default();
        let share = offset("archive_end_offset") / offset("end_offset");
        eprintln!("{:.0} % were uploaded when the producer ended", share * 100.0);
    }
    cluster.ok("topic delete load --now");
    figures
}

fn write_steadily(
    cluster: &Cluster,
    is_tiered: bool,
    has_reader: bool,
) -> Result<Measurement, Error> {
    let is_over = AtomicBool::new(false);
    let cold = fetch_of(place(cluster, "cold"));
    thread::scope(|scope| {
        let reading = scope.spawn(|| {
            setpriority_process(None, LOWEST_PRIORITY).map_err(std::io::Error::from)?;
            while has_reader && !is_over.load(Ordering::Relaxed) {
                fetch::run(&cold)?;
            }
            Ok(())
        });
        let written = write(cluster, is_tiered, |place| Produce {
            batch_bytes: 16 << 10,
            rate: Some(STEADY_RATE),
            ..Produce::at_full_speed(place, STEADY_RATE * STEADY_SECONDS)
        });
        is_over.store(true, Ordering::Relaxed);
        reading.join().expect("it returns its errors").and(written)
    })
}

fn fetch_of(place: Place) -> Fetch {
    Fetch { place, output: None, fetch_bytes: 1 << 20 }
}

fn read_cold(cluster: &Cluster) -> Result<f64, Error> {
    Ok(fetch::run(&fetch_of(place(cluster, "cold")))?.megabytes_per_second())
}

/// All records in the bucket, in ranges, without a look at them. In MB/s.
fn download(server: &S3) -> Result<f64, Error> {
    let failed =
        |error: &dyn std::fmt::Display| Error::Failed("the download".into(), error.to_string());
    let options = BucketOptions {
        endpoint: Some(server.endpoint()),
        credentials: Credentials::File(Some(server.keys_file(Keys::ReadWrite))),
        ..BucketOptions::for_tests(format!("s3://{BUCKET}"))
    };
    let bucket = &Bucket::open(options).map_err(|error| failed(&error))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let rate = runtime.block_on(async {
        let mut objects: Vec<_> = bucket.list("").try_collect().await?;
        objects.retain(|object| object.name.ends_with(".records"));
        let ranges = objects.iter().flat_map(|object| {
            let starts = (0..object.bytes).step_by(RANGE_BYTES as usize);
            starts.map(move |start| {
                bucket.get_range(&object.name, start..object.bytes.min(start + RANGE_BYTES))
            })
        });
        let begun = Instant::now();
        let reads = stream::iter(ranges).buffered(RANGES_AT_ONCE);
        let bytes = reads.try_fold(0, async |sum, read| Ok(sum + read.len())).await?;
        Ok::<_, thalweg_bucket::BucketError>(bytes as f64 / 1e6 / begun.elapsed().as_secs_f64())
    });
    rate.map_err(|error| failed(&error))
}
