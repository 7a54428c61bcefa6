//! What can go wrong on a disk, by operation.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustix::io::Errno;
use thalweg_log_core as core;
use thalweg_panics::Panicked;
use thalweg_record::BatchError;
use thalweg_types::{ErrorCode, Offset, Outcome, TopicIdPartition, TopicPartition};

/// A log dir failed: a write or a flush did not succeed, so nobody knows what is on the disk. Nothing in it is acknowledged any
/// more in this process life (D1); only a new start, which reads everything again, can take it back into use.
#[derive(Debug, Clone, thiserror::Error)]
#[error("log directory {path} failed: cannot {operation}: {source}")]
pub struct DirFailed {
    pub path: PathBuf,
    /// What was being done.
    pub operation: &'static str,
    pub source: Arc<io::Error>,
}

/// Why a log dir does not open.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("log directory {path} is in use by another process")]
    InUse { path: PathBuf },
    #[error("log directory {path}: cannot {operation}: {source}")]
    Io { path: PathBuf, operation: &'static str, source: io::Error },
    /// A file that must be right is not: damage, or another program's file.
    #[error("{path}: {reason}")]
    Corrupt { path: PathBuf, reason: String },
    #[error(
        "the journal is missing from {path}, and the broker did not stop cleanly, so acknowledged \
         records may be only there. Mount or restore it. If it is lost for good, replace this \
         broker. If no other broker has its partitions, create the file {waiver} to start \
         without those records"
    )]
    JournalMissing { path: PathBuf, waiver: PathBuf },
    #[error("two directories hold partition {id}: {first} and {second}")]
    DuplicatePartition { id: TopicIdPartition, first: TopicPartition, second: TopicPartition },
}

/// Why a batch was not appended.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AppendError {
    /// The log's rules refuse it. Definite.
    #[error(transparent)]
    Refused(#[from] core::AppendError),
    /// What a leader sent is no whole, undamaged batch. Definite.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The journal or the memory for recent batches is full until segments are written. Definite; try again when
    /// [`LogObserver::room_available`](crate::LogObserver::room_available) says so.
    #[error("writes are throttled until earlier batches are written to their segments")]
    Throttled,
    /// The disk has less left than the reserve, or nothing at all. Definite; try again when space was freed.
    #[error(
        "the disk is full: {available_bytes} bytes are left, and {reserve_bytes} are kept in reserve"
    )]
    NoSpace { available_bytes: u64, reserve_bytes: u64 },
    /// The batch does not fit into one journal file. Definite.
    #[error(
        "a batch of {size_bytes} bytes does not fit into a journal file (broker.journal.file_bytes)"
    )]
    TooLarge { size_bytes: usize },
    #[error("the log has been deleted")]
    Deleted,
    /// The dir had failed before a producer's batch came. Definite.
    #[error(transparent)]
    Offline(DirFailed),
    #[error(transparent)]
    Failed(#[from] DirFailed),
}

/// Why flushing or writing behind stopped.
#[derive(Debug, Clone, thiserror::Error)]
pub enum WriteError {
    /// Nothing is lost: the next attempt writes the same again.
    #[error("the disk is full")]
    NoSpace,
    #[error(transparent)]
    Failed(#[from] DirFailed),
}

/// Why records could not be read.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReadError {
    #[error("offset {offset} is out of range: the log starts at {log_start} and ends at {log_end}")]
    OutOfRange { offset: Offset, log_start: Offset, log_end: Offset },
    /// Bytes on disk are not what was written there. The batch is not given out.
    #[error("{path} is damaged at byte {position}: {reason}")]
    Corrupt { path: PathBuf, position: u64, reason: String },
    #[error("cannot read {path}: {source}")]
    Io { path: PathBuf, source: Arc<io::Error> },
    /// Batches were read, but the log has changed too much to tell which of them were aborted. Read again.
    #[error("the log was compacted or truncated while offset {offset} was read")]
    Outdated { offset: Offset },
}

/// Why a log was not created, deleted or maintained.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    #[error("partition {0} already exists")]
    Exists(TopicIdPartition),
    #[error("directory {0} already exists with a different topic id")]
    FolderTaken(TopicPartition),
    #[error("partition {0} is not in this log directory")]
    Unknown(TopicIdPartition),
    #[error(transparent)]
    LogStart(#[from] core::LogStartError),
    #[error(transparent)]
    Truncate(#[from] core::TruncateError),
    #[error("writes are throttled until earlier batches are written to their segments")]
    Throttled,
    /// Definite; works again when space was freed.
    #[error("the disk is full")]
    NoSpace,
    /// The attempt failed, and may be repeated; nothing acknowledged is at stake.
    #[error("{path}: cannot {operation}: {source}")]
    Io { path: PathBuf, operation: &'static str, source: io::Error },
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Failed(#[from] DirFailed),
}

/// Why compaction, a repair or the scrubber stopped. The log is as it was after the last swap.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RewriteError {
    /// The log changed or is being rewritten by somebody else, or the directory is closing. Try again.
    #[error("the log changed during the work")]
    Interrupted,
    #[error("the disk has no room for the rewritten segment")]
    NoSpace,
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The batch has a valid checksum, but its records are malformed or it would grow beyond the largest batch.
    #[error("cannot compact the batch at offset {offset}: {source}")]
    Batch { offset: Offset, source: BatchError },
    #[error("cannot use the other replica's batches at offset {offset}: {reason}")]
    Unusable { offset: Offset, reason: String },
    #[error("cannot open {path}: {source}")]
    Open { path: PathBuf, source: Arc<io::Error> },
    #[error(transparent)]
    Failed(#[from] DirFailed),
    #[error(transparent)]
    Panicked(#[from] Panicked),
}

impl From<StorageError> for RewriteError {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::NoSpace => Self::NoSpace,
            StorageError::Read(error) => Self::Read(error),
            StorageError::Failed(failed) => Self::Failed(failed),
            _ => Self::Interrupted,
        }
    }
}

impl From<WriteError> for RewriteError {
    fn from(error: WriteError) -> Self {
        StorageError::from(error).into()
    }
}

impl From<WriteError> for StorageError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::NoSpace => Self::NoSpace,
            WriteError::Failed(failed) => Self::Failed(failed),
        }
    }
}

impl AppendError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Refused(error) => error.code(),
            Self::Batch(error) => error.code(),
            Self::TooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::Deleted => ErrorCode::UnknownTopicOrPartition,
            Self::Throttled | Self::NoSpace { .. } | Self::Offline(_) | Self::Failed(_) => {
                ErrorCode::KafkaStorageError
            }
        }
    }

    /// Whether the batch may be found in the log after a restart.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Failed(_) => Outcome::Unknown,
            Self::Refused(_)
            | Self::Batch(_)
            | Self::Throttled
            | Self::NoSpace { .. }
            | Self::TooLarge { .. }
            | Self::Offline(_)
            | Self::Deleted => Outcome::NotApplied,
        }
    }
}

impl ReadError {
    /// Whether the disk has lost the bytes, as opposed to a failure that passes, such as too many open files.
    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_unreadable(source))
    }

    pub fn code(&self) -> ErrorCode {
        match self {
            Self::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            // Kafka clients report this code to the application. They would retry a storage error indefinitely.
            Self::Corrupt { .. } => ErrorCode::CorruptMessage,
            Self::Io { .. } | Self::Outdated { .. } => ErrorCode::KafkaStorageError,
        }
    }
}

impl StorageError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Exists(_) | Self::FolderTaken(_) => ErrorCode::TopicAlreadyExists,
            Self::Unknown(_) => ErrorCode::UnknownTopicOrPartition,
            Self::LogStart(error) => error.code(),
            Self::Truncate(_) => ErrorCode::OffsetOutOfRange,
            Self::Read(error) => error.code(),
            Self::Throttled | Self::NoSpace | Self::Io { .. } | Self::Failed(_) => {
                ErrorCode::KafkaStorageError
            }
        }
    }
}

/// See [`ReadError::is_unreadable`].
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
        || matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::NODATA | Errno::BADMSG))
}
