//! Reports authorization decisions to the metrics, the log and an observer such as the audit log.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, Hash};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use thalweg_env::Clock;
use thalweg_metadata_core::access::Verdict;
use thalweg_telemetry::Registry;
use thalweg_types::Caller;
use thalweg_types::access::Right;

use super::Refusal;

/// Within this time, equal refusals make one line in the log.
const WINDOW_NS: u64 = 10_000_000_000;

/// Clients must not be able to fill the log.
const LINES_PER_WINDOW_MAX: usize = 50;

/// Receives refusals, including those of dry-run mode, and allowed changes. It receives nothing while authorization is off.
pub trait Observer: Send + Sync {
    /// Runs on the thread of the request, so it must not block.
    fn decided(&self, decision: &Decision<'_>);
}

/// The decision on one permission that a client needed.
#[derive(Debug, Clone, Copy)]
pub struct Decision<'a> {
    pub caller: &'a Caller,
    pub right: Right<'a>,
    pub outcome: Outcome,
    pub verdict: &'a Verdict,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// Reported only for Create, Delete, Alter and AlterConfigs. The change itself may still fail.
    Allowed,
    /// Allowed only because authorization is in dry-run mode.
    Rehearsed,
    Refused,
}

pub(super) struct Report {
    clock: Arc<dyn Clock>,
    observer: OnceLock<Arc<dyn Observer>>,
    refused: Counter,
    rehearsed: Counter,
    turned_away: Counter,
    window: Mutex<Window>,
}

/// The lines that were logged lately.
#[derive(Default)]
struct Window {
    began_ns: u64,
    hashes: HashSet<u64>,
    /// Since the last line.
    suppressed: u64,
}

impl Report {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            observer: OnceLock::new(),
            refused: Counter::default(),
            rehearsed: Counter::default(),
            turned_away: Counter::default(),
            window: Mutex::default(),
        }
    }

    pub(super) fn register(&self, registry: &Registry) {
        let counters = [
            ("refused", "Operations refused for lack of a permission", &self.refused),
            ("rehearsed", "Operations allowed only because of dry-run mode", &self.rehearsed),
            (
                "turned_away",
                "Requests refused because a session has ended or no controller is reachable",
                &self.turned_away,
            ),
        ];
        registry.register(|registry| {
            let registry = registry.sub_registry_with_prefix("authorization");
            for (name, help, counter) in counters {
                registry.register(name, help, counter.clone());
            }
        });
    }

    pub(super) fn observe(&self, observer: Arc<dyn Observer>) {
        self.observer.get_or_init(|| observer);
    }

    pub(super) fn decided(&self, decision: &Decision<'_>) {
        if let Some(observer) = self.observer.get() {
            observer.decided(decision);
        }
        let Decision { caller, right, outcome, verdict } = *decision;
        let (counter, line) = match outcome {
            Outcome::Allowed => return,
            Outcome::Rehearsed => (&self.rehearsed, "request would be refused"),
            Outcome::Refused => (&self.refused, "request refused"),
        };
        counter.inc();
        if let Some(suppressed) = self.admit((&caller.identity.principal, right, outcome)) {
            log(line, caller, &Refusal::of(&caller.identity, right, verdict), suppressed);
        }
    }

    pub(super) fn turned_away(&self, caller: &Caller, refusal: &Refusal) {
        self.turned_away.inc();
        if let Some(suppressed) = self.admit(&refusal.message) {
            log("client turned away", caller, refusal, suppressed);
        }
    }

    fn admit(&self, line: impl Hash) -> Option<u64> {
        self.window.lock().admit(line, self.clock.monotonic_ns())
    }
}

impl Window {
    /// Whether the line may be logged; if so, how many were left out before it.
    fn admit(&mut self, line: impl Hash, now_ns: u64) -> Option<u64> {
        if now_ns.saturating_sub(self.began_ns) >= WINDOW_NS {
            self.began_ns = now_ns;
            self.hashes.clear();
        }
        let hash = self.hashes.hasher().hash_one(line);
        if self.hashes.len() < LINES_PER_WINDOW_MAX && self.hashes.insert(hash) {
            return Some(std::mem::take(&mut self.suppressed));
        }
        self.suppressed += 1;
        None
    }
}

fn log(line: &str, caller: &Caller, refusal: &Refusal, suppressed: u64) {
    let peer = caller.peer.map(tracing::field::display);
    tracing::warn!(peer, listener = &*caller.listener, suppressed, reason = %refusal, "{line}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_refusal_is_logged_once_and_does_not_hide_others() {
        let mut window = Window::default();
        assert_eq!((0..1_000).filter_map(|_| window.admit("same", 1)).count(), 1);
        assert_eq!(window.admit("other", 2), Some(999));
        assert_eq!(window.admit("same", WINDOW_NS), Some(0));
    }

    #[test]
    fn a_flood_of_different_refusals_is_cut() {
        let mut window = Window::default();
        let lines = (0..1_000).filter_map(|line| window.admit(line, 1));
        assert_eq!(lines.count(), LINES_PER_WINDOW_MAX);
    }
}
