//! Why a remote log could not be read or written.

use thalweg_bucket::BucketError;
use thalweg_tiered_storage_core::broken::BrokenObject;
use thalweg_tiered_storage_core::format::{Address, FormatError};
use thalweg_tiered_storage_core::layout::{Kind, object_path};
use thalweg_tiered_storage_core::upload::UploadError;
use thalweg_types::{Offset, TopicIdPartition};

/// Each error names the object or the partition, and the cause.
#[derive(Debug, Clone, thiserror::Error)]
pub enum TieredStorageError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error("object {path} cannot be used: {cause}")]
    Unusable { path: String, cause: FormatError },
    #[error("offset {offset} is not in the remote log of {id}")]
    NotInRemoteLog { id: TopicIdPartition, offset: Offset },
    #[error("cannot read the log of {id} at offset {offset} for an upload: {cause}")]
    Source { id: TopicIdPartition, offset: Offset, cause: String },
    #[error("cannot upload the log of {id}: {cause}")]
    Upload { id: TopicIdPartition, cause: UploadError },
    #[error("cannot compact the remote log of {id}: {cause}")]
    Compaction { id: TopicIdPartition, cause: String },
    #[error("object {} is missing or damaged; run `thalweg backup verify`", .0.path())]
    BrokenObject(Box<BrokenObject>),
    #[error("too many reads wait for the bucket")]
    Busy,
}

impl TieredStorageError {
    /// Whether an object is missing. A newer fact may no longer lead to it.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Bucket(error) if error.is_not_found())
    }

    /// Whether the bucket answered, and an object is missing or damaged. A later release's format does not count as damage.
    pub fn is_broken(&self) -> bool {
        match self {
            Self::Unusable { cause, .. } => !matches!(cause, FormatError::Version(2..256)),
            Self::Bucket(error) => error.is_not_found(),
            other => matches!(other, Self::BrokenObject(_)),
        }
    }

    pub(crate) fn unusable(address: Address, kind: Kind) -> impl Fn(FormatError) -> Self {
        move |cause| Self::Unusable { path: object_path(address.id, address.object, kind), cause }
    }
}
