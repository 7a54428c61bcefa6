//! The gateway's metrics.

pub(crate) mod group_lag;
mod memory;
mod mirrors;

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::RwLock;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use thalweg_rpc::{CallObserver, UNKNOWN_METHOD};
use thalweg_telemetry::{Handles as _, Registry};
use tonic::Code;

use crate::rights::is_guarded_method;
use group_lag::LagMetrics;
use memory::MemoryMetrics;
use mirrors::MirrorMetrics;

const HEALTH_METHODS: [&str; 2] = ["/grpc.health.v1.Health/Check", "/grpc.health.v1.Health/Watch"];

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Ended {
    method: String,
    code: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Method {
    method: String,
}

/// Handles of the gateway's metrics.
#[derive(Debug)]
pub struct Metrics {
    calls_in_flight: Gauge,
    calls: Family<Ended, Counter>,
    call_seconds: Family<Method, Histogram>,
    /// The handles for each method's successful calls, by path. A look-up in the families allocates its labels.
    successes: RwLock<BTreeMap<String, (Counter, Histogram)>>,
    pub(crate) produced_records: Counter,
    pub(crate) produced_bytes: Counter,
    pub(crate) fetched_bytes: Counter,
    pub(crate) searched_bytes: Counter,
    pub(crate) lag: LagMetrics,
    pub(crate) memory: MemoryMetrics,
    pub(crate) mirrors: MirrorMetrics,
}

impl Metrics {
    /// Makes the handles and names them in `registry`.
    pub fn register(registry: &Registry) -> Self {
        registry.register(|registry| {
            let mirrors = MirrorMetrics::register(registry);
            let registry = registry.sub_registry_with_prefix("gateway");
            // From half a millisecond to 16 seconds, each bucket twice the one before.
            let buckets: fn() -> Histogram =
                || Histogram::new(exponential_buckets(0.0005, 2.0, 16));
            Self {
                calls_in_flight: registry
                    .add("calls_in_flight", "gRPC calls and streams being served"),
                calls: registry
                    .add("calls", "gRPC calls and streams that ended, by method and gRPC code"),
                call_seconds: registry.add_as(
                    "call_duration_seconds",
                    "Duration of a gRPC call or stream, by method",
                    Family::new_with_constructor(buckets),
                ),
                produced_records: registry.add("produced_records", "Records sent to brokers"),
                produced_bytes: registry.add("produced_bytes", "Batches sent to brokers"),
                fetched_bytes: registry
                    .add("fetched_bytes", "Batches received from brokers for consumers"),
                searched_bytes: registry
                    .add("searched_bytes", "Batches received from brokers for searches"),
                successes: RwLock::default(),
                lag: LagMetrics::register(registry),
                memory: registry.add_collector(),
                mirrors,
            }
        })
    }
}

impl CallObserver for Metrics {
    fn started(&self) {
        self.calls_in_flight.inc();
    }

    fn finished(&self, path: &str, code: Code, elapsed: Duration) {
        self.calls_in_flight.dec();
        let count = |(calls, seconds): &(Counter, Histogram)| {
            calls.inc();
            seconds.observe(elapsed.as_secs_f64());
        };
        if code == Code::Ok && self.successes.read().get(path).map(count).is_some() {
            return;
        }
        // A series is never removed, and a client that has not authenticated can send any path.
        let exists = code == Code::Ok || is_guarded_method(path) || HEALTH_METHODS.contains(&path);
        let path = if exists { path } else { UNKNOWN_METHOD };
        let method = path.strip_prefix('/').unwrap_or(path).to_owned();
        let calls = self
            .calls
            .get_or_create_owned(&Ended { method: method.clone(), code: code_name(code) });
        let handles = (calls, self.call_seconds.get_or_create_owned(&Method { method }));
        count(&handles);
        if code == Code::Ok {
            self.successes.write().insert(path.to_owned(), handles);
        }
    }
}

/// As the gRPC specification spells them.
fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_calls_of_invented_methods_share_one_series() {
        let metrics = Metrics::register(&Registry::new());
        let produce = "/thalweg.producer.v1.Producer/Produce";
        for path in [produce, "/wp-login.php", "/thalweg.producer.v1.Producer/Invented"] {
            metrics.finished(path, Code::Unauthenticated, Duration::ZERO);
        }

        let count = |method: &str| {
            let ended = Ended { method: method.to_owned(), code: "UNAUTHENTICATED" };
            metrics.calls.get_or_create(&ended).get()
        };
        assert_eq!([count(&produce[1..]), count(UNKNOWN_METHOD)], [1, 2]);
    }
}
