//! Metrics of the backlog cache. The log dir counts, and they are copied from it with each heartbeat.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use thalweg_storage::CacheFigures;

#[derive(Debug, Clone, Default)]
pub(crate) struct CacheMetrics {
    bytes: Gauge,
    hit_bytes: Counter,
    miss_bytes: Counter,
}

impl CacheMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Page cache with records, including what the kernel has taken back unnoticed";
        registry.register_with_unit("backlog_cache", help, Unit::Bytes, self.bytes.clone());
        let registry = registry.sub_registry_with_prefix("backlog_cache");
        // A released metric stays.
        let help = "Always 0, because a response holds a copy of its records";
        registry.register_with_unit("held", help, Unit::Bytes, Gauge::<i64>::default());
        let help = "Records that readers got from pages that were written or read before";
        registry.register_with_unit("hit", help, Unit::Bytes, self.hit_bytes.clone());
        let help = "Records that readers got from other pages of segment files";
        registry.register_with_unit("miss", help, Unit::Bytes, self.miss_bytes.clone());
    }

    pub(crate) fn set(&self, figures: CacheFigures) {
        self.bytes.set(figures.bytes.cast_signed());
        self.hit_bytes.inc_by(figures.hit_bytes.saturating_sub(self.hit_bytes.get()));
        self.miss_bytes.inc_by(figures.miss_bytes.saturating_sub(self.miss_bytes.get()));
    }
}
