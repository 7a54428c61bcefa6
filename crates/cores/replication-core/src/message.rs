//! The messages between replicas, and between a leader and the controller.

use thalweg_invariants::{Mutant, mutant};
use thalweg_log_core::EpochEnd;
use thalweg_log_core::compaction::{Adoption, Marks};
use thalweg_types::{BrokerEpoch, DirId, ErrorCode, LeaderEpoch, NodeId, Offset, PartitionEpoch};

use crate::leader::HandshakeRefusal;
use crate::partition::Partition;

// ---- Follower to leader ----

/// A follower asks the leader to push batches from the follower's log end (R1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Handshake {
    pub node: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub dir_id: DirId,
    pub leader_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub log_end: Offset,
    /// Epoch of the last batch, deleted or not; [`LeaderEpoch::NONE`] for a log that never had one.
    pub last_epoch: LeaderEpoch,
    pub flushed_end: Offset,
    pub fitness: Fitness,
    pub marks: Marks,
    /// The follower's number for this handshake. The answer repeats it.
    pub attempt: u32,
}

/// Progress of a follower whose handshake was accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Report {
    /// From [`Verdict::Accepted`].
    pub session: u32,
    pub leader_epoch: LeaderEpoch,
    /// The durable log start.
    pub log_start: Offset,
    pub log_end: Offset,
    pub flushed_end: Offset,
    pub fitness: Fitness,
}

/// Whether a replica's data can be trusted to be complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Fitness {
    #[default]
    Fit,
    /// Damage was found below what was flushed.
    Suspect,
    /// Its leader asked it to truncate records that it knows to be committed.
    HaltedDiverged,
}

// ---- Leader to follower ----

/// The leader's answer to a handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct HandshakeAnswer {
    pub leader_epoch: LeaderEpoch,
    /// The `attempt` of the handshake that this answers.
    pub attempt: u32,
    pub verdict: Verdict,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// The follower's log is a prefix of the leader's; batches follow.
    Accepted {
        session: u32,
        high_watermark: Offset,
        log_start: Offset,
    },
    /// The logs diverge here. Truncate and repeat the handshake (R2).
    Diverging {
        end: EpochEnd,
        log_start: Offset,
    },
    /// None of the follower's records is usable. Begin an empty log at the leader's log start.
    OutOfRange {
        log_start: Offset,
    },
    /// The logs agree, but the follower must adopt the leader's compaction marks and repeat the handshake (K4, K7).
    Compacted(Adoption),
    Refused(HandshakeRefusal),
}

/// The leader's positions, with any number of batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Push<'a> {
    pub session: u32,
    pub leader_epoch: LeaderEpoch,
    /// In the order of the log; may be empty.
    pub batches: &'a [BatchSpan],
    /// The leader's.
    pub high_watermark: Offset,
    /// The leader's.
    pub log_start: Offset,
    /// The leader's.
    pub log_end: Offset,
}

/// One batch, as described by its validated header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct BatchSpan {
    pub base_offset: Offset,
    /// The offset after its last record.
    pub end_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub size_bytes: usize,
}

/// The next push for one follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PushCursor {
    pub session: u32,
    pub leader_epoch: LeaderEpoch,
    /// The first offset to send. If it equals `log_end`, the push has no batches.
    pub from: Offset,
    pub log_end: Offset,
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// The leader's marks at the follower's handshake.
    pub marks: Marks,
    /// Only the high watermark is new, and only the follower's readers wait for it: if this leader fails, enough in-sync replicas remain
    /// to commit the same records again (R3).
    pub may_wait: bool,
}

impl PushCursor {
    /// Whether the batches may have been cleaned since the handshake. If so, close the session instead of pushing them. Take `marks`
    /// from the log after the batches.
    pub fn is_outdated(&self, marks: &Marks) -> bool {
        self.from < marks.cleaned.end_offset && self.marks != *marks && !mutant!(Mutant::M46)
    }
}

// ---- Leader and controller ----

/// AlterPartition: the in-sync replicas as the leader wants them (R5, R6).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Proposal {
    /// The leader's number for this proposal within its epoch. The outcome repeats it.
    pub attempt: u32,
    pub leader: NodeId,
    /// The leader's session.
    pub broker_epoch: BrokerEpoch,
    pub leader_epoch: LeaderEpoch,
    /// The proposal applies only if the registration still has this epoch.
    pub partition_epoch: PartitionEpoch,
    /// Each replica with the broker epoch that the leader knows for it.
    pub isr: Vec<(NodeId, BrokerEpoch)>,
    /// The leader has not recovered from an unclean election.
    pub recovering: bool,
    /// Replicas that have said that their data may be incomplete.
    pub unfit: Vec<NodeId>,
    /// R19: replicas that have flushed up to the high watermark.
    pub proven: Vec<NodeId>,
}

/// The outcome of a proposal (R8).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum AlterOutcome {
    /// Committed, with the whole new registration. The leader must take `min_isr` from here and nowhere else.
    Committed(Partition),
    /// The controller answered with an error.
    Refused(ErrorCode),
    /// No answer: it may be committed, now or later.
    Lost,
}
