//! The metrics of a process, by name.

use std::fmt;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry;

use crate::process::Process;

/// First word of every metric of ours. The process's own metrics carry the names every Prometheus dashboard knows (`process_...`).
const PREFIX: &str = "thalweg";

/// Holds every metric handle for `/metrics`. Registration takes a lock; counting never comes here.
#[derive(Debug)]
pub struct Registry {
    inner: Mutex<registry::Registry>,
}

impl Registry {
    /// A registry with the process's own metrics in it.
    pub fn new() -> Self {
        let mut inner = registry::Registry::default();
        inner.register_collector(Box::new(Process::starting_now()));
        Self { inner: Mutex::new(inner) }
    }

    /// Lets a service make its handles and name them; every name gets the prefix `thalweg_`.
    pub fn register<T>(&self, register: impl FnOnce(&mut registry::Registry) -> T) -> T {
        register(self.inner.lock().sub_registry_with_prefix(PREFIX))
    }

    /// Registers metrics that are computed on each scrape: the name, help text and value of each. The names must not vary, and `ask` must
    /// not block.
    pub fn register_asked<const N: usize>(
        &self,
        ask: impl Fn() -> [(&'static str, &'static str, i64); N] + Send + Sync + 'static,
    ) {
        self.register(|registry| registry.register_collector(Box::new(Asked(ask))));
    }

    /// All metrics in the OpenMetrics text format, as Prometheus reads it.
    ///
    /// # Errors
    /// A metric that cannot be written.
    pub fn encode(&self) -> Result<String, fmt::Error> {
        let mut body = String::new();
        text::encode(&mut body, &self.inner.lock())?;
        Ok(body)
    }
}

impl Default for Registry {
    fn default() -> Self {
        Self::new()
    }
}

/// Gauges that nobody keeps.
struct Asked<F>(F);

impl<F> fmt::Debug for Asked<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Asked")
    }
}

impl<F, const N: usize> Collector for Asked<F>
where
    F: Fn() -> [(&'static str, &'static str, i64); N] + Send + Sync + 'static,
{
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        for (name, help, value) in (self.0)() {
            let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value).encode(metric)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_asked_for_is_asked_for_every_time() {
        let registry = Registry::new();
        let asked = std::sync::atomic::AtomicI64::new(0);
        registry.register_asked(move || {
            let times = asked.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            [("times_asked", "How often.", times), ("two", "Always two.", 2)]
        });
        for times in 0..3 {
            let text = registry.encode().unwrap();
            assert!(text.contains("# TYPE thalweg_times_asked gauge\n"), "{text}");
            assert!(text.contains(&format!("\nthalweg_times_asked {times}\n")), "{text}");
            assert!(text.contains("\nthalweg_two 2\n"), "{text}");
        }
    }
}
