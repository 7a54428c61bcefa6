//! Taking logs out of service: their folders get names that say why, and are removed later or kept for an operator.

use std::path::PathBuf;

use thalweg_types::{TopicId, TopicIdPartition, TopicPartition};

use super::LogDir;
use crate::error::StorageError;
use crate::layout;

impl LogDir {
    /// Deletes a log: nothing is appended to it any more, its folder gets another name, durably, and is removed later. Readers keep what
    /// they hold. Waits for the disk.
    pub fn delete(&self, id: &TopicIdPartition) -> Result<(), StorageError> {
        self.delete_all(&[*id])
    }

    /// The same for many, with one sync. An error is the first one; the other logs are deleted all the same.
    pub fn delete_all(&self, ids: &[TopicIdPartition]) -> Result<(), StorageError> {
        let retired = self.retire(ids, layout::DELETED_FOLDER_SUFFIX)?;
        self.inner.trash.lock().extend(retired.iter().flatten().cloned());
        self.inner.shared.wake_writer();
        retired.into_iter().try_for_each(|one| one.map(drop))
    }

    /// Sets a log aside of which the cluster does not know: as [`LogDir::delete`], but its folder, brought up to date, stays, under a
    /// name that ends in `-stray`. Returns where. Waits for the disk.
    pub fn set_aside(&self, id: &TopicIdPartition) -> Result<PathBuf, StorageError> {
        // What only the journal has would be lost with the log's place in it.
        self.inner.write_all_behind()?;
        let log = self.log(id).ok_or(StorageError::Unknown(*id))?;
        let suffix = self.free_stray_suffix(log.topic_partition(), id.topic_id)?;
        self.retire(&[*id], &suffix)?.remove(0)
    }

    /// A suffix under which nothing was set aside yet: a partition's files may be damaged more than once.
    fn free_stray_suffix(
        &self,
        name: &TopicPartition,
        topic_id: TopicId,
    ) -> Result<String, StorageError> {
        let shared = &self.inner.shared;
        let mut number = 1_u64;
        loop {
            let suffix = match number {
                1 => layout::STRAY_FOLDER_SUFFIX.to_owned(),
                _ => format!("-{number}{}", layout::STRAY_FOLDER_SUFFIX),
            };
            let folder = shared.path.join(layout::unserved_folder(name, topic_id, &suffix));
            match shared.fs.kind(&folder) {
                Ok(None) => return Ok(suffix),
                Ok(Some(_)) => number += 1,
                Err(source) => {
                    let operation = "check for logs moved aside earlier";
                    return Err(StorageError::Io { path: folder, operation, source });
                }
            }
        }
    }

    /// Sets the folder of a damaged partition aside, like [`LogDir::set_aside`], so that its replica can begin anew. Returns where it is;
    /// `None` when no folder of that partition was found damaged, or it is set aside already. Waits for the disk.
    pub fn set_suspect_aside(
        &self,
        id: &TopicIdPartition,
    ) -> Result<Option<PathBuf>, StorageError> {
        let inner = &self.inner;
        let shared = &inner.shared;
        let _folders = inner.folders.lock();
        let suspect = inner.suspects.iter().find(|suspect| suspect.id == Some(*id));
        let Some(suspect) = suspect.filter(|_| self.log(id).is_none()) else { return Ok(None) };
        let folder = shared.path.join(suspect.name.to_string());
        let suffix = self.free_stray_suffix(&suspect.name, id.topic_id)?;
        let aside = layout::unserved_folder(&suspect.name, id.topic_id, &suffix);
        let aside = shared.path.join(aside);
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
        Ok(Some(aside))
    }

    /// Takes logs out of service and gives their folders names that say why, durably; returns the new paths.
    fn retire(
        &self,
        ids: &[TopicIdPartition],
        suffix: &str,
    ) -> Result<Vec<Result<PathBuf, StorageError>>, StorageError> {
        let shared = &self.inner.shared;
        let _hurry = shared.hurry();
        let _folders = self.inner.folders.lock();
        // Nobody else renames or removes files of these logs meanwhile, nor later: a folder's name may be taken by another one.
        let _writing = self.inner.writing.lock();
        let retired = ids.iter().map(|id| self.rename_retired(id, suffix)).collect();
        shared.fs.sync_dir(&shared.path).map_err(|source| StorageError::Io {
            path: shared.path.clone(),
            operation: "flush the directory after renaming logs",
            source,
        })?;
        Ok(retired)
    }

    fn rename_retired(&self, id: &TopicIdPartition, suffix: &str) -> Result<PathBuf, StorageError> {
        let shared = &self.inner.shared;
        let log = self.log(id).ok_or(StorageError::Unknown(*id))?;
        log.delete()?;
        shared.doomed.lock().retain(|(doomed, _)| doomed != id);
        self.inner.logs.write().remove(id);
        let retired = layout::unserved_folder(log.topic_partition(), id.topic_id, suffix);
        let target = shared.path.join(retired);
        shared.open_files.damages.forget_folder(log.folder());
        let renamed = shared.ballast.spend_on(|| shared.fs.rename(log.folder(), &target));
        renamed.map_err(|source| StorageError::Io {
            path: log.folder().to_owned(),
            operation: "rename a log's directory",
            source,
        })?;
        Ok(target)
    }
}
