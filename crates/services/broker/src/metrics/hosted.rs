//! The numbers of hosted and led partitions. Counting locks every partition, so it is done at a scrape and not at each metadata change.

use std::fmt;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_telemetry::Scrape as _;

use crate::hosting::{Hosted, HostedCount};

/// Exports zeros until it observes a broker's partitions. Clones observe the same ones.
#[derive(Debug, Clone, Default)]
pub(crate) struct HostedMetrics(Arc<Mutex<Weak<Hosted>>>);

impl HostedMetrics {
    pub(crate) fn observe(&self, hosted: &Arc<Hosted>) {
        *self.0.lock() = Arc::downgrade(hosted);
    }
}

impl Collector for HostedMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let hosted = self.0.lock().upgrade();
        let HostedCount { partitions, leaders } = hosted.map(|it| it.count()).unwrap_or_default();
        encoder.gauge("partitions", "Partition replicas hosted", partitions)?;
        encoder.gauge("leaders", "Partitions led by this broker", leaders)
    }
}
