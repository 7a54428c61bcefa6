//! Work that waits for the disk, where it holds up nobody else: on threads of its own.
//!
//! In a simulation of whole services nothing may happen beside one thread; there it is a task, which begins after as long as a disk may take.

use std::time::Duration;

use thalweg_env::simulation;
use tokio::task::JoinHandle;

/// In a simulation, the longest that work waits for the disk.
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

/// Does it. A panic there is a panic here.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    spawn_blocking(work)
        .await
        .unwrap_or_else(|failed| std::panic::resume_unwind(failed.into_panic()))
}
