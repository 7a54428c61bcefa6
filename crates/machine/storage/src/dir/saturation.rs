//! Whether the disk is too slow to write everything twice, and which way each flush then takes (ADR 28).
//!
//! While the segment writer stays behind and flushes queue, the disk writes all it can. That rate becomes a budget. A flush in the journal is
//! quick but spends its bytes twice, and one in the segments is slow but spends them once. So a flush takes the journal while the budget
//! allows it, and the segments otherwise. The dir keeps to this as long as it carries more than the journal alone could.

const SECOND_NS: u64 = 1_000_000_000;

/// Rates are taken over this long. A throttled volume works in bursts of up to a tenth of a second.
const WINDOW_NS: u64 = SECOND_NS / 2;

/// A flush of the journal has queued if it takes this many times as long as the fastest, and at least so long.
const QUEUED_FACTOR: u64 = 5;
const QUEUED_MIN_NS: u64 = 4_000_000;

/// The part of a window that such flushes take on a saturated disk.
const QUEUED_SHARE_MIN: f64 = 0.15;

/// The disk has kept up if they take less than this part.
const KEPT_UP_SHARE_MAX: f64 = 0.04;

/// The first and the least budget, as parts of what the disk was seen to write. With all of it, the disk's queue would never shrink.
const BUDGET_FIRST: f64 = 0.9;
const BUDGET_MIN: f64 = 0.7;

/// The budget grows by this factor after a window in which the disk kept up, and shrinks by it after any other.
const BUDGET_STEP: f64 = 1.03;

/// Bytes that were not spent for this long are lost, and a debt this old is forgiven.
const SAVING_NS: f64 = 20e6;
const DEBT_NS: f64 = 100e6;

/// A flush in the segments also writes their last blocks again, and the file system's own records.
const SEGMENT_COST: f64 = 1.125;

/// The journal alone has the lower latency, so the mixture must carry this much more.
const GAIN_MIN: f64 = 1.05;

/// A trial lasts this long, because the segment writer must first catch up.
const TRIAL_NS: u64 = 4 * SECOND_NS;

/// A good window is trusted for this long.
const TRUST_NS: u64 = 2 * SECOND_NS;

/// The pause after a trial that brought nothing. It doubles with each one.
const PAUSE_MIN_NS: u64 = 5 * SECOND_NS;
const PAUSE_MAX_NS: u64 = 300 * SECOND_NS;

/// The dir's counters at one moment.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sample {
    /// On the monotonic clock.
    pub(super) at_ns: u64,
    pub(super) appended_bytes: u64,
    pub(super) journaled_bytes: u64,
    /// By the segment writer.
    pub(super) written_behind_bytes: u64,
    pub(super) is_behind: bool,
    /// How long the flush took that has just ended, if it was one of the journal alone.
    pub(super) journal_flush_ns: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Saturation {
    last: Sample,
    window_start: Sample,
    fastest_flush_ns: Option<u64>,
    /// The time of this window's flushes that have queued.
    queued_ns: u64,
    /// Bytes a second in the last window.
    pub(super) append_rate: u64,
    budget: Option<Budget>,
    /// The next trial begins no earlier.
    paused_until_ns: u64,
    pause_ns: u64,
}

/// Rates are in bytes a nanosecond.
#[derive(Debug)]
struct Budget {
    rate: f64,
    /// What the disk was seen to write.
    seen_rate: f64,
    saved_bytes: f64,
    until_ns: u64,
    has_gained: bool,
}

impl Saturation {
    pub(super) fn is_saturated(&self) -> bool {
        self.budget.is_some()
    }

    /// Whether the next flush can afford to write its bytes twice.
    pub(super) fn affords_journal(&self) -> bool {
        self.budget.as_ref().is_none_or(|it| it.saved_bytes > 0.0)
    }

    pub(super) fn observe(&mut self, now: Sample) {
        let has_queued = |flush_ns: &u64| {
            let fastest_ns = self.fastest_flush_ns.unwrap_or(*flush_ns).min(*flush_ns);
            self.fastest_flush_ns = Some(fastest_ns);
            *flush_ns >= QUEUED_MIN_NS.max(QUEUED_FACTOR * fastest_ns)
        };
        let queued_ns = now.journal_flush_ns.filter(has_queued).unwrap_or(0);
        self.queued_ns += queued_ns;
        let step = now.since(std::mem::replace(&mut self.last, now));
        if let Some(budget) = &mut self.budget {
            // Waiting in the disk's queue earns nothing. Otherwise a budget that is a little too high would pay for every flush.
            budget.spend(Sample { at_ns: step.at_ns.saturating_sub(queued_ns), ..step });
        }
        if now.at_ns >= self.window_start.at_ns + WINDOW_NS {
            let start = std::mem::replace(&mut self.window_start, now);
            self.judge(now.at_ns, now.since(start));
        }
    }

    fn judge(&mut self, now_ns: u64, window: Sample) {
        let rate = |amount: u64| amount as f64 / window.at_ns as f64;
        let written_rate = rate(window.journaled_bytes + window.written_behind_bytes);
        let queued_share = rate(std::mem::take(&mut self.queued_ns));
        self.append_rate = (rate(window.appended_bytes) * SECOND_NS as f64) as u64;
        let Some(budget) = &mut self.budget else {
            let begins = window.is_behind
                && queued_share >= QUEUED_SHARE_MIN
                && now_ns >= self.paused_until_ns;
            self.budget = begins.then_some(Budget {
                rate: BUDGET_FIRST * written_rate,
                seen_rate: written_rate,
                saved_bytes: 0.0,
                until_ns: now_ns + TRIAL_NS,
                has_gained: false,
            });
            return;
        };
        let step = if queued_share < KEPT_UP_SHARE_MAX { BUDGET_STEP } else { BUDGET_STEP.recip() };
        budget.rate = (budget.rate * step).max(BUDGET_MIN * budget.seen_rate);
        if rate(window.appended_bytes) > GAIN_MIN * budget.rate.max(budget.seen_rate) / 2.0 {
            (budget.until_ns, budget.has_gained) = (budget.until_ns.max(now_ns + TRUST_NS), true);
        } else if now_ns >= budget.until_ns {
            let longer_ns = (2 * self.pause_ns).clamp(PAUSE_MIN_NS, PAUSE_MAX_NS);
            self.pause_ns = if budget.has_gained { 0 } else { longer_ns };
            (self.paused_until_ns, self.budget) = (now_ns + self.pause_ns, None);
        }
    }
}

impl Budget {
    /// A journaled byte is charged at once for its later write to a segment.
    fn spend(&mut self, step: Sample) {
        let (appended, journaled) = (step.appended_bytes as f64, step.journaled_bytes as f64);
        let spent = SEGMENT_COST * appended + (2.0 - SEGMENT_COST) * journaled;
        self.saved_bytes = (self.saved_bytes + self.rate * step.at_ns as f64 - spent)
            .clamp(-self.rate * DEBT_NS, self.rate * SAVING_NS);
    }
}

impl Sample {
    /// The differences. It is behind if both were.
    fn since(self, earlier: Self) -> Self {
        Self {
            at_ns: self.at_ns.saturating_sub(earlier.at_ns),
            appended_bytes: self.appended_bytes - earlier.appended_bytes,
            journaled_bytes: self.journaled_bytes - earlier.journaled_bytes,
            written_behind_bytes: self.written_behind_bytes - earlier.written_behind_bytes,
            is_behind: self.is_behind && earlier.is_behind,
            journal_flush_ns: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND_NS: u64 = 1_000_000;

    /// A volume of 125 MB/s that saves up for a tenth of a second, and producers that wait for each flush.
    #[derive(Default)]
    struct Volume {
        saturation: Saturation,
        now: Sample,
        /// When it will have paid for what it has written.
        paid_ns: u64,
    }

    impl Volume {
        /// Returns MB/s, and the percentage of the bytes that were written twice.
        fn run(&mut self, seconds: u64, flush_bytes: u64, segment_flush_ms: u64) -> (u64, u64) {
            let start = self.now;
            while self.now.at_ns < start.at_ns + seconds * SECOND_NS {
                let (now, is_journaled) = (&mut self.now, self.saturation.affords_journal());
                let twice = if is_journaled { flush_bytes } else { 0 };
                let written = if is_journaled { 2 * flush_bytes } else { flush_bytes / 8 * 9 };
                self.paid_ns =
                    self.paid_ns.max(now.at_ns.saturating_sub(SECOND_NS / 10)) + 8 * written;
                let least_ns = MILLISECOND_NS * if is_journaled { 1 } else { segment_flush_ms };
                let took_ns = least_ns.max(self.paid_ns.saturating_sub(now.at_ns));
                *now = Sample {
                    at_ns: now.at_ns + took_ns,
                    appended_bytes: now.appended_bytes + flush_bytes,
                    journaled_bytes: now.journaled_bytes + twice,
                    written_behind_bytes: now.written_behind_bytes + twice,
                    is_behind: true,
                    journal_flush_ns: is_journaled.then_some(took_ns),
                };
                self.saturation.observe(*now);
            }
            let all = self.now.since(start);
            (all.appended_bytes * 1_000 / all.at_ns, all.journaled_bytes * 100 / all.appended_bytes)
        }
    }

    /// The result of a minute, after some seconds of the same.
    fn steady(flush_bytes: u64, segment_flush_ms: u64) -> (Volume, (u64, u64)) {
        let mut volume = Volume::default();
        volume.run(1, 2_000, segment_flush_ms);
        volume.run(3, flush_bytes, segment_flush_ms);
        let result = volume.run(60, flush_bytes, segment_flush_ms);
        (volume, result)
    }

    #[test]
    fn large_flushes_are_written_once_until_the_load_falls() {
        let (mut volume, (rate, twice)) = steady(3_000_000, 15);
        assert!(rate >= 100 && twice <= 10, "{rate} MB/s, {twice} % twice");
        volume.run(3, 30_000, 15);
        assert_eq!(volume.run(60, 30_000, 15), (30, 100));
        assert!(!volume.saturation.is_saturated());
    }

    #[test]
    fn a_mixture_carries_more_than_either_way_alone() {
        // The journal alone carries 62 MB/s, and the segments 55.
        let (_, (rate, twice)) = steady(660_000, 12);
        assert!(rate >= 72, "{rate} MB/s, {twice} % twice");
    }

    #[test]
    fn where_syncs_are_very_dear_it_is_hardly_slower_than_the_journal() {
        let (_, (rate, twice)) = steady(660_000, 200);
        assert!(rate >= 50, "{rate} MB/s, {twice} % twice");
    }

    #[test]
    fn a_writer_that_only_rests_begins_no_trial() {
        let mut saturation = Saturation::default();
        for at_ns in (0..10 * SECOND_NS).step_by(2_000_000) {
            let flush_ms = if at_ns % SECOND_NS == 0 { 50 } else { 2 };
            let journal_flush_ns = Some(flush_ms * MILLISECOND_NS);
            saturation.observe(Sample {
                at_ns,
                is_behind: true,
                journal_flush_ns,
                ..Sample::default()
            });
            assert!(!saturation.is_saturated());
        }
    }
}
