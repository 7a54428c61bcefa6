//! The leader of one partition, for one epoch.
//!
//! The leader tracks each follower's progress in this epoch and in the follower's current session ([`progress`]). It also tracks the
//! in-sync replicas ([`isr`]) and what counts as durable ([`durable`]). After an input it advances the high watermark ([`high_watermark`])
//! and proposes changes of the in-sync replicas ([`membership`]). It never truncates its log.

mod admission;
mod drain;
mod durable;
mod handshake;
mod high_watermark;
mod isr;
mod membership;
mod progress;
mod standing;

use std::collections::VecDeque;

use thalweg_invariants::{OFFSETS, check};
use thalweg_types::{LeaderEpoch, Moment, NodeId, Offset};

pub use admission::AppendRefusal;
use drain::Drain;
use durable::DurableRule;
pub(crate) use handshake::check_epoch;
pub use handshake::{HandshakeRefusal, ReportRefusal};
use isr::Isr;
use progress::Follower;
pub use standing::OutOfSync;

use crate::action::{AckFailure, Action};
use crate::lease::Lease;
use crate::log_ends::LogEnds;
use crate::message::PushCursor;
use crate::partition::{Identity, Partition, Peer, Timing};

/// A leader's state. It lives for one leader epoch.
#[derive(Debug, Clone, Hash)]
pub struct Leader {
    me: Identity,
    timing: Timing,
    epoch: LeaderEpoch,
    /// The log end when this leader began.
    epoch_start_offset: Offset,
    /// No follower joins the ISR with a lower log start.
    required_log_start: Offset,
    ends: LogEnds,
    durable: DurableRule,
    partition: Partition,
    isr: Isr,
    followers: Vec<Follower>,
    /// The number of the latest accepted handshake.
    sessions: u32,
    lease: Lease,
    is_stopping: bool,
    drain: Option<Drain>,
}

impl Leader {
    /// Begins `partition.leader_epoch` at the log end. Followers' earlier progress is discarded, because it was measured against another
    /// history. The high watermark starts no higher than the local durable end; only a leader from an unclean election can know of a higher
    /// one.
    pub(crate) fn begin(
        me: Identity,
        timing: Timing,
        partition: &Partition,
        peers: &[Peer],
        ends: LogEnds,
        now: Moment,
    ) -> Self {
        let durable = DurableRule::new(partition.durability);
        let durable_end = durable.end(ends.flushed_end, ends.written_end());
        let high_watermark = ends.high_watermark.min(durable_end);
        let mut leader = Self {
            me,
            timing,
            epoch: partition.leader_epoch,
            epoch_start_offset: ends.log_end,
            required_log_start: Offset::NONE,
            ends: LogEnds { high_watermark, ..ends },
            durable,
            isr: Isr::new(partition.isr.clone(), partition.partition_epoch, now),
            partition: partition.clone(),
            followers: Vec::new(),
            sessions: 0,
            lease: Lease::Sure,
            is_stopping: false,
            drain: None,
        };
        leader.update_followers(peers, now);
        leader
    }

    // ---- Inputs ----

    pub(crate) fn require_log_start(&mut self, log_start: Offset) {
        self.required_log_start = self.required_log_start.max(log_start);
    }

    /// The local log was appended to or flushed.
    pub(crate) fn handle_local(
        &mut self,
        ends: LogEnds,
        now: Moment,
        actions: &mut VecDeque<Action>,
    ) {
        let grown = ends.log_end > self.ends.log_end;
        check!(
            OFFSETS,
            ends.log_end >= self.ends.log_end && ends.flushed_end <= ends.log_end,
            "a leader's log went from {:?} to {ends:?}",
            self.ends
        );
        if grown {
            self.note_caught_up(ends.log_end, now);
        }
        self.ends = LogEnds { high_watermark: self.ends.high_watermark, ..ends };
        self.advance(now, actions);
        self.propose_changes(now, actions);
    }

    /// A follower that was caught up before this append starts lagging now, however old its last report is.
    fn note_caught_up(&mut self, log_end: Offset, now: Moment) {
        let (before, durable) = (self.ends.log_end, self.durable);
        for reported in self.followers.iter_mut().filter_map(Follower::reported_mut) {
            if durable.end(reported.flushed_end, reported.log_end) >= before {
                reported.caught_up = progress::CaughtUp::since(now, log_end, now);
            }
        }
    }

    /// Applies a registration of this epoch, from the metadata (with `peers`) or from a proposal's answer. An older registration is
    /// ignored.
    pub(crate) fn apply_registration(
        &mut self,
        partition: &Partition,
        peers: Option<&[Peer]>,
        now: Moment,
        actions: &mut VecDeque<Action>,
    ) {
        if partition.leader_epoch != self.epoch {
            return;
        }
        if partition.partition_epoch > self.isr.partition_epoch() {
            let had_enough = self.partition.has_enough_in_sync();
            self.durable.change(partition.durability, self.ends.log_end);
            self.isr.commit(&partition.isr, partition.partition_epoch, now);
            self.partition.clone_from(partition);
            if had_enough && !self.partition.has_enough_in_sync() {
                actions.push_back(Action::FailWaiting(AckFailure::NotEnoughReplicas));
            }
        }
        if let Some(peers) = peers {
            self.update_followers(peers, now);
        }
        self.advance(now, actions);
        self.propose_changes(now, actions);
    }

    /// Updates the followers from the assigned replicas and their brokers' registrations.
    fn update_followers(&mut self, peers: &[Peer], now: Moment) {
        let replicas = &self.partition.replicas;
        self.followers.retain(|follower| replicas.contains(&follower.node));
        for node in replicas.iter().copied().filter(|node| *node != self.me.node) {
            let peer = peers.iter().find(|peer| peer.node == node).copied();
            match self.followers.iter_mut().find(|follower| follower.node == node) {
                Some(follower) => follower.update(peer, now),
                None => self.followers.push(Follower::new(node, peer, now)),
            }
        }
    }

    /// The session's stream has closed. The follower's progress still counts.
    pub(crate) fn handle_disconnected(&mut self, node: NodeId, session: u32) {
        let follower = self.followers.iter_mut().find(|follower| follower.node == node);
        if let Some(reported) = follower.and_then(Follower::reported_mut)
            && reported.stream.is_some_and(|stream| stream.session == session)
        {
            reported.stream = None;
        }
    }

    pub(crate) fn handle_lease(&mut self, lease: Lease) {
        self.lease = lease;
    }

    /// Refuses further appends. Waiting producers keep waiting until the leadership moves.
    pub(crate) fn handle_shutdown(&mut self) {
        self.is_stopping = true;
    }

    pub(crate) fn handle_deadline(&mut self, now: Moment, actions: &mut VecDeque<Action>) {
        self.end_overdue_drain(now);
        self.advance(now, actions);
        self.propose_changes(now, actions);
    }

    // ---- Outputs ----

    pub(crate) fn next_deadline(&self, now: Moment) -> Option<Moment> {
        let proposal = self.isr.next_deadline().filter(|at| *at > now || self.isr.is_pending());
        [proposal, self.lag_deadline(now), self.drain_deadline()].into_iter().flatten().min()
    }

    /// See [`crate::Replica::next_push`].
    pub(crate) fn next_push(&self, node: NodeId) -> Option<PushCursor> {
        let follower = self.followers.iter().find(|follower| follower.node == node)?;
        let stream = follower.reported()?.stream?;
        let LogEnds { high_watermark, log_end, .. } = self.ends;
        let log_start = self.log_start_for_followers();
        let is_urgent = stream.pushed_to < log_end || stream.sent_log_start < log_start;
        let is_due = is_urgent || stream.sent_high_watermark < high_watermark;
        let partition = self.partition();
        is_due.then_some(PushCursor {
            session: stream.session,
            leader_epoch: self.epoch,
            from: stream.pushed_to,
            log_end,
            high_watermark,
            log_start,
            marks: stream.marks,
            may_wait: !is_urgent && partition.isr.len() > partition.min_isr as usize,
        })
    }

    /// Followers refuse a log start above the high watermark. A leader from an unclean election can have one, because its high watermark
    /// begins at its durable end.
    fn log_start_for_followers(&self) -> Offset {
        self.ends.log_start.min(self.ends.high_watermark)
    }

    /// All followers, in the order of the assignment.
    pub(crate) fn followers(&self) -> impl Iterator<Item = NodeId> {
        self.followers.iter().map(|follower| follower.node)
    }

    /// The cursor's push was sent with batches up to `end`. A cursor of an earlier epoch is ignored, because session numbers restart in
    /// each epoch.
    pub(crate) fn pushed(&mut self, node: NodeId, cursor: &PushCursor, end: Offset) {
        if cursor.leader_epoch != self.epoch {
            return;
        }
        let follower = self.followers.iter_mut().find(|follower| follower.node == node);
        if let Some(stream) = follower.and_then(|follower| follower.stream_mut(cursor.session)) {
            stream.pushed_to = stream.pushed_to.max(end);
            stream.sent_high_watermark = stream.sent_high_watermark.max(cursor.high_watermark);
            stream.sent_log_start = stream.sent_log_start.max(cursor.log_start);
            stream.reached_end |= end >= cursor.log_end;
        }
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub fn epoch_start_offset(&self) -> Offset {
        self.epoch_start_offset
    }

    pub fn high_watermark(&self) -> Offset {
        self.ends.high_watermark
    }

    /// Kafka's low watermark: the lowest log start of all live or in-sync replicas. [`Offset::NONE`] while one of them has not reported.
    ///
    /// The replicas that a move is `adding` count only once they are in sync, because a throttle can hold their pushes back for hours. See
    /// [`Replica::require_log_start`](crate::Replica::require_log_start).
    pub fn low_watermark(&self, adding: &[NodeId]) -> Offset {
        let counts = |follower: &&Follower| {
            (follower.peer.is_some_and(|peer| peer.live) && !adding.contains(&follower.node))
                || self.isr.is_in_maximal(follower.node)
        };
        let log_start = |follower: &Follower| {
            follower.reported().map_or(Offset::NONE, |reported| reported.log_start)
        };
        let followers = self.followers.iter().filter(counts).map(log_start);
        followers.fold(self.ends.log_start, Offset::min)
    }

    /// K4: tombstones from here on should stay, or a follower would have to copy the log again. A follower counts while its broker is
    /// live and has asked for the partition, and otherwise for `patience_ms` after it fell behind. Safety does not depend on this.
    pub fn erase_limit(&self, now: Moment, patience_ms: u64) -> Offset {
        let counts = |follower: &&Follower| {
            (follower.peer.is_some_and(|peer| peer.live) && follower.reported().is_some())
                || now.ms_since(follower.behind_since()) < patience_ms
        };
        let log_end =
            |follower: &Follower| follower.reported().map_or(Offset::ZERO, |it| it.log_end);
        self.followers.iter().filter(counts).map(log_end).fold(self.ends.log_end, Offset::min)
    }

    /// The registration that this leader uses.
    pub fn partition(&self) -> &Partition {
        &self.partition
    }

    /// The connected in-sync followers, each with the log end that it has reported in this epoch.
    pub fn in_sync_ends(&self) -> impl Iterator<Item = (NodeId, Offset)> {
        let in_sync = |node: &NodeId| self.partition.isr.contains(node);
        self.followers.iter().filter(move |follower| in_sync(&follower.node)).filter_map(
            |follower| {
                let reported = follower.reported()?;
                reported.stream.map(|_| (follower.node, reported.log_end))
            },
        )
    }

    /// All replicas that the high watermark waits for: the committed in-sync replicas and the proposed ones.
    pub fn maximal_isr(&self) -> impl Iterator<Item = NodeId> {
        self.isr.maximal()
    }

    pub fn has_pending_proposal(&self) -> bool {
        self.isr.is_pending()
    }
}
