//! Runs work that blocks on the disk on separate threads, so that it does not stall the runtime.
//!
//! A simulation of whole services must stay on one thread. There the work runs as a task, after a delay that stands for the disk.

use std::time::Duration;

use thalweg_env::simulation;
use tokio::task::{JoinError, JoinHandle};

/// The longest simulated disk delay.
const SIMULATED_MS_MAX: u64 = 4;

/// Starts work that may block.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    if !simulation::is_on() {
        return tokio::task::spawn_blocking(work);
    }
    let wait = Duration::from_millis(simulation::entropy() % (SIMULATED_MS_MAX + 1));
    tokio::spawn(async move {
        tokio::time::sleep(wait).await;
        work()
    })
}

/// Runs work that may block, and waits for it. A panic propagates to the caller.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await.map_err(JoinError::try_into_panic) {
        Ok(done) => done,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and will drop the caller too.
        Err(Err(_cancelled)) => std::future::pending().await,
    }
}
