//! Metrics of the backlog cache. The log dir counts, and they are copied from it with each heartbeat.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use thalweg_storage::CacheFigures;
use thalweg_telemetry::Handles as _;

#[derive(Debug, Clone)]
pub(crate) struct CacheMetrics {
    bytes: Gauge,
    hit_bytes: Counter,
    miss_bytes: Counter,
}

impl CacheMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let help = "Page cache with records, including what the kernel has taken back unnoticed";
        let bytes = registry.add("backlog_cache_bytes", help);
        let registry = registry.sub_registry_with_prefix("backlog_cache");
        // A released metric stays.
        registry
            .add::<Gauge>("held_bytes", "Always 0, because a response holds a copy of its records");
        let help = "Records that readers got from pages that were written or read before";
        let hit_bytes = registry.add("hit_bytes", help);
        let help = "Records that readers got from other pages of segment files";
        Self { bytes, hit_bytes, miss_bytes: registry.add("miss_bytes", help) }
    }

    pub(crate) fn set(&self, figures: CacheFigures) {
        self.bytes.set(figures.bytes.cast_signed());
        self.hit_bytes.inc_by(figures.hit_bytes.saturating_sub(self.hit_bytes.get()));
        self.miss_bytes.inc_by(figures.miss_bytes.saturating_sub(self.miss_bytes.get()));
    }
}
