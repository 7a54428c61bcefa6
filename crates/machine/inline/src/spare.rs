//! Keeps one thread of a runtime's blocking pool alive.
//!
//! If the system cannot start a thread, tokio queues the work for the pool's other threads. But with none, it panics.

use std::time::Duration;

/// Well within the ten seconds after which tokio ends an idle thread.
const TOUCH_INTERVAL: Duration = Duration::from_secs(4);

/// Spawn it on the runtime. Each touch also starts a thread for work that was queued during a shortage.
pub async fn keep_spare_thread() -> ! {
    loop {
        drop(tokio::task::spawn_blocking(|| {}));
        tokio::time::sleep(TOUCH_INTERVAL).await;
    }
}
