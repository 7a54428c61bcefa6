//! The file `scrub`, which lets a pass continue after a restart and makes the scrubber find known damage again at once.
//!
//! It is a cache. Without it, a new pass begins.
//!
//! ```text
//! began=1798000000000                           of the current or last pass
//! completed=1797500000000                       if a pass was ever completed
//! next=TOPIC_ID 3 4500                          partition and offset, while a pass is under way
//! damaged=orders-3/00000000000000000000.log     any number of these
//! checksum=5d1c07aa                             CRC-32C of the lines above
//! ```

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::PathBuf;

use thalweg_env::fs;
use thalweg_types::{Offset, PartitionIndex, Timestamp, TopicIdPartition};

use crate::dir::Shared;
use crate::layout;

/// A restart repeats at most this much of a pass, and the segment that was being read.
const SAVE_INTERVAL_NS: u64 = 30_000_000_000;

#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) began_at: Timestamp,
    pub(super) completed_at: Option<Timestamp>,
    pub(super) next: Option<(TopicIdPartition, Offset)>,
    /// Where the pass leaves the current log. Not stored.
    pub(super) log_end: Option<Offset>,
    pub(super) loaded_at: Timestamp,
    /// Relative to the log dir.
    damaged: BTreeSet<PathBuf>,
    saved_text: String,
    save_at_ns: u64,
}

impl Progress {
    /// Also queues the damaged files to be read again.
    pub(super) fn load(shared: &Shared) -> Self {
        let path = shared.path.join(layout::SCRUB);
        let bytes = fs::read_whole(&*shared.fs, &path, layout::TEXT_BYTES_MAX).ok().flatten();
        let stored = bytes.and_then(|bytes| Self::from_text(str::from_utf8(&bytes).ok()?));
        let stored = stored.unwrap_or_default();
        let damaged = stored.damaged.iter().map(|file| shared.path.join(file));
        shared.open_files.damages.unchecked.lock().extend(damaged);
        Self { loaded_at: shared.clock.now(), saved_text: stored.to_text(), ..stored }
    }

    pub(super) fn save_if_due(&mut self, shared: &Shared) {
        let damages = &shared.open_files.damages;
        let unchecked = damages.unchecked.lock().clone();
        let files = damages.all().into_iter().map(|damage| damage.path).chain(unchecked);
        let damaged = files
            .filter_map(|path| Some(path.strip_prefix(&shared.path).ok()?.to_owned()))
            .collect();
        let is_urgent = std::mem::replace(&mut self.damaged, damaged) != self.damaged;
        let (text, now_ns) = (self.to_text(), shared.clock.monotonic_ns());
        if text == self.saved_text || (now_ns < self.save_at_ns && !is_urgent) {
            return;
        }
        self.save_at_ns = now_ns + SAVE_INTERVAL_NS;
        match fs::replace_whole(&*shared.fs, &shared.path.join(layout::SCRUB), text.as_bytes()) {
            Ok(()) => self.saved_text = text,
            Err(error) => tracing::debug!(%error, "cannot store the scrubber's progress"),
        }
    }

    fn to_text(&self) -> String {
        let mut text = format!("began={}\n", self.began_at.0);
        if let Some(completed_at) = self.completed_at {
            let _ = writeln!(text, "completed={}", completed_at.0);
        }
        if let Some((id, offset)) = self.next {
            let _ = writeln!(text, "next={} {} {offset}", id.topic_id, id.partition);
        }
        for file in &self.damaged {
            let _ = writeln!(text, "damaged={}", file.display());
        }
        layout::with_checksum(text)
    }

    fn from_text(text: &str) -> Option<Self> {
        let mut progress = Self::default();
        for line in layout::without_checksum(text)?.lines() {
            match line.split_once('=')? {
                ("began", time) => progress.began_at = Timestamp(time.parse().ok()?),
                ("completed", time) => progress.completed_at = Some(Timestamp(time.parse().ok()?)),
                ("next", place) => {
                    let mut words = place.split(' ');
                    let topic_id = words.next()?.parse().ok()?;
                    let partition = PartitionIndex(words.next()?.parse().ok()?);
                    let offset = Offset(words.next()?.parse().ok()?);
                    progress.next = Some((TopicIdPartition { topic_id, partition }, offset));
                }
                ("damaged", file) => drop(progress.damaged.insert(file.into())),
                _ => return None,
            }
        }
        Some(progress)
    }
}
