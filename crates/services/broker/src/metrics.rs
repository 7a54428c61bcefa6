//! The broker's metrics. Every handle is resolved once, here, so the hot path only adds to atomics.

mod backlog_cache;
mod hosted;
mod maintenance;
mod share;
pub(crate) mod stall;
mod tiered_storage;
mod transactions;

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use thalweg_metadata_core::Degradation;
use thalweg_storage::DiskSpace;
use thalweg_telemetry::Handles as _;
use thalweg_types::ErrorCode;

use crate::error::AppendError;
use crate::partition::{Partition, Pending};
use crate::topic_metrics::TopicMetrics;
use backlog_cache::CacheMetrics;
use hosted::HostedMetrics;
use maintenance::MaintenanceMetrics;
use share::ShareMetrics;
pub(crate) use tiered_storage::{TieringMetrics, Waiting};
use transactions::TransactionMetrics;

/// Cheap to clone: all clones count into the same cells.
#[derive(Debug, Clone)]
pub struct Metrics {
    batches_in: Counter,
    records_in: Counter,
    bytes_in: Counter,
    pub(crate) bytes_out: Counter,
    pub(crate) fetches: Counter,
    pub(crate) produce_seconds: Histogram,
    pub(crate) hosted: HostedMetrics,
    pub(crate) out_of_sync_replicas: Gauge,
    pub(crate) lingering_replicas: Gauge,
    pub(crate) log_dir_failed: Gauge,
    pub(crate) disk_full: Gauge,
    pub(crate) damaged_places: Gauge,
    pub(crate) repaired_ranges: Counter,
    pub(crate) disk_available_bytes: Gauge,
    pub(crate) disk_reserve_bytes: Gauge,
    pub(crate) producers: Gauge,
    pub(crate) producers_forgotten: Counter,
    pub(crate) request_ids: Gauge,
    pub(crate) request_ids_forgotten: Counter,
    pub(crate) stray_replicas: Gauge,
    pub(crate) stray_bytes: Gauge,
    pub(crate) backlog_cache: CacheMetrics,
    pub(crate) index_cache_bytes: Gauge,
    pub(crate) tiered_storage: TieringMetrics,
    pub(crate) maintenance: MaintenanceMetrics,
    pub(crate) share: ShareMetrics,
    pub(crate) backups: thalweg_backup::Metrics,
    pub(crate) topics: TopicMetrics,
    pub(crate) transactions: TransactionMetrics,
    degraded: Family<[(&'static str, &'static str); 1], Gauge>,
    refused: Family<CodeLabel, Counter>,
    unacknowledged: Counter,
    recompressed_batches: Counter,
    recompressed_bytes: Counter,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CodeLabel {
    code: Code,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Code(ErrorCode);

impl Metrics {
    /// Creates the metrics and adds them to `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let share = registry.sub_registry_with_prefix("share").add_collector();
        let tiered_storage = registry.sub_registry_with_prefix("archive").add_collector();
        let backups = registry.sub_registry_with_prefix("backup").add_collector();
        let registry = registry.sub_registry_with_prefix("broker");
        // 64 us to 8 s: from one flush on a good disk to a producer's timeout.
        let produce_seconds = Histogram::new(exponential_buckets(64e-6, 2.0, 18));
        Self {
            batches_in: registry.add("batches_in", "Record batches appended"),
            records_in: registry.add("records_in", "Records appended"),
            bytes_in: registry
                .add("in_bytes", "Bytes of record batches appended, as sent by producers"),
            bytes_out: registry.add("out_bytes", "Bytes of record batches returned to consumers"),
            producers: registry.add("producers", "Producers that the replicas remember"),
            producers_forgotten: registry
                .add("producers_forgotten", "Producers forgotten early for lack of memory"),
            request_ids: registry.add("request_ids", "Request ids that the replicas remember"),
            request_ids_forgotten: registry.add(
                "request_ids_forgotten",
                "Request ids forgotten within their grace for lack of memory",
            ),
            fetches: registry.add("fetches", "Fetch requests served"),
            produce_seconds: registry.add_as(
                "produce_seconds",
                "Time from a batch's append to its acknowledgement",
                produce_seconds,
            ),
            out_of_sync_replicas: registry.add(
                "out_of_sync_replicas",
                "Out-of-sync replicas of the partitions led by this broker",
            ),
            lingering_replicas: registry.add(
                "lingering_replicas",
                "Replicas of the partitions led by this broker that have been out of sync for \
                 more than 15 seconds although their broker is live; the reason is logged",
            ),
            log_dir_failed: registry.add(
                "log_dir_failed",
                "1 if a write or flush has failed; no more writes are acknowledged",
            ),
            degraded: registry.add(
                "degraded",
                "1 for the cause for which the controller has relieved this broker of its \
                 partitions",
            ),
            damaged_places: registry.add(
                "damaged_places",
                "Damaged positions in segments, found by reads or the scrubber and not served",
            ),
            repaired_ranges: registry
                .add("repaired_ranges", "Damaged ranges of segments that were repaired"),
            disk_full: registry.add(
                "disk_full",
                "1 while free disk space is below the reserve; records and new topics are \
                 rejected",
            ),
            disk_available_bytes: registry
                .add("disk_available_bytes", "Free space on the log directory's file system"),
            disk_reserve_bytes: registry.add(
                "disk_reserve_bytes",
                "Space kept in reserve on the log directory's file system",
            ),
            stray_replicas: registry
                .add("stray_replicas", "Logs that were moved aside and are still on the disk"),
            stray_bytes: registry.add("stray_bytes", "Size of the logs that were moved aside"),
            index_cache_bytes: registry
                .add("index_cache_bytes", "Offset indexes that readers have loaded"),
            refused: registry
                .add("refused_batches", "Batches rejected without being appended, by error code"),
            unacknowledged: registry
                .add("unacknowledged_batches", "Batches appended but not acknowledged in time"),
            recompressed_batches: registry.add(
                "recompressed_batches",
                "Batches recompressed because the topic's compression.type differs from the \
                 producer's",
            ),
            recompressed_bytes: registry
                .add("recompressed_bytes", "Uncompressed bytes of recompressed batches"),
            hosted: registry.add_collector(),
            maintenance: registry.add_collector(),
            topics: registry.add_collector(),
            backlog_cache: CacheMetrics::register(registry),
            transactions: TransactionMetrics::register(registry),
            share,
            tiered_storage,
            backups,
        }
    }

    /// Counts a batch of `bytes`, as its producer sent it, that was appended or refused.
    pub(crate) fn count_append(
        &self,
        partition: &Partition,
        result: Result<&Pending, &AppendError>,
        bytes: usize,
    ) {
        match result.map(|pending| &pending.appended) {
            Ok(appended) if appended.duplicate => {}
            Ok(appended) => {
                self.batches_in.inc();
                self.bytes_in.inc_by(bytes as u64);
                let records = appended.last_offset.records_since(appended.base_offset) + 1;
                let records = u64::try_from(records).unwrap_or(0);
                self.records_in.inc_by(records);
                partition.count_in(bytes as u64, records);
            }
            Err(error) => self.refused(error.code()),
        }
    }

    pub(crate) fn recompressed(&self, uncompressed_bytes: usize) {
        self.recompressed_batches.inc();
        self.recompressed_bytes.inc_by(uncompressed_bytes as u64);
    }

    /// Updates the disk gauges from the last measurement.
    pub(crate) fn disk(&self, space: DiskSpace) {
        let bytes = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        self.disk_full.set(i64::from(space.is_low));
        self.disk_available_bytes.set(bytes(space.available_bytes));
        self.disk_reserve_bytes.set(bytes(space.reserve_bytes));
    }

    pub(crate) fn degraded(&self, current: Option<Degradation>) {
        for cause in Degradation::ALL {
            let gauge = self.degraded.get_or_create(&[("cause", cause.name())]);
            gauge.set(i64::from(current == Some(cause)));
        }
    }

    fn refused(&self, code: ErrorCode) {
        self.refused.get_or_create(&CodeLabel { code: Code(code) }).inc();
    }

    pub(crate) fn unacknowledged(&self) {
        self.unacknowledged.inc();
    }
}

impl EncodeLabelValue for Code {
    fn encode(
        &self,
        encoder: &mut prometheus_client::encoding::LabelValueEncoder<'_>,
    ) -> Result<(), std::fmt::Error> {
        self.0.name().encode(encoder)
    }
}
