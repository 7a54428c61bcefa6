//! The coordinator's figures, read when somebody asks.

use std::fmt;
use std::sync::{Arc, Weak};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::coordinator::Coordinator;

/// Names what a coordinator has counted, as long as it lives.
pub struct Metrics(Weak<Coordinator>);

#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) partitions: usize,
    pub(crate) loading: usize,
    pub(crate) loads: u64,
    pub(crate) loads_failed: u64,
    pub(crate) loaded_ms: u64,
    pub(crate) loaded_records: u64,
    pub(crate) appends: u64,
    pub(crate) checks: u64,
    pub(crate) dropped: u64,
    pub(crate) groups: u64,
    pub(crate) members: u64,
    pub(crate) offsets: u64,
    pub(crate) rebalances: u64,
    pub(crate) records: u64,
}

impl Metrics {
    pub fn new(coordinator: &Arc<Coordinator>) -> Self {
        Self(Arc::downgrade(coordinator))
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Metrics").finish()
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(coordinator) = self.0.upgrade() else { return Ok(()) };
        let now = coordinator.snapshot();
        for (name, help, count) in [
            (
                "partitions",
                "Partitions of internal topics that this node coordinates",
                now.partitions as u64,
            ),
            (
                "partitions_loading",
                "Partitions that this coordinator is loading",
                now.loading as u64,
            ),
            ("groups", "Groups on this coordinator that have or had members", now.groups),
            ("members", "Group members on this coordinator", now.members),
            ("offsets", "Committed offsets on this coordinator", now.offsets),
            (
                "rebalances",
                "Rebalances in this coordinator's partitions since each was loaded",
                now.rebalances,
            ),
            (
                "records",
                "Records generated for this coordinator's partitions since each was loaded",
                now.records,
            ),
        ] {
            let gauge = ConstGauge::new(i64::try_from(count).unwrap_or(i64::MAX));
            let name = format!("coordinator_{name}");
            gauge.encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)?;
        }
        for (name, help, count) in [
            ("loads", "Partition loads started", now.loads),
            ("loads_failed", "Failures while loading a partition", now.loads_failed),
            ("load_milliseconds", "Time spent in completed partition loads", now.loaded_ms),
            ("loaded_records", "Records replayed by completed partition loads", now.loaded_records),
            ("appends", "Batches appended conditionally, including fencing batches", now.appends),
            ("checks", "Checks that this coordinator still owns a partition", now.checks),
            ("dropped", "Times a partition's uncommitted state was discarded", now.dropped),
        ] {
            let name = format!("coordinator_{name}");
            let counter = ConstCounter::new(count);
            counter.encode(encoder.encode_descriptor(&name, help, None, MetricType::Counter)?)?;
        }
        Ok(())
    }
}
