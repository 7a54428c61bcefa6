//! Logs failed heartbeats without flooding the log: a node retries ten times a second for as long as no controller is active.

use std::fmt::Display;
use std::time::Duration;

use thalweg_metadata_core::NodeRole;
use tokio::time::Instant;

const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Logs the first failure, a reminder at intervals, and the recovery.
#[derive(Debug)]
pub struct HeartbeatLog {
    role: NodeRole,
    /// Since the last success.
    failures: u64,
    warned_at: Option<Instant>,
}

impl HeartbeatLog {
    pub fn new(role: NodeRole) -> Self {
        Self { role, failures: 0, warned_at: None }
    }

    pub fn failed(&mut self, error: &dyn Display) {
        self.failures += 1;
        if self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            let Self { role, failures, .. } = *self;
            tracing::warn!(%role, failures, %error, "heartbeat to the controller failed");
        }
    }

    pub fn timed_out(&mut self, timeout: Duration) {
        self.failed(&format_args!("no response within {timeout:?}"));
    }

    pub fn succeeded(&mut self) {
        if self.warned_at.take().is_some() {
            let failures = std::mem::take(&mut self.failures);
            tracing::info!(role = %self.role, failures, "heartbeats to the controller resumed");
        }
    }
}
