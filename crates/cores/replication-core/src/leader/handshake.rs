//! R1: how a leader answers a follower's handshake and records its progress.
//!
//! All checks come before any change. No progress is recorded for a follower whose log diverges.

use std::collections::VecDeque;

use thalweg_invariants::{Mutant, mutant};
use thalweg_log_core::compaction::Marks;
use thalweg_types::{BrokerEpoch, ErrorCode, LeaderEpoch, Moment, NodeId, Offset};

use super::Leader;
use super::progress::{CaughtUp, FollowerPosition, Progress, PushStream};
use crate::action::Action;
use crate::log_ends::{LogEnds, LogView};
use crate::message::{Handshake, Report, Verdict};

/// Why a handshake is refused. The replica's state is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum HandshakeRefusal {
    #[error("leader epoch {given} is older than the current epoch {current}")]
    FencedLeaderEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("leader epoch {given} is newer than this broker's epoch {current}")]
    UnknownLeaderEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("this broker leads after an unclean election, and its log is not durable yet")]
    Recovering,
    #[error("broker {node} has no replica of the partition")]
    NotAssigned { node: NodeId },
    #[error(
        "the sender claims to be broker {claimed}, but is authenticated as broker {authenticated}"
    )]
    ForeignIdentity { claimed: NodeId, authenticated: NodeId },
    #[error("broker epoch {given} is stale: the current epoch is {current}")]
    StaleBrokerEpoch { given: BrokerEpoch, current: BrokerEpoch },
    #[error(
        "the follower's log start {log_start}, log end {log_end} and flushed end {flushed_end} are \
         inconsistent"
    )]
    InvalidPosition { log_start: Offset, log_end: Offset, flushed_end: Offset },
}

/// Why a report is refused. The replica's state is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum ReportRefusal {
    #[error(
        "the follower's report is for leader epoch {given}, but the current epoch is {current}"
    )]
    OtherEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("replication session {0} has ended")]
    UnknownSession(u32),
    #[error(
        "the follower's log start {log_start}, log end {log_end} and flushed end {flushed_end} are \
         inconsistent or beyond the leader's log end {leader_end}"
    )]
    InvalidPosition { log_start: Offset, log_end: Offset, flushed_end: Offset, leader_end: Offset },
}

impl HandshakeRefusal {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::UnknownLeaderEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            Self::NotLeader | Self::Recovering => ErrorCode::NotLeaderOrFollower,
            Self::NotAssigned { .. } => ErrorCode::ReplicaNotAvailable,
            Self::ForeignIdentity { .. } => ErrorCode::ClusterAuthorizationFailed,
            Self::StaleBrokerEpoch { .. } => ErrorCode::StaleBrokerEpoch,
            Self::InvalidPosition { .. } => ErrorCode::InvalidRequest,
        }
    }
}

impl Leader {
    /// `from` is the authenticated caller.
    pub(crate) fn handle_handshake(
        &mut self,
        from: NodeId,
        handshake: &Handshake,
        log: LogView<'_>,
        now: Moment,
        actions: &mut VecDeque<Action>,
    ) -> Verdict {
        if let Err(refusal) = self.check_caller(from, handshake) {
            return Verdict::Refused(refusal);
        }
        // R14: with a record of this epoch, a follower would halt (G-HW) if a crash then took older records from this log.
        if self.partition.recovering && !self.has_recovered() {
            return Verdict::Refused(HandshakeRefusal::Recovering);
        }
        if let Some(verdict) = divergence(handshake, log).or_else(|| compaction(handshake, log)) {
            return verdict;
        }
        let verdict = self.accept(handshake, log.marks, now);
        self.advance(now, actions);
        self.propose_changes(now, actions);
        verdict
    }

    fn check_caller(&self, from: NodeId, handshake: &Handshake) -> Result<(), HandshakeRefusal> {
        let Handshake { node, broker_epoch, log_start, log_end, flushed_end, .. } = *handshake;
        check_epoch(handshake.leader_epoch, self.epoch)?;
        let Some(follower) = self.followers.iter().find(|follower| follower.node == node) else {
            return Err(HandshakeRefusal::NotAssigned { node });
        };
        if node != from {
            return Err(HandshakeRefusal::ForeignIdentity { claimed: node, authenticated: from });
        }
        let registered = follower.peer.map_or(BrokerEpoch::NONE, |peer| peer.broker_epoch);
        if broker_epoch < registered && !mutant!(Mutant::M4) {
            let (given, current) = (broker_epoch, registered);
            return Err(HandshakeRefusal::StaleBrokerEpoch { given, current });
        }
        if !are_positions(log_start, flushed_end, log_end) {
            return Err(HandshakeRefusal::InvalidPosition { log_start, log_end, flushed_end });
        }
        Ok(())
    }

    /// R1.4: the follower's log is a prefix of ours.
    fn accept(&mut self, handshake: &Handshake, marks: Marks, now: Moment) -> Verdict {
        self.sessions += 1;
        let (session, leader_end) = (self.sessions, self.ends.log_end);
        let durable_end = self.durable.end(handshake.flushed_end, handshake.log_end);
        let stream = PushStream {
            session,
            marks,
            pushed_to: handshake.log_end,
            sent_high_watermark: self.ends.high_watermark,
            sent_log_start: self.log_start_for_followers(),
            reached_end: handshake.log_end >= leader_end,
        };
        if let Some(follower) = self.followers.iter_mut().find(|f| f.node == handshake.node) {
            let mut caught_up = CaughtUp::since(follower.behind_since(), leader_end, now);
            caught_up.reached(durable_end, leader_end, now);
            follower.progress = Progress::Reported(FollowerPosition {
                broker_epoch: handshake.broker_epoch,
                dir_id: handshake.dir_id,
                fitness: handshake.fitness,
                log_start: handshake.log_start,
                log_end: handshake.log_end,
                flushed_end: handshake.flushed_end,
                caught_up,
                stream: Some(stream),
            });
        }
        let PushStream { sent_high_watermark, sent_log_start, .. } = stream;
        Verdict::Accepted {
            session,
            high_watermark: sent_high_watermark,
            log_start: sent_log_start,
        }
    }

    /// Records a follower's progress. Its positions never move back.
    pub(crate) fn handle_report(
        &mut self,
        from: NodeId,
        report: &Report,
        now: Moment,
        actions: &mut VecDeque<Action>,
    ) -> Result<(), ReportRefusal> {
        let Report { session, leader_epoch, log_start, log_end, flushed_end, fitness } = *report;
        if leader_epoch != self.epoch && !mutant!(Mutant::M3) {
            let (given, current) = (leader_epoch, self.epoch);
            return Err(ReportRefusal::OtherEpoch { given, current });
        }
        let (leader_end, durable) = (self.ends.log_end, self.durable);
        if !are_positions(log_start, flushed_end, log_end) || log_end > leader_end {
            let refusal =
                ReportRefusal::InvalidPosition { log_start, log_end, flushed_end, leader_end };
            return Err(refusal);
        }
        let reported = self
            .followers
            .iter_mut()
            .find(|follower| follower.node == from)
            .filter(|follower| follower.peer.is_some())
            .and_then(super::Follower::reported_mut)
            .filter(|reported| reported.stream.is_some_and(|stream| stream.session == session));
        let Some(reported) = reported else { return Err(ReportRefusal::UnknownSession(session)) };
        reported.log_start = reported.log_start.max(log_start);
        reported.log_end = reported.log_end.max(log_end);
        reported.flushed_end = reported.flushed_end.max(flushed_end);
        reported.fitness = fitness;
        let durable_end = durable.end(reported.flushed_end, reported.log_end);
        reported.caught_up.reached(durable_end, leader_end, now);
        self.advance(now, actions);
        self.propose_changes(now, actions);
        Ok(())
    }
}

/// The flushed end may be below the log start, because deleted records need no flush.
fn are_positions(log_start: Offset, flushed_end: Offset, log_end: Offset) -> bool {
    let range = Offset::ZERO..=log_end;
    range.contains(&log_start) && range.contains(&flushed_end)
}

/// Checks a message's leader epoch against the current one (KIP-320).
pub(crate) fn check_epoch(
    given: LeaderEpoch,
    current: LeaderEpoch,
) -> Result<(), HandshakeRefusal> {
    if given < current && !mutant!(Mutant::M3) {
        return Err(HandshakeRefusal::FencedLeaderEpoch { given, current });
    }
    if given > current {
        return Err(HandshakeRefusal::UnknownLeaderEpoch { given, current });
    }
    Ok(())
}

/// R1.3: why the follower's log is not a prefix of ours; `None` if it is.
///
/// Records below our log start cannot be compared and are no longer needed, so such a follower restarts at our log start. A log that never
/// had records matches any log that covers its position: it starts there because an earlier leader had deleted everything below.
fn divergence(handshake: &Handshake, log: LogView<'_>) -> Option<Verdict> {
    let LogEnds { log_start, log_end, .. } = log.ends;
    let (position, last_epoch) = (handshake.log_end, handshake.last_epoch);
    let is_empty = last_epoch == LeaderEpoch::NONE;
    if is_empty && (log_start..=log_end).contains(&position) {
        return None;
    }
    let nothing_in_common = log.epochs.floor_end(last_epoch, log_end).is_none();
    if position < log_start || nothing_in_common {
        return Some(Verdict::OutOfRange { log_start });
    }
    let end = log.epochs.divergence(last_epoch, position, log_end)?;
    Some(Verdict::Diverging { end, log_start })
}

/// K4 and K7: the marks that a follower with the same history must adopt before it continues, if any.
fn compaction(handshake: &Handshake, log: LogView<'_>) -> Option<Verdict> {
    let offsets = log.ends.log_start..log.ends.log_end;
    let adoption = log.marks.adoption(log.epochs, offsets, &handshake.marks, handshake.log_end);
    adoption.map(Verdict::Compacted)
}
