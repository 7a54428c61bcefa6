//! The timing that all clients of a cluster run share.

use std::time::Duration;

use tokio::time::sleep;

/// How long faults go on, and clients with them.
pub(crate) const WORK_TIME: Duration = Duration::from_secs(16);

/// How long a client may then wait to be served again.
pub(crate) const LAST_TIME_MAX: Duration = Duration::from_secs(90);

/// The simulation's time, which is the same on all hosts.
pub(crate) fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// Whether the faults have ended.
pub(crate) fn is_over() -> bool {
    now() >= WORK_TIME
}

pub(crate) async fn pause_between(low_ms: u64, high_ms: u64) {
    let drawn = thalweg_env::simulation::entropy() % (high_ms - low_ms);
    sleep(Duration::from_millis(low_ms + drawn)).await;
}
