//! Which of a segment's cached pages are known to be right: those that this process has written, or has read and verified (D2).
//!
//! Being in the page cache proves nothing, because the kernel may have dropped a page and read it ahead again. It reads ahead only of a read
//! that meets a missing page, or one that was itself read ahead. So every read that leaves the checked pages makes all later ones unchecked.
//! For example, if a reader finds the first MiB of a written segment gone, it and all who follow verify the rest once more.

use std::ops::Range;

use thalweg_record::BatchHeader;

/// Readers at more places than this make each other verify again.
const RANGES_MAX: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Checked {
    /// Positions of whole batches, in order and with gaps between them.
    ranges: Vec<Range<u64>>,
    has_unusual_batch: bool,
}

/// Whether a consumer can get the batch unseen: it has a record for each of its offsets, and no transaction can hide them.
pub(crate) fn is_ordinary(header: &BatchHeader) -> bool {
    let offset_count = header.next_offset().records_since(header.base_offset);
    i64::from(header.record_count) == offset_count
        && !header.attributes.is_transactional()
        && !header.attributes.is_control()
}

impl Checked {
    pub(crate) fn covers(&self, positions: &Range<u64>) -> bool {
        self.ranges.iter().any(|it| it.start <= positions.start && positions.end <= it.end)
    }

    /// Whether all checked batches are [ordinary](is_ordinary).
    pub(crate) fn is_all_ordinary(&self) -> bool {
        !self.has_unusual_batch
    }

    /// Returns whether they were checked before.
    pub(crate) fn add(&mut self, mut positions: Range<u64>, is_all_ordinary: bool) -> bool {
        if self.covers(&positions) {
            return true;
        }
        self.has_unusual_batch |= !is_all_ordinary;
        self.ranges.retain(|it| {
            let is_apart = it.end < positions.start || positions.end < it.start;
            if !is_apart {
                positions = it.start.min(positions.start)..it.end.max(positions.end);
            }
            is_apart
        });
        if self.ranges.len() == RANGES_MAX
            && let Some(shortest) = (0..RANGES_MAX).min_by_key(|at| length(&self.ranges[*at]))
        {
            self.ranges.remove(shortest);
        }
        self.ranges.insert(self.ranges.partition_point(|it| it.end < positions.start), positions);
        false
    }

    /// A read of `positions` finds only their first `cached_bytes` in the page cache.
    pub(super) fn note_read(&mut self, positions: &Range<u64>, cached_bytes: u64) {
        if cached_bytes < length(positions) || !self.covers(positions) {
            let end = positions.start + cached_bytes;
            self.ranges.retain_mut(|it| {
                it.end = it.end.min(end);
                !it.is_empty()
            });
        }
    }
}

fn length(positions: &Range<u64>) -> u64 {
    positions.end - positions.start
}

#[cfg(test)]
mod tests {
    use thalweg_env::{Random as _, SeededRandom};

    use super::*;

    const PAGES: u64 = 64;

    /// The model's kernel drops pages at random, and reads ahead by any amount whenever it may.
    #[test]
    fn a_page_that_was_read_from_the_disk_counts_as_checked_only_after_its_check() {
        #[derive(Debug, Clone, Copy, PartialEq)]
        enum Page {
            Missing,
            Unverified,
            Verified,
        }
        let mut hit_count = 0;
        for seed in 0..300 {
            let (random, mut checked) = (SeededRandom::new(seed), Checked::default());
            let mut pages = [Page::Verified; PAGES as usize];
            checked.add(0..PAGES, true);
            for _ in 0..200 {
                let start = random.below(PAGES);
                let positions = start..PAGES.min(start + 1 + random.below(4));
                let (start, end) = (start as usize, positions.end as usize);
                if random.below(20) == 0 {
                    pages[start..end].fill(Page::Missing);
                    continue;
                }
                let cached =
                    pages[start..end].iter().take_while(|it| **it != Page::Missing).count();
                let is_verified = pages[start..end].iter().all(|it| *it == Page::Verified);
                if cached == end - start && checked.covers(&positions) {
                    assert!(is_verified, "seed {seed}");
                    hit_count += 1;
                }
                checked.note_read(&positions, cached as u64);
                let ahead = if is_verified { 0 } else { random.below(PAGES) as usize };
                let loaded = pages.iter_mut().take(end + ahead).skip(start);
                loaded.filter(|it| **it == Page::Missing).for_each(|it| *it = Page::Unverified);
                // Other reads only look at headers.
                if random.below(4) > 0 {
                    pages[start..end].fill(Page::Verified);
                    checked.add(positions, true);
                }
                assert!(checked.ranges.len() <= RANGES_MAX);
                assert!(checked.ranges.is_sorted_by(|one, next| one.end < next.start));
            }
        }
        assert!(hit_count > 5_000, "{hit_count}");
    }
}
