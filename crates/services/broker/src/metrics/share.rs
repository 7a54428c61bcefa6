//! Metrics of share groups, read from the broker's share-partitions at each scrape.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use thalweg_share::Totals;

type ReadTotals = Box<dyn Fn() -> Option<Totals> + Send>;

/// Exports nothing until it observes a broker.
#[derive(Clone, Default)]
pub(crate) struct ShareMetrics(Arc<Mutex<Option<ReadTotals>>>);

impl ShareMetrics {
    /// The registry outlives the broker, so `totals` must not keep the broker's logs open.
    pub(crate) fn observe(&self, totals: impl Fn() -> Option<Totals> + Send + 'static) {
        *self.0.lock() = Some(Box::new(totals));
    }
}

impl fmt::Debug for ShareMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareMetrics").finish_non_exhaustive()
    }
}

impl Collector for ShareMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(totals) = self.0.lock().as_ref().and_then(|read| read()) else { return Ok(()) };
        let Totals {
            outcomes,
            stores,
            store_time,
            share_partitions,
            acquired,
            delayed,
            dead_lettering,
            stuck_share_partitions,
        } = totals;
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
        let counters = [
            (
                "dead_letters",
                "Records that were given up and have a dead letter",
                outcomes.dead_letters as f64,
            ),
            (
                "given_up_records",
                "Records that were given up by a group without a dead-letter topic",
                outcomes.given_up as f64,
            ),
            (
                "deleted_records",
                "Records that were deleted from the log before their share group had finished them",
                outcomes.deleted as f64,
            ),
            ("stores", "Calls that stored share-partitions at a coordinator", stores as f64),
            ("store_seconds", "Time of those calls", store_time.as_secs_f64()),
        ];
        for (name, help, value) in counters {
            encoder
                .encode_descriptor(name, help, None, Counter)?
                .encode_counter::<NoLabelSet, _, u64>(&value, None)?;
        }
        let gauges = [
            ("windows", "Share-partitions that this broker has loaded", share_partitions),
            ("held_records", "Records that members have acquired", acquired),
            ("delayed_records", "Records that wait for their delivery time", delayed),
            ("dying_records", "Records that wait for their dead letter", dead_lettering),
            (
                "stuck_windows",
                "Share-partitions whose dead letters cannot be written",
                stuck_share_partitions,
            ),
        ];
        for (name, help, value) in gauges {
            encoder.encode_descriptor(name, help, None, Gauge)?.encode_gauge(&(value as i64))?;
        }
        Ok(())
    }
}
