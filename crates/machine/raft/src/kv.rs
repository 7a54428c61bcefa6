//! The store of the materialised state: keys and values that can always be rebuilt from a snapshot and the log after it.
//!
//! The log, the vote and the snapshot are the source of truth; a store of this kind only saves a restart from applying the whole log again.
//! It may therefore lose its latest batches in a crash, as long as it loses them as a suffix: each batch names the position it brings the
//! state to, and both arrive together or not at all.

mod guarded;
mod memory;
mod mirrored;
mod simulated;
mod sled_store;
mod thread;

#[cfg(test)]
mod conformance;

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use thalweg_env::fs::{EntryKind, Fs, is_out_of_space, remove_dir_all};

pub(crate) use guarded::{AppliedState, Digest, Entries, GuardedKv};
pub use memory::MemoryKv;
pub use sled_store::SledKv;
pub(crate) use thread::{KvHandle, KvThread, PendingEntries, start};

use self::mirrored::MirroredKv;
use self::simulated::SimulatedKv;
use crate::machine::KvChange;

/// An ordered, rebuildable key-value store with a mark that records the log position of its contents.
///
/// Calls may block on a disk: they belong on a thread that may wait, never on a runtime's.
pub trait MetaKv: Send + Sync + 'static {
    /// The mark of the last batch, or `None` when the store is empty or a replacement was cut short.
    fn mark(&self) -> Result<Option<Bytes>, KvError>;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, KvError>;

    /// Applies the changes in order and moves the mark, atomically.
    fn write(&self, changes: &[KvChange], mark: &Bytes) -> Result<(), KvError>;

    /// Every key and value, in order of key. Not a snapshot in time: the caller keeps writers away.
    fn scan(&self) -> Result<Vec<(Bytes, Bytes)>, KvError>;

    /// Replaces all contents. If it is interrupted, the store has no mark.
    fn replace_all(&self, entries: &[(Bytes, Bytes)], mark: &Bytes) -> Result<(), KvError>;

    /// Returns when everything written before is on disk.
    fn flush(&self) -> Result<(), KvError>;
}

/// Which store to keep the materialised state in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum KvKind {
    /// On disk, beside the log.
    #[default]
    Sled,
    /// On a simulated disk, where it outlives a crash as sled would.
    Simulated,
    /// In memory: rebuilt from snapshot and log at every start.
    Memory,
}

/// Why the materialised state could not be read or written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KvError {
    /// The directory holds something that is not the state as written: set it aside and rebuild.
    #[error("stored state is damaged: {0}")]
    Damaged(String),
    #[error("cannot access {path}: {cause}")]
    Io { path: PathBuf, cause: String },
    #[error("the disk is full")]
    NoSpace,
    /// The store was closed.
    #[error("the metadata state store has stopped")]
    Stopped,
}

impl KvError {
    fn of_io(path: &Path, error: &io::Error) -> Self {
        if is_out_of_space(error) {
            return Self::NoSpace;
        }
        Self::Io { path: path.to_owned(), cause: error.to_string() }
    }
}

/// Opens the store of that kind, in `dir` if it needs one.
pub(crate) fn open(kind: KvKind, fs: &dyn Fs, dir: &Path) -> Result<Box<dyn MetaKv>, KvError> {
    Ok(match kind {
        KvKind::Sled => Box::new(MirroredKv::over(SledKv::open(dir))?),
        KvKind::Simulated => Box::new(MirroredKv::over(SimulatedKv::open(fs, dir))?),
        KvKind::Memory => Box::new(MemoryKv::default()),
    })
}

/// Moves unusable state aside for an operator to inspect, replacing any state that was moved aside earlier.
pub(crate) fn set_aside(fs: &dyn Fs, dir: &Path) -> Result<(), KvError> {
    let target = dir.with_extension("damaged");
    let moved = || {
        match fs.kind(&target)? {
            Some(EntryKind::File) => fs.remove_file(&target)?,
            Some(_) => remove_dir_all(fs, &target)?,
            None => {}
        }
        fs.kind(dir)?.map_or(Ok(()), |_| fs.rename(dir, &target))
    };
    moved().map_err(|error| KvError::of_io(&target, &error))
}
