//! What a steady stream of batches costs a log dir that is spread over one partition, and over many: rate, processor time, and their ratio.
//!
//! Batches of 64 KiB go to the partitions in turn, as fast as the journal, its flushes and the segments take them. Each run has a fresh
//! dir, writes some to warm up, and then what is measured; one partition and many take turns.
//!
//! `cargo run --release -p thalweg-storage --example steady_load [PARTITIONS [MEBIBYTES [ROUNDS [DIRECTORY]]]]`

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use thalweg_env::fs::RealFs;
use thalweg_env::{OsRandom, SystemClock};
use thalweg_log_core::LogConfig;
use thalweg_record::{BatchBuilder, ProduceLimits, Produced, check_produced};
use thalweg_storage::{AppendError, Log, LogDir, LogDirOptions, NoObserver, Reserve};
use thalweg_types::{
    CompressionType, LeaderEpoch, PartitionIndex, Timestamp, TopicId, TopicName, TopicPartition,
    Uuid,
};

const RECORDS: usize = 63;
const RECORD_BYTES: usize = 1 << 10;
const PAUSE: Duration = Duration::from_micros(200);

type Failure = Box<dyn std::error::Error>;

/// What one run gave.
struct Outcome {
    megabytes_a_second: f64,
    cpu_seconds_a_gigabyte: f64,
}

fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let partitions = arguments.next().map_or(Ok(1_000), |text| text.parse::<i32>())?;
    let mebibytes = arguments.next().map_or(Ok(512), |text| text.parse::<usize>())?;
    let rounds = arguments.next().map_or(Ok(3), |text| text.parse::<usize>())?;
    let parent = arguments.next().map_or_else(std::env::temp_dir, PathBuf::from);
    let path = parent.join(format!("steady-load-{}", std::process::id()));
    let (mut one, mut many) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        for (partitions, outcomes) in [(1, &mut one), (partitions, &mut many)] {
            let outcome = run(&path, partitions, mebibytes << 20);
            std::fs::remove_dir_all(&path)?;
            let outcome = outcome?;
            println!(
                "{partitions} partitions: {:.0} MB/s, {:.2} CPU s/GB",
                outcome.megabytes_a_second, outcome.cpu_seconds_a_gigabyte
            );
            outcomes.push(outcome);
        }
    }
    let rate = |outcomes: &[Outcome]| median(outcomes.iter().map(|o| o.megabytes_a_second));
    let cpu = |outcomes: &[Outcome]| median(outcomes.iter().map(|o| o.cpu_seconds_a_gigabyte));
    println!(
        "{partitions} partitions against one: {:.2} of the rate, {:.2} times the processor time",
        rate(&many) / rate(&one),
        cpu(&many) / cpu(&one)
    );
    Ok(())
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

#[expect(clippy::cast_precision_loss, reason = "sizes far below 2^52")]
fn run(path: &Path, partitions: i32, bytes: usize) -> Result<Outcome, Failure> {
    let options = LogDirOptions {
        threads: true,
        reserve: Reserve::Bytes(0),
        ..LogDirOptions::new(
            path.to_owned(),
            Arc::new(RealFs),
            Arc::new(SystemClock::new()),
            Arc::new(OsRandom),
            Arc::new(NoObserver),
        )
    };
    let dir = LogDir::open(options)?;
    let topic = TopicName::new("load").map_err(|error| format!("{error:?}"))?;
    let mut logs = Vec::new();
    for partition in 0..partitions {
        let name = TopicPartition { topic: topic.clone(), partition: PartitionIndex(partition) };
        let log = dir.create(name, TopicId(Uuid::from_random_bits(7)), LogConfig::default())?;
        log.begin_leader_epoch(LeaderEpoch(0))?;
        logs.push(log);
    }
    let batch = batch()?;
    let produced = check_produced(&batch, &ProduceLimits::default())?;
    let batches = bytes / batch.len();
    append_in_turn(&logs, &batch, &produced, batches / 2)?;
    let (begun, cpu_before) = (Instant::now(), cpu_time()?);
    append_in_turn(&logs, &batch, &produced, batches)?;
    dir.write_all_behind()?;
    let (elapsed, cpu) = (begun.elapsed(), cpu_time()?.saturating_sub(cpu_before));
    let written = (batches * batch.len()) as f64;
    Ok(Outcome {
        megabytes_a_second: written / 1e6 / elapsed.as_secs_f64(),
        cpu_seconds_a_gigabyte: cpu.as_secs_f64() / (written / 1e9),
    })
}

fn batch() -> Result<Vec<u8>, Failure> {
    let mut builder = BatchBuilder::new(CompressionType::None);
    for _ in 0..RECORDS {
        builder.push(Timestamp(1), None, Some(&[0x5a; RECORD_BYTES]), &[])?;
    }
    Ok(builder.finish()?.to_vec())
}

/// Appends as many batches, the logs taking turns; waits where the dir says so.
fn append_in_turn(
    logs: &[Arc<Log>],
    batch: &[u8],
    produced: &Produced,
    batches: usize,
) -> Result<(), Failure> {
    for log in logs.iter().cycle().take(batches) {
        loop {
            match log.append_as_leader(BytesMut::from(batch), produced, LeaderEpoch(0)) {
                Err(AppendError::Throttled) => std::thread::sleep(PAUSE),
                Err(error) => return Err(error.into()),
                Ok(_) => break,
            }
        }
    }
    Ok(())
}

/// Processor time of all threads so far, to a hundredth of a second: what a busy machine does not change much.
fn cpu_time() -> Result<Duration, Failure> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let (_, fields) = stat.rsplit_once(')').ok_or("no fields in /proc/self/stat")?;
    let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<u64>);
    Ok(Duration::from_millis(10 * ticks.sum::<Result<u64, _>>()?))
}
