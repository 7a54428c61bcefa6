//! What checking produced batches costs: the checksum, and the walk over the records.
//!
//! ```text
//! cargo run --release -p thalweg-record --example check_cost
//! ```
//!
//! One line per codec and size of record, in batches of 64 KiB before compression: CPU seconds per GB of uncompressed records, medians of
//! several runs.

use std::hint::black_box;
use std::time::Duration;

use thalweg_record::{BatchBuilder, ProduceLimits, check_produced, verify_crc};
use thalweg_types::{CompressionType, Timestamp};

/// Uncompressed bytes checked in one run.
const RUN_BYTES: usize = 1 << 29;
const RUNS: usize = 9;
const BATCH_BYTES: usize = 64 << 10;

fn main() {
    use CompressionType::{Gzip, Lz4, Snappy, Zstd};
    println!("| codec | record | compressed to | checksum alone, s/GB | whole check, s/GB |");
    println!("|---|---|---|---|---|");
    for codec in [CompressionType::None, Lz4, Snappy, Zstd, Gzip] {
        for value_bytes in [100, 1024] {
            line(codec, value_bytes);
        }
    }
}

/// Text that compresses about as well as events in JSON do.
fn value(record: usize, bytes: usize) -> Vec<u8> {
    let fields = (record * bytes..).flat_map(|number| {
        let id = number.wrapping_mul(2_654_435_761) % 1_000_003;
        format!(r#"{{"order":{id},"state":"paid","cents":{}}}"#, id % 9_973).into_bytes()
    });
    fields.take(bytes).collect()
}

fn line(codec: CompressionType, value_bytes: usize) {
    let mut builder = BatchBuilder::new(codec);
    for record in 0..BATCH_BYTES / (value_bytes + 10) {
        let time = Timestamp(1_700_000_000_000 + record as i64 / 10);
        builder.push(time, None, Some(&value(record, value_bytes)), &[]).expect("fits");
    }
    let batch = builder.finish().expect("not empty");
    let check = |batch: &[u8]| check_produced(batch, &ProduceLimits::default()).expect("good");
    let header = check(&batch).header;
    // More memory than a core's own caches hold, as batches that come from sockets are.
    let batches: Vec<_> = (0..(8 << 20) / batch.len()).map(|_| batch.to_vec()).collect();
    let run = || batches.iter().cycle().take(RUN_BYTES / BATCH_BYTES).map(black_box);

    let checksum = median(|| run().for_each(|batch| verify_crc(batch, &header).expect("good")));
    let whole = median(|| run().for_each(|batch| _ = black_box(check(batch))));
    let per_gb = |time: Duration| time.as_secs_f64() / RUN_BYTES as f64 * 1e9;
    let percent = batch.len() * 100 / BATCH_BYTES;
    println!(
        "| {codec} | {value_bytes} B | {percent} % | {:.2} | {:.2} |",
        per_gb(checksum),
        per_gb(whole)
    );
}

fn median(mut work: impl FnMut()) -> Duration {
    let mut times: Vec<_> = (0..RUNS)
        .map(|_| {
            let begin = cpu_time();
            work();
            cpu_time() - begin
        })
        .collect();
    times.sort_unstable();
    times[RUNS / 2]
}

/// Of this thread, from Linux's account of it.
fn cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanoseconds = text.split(' ').next().and_then(|number| number.parse().ok());
    Duration::from_nanos(nanoseconds.expect("a number"))
}
