//! Judges a broker's disk by the share of the time that the broker spends waiting for it.
//!
//! Each heartbeat says how long the current wait has lasted. A healthy disk under load is waited for all the time too, so a wait counts only
//! for what neither its bytes nor the other brokers' flushes explain.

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

    /// Compares with the upper median of the others, so each comparison blames at most half of the brokers.
    pub(super) fn symptom(
        &self,
        others: &[&Self],
        timeout_ms: u64,
        now: Moment,
    ) -> Option<Degradation> {
        let longest_ms = self.longest_ms()?;
        let flushes = sorted(others.iter().filter_map(|it| it.usual_flush_ms));
        let usual = flushes.get(flushes.len().saturating_sub(1) / 2);
        // Idle disks may be as slow as this one, so beside them only a long wait counts.
        let allowed_ms = usual.map_or(timeout_ms / 3, |ms| ms.saturating_mul(USUAL_FLUSHES));
        let window_ms = timeout_ms.saturating_mul(WINDOW_TIMEOUTS);
        let delay_ms = |disk: &Self| disk.delay_ms(allowed_ms, window_ms, now);
        let of_others = *sorted(others.iter().map(|it| delay_ms(it))).get(others.len() / 2)?;
        // Many short stalls of other disks must not excuse one that has stopped.
        let has_stopped = {
            let longest = sorted(others.iter().map(|it| it.longest_ms().unwrap_or(0)));
            let far_longer_ms = longest[others.len() / 2].saturating_mul(SHARE_FACTOR);
            self.has_waited(far_longer_ms.max(timeout_ms / 2), now)
        };
        let worst_ms = sorted(others.iter().map(|it| it.worst.0))[(others.len() - 1) / 2];
        let by_chance_ms =
            worst_ms.saturating_mul(SHARE_FACTOR).max(CHANCE_MS).min(window_ms / CHANCE_DIVISOR);
        let beyond_others_ms = if self.is_always_slow(others, timeout_ms, now) {
            0
        } else if has_stopped {
            by_chance_ms
        } else {
            by_chance_ms.max(of_others.saturating_mul(SHARE_FACTOR))
        };
        let bad_ms = beyond_others_ms.max(window_ms / SHARE_DIVISOR);
        let hangs = longest_ms >= timeout_ms / 2;
        (delay_ms(self) >= bad_ms).then_some(if hangs {
            Degradation::DiskHangs
        } else {
            Degradation::DiskSlow
        })
    }

    /// Whether its usual flush has been slow for a session timeout, unlike the others'. That is no chance, so their stalls do not excuse it.
    /// Half a timeout counts for them, because disks that slow down together do not report it at the same moment.
    fn is_always_slow(&self, others: &[&Self], timeout_ms: u64, now: Moment) -> bool {
        let slow_ms = |disk: &Self| disk.slow_since.map_or(0, |since| now.ms_since(since));
        let of_others = sorted(others.iter().map(|it| slow_ms(it)))[others.len() / 2];
        slow_ms(self) >= timeout_ms && of_others < timeout_ms / 2
    }

    fn longest_ms(&self) -> Option<u64> {
        self.waits.iter().map(|wait| wait.ms).max()
    }

    fn delay_ms(&self, allowed_ms: u64, window_ms: u64, now: Moment) -> u64 {
        let delays = self.waits.iter().map(|wait| {
            let within_window_ms = window_ms.saturating_sub(now.ms_since(wait.seen_at));
            wait.ms.saturating_sub(allowed_ms).min(within_window_ms)
        });
        delays.filter(|ms| *ms >= DELAY_MS_MIN).fold(0, u64::saturating_add)
    }
}

fn sorted(values: impl Iterator<Item = u64>) -> Vec<u64> {
    let mut values: Vec<_> = values.collect();
    values.sort_unstable();
    values
}
