//! Writing the dir's checkpoint: after a pass of the segment writer, or only because a high watermark has moved.
//!
//! A follower needs its high watermark after a crash, to refuse a leader that has lost committed records (G-HW). Passes can be hours
//! apart on a quiet dir. So the checkpoint is also written without one: one file for all logs, and no segment is touched.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use thalweg_env::fs;

use super::Inner;
use super::work::Writing;
use crate::checkpoint::{self, Change, Growing, LogCheckpoint};
use crate::error::DirFailed;
use crate::layout;
use crate::log::Log;

/// The least time from any checkpoint to one for high watermarks alone. The segment writer rests as long when it has nothing to do.
const INTERVAL_NS: u64 = 1_000_000_000;

impl Inner {
    /// [`Inner::store_high_watermarks`], if the interval is over.
    pub(super) fn step_high_watermarks(&self, writing: &mut Writing) -> Result<bool, DirFailed> {
        let waited_ns = self.shared.clock.monotonic_ns().saturating_sub(writing.checkpointed_at_ns);
        if waited_ns < INTERVAL_NS { Ok(false) } else { self.store_high_watermarks(writing) }
    }

    /// Writes the checkpoint if a high watermark has moved. Says whether it did.
    pub(super) fn store_high_watermarks(&self, writing: &mut Writing) -> Result<bool, DirFailed> {
        if !self.shared.high_watermark_moved.load(Ordering::Acquire) {
            return Ok(false);
        }
        self.shared.check_health()?;
        match self.write_checkpoint(writing) {
            Ok(_) => Ok(true),
            // No acknowledgement depends on it, so it can wait for the next interval.
            Err(error) if fs::is_out_of_space(&error) => Ok(false),
            Err(error) => Err(self.shared.fail("write the checkpoint", error)),
        }
    }

    /// Returns the entries that it has written. They include those of all logs whose segments were written since the last call.
    pub(super) fn write_checkpoint(&self, writing: &mut Writing) -> io::Result<Vec<LogCheckpoint>> {
        let shared = &self.shared;
        writing.checkpointed_at_ns = shared.clock.monotonic_ns();
        // Before the logs are listed and read: a later move is for the next checkpoint.
        let has_moved = shared.high_watermark_moved.swap(false, Ordering::AcqRel);
        let mut logs: Vec<_> = self.logs.read().values().cloned().collect();
        logs.retain(|log| !log.is_deleted());
        // However far this gets on a full disk: old or new, what is there is whole and true.
        let written = match append_change(&logs, writing) {
            Ok(Some(entries)) => Ok(entries),
            Ok(None) => self.replace_checkpoint(&logs, writing),
            Err(error) => Err(error),
        };
        if written.is_err() {
            shared.high_watermark_moved.fetch_or(has_moved, Ordering::AcqRel);
        }
        written
    }

    fn replace_checkpoint(
        &self,
        logs: &[Arc<Log>],
        writing: &mut Writing,
    ) -> io::Result<Vec<LogCheckpoint>> {
        let (fs, path) = (&*self.shared.fs, self.shared.path.join(layout::CHECKPOINT));
        let mut whole = Change::default();
        logs.iter().for_each(|log| log.add_checkpoint(&mut whole, true));
        whole.logs.extend(self.suspect_checkpoints.lock().values().cloned());
        let bytes = checkpoint::encode(&whole.logs);
        if (checkpoint::HEAD_BYTES + bytes.len()) as u64 > checkpoint::BYTES_MAX {
            // The next start would refuse to read it.
            return Err(io::Error::other("this broker has too many partitions and producers"));
        }
        writing.checkpoint = Some(Growing::create(fs, &path, &bytes)?);
        Ok(whole.logs)
    }
}

/// `None` if the file has to be replaced instead. After a failure the next call says so, because the logs count their changes as written.
fn append_change(
    logs: &[Arc<Log>],
    writing: &mut Writing,
) -> io::Result<Option<Vec<LogCheckpoint>>> {
    let Some(file) = writing.checkpoint.take() else { return Ok(None) };
    let mut change = Change::default();
    logs.iter().for_each(|log| log.add_checkpoint(&mut change, false));
    writing.checkpoint = file.append(&change)?;
    Ok(writing.checkpoint.is_some().then_some(change.logs))
}
