//! What the leader knows of one follower.

use thalweg_log_core::compaction::Marks;
use thalweg_types::{BrokerEpoch, DirId, Moment, NodeId, Offset};

use crate::message::Fitness;
use crate::partition::Peer;

/// One assigned replica other than the leader.
#[derive(Debug, Clone, Hash)]
pub(super) struct Follower {
    pub(super) node: NodeId,
    /// Its entry in the metadata; `None` while its broker is not registered.
    pub(super) peer: Option<Peer>,
    pub(super) progress: Progress,
    /// Its broker has promised not to take over yet (R11).
    pub(super) confirms: bool,
}

#[derive(Debug, Clone, Hash)]
pub(super) enum Progress {
    /// No handshake was accepted from its broker's current session in this leader epoch.
    Unreported {
        since: Moment,
    },
    Reported(FollowerPosition),
}

/// A follower's progress, as accepted in this leader epoch.
#[derive(Debug, Clone, Hash)]
pub(super) struct FollowerPosition {
    pub(super) broker_epoch: BrokerEpoch,
    pub(super) dir_id: DirId,
    pub(super) fitness: Fitness,
    pub(super) log_start: Offset,
    pub(super) log_end: Offset,
    pub(super) flushed_end: Offset,
    pub(super) caught_up: CaughtUp,
    /// `None` while it is disconnected. Its progress outlives the connection.
    pub(super) stream: Option<PushStream>,
}

/// The leader's side of one accepted handshake.
#[derive(Debug, Clone, Copy, Hash)]
pub(super) struct PushStream {
    pub(super) session: u32,
    /// The leader's marks at the handshake.
    pub(super) marks: Marks,
    pub(super) pushed_to: Offset,
    pub(super) sent_high_watermark: Offset,
    pub(super) sent_log_start: Offset,
    /// Pushes have reached the log end at least once. From then on the follower only has to keep up.
    pub(super) reached_end: bool,
}

/// When the follower was last known to be caught up.
///
/// A busy leader appends faster than a record makes the round trip, so a report may never reach the current log end. The leader therefore
/// marks one log end with its time. A follower that reaches the mark was caught up at that time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct CaughtUp {
    pub(super) at: Moment,
    mark: Offset,
    marked_at: Moment,
}

impl Follower {
    pub(super) fn new(node: NodeId, peer: Option<Peer>, now: Moment) -> Self {
        Self { node, peer, progress: Progress::Unreported { since: now }, confirms: false }
    }

    pub(super) fn reported(&self) -> Option<&FollowerPosition> {
        match &self.progress {
            Progress::Reported(reported) => Some(reported),
            Progress::Unreported { .. } => None,
        }
    }

    pub(super) fn reported_mut(&mut self) -> Option<&mut FollowerPosition> {
        match &mut self.progress {
            Progress::Reported(reported) => Some(reported),
            Progress::Unreported { .. } => None,
        }
    }

    /// The stream of this session, if it is the current one.
    pub(super) fn stream_mut(&mut self, session: u32) -> Option<&mut PushStream> {
        self.reported_mut()?.stream.as_mut().filter(|stream| stream.session == session)
    }

    /// Applies the replica's new metadata. A new broker session discards the old one's progress. A broker that is not live may have much to
    /// catch up, so it must reach the log end again.
    pub(super) fn update(&mut self, peer: Option<Peer>, now: Moment) {
        self.peer = peer;
        if !peer.is_some_and(|peer| peer.live)
            && let Some(stream) = self.reported_mut().and_then(|reported| reported.stream.as_mut())
        {
            stream.reached_end = false;
        }
        let session = peer.map(|peer| peer.broker_epoch);
        if self
            .reported()
            .is_some_and(|reported| session.is_some_and(|new| reported.broker_epoch < new))
        {
            self.progress = Progress::Unreported { since: now };
        }
    }

    /// When it was last known to be caught up, or since when the leader has waited for its handshake.
    pub(super) fn behind_since(&self) -> Moment {
        match &self.progress {
            Progress::Unreported { since } => *since,
            Progress::Reported(reported) => reported.caught_up.at,
        }
    }
}

impl CaughtUp {
    /// A follower that was last caught up at `at`, with a new mark at `leader_end`.
    pub(super) fn since(at: Moment, leader_end: Offset, now: Moment) -> Self {
        Self { at, mark: leader_end, marked_at: now }
    }

    /// The follower has everything up to `durable_end`; the leader's log ends at `leader_end`.
    pub(super) fn reached(&mut self, durable_end: Offset, leader_end: Offset, now: Moment) {
        if durable_end >= leader_end {
            self.at = self.at.max(now);
            self.mark = leader_end;
            self.marked_at = now;
        } else if durable_end >= self.mark {
            self.at = self.at.max(self.marked_at);
            self.mark = leader_end;
            self.marked_at = now;
        }
    }
}
