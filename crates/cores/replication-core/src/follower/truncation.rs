//! R2: how a follower makes its log a prefix of the leader's, and when it refuses to.

use std::collections::VecDeque;

use thalweg_invariants::{Mutant, TRUNCATION, check, mutant};
use thalweg_log_core::EpochEnd;
use thalweg_types::{LeaderEpoch, Offset};

use super::{Follower, State};
use crate::action::{Action, Halt};
use crate::log_ends::{LogEnds, LogView};
use crate::message::Verdict;
use crate::partition::Partition;

impl Follower {
    /// R2.1: an empty log without an epoch cannot show which history it belongs to, and every leader accepts it at its offset. After an
    /// unclean election the leader may have other records below that offset, so the log restarts at zero and gets its start from the
    /// leader.
    ///
    /// A member of the ISR or an eligible replica has been compared since that election. It may be elected, so it keeps its offset.
    pub(crate) fn forget_doubtful_start(
        &mut self,
        partition: &Partition,
        actions: &mut VecDeque<Action>,
    ) {
        let LogEnds { log_start, log_end, .. } = self.ends;
        let is_emptied = log_start == log_end && log_start > Offset::ZERO;
        let is_electable =
            partition.isr.iter().chain(&partition.eligible).any(|node| *node == self.me.node);
        let is_doubtful = self.last_epoch == LeaderEpoch::NONE && self.unclean_epoch.is_some();
        if is_emptied && is_doubtful && !is_electable {
            self.restart_log(Offset::ZERO, None, actions);
        }
    }

    /// The lower epoch with which an empty log repeats its handshake. This applies if the leader has the follower's offset but not its
    /// epoch: that epoch wrote nothing there, or the leader has deleted its records. The follower then has nothing to truncate.
    pub(super) fn corrected_epoch(
        &self,
        verdict: &Verdict,
        log: LogView<'_>,
    ) -> Option<LeaderEpoch> {
        let LogEnds { log_start, log_end, .. } = log.ends;
        let epoch = match *verdict {
            Verdict::Diverging { end, log_start: leaders }
                if end.end_offset >= log_end && !self.may_diverge_below(log_start, leaders) =>
            {
                end.epoch
            }
            Verdict::OutOfRange { log_start: leaders } if leaders == log_end => LeaderEpoch::NONE,
            _ => return None,
        };
        (log_start == log_end && epoch < self.last_epoch).then_some(epoch)
    }

    /// The logs diverge at `end` or earlier. Truncates to the end of that epoch here or on the leader, whichever is smaller.
    pub(super) fn diverges(
        &mut self,
        end: EpochEnd,
        leader_log_start: Offset,
        log: LogView<'_>,
        actions: &mut VecDeque<Action>,
    ) {
        let log_start = log.ends.log_start;
        let to = log.epochs.truncation_point(end, log_start, log.ends.log_end);
        let keeps_nothing = to == log_start && self.may_diverge_below(log_start, leader_log_start);
        if end.end_offset < log_start || keeps_nothing {
            // No remaining record is known to match the leader's log.
            self.restart_log(leader_log_start, Some(end), actions);
            return;
        }
        if to < self.ends.high_watermark && !self.may_lose_committed() {
            self.halt(Some(end), to, actions);
            return;
        }
        if !log.marks.allow_truncation(to) {
            // K7: compaction may have removed records below the cut in favour of records above it.
            self.state = State::Cutting;
            actions.push_back(Action::Restart { at: leader_log_start });
            return;
        }
        let unclean = to < self.ends.high_watermark;
        check!(TRUNCATION, to >= log_start, "cut at {to}, the log starts at {log_start}");
        self.state = State::Cutting;
        actions.push_back(Action::Truncate { to, unclean });
    }

    /// The logs have nothing in common, so restart at the leader's log start. Retention has removed the leader's records below it. Local
    /// records above it are lost, so guard G-HW applies.
    pub(super) fn restart_log(
        &mut self,
        at: Offset,
        diverging: Option<EpochEnd>,
        actions: &mut VecDeque<Action>,
    ) {
        if at < self.ends.high_watermark && !self.may_lose_committed() {
            self.halt(diverging, at, actions);
            return;
        }
        self.state = State::Cutting;
        actions.push_back(Action::Restart { at });
    }

    /// Whether the leader's records below our log start may differ from those deleted here. Only an unclean election can cause that.
    fn may_diverge_below(&self, log_start: Offset, leader_log_start: Offset) -> bool {
        leader_log_start < log_start && self.may_lose_committed()
    }

    /// Guard G-HW: committed records may be dropped only if an unclean election is newer than our last record. A record of that election's
    /// own epoch came from its leader, so the election is no reason to drop it.
    fn may_lose_committed(&self) -> bool {
        let is_marked = self.unclean_epoch.is_some_and(|mark| mark > self.last_epoch);
        is_marked || mutant!(Mutant::M26)
    }

    fn halt(&mut self, diverging: Option<EpochEnd>, cut: Offset, actions: &mut VecDeque<Action>) {
        let halt = Halt {
            leader: self.leader,
            leader_epoch: self.epoch,
            diverging,
            cut,
            high_watermark: self.ends.high_watermark,
        };
        self.state = State::Halted(halt);
        actions.push_back(Action::Halt(halt));
    }
}
