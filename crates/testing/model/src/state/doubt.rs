//! R11: leaders without a controller's lease, which go by the confirmations of other brokers.
//!
//! More confirmations only make a leader bolder. So each one is given as soon as the rule allows it, and lasts as long as it can: until its
//! broker has to wait it out. That covers every timing without a step of its own.

use thalweg_replication_core::{ControllerLease, Lease};
use thalweg_types::LogIndex;

use super::{BROKERS, State, position};
use crate::log::index;
use crate::oracle::Broken;
use crate::scope::Scope;

impl State {
    pub(crate) fn confirm(&mut self, scope: &Scope) {
        if !scope.in_doubt {
            return;
        }
        let applied = self.brokers().map(|it| it.process.as_ref().map(|it| LogIndex(it.applied)));
        let now = self.now();
        for (known, confirms) in applied.into_iter().zip(&mut self.confirms) {
            for (doubts_at, confirms) in applied.into_iter().zip(confirms) {
                let promise = |(known, at)| ControllerLease::new(1, 1).promise(known, at, now);
                *confirms |= known.zip(doubts_at).is_some_and(promise);
            }
        }
    }

    pub(super) fn wait_out_promises(&mut self, at: usize) {
        self.confirms[at] = [false; BROKERS];
    }

    /// I6: a leader that takes itself for the only one tells no older end, also if it has been replaced.
    pub(crate) fn check_leaders_in_doubt(&self, scope: &Scope) -> Result<(), Broken> {
        for (at, broker) in self.brokers.iter().enumerate().filter(|_| scope.in_doubt) {
            let replica = broker.process.as_ref().and_then(|process| process.replica.as_ref());
            let Some(mut replica) = replica.filter(|it| it.as_leader().is_some()).cloned() else {
                continue;
            };
            replica.handle_lease(Lease::WithoutQuorum);
            replica.handle_confirmations(|node| self.confirms[position(node)][at]);
            let told = replica.true_high_watermark().filter(|_| replica.surely_leads());
            if told.is_some_and(|told| index(told) < self.oracle.committed.len()) {
                return Err("I6");
            }
        }
        Ok(())
    }
}
