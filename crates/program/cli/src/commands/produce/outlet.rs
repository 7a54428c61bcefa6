//! Passes records from the thread that splits lines to the producer, and their deliveries to `receipts`.

use thalweg_client::{Delivery, ErrorKind, Header, Producer, Topic};
use thalweg_types::Timestamp;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::turns::Turns;
use crate::client::Failure;

/// Deliveries that are handed over together.
const RUN_LENGTH_MAX: usize = 1_024;

/// Runs that wait for their receipts. With very short lines, this limit comes before that of the producer's memory.
const RUNS_AHEAD_MAX: usize = 256;

/// A line of the input, as the record that it stands for.
#[derive(Debug, Default)]
pub(super) struct Line<'a> {
    pub(super) number: u64,
    pub(super) input_bytes: u64,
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

pub(super) struct Outlet {
    producer: Producer,
    topic: Topic,
    partition: Option<i32>,
    turns: Turns,
    runtime: Handle,
    run: Vec<Taken>,
    runs: mpsc::Sender<Vec<Taken>>,
}

impl Outlet {
    pub(super) fn new(
        producer: Producer,
        topic: Topic,
        partition: Option<i32>,
        turns: Turns,
    ) -> (Self, mpsc::Receiver<Vec<Taken>>) {
        let (runs, taken) = mpsc::channel(RUNS_AHEAD_MAX);
        (
            Self {
                producer,
                topic,
                partition,
                turns,
                runtime: Handle::current(),
                run: Vec::new(),
                runs,
            },
            taken,
        )
    }

    /// Blocks while the producer's memory is full.
    pub(super) fn push(&mut self, line: &Line<'_>) -> Result<(), Stopped> {
        let topic = &self.topic;
        let partition =
            self.partition.or_else(|| line.key.is_none().then(|| self.turns.partition_for(line)));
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

    /// The input has paused or ended, so the open batches leave as they are.
    pub(super) fn flush(&mut self) -> Result<(), Stopped> {
        self.turns.end_turn();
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
