//! R11: how long a broker may assume that the controller still considers it alive.
//!
//! A leader that cannot reach the controller may have been replaced. It cannot commit anything, but it could acknowledge `acks=1` and serve
//! stale reads. So it fences itself before the controller fences it. This bounds staleness; no safety rule depends on it.
//!
//! ```text
//!  heartbeat sent ── sure ──► in doubt ─────────────────────────────────────────────► ended
//!                    3/4 of the reconnect wait                      3/4 of the session timeout
//! ```
//!
//! The controller fences a broker sooner if the broker's session stream closes and it does not reconnect in time. The broker may not see
//! the stream close. So a heartbeat gives certainty only for that reconnect wait. After it the broker gives no answer that a new leader
//! could have made wrong, but keeps serving committed records. Usually it is the controller that has failed, and no leader is replaced
//! until there is a new controller.
//!
//! If the broker also sees its stream close and reaches no controller, its lease ends after 3/4 of the reconnect wait.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::Moment;

/// The share of the controller's timeouts that a broker relies on, in percent. The rest allows for clock drift.
const TRUSTED_PERCENT: u64 = 75;

/// The state of a broker's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lease {
    /// The controller considers it alive, and has moved none of its leaderships for lack of heartbeats.
    Sure,
    /// It may have been replaced. Only committed records are certain.
    InDoubt,
    /// It has most likely been replaced. Clients should use other brokers.
    Ended,
}

/// One broker's contact with the controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ControllerLease {
    trusted_ms: u64,
    sure_ms: u64,
    /// When the last heartbeat that succeeded was sent; `None` before the first.
    confirmed_at: Option<Moment>,
    /// When contact was lost; `None` once it is restored.
    doubted_at: Option<Moment>,
}

impl ControllerLease {
    /// `return_ms`: how long the controller waits for a broker whose stream has ended.
    pub fn new(session_timeout_ms: u64, return_ms: u64) -> Self {
        let part_of = |ms: u64| ms.saturating_mul(TRUSTED_PERCENT) / 100;
        let (trusted_ms, sure_ms) = (part_of(session_timeout_ms), part_of(return_ms));
        Self { trusted_ms, sure_ms, confirmed_at: None, doubted_at: None }
    }

    /// A heartbeat sent at `sent_at` succeeded. The lease counts from the sending, because the controller's timer started later.
    pub fn confirm(&mut self, sent_at: Moment) {
        self.confirmed_at = self.confirmed_at.max(Some(sent_at));
        // A heartbeat sent before contact was lost proves nothing about the time since.
        self.doubted_at = self.doubted_at.filter(|at| *at > sent_at);
    }

    /// Contact was lost at `at`: the session stream has closed, and no controller responds. Only the first loss counts. A loss before the
    /// last successful heartbeat is ignored.
    pub fn doubt(&mut self, at: Moment) {
        if self.confirmed_at.is_none_or(|confirmed_at| confirmed_at < at) {
            self.doubted_at.get_or_insert(at);
        }
    }

    /// There is contact again.
    pub fn reassure(&mut self) {
        self.doubted_at = None;
    }

    pub fn at(&self, now: Moment) -> Lease {
        let is_before = |end: Option<Moment>| end.is_some_and(|end| now < end);
        if is_before(self.sure_until()) {
            Lease::Sure
        } else if is_before(self.deadline()) {
            Lease::InDoubt
        } else {
            Lease::Ended
        }
    }

    /// Never after [`Self::deadline`].
    pub fn sure_until(&self) -> Option<Moment> {
        let sure_ms = if mutant!(Mutant::M32) { self.trusted_ms } else { self.sure_ms };
        let until = self.confirmed_at?.saturating_add_ms(sure_ms);
        self.deadline().map(|end| end.min(until))
    }

    /// When the lease ends unless it is confirmed again.
    pub fn deadline(&self) -> Option<Moment> {
        let ends_at = self.confirmed_at?.saturating_add_ms(self.trusted_ms);
        let doubted = self.doubted_at.map(|at| at.saturating_add_ms(self.sure_ms));
        Some(doubted.map_or(ends_at, |doubted| doubted.min(ends_at)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_makes_sure_for_less_than_the_controller_waits_after_the_end_of_a_stream() {
        let mut lease = ControllerLease::new(8_000, 1_000);
        assert_eq!(lease.at(Moment(0)), Lease::Ended, "never confirmed");
        lease.confirm(Moment(1_000));
        lease.confirm(Moment(500));
        assert_eq!(lease.at(Moment(1_749)), Lease::Sure);
        assert_eq!(lease.at(Moment(1_750)), Lease::InDoubt);
        assert_eq!(lease.at(Moment(6_999)), Lease::InDoubt);
        assert_eq!(lease.at(Moment(7_000)), Lease::Ended);
        assert_eq!(lease.deadline(), Some(Moment(7_000)));
    }

    #[test]
    fn a_broker_that_is_alone_gives_up_before_the_controller_gives_up_on_it() {
        let mut lease = ControllerLease::new(8_000, 1_000);
        lease.doubt(Moment(100));
        assert_eq!(lease.at(Moment(100)), Lease::Ended, "doubt confirms nothing");
        lease.confirm(Moment(1_000));
        assert_eq!(lease.deadline(), Some(Moment(7_000)));
        lease.doubt(Moment(2_000));
        lease.doubt(Moment(2_700));
        assert_eq!(lease.deadline(), Some(Moment(2_750)), "the first time counts");
        lease.confirm(Moment(1_999));
        assert_eq!(lease.deadline(), Some(Moment(2_750)), "it was sent before");
        lease.confirm(Moment(2_000));
        assert_eq!(lease.deadline(), Some(Moment(8_000)));
        lease.doubt(Moment(2_000));
        assert_eq!(lease.deadline(), Some(Moment(8_000)), "it was heard of since");
        lease.doubt(Moment(3_000));
        lease.reassure();
        assert_eq!(lease.deadline(), Some(Moment(8_000)));
        lease.doubt(Moment(7_900));
        assert_eq!(lease.deadline(), Some(Moment(8_000)), "doubt gives nobody more time");
    }
}
