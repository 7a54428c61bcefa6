//! The first phase of a gateway's stop: streams that wait for acknowledgements send no more records, and finish what they have sent.
//!
//! All other calls are still served meanwhile, because a worker may need them to finish.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

/// How long streams may take for their last commits, after the wait for acknowledgements.
pub(crate) const LAST_COMMIT_WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
struct Terms {
    /// The end of the wait for acknowledgements.
    until: Instant,
    has_successor: bool,
}

/// Tells the streams when to drain, and knows when all have ended.
#[derive(Debug, Default)]
pub(crate) struct Drain(watch::Sender<Option<Terms>>);

/// One stream's part in the drain, which waits until this is dropped.
#[derive(Debug)]
pub(crate) struct Draining(watch::Receiver<Option<Terms>>);

impl Drain {
    /// `None` for a stream that comes after the drain has begun.
    pub(crate) fn enter(&self) -> Option<Draining> {
        let draining = Draining(self.0.subscribe());
        (!draining.has_begun()).then_some(draining)
    }

    /// Returns when all streams have ended, or their time is over. `has_successor`: another gateway is live.
    ///
    /// `announce` shows the stop to clients. It runs after the streams have been told, so a client that sees it and then acknowledges its
    /// work gets no more.
    pub(crate) async fn run(
        &self,
        wait_max: Duration,
        has_successor: bool,
        announce: impl Future<Output = ()>,
    ) {
        let until = Instant::now() + wait_max;
        self.0.send_replace(Some(Terms { until, has_successor }));
        announce.await;
        if timeout_at(until + LAST_COMMIT_WAIT_MAX, self.0.closed()).await.is_err() {
            let streams = self.0.receiver_count();
            tracing::warn!(streams, "streams did not finish in time, so records may be repeated");
        }
    }
}

impl Draining {
    pub(crate) fn has_begun(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Whether the gateway stops, and the client can go on at another one.
    pub(crate) fn has_successor(&self) -> bool {
        self.0.borrow().is_some_and(|terms| terms.has_successor)
    }

    pub(crate) async fn begun(&self) {
        // The sender outlives the streams.
        let _ = self.0.clone().wait_for(Option::is_some).await;
    }

    /// Resolves when acknowledgements are no longer waited for.
    pub(crate) async fn overdue(&self) {
        self.begun().await;
        let until = self.0.borrow().map_or_else(Instant::now, |terms| terms.until);
        sleep_until(until).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn streams_know_of_the_stop_before_any_client_can_see_it() {
        let drain = Drain::default();
        let (stream, mut seen) = (drain.enter().unwrap(), None);
        let announce = async {
            seen = Some((stream.has_begun(), stream.has_successor(), drain.enter().is_some()));
            drop(stream);
        };
        drain.run(Duration::ZERO, true, announce).await;
        assert_eq!(seen, Some((true, true, false)));
    }
}
