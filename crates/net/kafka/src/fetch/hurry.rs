//! A fetch stops waiting for records when its client asks for a coordinator on the same connection.
//!
//! That answer cannot pass the fetch. If it takes longer than librdkafka's pause before a retry, a commit that is being retried makes the
//! client drop the coordinator it was just given, again and again, until its session is over.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

/// Shared by a connection and its requests. It wakes nobody: the connection polls its requests after it has read one.
#[derive(Debug, Clone, Default)]
pub struct Hurry(Arc<AtomicBool>);

impl Hurry {
    pub(crate) fn set(&self, is_hurried: bool) {
        self.0.store(is_hurried, Ordering::Relaxed);
    }

    /// The result of `waiting`, or `None` if the client cannot wait for it. The caller then answers with what is there.
    pub async fn interrupt<T>(&self, waiting: impl Future<Output = T>) -> Option<T> {
        let mut waiting = pin!(waiting);
        poll_fn(|context| match waiting.as_mut().poll(context) {
            Poll::Pending if self.0.load(Ordering::Relaxed) => Poll::Ready(None),
            polled => polled.map(Some),
        })
        .await
    }
}
