//! The typed configs of one broker, those that are not defaults of topics.

use thalweg_types::NodeId;

use super::StaticConfigs;
use super::describe::Resolver;
use super::topic::Values;
use crate::image::Image;

/// Kafka's name of the selector that goes by racks.
pub(super) const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
/// Kafka's name of the selector that knows the leader only.
pub(super) const LEADER_ONLY: &str = "org.apache.kafka.common.replica.LeaderSelector";

/// A broker's current effective configs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerConfig {
    /// `replica.selector.class`: readers are sent to an in-sync replica in their rack (KIP-392).
    pub reads_by_rack: bool,
    /// `leader.replication.throttled.rate`, or a rebalance's lower throttle: bytes a second that this broker pushes to replicas that are being added.
    pub leader_catch_up_rate: u64,
    /// `follower.replication.throttled.rate`: bytes a second that replicas here take in while they are being added.
    pub follower_catch_up_rate: u64,
    /// `thalweg.trace.slow.ms`; `None` while the trace is off.
    pub trace_slow_ms: Option<u64>,
    /// `remote.log.manager.copy.max.bytes.per.second`.
    pub upload_rate: u64,
    /// `remote.log.manager.fetch.max.bytes.per.second`.
    pub download_rate: u64,
    /// `remote.fetch.max.wait.ms`.
    pub remote_fetch_wait_ms: u64,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
}

/// The configs of a broker's cleaner and scrubber.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct MaintenanceConfig {
    /// `log.cleaner.threads`, or 0 without `log.cleaner.enable`.
    pub cleaner_threads: usize,
    /// `log.cleaner.backoff.ms`.
    pub cleaner_backoff_ms: u64,
    /// `log.cleaner.dedupe.buffer.size`.
    pub cleaner_map_bytes: usize,
    /// `log.cleaner.io.buffer.load.factor`.
    pub cleaner_load_factor: f64,
    /// `log.cleaner.io.buffer.size`.
    pub cleaner_io_bytes: usize,
    /// `log.cleaner.io.max.bytes.per.second`.
    pub cleaner_bytes_per_second: u64,
    /// `thalweg.scrub.interval.ms`.
    pub scrub_interval_ms: i64,
    /// `thalweg.scrub.bytes.per.second`.
    pub scrub_bytes_per_second: u64,
}

impl MaintenanceConfig {
    pub fn resolve(image: &Image, broker: NodeId, settings: &StaticConfigs) -> Self {
        let values = Values(Resolver { image, topic: None, broker: Some(broker), settings });
        let count = |name| values.number(name).unsigned_abs();
        let size = |name| usize::try_from(count(name)).unwrap_or(usize::MAX);
        let fraction = |name| values.text(name).parse::<f64>().unwrap_or(0.0);
        let is_enabled = values.text("log.cleaner.enable") == "true";
        let rate = fraction("log.cleaner.io.max.bytes.per.second");
        Self {
            cleaner_threads: if is_enabled { size("log.cleaner.threads") } else { 0 },
            cleaner_backoff_ms: count("log.cleaner.backoff.ms"),
            cleaner_map_bytes: size("log.cleaner.dedupe.buffer.size"),
            cleaner_load_factor: fraction("log.cleaner.io.buffer.load.factor"),
            cleaner_io_bytes: size("log.cleaner.io.buffer.size"),
            cleaner_bytes_per_second: if rate > 0.0 { rate as u64 } else { u64::MAX },
            scrub_interval_ms: values.number("thalweg.scrub.interval.ms"),
            scrub_bytes_per_second: count("thalweg.scrub.bytes.per.second"),
        }
    }
}

impl BrokerConfig {
    pub fn resolve(image: &Image, broker: NodeId, settings: &StaticConfigs) -> Self {
        let resolver = Resolver { image, topic: None, broker: Some(broker), settings };
        let values = Values(resolver);
        let rate = |name| u64::try_from(values.number(name)).unwrap_or(0);
        let requested = image.rebalance().and_then(|it| it.limits.throttle);
        Self {
            reads_by_rack: values.text("replica.selector.class") == RACK_AWARE,
            leader_catch_up_rate: rate("leader.replication.throttled.rate")
                .min(requested.unwrap_or(u64::MAX)),
            follower_catch_up_rate: rate("follower.replication.throttled.rate"),
            trace_slow_ms: u64::try_from(values.number("thalweg.trace.slow.ms")).ok(),
            upload_rate: rate("remote.log.manager.copy.max.bytes.per.second"),
            download_rate: rate("remote.log.manager.fetch.max.bytes.per.second"),
            remote_fetch_wait_ms: rate("remote.fetch.max.wait.ms"),
            producer_id_expiration_ms: values.number("producer.id.expiration.ms"),
        }
    }
}

impl Default for BrokerConfig {
    fn default() -> Self {
        Self::resolve(&Image::default(), NodeId::NONE, &StaticConfigs::default())
    }
}
