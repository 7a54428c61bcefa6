//! When the journal's copies of erased records are overwritten: within a minute, and only after a log has erased something.
//!
//! A *sweep* marks all that the journal holds as stale, and waits for appends to overwrite it. It then ends the active file if necessary,
//! and writes zeros over what is left (`journal/erase.rs`). An erasure during a sweep waits for the next one, so it takes two sweeps at
//! most. A dir begins with a sweep, because it does not know what was erased before its start.

use std::io;
use std::sync::atomic::Ordering;

use thalweg_env::fs::is_out_of_space;

use super::Inner;
use super::pace::Hurry;
use crate::error::DirFailed;
use crate::journal::Erasing;

/// How long a sweep waits. A busy dir reuses its files in this time, and so does not write their bytes a third time.
const WAIT_NS: u64 = 15_000_000_000;

/// A sweep of this age no longer gives way to flushes. That leaves it ten seconds of its half of the minute.
const LATE_NS: u64 = 20_000_000_000;

/// How long a sweep works between two passes. A fixed amount of bytes would leave it no share of a busy segment writer.
const TURN_NS: u64 = 250_000_000;

/// A sweep that is under way.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sweep {
    /// On the monotonic clock.
    pub(super) begun_ns: u64,
}

impl Inner {
    /// Begins, advances or ends a sweep, and says whether there is more to do at once. The caller holds `writing`.
    pub(super) fn step_sweep(&self, sweep: &mut Option<Sweep>) -> Result<bool, DirFailed> {
        let shared = &self.shared;
        if self.is_as_old(*sweep, WAIT_NS) {
            shared.check_health()?;
            match self.erase_for_a_turn() {
                Ok(Erasing::Zeroed | Erasing::Switched) => return Ok(true),
                Ok(Erasing::Waiting) => {}
                Ok(Erasing::Done) => *sweep = None,
                // A copy-on-write file system needs space even to overwrite. The next step tries again.
                Err(error) if is_out_of_space(&error) => {}
                Err(error) => return Err(shared.fail("erase old journal entries", error)),
            }
        }
        if sweep.is_none() && shared.has_erased.swap(false, Ordering::AcqRel) {
            shared.journal().mark_stale();
            *sweep = Some(Sweep { begun_ns: shared.clock.monotonic_ns() });
        }
        Ok(false)
    }

    fn erase_for_a_turn(&self) -> io::Result<Erasing> {
        let (clock, mut next_piece) = (&self.shared.clock, self.next_piece());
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
