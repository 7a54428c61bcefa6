//! The records of one partition that were sent to a subscriber, and that it has not acknowledged.
//!
//! Offsets have gaps, so only those of real records are listed. They are kept as runs, and a client that finishes its records roughly in
//! order needs only a few.

use std::collections::BTreeMap;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Unfinished {
    /// By the offset after each run, because records are mostly taken from a run's start.
    runs: BTreeMap<i64, Run>,
    count: usize,
    /// Of all records that were added.
    added_count: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    start: i64,
    /// How many records were added before the one at `start`.
    place: usize,
}

impl Unfinished {
    /// The offsets must ascend, and be above all earlier ones.
    pub(super) fn add(&mut self, offsets: &[i64]) {
        for neighbours in offsets.chunk_by(|a, b| a.checked_add(1) == Some(*b)) {
            let (start, count) = (neighbours[0], neighbours.len());
            let run = self.runs.remove(&start).unwrap_or(Run { start, place: self.added_count });
            self.runs.insert(neighbours[count - 1].saturating_add(1), run);
            self.count += count;
            self.added_count += count;
        }
    }

    /// Does nothing if the record is not listed.
    pub(super) fn remove(&mut self, offset: i64) {
        let Some((end, run)) = self.run_of(offset) else { return };
        if run.start < offset {
            self.runs.insert(offset, run);
        }
        if offset + 1 < end {
            self.runs.insert(end, run.rest_from(offset + 1));
        } else {
            self.runs.remove(&end);
        }
        self.count -= 1;
    }

    pub(super) fn remove_before(&mut self, next: i64) {
        while let Some(mut first) = self.runs.first_entry().filter(|it| it.get().start < next) {
            let (end, run) = (*first.key(), *first.get());
            self.count -= distance(run.start, end.min(next));
            if next < end {
                first.insert(run.rest_from(next));
            } else {
                first.remove();
            }
        }
    }

    /// Forgets that the records after this listed one were ever added.
    pub(super) fn forget_after(&mut self, offset: i64) {
        let Some((end, run)) = self.run_of(offset) else { return };
        let later = self.runs.split_off(&end);
        self.count -= later.iter().map(|(end, run)| distance(run.start, *end)).sum::<usize>();
        self.runs.insert(offset + 1, run);
        self.count += distance(run.start, offset + 1);
        self.added_count = run.rest_from(offset + 1).place;
    }

    /// Forgets the records from `offset` on. Returns the offset after the last unfinished one that remains.
    pub(super) fn forget_from(&mut self, offset: i64) -> Option<i64> {
        let last = self
            .runs
            .iter()
            .rfind(|(_, run)| run.start < offset)
            .map(|(end, _)| offset.min(*end) - 1);
        match last {
            Some(last) => self.forget_after(last),
            None => *self = Self::default(),
        }
        last.map(|last| last + 1)
    }

    /// Whether removing this record would make two runs of one.
    pub(super) fn is_inside_run(&self, offset: i64) -> bool {
        self.run_of(offset).is_some_and(|(end, run)| run.start < offset && offset + 1 < end)
    }

    pub(super) fn has(&self, offset: i64) -> bool {
        self.run_of(offset).is_some()
    }

    pub(super) fn first(&self) -> Option<i64> {
        self.runs.first_key_value().map(|(_, run)| run.start)
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn run_count(&self) -> usize {
        self.runs.len()
    }

    /// The number of records from the first unfinished one on, finished or not. After a crash, they would all be sent again.
    pub(super) fn span_count(&self) -> usize {
        self.runs.first_key_value().map_or(0, |(_, run)| self.added_count - run.place)
    }

    /// The run that has this record, with its end.
    fn run_of(&self, offset: i64) -> Option<(i64, Run)> {
        let (end, run) = self.runs.range(offset.checked_add(1)?..).next()?;
        (run.start <= offset).then_some((*end, *run))
    }
}

impl Run {
    fn rest_from(self, start: i64) -> Self {
        Self { start, place: self.place + distance(self.start, start) }
    }
}

fn distance(start: i64, end: i64) -> usize {
    usize::try_from(end.abs_diff(start)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn it_agrees_with_a_plain_list(steps in vec((0..12_u8, 0..40_i64, any::<u8>()), 0..80)) {
            // Every record that was sent, and whether it is unfinished.
            let (mut set, mut sent) = (Unfinished::default(), Vec::<(i64, bool)>::new());
            for (kind, back, bits) in steps {
                let next = sent.last().map_or(0, |(last, _)| last + 1);
                let offset = next + 1 - back;
                match kind {
                    0..3 => {
                        let present = (0..8).filter(|at| (bits | bits >> 1) >> at & 1 == 1);
                        let offsets: Vec<_> = present.map(|at: i64| next + at).collect();
                        set.add(&offsets);
                        sent.extend(offsets.into_iter().map(|offset| (offset, true)));
                    }
                    3 => {
                        set.remove_before(offset);
                        sent.iter_mut().for_each(|(at, is_open)| *is_open &= *at >= offset);
                    }
                    4 => {
                        set.forget_after(offset);
                        if sent.contains(&(offset, true)) {
                            sent.retain(|(at, _)| *at <= offset);
                        }
                    }
                    _ => {
                        let (run_count, splits) = (set.run_count(), set.is_inside_run(offset));
                        set.remove(offset);
                        prop_assert_eq!(set.run_count() > run_count, splits);
                        sent.iter_mut().for_each(|(at, is_open)| *is_open &= *at != offset);
                    }
                }
                let open: Vec<_> = sent.iter().filter(|it| it.1).map(|it| it.0).collect();
                let listed = set.runs.iter().flat_map(|(end, run)| run.start..*end);
                prop_assert_eq!(&listed.collect::<Vec<_>>(), &open);
                prop_assert_eq!((set.first(), set.count()), (open.first().copied(), open.len()));
                prop_assert_eq!(set.span_count(), sent.iter().skip_while(|it| !it.1).count());
                prop_assert_eq!(set.run_count(), open.chunk_by(|a, b| a + 1 == *b).count());
            }
        }
    }
}
