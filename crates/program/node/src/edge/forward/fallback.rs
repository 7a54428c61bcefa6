//! Closes the connections to fallback gateways once an own gateway is ready again.
//!
//! Clients keep a connection for days, so their bytes would otherwise go on crossing zones. The connections are closed at an even rate,
//! oldest first, so that the gateway that has just returned does not get all their handshakes and logins at once.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::sleep;

/// The longest time between two steps. Each step first checks that an own gateway is still ready.
const STEP_TIME_MAX: Duration = Duration::from_secs(1);
const STEPS_MIN: u32 = 10;

/// The first steps close nothing, so that a gateway that fails right after each start disconnects nobody.
const TRIAL_STEPS: usize = 3;

/// The connections of one listener that lead to fallback gateways.
#[derive(Debug, Default)]
pub(super) struct Fallbacks {
    open: Mutex<Open>,
    added: Notify,
}

#[derive(Debug, Default)]
struct Open {
    added_count: u64,
    /// In order of age. Dropping a sender closes its connection.
    closers: BTreeMap<u64, oneshot::Sender<()>>,
}

/// Forgets a connection that ends by itself.
struct Entry<'a> {
    fallbacks: &'a Fallbacks,
    number: u64,
}

impl Fallbacks {
    /// Adds the caller's connection, and returns when it is to be closed.
    pub(super) async fn turn_to_close(&self) {
        let (closer, closed) = oneshot::channel();
        let _entry = self.add(closer);
        let _ = closed.await;
    }

    /// Closes the connections within `drain_time` whenever `is_own_ready` holds. It asks only while there are any, and never returns.
    pub(super) async fn drain<F: Future<Output = bool>>(
        &self,
        drain_time: Duration,
        is_own_ready: impl Fn() -> F,
    ) {
        let step_time = (drain_time / STEPS_MIN).min(STEP_TIME_MAX);
        let steps = drain_time.div_duration_f64(step_time).round() as usize;
        loop {
            while self.count() == 0 {
                self.added.notified().await;
            }
            let total = self.count();
            for step in 1..=TRIAL_STEPS + steps {
                sleep(step_time).await;
                if self.count() == 0 || !is_own_ready().await {
                    break;
                }
                let due_by =
                    |step: usize| (total * step.saturating_sub(TRIAL_STEPS)).div_ceil(steps);
                self.close_oldest(due_by(step) - due_by(step - 1));
            }
        }
    }

    fn add(&self, closer: oneshot::Sender<()>) -> Entry<'_> {
        let mut open = self.open.lock();
        open.added_count += 1;
        let number = open.added_count;
        open.closers.insert(number, closer);
        self.added.notify_one();
        Entry { fallbacks: self, number }
    }

    fn count(&self) -> usize {
        self.open.lock().closers.len()
    }

    fn close_oldest(&self, count: usize) {
        let mut open = self.open.lock();
        for _ in 0..count {
            open.closers.pop_first();
        }
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        self.fallbacks.open.lock().closers.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::ready;

    use futures_util::FutureExt as _;
    use futures_util::future::join_all;

    use super::*;

    /// How many of 20 connections are open at each check, until all are closed.
    async fn open_at_each_check(is_ready_at: fn(usize) -> bool) -> Vec<usize> {
        let (fallbacks, counts) = (Fallbacks::default(), RefCell::new(Vec::new()));
        let is_own_ready = || {
            counts.borrow_mut().push(fallbacks.count());
            ready(is_ready_at(counts.borrow().len()))
        };
        tokio::select! {
            _ = join_all((0..20).map(|_| fallbacks.turn_to_close())) => {}
            () = fallbacks.drain(Duration::from_millis(10), is_own_ready) => {}
        }
        counts.into_inner()
    }

    #[tokio::test]
    async fn connections_are_closed_at_an_even_rate() {
        let counts = open_at_each_check(|_| true).await;
        assert_eq!(counts, [20, 20, 20, 20, 18, 16, 14, 12, 10, 8, 6, 4, 2]);
    }

    #[tokio::test]
    async fn closing_stops_while_the_own_gateway_keeps_failing() {
        let counts = open_at_each_check(|check| !(6..30).contains(&check) || check % 3 > 0).await;
        assert_eq!(counts[5..30], [16; 25]);
    }

    #[test]
    fn a_connection_that_has_ended_is_forgotten() {
        let fallbacks = Fallbacks::default();
        assert_eq!(fallbacks.turn_to_close().now_or_never(), None);
        assert_eq!(fallbacks.count(), 0);
    }
}
