//! What is said between the hosts of a simulated cluster.

use thalweg_coordinator_runtime::{LogEnds, Refusal, Token};
use thalweg_log_core::Continuation;
use thalweg_metadata_core::{
    BalanceStep, Candidate, HealthReport, HoldId, Image, ProducerIdBlock, Reassign, RegisterNode,
    Stock,
};
use thalweg_replication_core::{AlterOutcome, Handshake, HandshakeAnswer, Proposal, Report};
use thalweg_types::{
    AbortedRange, Acks, BrokerEpoch, ClusterTime, CoordinatorEpoch, Durability, ErrorCode,
    LeaderEpoch, LogIndex, Marker, NodeId, Offset, Outcome, PartitionEpoch, Timestamp, TopicId,
    TopicIdPartition, TopicPartition,
};

use crate::coordinators::{Asking, Telling};
use crate::disk::Batch;
use crate::partition;
use crate::transactions::Owner;

/// A host: brokers first, then controllers, then the one all clients are on, then coordinators.
pub(crate) type Host = usize;

pub(crate) const BROKERS_MAX: usize = 5;
pub(crate) const CONTROLLERS: usize = 3;
pub(crate) const FIRST_CONTROLLER: Host = BROKERS_MAX;
pub(crate) const CLIENTS: Host = BROKERS_MAX + CONTROLLERS;
pub(crate) const COORDINATORS: usize = 2;
pub(crate) const FIRST_COORDINATOR: Host = CLIENTS + 1;
pub(crate) const HOSTS: usize = FIRST_COORDINATOR + COORDINATORS;

/// Something that may be lost, delayed, or overtaken.
#[derive(Debug, Clone)]
pub(crate) enum Message {
    /// To a controller.
    Ask { life: u64, id: u64, ask: Ask },
    /// From a controller.
    Told { life: u64, id: u64, told: Told },
    /// Committed metadata after `from` up to `to`.
    Entries { from: LogIndex, to: LogIndex },
    /// All of the metadata as its sender has it.
    Snapshot(Box<Image>),
    /// To a coordinator, from a client.
    Coordinate { partition: TopicIdPartition, token: Token, ask: Asking },
    /// From a coordinator, to a member of a group.
    Coordinated { token: Token, answer: Box<Result<Telling, Refusal>> },
    /// To a coordinator, from whoever takes part in a transaction.
    Transact(Box<Transact>),
    /// From a client or a coordinator.
    Call { id: u64, partition: TopicIdPartition, call: Call },
    /// To whoever called.
    Answered { id: u64, result: CallResult },
}

#[derive(Debug, Clone)]
pub(crate) struct Transact {
    pub(crate) id: u64,
    pub(crate) partition: TopicIdPartition,
    pub(crate) ask: Asking,
    /// If a producer writes or ends with it.
    pub(crate) owner: Option<Owner>,
}

impl Message {
    /// A call to the coordinator of a partition, and where that is. `None` if the image names none.
    pub(crate) fn transact(
        image: &Image,
        id: u64,
        name: &TopicPartition,
        ask: Asking,
        owner: Option<Owner>,
    ) -> Option<(Host, Self)> {
        let partition = partition::id_of(image, name)?;
        let call = Transact { id, partition, ask, owner };
        Some((partition::coordinator_of(image, partition)?, Self::Transact(Box::new(call))))
    }

    pub(crate) fn is_call_or_answer(&self) -> bool {
        matches!(self, Self::Transact(_) | Self::Call { .. } | Self::Answered { .. })
    }

    /// Calls that their sender, or a library under it, may repeat. Producers see to it themselves: they must know what they sent.
    pub(crate) fn may_be_repeated(&self) -> bool {
        let is_produce = match self {
            Self::Call { call, .. } => matches!(call, Call::Produce(..) | Call::Write(..)),
            Self::Transact(call) => call.owner.is_some(),
            _ => false,
        };
        let is_once = matches!(
            self,
            Self::Ask { ask: Ask::Admin(_), .. }
                | Self::Coordinate { .. }
                | Self::Coordinated { .. }
        );
        !is_produce && !is_once
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Ask {
    Register(Box<RegisterNode>),
    Heartbeat {
        node: NodeId,
        epoch: BrokerEpoch,
        applied: LogIndex,
        want_shutdown: bool,
        /// `None` in runs whose brokers do not report.
        health: Option<HealthReport>,
        clock: Timestamp,
    },
    /// Opens a stream to the active controller that ends with this process.
    Hold {
        node: NodeId,
        epoch: BrokerEpoch,
        hold: HoldId,
    },
    Alter {
        partition: TopicIdPartition,
        proposal: Box<Proposal>,
    },
    Unfit {
        node: NodeId,
        epoch: BrokerEpoch,
        partition: TopicIdPartition,
    },
    Watch {
        applied: LogIndex,
    },
    ProducerIds {
        node: NodeId,
        epoch: BrokerEpoch,
    },
    Admin(Admin),
}

/// What an operator asks for.
#[derive(Debug, Clone)]
pub(crate) enum Admin {
    Create {
        topic: String,
        id: TopicId,
        replicas: Vec<Vec<NodeId>>,
        min_isr: u32,
        durability: Durability,
        small: bool,
    },
    Delete {
        topic: String,
    },
    MinIsr {
        topic: String,
        min_isr: u32,
    },
    Durability {
        topic: String,
        durability: Durability,
    },
    Reassign(Reassign),
    Preferred,
    Balance(Box<BalanceStep>),
    Rebalance,
    Decommission(NodeId),
    Uncordon(NodeId),
    /// For when nobody who may be elected is left.
    Unclean {
        topic: String,
        /// As it was when the replicas were asked.
        partition_epoch: PartitionEpoch,
        candidates: Vec<Candidate>,
    },
    /// With what the waiting brokers have.
    Recover(Vec<Stock>),
}

#[derive(Debug, Clone)]
pub(crate) enum Told {
    Registered { node: NodeId, epoch: BrokerEpoch },
    Heartbeat { fenced: bool, may_shut_down: bool, time: Option<ClusterTime> },
    Altered(Box<AlterOutcome>),
    ProducerIds(ProducerIdBlock),
    Done,
    Refused(ErrorCode),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Call {
    Produce(Batch, Acks),
    Fetch {
        from: Offset,
        /// A follower may answer as well (KIP-392).
        of_anybody: bool,
    },
    /// A transactional batch.
    Write(Batch, Owner),
    /// With `read_committed`. A follower may answer as well.
    FetchStable {
        from: Offset,
    },
    /// Of a transaction's coordinator.
    Mark(Marker),
    /// ListOffsets, latest.
    End,
    /// Of a coordinator: where the log stands.
    Locate,
    /// Of a coordinator. Without a batch, a check.
    Append {
        continuation: Continuation,
        epoch: CoordinatorEpoch,
        batch: Option<Batch>,
    },
}

#[derive(Debug, Clone)]
pub(crate) enum CallResult {
    /// In this epoch.
    Produced(Offset, LeaderEpoch),
    Fetched {
        /// In which the replica leads or follows.
        epoch: LeaderEpoch,
        batches: Vec<Batch>,
        log_start: Offset,
        high_watermark: Offset,
    },
    /// Of the true high watermark; with the leader epoch it was told in.
    End {
        end: Offset,
        epoch: LeaderEpoch,
    },
    Standing(LogEnds),
    /// Below the last stable offset.
    Stable {
        batches: Vec<Batch>,
        /// In the order of their first offsets.
        aborted: Vec<AbortedRange>,
    },
    /// From a coordinator.
    Transacted(Result<Telling, Refusal>),
    Error {
        code: ErrorCode,
        outcome: Outcome,
    },
}

impl CallResult {
    /// Of a marker, or of partitions that are added or verified.
    pub(crate) fn verdict(&self) -> ErrorCode {
        use thalweg_group_core::Response::WriteMarker;
        use thalweg_txn_core::Response::AddPartitions;

        match self {
            Self::Produced(..) => ErrorCode::None,
            Self::Error { code, .. } => *code,
            Self::Transacted(Err(refusal)) => refusal.code(),
            Self::Transacted(Ok(Telling::Groups(told))) => match **told {
                WriteMarker(code) => code,
                _ => ErrorCode::UnknownServerError,
            },
            Self::Transacted(Ok(Telling::Transactions(told))) => match &**told {
                AddPartitions(results) => {
                    let refusal = results.iter().find_map(|(_, result)| result.as_ref().err());
                    refusal.map_or(ErrorCode::None, thalweg_txn_core::Refusal::code)
                }
                _ => ErrorCode::UnknownServerError,
            },
            _ => ErrorCode::UnknownServerError,
        }
    }
}

/// On a replication stream, in order.
#[derive(Debug, Clone)]
pub(crate) enum StreamMessage {
    Handshake(TopicIdPartition, Handshake),
    Answer(TopicIdPartition, HandshakeAnswer),
    Push(TopicIdPartition, OwnedPush),
    Report(TopicIdPartition, Report),
    /// The leader has ended the session, and the follower must send a new handshake.
    Closed(TopicIdPartition),
}

/// A push and the batches it carries.
#[derive(Debug, Clone)]
pub(crate) struct OwnedPush {
    pub(crate) session: u32,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) batches: Vec<Batch>,
    pub(crate) high_watermark: Offset,
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
}
