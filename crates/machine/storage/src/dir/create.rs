//! Creating logs, many with the same few syncs.
//!
//! A folder is filled under a provisional name, made durable, and only then renamed. So a folder with its final name and no valid
//! `partition.metadata` was damaged, and is not left from an interrupted creation.

use std::cell::LazyCell;
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use thalweg_env::fs::{self, OpenMode};
use thalweg_log_core::{LogConfig, PartitionLog};
use thalweg_types::{TopicId, TopicIdPartition, TopicPartition};

use super::work::FEW_LOGS;
use super::{LogDir, recovery};
use crate::checkpoint::ProducersAt;
use crate::error::StorageError;
use crate::layout;
use crate::log::{Log, LogParts, checkpoint_of};
use crate::parallel::in_parallel;

/// A log to create.
#[derive(Debug, Clone)]
pub struct NewLog {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub config: LogConfig,
}

/// A log to create, and the folder that it gets.
struct Placed<'a> {
    log: &'a NewLog,
    folder: PathBuf,
}

type Outcome<T> = Result<T, StorageError>;

impl NewLog {
    pub fn id(&self) -> TopicIdPartition {
        TopicIdPartition { topic_id: self.topic_id, partition: self.name.partition }
    }
}

impl LogDir {
    /// Creates an empty log; its folder is durable on return. Waits for the disk.
    pub fn create(
        &self,
        name: TopicPartition,
        topic_id: TopicId,
        config: LogConfig,
    ) -> Outcome<Arc<Log>> {
        self.create_all(&[NewLog { name, topic_id, config }]).remove(0)
    }

    /// The same for many different ones, each with its own outcome, in their order.
    pub fn create_all(&self, logs: &[NewLog]) -> Vec<Outcome<Arc<Log>>> {
        let _folders = self.inner.folders.lock();
        let placed = logs.iter().map(|log| Placed { log, folder: self.plain_folder(log) });
        self.create_placed(&placed.collect::<Vec<_>>())
    }

    /// Like [`Self::create_all`], but where another topic has a folder's name, the new one is named apart.
    pub fn create_all_apart(&self, logs: &[NewLog]) -> Vec<Outcome<Arc<Log>>> {
        let _folders = self.inner.folders.lock();
        let (suspects, mut new) = (self.suspects(), HashSet::new());
        // Most names are free, and then the other logs are not visited.
        let open: LazyCell<HashSet<_>, _> =
            LazyCell::new(|| self.logs().iter().map(|log| log.folder().to_owned()).collect());
        let is_free = |folder: &PathBuf| {
            matches!(self.inner.shared.fs.kind(folder), Ok(None)) || !open.contains(folder)
        };
        let place = |log: &'_ NewLog| {
            let plain = self.plain_folder(log);
            let apart = self.folder_with(log, layout::APART_FOLDER_SUFFIX);
            // A damaged folder that may be this very log's must stay in the way, or an empty log would take its place.
            let is_apart = suspects.iter().any(|it| {
                it.folder == apart || it.folder == plain && it.id.is_some_and(|id| id != log.id())
            });
            if is_apart || !is_free(&plain) || !new.insert(plain.clone()) { apart } else { plain }
        };
        let placed = logs.iter().zip(logs.iter().map(place));
        self.create_placed(&placed.map(|(log, folder)| Placed { log, folder }).collect::<Vec<_>>())
    }

    fn create_placed(&self, logs: &[Placed<'_>]) -> Vec<Outcome<Arc<Log>>> {
        let shared = &self.inner.shared;
        let position = shared.journal().position();
        let filled = logs.iter().zip(self.fill_folders(logs, position));
        let name = |new: &Placed<'_>| {
            shared
                .fs
                .rename(&self.provisional(new), &new.folder)
                .map_err(|error| self.give_up(new, &error))
        };
        let named: Vec<_> = filled.map(|(new, filled)| filled.and_then(|()| name(new))).collect();
        let synced = shared.fs.sync_dir(&shared.path);
        let open = |(new, named): (&Placed<'_>, Outcome<()>)| {
            named?;
            if let Err(error) = &synced {
                // Under its own name it would be in the way of the next attempt.
                let _ = shared.fs.rename(&new.folder, &self.provisional(new));
                return Err(self.io_error(new, error));
            }
            Ok(self.add_log(new, position))
        };
        logs.iter().zip(named).map(open).collect()
    }

    /// Makes the provisional folders, whole and durable.
    fn fill_folders(&self, logs: &[Placed<'_>], position: u64) -> Vec<Outcome<()>> {
        let shared = &self.inner.shared;
        if logs.len() >= FEW_LOGS
            && let Ok(Some(volume)) = shared.fs.volume(&shared.path)
        {
            let filled = logs.iter().map(|new| self.fill_folder(new, position, false)).collect();
            // The failure may concern another program's files. In that case each folder is created again and synced separately.
            if volume.sync_files_and_names().is_ok() {
                return filled;
            }
        }
        in_parallel(logs, shared.workers, |new| self.fill_folder(new, position, true))
            .unwrap_or_else(|error| logs.iter().map(|new| Err(self.give_up(new, &error))).collect())
    }

    fn fill_folder(&self, new: &Placed<'_>, position: u64, syncs: bool) -> Outcome<()> {
        let fs = &*self.inner.shared.fs;
        self.inner.shared.check_health()?;
        if self.log(&new.log.id()).is_some() {
            return Err(StorageError::Exists(new.log.id()));
        }
        if fs.kind(&new.folder).map_err(|error| self.io_error(new, &error))?.is_some() {
            return Err(StorageError::FolderTaken(new.log.name.clone()));
        }
        let folder = self.provisional(new);
        let fill = || {
            if fs.kind(&folder)?.is_some() {
                fs::remove_dir_all(fs, &folder)?;
            }
            fs.create_dir(&folder)?;
            let file =
                fs.open(&folder.join(layout::PARTITION_METADATA), OpenMode::CreateOrTruncate)?;
            file.write_all_at(
                layout::partition_metadata(new.log.topic_id, position).as_bytes(),
                0,
            )?;
            if syncs { file.sync_all().and_then(|()| fs.sync_dir(&folder)) } else { Ok(()) }
        };
        fill().map_err(|error| self.give_up(new, &error))
    }

    fn add_log(&self, new: &Placed<'_>, position: u64) -> Arc<Log> {
        let (id, shared) = (new.log.id(), &self.inner.shared);
        let core = PartitionLog::new(
            new.log.config.clone(),
            recovery::jitter_seed(id),
            shared.clock.now(),
        );
        let parts = LogParts {
            id,
            name: new.log.name.clone(),
            folder: new.folder.clone(),
            checkpoint: checkpoint_of(id, &core, position, ProducersAt::Empty),
            core,
            segments: BTreeMap::new(),
            is_checkpointed: true,
            is_cut_again: false,
            snapshots: Vec::new(),
            sound_snapshot: None,
        };
        let log = Arc::new(Log::new(Arc::clone(shared), parts));
        self.inner.logs.write().insert(id, Arc::clone(&log));
        log
    }

    /// Removes what was begun; if that fails too, the next attempt or start does it.
    fn give_up(&self, new: &Placed<'_>, error: &io::Error) -> StorageError {
        let _ = fs::remove_dir_all(&*self.inner.shared.fs, &self.provisional(new));
        self.io_error(new, error)
    }

    fn io_error(&self, new: &Placed<'_>, error: &io::Error) -> StorageError {
        if fs::is_out_of_space(error) {
            return StorageError::NoSpace;
        }
        let source = io::Error::new(error.kind(), error.to_string());
        StorageError::Io { path: new.folder.clone(), operation: "create a log", source }
    }

    fn plain_folder(&self, new: &NewLog) -> PathBuf {
        self.path().join(new.name.to_string())
    }

    fn provisional(&self, new: &Placed<'_>) -> PathBuf {
        self.folder_with(new.log, layout::NEW_FOLDER_SUFFIX)
    }

    fn folder_with(&self, new: &NewLog, suffix: &str) -> PathBuf {
        self.path().join(layout::unserved_folder(&new.name, new.topic_id, suffix))
    }
}
