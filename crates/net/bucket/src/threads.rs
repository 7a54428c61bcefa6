//! The bucket's own threads, which start at its first call.
//!
//! Signing and encrypting an object takes tens of milliseconds, and a directory may block for ever. Neither may delay a request.

use std::io;
use std::num::NonZero;
use std::sync::OnceLock;

use rustix::process::setpriority_process;
use tokio::runtime::{Builder, Runtime};
use tokio::task::AbortHandle;

use crate::error::Failure;

/// For a directory's files and for looking up names. This many are lost if a network file system hangs.
const BLOCKING_THREADS_MAX: usize = 16;

/// O1: on a busy machine, producers come first. Beside one busy thread, the bucket still gets about a tenth of a core.
const NICE: i32 = 10;

/// Only Linux applies a priority to one thread; other systems would slow the whole process.
fn lower_priority() {
    if cfg!(target_os = "linux") {
        // It fails only if the process has a lower priority already.
        let _ = setpriority_process(None, NICE);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Threads(OnceLock<Runtime>);

struct AbortOnDrop(AbortHandle);

impl Threads {
    /// Dropping the future ends the work, and frees the bytes that it holds.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Result<T, Failure> {
        let task = self.runtime()?.spawn(work);
        let _abort = AbortOnDrop(task.abort_handle());
        task.await.map_err(io::Error::from)?
    }

    fn runtime(&self) -> io::Result<&Runtime> {
        if let Some(runtime) = self.0.get() {
            return Ok(runtime);
        }
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let runtime = Builder::new_multi_thread()
            .thread_name("bucket")
            .worker_threads(cores.clamp(2, 4))
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .on_thread_start(lower_priority)
            .enable_all()
            .build()?;
        if let Err(second) = self.0.set(runtime) {
            second.shutdown_background();
        }
        self.runtime()
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // A plain drop waits for the threads, and panics inside another runtime.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn threads_start_at_the_first_call_and_drop_the_work_that_nobody_awaits() {
        let threads = Threads::default();
        assert!(threads.0.get().is_none());
        let name = threads.run(async { Ok(std::thread::current().name().map(str::to_owned)) });
        assert_eq!(name.await.unwrap().as_deref(), Some("bucket"));

        let (held, freed) = tokio::sync::oneshot::channel::<()>();
        let endless = threads.run::<()>(async move {
            let _held = held;
            std::future::pending().await
        });
        assert!(endless.now_or_never().is_none());
        freed.await.unwrap_err();
    }
}
