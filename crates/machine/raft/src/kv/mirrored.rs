//! The state in memory with a copy on disk, which is given up when the disk is full.
//!
//! The copy only saves a start some time, so it must not stop a member that could still decide to delete something. sled does not recover
//! from a failed write: the copy stays behind until the next start, which catches up from snapshot and log.

use bytes::Bytes;
use parking_lot::Mutex;

use super::{KvError, MemoryKv, MetaKv};
use crate::machine::KvChange;

pub(super) struct MirroredKv<Stored> {
    memory: MemoryKv,
    stored: Mutex<Option<Stored>>,
}

impl<Stored: MetaKv> MirroredKv<Stored> {
    /// With what the store holds; empty if it had no space to open.
    pub(super) fn over(opened: Result<Stored, KvError>) -> Result<Self, KvError> {
        let loaded = opened.and_then(|stored| Ok((MemoryKv::copy_of(&stored)?, stored)));
        let (memory, stored) = unless_full(loaded)?.unzip();
        Ok(Self { memory: memory.unwrap_or_default(), stored: Mutex::new(stored) })
    }

    fn change(&self, change: impl Fn(&dyn MetaKv) -> Result<(), KvError>) -> Result<(), KvError> {
        let mut stored = self.stored.lock();
        if let Some(kv) = &*stored
            && unless_full(change(kv))?.is_none()
        {
            *stored = None;
        }
        change(&self.memory)
    }
}

fn unless_full<T>(result: Result<T, KvError>) -> Result<Option<T>, KvError> {
    if matches!(result, Err(KvError::NoSpace)) {
        tracing::warn!(
            "no disk space for the metadata state store; keeping the state in memory until the \
             next restart"
        );
        return Ok(None);
    }
    result.map(Some)
}

impl<Stored: MetaKv> MetaKv for MirroredKv<Stored> {
    fn mark(&self) -> Result<Option<Bytes>, KvError> {
        self.memory.mark()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.memory.get(key)
    }

    fn scan(&self) -> Result<Vec<(Bytes, Bytes)>, KvError> {
        self.memory.scan()
    }

    fn write(&self, changes: &[KvChange], mark: &Bytes) -> Result<(), KvError> {
        self.change(|kv| kv.write(changes, mark))
    }

    fn replace_all(&self, entries: &[(Bytes, Bytes)], mark: &Bytes) -> Result<(), KvError> {
        self.change(|kv| kv.replace_all(entries, mark))
    }

    fn flush(&self) -> Result<(), KvError> {
        self.change(|kv| kv.flush())
    }
}
