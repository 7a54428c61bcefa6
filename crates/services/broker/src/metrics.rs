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
use prometheus_client::registry::{Registry, Unit};
use thalweg_metadata_core::Degradation;
use thalweg_storage::DiskSpace;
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
        let metrics = Self {
            batches_in: Counter::default(),
            records_in: Counter::default(),
            bytes_in: Counter::default(),
            bytes_out: Counter::default(),
            fetches: Counter::default(),
            // 64 us to 8 s: from one flush on a good disk to a producer's timeout.
            produce_seconds: Histogram::new(exponential_buckets(64e-6, 2.0, 18)),
            hosted: HostedMetrics::default(),
            out_of_sync_replicas: Gauge::default(),
            lingering_replicas: Gauge::default(),
            log_dir_failed: Gauge::default(),
            disk_full: Gauge::default(),
            degraded: Family::default(),
            damaged_places: Gauge::default(),
            repaired_ranges: Counter::default(),
            disk_available_bytes: Gauge::default(),
            disk_reserve_bytes: Gauge::default(),
            producers: Gauge::default(),
            producers_forgotten: Counter::default(),
            request_ids: Gauge::default(),
            request_ids_forgotten: Counter::default(),
            stray_replicas: Gauge::default(),
            stray_bytes: Gauge::default(),
            backlog_cache: CacheMetrics::default(),
            index_cache_bytes: Gauge::default(),
            tiered_storage: TieringMetrics::default(),
            maintenance: MaintenanceMetrics::default(),
            share: ShareMetrics::default(),
            backups: thalweg_backup::Metrics::default(),
            topics: TopicMetrics::default(),
            transactions: TransactionMetrics::new(),
            refused: Family::default(),
            unacknowledged: Counter::default(),
            recompressed_batches: Counter::default(),
            recompressed_bytes: Counter::default(),
        };
        registry
            .sub_registry_with_prefix("share")
            .register_collector(Box::new(metrics.share.clone()));
        registry
            .sub_registry_with_prefix("archive")
            .register_collector(Box::new(metrics.tiered_storage.clone()));
        registry
            .sub_registry_with_prefix("backup")
            .register_collector(Box::new(metrics.backups.clone()));
        let registry = registry.sub_registry_with_prefix("broker");
        registry.register("batches_in", "Record batches appended", metrics.batches_in.clone());
        registry.register("records_in", "Records appended", metrics.records_in.clone());
        registry.register_with_unit(
            "in",
            "Bytes of record batches appended, as sent by producers",
            Unit::Bytes,
            metrics.bytes_in.clone(),
        );
        registry.register_with_unit(
            "out",
            "Bytes of record batches returned to consumers",
            Unit::Bytes,
            metrics.bytes_out.clone(),
        );
        registry.register(
            "producers",
            "Producers that the replicas remember",
            metrics.producers.clone(),
        );
        registry.register(
            "producers_forgotten",
            "Producers forgotten early for lack of memory",
            metrics.producers_forgotten.clone(),
        );
        registry.register(
            "request_ids",
            "Request ids that the replicas remember",
            metrics.request_ids.clone(),
        );
        registry.register(
            "request_ids_forgotten",
            "Request ids forgotten within their grace for lack of memory",
            metrics.request_ids_forgotten.clone(),
        );
        registry.register("fetches", "Fetch requests served", metrics.fetches.clone());
        registry.register_with_unit(
            "produce",
            "Time from a batch's append to its acknowledgement",
            Unit::Seconds,
            metrics.produce_seconds.clone(),
        );
        registry.register_collector(Box::new(metrics.hosted.clone()));
        registry.register(
            "out_of_sync_replicas",
            "Out-of-sync replicas of the partitions led by this broker",
            metrics.out_of_sync_replicas.clone(),
        );
        registry.register(
            "lingering_replicas",
            "Replicas of the partitions led by this broker that have been out of sync for more \
             than 15 seconds although their broker is live; the reason is logged",
            metrics.lingering_replicas.clone(),
        );
        registry.register(
            "log_dir_failed",
            "1 if a write or flush has failed; no more writes are acknowledged",
            metrics.log_dir_failed.clone(),
        );
        registry.register(
            "degraded",
            "1 for the cause for which the controller has relieved this broker of its partitions",
            metrics.degraded.clone(),
        );
        registry.register(
            "damaged_places",
            "Damaged positions in segments, found by reads or the scrubber and not served",
            metrics.damaged_places.clone(),
        );
        registry.register(
            "repaired_ranges",
            "Damaged ranges of segments that were repaired",
            metrics.repaired_ranges.clone(),
        );
        registry.register(
            "disk_full",
            "1 while free disk space is below the reserve; records and new topics are rejected",
            metrics.disk_full.clone(),
        );
        registry.register_with_unit(
            "disk_available",
            "Free space on the log directory's file system",
            Unit::Bytes,
            metrics.disk_available_bytes.clone(),
        );
        registry.register_with_unit(
            "disk_reserve",
            "Space kept in reserve on the log directory's file system",
            Unit::Bytes,
            metrics.disk_reserve_bytes.clone(),
        );
        registry.register(
            "stray_replicas",
            "Logs that were moved aside and are still on the disk",
            metrics.stray_replicas.clone(),
        );
        registry.register_with_unit(
            "stray",
            "Size of the logs that were moved aside",
            Unit::Bytes,
            metrics.stray_bytes.clone(),
        );
        metrics.backlog_cache.register(registry);
        registry.register_with_unit(
            "index_cache",
            "Offset indexes that readers have loaded",
            Unit::Bytes,
            metrics.index_cache_bytes.clone(),
        );
        registry.register(
            "refused_batches",
            "Batches rejected without being appended, by error code",
            metrics.refused.clone(),
        );
        registry.register(
            "unacknowledged_batches",
            "Batches appended but not acknowledged in time",
            metrics.unacknowledged.clone(),
        );
        registry.register(
            "recompressed_batches",
            "Batches recompressed because the topic's compression.type differs from the producer's",
            metrics.recompressed_batches.clone(),
        );
        registry.register_with_unit(
            "recompressed",
            "Uncompressed bytes of recompressed batches",
            Unit::Bytes,
            metrics.recompressed_bytes.clone(),
        );
        registry.register_collector(Box::new(metrics.maintenance.clone()));
        registry.register_collector(Box::new(metrics.topics.clone()));
        metrics.transactions.register(registry);
        metrics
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
