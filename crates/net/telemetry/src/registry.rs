//! The metrics of a process, by name.

use std::fmt;
use std::sync::{Once, OnceLock};

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, text};
use prometheus_client::registry;
use thalweg_types::Caller;

use crate::naming::Scrape as _;
use crate::process::Process;

/// First word of every metric of ours. The process's own metrics carry the names every Prometheus dashboard knows (`process_...`).
const PREFIX: &str = "thalweg";

/// The labels whose values are names that ACLs protect. A metric must not put such a name under any other label.
const PROTECTED_LABELS: [&str; 4] = ["{topic=\"", ",topic=\"", "{group=\"", ",group=\""];

/// Holds every metric handle for `/metrics`. Registration takes a lock; counting never comes here.
#[derive(Debug)]
pub struct Registry {
    inner: Mutex<registry::Registry>,
    guard: OnceLock<Guard>,
}

#[derive(derive_more::Debug)]
#[debug("Guard")]
struct Guard {
    may_see_names: Box<dyn Fn(&Caller) -> bool + Send + Sync>,
    logged: Once,
}

impl Registry {
    /// A registry with the process's own metrics in it.
    pub fn new() -> Self {
        let mut inner = registry::Registry::default();
        inner.register_collector(Box::new(Process::starting_now()));
        Self { inner: Mutex::new(inner), guard: OnceLock::new() }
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

    /// From now on, only some scrapers get the series that name a topic or a group. Only the first call has an effect.
    pub fn guard_names(&self, may_see_names: impl Fn(&Caller) -> bool + Send + Sync + 'static) {
        let guard = Guard { may_see_names: Box::new(may_see_names), logged: Once::new() };
        self.guard.get_or_init(|| guard);
    }

    /// What `caller` may see of [`Self::encode`].
    pub(crate) fn encode_for(&self, caller: &Caller) -> Result<String, fmt::Error> {
        let all = self.encode()?;
        let Some(guard) = self.guard.get().filter(|guard| !(guard.may_see_names)(caller)) else {
            return Ok(all);
        };
        // Line breaks and quotes in a label's value are escaped, so no name can pass for something else.
        let is_public = |line: &&str| !PROTECTED_LABELS.iter().any(|label| line.contains(*label));
        let public: String = all.split_inclusive('\n').filter(is_public).collect();
        if public.len() < all.len() {
            guard.logged.call_once(|| {
                tracing::warn!(
                    "a scraper gets no metrics of topics and groups; set operations.protocol to \
                     SASL_SSL, and give it a user with Describe on the cluster"
                );
            });
        }
        Ok(public)
    }
}

impl Default for Registry {
    fn default() -> Self {
        Self::new()
    }
}

/// Gauges that nobody keeps.
#[derive(derive_more::Debug)]
#[debug("Asked")]
struct Asked<F>(F);

impl<F, const N: usize> Collector for Asked<F>
where
    F: Fn() -> [(&'static str, &'static str, i64); N] + Send + Sync + 'static,
{
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        (self.0)().into_iter().try_for_each(|(name, help, value)| encoder.gauge(name, help, value))
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::family::Family;
    use prometheus_client::metrics::gauge::Gauge;

    use super::*;

    #[test]
    fn a_scraper_that_may_see_no_names_gets_all_other_series() {
        let registry = Registry::new();
        let lag = Family::<Vec<(&str, &str)>, Gauge>::default();
        lag.get_or_create(&vec![("group", "secret\nsecret\"")]).set(1);
        lag.get_or_create(&vec![("state", "idle"), ("topic", "secret")]).set(2);
        lag.get_or_create(&vec![("state", "busy")]).set(3);
        registry.register(|registry| registry.register("lag", "Lag", lag));
        registry.guard_names(|caller| caller.peer.is_none());
        let scrape = |peer| registry.encode_for(&Caller::anonymous("http", peer)).unwrap();

        let (whole, public) = (scrape(None), scrape("127.0.0.1:1".parse().ok()));

        assert_eq!(whole.matches("secret").count(), 3, "{whole}");
        assert!(!public.contains("secret") && public.ends_with("# EOF\n"), "{public}");
        assert!(public.contains("\nthalweg_lag{state=\"busy\"} 3\n"), "{public}");
    }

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
