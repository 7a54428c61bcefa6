//! Taking logs out of service: their folders get names that say why, and are removed later or kept for an operator.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_env::fs::{self, EntryKind};
use thalweg_types::{TopicId, TopicIdPartition, TopicPartition};

use super::LogDir;
use crate::error::StorageError;
use crate::layout;
use crate::segment::Segment;

/// A log that is out of service.
struct Retired {
    folder: PathBuf,
    segments: Vec<Arc<Segment>>,
}

impl LogDir {
    /// Deletes a log: nothing is appended to it any more, its folder gets another name, durably, and is removed later. Readers keep what
    /// they hold. Waits for the disk.
    pub fn delete(&self, id: &TopicIdPartition) -> Result<(), StorageError> {
        self.delete_all(&[*id])
    }

    /// The same for many, with one sync. An error is the first one; the other logs are deleted all the same.
    pub fn delete_all(&self, ids: &[TopicIdPartition]) -> Result<(), StorageError> {
        let mut renamed = Vec::new();
        let deleted = self.retire(ids, layout::DELETED_FOLDER_SUFFIX, |log, target| {
            match self.rename_folder(&log.folder, &target) {
                Ok(()) => renamed.push(Retired { folder: target, ..log }),
                Err(error) if fs::is_out_of_space(&error) => self.remove_in_place(&log.folder)?,
                Err(error) => return Err(error),
            }
            Ok(())
        });
        // Do this even if the sync failed, because it may have needed the space that these folders take.
        for Retired { folder, segments } in renamed {
            self.inner.reclaim_folder(folder, segments);
        }
        deleted?.into_iter().collect()
    }

    /// Sets a log aside of which the cluster does not know: as [`LogDir::delete`], but its folder, brought up to date, stays, under a
    /// name that ends in `-stray`. Returns where. Waits for the disk.
    pub fn set_aside(&self, id: &TopicIdPartition) -> Result<PathBuf, StorageError> {
        // Batches that are only in the journal would be lost once the log is retired.
        self.inner.write_all_behind()?;
        let rename = |log: Retired, target: PathBuf| {
            self.rename_folder(&log.folder, &target).map(|()| target)
        };
        self.retire(&[*id], layout::STRAY_FOLDER_SUFFIX, rename)?.remove(0)
    }

    /// An unused path with this suffix. A partition may be damaged more than once, or deleted again before its first folder is gone.
    fn free_path(
        &self,
        name: &TopicPartition,
        topic_id: TopicId,
        suffix: &str,
    ) -> Result<PathBuf, StorageError> {
        let shared = &self.inner.shared;
        let mut number = 1_u64;
        loop {
            let suffix = match number {
                1 => suffix.to_owned(),
                _ => format!("-{number}{suffix}"),
            };
            let folder = shared.path.join(layout::unserved_folder(name, topic_id, &suffix));
            match shared.fs.kind(&folder) {
                Ok(None) => return Ok(folder),
                Ok(Some(_)) => number += 1,
                Err(source) => {
                    let operation = "check for logs moved aside earlier";
                    return Err(StorageError::Io { path: folder, operation, source });
                }
            }
        }
    }

    /// Sets the folder of a damaged partition aside, like [`LogDir::set_aside`], so that its replica can start again empty. Returns where
    /// it is; `None` when no folder of that partition was found damaged, or it is set aside already. Waits for the disk.
    pub fn set_suspect_aside(
        &self,
        id: &TopicIdPartition,
    ) -> Result<Option<PathBuf>, StorageError> {
        let inner = &self.inner;
        let shared = &inner.shared;
        let _folders = inner.folders.lock();
        let suspect = inner.suspects.iter().find(|suspect| suspect.id == Some(*id));
        let Some(suspect) = suspect.filter(|_| self.log(id).is_none()) else { return Ok(None) };
        let folder = suspect.folder.clone();
        // Once it was set aside, another topic's log may have got its name.
        if self.logs().iter().any(|log| log.folder() == folder) {
            return Ok(None);
        }
        let aside = self.free_path(&suspect.name, id.topic_id, layout::STRAY_FOLDER_SUFFIX)?;
        let moved = match shared.fs.kind(&folder) {
            Ok(None) => return Ok(None),
            Ok(Some(_)) => {
                shared.fs.rename(&folder, &aside).and_then(|()| shared.fs.sync_dir(&shared.path))
            }
            Err(error) => Err(error),
        };
        let operation = "move a damaged log aside";
        moved.map_err(|source| StorageError::Io { path: folder, operation, source })?;
        inner.suspect_checkpoints.lock().remove(id);
        inner.writing.lock().checkpoint = None;
        Ok(Some(aside))
    }

    /// Takes logs out of service, and has `vacate` free their folders' names, durably. It gets an unused path with `suffix`.
    fn retire<T>(
        &self,
        ids: &[TopicIdPartition],
        suffix: &str,
        mut vacate: impl FnMut(Retired, PathBuf) -> io::Result<T>,
    ) -> Result<Vec<Result<T, StorageError>>, StorageError> {
        let shared = &self.inner.shared;
        let _hurry = shared.hurry();
        let _folders = self.inner.folders.lock();
        // Nobody else renames or removes files of these logs meanwhile, nor later: a folder's name may be taken by another one.
        let mut writing = self.inner.writing.lock();
        writing.checkpoint = None;
        let retire = |id: &TopicIdPartition| {
            let log = self.log(id).ok_or(StorageError::Unknown(*id))?;
            let target = self.free_path(log.topic_partition(), id.topic_id, suffix)?;
            let segments = log.delete()?;
            shared.doomed.lock().retain(|(doomed, _)| doomed != id);
            self.inner.logs.write().remove(id);
            shared.open_files.damages.forget_folder(log.folder());
            vacate(Retired { folder: log.folder().to_owned(), segments }, target).map_err(
                |source| {
                    let operation = "rename or remove a log's directory";
                    StorageError::Io { path: log.folder().to_owned(), operation, source }
                },
            )
        };
        let retired = ids.iter().map(retire).collect();
        shared.fs.sync_dir(&shared.path).map_err(|source| StorageError::Io {
            path: shared.path.clone(),
            operation: "flush the directory after renaming logs",
            source,
        })?;
        Ok(retired)
    }

    fn rename_folder(&self, folder: &Path, target: &Path) -> io::Result<()> {
        let shared = &self.inner.shared;
        shared.ballast.spend_on(|| shared.fs.rename(folder, target))
    }

    /// For a disk that has no room even for a new name, but still removes files. A crash meanwhile leaves a folder that is found damaged,
    /// because no checkpoint is written until it is gone. The topic id goes last, so that the folder is not taken for another topic's.
    fn remove_in_place(&self, folder: &Path) -> io::Result<()> {
        let fs = &*self.inner.shared.fs;
        for entry in fs.list(folder)? {
            if entry.kind == EntryKind::File && entry.name != layout::PARTITION_METADATA {
                fs.remove_file(&folder.join(&entry.name))?;
            }
        }
        fs.sync_dir(folder)?;
        fs::remove_dir_all(fs, folder)
    }
}
