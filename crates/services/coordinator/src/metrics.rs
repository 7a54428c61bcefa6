//! The coordinator's metrics, read at each scrape.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::coordinator::Coordinator;

/// Reports a coordinator's metrics for as long as the coordinator exists.
#[derive(derive_more::Debug)]
#[debug("Metrics")]
pub struct Metrics(Weak<Coordinator>);

/// A name without its prefix, a description, and the value.
type Figure = (&'static str, &'static str, u64);

impl Metrics {
    pub fn new(coordinator: &Arc<Coordinator>) -> Self {
        Self(Arc::downgrade(coordinator))
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(coordinator) = self.0.upgrade() else { return Ok(()) };
        for (name, help, count) in gauges(&coordinator) {
            let gauge = ConstGauge::new(i64::try_from(count).unwrap_or(i64::MAX));
            let name = format!("coordinator_{name}");
            gauge.encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)?;
        }
        for (name, help, count) in counters(&coordinator) {
            let name = format!("coordinator_{name}");
            let counter = ConstCounter::new(count);
            counter.encode(encoder.encode_descriptor(&name, help, None, MetricType::Counter)?)?;
        }
        Ok(())
    }
}

fn gauges(coordinator: &Coordinator) -> Vec<Figure> {
    let Coordinator { groups, transactions, clock, .. } = coordinator;
    let starts = transactions.each(|it| &it.oldest_started_at).into_iter().filter(|at| *at > 0);
    let now = u64::try_from(clock.now().0).unwrap_or(0);
    vec![
        (
            "partitions",
            "Partitions of internal topics that this node coordinates",
            (groups.count() + transactions.count()) as u64,
        ),
        (
            "partitions_loading",
            "Partitions that this coordinator is loading",
            (groups.loading_count() + transactions.loading_count()) as u64,
        ),
        (
            "groups",
            "Groups on this coordinator that have or had members",
            groups.sum(|it| &it.groups),
        ),
        ("members", "Group members on this coordinator", groups.sum(|it| &it.members)),
        ("offsets", "Committed offsets on this coordinator", groups.sum(|it| &it.offsets)),
        (
            "rebalances",
            "Rebalances in this coordinator's partitions since each was loaded",
            groups.sum(|it| &it.rebalances),
        ),
        (
            "records",
            "Records generated for this coordinator's groups since each partition was loaded",
            groups.sum(|it| &it.records),
        ),
        (
            "transactional_ids",
            "Transactional ids on this coordinator",
            transactions.sum(|it| &it.ids),
        ),
        (
            "transactions_open",
            "Transactions that are not decided yet",
            transactions.sum(|it| &it.ongoing),
        ),
        (
            "transactions_ending",
            "Transactions that are decided and wait for their markers",
            transactions.sum(|it| &it.ending),
        ),
        (
            "markers_pending",
            "Markers that are not committed yet",
            transactions.sum(|it| &it.markers),
        ),
        (
            "transaction_calls_waiting",
            "Calls that wait for the previous transaction's markers or for a producer id",
            transactions.sum(|it| &it.waiting_calls),
        ),
        (
            "oldest_transaction_seconds",
            "Age of the oldest transaction that is open or ending",
            starts.min().map_or(0, |at| now.saturating_sub(at) / 1_000),
        ),
    ]
}

fn counters(coordinator: &Coordinator) -> impl Iterator<Item = Figure> {
    let (counts, totals) = (coordinator.groups.counts(), &coordinator.totals);
    let read =
        |(name, help, count): (_, _, &AtomicU64)| (name, help, count.load(Ordering::Relaxed));
    [
        ("loads", "Partition loads started", &counts.loads),
        ("loads_failed", "Failures while loading a partition", &counts.loads_failed),
        ("load_milliseconds", "Time spent in completed partition loads", &counts.loaded_ms),
        ("loaded_records", "Records replayed by completed partition loads", &counts.loaded_records),
        ("appends", "Batches appended conditionally, including fencing batches", &counts.appends),
        ("checks", "Checks that this coordinator still owns a partition", &counts.checks),
        ("dropped", "Times a partition's uncommitted state was discarded", &counts.dropped),
        ("transactions_committed", "Decisions to commit a transaction", &totals.commits),
        (
            "transactions_aborted",
            "Decisions to abort a transaction, for any reason",
            &totals.aborts,
        ),
        ("transactions_timed_out", "Transactions aborted at their timeout", &totals.timeouts),
        ("marker_failures", "Failed attempts to write a marker", &totals.failed_markers),
        ("transactional_ids_expired", "Transactional ids that expired", &totals.expired_ids),
        (
            "transactional_ids_evicted",
            "Idle transactional ids removed to make room for new ones",
            &totals.replaced_ids,
        ),
    ]
    .map(read)
    .into_iter()
}
