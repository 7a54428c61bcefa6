//! Why a quorum member does not start, and why a proposal did not end in a commit.

use std::io;
use std::path::{Path, PathBuf};

use thalweg_types::{DirId, NodeId, Outcome};

use crate::kv::KvError;
use crate::machine::CorruptState;
use crate::network::Member;

const REPLACE_VOTER: &str =
    "start the controller again: it then takes the metadata from the others";

/// The member did not start. Nothing was changed that a later start would miss.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("{dir} is in use by another process")]
    InUse { dir: PathBuf },

    /// A bad frame that was durable once: a vote or an acknowledged entry may be lost, so this directory must not vote.
    #[error(
        "the Raft log is damaged: {file} at byte {position}: {cause}. Flushed entries or votes are \
         affected, so this node must not vote. Do not edit the file. Restore the directory from a \
         copy of this node's own disk, or move {dir} away and {REPLACE_VOTER}"
    )]
    LogCorrupt { dir: PathBuf, file: PathBuf, position: u64, cause: String },

    /// The log starts behind what the stored state has, and no snapshot fills the gap.
    #[error(
        "the metadata up to log index {purged} is lost: it was purged from the Raft log, and \
         neither a readable snapshot nor the stored state covers it ({found}). Restore {dir} from \
         a copy of this node's disk, or move it away and {REPLACE_VOTER}"
    )]
    StateLost { dir: PathBuf, purged: u64, found: String },

    /// The snapshot or the stored state proves that the log once held more: it was replaced or lost.
    #[error(
        "this node has applied log index {applied}, but its log {found}: the log was lost or \
         replaced, so this node must not vote. Restore {dir} from a copy of this node's disk, or \
         move it away and {REPLACE_VOTER}"
    )]
    LogLost { dir: PathBuf, applied: u64, found: String },

    /// The directory has been a voter's, but its log is gone.
    #[error(
        "{dir} belongs to a voter, but the Raft log files that hold its votes are missing. Restore \
         it from a copy of this node's own disk, or move the whole directory away and {REPLACE_VOTER}"
    )]
    VoteLost { dir: PathBuf },

    /// The directory belongs to another member.
    #[error("{dir} holds the log of a quorum that node {node_id} is not a member of: {found}")]
    NotAMember { dir: PathBuf, node_id: NodeId, found: String },

    #[error(
        "{path} is damaged, so the voter that owns this disk is unknown. Restore it from a copy of \
         this node's own disk, or move the whole directory away and {REPLACE_VOTER}"
    )]
    IdentityDamaged { path: PathBuf },

    /// A log without the file that says whose it is.
    #[error(
        "{dir} holds a Raft log, but quorum.meta is missing, so the voter that owns it is unknown. \
         Restore the directory from a copy of this node's own disk, or move it away and {REPLACE_VOTER}"
    )]
    IdentityLost { dir: PathBuf },

    #[error("a quorum member needs a directory id, but none was given")]
    NoIdentity,

    #[error("{node_id} is not a valid node id for a voter")]
    InvalidNodeId { node_id: NodeId },

    #[error(transparent)]
    StoredState(#[from] KvError),

    /// Snapshot and log rebuilt a state that its owner cannot read.
    #[error(transparent)]
    StateUnreadable(#[from] CorruptState),

    #[error("cannot {action} {path}: {source}")]
    Io { action: &'static str, path: PathBuf, source: io::Error },

    #[error("the consensus engine did not start: {0}")]
    Engine(String),

    #[error("no quorum leader became ready within {waited_ms} ms")]
    NoLeader { waited_ms: u128 },
}

impl StartError {
    pub(crate) fn io<'a>(
        action: &'static str,
        path: &'a Path,
    ) -> impl FnOnce(io::Error) -> Self + use<'a> {
        move |source| Self::Io { action, path: path.to_owned(), source }
    }
}

/// A proposal did not end in a commit that this node saw.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was appended; `leader` can take the proposal, if it is known.
    #[error(
        "this node is not the quorum leader{}",
        leader.map(|node| format!("; the leader is node {node}")).unwrap_or_default()
    )]
    NotLeader { leader: Option<NodeId> },

    /// Nothing was appended.
    #[error("proposal of {size_bytes} bytes exceeds the limit of {size_bytes_max}")]
    TooLarge { size_bytes: usize, size_bytes_max: usize },

    /// The facts may have been committed, or may still be by another leader.
    #[error("the proposal's outcome is unknown: {cause}")]
    OutcomeUnknown { cause: String },

    /// The member had stopped before the proposal was handed in; nothing was appended.
    #[error("this quorum member has stopped: {cause}")]
    Stopped { cause: String },
}

impl ProposeError {
    /// Whether the facts may nevertheless have taken effect.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::NotLeader { .. } | Self::TooLarge { .. } | Self::Stopped { .. } => {
                Outcome::NotApplied
            }
            Self::OutcomeUnknown { .. } => Outcome::Unknown,
        }
    }
}

/// A read of the latest committed state is not possible here and now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error(
        "this node is not the quorum leader{}",
        leader.map(|node| format!("; the leader is node {node}")).unwrap_or_default()
    )]
    NotLeader { leader: Option<NodeId> },
    #[error("a majority of the quorum did not confirm this leader")]
    NoQuorum,
    #[error("this quorum member has stopped: {cause}")]
    Stopped { cause: String },
}

/// A call of another member was not carried out; nothing was changed by it, except where it says so.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The call was meant for somebody else: another node, or this node with another disk.
    #[error(
        "the request is for node {} with disk {}, but this is node {} with disk {}",
        .target.node_id, .target.peer.dir_id, .own.node_id, .own.peer.dir_id
    )]
    NotTheTarget { target: Box<Member>, own: Box<Member> },

    /// The sender's disk has been replaced, or has not been admitted yet.
    #[error("node {node_id} is a member with disk {known}, not {found}")]
    AnotherDisk { node_id: u64, known: DirId, found: DirId },

    /// The sender is a member, but not with this certificate (S6).
    #[error(
        "node {node_id} is a member with another certificate. If it has lost its key or changed its \
         certificate's names, add it as a voter again"
    )]
    AnotherCertificate { node_id: u64 },

    /// The message breaks a rule of the protocol.
    #[error("{0}")]
    Unreadable(String),

    #[error("another snapshot is being received")]
    Busy,

    /// What was received of a snapshot could not be stored.
    #[error("cannot store a snapshot: {0}")]
    Storage(String),

    /// It may have been carried out.
    #[error("this quorum member has stopped: {0}")]
    Stopped(String),
}

/// A member has stopped because its leader's log contradicts its own (C8).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "controller {leader} leads with another history of the metadata than this controller has \
     applied: the quorum went on from older copies or from one survivor, without this controller. \
     This disk is unchanged. To keep the leader's history, move this controller's data directory \
     away, start it again, and run `thalweg doctor`"
)]
pub struct Contradicted {
    pub leader: u64,
}
