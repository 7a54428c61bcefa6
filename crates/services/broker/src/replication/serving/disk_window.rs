//! BAL4: how much of the moves' copies may wait for the follower's disk. It is given the time, and does no I/O.
//!
//! Live records share their flushes with the copies. A network is often faster than a disk, so unchecked copies would make each flush take
//! seconds. The window is what the disk gets through in [`WAIT_US_MAX`]. If 1 MB was waiting and took 300 ms, the window becomes 500 kB.
//! Leaders that copy to one disk all see the same wait, so together they keep to it too.

use std::collections::VecDeque;

use thalweg_types::{Offset, TopicIdPartition};

/// A flush this short is no sign of a slow disk (R21).
const WAIT_US_MAX: u64 = 150_000;

/// Two pushes, so that the disk has one to write while the other is reported.
const WINDOW_BYTES_MIN: usize = 512 << 10;

/// No report comes for a move that was cancelled.
const REPORT_US_MAX: u64 = 2_000_000;

#[derive(Debug)]
pub(super) struct DiskWindow {
    window_bytes: usize,
    /// Oldest first.
    unflushed: VecDeque<SentPush>,
}

#[derive(Debug)]
struct SentPush {
    id: TopicIdPartition,
    /// Its first offset. A push is flushed as a whole, or nearly so.
    from: Offset,
    bytes: usize,
    /// Its own bytes and those that waited before it.
    waiting_bytes: usize,
    at_us: u64,
}

impl Default for DiskWindow {
    fn default() -> Self {
        Self { window_bytes: WINDOW_BYTES_MIN, unflushed: VecDeque::new() }
    }
}

impl DiskWindow {
    pub(super) fn sent(&mut self, id: TopicIdPartition, from: Offset, bytes: usize, at_us: u64) {
        let waiting_bytes = self.waiting_bytes() + bytes;
        self.unflushed.push_back(SentPush { id, from, bytes, waiting_bytes, at_us });
    }

    /// The follower has flushed the partition up to `end`. The network accounts for `round_trip_us` of the time that this took.
    pub(super) fn flushed(
        &mut self,
        id: TopicIdPartition,
        end: Offset,
        round_trip_us: u64,
        now_us: u64,
    ) {
        self.unflushed.retain(|push| {
            let is_flushed = push.id == id && push.from < end;
            if is_flushed {
                let took_us = now_us.saturating_sub(push.at_us).max(1);
                let bytes = push.waiting_bytes as u64 * (WAIT_US_MAX + round_trip_us) / took_us;
                // A disk with a cache is fast only at first, so the window at most doubles in one round.
                let bytes_max = self.window_bytes + push.bytes;
                self.window_bytes =
                    usize::try_from(bytes).unwrap_or(bytes_max).clamp(WINDOW_BYTES_MIN, bytes_max);
            }
            !is_flushed
        });
    }

    /// The partition's session has ended, so its pushes will not be reported.
    pub(super) fn forget(&mut self, id: TopicIdPartition) {
        self.unflushed.retain(|push| push.id != id);
    }

    /// How long the next push must wait, unless a report comes sooner. `None` if it may go.
    pub(super) fn wait_ms(&mut self, now_us: u64) -> Option<u64> {
        while self.unflushed.pop_front_if(|it| it.at_us + REPORT_US_MAX <= now_us).is_some() {
            self.window_bytes = WINDOW_BYTES_MIN;
        }
        let oldest =
            self.unflushed.front().filter(|_| self.waiting_bytes() >= self.window_bytes)?;
        Some((oldest.at_us + REPORT_US_MAX - now_us).div_ceil(1_000))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unflushed.is_empty()
    }

    fn waiting_bytes(&self) -> usize {
        self.unflushed.iter().map(|push| push.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{PartitionIndex, TopicId, Uuid};

    use super::*;

    const PUSH_BYTES: usize = 256 << 10;
    const SECONDS: u64 = 10;
    const ID: TopicIdPartition = TopicIdPartition {
        topic_id: TopicId(Uuid::from_bytes([1; 16])),
        partition: PartitionIndex(0),
    };

    /// Leaders copy to a disk whose every flush takes all that waits, and 2 ms more than its bytes. Returns the longest flush in
    /// milliseconds, and the copies' share of the disk's rate in percent.
    fn copy(leaders: usize, bytes_per_us: u64) -> (u64, u64) {
        let mut windows: Vec<_> = (0..leaders).map(|_| (DiskWindow::default(), 0, 0)).collect();
        let (mut waiting, mut flushed, mut longest_us, mut flush_ends_us) = (0, 0, 0, 0);
        for now_us in (0..SECONDS * 1_000_000).step_by(200) {
            if now_us >= flush_ends_us {
                let flush_us = 2_000 + waiting / bytes_per_us;
                (flush_ends_us, longest_us) = (now_us + flush_us, longest_us.max(flush_us));
                flushed += std::mem::take(&mut waiting);
                for (window, sent, flushing) in &mut windows {
                    window.flushed(ID, Offset(std::mem::replace(flushing, *sent)), 0, now_us);
                }
            }
            for (window, sent, _) in &mut windows {
                if window.wait_ms(now_us).is_none() {
                    window.sent(ID, Offset(*sent), PUSH_BYTES, now_us);
                    (*sent, waiting) = (*sent + 1, waiting + PUSH_BYTES as u64);
                }
            }
        }
        (longest_us / 1_000, flushed / (SECONDS * 10_000 * bytes_per_us))
    }

    #[test]
    fn copies_keep_a_disk_of_any_speed_busy_and_its_flushes_short() {
        for (leaders, bytes_per_us) in [(1, 8), (2, 8), (1, 125), (5, 125), (1, 1_000)] {
            let (longest_ms, percent) = copy(leaders, bytes_per_us);
            assert!(
                longest_ms < 250 && percent >= 85,
                "{leaders} {bytes_per_us}: {longest_ms} {percent}"
            );
        }
    }

    #[test]
    fn a_push_that_is_never_reported_holds_the_others_back_only_briefly() {
        let mut window = DiskWindow::default();
        window.sent(ID, Offset(0), 1 << 20, 0);
        assert_eq!((window.wait_ms(500_000), window.wait_ms(2_000_000)), (Some(1_500), None));
        window.sent(ID, Offset(1), 1 << 20, 2_000_000);
        window.forget(ID);
        assert_eq!(window.wait_ms(2_000_000), None);
    }
}
