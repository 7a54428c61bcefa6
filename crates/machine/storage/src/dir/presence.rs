//! Noticing that the directory, or a file that is being written, was removed.
//!
//! Writes and flushes of an open file succeed after its name is gone, and everything in it is lost at the next stop. So the segment writer
//! looks for the names once a second, and a missing one fails the dir.

use std::io;

use thalweg_env::fs::check_present;

use super::Inner;
use crate::error::DirFailed;
use crate::layout;

/// A little less than the segment writer rests when it has nothing to do.
const INTERVAL_NS: u64 = 900_000_000;

/// Logs looked at each time, in turn: thousands of idle ones must cost next to nothing.
const LOGS_PER_CHECK: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Presence {
    /// On the monotonic clock.
    checked_at_ns: u64,
    /// Position among the logs of the next one to look at.
    next_log: usize,
}

impl Inner {
    /// The caller holds `writing`, so no folder is retired meanwhile.
    pub(super) fn check_presence(&self, presence: &mut Presence) -> Result<(), DirFailed> {
        let now_ns = self.shared.clock.monotonic_ns();
        if now_ns.saturating_sub(presence.checked_at_ns) < INTERVAL_NS {
            return Ok(());
        }
        presence.checked_at_ns = now_ns;
        self.look_for_names(&mut presence.next_log)
            .map_err(|error| self.shared.fail("verify its files", error))
    }

    fn look_for_names(&self, next_log: &mut usize) -> io::Result<()> {
        let shared = &self.shared;
        self.lock.check_in_place()?;
        check_present(&*shared.fs, &shared.path.join(layout::STORAGE_META))?;
        shared.journal().paths().iter().try_for_each(|path| check_present(&*shared.fs, path))?;
        let logs: Vec<_> =
            self.logs.read().values().skip(*next_log).take(LOGS_PER_CHECK).cloned().collect();
        *next_log = if logs.len() < LOGS_PER_CHECK { 0 } else { *next_log + LOGS_PER_CHECK };
        logs.iter().try_for_each(|log| log.check_present())
    }
}
