//! Checks which cluster and node a data directory belongs to, before anything in it is changed.
//!
//! A node's records and its metadata are useless without each other, and either half from another node is worse than
//! none. A start on it would create a second cluster, or serve empty partitions in place of the lost ones. So a missing
//! or foreign half ends the start, with a message for the operator who mounted the wrong disk.

mod left_behind;
mod missing;
mod needed;
mod retired;
mod slot;

use std::io;
use std::path::{Path, PathBuf};

use thalweg_env::fs::Fs;
use thalweg_metadata_feed::Feed;
use thalweg_storage::{LogDir, OpenError, StorageMeta};
use thalweg_types::{ClusterId, NodeId};

use super::private;

pub(super) use left_behind::{LeftBehind, Reservation, forget_leaving};
pub(super) use missing::report_missing_brokers;
pub(super) use retired::free_retired_dirs;
pub(super) use slot::Slot;

/// Folder of the metadata log in the data directory.
pub const METADATA_DIR: &str = "metadata";

/// Folder of the partition logs in the data directory.
pub const LOGS_DIR: &str = "logs";

/// The entries that a controller's directory has once the quorum has started.
const METADATA_CONTENTS: [&str; 3] = ["log", "snapshots", "state"];

/// The data directory cannot be served. The log dir in it was not changed.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error("data directory: {path} cannot be used: {source}. {advice}")]
    Unusable { path: PathBuf, source: io::Error, advice: &'static str },
    #[error(
        "{logs} holds records of cluster {cluster_id}, but {metadata} is missing or empty: the \
         metadata was removed, or its disk is not mounted. Starting would create a new cluster \
         that does not own these records. Mount it, or restore it from a backup of this node; to \
         start from scratch, set --data-dir to an empty directory"
    )]
    MetadataLost { logs: PathBuf, metadata: PathBuf, cluster_id: ClusterId },
    #[error(
        "{metadata} holds a cluster's metadata, but {logs} has no storage.meta: the records were \
         removed, or their disk is not mounted. Starting would serve the partitions as if they had \
         always been empty. Mount it, or restore it from a backup of this node; to start from \
         scratch, set --data-dir to an empty directory"
    )]
    LogsLost { logs: PathBuf, metadata: PathBuf },
    #[error(
        "{logs} belongs to cluster {found}, but {metadata} belongs to cluster {expected}: \
         directories of two nodes were mixed up. Restore this node's own directory; the records in \
         {logs} were not touched"
    )]
    Foreign { logs: PathBuf, metadata: PathBuf, found: ClusterId, expected: ClusterId },
    #[error(
        "{logs} belongs to cluster {found}, but the controllers belong to cluster {expected}. \
         Mount the correct disk, or point cluster.controllers at the broker's own cluster; the \
         records were not touched"
    )]
    ForeignLogs { logs: PathBuf, found: ClusterId, expected: ClusterId },
    #[error(
        "{logs} has node id {found}, but the cluster registered it for node {expected}: files of \
         two nodes were mixed up. Restore this node's own storage.meta, or mount the correct disk; \
         the records were not touched"
    )]
    ForeignNode { logs: PathBuf, found: NodeId, expected: NodeId },
    #[error(
        "no free data directory for {pattern}: numbers 1 to {tried} are all in use by other \
         processes. Stop one of them, or give this process its own directory"
    )]
    NoneFree { pattern: PathBuf, tried: u32 },
    #[error(transparent)]
    Logs(OpenError),
}

/// A data directory for both controller and broker that has passed the checks.
#[derive(Debug)]
pub(super) struct StandaloneDir {
    pub(super) logs: PathBuf,
    pub(super) metadata: PathBuf,
    /// The cluster that the records in `logs` belong to. `None` in a new directory.
    cluster_id: Option<ClusterId>,
}

impl StandaloneDir {
    /// Creates the directory if there is none, and looks at what is in it. Waits for the disk.
    pub(super) fn examine(fs: &dyn Fs, path: &Path) -> Result<Self, DataDirError> {
        std::fs::create_dir_all(path).map_err(|error| unusable(path, error))?;
        let (logs, metadata) = (path.join(LOGS_DIR), path.join(METADATA_DIR));
        for folder in [&logs, &metadata] {
            if folder.exists() && !folder.is_dir() {
                return Err(unusable(folder, io::ErrorKind::NotADirectory.into()));
            }
        }
        let meta =
            LogDir::meta_at(fs, &logs).map_err(|error| DataDirError::not_opened(&logs, error))?;
        let cluster_id = meta.and_then(|meta| meta.cluster_id);
        let has_metadata = METADATA_CONTENTS.iter().any(|name| is_filled(&metadata.join(name)));
        match (cluster_id, has_metadata) {
            (Some(cluster_id), false) => {
                Err(DataDirError::MetadataLost { logs, metadata, cluster_id })
            }
            // The first start creates the logs before the metadata, so the logs must have been lost.
            (None, true) if meta.is_none() => Err(DataDirError::LogsLost { logs, metadata }),
            _ => Ok(Self {
                logs: made_private(logs)?,
                metadata: made_private(metadata)?,
                cluster_id,
            }),
        }
    }

    /// Whether the directory holds records that belong to a cluster.
    pub(super) fn is_adopted(&self) -> bool {
        self.cluster_id.is_some()
    }

    /// Checks that the records belong to the same cluster as the metadata.
    pub(super) fn require_cluster(&self, expected: ClusterId) -> Result<(), DataDirError> {
        match self.cluster_id {
            Some(found) if found != expected => Err(DataDirError::Foreign {
                logs: self.logs.clone(),
                metadata: self.metadata.clone(),
                found,
                expected,
            }),
            _ => Ok(()),
        }
    }
}

/// The partition logs in a broker's data directory.
#[derive(Debug)]
pub(super) struct BrokerDir {
    pub(super) path: PathBuf,
    /// The lock on the directory, if it is one of several. It is held until the broker has closed the logs.
    pub(super) slot: Slot,
    /// The identity stored with the records. `None` in a new directory.
    meta: Option<StorageMeta>,
}

/// The folder of the metadata log in a controller's data directory, which is made when there is none. Waits for the disk.
pub(super) fn of_controller(path: &Path) -> Result<PathBuf, DataDirError> {
    made_private(folder_in(path, METADATA_DIR)?)
}

/// See [`private::create`].
pub(super) fn made_private(folder: PathBuf) -> Result<PathBuf, DataDirError> {
    private::create(&folder).map_err(|error| unusable(&folder, error))?;
    Ok(folder)
}

impl BrokerDir {
    /// Creates the directory if it is missing, and reads its identity. If `path` has the
    /// placeholder `{n}`, it takes the first free directory. Blocks on the disk.
    pub(super) async fn examine(
        fs: &dyn Fs,
        path: &Path,
        has_stand_ins: bool,
    ) -> Result<Self, DataDirError> {
        let _turn = slot::wait_for_turn(path).await;
        // Also those that no process will choose.
        for directory in Slot::existing(path).chain([path.to_owned()]) {
            private::close(&directory.join(LOGS_DIR));
        }
        if has_stand_ins {
            left_behind::mark_if_all_stopped(path)?;
        }
        Self::in_slot(fs, Slot::claim(path)?)
    }

    fn in_slot(fs: &dyn Fs, slot: Slot) -> Result<Self, DataDirError> {
        let path = folder_in(&slot.path, LOGS_DIR)?;
        let meta =
            LogDir::meta_at(fs, &path).map_err(|error| DataDirError::not_opened(&path, error))?;
        Ok(Self { path, slot, meta })
    }

    /// If the directory already belongs to a cluster, waits for the metadata and checks that cluster and node match. A disk that
    /// is missing from this metadata may still be known to the active controller, so the registration decides that case.
    pub(super) async fn require_own(&self, feed: &Feed) -> Result<(), DataDirError> {
        let Some(meta) = self.meta else { return Ok(()) };
        let Some(found) = meta.cluster_id else { return Ok(()) };
        let mut applied = feed.changed();
        loop {
            let image = feed.image();
            match image.cluster_id() {
                Some(expected) if expected == found => {
                    let nodes = meta.node_id.zip(image.node_id_of(meta.dir_id));
                    return match nodes.filter(|(found, expected)| found != expected) {
                        Some((found, expected)) => {
                            let logs = self.path.clone();
                            Err(DataDirError::ForeignNode { logs, found, expected })
                        }
                        None => Ok(()),
                    };
                }
                Some(expected) => {
                    let logs = self.path.clone();
                    return Err(DataDirError::ForeignLogs { logs, found, expected });
                }
                None => {}
            }
            if applied.changed().await.is_err() {
                // The registration will say what is wrong.
                return Ok(());
            }
        }
    }
}

fn folder_in(path: &Path, name: &str) -> Result<PathBuf, DataDirError> {
    std::fs::create_dir_all(path).map_err(|error| unusable(path, error))?;
    let folder = path.join(name);
    if folder.exists() && !folder.is_dir() {
        Err(unusable(&folder, io::ErrorKind::NotADirectory.into()))
    } else {
        Ok(folder)
    }
}

impl DataDirError {
    /// Why the log directory did not open, with what to do about it where that is known.
    pub(super) fn not_opened(logs: &Path, error: OpenError) -> Self {
        match error {
            OpenError::Io { source, .. } if advice(source.kind()).is_some() => {
                unusable(logs, source)
            }
            error => Self::Logs(error),
        }
    }
}

fn is_filled(folder: &Path) -> bool {
    std::fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some())
}

fn unusable(path: &Path, source: io::Error) -> DataDirError {
    let advice = advice(source.kind()).unwrap_or("Set --data-dir to a directory on a working disk");
    DataDirError::Unusable { path: path.to_owned(), source, advice }
}

fn advice(kind: io::ErrorKind) -> Option<&'static str> {
    match kind {
        io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => {
            Some("A file is in the way: move it, or set --data-dir to a directory")
        }
        io::ErrorKind::ReadOnlyFilesystem => Some(
            "It must be writable: find out why the file system is read-only, then remount it \
             read-write",
        ),
        io::ErrorKind::PermissionDenied => Some(
            "It must be writable by the user that runs the server: change its owner, or run as \
             another user",
        ),
        _ => None,
    }
}
