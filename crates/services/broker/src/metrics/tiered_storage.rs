//! Metrics of the remote logs of this broker's partitions. A broker without any exports none.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_env::{Clock, SystemClock};
use thalweg_telemetry::Scrape as _;
use thalweg_types::{Timestamp, TopicIdPartition};

use super::stall::{Stall, Stalls};

#[derive(Debug, Clone, Default)]
pub(crate) struct TieringMetrics(Arc<Mutex<HashMap<TopicIdPartition, Standing>>>);

#[derive(Debug, Default)]
struct Standing {
    /// Only a leader has it.
    waiting: Option<Waiting>,
    stall: Option<Stall>,
}

/// What a leader has not uploaded yet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Waiting {
    pub(crate) bytes: u64,
    pub(crate) since: Option<Timestamp>,
    pub(crate) remote_bytes: u64,
}

impl TieringMetrics {
    pub(crate) fn note_waiting(&self, id: TopicIdPartition, waiting: Option<Waiting>) {
        self.0.lock().entry(id).or_default().waiting = waiting;
    }

    pub(crate) fn note_stall(&self, id: TopicIdPartition, stall: Option<Stall>) {
        self.0.lock().entry(id).or_default().stall = stall;
    }

    pub(crate) fn stalls(&self) -> Option<Stalls> {
        let partitions = self.0.lock();
        let stalls = || partitions.values().filter_map(|it| it.stall.as_ref());
        let oldest = stalls().min_by_key(|it| it.since)?.clone();
        let waiting_bytes = partitions.values().filter_map(|it| Some(it.waiting?.bytes)).sum();
        Some(Stalls { oldest, count: stalls().count(), waiting_bytes })
    }

    pub(crate) fn forget(&self, id: TopicIdPartition) {
        self.0.lock().remove(&id);
    }
}

impl Collector for TieringMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let partitions = self.0.lock();
        if partitions.is_empty() {
            return Ok(());
        }
        let led = || partitions.values().filter_map(|it| it.waiting);
        let oldest = led().filter_map(|it| it.since).min();
        let waited_ms = oldest.map_or(0, |since| SystemClock::new().now().ms_since(since).max(0));
        let failing = partitions.values().filter(|it| it.stall.is_some()).count();
        let help = "Bytes in the remote logs of the partitions led here";
        encoder.gauge("bytes", help, led().map(|it| it.remote_bytes).sum::<u64>())?;
        let help = "Estimated bytes that wait for their upload";
        encoder.gauge("waiting_bytes", help, led().map(|it| it.bytes).sum::<u64>())?;
        let help = "Longest time that a partition's records have waited since its last upload";
        encoder.gauge("waiting_seconds", help, waited_ms / 1000)?;
        let help = "Replicas whose last tiering step failed; the cause is logged";
        encoder.gauge("failing_partitions", help, failing)
    }
}
