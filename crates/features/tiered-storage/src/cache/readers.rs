//! Tracks sequential readers. A fetch does not identify its reader, so a reader is recognised when it asks for a later offset in the same
//! run or the next.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_types::{Moment, Offset};

use super::History;

/// A reader that has not come back for this long has left.
pub(super) const READER_MS: u64 = 5_000;

/// Further readers are served, but nothing is read ahead for them.
const READERS_MAX: usize = 16_384;

/// Ranges that are read ahead for one reader.
const DEPTH_MAX: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// The readers, by the offset that each asked for last.
    readers: BTreeMap<(History, Offset), Reader>,
    tidied: Moment,
}

#[derive(Debug, Clone, Copy)]
struct Reader {
    /// The end of the run that the reader found last.
    run_end: Offset,
    depth: usize,
    seen: Moment,
}

/// What one read says about its reader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step {
    /// The ranges to read ahead. Zero until the reader has continued.
    pub(crate) depth: usize,
    /// Whether it has moved so far that more should be read ahead.
    pub(crate) is_due: bool,
    /// The end of the run that it has left.
    pub(crate) passed: Option<Offset>,
}

impl Readers {
    pub(crate) fn count(&self) -> usize {
        self.readers.len()
    }

    /// Notes a read at `from`, which lies in `run` if the cache has one there.
    pub(crate) fn step(
        &mut self,
        history: History,
        from: Offset,
        run: Option<&Range<Offset>>,
        now: Moment,
    ) -> Step {
        if now.ms_since(self.tidied) >= READER_MS / 5 {
            self.readers.retain(|_, reader| now.ms_since(reader.seen) < READER_MS);
            self.tidied = now;
        }
        let run_start = run.map_or(from, |run| run.start);
        let nearest = self.readers.range((history, Offset::NONE)..=(history, from)).next_back();
        let (asked, before) = nearest
            .map(|((_, asked), reader)| (*asked, *reader))
            .filter(|(asked, reader)| *asked == from || run_start <= reader.run_end)
            .unwrap_or((from, Reader { run_end: Offset::NONE, depth: 0, seen: now }));
        self.readers.remove(&(history, asked));

        let run_end = run.map_or(before.run_end, |run| run.end);
        let has_entered = run_end != before.run_end;
        let depth = match before.depth {
            0 => usize::from(asked < from),
            depth if has_entered => (2 * depth).min(DEPTH_MAX),
            depth => depth,
        };
        if self.readers.len() < READERS_MAX {
            self.readers.insert((history, from), Reader { run_end, depth, seen: now });
        }
        let is_due = has_entered || depth != before.depth;
        Step { depth, is_due, passed: has_entered.then_some(before.run_end) }
    }
}
