//! Measures how long the broker waits for its disk.
//!
//! Disk threads only register their operations. Heartbeats measure the time, because a thread that hangs can report nothing.

use std::collections::VecDeque;

use parking_lot::Mutex;
use thalweg_metadata_core::Flush;
use thalweg_storage::TimedFlush;
use thalweg_types::Moment;

/// Flushes that the median is taken of. They are few, because a slow disk makes few.
const FLUSHES_KEPT: usize = 9;

/// Older flushes say nothing about the disk of an idle broker.
const FLUSH_AGE_MS_MAX: u64 = 30_000;

#[derive(Debug, Default)]
pub(crate) struct DiskWatch(Mutex<Watched>);

#[derive(Debug, Default)]
struct Watched {
    begun_count: u64,
    /// The operations in progress, by number.
    waits: Vec<(u64, SeenAt)>,
    flushes: VecDeque<(Flush, SeenAt)>,
}

/// When a heartbeat first saw it.
type SeenAt = Option<Moment>;

/// An operation that waits for the disk. Drop it when the operation has ended.
#[derive(Debug)]
pub struct DiskWait<'a> {
    watch: &'a DiskWatch,
    number: u64,
}

impl DiskWatch {
    pub(crate) fn begin(&self) -> DiskWait<'_> {
        let mut watched = self.0.lock();
        watched.begun_count += 1;
        let number = watched.begun_count;
        watched.waits.push((number, None));
        DiskWait { watch: self, number }
    }

    pub(crate) fn flushed(&self, TimedFlush { took, bytes, .. }: TimedFlush) {
        let flush = Flush { ms: u64::try_from(took.as_millis()).unwrap_or(u64::MAX), bytes };
        let flushes = &mut self.0.lock().flushes;
        flushes.truncate(FLUSHES_KEPT - 1);
        flushes.push_front((flush, None));
    }

    /// The longest wait in progress, in milliseconds.
    pub(crate) fn wait_ms(&self, now: Moment) -> u64 {
        let waits = &mut self.0.lock().waits;
        waits.iter_mut().map(|(_, seen_at)| age_ms(seen_at, now)).max().unwrap_or(0)
    }

    /// `None` without enough recent flushes to outvote a few unlucky ones.
    pub(crate) fn median_flush(&self, now: Moment) -> Option<Flush> {
        let flushes = &mut self.0.lock().flushes;
        flushes.retain_mut(|(_, seen_at)| age_ms(seen_at, now) <= FLUSH_AGE_MS_MAX);
        let mut sorted: Vec<_> = flushes.iter().map(|(flush, _)| *flush).collect();
        sorted.sort_unstable();
        (sorted.len() > FLUSHES_KEPT / 2).then(|| sorted[sorted.len() / 2])
    }
}

fn age_ms(seen_at: &mut SeenAt, now: Moment) -> u64 {
    now.ms_since(*seen_at.get_or_insert(now))
}

impl Drop for DiskWait<'_> {
    fn drop(&mut self) {
        self.watch.0.lock().waits.retain(|(number, _)| *number != self.number);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn one_long_wait_counts_and_many_short_ones_do_not() {
        let watch = DiskWatch::default();
        for second in 0..10 {
            let _short = watch.begin();
            assert_eq!(watch.wait_ms(Moment(second * 1_000)), 0);
        }
        let long = watch.begin();
        assert_eq!(watch.wait_ms(Moment(10_000)), 0);
        drop(watch.begin());
        assert_eq!(watch.wait_ms(Moment(17_000)), 7_000);
        drop(long);
        assert_eq!(watch.wait_ms(Moment(18_000)), 0);
    }

    #[test]
    fn the_median_follows_most_of_the_latest_flushes_and_expires() {
        let watch = DiskWatch::default();
        let median_after = |count, ms, now| {
            let took = Duration::from_millis(ms);
            let flush = TimedFlush { took, bytes: 1, beside_segment_writes: false };
            (0..count).for_each(|_| watch.flushed(flush));
            watch.median_flush(Moment(now)).map(|flush| flush.ms)
        };
        assert_eq!(median_after(1, 900, 0), None);
        assert_eq!(median_after(100, 2, 0), Some(2));
        assert_eq!(median_after(4, 900, 0), Some(2));
        assert_eq!(median_after(1, 900, 0), Some(900));
        assert_eq!(median_after(0, 0, FLUSH_AGE_MS_MAX + 1), None);
    }
}
