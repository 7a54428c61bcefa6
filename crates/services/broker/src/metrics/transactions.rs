//! Metrics of transactions. Those of open transactions are read from the partitions at each scrape.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use thalweg_env::Clock;
use thalweg_rpc::Error;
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
    pub(super) fn new() -> Self {
        let metrics = Self {
            verifications: Counter::default(),
            failed_verifications: Family::default(),
            // 128 us to 8 s: from a coordinator in the process to the longest wait for one.
            verification_seconds: Histogram::new(exponential_buckets(128e-6, 2.0, 17)),
            markers: Family::default(),
            open: OpenTransactions::default(),
        };
        // A family without a series is not exported, and a rate needs the zero before the first event.
        metrics.failures(ErrorCode::CoordinatorNotAvailable);
        metrics.markers(TransactionResult::Abort);
        metrics.markers(TransactionResult::Commit);
        metrics
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "verifications",
            "Questions to coordinators whether a partition belongs to a transaction",
            self.verifications.clone(),
        );
        registry.register(
            "failed_verifications",
            "Such questions that were refused or not answered, by error code",
            self.failed_verifications.clone(),
        );
        registry.register_with_unit(
            "verification",
            "Time that a transaction's first batch for a partition waits for the coordinator",
            Unit::Seconds,
            self.verification_seconds.clone(),
        );
        registry.register(
            "markers",
            "Transaction markers appended as the leader, by result",
            self.markers.clone(),
        );
        registry.register_collector(Box::new(self.open.clone()));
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
        let figures = [
            (
                "open_transactions",
                "Open transactions, counted once in each partition led by this broker",
                led.iter().map(|it| it.open_count).sum::<usize>() as f64,
            ),
            (
                "oldest_open_transaction_seconds",
                "Age of the oldest open transaction in a partition led by this broker; 0 without any",
                age_ms as f64 / 1_000.0,
            ),
            (
                "last_stable_lag_records_max",
                "Most records between the last stable offset and the high watermark of a partition \
                 led by this broker",
                led.iter().map(|it| it.lag_records).max().unwrap_or(0) as f64,
            ),
            (
                "unverified_batches",
                "Batches that wait for a transaction coordinator",
                lines.batch_count() as f64,
            ),
        ];
        for (name, help, value) in figures {
            encoder.encode_descriptor(name, help, None, Gauge)?.encode_gauge(&value)?;
        }
        Ok(())
    }
}
