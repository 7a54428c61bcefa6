//! Why a backup, garbage collection or a restore failed, and the codes that callers get.

use thalweg_bucket::BucketError;
use thalweg_tiered_storage::TieredStorageError;
use thalweg_types::{ClusterId, ErrorCode, NodeId};

use crate::format::Damage;

#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    RemoteLog(#[from] TieredStorageError),
    #[error(transparent)]
    Cluster(#[from] thalweg_rpc::Error),
    #[error("cannot read the backup {path}: {damage}")]
    Damaged { path: String, damage: Damage },
    #[error("the backup has {0} bytes, more than a restore can read")]
    TooLarge(usize),
    #[error("another broker has begun a backup meanwhile")]
    Overtaken,
    #[error("not a cluster id; `thalweg backup list --all-clusters` shows those in the bucket")]
    InvalidClusterId,
    #[error(
        "the bucket has no {wanted} of cluster {cluster}; see `thalweg backup list --from {cluster}`"
    )]
    NoBackup { cluster: ClusterId, wanted: String },
    #[error("backup {0} has expired, and its records may be deleted; choose a later one")]
    GarbageCollected(u64),
    #[error(transparent)]
    Refused(#[from] thalweg_metadata_core::Error),
    #[error(
        "this cluster was restored from that backup, but these topics were deleted since: {0}. \
         `thalweg topic restore` brings one back for a day; otherwise start a new cluster with \
         empty disks"
    )]
    DeletedSince(String),
    #[error(
        "several copies of cluster {cluster} have written backups, because its disks were cloned \
         or put back. Choose one with --backup ID: {choices}"
    )]
    SeveralCopies { cluster: ClusterId, choices: String },
    #[error(
        "nothing was restored: the bucket has lost {0}. If the source still runs, `thalweg backup \
         verify` there may upload them again. Or choose another backup, or add --accept-data-loss \
         to restore without these records"
    )]
    RestoreLoses(String),
    #[error("the schema registry here has other schemas than the backup, such as {0}")]
    OtherSchemas(String),
    #[error(
        "the restore is not finished: {count} of the groups lack their offsets. Stop their \
         consumers, and repeat it. Group {group:?}: {cause}"
    )]
    GroupsLeft { count: usize, group: String, cause: thalweg_rpc::Error },
    #[error(
        "the restore is not finished, because {partition} is not served: {cause}. See `thalweg \
         doctor`, and repeat it"
    )]
    NotServed { partition: String, cause: thalweg_rpc::Error },
    #[error("{0} is still there after the folder was deleted. Stop its cluster, and repeat this")]
    NotRemoved(String),
    #[error("cluster {0} has no hold on this cluster")]
    NoHold(ClusterId),
    #[error("this cluster has not finished a restore from cluster {0}")]
    NotSource(ClusterId),
    #[error("nothing was released: {0}. To lose that, add --accept-data-loss")]
    ReleaseLoses(String),
    #[error("the bucket has nothing of cluster {0}")]
    NoFolder(ClusterId),
    #[error("a cluster cannot remove its own folder")]
    RemovalOfItself,
    #[error(
        "this cluster still reads records in the folder of cluster {0}. It copies them by itself; \
         `thalweg doctor` says if that is stuck"
    )]
    StillNeeded(ClusterId),
    #[error(
        "cluster {holder} was restored from cluster {held}, and still needs its folder. Wait until \
         it has given up its hold. If it is gone for good, `thalweg bucket remove {holder}` lists \
         what deleting it would cost"
    )]
    Held { held: ClusterId, holder: String },
    #[error(
        "{0} has nothing of this cluster, although the cluster has stored backups, so nothing is \
         written there. Check bucket.url, and that its disk is mounted. If the old bucket is lost \
         for good, `thalweg backup verify --accept-data-loss` starts over in this one, and gives \
         up the records that only the old one had"
    )]
    OtherBucket(String),
    #[error("nothing is uploaded until all live brokers have the same bucket: broker {0} {1}")]
    Unshared(NodeId, String),
    #[error("the bucket gives other bytes than were written")]
    Garbled,
    #[error("not a page token that this call has returned")]
    InvalidPageToken,
}

impl From<Error> for thalweg_rpc::Error {
    fn from(error: Error) -> Self {
        let message = error.to_string();
        match error {
            Error::Cluster(error) => error,
            Error::Bucket(_) | Error::RemoteLog(_) | Error::Garbled | Error::NotRemoved(_) => {
                Self::new(ErrorCode::KafkaStorageError, message).outcome_unknown()
            }
            Error::Damaged { .. } => Self::new(ErrorCode::CorruptMessage, message).data_loss(),
            Error::GroupsLeft { cause, .. } | Error::NotServed { cause, .. } => {
                Self::new(cause.code, message).outcome_unknown()
            }
            Error::InvalidClusterId | Error::InvalidPageToken => Self::invalid_request(message),
            Error::NoBackup { .. } | Error::NoHold(_) | Error::NoFolder(_) => {
                Self::new(ErrorCode::ResourceNotFound, message).not_applied()
            }
            _ => Self::new(ErrorCode::PolicyViolation, message).not_applied(),
        }
    }
}
