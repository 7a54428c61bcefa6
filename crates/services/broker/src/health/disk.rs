//! Measures how long the broker waits for its disk.
//!
//! Disk threads only register their operations. Heartbeats report them, because a thread that hangs can report nothing.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_metadata_core::Flush;
use thalweg_storage::TimedFlush;
use tokio::time::Instant;

/// Flushes that the median is taken of. They are few, because a slow disk makes few.
const FLUSHES_KEPT: usize = 9;

/// Older flushes say nothing about the disk of an idle broker.
const FLUSH_AGE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct DiskWatch(Mutex<Watched>);

#[derive(Debug, Default)]
struct Watched {
    begun_count: u64,
    /// The operations in progress, oldest first, each with its number and its start.
    waits: Vec<(u64, Instant)>,
    /// The newest first, each with its end.
    flushes: VecDeque<(Flush, Instant)>,
}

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
        watched.waits.push((number, Instant::now()));
        DiskWait { watch: self, number }
    }

    pub(crate) fn flushed(&self, TimedFlush { took, bytes, .. }: TimedFlush) {
        let flush = Flush { ms: milliseconds(took), bytes };
        let flushes = &mut self.0.lock().flushes;
        flushes.truncate(FLUSHES_KEPT - 1);
        flushes.push_front((flush, Instant::now()));
    }

    /// The longest wait in progress, in milliseconds.
    pub(crate) fn wait_ms(&self) -> u64 {
        self.0.lock().waits.first().map_or(0, |(_, start)| milliseconds(start.elapsed()))
    }

    /// The median of the latest flushes, or the last one if that was slower. The other brokers' disks are measured by it, so it must show at
    /// once that all disks have become slow.
    pub(crate) fn usual_flush(&self) -> Option<Flush> {
        let flushes = &mut self.0.lock().flushes;
        flushes.retain(|(_, end)| end.elapsed() <= FLUSH_AGE_MAX);
        let mut latest: Vec<_> = flushes.iter().map(|(flush, _)| *flush).collect();
        // The very last may have written only a mark, which is not synced.
        let last = latest.iter().take(2).copied().max()?;
        latest.sort_unstable();
        Some(last.max(latest[latest.len() / 2]))
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Drop for DiskWait<'_> {
    fn drop(&mut self) {
        self.watch.0.lock().waits.retain(|(number, _)| *number != self.number);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_longest_wait_in_progress_is_reported() {
        let watch = DiskWatch::default();
        let long = watch.begin();
        advance(Duration::from_secs(5)).await;
        let short = watch.begin();
        advance(Duration::from_secs(2)).await;
        assert_eq!(watch.wait_ms(), 7_000);
        drop(long);
        assert_eq!(watch.wait_ms(), 2_000);
        drop(short);
        assert_eq!(watch.wait_ms(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_usual_flush_rises_at_once_falls_with_the_median_and_expires() {
        let watch = DiskWatch::default();
        let usual_after = |count, ms| {
            let took = Duration::from_millis(ms);
            let flush = TimedFlush { took, bytes: 1, beside_segment_writes: false };
            (0..count).for_each(|_| watch.flushed(flush));
            watch.usual_flush().map(|flush| flush.ms)
        };
        assert_eq!(usual_after(100, 2), Some(2));
        assert_eq!(usual_after(1, 900), Some(900));
        assert_eq!(usual_after(2, 2), Some(2));
        assert_eq!(usual_after(100, 900), Some(900));
        assert_eq!(usual_after(4, 2), Some(900));
        advance(2 * FLUSH_AGE_MAX).await;
        assert_eq!(usual_after(0, 0), None);
    }
}
