//! When the journal's copies of erased records are overwritten: within a minute, and only after a log has erased something.
//!
//! A *sweep* marks all that the journal holds as stale, and waits for appends to overwrite it. It then ends the active file if necessary,
//! and writes zeros over what is left (`journal/erase.rs`). An erasure during a sweep waits for the next one, so it takes two sweeps at
//! most. A dir begins with a sweep, because it does not know what was erased before its start.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use thalweg_env::fs::is_out_of_space;

use super::pace::Hurry;
use super::{Inner, LogDir};
use crate::error::DirFailed;
use crate::journal::Erasing;
use crate::layout::{DELETED_FILE_SUFFIX, DELETED_FOLDER_SUFFIX};

/// How long a sweep waits. A busy dir reuses its files in this time, and so does not write their bytes a third time.
const WAIT_NS: u64 = 15_000_000_000;

/// The zeros are then written at a rate that would fill the whole journal in this time. A burst would make a throttled volume stall flushes.
const ZEROING_SECONDS: u64 = 7;

/// A sweep of this age no longer gives way to flushes. That leaves it five seconds of its half of the minute.
const LATE_NS: u64 = 25_000_000_000;

/// How long a sweep works between two passes. A fixed amount of bytes would leave it no share of a busy segment writer.
const TURN_NS: u64 = 250_000_000;

/// A sweep that is under way.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sweep {
    /// On the monotonic clock.
    begun_ns: u64,
    /// It cannot go on before the segments have what the journal holds.
    pub(super) is_waiting: bool,
}

impl Sweep {
    pub(super) fn begin(now_ns: u64) -> Self {
        Self { begun_ns: now_ns, is_waiting: false }
    }
}

/// The sweeps since the start.
#[derive(Debug)]
pub(super) struct SweepCounts {
    begun: AtomicU64,
    ended: AtomicU64,
    /// The number of completed sweeps that a caller waits for. Until it is reached, sweeps do not wait for appends.
    awaited: AtomicU64,
}

impl Default for SweepCounts {
    /// A dir begins with a sweep.
    fn default() -> Self {
        Self { begun: 1.into(), ended: 0.into(), awaited: 0.into() }
    }
}

/// A request to remove from all files the records that the logs have deleted so far.
#[derive(Debug, Clone, Copy)]
pub struct Erasure {
    sweep_count: u64,
}

impl LogDir {
    /// Has the journal's copies of erased records overwritten now, and not within the minute.
    pub fn begin_erasure(&self) -> Erasure {
        let shared = &self.inner.shared;
        let sweep_count = shared.sweeps.begun.load(Ordering::SeqCst) + 1;
        shared.sweeps.awaited.fetch_max(sweep_count, Ordering::SeqCst);
        shared.wake_writer();
        Erasure { sweep_count }
    }

    /// Whether the journal is overwritten, and the files of deleted segments and logs are gone. Waits for the disk.
    pub fn has_erased(&self, erasure: Erasure) -> io::Result<bool> {
        let shared = &self.inner.shared;
        if shared.sweeps.ended.load(Ordering::SeqCst) < erasure.sweep_count
            || !shared.doomed.lock().is_empty()
        {
            shared.wake_writer();
            return Ok(false);
        }
        for log in self.logs() {
            if !self.names_in(log.folder(), DELETED_FILE_SUFFIX)?.is_empty() {
                return Ok(false);
            }
        }
        Ok(self.names_in(&shared.path, DELETED_FOLDER_SUFFIX)?.is_empty())
    }

    pub(super) fn names_in(&self, folder: &Path, suffix: &str) -> io::Result<Vec<String>> {
        let names = self.inner.shared.fs.list(folder)?.into_iter().map(|entry| entry.name);
        Ok(names.filter(|name| name.ends_with(suffix)).collect())
    }
}

impl Inner {
    /// Begins, advances or ends a sweep, and says whether there is more to do at once. The caller holds `writing`.
    pub(super) fn step_sweep(&self, sweep: &mut Option<Sweep>) -> Result<bool, DirFailed> {
        let (shared, counts) = (&self.shared, &self.shared.sweeps);
        let is_awaited =
            || counts.awaited.load(Ordering::SeqCst) > counts.ended.load(Ordering::SeqCst);
        if self.is_as_old(*sweep, if is_awaited() { 0 } else { WAIT_NS }) {
            shared.check_health()?;
            let erasing = self.erase_for_a_turn();
            let is_waiting = matches!(erasing, Ok(Erasing::Waiting | Erasing::Switched));
            *sweep = sweep.map(|it| Sweep { is_waiting, ..it });
            match erasing {
                Ok(Erasing::Zeroed | Erasing::Switched) => return Ok(true),
                Ok(Erasing::Waiting) => {}
                Ok(Erasing::Done) => {
                    *sweep = None;
                    counts.ended.fetch_add(1, Ordering::SeqCst);
                }
                // A copy-on-write file system needs space even to overwrite. The next step tries again.
                Err(error) if is_out_of_space(&error) => {}
                Err(error) => return Err(shared.fail("erase old journal entries", error)),
            }
        }
        if sweep.is_none() && (shared.has_erased.swap(false, Ordering::AcqRel) || is_awaited()) {
            counts.begun.fetch_add(1, Ordering::SeqCst);
            shared.journal().mark_stale();
            *sweep = Some(Sweep::begin(shared.clock.monotonic_ns()));
        }
        Ok(false)
    }

    fn erase_for_a_turn(&self) -> io::Result<Erasing> {
        let rate = self.shared.journal().total_bytes() / ZEROING_SECONDS;
        let (clock, mut next_piece) =
            (&self.shared.clock, self.next_piece(self.shared.pacer().at_least(rate)));
        let end_ns = clock.monotonic_ns() + TURN_NS;
        loop {
            let erasing = self.shared.journal().erase_stale(&mut next_piece)?;
            if erasing != Erasing::Zeroed || clock.monotonic_ns() >= end_ns {
                return Ok(erasing);
            }
        }
    }

    /// Gives the segment writer the disk's full rate if the sweep is late.
    pub(super) fn hurry_for(&self, sweep: Option<Sweep>) -> Option<Hurry<'_>> {
        self.is_as_old(sweep, LATE_NS).then(|| self.shared.hurry())
    }

    fn is_as_old(&self, sweep: Option<Sweep>, age_ns: u64) -> bool {
        sweep.is_some_and(|it| self.shared.clock.monotonic_ns() >= it.begun_ns + age_ns)
    }
}
