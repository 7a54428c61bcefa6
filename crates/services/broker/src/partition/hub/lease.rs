//! The broker's lease with the controller, readable from every thread (R11).
//!
//! Heartbeats renew it. A partition reads it whenever it is entered, so its expiry needs no timer and reaches all partitions at once.

use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_replication_core::{ControllerLease, Lease as State};
use thalweg_types::Moment;

#[derive(Debug)]
pub(crate) struct SharedLease {
    rule: Mutex<ControllerLease>,
    /// In milliseconds; 0 before the first confirmation. It spares the partitions the lock while all is well.
    sure_until: AtomicU64,
}

impl SharedLease {
    /// `return_timeout`: how long the controller waits for a broker whose stream has ended.
    pub(crate) fn new(session_timeout: Duration, return_timeout: Duration) -> Self {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let rule = ControllerLease::new(ms(session_timeout), ms(return_timeout));
        Self { rule: Mutex::new(rule), sure_until: AtomicU64::new(0) }
    }

    /// A heartbeat sent at `sent_at` was answered with success.
    pub(crate) fn confirm(&self, sent_at: Moment) {
        self.change(|rule| rule.confirm(sent_at));
    }

    pub(crate) fn rule(&self) -> impl Deref<Target = ControllerLease> {
        self.rule.lock()
    }

    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut ControllerLease) -> T) -> T {
        let mut rule = self.rule.lock();
        let changed = change(&mut rule);
        self.sure_until.store(rule.sure_until().map_or(0, |at| at.0), Ordering::Release);
        changed
    }

    pub(crate) fn at(&self, now: Moment) -> State {
        if now.0 < self.sure_until.load(Ordering::Acquire) {
            State::Sure
        } else {
            self.rule().at(now)
        }
    }

    /// Whether it is not sure, and most brokers have lately had no controller.
    pub(crate) fn is_witnessed(&self, now: Moment) -> bool {
        let rule = self.rule();
        !rule.has_controller(now) && rule.witnessed_until().is_some_and(|until| now < until)
    }

    /// When the controller's lease ends unless it is confirmed again; `None` before the first confirmation.
    pub(crate) fn deadline(&self) -> Option<Moment> {
        self.rule.lock().deadline()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_thread_sees_what_the_rule_says() {
        let lease = SharedLease::new(Duration::from_secs(8), Duration::from_secs(1));
        assert_eq!(lease.at(Moment(0)), State::Ended, "never confirmed");
        lease.confirm(Moment(1_000));
        assert_eq!(lease.at(Moment(1_749)), State::Sure);
        assert_eq!(lease.at(Moment(1_750)), State::InDoubt);
        assert_eq!(lease.at(Moment(7_000)), State::Ended);
        assert_eq!(lease.deadline(), Some(Moment(7_000)));
        lease.change(|rule| rule.doubt(Moment(2_000)));
        assert_eq!(lease.at(Moment(2_749)), State::InDoubt);
        assert_eq!(lease.at(Moment(2_750)), State::Ended);
        lease.change(ControllerLease::reassure);
        assert_eq!(lease.at(Moment(2_750)), State::InDoubt);
    }
}
