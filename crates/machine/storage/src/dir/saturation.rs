//! Detects a disk that is too slow to write everything twice, and then chooses journal or segments for each flush (ADR 28).
//!
//! The disk is saturated when the segment writer stays behind and flushes queue. A flush in the journal is quick, but its bytes are written
//! twice. A flush in the segments writes them once, but is slow however little it has, so that small ones leave the disk idle. The two
//! therefore take turns: after a flush in the segments, the journal is used until the disk has had enough to write. Large flushes are
//! enough by themselves. The dir keeps to this mixture as long as it carries more than the journal alone could.

const SECOND_NS: u64 = 1_000_000_000;

/// Rates are taken over this long. A throttled volume works in bursts of up to a tenth of a second.
const WINDOW_NS: u64 = SECOND_NS / 2;

/// A flush of the journal has queued if it takes this many times as long as the fastest, and at least so long.
const QUEUED_FACTOR: u64 = 5;
const QUEUED_MIN_NS: u64 = 4_000_000;

/// The part of a window that such flushes take on a saturated disk.
const QUEUED_SHARE_MIN: f64 = 0.15;

/// A flush in the segments also writes their last blocks again, and the file system's own records.
const SEGMENT_COST: f64 = 1.125;

/// The journal alone has the lower latency, so the mixture must carry this much more.
const GAIN_MIN: f64 = 1.05;

/// A trial lasts this long, because the segment writer must first catch up.
const TRIAL_NS: u64 = 4 * SECOND_NS;

/// A good window is trusted for this long.
const TRUST_NS: u64 = 2 * SECOND_NS;

/// The disk is then measured again, because a trial may have begun while something else held the producers back.
const MIXTURE_MAX_NS: u64 = 30 * SECOND_NS;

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
    /// If that flush has synced segments, what the disk must write for it to be worth its time.
    pub(super) worthwhile_bytes: Option<u64>,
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
    mixture: Option<Mixture>,
    /// The next trial begins no earlier.
    paused_until_ns: u64,
    pause_ns: u64,
}

/// The state of a dir whose flushes take both ways.
#[derive(Debug)]
struct Mixture {
    /// What the disk wrote when this began, in bytes a nanosecond.
    disk_rate: f64,
    /// What the disk is to write before the next flush in the segments.
    owed_bytes: f64,
    begun_ns: u64,
    until_ns: u64,
    has_gained: bool,
}

impl Saturation {
    pub(super) fn is_saturated(&self) -> bool {
        self.mixture.is_some()
    }

    /// Whether the next flush should take the journal although the disk is saturated.
    pub(super) fn is_turn_of_journal(&self) -> bool {
        self.mixture.as_ref().is_some_and(|it| it.owed_bytes > 0.0)
    }

    pub(super) fn observe(&mut self, now: Sample) {
        let has_queued = |flush_ns: &u64| {
            let fastest_ns = self.fastest_flush_ns.unwrap_or(*flush_ns).min(*flush_ns);
            self.fastest_flush_ns = Some(fastest_ns);
            *flush_ns >= QUEUED_MIN_NS.max(QUEUED_FACTOR * fastest_ns)
        };
        self.queued_ns += now.journal_flush_ns.filter(has_queued).unwrap_or(0);
        let step = now.since(std::mem::replace(&mut self.last, now));
        if let Some(mixture) = &mut self.mixture {
            mixture.account(step);
        }
        if now.at_ns >= self.window_start.at_ns + WINDOW_NS {
            let start = std::mem::replace(&mut self.window_start, now);
            self.judge(now.at_ns, now.since(start));
        }
    }

    fn judge(&mut self, now_ns: u64, window: Sample) {
        let rate = |amount: u64| amount as f64 / window.at_ns as f64;
        let queued_share = rate(std::mem::take(&mut self.queued_ns));
        self.append_rate = (rate(window.appended_bytes) * SECOND_NS as f64) as u64;
        let Some(mixture) = &mut self.mixture else {
            let begins = window.is_behind
                && queued_share >= QUEUED_SHARE_MIN
                && now_ns >= self.paused_until_ns;
            self.mixture = begins.then_some(Mixture {
                disk_rate: rate(window.journaled_bytes + window.written_behind_bytes),
                owed_bytes: 0.0,
                begun_ns: now_ns,
                until_ns: now_ns + TRIAL_NS,
                has_gained: false,
            });
            return;
        };
        if rate(window.appended_bytes) > GAIN_MIN * mixture.disk_rate / 2.0 {
            let trusted_ns = mixture.until_ns.max(now_ns + TRUST_NS);
            mixture.until_ns = trusted_ns.min(mixture.begun_ns + MIXTURE_MAX_NS);
            mixture.has_gained = true;
        }
        if now_ns >= mixture.until_ns {
            let longer_ns = (2 * self.pause_ns).clamp(PAUSE_MIN_NS, PAUSE_MAX_NS);
            self.pause_ns = if mixture.has_gained { 0 } else { longer_ns };
            (self.paused_until_ns, self.mixture) = (now_ns + self.pause_ns, None);
        }
    }
}

impl Mixture {
    /// A journaled byte counts at once for its later write to a segment.
    fn account(&mut self, step: Sample) {
        if let Some(worthwhile) = step.worthwhile_bytes.map(|it| it as f64) {
            // Logs with large flushes sync their segments out of turn, which must pile up neither a debt nor a credit.
            self.owed_bytes = self.owed_bytes.clamp(-worthwhile, 0.0) + worthwhile;
        }
        let (appended, journaled) = (step.appended_bytes as f64, step.journaled_bytes as f64);
        self.owed_bytes -= SEGMENT_COST * appended + (2.0 - SEGMENT_COST) * journaled;
    }
}

impl Sample {
    /// The differences between two samples. The result counts as behind only if both samples were.
    fn since(self, earlier: Self) -> Self {
        Self {
            at_ns: self.at_ns.saturating_sub(earlier.at_ns),
            appended_bytes: self.appended_bytes - earlier.appended_bytes,
            journaled_bytes: self.journaled_bytes - earlier.journaled_bytes,
            written_behind_bytes: self.written_behind_bytes - earlier.written_behind_bytes,
            is_behind: self.is_behind && earlier.is_behind,
            ..self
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
        fn takes_journal(&self) -> bool {
            !self.saturation.is_saturated() || self.saturation.is_turn_of_journal()
        }

        /// Returns MB/s, and the percentage of the bytes that were written twice.
        fn run(&mut self, seconds: u64, flush_bytes: u64, segment_flush_ms: u64) -> (u64, u64) {
            let start = self.now;
            while self.now.at_ns < start.at_ns + seconds * SECOND_NS {
                let (is_journaled, now) = (self.takes_journal(), &mut self.now);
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
                    worthwhile_bytes: (!is_journaled).then_some(12 * (192 << 10)),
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
        volume.run(5, 30_000, 15);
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
    fn where_syncs_are_very_dear_trials_become_rare() {
        let (mut volume, (first_rate, _)) = steady(660_000, 200);
        let (later_rate, _) = volume.run(600, 660_000, 200);
        assert!(first_rate >= 45 && later_rate >= 60, "{first_rate} and {later_rate} MB/s");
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
