//! Figures of the calls to a bucket, by operation.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Put,
    /// Of a whole object or a range.
    Get,
    Exists,
    Delete,
    /// One for each thousand names.
    List,
}

type Labels = [(&'static str, &'static str); 1];

#[derive(Debug, Clone)]
pub(crate) struct Metrics {
    requests: Family<Labels, Counter>,
    errors: Family<Labels, Counter>,
    bytes: Family<Labels, Counter>,
    seconds: Family<Labels, Histogram, fn() -> Histogram>,
}

impl Operation {
    const ALL: [Self; 5] = [Self::Put, Self::Get, Self::Exists, Self::Delete, Self::List];

    fn labels(self) -> Labels {
        let name = match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::Exists => "exists",
            Self::Delete => "delete",
            Self::List => "list",
        };
        [("operation", name)]
    }
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let metrics = Self {
            requests: Family::default(),
            errors: Family::default(),
            bytes: Family::default(),
            seconds: Family::new_with_constructor(|| {
                Histogram::new(exponential_buckets(0.004, 4.0, 8))
            }),
        };
        // A rate sees the first error only if the series was there before it.
        for labels in Operation::ALL.map(Operation::labels) {
            for family in [&metrics.requests, &metrics.errors, &metrics.bytes] {
                family.get_or_create(&labels).inc_by(0);
            }
            drop(metrics.seconds.get_or_create(&labels));
        }
        metrics
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        let Self { requests, errors, bytes, seconds } = self.clone();
        registry.register("bucket_requests", "Calls to the bucket", requests);
        registry.register("bucket_errors", "Calls to the bucket that failed", errors);
        registry.register("bucket_bytes", "Bytes written to the bucket or read from it", bytes);
        registry.register("bucket_request_seconds", "How long calls to the bucket took", seconds);
    }

    pub(crate) fn began(&self, operation: Operation) {
        self.requests.get_or_create(&operation.labels()).inc();
    }

    /// `bytes` is `None` if the call failed.
    pub(crate) fn ended(&self, operation: Operation, took: Duration, bytes: Option<u64>) {
        let labels = operation.labels();
        self.seconds.get_or_create(&labels).observe(took.as_secs_f64());
        match bytes {
            Some(bytes) => self.bytes.get_or_create(&labels).inc_by(bytes),
            None => self.errors.get_or_create(&labels).inc(),
        };
    }

    pub(crate) fn requests(&self, operation: Operation) -> u64 {
        self.requests.get_or_create(&operation.labels()).get()
    }
}
