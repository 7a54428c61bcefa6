//! Logs failed heartbeats without flooding the log: a node retries ten times a second for as long as no controller is active.

use std::fmt::Display;
use std::time::Duration;

use thalweg_metadata_core::NodeRole;
use tokio::time::Instant;

const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// A heartbeat may fail while a stopping controller hands over to another. The next ones succeed within this time.
const HAND_OVER_TIME_MAX: Duration = Duration::from_secs(2);

/// Logs failures that last, a reminder at intervals, and the recovery.
#[derive(Debug)]
pub struct HeartbeatLog {
    role: NodeRole,
    /// Since the last success.
    failures: u64,
    failing_since: Option<Instant>,
    warned_at: Option<Instant>,
}

impl HeartbeatLog {
    pub fn new(role: NodeRole) -> Self {
        Self { role, failures: 0, failing_since: None, warned_at: None }
    }

    pub fn failed(&mut self, error: &dyn Display) {
        self.failures += 1;
        let Self { role, failures, .. } = *self;
        if self.failing_since.get_or_insert_with(Instant::now).elapsed() < HAND_OVER_TIME_MAX {
            tracing::debug!(%role, failures, %error, "heartbeat to the controller is repeated");
        } else if self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(%role, failures, %error, "heartbeat to the controller failed");
        }
    }

    pub fn timed_out(&mut self, timeout: Duration) {
        self.failed(&format_args!("no response within {timeout:?}"));
    }

    pub fn succeeded(&mut self) {
        let failures = std::mem::take(&mut self.failures);
        self.failing_since = None;
        if self.warned_at.take().is_some() {
            tracing::info!(role = %self.role, failures, "heartbeats to the controller resumed");
        }
    }
}
