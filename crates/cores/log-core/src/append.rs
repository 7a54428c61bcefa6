//! The decision whether and how a batch is appended, and the reasons for refusing one.

use thalweg_invariants::{Mutant, mutant};
use thalweg_record::BatchHeader;
use thalweg_types::{
    ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp, TimestampType,
    TransactionProtocol,
};

use crate::config::LogConfig;
use crate::marker::MarkerError;
use crate::producers::ProducerError;
use crate::segment::RollReason;

/// Where a batch comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// A producer, through the leader of `leader_epoch`: the log gives the offset, and every rule applies.
    Client {
        leader_epoch: LeaderEpoch,
        /// The smallest timestamp of its records, which no header has; `NONE` if they have none.
        min_timestamp: Timestamp,
    },
    /// Like `Client`, in a request that names a transactional id. Only such a request may have transactional batches.
    Transaction {
        leader_epoch: LeaderEpoch,
        min_timestamp: Timestamp,
        protocol: TransactionProtocol,
        /// The coordinator has confirmed the partition, under a guard that [holds](crate::Guards::holds).
        is_verified: bool,
    },
    /// A leader's log, or this log's own journal: the batch was accepted once and has its offset and leader epoch.
    Replica,
}

/// What to do with a batch that may be appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendDecision {
    Append {
        /// Offsets of the batch's first and last record.
        base_offset: Offset,
        last_offset: Offset,
        /// What to stamp the batch with.
        leader_epoch: LeaderEpoch,
        /// The timestamp to stamp the batch with, on a LogAppendTime topic.
        log_append_time: Option<Timestamp>,
        /// Whether a new segment begins with this batch, and why.
        roll: Option<RollReason>,
    },
    /// The log already has this batch. Answer as for the original, under the same conditions (R4). For a marker, both offsets are that of
    /// its producer's latest batch or marker: the marker is committed when that offset is.
    Duplicate { base_offset: Offset, last_offset: Offset, timestamp: Timestamp },
}

/// Why a batch is not appended. With each of these errors, the log is certainly unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    #[error("leader epoch {given} is older than the current epoch {current}")]
    FencedLeaderEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("leader epoch {given} is newer than this broker's epoch {current}")]
    UnknownLeaderEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("the batch is too large: {size_bytes} bytes, max.message.bytes is {limit_bytes}")]
    BatchTooLarge { size_bytes: u64, limit_bytes: u64 },
    #[error(
        "the batch is larger than a segment: {size_bytes} bytes, segment.bytes is {limit_bytes}"
    )]
    LargerThanSegment { size_bytes: u64, limit_bytes: u64 },
    #[error("clients cannot write control batches")]
    ControlBatch,
    #[error("the batch is transactional, but its request names no transactional id")]
    Transactional,
    /// The batch passes every other rule. See [`Guards`](crate::Guards) for what the leader does now.
    #[error(
        "the coordinator has not confirmed this partition for producer {producer_id}'s transaction \
         of epoch {epoch}"
    )]
    Unverified { producer_id: ProducerId, epoch: ProducerEpoch },
    #[error(transparent)]
    Marker(#[from] MarkerError),
    #[error("timestamp {timestamp} is more than {limit_ms} ms from the broker's time {now}")]
    TimestampOutOfRange { timestamp: Timestamp, now: Timestamp, limit_ms: i64 },
    #[error("a producer may not set the timestamp type LogAppendTime")]
    AppendTimeClaimed,
    #[error(transparent)]
    Producer(#[from] ProducerError),
    #[error("the batch's offsets would overflow: the log end offset is {log_end}")]
    OffsetsExhausted { log_end: Offset },
    #[error("the batch's base offset {base_offset} does not match the log end offset {log_end}")]
    NotAtLogEnd { base_offset: Offset, log_end: Offset },
    #[error("the batch's leader epoch {given} is older than the log's latest epoch {latest}")]
    EpochWentBack { given: LeaderEpoch, latest: LeaderEpoch },
}

impl AppendDecision {
    /// The offset that the high watermark must reach before this batch is acknowledged. A duplicate waits like the original (R4), and a
    /// marker like any batch (X4).
    pub fn awaited_end(&self, header: &BatchHeader) -> Offset {
        match *self {
            _ if header.attributes.is_control() && mutant!(Mutant::M38) => Offset::ZERO,
            Self::Duplicate { .. } if mutant!(Mutant::M13) => Offset::ZERO,
            Self::Append { last_offset, .. } | Self::Duplicate { last_offset, .. } => {
                Offset(last_offset.0 + 1)
            }
        }
    }
}

impl AppendError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::FencedLeaderEpoch { .. } | Self::EpochWentBack { .. } => {
                ErrorCode::FencedLeaderEpoch
            }
            Self::UnknownLeaderEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            Self::BatchTooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            Self::ControlBatch => ErrorCode::InvalidRecord,
            Self::Transactional | Self::Unverified { .. } => ErrorCode::InvalidTxnState,
            Self::Marker(error) => error.code(),
            Self::TimestampOutOfRange { .. } | Self::AppendTimeClaimed => {
                ErrorCode::InvalidTimestamp
            }
            Self::Producer(error) => error.code(),
            Self::OffsetsExhausted { .. } | Self::NotAtLogEnd { .. } => ErrorCode::OffsetOutOfRange,
        }
    }
}

/// Clients write no markers, and transactional batches only with a transactional id.
pub(crate) fn check_kind(header: &BatchHeader, has_id: bool) -> Result<(), AppendError> {
    if header.attributes.is_control() {
        return Err(AppendError::ControlBatch);
    }
    if header.attributes.is_transactional() && !has_id {
        return Err(AppendError::Transactional);
    }
    Ok(())
}

pub(crate) fn check_size(header: &BatchHeader, config: &LogConfig) -> Result<(), AppendError> {
    let size_bytes = header.size_bytes() as u64;
    if size_bytes > config.max_message_bytes {
        let limit_bytes = config.max_message_bytes;
        return Err(AppendError::BatchTooLarge { size_bytes, limit_bytes });
    }
    if size_bytes > config.segment_bytes {
        let limit_bytes = config.segment_bytes;
        return Err(AppendError::LargerThanSegment { size_bytes, limit_bytes });
    }
    Ok(())
}

/// Producers' timestamps must lie within the configured distance of the broker's clock. Only the log may set the type LogAppendTime.
pub(crate) fn check_timestamps(
    header: &BatchHeader,
    min_timestamp: Timestamp,
    config: &LogConfig,
    now: Timestamp,
) -> Result<(), AppendError> {
    if config.timestamp_type == TimestampType::LogAppendTime {
        return match header.attributes.timestamp_type() {
            TimestampType::CreateTime => Ok(()),
            TimestampType::LogAppendTime => Err(AppendError::AppendTimeClaimed),
        };
    }
    let limits = TimestampLimits {
        before_ms: config.timestamp_before_max_ms,
        after_ms: config.timestamp_after_max_ms,
    };
    limits.check(min_timestamp, now)?;
    limits.check(header.max_timestamp, now)
}

/// How far a producer's timestamps may lie from the broker's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampLimits {
    pub before_ms: i64,
    pub after_ms: i64,
}

impl TimestampLimits {
    pub const NONE: Self = Self { before_ms: i64::MAX, after_ms: i64::MAX };

    /// A record without a timestamp passes.
    pub fn check(self, timestamp: Timestamp, now: Timestamp) -> Result<(), AppendError> {
        let limit_ms = if timestamp == Timestamp::NONE {
            return Ok(());
        } else if now.ms_since(timestamp) > self.before_ms {
            self.before_ms
        } else if timestamp.ms_since(now) > self.after_ms {
            self.after_ms
        } else {
            return Ok(());
        };
        Err(AppendError::TimestampOutOfRange { timestamp, now, limit_ms })
    }
}
