//! Metrics of share groups, read from the broker's share-partitions at each scrape.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::Counter;
use thalweg_share::Totals;
use thalweg_telemetry::Scrape as _;

type ReadTotals = Box<dyn Fn() -> Option<Totals> + Send>;

/// Exports nothing until it observes a broker.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("ShareMetrics")]
pub(crate) struct ShareMetrics(Arc<Mutex<Option<ReadTotals>>>);

impl ShareMetrics {
    /// The registry outlives the broker, so `totals` must not keep the broker's logs open.
    pub(crate) fn observe(&self, totals: impl Fn() -> Option<Totals> + Send + 'static) {
        *self.0.lock() = Some(Box::new(totals));
    }
}

impl Collector for ShareMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(totals) = self.0.lock().as_ref().and_then(|read| read()) else { return Ok(()) };
        let outcomes = totals.outcomes;
        let mut deliveries = encoder.encode_descriptor(
            "deliveries",
            "Deliveries of share groups that have ended, by result",
            None,
            Counter,
        )?;
        for (result, count) in [
            ("accepted", outcomes.accepted),
            ("released", outcomes.released),
            ("rejected", outcomes.rejected),
            ("expired", outcomes.expired),
        ] {
            deliveries
                .encode_family(&[("result", result)])?
                .encode_counter::<NoLabelSet, _, u64>(&count, None)?;
        }
        let help = "Records that were given up and have a dead letter";
        encoder.counter("dead_letters", help, outcomes.dead_letters as f64)?;
        let help = "Records that were given up by a group without a dead-letter topic";
        encoder.counter("given_up_records", help, outcomes.given_up as f64)?;
        let help =
            "Records that were deleted from the log before their share group had finished them";
        encoder.counter("deleted_records", help, outcomes.deleted as f64)?;
        let help = "Calls that stored share-partitions at a coordinator";
        encoder.counter("stores", help, totals.stores as f64)?;
        encoder.counter("store_seconds", "Time of those calls", totals.store_time.as_secs_f64())?;
        let help = "Share-partitions that this broker has loaded";
        encoder.gauge("windows", help, totals.share_partitions)?;
        encoder.gauge("held_records", "Records that members have acquired", totals.acquired)?;
        let help = "Records that wait for their delivery time";
        encoder.gauge("delayed_records", help, totals.delayed)?;
        let help = "Records that wait for their dead letter";
        encoder.gauge("dying_records", help, totals.dead_lettering)?;
        let help = "Share-partitions whose dead letters cannot be written";
        encoder.gauge("stuck_windows", help, totals.stuck_share_partitions)
    }
}
