//! The broker's errors: one type per condition, one enum per operation, and the error code of each.

use std::sync::Arc;

use thalweg_log_core::{MirrorError, ProducerError};
use thalweg_metadata_core::Mirror;
use thalweg_record::BatchError;
use thalweg_replication_core::{AckFailure, AppendRefusal};
use thalweg_rpc::{Error, RecordError};
use thalweg_types::{CoordinatorEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, Outcome};

/// This broker cannot serve the partition as its leader in the caller's epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotLeading {
    #[error("not the leader: the leader is node {leader} in epoch {epoch}")]
    NotLeader { leader: NodeId, epoch: LeaderEpoch },
    #[error("leader epoch {given} is older than the current epoch {current}")]
    FencedEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("leader epoch {given} is newer than this broker's epoch {current}")]
    UnknownEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("this broker has lost contact with the controller and may no longer be the leader")]
    SelfFenced,
    #[error("this broker is shutting down")]
    ShuttingDown,
    #[error("the partition is about to change its leader or its replicas")]
    Draining,
}

/// A new leader does not know yet how far earlier leaders had committed (R3). The end offset that it would report may be lower than theirs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the new leader's high watermark has not caught up yet; retry")]
pub struct NotCurrent;

/// The requested partition is not available on this broker.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unknown {
    #[error("the topic or partition does not exist")]
    TopicOrPartition,
    #[error("no topic with this id exists")]
    TopicId,
    #[error(
        "the partition is not hosted on this broker: the leader is node {leader} in epoch {epoch}"
    )]
    Elsewhere { leader: NodeId, epoch: LeaderEpoch },
    /// This broker should lead it, but does not host it, for the given reason.
    #[error("{0}")]
    Unhosted(Arc<str>),
    /// It was not looked up, because the client may not read the topic.
    #[error("the partition is withheld from this client: {0}")]
    Withheld(ErrorCode),
}

/// The condition of an append does not hold, or its author may not write to this log. Nothing was appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ConditionError {
    #[error("the log ends at {end}, not at {expected}")]
    End { expected: Offset, end: Offset },
    #[error("the key has changed: its offset is {present}, not {expected} (-1: it has no value)")]
    Key { expected: Offset, present: Offset },
    #[error(
        "the key has a newer record that is not committed yet, such as one of an open transaction"
    )]
    KeyInDoubt,
    #[error("the log end offset matches, but another writer made the last append")]
    Chain,
    #[error("coordinator epoch {given} is fenced: the current epoch is {current}")]
    Deposed { given: CoordinatorEpoch, current: CoordinatorEpoch },
    #[error("coordinator epoch {given} is newer than {current}, the latest known to this broker")]
    UnknownCoordinator { given: CoordinatorEpoch, current: CoordinatorEpoch },
    #[error("coordinator appends are not allowed on this topic")]
    NotCoordinated,
    #[error("coordinator appends require acks=all")]
    WeakAcks,
}

/// A transactional batch or a marker is refused before the log sees it. Nothing was appended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    #[error("a transactional batch needs a transactional id in its request")]
    MissingId,
    #[error("the transactional id is too long: {bytes} bytes, the limit is {bytes_max}")]
    LongId { bytes: usize, bytes_max: usize },
    #[error("a transactional batch requires acks=all")]
    WeakAcks,
    #[error(
        "too many batches wait for transaction coordinators: the limit is {bytes_max} bytes {of}"
    )]
    Crowded { bytes_max: usize, of: &'static str },
    #[error("markers of this producer kept arriving while its transaction was verified; retry")]
    Overtaken,
    /// It would overtake a batch that still waits to be verified or to be sent again.
    #[error(transparent)]
    Order(#[from] ProducerError),
    /// The coordinator did not verify the transaction. `code` is returned to the producer.
    #[error("{reason}")]
    Unverified { code: ErrorCode, reason: Arc<str> },
    #[error("the producer's previous batch was refused: {reason}")]
    Behind { code: ErrorCode, reason: Arc<str> },
    #[error("invalid marker: {0}")]
    InvalidMarker(&'static str),
    #[error("coordinator epoch {given} is fenced: the current epoch is {current}")]
    Deposed { given: CoordinatorEpoch, current: CoordinatorEpoch },
}

/// A batch with a request id is refused before the log sees it. Nothing was appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RequestIdError {
    #[error("producer ids from 2^62 on with epoch 32767 are reserved for request ids")]
    Reserved,
    #[error("partition_count is set, but the batch has no request id")]
    Missing,
    #[error("the topic has just grown from {given} to {count} partitions; retry")]
    TopicHasGrown { given: u32, count: usize },
    #[error("this broker knows only {count} of the topic's {given} partitions so far")]
    GrowthUnknown { given: u32, count: usize },
    #[error(
        "the leader has no memory for another request id until older ones expire: this partition \
         has {own_count}, and broker.producer_state_bytes_max is {bytes_max}"
    )]
    NoMemory { own_count: usize, bytes_max: u64 },
}

/// The state of a mirror topic, or of its log, does not admit this append. Nothing was appended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MirrorAppendError {
    #[error(
        "the topic is a read-only mirror of cluster {}: write there, or run `thalweg mirror promote`",
        .0.source.cluster_id
    )]
    ReadOnly(Arc<Mirror>),
    #[error("the mirror topic is being promoted; retry")]
    Promoting,
    #[error("the topic does not mirror its source in epoch {epoch}")]
    NotMirroring { epoch: u32 },
    #[error(transparent)]
    Log(#[from] MirrorError),
}

/// The append happened, but its acknowledgement will not come. Whether the records stay in the log is not known here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AckError {
    #[error("this broker stopped leading the partition before the records were committed")]
    LeadershipLost,
    #[error("the records were not committed within the request timeout")]
    TimedOut,
    #[error("the transaction was not verified within the request timeout; the batch still waits")]
    StillWaiting,
    #[error("the log directory failed before the records were flushed")]
    LogDirFailed,
    #[error("the broker is shutting down")]
    ShuttingDown,
    #[error("the records were appended, but fewer replicas than min.insync.replicas are in sync")]
    NotEnoughReplicas,
}

/// Nothing was appended, unless the log directory failed during the write. Then the outcome is unknown ([`ProduceError::outcome`]).
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    #[error(transparent)]
    Unknown(#[from] Unknown),
    #[error(transparent)]
    NotLeading(#[from] NotLeading),
    #[error("not enough in-sync replicas: {in_sync} in sync, min.insync.replicas is {required}")]
    NotEnoughReplicas { in_sync: usize, required: usize },
    #[error(transparent)]
    NoQuorum(AppendRefusal),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("clients cannot write to the internal topic {0}")]
    InternalTopic(String),
    #[error(transparent)]
    Records(#[from] InvalidRecords),
    #[error(
        "the batch names a schema that this broker does not know, and the schema registry cannot be read now"
    )]
    SchemasUnavailable,
    #[error("the batch is compressed with {0}, which this request version does not support")]
    CompressionNotCarried(thalweg_types::CompressionType),
    #[error(
        "the batch is too large after recompression with the topic's codec {codec}: {bytes} bytes, \
         the limit is {bytes_max}"
    )]
    TooLargeRecompressed { codec: thalweg_types::CompressionType, bytes: usize, bytes_max: usize },
    #[error(
        "a decompressed record exceeds the limit of {0} bytes (max.decompressed.message.bytes)"
    )]
    TooLargeDecompressed(usize),
    #[error(
        "the partition does not know producer {producer_id}, so its batch with sequence {sequence} \
         may have overtaken an earlier one; retry, the oldest batch first"
    )]
    MayOvertake { producer_id: thalweg_types::ProducerId, sequence: thalweg_types::Sequence },
    #[error(transparent)]
    Condition(#[from] ConditionError),
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    #[error(transparent)]
    Mirror(#[from] MirrorAppendError),
    #[error(transparent)]
    RequestId(#[from] RequestIdError),
    #[error("the journal or write buffer is full: segment writes are not keeping up")]
    NoRoom,
    #[error("the broker's clock has just jumped, so it cannot check timestamps yet")]
    TimeInDoubt,
    #[error(transparent)]
    Log(#[from] thalweg_storage::AppendError),
}

/// A replica cannot begin to lead now.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RoleError {
    #[error("cannot start the leader epoch: {0}")]
    Epoch(#[from] thalweg_storage::AppendError),
    #[error("cannot drop the records that were deleted: {0}")]
    LogStart(#[from] thalweg_storage::StorageError),
}

/// A produce that did not end in an acknowledgement.
#[derive(Debug, thiserror::Error)]
pub enum ProduceError {
    /// Refused: nothing was appended, with the one exception that [`AppendError`] names.
    #[error(transparent)]
    Refused(#[from] AppendError),
    /// Appended, but not acknowledged: it may be committed later or lost.
    #[error(transparent)]
    Unacknowledged(#[from] AckError),
}

/// Why a partition cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error(transparent)]
    Unknown(#[from] Unknown),
    #[error(transparent)]
    NotLeading(#[from] NotLeading),
    #[error("offset {offset} is out of range: the log starts at {start} and ends at {end}")]
    OutOfRange { offset: Offset, start: Offset, end: Offset },
    #[error(transparent)]
    NotCurrent(#[from] NotCurrent),
    /// Only the leader knows whether there is such an offset.
    #[error(
        "offset {offset} is beyond this follower's log end offset {end}; fetch from the leader"
    )]
    AheadOfFollower { offset: Offset, end: Offset },
    #[error(transparent)]
    Log(#[from] thalweg_storage::ReadError),
    /// O8: never out of range, or consumers would skip the records.
    #[error("cannot read the partition's remote log: {0}")]
    RemoteLog(String),
}

/// The log start did not move, or did not move on every replica. [`DeleteRecordsError::outcome`] tells these apart.
#[derive(Debug, thiserror::Error)]
pub enum DeleteRecordsError {
    #[error(transparent)]
    Unknown(#[from] Unknown),
    #[error(transparent)]
    NotLeading(#[from] NotLeading),
    #[error(transparent)]
    NotCurrent(#[from] NotCurrent),
    #[error("cannot delete records from the internal topic {0}")]
    InternalTopic(String),
    #[error("cannot delete records: the topic's cleanup.policy does not contain delete")]
    CompactedOnly,
    #[error("cannot delete records of a mirror topic: its log start follows that of its source")]
    Mirrored,
    #[error(
        "nothing was deleted: a transaction is still open at offset {stable}, below {to}; \
         `thalweg txn list` shows it"
    )]
    Unstable { to: Offset, stable: Offset },
    #[error("the records were deleted on this broker, but possibly not on the current leader: {0}")]
    LeadershipLost(NotLeading),
    #[error(
        "the records were deleted on the leader, but not on every live replica before the timeout"
    )]
    TimedOut,
    #[error("the deletion is not final, because no controller confirmed it before the timeout")]
    Uncommitted,
    #[error("the records were deleted on this broker, but the deletion could not be flushed: {0}")]
    Unflushed(thalweg_storage::WriteError),
    #[error(transparent)]
    Log(#[from] thalweg_storage::StorageError),
}

impl NotLeading {
    /// The code of a look-up by a Kafka client. Kafka's followers check the reader's epoch before they say that they do not lead.
    pub(crate) fn code_for(&self, reader_epoch: LeaderEpoch) -> ErrorCode {
        match *self {
            _ if reader_epoch == LeaderEpoch::NONE => self.code(),
            Self::NotLeader { epoch, .. } if reader_epoch < epoch => ErrorCode::FencedLeaderEpoch,
            Self::NotLeader { epoch, .. } if reader_epoch > epoch => ErrorCode::UnknownLeaderEpoch,
            _ => self.code(),
        }
    }

    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader { .. } | Self::SelfFenced | Self::ShuttingDown | Self::Draining => {
                ErrorCode::NotLeaderOrFollower
            }
            Self::FencedEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::UnknownEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
        }
    }
}

impl From<AppendRefusal> for AppendError {
    fn from(refusal: AppendRefusal) -> Self {
        match refusal {
            AppendRefusal::NotLeader { leader, epoch } => {
                NotLeading::NotLeader { leader: leader.unwrap_or(NodeId::NONE), epoch }.into()
            }
            AppendRefusal::SelfFenced => NotLeading::SelfFenced.into(),
            AppendRefusal::ShuttingDown => NotLeading::ShuttingDown.into(),
            AppendRefusal::Draining => NotLeading::Draining.into(),
            AppendRefusal::NotEnoughReplicas { in_sync, required } => {
                let required = usize::try_from(required).unwrap_or(usize::MAX);
                Self::NotEnoughReplicas { in_sync, required }
            }
            AppendRefusal::NoQuorum { .. } => Self::NoQuorum(refusal),
        }
    }
}

impl Unknown {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::TopicOrPartition => ErrorCode::UnknownTopicOrPartition,
            Self::TopicId => ErrorCode::UnknownTopicId,
            Self::Elsewhere { .. } => ErrorCode::NotLeaderOrFollower,
            Self::Unhosted(_) => ErrorCode::KafkaStorageError,
            Self::Withheld(code) => *code,
        }
    }
}

impl ConditionError {
    pub fn code(self) -> ErrorCode {
        match self {
            Self::End { .. } | Self::Key { .. } | Self::Chain => ErrorCode::InvalidUpdateVersion,
            Self::KeyInDoubt => ErrorCode::OffsetNotAvailable,
            Self::Deposed { .. } => ErrorCode::NotCoordinator,
            Self::UnknownCoordinator { .. } => ErrorCode::UnknownLeaderEpoch,
            Self::NotCoordinated => ErrorCode::InvalidRequest,
            Self::WeakAcks => ErrorCode::InvalidRequiredAcks,
        }
    }
}

impl TransactionError {
    /// Maps a verifier's error to a code for the producer. Every client treats NOT_ENOUGH_REPLICAS as definite and retries the batch.
    /// Neither is true of a coordinator's codes, such as CONCURRENT_TRANSACTIONS.
    pub(crate) fn unverified(error: &Error) -> Self {
        let code = match error.code {
            _ if error.retriable => ErrorCode::NotEnoughReplicas,
            ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
                ErrorCode::InvalidProducerEpoch
            }
            code @ (ErrorCode::InvalidProducerIdMapping
            | ErrorCode::TransactionalIdAuthorizationFailed) => code,
            _ => ErrorCode::TransactionAbortable,
        };
        Self::Unverified { code, reason: error.message.as_str().into() }
    }

    pub fn code(&self) -> ErrorCode {
        match self {
            Self::MissingId => ErrorCode::InvalidTxnState,
            Self::LongId { .. } | Self::InvalidMarker(_) => ErrorCode::InvalidRequest,
            Self::WeakAcks => ErrorCode::InvalidRequiredAcks,
            Self::Crowded { .. } | Self::Overtaken => ErrorCode::NotEnoughReplicas,
            Self::Order(error) => error.code(),
            Self::Unverified { code, .. } | Self::Behind { code, .. } => *code,
            Self::Deposed { .. } => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}

impl RequestIdError {
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Reserved => ErrorCode::InvalidRecord,
            Self::Missing => ErrorCode::InvalidRequest,
            // The gateway must not send the same batch again, because its records may now belong elsewhere.
            Self::TopicHasGrown { .. } => ErrorCode::ReplicaNotAvailable,
            Self::GrowthUnknown { .. } => ErrorCode::LeaderNotAvailable,
            Self::NoMemory { .. } => ErrorCode::ThrottlingQuotaExceeded,
        }
    }
}

impl MirrorAppendError {
    pub fn code(&self) -> ErrorCode {
        match self {
            // Every client retries this code, so a producer that moves during the promotion loses nothing.
            Self::Promoting => ErrorCode::NotEnoughReplicas,
            Self::NotMirroring { .. } | Self::Log(MirrorError::End { .. }) => {
                ErrorCode::InvalidUpdateVersion
            }
            Self::ReadOnly(_) | Self::Log(_) => ErrorCode::PolicyViolation,
        }
    }
}

impl AckError {
    /// Always unknown: the records are in the local log, and may yet be committed by a later leader.
    pub fn outcome(self) -> Outcome {
        Outcome::Unknown
    }
}

impl From<AckFailure> for AckError {
    fn from(failure: AckFailure) -> Self {
        match failure {
            AckFailure::LeadershipLost => Self::LeadershipLost,
            AckFailure::NotEnoughReplicas => Self::NotEnoughReplicas,
        }
    }
}

impl AppendError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown(error) => error.code(),
            Self::NotLeading(error) => error.code(),
            Self::NotEnoughReplicas { .. } | Self::NoQuorum(_) | Self::SchemasUnavailable => {
                ErrorCode::NotEnoughReplicas
            }
            // Every client retries this code with the same sequence. OUT_OF_ORDER_SEQUENCE_NUMBER is fatal to some.
            Self::MayOvertake { .. } => ErrorCode::NotEnoughReplicas,
            Self::Batch(error) => error.code(),
            Self::InternalTopic(_) => ErrorCode::InvalidTopicException,
            Self::Records(error) => error.code,
            Self::TooLargeDecompressed(_) => ErrorCode::InvalidRecord,
            Self::TooLargeRecompressed { .. } => ErrorCode::MessageTooLarge,
            Self::CompressionNotCarried(_) => ErrorCode::UnsupportedCompressionType,
            Self::Condition(error) => error.code(),
            Self::Transaction(error) => error.code(),
            Self::Mirror(error) => error.code(),
            Self::RequestId(error) => error.code(),
            // Clients and gateways send the batch again.
            Self::TimeInDoubt => ErrorCode::LeaderNotAvailable,
            Self::NoRoom => ErrorCode::KafkaStorageError,
            Self::Log(error) => error.code(),
        }
    }
}

impl ProduceError {
    /// Whether it was refused because the disk is full.
    pub fn is_disk_full(&self) -> bool {
        use thalweg_storage::AppendError as Log;
        matches!(self, Self::Refused(AppendError::Log(Log::NoSpace { .. })))
    }

    /// The records that caused the refusal, if the error names any.
    pub fn record_errors(&self) -> &[RecordError] {
        match self {
            Self::Refused(AppendError::Records(invalid)) => &invalid.records,
            _ => &[],
        }
    }

    /// The Kafka wire code. After an append only codes that clients treat as "may have happened" are used.
    pub fn code(&self) -> ErrorCode {
        match self {
            // The journal's write failed half-way: the batch may be found after a restart.
            Self::Refused(AppendError::Log(error)) if error.outcome() == Outcome::Unknown => {
                ErrorCode::RequestTimedOut
            }
            Self::Refused(error) => error.code(),
            Self::Unacknowledged(AckError::NotEnoughReplicas) => {
                ErrorCode::NotEnoughReplicasAfterAppend
            }
            Self::Unacknowledged(_) => ErrorCode::RequestTimedOut,
        }
    }

    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Refused(AppendError::Log(error)) => error.outcome(),
            Self::Refused(_) => Outcome::NotApplied,
            Self::Unacknowledged(error) => error.outcome(),
        }
    }
}

impl FetchError {
    /// Whether the read hit damaged records.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Log(thalweg_storage::ReadError::Corrupt { .. }))
    }

    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown(error) => error.code(),
            Self::NotLeading(error) => error.code(),
            Self::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::NotCurrent(_) | Self::AheadOfFollower { .. } => ErrorCode::OffsetNotAvailable,
            Self::RemoteLog(_) => ErrorCode::KafkaStorageError,
            Self::Log(error) => error.code(),
        }
    }
}

impl DeleteRecordsError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown(error) => error.code(),
            Self::NotLeading(error) => error.code(),
            Self::NotCurrent(_) => ErrorCode::OffsetNotAvailable,
            Self::InternalTopic(_) => ErrorCode::InvalidTopicException,
            Self::CompactedOnly | Self::Mirrored => ErrorCode::PolicyViolation,
            Self::LeadershipLost(error) => error.code(),
            Self::Unstable { .. } | Self::TimedOut | Self::Uncommitted => {
                ErrorCode::RequestTimedOut
            }
            Self::Unflushed(_) => ErrorCode::KafkaStorageError,
            Self::Log(error) => error.code(),
        }
    }

    pub fn outcome(&self) -> Outcome {
        match self {
            Self::LeadershipLost(_) | Self::TimedOut | Self::Uncommitted | Self::Unflushed(_) => {
                Outcome::Unknown
            }
            Self::Unstable { .. } => Outcome::NotApplied,
            error => error.code().outcome(),
        }
    }
}

/// Some records of a batch break a rule of the topic.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} (record {})", .records[0].message, .records[0].index)]
pub struct InvalidRecords {
    pub code: ErrorCode,
    /// In the order of the batch; at least one.
    pub records: Box<[RecordError]>,
}

pub(crate) const NO_BUCKET: &str = "this broker has no bucket: set bucket.url";

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::PathBuf;

    use thalweg_storage::DirFailed;

    use super::*;

    #[test]
    fn a_write_that_failed_half_way_is_not_called_undone_in_either_protocol() {
        let failed = DirFailed {
            path: PathBuf::from("logs"),
            operation: "write to the journal",
            source: Arc::new(io::ErrorKind::Other.into()),
        };
        let error =
            ProduceError::from(AppendError::from(thalweg_storage::AppendError::from(failed)));

        assert_eq!(error.outcome(), Outcome::Unknown);
        assert_eq!(error.code().outcome(), Outcome::Unknown);
    }

    #[test]
    fn a_failed_verification_is_definite_and_retriable_only_if_the_verifier_says_so() {
        for code in ErrorCode::ALL.iter().copied() {
            let error = Error::from(code);
            let told = TransactionError::unverified(&error).code();
            assert_eq!(told.outcome(), Outcome::NotApplied, "{code}");
            assert_eq!(told.is_retriable(), error.retriable, "{code}");
        }
    }

    #[test]
    fn a_refusal_before_the_append_is_definite() {
        let error = ProduceError::from(AppendError::NoRoom);

        assert_eq!(error.outcome(), Outcome::NotApplied);
        assert_eq!(error.code().outcome(), Outcome::NotApplied);
    }
}
