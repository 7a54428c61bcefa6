//! A follower of one partition, for one leader epoch.
//!
//! ```text
//!  Connecting ──► Handshaking ──accepted──► Following ──stream lost, bad push──► Connecting
//!      ▲            │ └─diverging──► Cutting ──cut is durable──► Connecting (R1 again, until nothing diverges)
//!      └─refused────┘ └─guard G-HW─► Halted
//! ```

mod push;
mod truncation;

use std::collections::VecDeque;

use thalweg_invariants::{Mutant, mutant};
use thalweg_log_core::compaction::Marks;
use thalweg_types::{LeaderEpoch, Moment, NodeId, Offset};

pub use push::PushRefusal;

use crate::action::{Action, Halt};
use crate::log_ends::{LogEnds, LogView};
use crate::message::{Fitness, Handshake, HandshakeAnswer, Report, Verdict};
use crate::partition::{Identity, Partition, Timing};

/// A follower's state. It lives for one leader epoch.
#[derive(Debug, Clone, Hash)]
pub struct Follower {
    me: Identity,
    timing: Timing,
    fitness: Fitness,
    leader: NodeId,
    epoch: LeaderEpoch,
    /// From the registration.
    unclean_epoch: Option<LeaderEpoch>,
    ends: LogEnds,
    /// The durable log start. It may lag behind the one in `ends`.
    flushed_start: Offset,
    /// When to repeat [`Action::MoveLogStart`] if it has not been confirmed.
    move_again_at: Option<Moment>,
    /// The epoch of the last batch.
    last_epoch: LeaderEpoch,
    /// The log's marks when last read. The local cleaner may have raised them since, but not beyond the log end, which is all that a leader
    /// checks.
    marks: Marks,
    state: State,
    /// The number of the latest handshake.
    attempts: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum State {
    /// Waiting to send a handshake.
    Connecting {
        not_before: Moment,
    },
    /// Waiting for the answer to the latest handshake.
    Handshaking {
        until: Moment,
        /// How long this attempt waits in all.
        patience_ms: u64,
        sent: ReportedProgress,
    },
    /// The log is being truncated or restarted, or is adopting marks.
    Cutting,
    Following(Following),
    /// Until another leader epoch.
    Halted(Halt),
}

/// The state of the log that is reported to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct ReportedProgress {
    log_start: Offset,
    log_end: Offset,
    flushed_end: Offset,
    fitness: Fitness,
}

/// The handshake was accepted: our log is a prefix of the leader's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Following {
    session: u32,
    /// The leader's positions, as last received.
    leader_high_watermark: Offset,
    leader_log_start: Offset,
    /// The last report taken. The handshake counts as the first.
    reported: ReportedProgress,
    /// The epoch of the last accepted batch, which may not be appended yet.
    accepted_epoch: LeaderEpoch,
}

impl Follower {
    /// The first handshake is due at once. `attempts` continues the numbering of earlier follower roles.
    pub(crate) fn begin(
        me: Identity,
        timing: Timing,
        fitness: Fitness,
        leader: NodeId,
        partition: &Partition,
        log: LogView<'_>,
        attempts: u32,
    ) -> Self {
        Self {
            me,
            timing,
            fitness,
            leader,
            epoch: partition.leader_epoch,
            unclean_epoch: partition.unclean_epoch,
            ends: log.ends,
            flushed_start: log.ends.log_start,
            move_again_at: None,
            last_epoch: last_epoch(log),
            marks: log.marks,
            state: State::Connecting { not_before: Moment(0) },
            attempts,
        }
    }

    // ---- Inputs ----

    /// Applies a newer registration of the same leader epoch.
    pub(crate) fn apply_registration(&mut self, partition: &Partition) {
        self.unclean_epoch = partition.unclean_epoch;
    }

    pub(crate) fn handle_deadline(&mut self, now: Moment, actions: &mut VecDeque<Action>) {
        self.connect(now, actions);
        let is_due = self.move_again_at.is_some_and(|at| now >= at);
        if is_due && self.is_following() {
            self.move_log_start(now, actions);
        }
    }

    /// Sends a handshake if one is due.
    pub(crate) fn connect(&mut self, now: Moment, actions: &mut VecDeque<Action>) {
        // Only the answer to the latest attempt counts, and it waits behind all that the leader has pushed. If that takes 5 s, a follower
        // that asked again every second would never follow. So each unanswered attempt doubles the wait.
        let patience_ms = match self.state {
            State::Connecting { not_before } if now >= not_before => self.timing.retry_ms * 10,
            State::Handshaking { until, patience_ms, .. } if now >= until => {
                patience_ms.saturating_mul(2)
            }
            _ => return,
        };
        // The leader of a `replicated` topic would commit up to the handshake's log end. A write usually takes microseconds.
        if self.ends.unwritten_from.is_some() {
            self.state = State::Connecting {
                not_before: now.saturating_add_ms(self.timing.retry_ms.div_ceil(10)),
            };
            return;
        }
        if mutant!(Mutant::M6) && self.ends.high_watermark < self.ends.log_end {
            self.state = State::Cutting;
            let to = self.ends.high_watermark;
            actions.push_back(Action::Truncate { to, unclean: false });
            return;
        }
        self.attempts += 1;
        let sent = self.progress();
        let until = now.saturating_add_ms(patience_ms);
        self.state = State::Handshaking { until, patience_ms, sent };
        let handshake = Handshake {
            node: self.me.node,
            broker_epoch: self.me.broker_epoch,
            dir_id: self.me.dir_id,
            leader_epoch: self.epoch,
            log_start: sent.log_start,
            log_end: sent.log_end,
            last_epoch: self.last_epoch,
            flushed_end: sent.flushed_end,
            fitness: sent.fitness,
            marks: self.marks,
            attempt: self.attempts,
        };
        actions.push_back(Action::Handshake { leader: self.leader, handshake });
    }

    /// Ignores answers to earlier attempts, because the log may have changed since.
    pub(crate) fn handle_answer(
        &mut self,
        answer: &HandshakeAnswer,
        log: LogView<'_>,
        now: Moment,
        actions: &mut VecDeque<Action>,
    ) {
        let State::Handshaking { sent, .. } = self.state else { return };
        if answer.leader_epoch != self.epoch || answer.attempt != self.attempts {
            return;
        }
        if let Some(epoch) = self.corrected_epoch(&answer.verdict, log) {
            self.last_epoch = epoch;
            self.state = State::Connecting { not_before: now };
            self.connect(now, actions);
            return;
        }
        match answer.verdict {
            Verdict::Accepted { session, high_watermark, log_start } => {
                // The first batch of an empty log may have any epoch, whatever was deleted before it.
                let is_empty = log.ends.log_start == log.ends.log_end;
                self.state = State::Following(Following {
                    session,
                    leader_high_watermark: high_watermark,
                    leader_log_start: log_start,
                    // Progress since the handshake still has to be reported.
                    reported: sent,
                    accepted_epoch: if is_empty { LeaderEpoch::NONE } else { self.last_epoch },
                });
                self.follow_ends(now, actions);
            }
            Verdict::Diverging { end, log_start } => self.diverges(end, log_start, log, actions),
            Verdict::OutOfRange { log_start } => self.restart_log(log_start, None, actions),
            // Guard G-HW does not apply: the leader has shown that its history contains all of ours.
            Verdict::Compacted(adoption) => {
                self.state = State::Cutting;
                actions.push_back(Action::Adopt(adoption));
            }
            Verdict::Refused(_) => self.retry(now),
        }
    }

    /// The stream to the leader is gone.
    pub(crate) fn handle_disconnected(&mut self, now: Moment) {
        if matches!(self.state, State::Handshaking { .. } | State::Following(_)) {
            self.retry(now);
        }
    }

    /// The local log was appended to or flushed.
    pub(crate) fn handle_local(
        &mut self,
        log: LogView<'_>,
        now: Moment,
        actions: &mut VecDeque<Action>,
    ) {
        // The log may not have executed the latest actions yet. Keep the positions that they ask for.
        let requested = self.ends;
        self.ends = log.ends;
        self.ends.high_watermark = requested.high_watermark.max(log.ends.high_watermark);
        self.ends.log_start = requested.log_start.max(log.ends.log_start);
        self.last_epoch = last_epoch(log);
        self.follow_ends(now, actions);
    }

    /// The log start has durably moved to `log_start`.
    pub(crate) fn handle_log_start(&mut self, log_start: Offset) {
        self.flushed_start = self.flushed_start.max(log_start);
        if self.flushed_start >= self.ends.log_start {
            self.move_again_at = None;
        }
    }

    /// The log was durably truncated or restarted, or has adopted marks.
    pub(crate) fn handle_cut(
        &mut self,
        log: LogView<'_>,
        now: Moment,
        actions: &mut VecDeque<Action>,
    ) {
        self.ends = log.ends;
        self.marks = log.marks;
        (self.flushed_start, self.move_again_at) = (log.ends.log_start, None);
        self.last_epoch = last_epoch(log);
        if self.state == State::Cutting {
            self.state = State::Connecting { not_before: now };
            self.connect(now, actions);
        }
    }

    pub(crate) fn set_fitness(&mut self, fitness: Fitness) {
        self.fitness = fitness;
    }

    // ---- Outputs ----

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        match self.state {
            State::Connecting { not_before } => Some(not_before),
            State::Handshaking { until, .. } => Some(until),
            State::Following(_) => self.move_again_at,
            State::Cutting | State::Halted(_) => None,
        }
    }

    /// A report to send now, if there is progress that the leader does not know of.
    pub(crate) fn take_report(&mut self) -> Option<Report> {
        // On a `replicated` topic the leader commits up to the reported log end, so that leaves out what is not written yet.
        let log_end = self.ends.written_end().max(self.flushed_start);
        let progress = ReportedProgress { log_end, ..self.progress() };
        let State::Following(following) = &mut self.state else { return None };
        if following.reported == progress {
            return None;
        }
        following.reported = progress;
        let ReportedProgress { log_start, log_end, flushed_end, fitness } = progress;
        let (session, leader_epoch) = (following.session, self.epoch);
        Some(Report { session, leader_epoch, log_start, log_end, flushed_end, fitness })
    }

    pub fn leader(&self) -> NodeId {
        self.leader
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub fn high_watermark(&self) -> Offset {
        self.ends.high_watermark
    }

    /// Whether its log is known to be a prefix of the leader's.
    pub fn is_following(&self) -> bool {
        matches!(self.state, State::Following(_))
    }

    pub fn halted(&self) -> Option<&Halt> {
        match &self.state {
            State::Halted(halt) => Some(halt),
            _ => None,
        }
    }

    pub(crate) fn attempts(&self) -> u32 {
        self.attempts
    }

    // ---- Helpers ----

    fn progress(&self) -> ReportedProgress {
        let LogEnds { log_end, flushed_end, .. } = self.ends;
        ReportedProgress {
            log_start: self.flushed_start,
            log_end,
            flushed_end,
            fitness: self.fitness,
        }
    }

    fn retry(&mut self, now: Moment) {
        let not_before = now.saturating_add_ms(self.timing.retry_ms);
        self.state = State::Connecting { not_before };
    }

    /// Advances the high watermark and the log start towards the leader's, as far as the local log allows.
    fn follow_ends(&mut self, now: Moment, actions: &mut VecDeque<Action>) {
        let State::Following(following) = &self.state else { return };
        let high_watermark = following.leader_high_watermark.min(self.ends.log_end);
        if high_watermark > self.ends.high_watermark {
            self.ends.high_watermark = high_watermark;
            actions.push_back(Action::FollowHighWatermark(high_watermark));
        }
        let log_start = following.leader_log_start.min(self.ends.high_watermark);
        if log_start > self.ends.log_start {
            self.ends.log_start = log_start;
            self.move_log_start(now, actions);
        }
    }

    /// The move is repeated until confirmed, because a full disk may have no room to record it.
    fn move_log_start(&mut self, now: Moment, actions: &mut VecDeque<Action>) {
        self.move_again_at = Some(now.saturating_add_ms(self.timing.retry_ms));
        actions.push_back(Action::MoveLogStart(self.ends.log_start));
    }
}

/// The epoch of the log's last batch. The index's newest entry may belong to a leader that wrote nothing, so it is not used. If all batches
/// were deleted, this is the epoch at the log end.
fn last_epoch(log: LogView<'_>) -> LeaderEpoch {
    let LogEnds { log_start, log_end, .. } = log.ends;
    if log_end == Offset::ZERO {
        return LeaderEpoch::NONE;
    }
    let last = if log_start < log_end { Offset(log_end.0 - 1) } else { log_end };
    log.epochs.epoch_at(last).unwrap_or(LeaderEpoch::NONE)
}
