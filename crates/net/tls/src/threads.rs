//! Threads for clients' handshakes.
//!
//! A handshake computes for up to a few milliseconds, by the kind of key, and any unauthenticated client can start one. On a thread that
//! serves connections, it would delay all of them.

use std::io;

use rustix::process::setpriority_process;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// Connected clients come first. Beside one busy thread, handshakes still get about a tenth of a core.
const NICE: i32 = 10;

/// Only Linux applies a priority to one thread; other systems would slow the whole process.
fn lower_priority() {
    if cfg!(target_os = "linux") {
        // It fails only if the process has a lower priority already.
        let _ = setpriority_process(None, NICE);
    }
}

/// Dropping it cancels the handshakes that run on it.
#[derive(Debug)]
pub struct HandshakeThreads(Option<Runtime>);

impl HandshakeThreads {
    /// One for every two cores, so that a flood of handshakes leaves the others free.
    pub fn start() -> io::Result<Self> {
        let count =
            std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1));
        let runtime = Builder::new_multi_thread()
            .worker_threads(count)
            .thread_name("tls-handshake")
            .on_thread_start(lower_priority)
            .build()?;
        Ok(Self(Some(runtime)))
    }

    /// Dropping the future cancels the handshake.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        handshake: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let mut task = JoinSet::new();
        task.spawn_on(handshake, self.0.as_ref().expect("only a drop takes it").handle());
        task.join_next().await.expect("there is a task")?
    }
}

impl Drop for HandshakeThreads {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which an asynchronous caller must not.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
