//! When a fetch stops waiting for records, because its answer holds up the next on the same connection.
//!
//! A Fetch does so when its client asks for a coordinator. If that response takes longer than librdkafka's retry backoff, a retried commit
//! makes the client drop the coordinator it was just given, again and again, until its session expires.
//!
//! A ShareFetch does so for any request, because acknowledgements must not wait while their locks run. It also does when the client has
//! ended its side, because a record granted then would use up a delivery.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

/// Shared by a connection and its requests. It wakes nobody: the connection polls its requests after it has read one.
#[derive(Debug, Clone, Default)]
pub struct Hurry(Arc<Flags>);

#[derive(Debug, Default)]
struct Flags {
    fetch: AtomicBool,
    share_fetch: AtomicBool,
}

impl Hurry {
    pub(crate) fn set(&self, is_hurried: bool) {
        self.0.fetch.store(is_hurried, Ordering::Relaxed);
    }

    pub(crate) fn set_share(&self, is_hurried: bool) {
        self.0.share_fetch.store(is_hurried, Ordering::Relaxed);
    }

    /// The result of `waiting`, or `None` if the client cannot wait for it. The caller then answers with what is there.
    pub fn interrupt<T>(
        &self,
        waiting: impl Future<Output = T>,
    ) -> impl Future<Output = Option<T>> {
        unless(&self.0.fetch, waiting)
    }

    /// The same for a ShareFetch.
    pub fn interrupt_share<T>(
        &self,
        waiting: impl Future<Output = T>,
    ) -> impl Future<Output = Option<T>> {
        unless(&self.0.share_fetch, waiting)
    }
}

async fn unless<T>(is_hurried: &AtomicBool, waiting: impl Future<Output = T>) -> Option<T> {
    let mut waiting = pin!(waiting);
    poll_fn(|context| match waiting.as_mut().poll(context) {
        Poll::Pending if is_hurried.load(Ordering::Relaxed) => Poll::Ready(None),
        polled => polled.map(Some),
    })
    .await
}
