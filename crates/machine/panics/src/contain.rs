//! Work whose panic is only its own failure.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::Poll;

/// The work has panicked. Only the log has the panic's message, because it can quote other clients' data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("internal error: this is a bug in Thalweg, and the node's log has the details")]
pub struct Panicked;

/// Turns a panic of `work` into an error. The caller must discard what `work` may have left half changed.
pub fn contain<T>(work: impl FnOnce() -> T) -> Result<T, Panicked> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|_| Panicked)
}

/// Like [`contain`], for a future.
pub fn contained<F: Future + Unpin>(
    mut work: F,
) -> impl Future<Output = Result<F::Output, Panicked>> {
    poll_fn(move |context| match contain(|| Pin::new(&mut work).poll(context)) {
        Ok(poll) => poll.map(Ok),
        Err(panicked) => Poll::Ready(Err(panicked)),
    })
}

impl std::error::Error for Panicked {}
