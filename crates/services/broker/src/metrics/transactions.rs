//! Metrics of transactions. Those of open transactions are read from the partitions at each scrape.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use thalweg_env::Clock;
use thalweg_rpc::Error;
use thalweg_telemetry::{Handles as _, Scrape as _};
use thalweg_types::{ErrorCode, TransactionResult};

use super::{Code, CodeLabel};
use crate::hosting::Hosted;
use crate::partition::LineBudget;

#[derive(Debug, Clone)]
pub(crate) struct TransactionMetrics {
    verifications: Counter,
    failed_verifications: Family<CodeLabel, Counter>,
    verification_seconds: Histogram,
    markers: Family<[(&'static str, &'static str); 1], Counter>,
    open: OpenTransactions,
}

/// Exports nothing until it observes a broker. Clones observe the same one.
#[derive(Debug, Clone, Default)]
struct OpenTransactions(Arc<Mutex<Option<Observed>>>);

#[derive(Debug, Clone)]
struct Observed {
    /// The registry outlives the broker, and must not keep its logs open.
    hosted: Weak<Hosted>,
    lines: LineBudget,
    clock: Arc<dyn Clock>,
}

impl TransactionMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        // 128 us to 8 s: from a coordinator in the process to the longest wait for one.
        let seconds = Histogram::new(exponential_buckets(128e-6, 2.0, 17));
        let metrics = Self {
            verifications: registry.add(
                "verifications",
                "Questions to coordinators whether a partition belongs to a transaction",
            ),
            failed_verifications: registry.add(
                "failed_verifications",
                "Such questions that were refused or not answered, by error code",
            ),
            verification_seconds: registry.add_as(
                "verification_seconds",
                "Time that a transaction's first batch for a partition waits for the coordinator",
                seconds,
            ),
            markers: registry
                .add("markers", "Transaction markers appended as the leader, by result"),
            open: registry.add_collector(),
        };
        // A family without a series is not exported, and a rate needs the zero before the first event.
        metrics.failures(ErrorCode::CoordinatorNotAvailable);
        metrics.markers(TransactionResult::Abort);
        metrics.markers(TransactionResult::Commit);
        metrics
    }

    pub(crate) fn observe(&self, hosted: &Arc<Hosted>, lines: LineBudget, clock: Arc<dyn Clock>) {
        *self.open.0.lock() = Some(Observed { hosted: Arc::downgrade(hosted), lines, clock });
    }

    pub(crate) fn verified(&self, failure: Option<&Error>, after: Duration) {
        self.verifications.inc();
        self.verification_seconds.observe(after.as_secs_f64());
        if let Some(error) = failure {
            self.failures(error.code).inc();
        }
    }

    pub(crate) fn marked(&self, result: TransactionResult) {
        self.markers(result).inc();
    }

    fn failures(&self, code: ErrorCode) -> Counter {
        self.failed_verifications.get_or_create(&CodeLabel { code: Code(code) }).clone()
    }

    fn markers(&self, result: TransactionResult) -> Counter {
        let result = match result {
            TransactionResult::Abort => "abort",
            TransactionResult::Commit => "commit",
        };
        self.markers.get_or_create(&[("result", result)]).clone()
    }
}

impl Collector for OpenTransactions {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(Observed { hosted, lines, clock }) = self.0.lock().clone() else { return Ok(()) };
        let Some(hosted) = hosted.upgrade() else { return Ok(()) };
        let led: Vec<_> = hosted.all().iter().filter_map(|it| it.unstable()).collect();
        let oldest = led.iter().filter_map(|it| it.oldest_opened_at).min();
        let age_ms = oldest.map_or(0, |opened_at| clock.now().ms_since(opened_at).max(0));
        let help = "Open transactions, counted once in each partition led by this broker";
        encoder.gauge(
            "open_transactions",
            help,
            led.iter().map(|it| it.open_count).sum::<usize>() as f64,
        )?;
        let help =
            "Age of the oldest open transaction in a partition led by this broker; 0 without any";
        encoder.gauge("oldest_open_transaction_seconds", help, age_ms as f64 / 1_000.0)?;
        let help = "Most records between the last stable offset and the high watermark of a partition led by this broker";
        let lag_records = led.iter().map(|it| it.lag_records).max().unwrap_or(0);
        encoder.gauge("last_stable_lag_records_max", help, lag_records as f64)?;
        let help = "Batches that wait for a transaction coordinator";
        encoder.gauge("unverified_batches", help, lines.batch_count() as f64)
    }
}
