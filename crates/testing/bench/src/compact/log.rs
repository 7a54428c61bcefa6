//! The log that is cleaned: every key once, then keys at random. It is the same in every run, but for its timestamps.

use clap::Args;
use thalweg_record::BatchBuilder;
use thalweg_types::{CompressionType, Timestamp};

use crate::batches::{Noise, finished, now};
use crate::error::Error;
use crate::kafka::Resource;
use crate::produce::Flow;
use crate::system::Running;
use crate::{Fetch, fetch, kafka};

/// The default of the Java producer.
const BATCH_BYTES: usize = 16 << 10;
const IN_FLIGHT: usize = 64;
const SEGMENT_MS: i64 = 3_600_000;

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct Shape {
    /// Number of distinct keys, of 16 bytes each.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// Size of the log in bytes, before compression.
    #[arg(long, default_value_t = 2 << 30, value_parser = clap::value_parser!(u64).range(1 << 20..))]
    pub(super) bytes: u64,
    /// Size of each record value, in bytes.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=1 << 19))]
    record_bytes: u32,
    #[arg(long, default_value = "none")]
    compression: CompressionType,
}

/// A topic of one partition. The figures leave out the one record in its active segment.
pub(super) struct Log {
    pub(super) topic: &'static str,
    pub(super) records: u64,
    pub(super) bytes: u64,
    keys: u64,
}

impl Shape {
    pub(super) fn for_warm_up(self) -> Self {
        Self { keys: self.keys.div_ceil(16), bytes: self.bytes / 8, ..self }
    }
}

impl Log {
    pub(super) fn fill(
        running: &Running,
        topic: &'static str,
        shape: Shape,
    ) -> Result<Self, Error> {
        running.make_topic(topic, 1)?;
        running.configure(Resource::Topic(topic), "segment.ms", &SEGMENT_MS.to_string())?;
        // A cleaner that needs several passes must not stop halfway.
        running.configure(Resource::Topic(topic), "min.cleanable.dirty.ratio", "0")?;
        let mut flow =
            Flow::new(Box::new(kafka::Producer::open(&running.place(topic), &[0])?), IN_FLIGHT);
        let long_ago = Timestamp(now().0 - 2 * SEGMENT_MS);
        let (mut noise, mut value) = (Noise::new(), vec![0; shape.record_bytes as usize]);
        let keys = u64::from(shape.keys);
        let (mut records, mut bytes, mut plain_bytes) = (0, 0, 0);
        while plain_bytes < shape.bytes {
            let mut builder = BatchBuilder::new(shape.compression);
            while builder.size_estimate() < BATCH_BYTES {
                let key = if records < keys { records } else { (noise.draw() >> 32) % keys };
                noise.fill(&mut value);
                builder.push(long_ago, Some(format!("{key:016}").as_bytes()), Some(&value), &[])?;
                records += 1;
            }
            plain_bytes += builder.size_estimate() as u64;
            let batch = finished(builder)?;
            bytes += batch.bytes.len() as u64;
            flow.send(0, &batch, None)?;
        }
        // No cleaner touches the active segment. The jump in time starts a new one.
        let mut last = BatchBuilder::new(CompressionType::None);
        last.push(now(), Some(b"last"), Some(&value), &[])?;
        flow.send(0, &finished(last)?, None)?;
        flow.finish()?;
        Ok(Self { topic, records, bytes, keys: keys.min(records) })
    }

    /// Checks that the cleaner did the whole work.
    pub(super) fn verify(&self, running: &Running) -> Result<(), Error> {
        let reading =
            Fetch { place: running.place(self.topic), output: None, fetch_bytes: 4 << 20 };
        let (records, keys) = (fetch::run(&reading)?.tally.records, self.keys + 1);
        if records == keys { Ok(()) } else { Err(Error::WronglyCompacted { records, keys }) }
    }
}
