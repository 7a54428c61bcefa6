//! R3: when the high watermark advances, and when it may be reported as current.

use std::collections::VecDeque;

use thalweg_invariants::{HIGH_WATERMARK, Mutant, check, mutant};
use thalweg_types::{Moment, Offset};

use super::Leader;
use super::progress::Follower;
use crate::action::Action;

impl Leader {
    /// Moves the high watermark as far as it may. It never moves back.
    pub(super) fn advance(&mut self, now: Moment, actions: &mut VecDeque<Action>) {
        if !self.partition.has_enough_in_sync() && !mutant!(Mutant::M10) {
            return;
        }
        let Some(candidate) = self.candidate(now) else { return };
        if candidate <= self.ends.high_watermark {
            return;
        }
        check!(
            HIGH_WATERMARK,
            candidate <= self.own_durable_end() && candidate <= self.ends.log_end,
            "high watermark to {candidate} with {:?}",
            self.ends
        );
        self.ends.high_watermark = candidate;
        actions.push_back(Action::Commit(candidate));
    }

    /// The lowest durable end of the maximal in-sync replicas and those about to join. `None` while one of them has not reported.
    fn candidate(&self, now: Moment) -> Option<Offset> {
        let mut least = self.own_durable_end();
        for follower in &self.followers {
            if self.isr.is_in_maximal(follower.node) || self.is_about_to_join(follower, now) {
                least = least.min(self.durable_end_of(follower)?);
            }
        }
        Some(least)
    }

    pub(super) fn own_durable_end(&self) -> Offset {
        self.durable.end(self.ends.flushed_end, self.ends.written_end())
    }

    /// Uses only progress accepted in this epoch and in the follower's current session.
    pub(super) fn durable_end_of(&self, follower: &Follower) -> Option<Offset> {
        follower.reported().map(|reported| self.durable.end(reported.flushed_end, reported.log_end))
    }

    /// The high watermark waits for a follower that keeps up, or that follower might never reach it and join. It does not wait for one that
    /// is still catching up, because that would stall all producers.
    fn is_about_to_join(&self, follower: &Follower, now: Moment) -> bool {
        let stream = follower.reported().and_then(|reported| reported.stream);
        stream.is_some_and(|stream| stream.reached_end)
            && self.is_eligible_to_join(follower)
            && !self.is_lagging(follower, now)
    }

    /// The high watermark, if it is at least as high as any that an earlier leader reported. All records acknowledged before this epoch are
    /// below the epoch's start, so this holds once the high watermark reaches that start and no later leader can exist. `None` means
    /// OFFSET_NOT_AVAILABLE.
    pub(crate) fn true_high_watermark(&self) -> Option<Offset> {
        let is_true = self.ends.high_watermark >= self.epoch_start_offset || mutant!(Mutant::M28);
        (is_true && self.surely_leads()).then_some(self.ends.high_watermark)
    }
}
