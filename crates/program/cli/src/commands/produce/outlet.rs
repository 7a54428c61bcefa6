//! Passes records from the thread that splits lines to the producer, and their deliveries to `receipts`.

use std::fmt::Display;

use thalweg_client::{Delivery, ErrorKind, Header, Producer, Topic};
use thalweg_types::Timestamp;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::placement::Placement;
use crate::client::Failure;

/// Deliveries that are handed over together.
const RUN_LENGTH_MAX: usize = 1_024;

/// Runs that wait for their receipts. With very short lines, this limit comes before that of the producer's memory.
const RUNS_AHEAD_MAX: usize = 256;

/// A line of the input, as the record that it stands for.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct InputRecord<'a> {
    pub(super) number: u64,
    pub(super) input_bytes: u64,
    /// Set only with `--keep-partitions`.
    pub(super) partition: Option<i32>,
    /// `None` stands for the present time.
    pub(super) timestamp: Option<Timestamp>,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: &'a [Header<'a>],
}

/// A line that the producer has taken.
pub(super) struct Taken {
    pub(super) number: u64,
    /// Its newline included.
    pub(super) input_bytes: u64,
    pub(super) delivery: Delivery,
}

/// Why reading ended early.
#[derive(Debug)]
pub(super) enum Stopped {
    /// A delivery has failed, and its receipt says why.
    NobodyListens,
    /// The line that is being read is invalid, for this reason.
    BadLine(String),
    Failed(Failure),
}

/// Takes the records of the input.
pub(super) trait Sink {
    fn push(&mut self, line: &InputRecord<'_>) -> Result<(), Stopped>;

    /// The input has paused or ended.
    fn flush(&mut self) -> Result<(), Stopped>;
}

pub(super) struct Outlet {
    producer: Producer,
    topic: Topic,
    placement: Placement,
    runtime: Handle,
    run: Vec<Taken>,
    runs: mpsc::Sender<Vec<Taken>>,
}

impl InputRecord<'_> {
    /// Of the key, the value and the headers.
    pub(super) fn content_bytes(&self) -> usize {
        let headers = self.headers.iter().flat_map(|header| [Some(header.name), header.value]);
        headers.chain([self.key, self.value]).flatten().map(<[u8]>::len).sum()
    }
}

impl Stopped {
    /// For an invalid line that need not be the one that is being read.
    pub(super) fn at(line_number: u64, reason: impl Display) -> Self {
        Self::Failed(Failure::Records(format!("line {line_number}: {reason}")))
    }

    /// Gives a bad line its number.
    pub(super) fn on_line(self, line_number: u64) -> Self {
        match self {
            Self::BadLine(reason) => Self::at(line_number, reason),
            other => other,
        }
    }
}

impl Outlet {
    pub(super) fn new(
        producer: Producer,
        topic: Topic,
        placement: Placement,
    ) -> (Self, mpsc::Receiver<Vec<Taken>>) {
        let (runs, taken) = mpsc::channel(RUNS_AHEAD_MAX);
        (
            Self { producer, topic, placement, runtime: Handle::current(), run: Vec::new(), runs },
            taken,
        )
    }
}

impl Sink for Outlet {
    /// Blocks while the producer's memory is full.
    fn push(&mut self, line: &InputRecord<'_>) -> Result<(), Stopped> {
        let topic = &self.topic;
        let partition = self.placement.partition_for(line);
        let record = || {
            let mut record = topic.encoded(line.key, line.value);
            if let Some(partition) = partition {
                record = record.partition(partition);
            }
            if let Some(timestamp) = line.timestamp {
                record = record.timestamp(timestamp);
            }
            line.headers.iter().fold(record, |record, header| record.raw_header(*header))
        };
        let taken = match self.producer.try_send(record()) {
            Err(error) if matches!(error.kind, ErrorKind::MemoryFull | ErrorKind::NotReady) => {
                // The failure of an earlier line must not wait for this one.
                hand_over(&mut self.run, &self.runs)?;
                self.runtime.block_on(self.producer.send(record()))
            }
            taken => taken,
        };
        let delivery = taken.map_err(|error| Stopped::BadLine(error.message().to_owned()))?;
        self.run.push(Taken { number: line.number, input_bytes: line.input_bytes, delivery });
        if self.run.len() == RUN_LENGTH_MAX { hand_over(&mut self.run, &self.runs) } else { Ok(()) }
    }

    /// The open batches leave as they are.
    fn flush(&mut self) -> Result<(), Stopped> {
        self.placement.end_turn();
        hand_over(&mut self.run, &self.runs)
    }
}

fn hand_over(run: &mut Vec<Taken>, runs: &mpsc::Sender<Vec<Taken>>) -> Result<(), Stopped> {
    if run.is_empty() {
        return Ok(());
    }
    let next = Vec::with_capacity(run.len());
    runs.blocking_send(std::mem::replace(run, next)).map_err(|_| Stopped::NobodyListens)
}
