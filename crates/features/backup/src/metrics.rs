//! The metrics of backups and garbage collection, read at each scrape.

use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::{Counter, Gauge};

use crate::Backups;

/// A broker without a bucket reports zeros, and no recovery point.
#[derive(Debug, Clone, Default)]
pub struct Metrics(Arc<Mutex<Weak<Backups>>>);

impl Metrics {
    pub fn observe(&self, backups: &Arc<Backups>) {
        *self.0.lock() = Arc::downgrade(backups);
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let backups = self.0.lock().upgrade();
        let count = |of: fn(&Backups) -> u64| backups.as_deref().map_or(0, of);
        let age_ms = backups.as_deref().and_then(Backups::recovery_point_age_ms);
        let gauges = [
            (
                "recovery_point_age_seconds",
                "Time since the newest complete backup began",
                age_ms.map(|ms| ms as f64 / 1e3),
            ),
            (
                "missing_objects",
                "Objects that the topics need, and that are missing or damaged",
                Some(count(|it| it.found.lock().broken_count as u64) as f64),
            ),
            (
                "holds",
                "Deletion holds that stop garbage collection in this cluster",
                Some(count(|it| it.found.lock().hold_count as u64) as f64),
            ),
        ];
        for (name, help, value) in gauges {
            let mut gauge = encoder.encode_descriptor(name, help, None, Gauge)?;
            value.map_or(Ok(()), |value| gauge.encode_gauge(&value))?;
        }
        let deleted = count(|it| it.garbage_bytes.load(Ordering::Relaxed));
        encoder
            .encode_descriptor(
                "swept_bytes",
                "Bytes that garbage collection has deleted",
                None,
                Counter,
            )?
            .encode_counter::<NoLabelSet, _, u64>(&deleted, None)
    }
}
