//! Judges a broker's disk by how much of the time it keeps the broker waiting, compared with the other brokers' disks.
//!
//! No fixed latency separates a sick disk from a healthy one: a cheap volume is always slow, and any disk is slow under a large write. Moving
//! leaders also helps only if the other disks are better. So a disk is blamed only if it keeps its broker waiting while the others do not.
//!
//! Each heartbeat says how long the broker's current wait has lasted. Two allowances are taken off it: the time that its bytes need at
//! 20 MB/s, and 15 of the other brokers' usual flushes. What is left is a *delay*, if it is at least 250 ms. Delays are added up over a window
//! of three session timeouts, which is 27 s by default.
//!
//! Here the other two disks flush in 2 ms:
//!
//! | the disk | delays in the window | verdict |
//! |---|---|---|
//! | flushes 64 MB in 800 ms, again and again | none, because the bytes excuse it | well |
//! | flushes 1 kB in 200 ms, again and again | none, because each wait is too short | well |
//! | stalls once for 2 s | 2 s, under an eighth of the window | well |
//! | stalls for 1 s in every 4 s | about 6 s | slow |
//! | has not answered for 5 s | 5 s, and that one wait is over half a session timeout | hangs |
//!
//! An eighth of the window is always needed. If the other disks have delays too, more is needed, unless chance cannot explain the difference:
//!
//! | the disk | its delays must also reach |
//! |---|---|
//! | has been slow in every flush for a session timeout, unlike the others | nothing more |
//! | is in a wait that is three times the others' longest | three times the worst window that they have had lately, but at most a third of a window |
//! | any other | that, and three times their present delays |
//!
//! "The others" is their median, so one more bad disk among many changes nothing.

use std::collections::VecDeque;

use thalweg_types::Moment;

use super::HealthReport;
use crate::record::Degradation;

/// The share is taken over so many session timeouts.
const WINDOW_TIMEOUTS: u64 = 3;

/// A disk is bad if its delays take an eighth of the time, and three times the share of the other brokers' disks.
const SHARE_DIVISOR: u64 = 8;
const SHARE_FACTOR: u64 = 3;

/// Disks that all stall now and then differ by chance. So up to a third of the time, a disk's delays must also reach this sum, and outdo the
/// worst that the other disks have had lately. That is remembered for twenty windows.
const CHANCE_DIVISOR: u64 = 3;
const CHANCE_MS: u64 = 3_000;
const MEMORY_WINDOWS: u64 = 20;

/// A shorter delay does not count.
const DELAY_MS_MIN: u64 = 250;

/// A wait for so many of the other brokers' flushes is no delay. A healthy one can take a dozen, as when segments roll.
const USUAL_FLUSHES: u64 = 15;

/// The time that a flush needs at this rate is no delay, so a busy disk is not taken for a sick one. It is a sixth of a cheap cloud disk's.
const BYTES_PER_MS_MIN: u64 = 20_000;

/// One broker's long waits within the window.
#[derive(Debug, Clone, Default)]
pub(super) struct DiskWaits {
    /// Oldest first.
    waits: VecDeque<Wait>,
    /// The wait in the last heartbeat.
    reported_ms: u64,
    usual_flush_ms: Option<u64>,
    /// Since when every heartbeat has shown a usual flush that is long enough for a delay.
    slow_since: Option<Moment>,
    /// The most that its waits have added up to, and when.
    worst: (u64, Moment),
}

#[derive(Debug, Clone, Copy)]
struct Wait {
    /// Without the time that its bytes need.
    ms: u64,
    /// The last heartbeat that showed it.
    seen_at: Moment,
}

impl DiskWaits {
    /// Takes in a heartbeat. A long wait shows in several heartbeats, so its newest report replaces the earlier one and it counts once.
    pub(super) fn note(&mut self, report: &HealthReport, timeout_ms: u64, now: Moment) {
        let window_ms = timeout_ms.saturating_mul(WINDOW_TIMEOUTS);
        self.waits.retain(|wait| now.ms_since(wait.seen_at) < window_ms);
        self.usual_flush_ms = report.flush.map(|flush| flush.ms);
        let before_ms = std::mem::replace(&mut self.reported_ms, report.disk_wait_ms);
        // A wait that has grown, and began before the last one was seen, is that same wait.
        let has_grown = report.disk_wait_ms >= before_ms;
        self.waits.pop_back_if(|it| {
            has_grown && report.disk_wait_ms > now.ms_since(it.seen_at) + it.ms / 2
        });
        let for_bytes_ms = report.flush.map_or(0, |flush| flush.bytes / BYTES_PER_MS_MIN);
        let is_slow = self.usual_flush_ms.is_some_and(|ms| ms >= for_bytes_ms + DELAY_MS_MIN);
        self.slow_since = is_slow.then(|| self.slow_since.unwrap_or(now));
        let ms = report.disk_wait_ms.saturating_sub(for_bytes_ms);
        if ms >= DELAY_MS_MIN {
            self.waits.push_back(Wait { ms, seen_at: now });
        }
        let sum_ms = self.delay_ms(0, window_ms, now);
        if sum_ms >= self.worst.0 || now.ms_since(self.worst.1) / MEMORY_WINDOWS > window_ms {
            self.worst = (sum_ms, now);
        }
    }

    /// Whether a wait of at least `ms` was seen at `since` or later.
    pub(super) fn has_waited(&self, ms: u64, since: Moment) -> bool {
        self.waits.iter().any(|wait| wait.seen_at >= since && wait.ms >= ms)
    }

    /// `None` if its delays are too few, or if there is no other disk to compare with.
    pub(super) fn symptom(
        &self,
        others: &[&Self],
        timeout_ms: u64,
        now: Moment,
    ) -> Option<Degradation> {
        let longest_ms = self.longest_ms().filter(|_| !others.is_empty())?;
        let flushes = others.iter().filter_map(|it| it.usual_flush_ms);
        // Idle disks may be as slow as this one, so beside them only a long wait counts.
        let allowed_ms =
            lower_median(flushes).map_or(timeout_ms / 3, |ms| ms.saturating_mul(USUAL_FLUSHES));
        let window_ms = timeout_ms.saturating_mul(WINDOW_TIMEOUTS);
        let delay_ms = |disk: &Self| disk.delay_ms(allowed_ms, window_ms, now);
        let beyond_others_ms = if self.is_always_slow(others, timeout_ms, now) {
            0
        } else if self.has_stopped(others, timeout_ms, now) {
            Self::by_chance_ms(others, window_ms)
        } else {
            let of_others = upper_median(others.iter().map(|it| delay_ms(it)));
            Self::by_chance_ms(others, window_ms).max(of_others.saturating_mul(SHARE_FACTOR))
        };
        let is_bad = delay_ms(self) >= beyond_others_ms.max(window_ms / SHARE_DIVISOR);
        let hangs = longest_ms >= timeout_ms / 2;
        is_bad.then_some(if hangs { Degradation::DiskHangs } else { Degradation::DiskSlow })
    }

    /// The delays that a disk like the others may have in a bad spell.
    fn by_chance_ms(others: &[&Self], window_ms: u64) -> u64 {
        let worst_ms = lower_median(others.iter().map(|it| it.worst.0)).unwrap_or(0);
        worst_ms.saturating_mul(SHARE_FACTOR).max(CHANCE_MS).min(window_ms / CHANCE_DIVISOR)
    }

    /// Whether it is in a wait that is far longer than any of the others'. Their many short stalls do not excuse that.
    fn has_stopped(&self, others: &[&Self], timeout_ms: u64, now: Moment) -> bool {
        let longest_ms = upper_median(others.iter().map(|it| it.longest_ms().unwrap_or(0)));
        self.has_waited(longest_ms.saturating_mul(SHARE_FACTOR).max(timeout_ms / 2), now)
    }

    /// Whether its usual flush has been slow for a session timeout, unlike the others'. That is no chance, so their stalls do not excuse it.
    /// Half a timeout counts for them, because disks that slow down together do not report it at the same moment.
    fn is_always_slow(&self, others: &[&Self], timeout_ms: u64, now: Moment) -> bool {
        let slow_ms = |disk: &Self| disk.slow_since.map_or(0, |since| now.ms_since(since));
        let of_others = upper_median(others.iter().map(|it| slow_ms(it)));
        slow_ms(self) >= timeout_ms && of_others < timeout_ms / 2
    }

    fn longest_ms(&self) -> Option<u64> {
        self.waits.iter().map(|wait| wait.ms).max()
    }

    /// The sum of the delays in the window, with `allowed_ms` taken off each wait. A wait that began before the window counts only in part.
    fn delay_ms(&self, allowed_ms: u64, window_ms: u64, now: Moment) -> u64 {
        let delays = self.waits.iter().map(|wait| {
            let within_window_ms = window_ms.saturating_sub(now.ms_since(wait.seen_at));
            wait.ms.saturating_sub(allowed_ms).min(within_window_ms)
        });
        delays.filter(|ms| *ms >= DELAY_MS_MIN).fold(0, u64::saturating_add)
    }
}

/// Of two values, the greater. A disk that exceeds it is worse than most. It is 0 without values.
fn upper_median(values: impl Iterator<Item = u64>) -> u64 {
    let values = sorted(values);
    values.get(values.len() / 2).copied().unwrap_or(0)
}

/// Of two values, the smaller, so that a second bad disk does not set the standard.
fn lower_median(values: impl Iterator<Item = u64>) -> Option<u64> {
    let values = sorted(values);
    values.get(values.len().saturating_sub(1) / 2).copied()
}

fn sorted(values: impl Iterator<Item = u64>) -> Vec<u64> {
    let mut values: Vec<_> = values.collect();
    values.sort_unstable();
    values
}
