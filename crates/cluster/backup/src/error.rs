//! Why a backup, a sweep or a restore failed, and the codes that callers get.

use thalweg_archive::ArchiveError;
use thalweg_bucket::BucketError;
use thalweg_types::{ClusterId, ErrorCode, TopicName};

use crate::format::Damage;

#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Cluster(#[from] thalweg_rpc::Error),
    #[error("cannot read the backup {path}: {damage}")]
    Damaged { path: String, damage: Damage },
    #[error("the backup has {0} bytes, more than a restore can read")]
    TooLarge(usize),
    #[error("another broker has begun a backup meanwhile")]
    Overtaken,
    #[error("backups are off until you run `thalweg cluster features --latest`")]
    FeatureOff,
    #[error("not a cluster id; `thalweg backup list --all-clusters` shows those in the bucket")]
    InvalidClusterId,
    #[error(
        "the bucket has no {wanted} of cluster {cluster}; see `thalweg backup list --from {cluster}`"
    )]
    NoBackup { cluster: ClusterId, wanted: String },
    #[error("backup {0} has expired, and its records may be deleted; choose a later one")]
    Swept(u64),
    #[error("a cluster cannot be restored from itself; start a new one with the same bucket")]
    RestoreOfItself,
    #[error("only a cluster without topics can be restored, and this one has {0}")]
    HasTopics(TopicName),
    #[error("the schema registry here has other schemas than the backup, such as {0}")]
    OtherSchemas(String),
    #[error("the backup has schemas; run `thalweg cluster features --latest` first")]
    RegistryOff,
    #[error(
        "the restore is not finished: {count} of the groups lack their offsets. Stop their \
         consumers, and repeat it. Group {group:?}: {cause}"
    )]
    GroupsLeft { count: usize, group: String, cause: thalweg_rpc::Error },
    #[error("cluster {0} has no hold on this cluster")]
    NoHold(ClusterId),
    #[error("this cluster has not finished a restore from cluster {0}")]
    NotSource(ClusterId),
    #[error("cluster {0} was adopted, but has written a backup lately; its objects are kept")]
    SourceRuns(ClusterId),
}

impl From<Error> for thalweg_rpc::Error {
    fn from(error: Error) -> Self {
        let message = error.to_string();
        match error {
            Error::Cluster(error) => error,
            Error::Bucket(_) | Error::Archive(_) => {
                Self::new(ErrorCode::KafkaStorageError, message).outcome_unknown()
            }
            Error::Damaged { .. } => Self::new(ErrorCode::CorruptMessage, message).data_loss(),
            Error::GroupsLeft { cause, .. } => Self::new(cause.code, message).outcome_unknown(),
            Error::InvalidClusterId => Self::invalid_request(message),
            Error::NoBackup { .. } | Error::NoHold(_) => {
                Self::new(ErrorCode::ResourceNotFound, message).not_applied()
            }
            _ => Self::new(ErrorCode::PolicyViolation, message).not_applied(),
        }
    }
}
