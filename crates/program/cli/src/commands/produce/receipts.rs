//! Awaits the deliveries in the order of their lines, so that the totals always cover a prefix of the input.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_client::{Error, ErrorKind, Interceptor, Sent};
use tokio::sync::mpsc;

use super::arguments::Produce;
use super::outlet::Taken;
use super::progress::Progress;
use crate::client::Failure;
use crate::client::link::Link;

pub(super) struct Receipts<'a> {
    link: &'a Link,
    delivery_timeout: Duration,
    progress: &'a Progress,
    batches: &'a Batches,
    pub(super) totals: Totals,
}

/// What has been acknowledged.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Totals {
    pub(super) records: u64,
    /// Of the input, newlines included.
    pub(super) input_bytes: u64,
}

/// The batches that have ended.
#[derive(Clone, Default)]
pub(super) struct Batches(Arc<Mutex<Ended>>);

#[derive(Default)]
struct Ended {
    acknowledged_count: u64,
    /// By partition, the lines in the first batch that failed.
    failed_lines: HashMap<i32, u32>,
}

impl<'a> Receipts<'a> {
    pub(super) fn new(
        link: &'a Link,
        arguments: &Produce,
        progress: &'a Progress,
        batches: &'a Batches,
    ) -> Self {
        Self {
            link,
            delivery_timeout: arguments.delivery_timeout.0,
            progress,
            batches,
            totals: Totals::default(),
        }
    }

    /// Ends with the input, or at the first line that fails.
    pub(super) async fn await_all(
        &mut self,
        mut runs: mpsc::Receiver<Vec<Taken>>,
    ) -> Result<(), Failure> {
        while let Some(run) = runs.recv().await {
            let mut run = run.into_iter();
            while let Some(Taken { number, input_bytes, mut delivery }) = run.next() {
                if let Err(error) = (&mut delivery).await {
                    runs.close();
                    let later = std::iter::from_fn(|| runs.try_recv().ok()).map(|run| run.len());
                    let open = 1 + run.len() + later.sum::<usize>();
                    return Err(self.failure(
                        error,
                        (number, delivery.partition().partition.0),
                        open,
                    ));
                }
                self.totals.records += 1;
                self.totals.input_bytes += input_bytes;
            }
            self.progress.at(self.totals.input_bytes);
        }
        Ok(())
    }

    /// The gateway's own error is preferred, because the client saw only the bridge's translation of it.
    fn failure(&self, error: Error, (line, partition): (u64, i32), open: usize) -> Failure {
        let what = match self.batches.0.lock().failed_lines.get(&partition) {
            None | Some(1) => format!("line {line}, partition {partition}"),
            Some(count) => {
                format!("a batch of {count} lines starting at line {line}, partition {partition}")
            }
        };
        let bridge = self.link.bridge.as_deref();
        if let Some(error) = bridge.and_then(|bridge| bridge.take_refusal(partition)) {
            return Failure::Refused { what, error };
        }
        let trouble = bridge.and_then(|bridge| bridge.take_trouble());
        if error.kind != ErrorKind::TimedOut {
            return trouble.unwrap_or_else(|| Failure::of_client(what, error));
        }
        let last =
            trouble.map_or_else(|| error.message().to_owned(), |trouble| trouble.to_string());
        Failure::Undelivered { records: open as u64, time_max: self.delivery_timeout, last }
    }
}

impl Batches {
    pub(super) fn acknowledged_count(&self) -> u64 {
        self.0.lock().acknowledged_count
    }
}

impl Interceptor for Batches {
    fn on_result(&self, batch: &Sent<'_>) {
        let mut ended = self.0.lock();
        if batch.result.is_ok() {
            ended.acknowledged_count += 1;
        } else {
            ended.failed_lines.entry(batch.partition.partition.0).or_insert(batch.record_count);
        }
    }
}
