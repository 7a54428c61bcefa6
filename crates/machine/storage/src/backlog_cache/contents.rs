//! Which runs the read cache keeps: those that a reader is about to reach.
//!
//! Evicting the least recently used run would fail a backlog that is larger than the cache, because that is the one which a slower
//! reader needs next. So the cache notes where readers stand. Runs that all have passed go first, which lets a lone reader reuse a
//! little memory. The cache grows only for readers behind others. At its bound, the run that is farthest ahead of a reader goes.
//!
//! ```text
//!   runs of a segment   [passed] [passed] [ 1 ] [ 2 ] [ 3 ] [ 4 ] [ 1 ] [ 2 ]      numbers: the distance
//!   readers                               ^                       ^
//! ```

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_types::Offset;

use super::Run;

/// Passed runs stay while the cache is smaller than this, for readers that start a moment later.
const FLOOR_BYTES: usize = 64 << 20;

/// Runs this close to a reader are being read or were read ahead for it. Evicting one would only have it read twice.
const NEAR_RUNS: usize = 2;

/// A reader that has not come back for this long has left.
const READER_NS: u64 = 5_000_000_000;

/// A run that nobody waits for is dropped after this long.
const RUN_NS: u64 = 30_000_000_000;

/// Positions remembered for one segment.
const READERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Contents {
    /// By the segment's id.
    segments: BTreeMap<u64, Cached>,
    memory_bytes: usize,
}

/// The cached runs and the readers of one segment. Times are on the monotonic clock.
#[derive(Debug, Default)]
struct Cached {
    /// By their next offset, with the time at which each was loaded. They may overlap.
    runs: BTreeMap<Offset, (Run, u64)>,
    /// Oldest first. Fetches do not say who reads, so a reader is recognised by the offset that it asks for.
    readers: Vec<Reader>,
}

#[derive(Debug)]
struct Reader {
    /// The offsets that it read last. It usually continues at their end, but comes back for the rest if it had no room for all.
    got: Range<Offset>,
    read_ns: u64,
}

impl Contents {
    pub(super) fn run_with(&self, segment: u64, offset: Offset) -> Option<&Run> {
        let (_, (run, _)) =
            self.segments.get(&segment)?.runs.range(Offset(offset.0 + 1)..).next()?;
        run.offsets().contains(&offset).then_some(run)
    }

    /// The last of the runs that follow on from `run` without a gap, or the first that `is_enough`.
    pub(super) fn last_following<'a>(
        &'a self,
        segment: u64,
        mut run: &'a Run,
        is_enough: impl Fn(&Run) -> bool,
    ) -> &'a Run {
        while !is_enough(run)
            && let Some(next) = self.run_with(segment, run.next_offset)
        {
            run = next;
        }
        run
    }

    /// Whether `offset` is not here, and a reader has yet to reach it.
    pub(super) fn is_wanted(&self, segment: u64, offset: Offset) -> bool {
        let hindmost = self.segments.get(&segment).and_then(Cached::hindmost_reader);
        hindmost.is_some_and(|it| it <= offset) && self.run_with(segment, offset).is_none()
    }

    pub(super) fn insert(&mut self, segment: u64, run: Run, now_ns: u64) {
        self.memory_bytes += run.memory_bytes;
        let runs = &mut self.segments.entry(segment).or_default().runs;
        if let Some((replaced, _)) = runs.insert(run.next_offset, (run, now_ns)) {
            self.memory_bytes -= replaced.memory_bytes;
        }
    }

    /// The reader that stood at `from`, or a new one, stands at `to` now.
    pub(super) fn move_reader(&mut self, segment: u64, from: Offset, to: Offset, now_ns: u64) {
        let readers = &mut self.segments.entry(segment).or_default().readers;
        let came_back = || readers.iter().position(|it| it.got.start < from && from < it.got.end);
        let known = readers.iter().position(|it| it.got.end == from).or_else(came_back);
        if let Some(at) = known.or_else(|| (readers.len() == READERS_MAX).then_some(0)) {
            readers.remove(at);
        }
        readers.push(Reader { got: from..to, read_ns: now_ns });
    }

    /// Evicts passed runs, oldest first, until a run of `bytes` fits below the floor.
    pub(super) fn evict_passed(&mut self, bytes: usize, bytes_max: usize) -> Vec<Run> {
        let mut evicted = Vec::new();
        while self.memory_bytes + bytes > FLOOR_BYTES.min(bytes_max / 2) {
            let passed = self.segments.iter().filter_map(|(segment, cached)| {
                let (key, (_, loaded_ns)) = cached.runs.first_key_value()?;
                cached.is_passed(*key).then_some((*loaded_ns, *segment, *key))
            });
            let Some((_, segment, key)) = passed.min() else { break };
            evicted.extend(self.remove(segment, key));
        }
        evicted
    }

    /// Evicts the run that will be needed last, unless every run is near a reader.
    pub(super) fn evict_farthest(&mut self) -> Option<Run> {
        let distances = self.segments.iter().flat_map(|(segment, cached)| {
            cached.distances().map(|(distance, key)| (distance, *segment, key))
        });
        let (_, segment, key) = distances.max().filter(|(distance, ..)| *distance > NEAR_RUNS)?;
        self.remove(segment, key)
    }

    fn remove(&mut self, segment: u64, key: Offset) -> Option<Run> {
        let (run, _) = self.segments.get_mut(&segment)?.runs.remove(&key)?;
        self.memory_bytes -= run.memory_bytes;
        Some(run)
    }

    /// Forgets readers that have left, and evicts old runs that nobody waits for. Also says whether nothing is left.
    pub(super) fn expire(&mut self, now_ns: u64) -> (Vec<Run>, bool) {
        let mut expired = Vec::new();
        self.segments.retain(|_, cached| {
            cached.readers.retain(|reader| now_ns < reader.read_ns + READER_NS);
            while let Some((key, (_, loaded_ns))) = cached.runs.first_key_value()
                && cached.is_passed(*key)
                && now_ns >= loaded_ns + RUN_NS
            {
                expired.extend(cached.runs.pop_first().map(|(_, (run, _))| run));
            }
            !cached.runs.is_empty() || !cached.readers.is_empty()
        });
        self.memory_bytes -= expired.iter().map(|run| run.memory_bytes).sum::<usize>();
        (expired, self.segments.is_empty())
    }
}

impl Cached {
    fn hindmost_reader(&self) -> Option<Offset> {
        self.readers.iter().map(|reader| reader.got.end).min()
    }

    fn is_passed(&self, next_offset: Offset) -> bool {
        self.hindmost_reader().is_none_or(|reader| reader >= next_offset)
    }

    /// For each run, its key and how many runs the nearest reader behind it reads until it has that one.
    fn distances(&self) -> impl Iterator<Item = (usize, Offset)> {
        self.runs.keys().scan((usize::MAX, Offset::NONE), |(distance, previous), key| {
            let is_entered = self.readers.iter().any(|it| (*previous..*key).contains(&it.got.end));
            *distance = if is_entered { 1 } else { distance.saturating_add(1) };
            *previous = *key;
            Some((*distance, *key))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_that_comes_back_for_the_rest_leaves_nobody_behind() {
        let mut contents = Contents::default();
        let mut hindmost_after = |from, to| {
            contents.move_reader(1, Offset(from), Offset(to), 0);
            contents.segments[&1].hindmost_reader()
        };
        hindmost_after(0, 100);
        assert_eq!(hindmost_after(90, 200), Some(Offset(200)));
        assert_eq!(hindmost_after(200, 300), Some(Offset(300)));
        assert_eq!(hindmost_after(200, 250), Some(Offset(250)), "a second reader");
        assert_eq!(hindmost_after(300, 400), Some(Offset(250)));
    }
}
