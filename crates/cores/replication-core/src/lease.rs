//! R11: how long a broker may believe that the controller still counts it as alive.
//!
//! A leader that cannot reach the controller may have been replaced. It cannot commit anything, but it could acknowledge `acks=1` and
//! answer readers with what is no longer true. So it stops on its own, and does so before the controller gives up on it. This bounds
//! staleness; no rule of safety depends on it.
//!
//! ```text
//!  heartbeat sent ── sure ──► in doubt ─────────────────────────────────────────────► ended
//!                    3/4 of the time to come back                   3/4 of the session timeout
//! ```
//!
//! The controller gives up sooner on a broker that seems to have died, because the stream by which it holds its session has ended, and
//! perhaps only the controller sees that end. So a heartbeat makes sure of nothing for longer than the time that the controller then waits
//! for a broker to come back. After it the broker says nothing that a successor could have made untrue, but goes on with what is
//! committed: most often it is the controller that has died, and nobody is replaced until there is another one.
//!
//! A broker that sees the end of its stream as well, and hears nothing of any controller, gives up then.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::Moment;

/// Part of the times the controller waits after which a broker without contact draws its conclusions, in percent: the rest is for
/// clocks that do not run alike.
const TRUSTED_PERCENT: u64 = 75;

/// What a broker may take for granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lease {
    /// The controller takes it for alive: what it leads, nobody else was given for want of a sign of life.
    Sure,
    /// It may have been replaced. What is committed is, whoever leads; nothing else is certain.
    InDoubt,
    /// It was replaced, most likely: clients are better served by others.
    Ended,
}

/// One broker's contact with the controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ControllerLease {
    trusted_ms: u64,
    sure_ms: u64,
    /// When the last heartbeat that succeeded was sent; `None` before the first.
    confirmed_at: Option<Moment>,
    /// When contact broke off, if it has not been made again.
    doubted_at: Option<Moment>,
}

impl ControllerLease {
    /// `return_ms`: how long the controller waits for a broker whose stream has ended.
    pub fn new(session_timeout_ms: u64, return_ms: u64) -> Self {
        let part_of = |ms: u64| ms.saturating_mul(TRUSTED_PERCENT) / 100;
        let (trusted_ms, sure_ms) = (part_of(session_timeout_ms), part_of(return_ms));
        Self { trusted_ms, sure_ms, confirmed_at: None, doubted_at: None }
    }

    /// A heartbeat sent at `sent_at` was answered with success. The moment of sending counts: the controller's own clock started after it.
    pub fn confirm(&mut self, sent_at: Moment) {
        self.confirmed_at = self.confirmed_at.max(Some(sent_at));
        // One that was under way when contact broke off says nothing about the time since.
        self.doubted_at = self.doubted_at.filter(|at| *at > sent_at);
    }

    /// Contact broke off at `at`: what held the session has ended, and no controller tells anything. The first time counts, and nothing
    /// before a heartbeat that succeeded.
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
        match () {
            () if is_before(self.sure_until()) => Lease::Sure,
            () if is_before(self.deadline()) => Lease::InDoubt,
            () => Lease::Ended,
        }
    }

    /// Never after [`Self::deadline`].
    pub fn sure_until(&self) -> Option<Moment> {
        let sure_ms = if mutant!(Mutant::M32) { self.trusted_ms } else { self.sure_ms };
        let until = self.confirmed_at?.saturating_add_ms(sure_ms);
        self.deadline().map(|end| end.min(until))
    }

    /// When it ends unless it is confirmed again.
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
