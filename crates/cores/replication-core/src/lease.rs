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
//!
//! Without a quorum nobody is replaced, so the other brokers take the controller's place. A broker *confirms* one that asks if it has no
//! controller either, and no later metadata. It thereby promises to take over no partition within the reconnect wait.
//!
//! - Confirmations by a majority of the brokers keep the lease from ending, for as long as a heartbeat would.
//! - Confirmations by all its possible successors make a leader sure that no other has acted, for as long as a heartbeat would.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{LogIndex, Moment, NodeId};

/// The share of the controller's timeouts that a broker relies on, in percent. The rest allows for clock drift.
const TRUSTED_PERCENT: u64 = 75;

/// The state of a broker's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lease {
    /// The controller considers it alive, and has moved none of its leaderships for lack of heartbeats.
    Sure,
    /// It may have been replaced. Only committed records are certain.
    InDoubt,
    /// The same, beyond the end of the controller's lease, because most brokers have no controller either.
    WithoutQuorum,
    /// It has most likely been replaced. Clients should use other brokers.
    Ended,
}

/// One broker's contact with the controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerLease {
    trusted_ms: u64,
    sure_ms: u64,
    /// When the last heartbeat that succeeded was sent; `None` before the first.
    confirmed_at: Option<Moment>,
    /// When contact was lost; `None` once it is restored.
    doubted_at: Option<Moment>,
    return_ms: u64,
    /// When a majority of the brokers last had no controller.
    witnessed_at: Option<Moment>,
    /// When each other broker's last confirmation was asked for.
    confirmations: BTreeMap<NodeId, Moment>,
    promised_until: Moment,
}

impl ControllerLease {
    /// `return_ms`: how long the controller waits for a broker whose stream has ended.
    pub fn new(session_timeout_ms: u64, return_ms: u64) -> Self {
        let part_of = |ms: u64| ms.saturating_mul(TRUSTED_PERCENT) / 100;
        let (trusted_ms, sure_ms) = (part_of(session_timeout_ms), part_of(return_ms));
        Self {
            trusted_ms,
            sure_ms,
            confirmed_at: None,
            doubted_at: None,
            return_ms,
            witnessed_at: None,
            confirmations: BTreeMap::new(),
            promised_until: Moment(0),
        }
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

    /// False from the first sign of trouble, so that the other brokers are asked before the lease ends.
    pub fn has_controller(&self, now: Moment) -> bool {
        self.doubted_at.is_none() && self.at(now) == Lease::Sure
    }

    /// Whether this broker, which knows the metadata up to `known`, confirms a node that goes by `doubts_at`.
    pub fn promise(&mut self, known: LogIndex, doubts_at: LogIndex, now: Moment) -> bool {
        let confirms = !self.has_controller(now) && known <= doubts_at;
        if confirms {
            self.promised_until = self.promised_until.max(now.saturating_add_ms(self.return_ms));
        }
        confirms
    }

    /// Metadata that has arrived by now must not make this broker a leader before this time.
    pub fn promised_until(&self) -> Moment {
        self.promised_until
    }

    /// Another broker has confirmed this one, in the answer to a question that was sent at `asked_at`.
    pub fn confirmed_by(&mut self, broker: NodeId, asked_at: Moment) {
        self.confirmations.insert(broker, asked_at);
    }

    pub fn is_confirmed_by(&self, broker: NodeId, now: Moment) -> bool {
        self.confirmations.get(&broker).is_some_and(|at| now < at.saturating_add_ms(self.sure_ms))
    }

    /// A majority of the brokers had no controller at `at` or later, and none that answers has one.
    pub fn witness(&mut self, at: Moment) {
        self.witnessed_at = self.witnessed_at.max(Some(at));
    }

    /// Until when the broker serves without a controller.
    pub fn witnessed_until(&self) -> Option<Moment> {
        self.confirmed_at.and(self.witnessed_at).map(|at| at.saturating_add_ms(self.trusted_ms))
    }

    pub fn at(&self, now: Moment) -> Lease {
        let is_before = |end: Option<Moment>| end.is_some_and(|end| now < end);
        if is_before(self.sure_until()) {
            Lease::Sure
        } else if is_before(self.deadline()) {
            Lease::InDoubt
        } else if is_before(self.witnessed_until()) {
            Lease::WithoutQuorum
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

    /// When the controller's lease ends unless it is confirmed again.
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

    #[test]
    fn other_brokers_keep_the_lease_for_as_long_as_a_heartbeat_would() {
        let mut lease = ControllerLease::new(8_000, 1_000);
        lease.witness(Moment(500));
        assert_eq!(lease.at(Moment(500)), Lease::Ended, "it never had a controller");
        lease.confirm(Moment(1_000));
        lease.doubt(Moment(1_100));
        lease.witness(Moment(1_200));
        assert_eq!(lease.at(Moment(1_849)), Lease::InDoubt);
        assert_eq!(lease.at(Moment(7_199)), Lease::WithoutQuorum);
        assert_eq!(lease.at(Moment(7_200)), Lease::Ended);
    }

    #[test]
    fn a_promise_outlasts_the_confirmation_that_rests_on_it() {
        let mut follower = ControllerLease::new(8_000, 1_000);
        let mut leader = follower.clone();
        follower.confirm(Moment(1_000));
        assert!(!follower.promise(LogIndex(5), LogIndex(5), Moment(1_100)), "it has a controller");
        assert!(!follower.promise(LogIndex(6), LogIndex(5), Moment(2_000)), "it knows more");
        assert_eq!(follower.promised_until(), Moment(0));

        assert!(follower.promise(LogIndex(5), LogIndex(5), Moment(2_000)));
        leader.confirmed_by(NodeId(2), Moment(2_000));
        assert!(leader.is_confirmed_by(NodeId(2), Moment(2_749)));
        assert!(!leader.is_confirmed_by(NodeId(3), Moment(2_000)));
        assert!(!leader.is_confirmed_by(NodeId(2), Moment(2_750)));
        assert_eq!(follower.promised_until(), Moment(3_000));
    }
}
