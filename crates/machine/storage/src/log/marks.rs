//! The log's compaction state, where it changes without a swap: a follower adopts its leader's marks, or a new leader rebases its own.

use std::sync::atomic::Ordering;

use thalweg_log_core::PartitionLog;
use thalweg_log_core::compaction::{Adoption, State};
use thalweg_types::{LeaderEpoch, Offset};

use super::{Files, Log};
use crate::error::{StorageError, WriteError};
use crate::swap;

impl Log {
    pub fn compaction(&self) -> State {
        self.inspect(PartitionLog::compaction)
    }

    /// Tombstones and markers below this offset may be missing. It takes no lock, and covers every read that has returned.
    pub fn erased_to(&self) -> Offset {
        Offset(self.erased_to.load(Ordering::Acquire))
    }

    /// Does what a compacted leader requires of this follower, durably on return. Errors and waiting as for [`Log::restart`].
    pub fn adopt(&self, adoption: Adoption) -> Result<(), StorageError> {
        self.usable()?;
        if let Adoption::Restart { at, .. } = adoption {
            self.restart(at)?;
        }
        let _hurry = self.shared.hurry();
        let adopt = |mut state: State| {
            match adoption {
                Adoption::Extend(cleaned) => state.marks.extend(cleaned),
                Adoption::Restart { marks, .. } => state.marks = marks,
            }
            state
        };
        Ok(self.store_compaction(&mut self.files.lock(), adopt)?)
    }

    /// Takes over the state that recovery found.
    pub(crate) fn restore_compaction(&self, state: State) {
        self.set_compaction(&mut self.state.lock().core, state);
    }

    /// `core` is this log's, under its lock.
    pub(super) fn set_compaction(&self, core: &mut PartitionLog, state: State) {
        core.set_compaction(state);
        self.erased_to.store(state.marks.erased_to.0, Ordering::Release);
    }

    /// Before this log leads in `epoch`. Waits for the disk only if an unclean election has chosen an unfinished copy.
    pub(super) fn rebase_marks(&self, epoch: LeaderEpoch) -> Result<(), WriteError> {
        let rebased = |core: &PartitionLog| {
            core.compaction().marks.rebased(epoch, core.epochs(), core.offsets().log_end())
        };
        if self.inspect(rebased).is_none() {
            return Ok(());
        }
        let _hurry = self.shared.hurry();
        let mut files = self.files.lock();
        let marks = self.inspect(rebased);
        self.store_compaction(&mut files, |state| State {
            marks: marks.unwrap_or(state.marks),
            ..state
        })
    }

    /// Changes the state, durably on return. Only the holder of the `files` lock may.
    pub(super) fn store_compaction(
        &self,
        _files: &mut Files,
        change: impl FnOnce(State) -> State,
    ) -> Result<(), WriteError> {
        let before = self.compaction();
        let state = change(before);
        // The folder name of a deleted log may belong to another one.
        if state != before && !self.is_deleted() {
            self.shared
                .ballast
                .spend_on(|| swap::store(self.place(), state))
                .map_err(|error| self.shared.classify("store the compaction state", error))?;
            self.set_compaction(&mut self.state.lock().core, state);
        }
        Ok(())
    }
}
