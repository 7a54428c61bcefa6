//! Paces the segment writer: it writes as gently as the room in memory and in the journal allows.
//!
//! Producers wait for flushes, and a flush waits for what the disk has begun before it. So as long as memory and the journal have room, segments
//! are written in small pieces with rests between them, and flushes go first. The more is waiting, the shorter the rests; when it is much, or
//! somebody waits for the segments themselves, the disk is given all it takes.
//!
//! A rented volume takes a burst at once, and then stalls every request to make up for it. So the writer is also not much faster than the producers.

use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use super::Shared;

/// A piece that the disk writes in about the time of one flush.
const GENTLE_BYTES: usize = 128 << 10;

/// A piece that gives a disk its full rate.
const FULL_BYTES: usize = 4 << 20;

/// The least part of its time that the writer works.
const SHARE_MIN: f64 = 0.1;

/// Bytes a second that the writer may always reach. That is a quarter of a usual cloud volume's rate.
const RATE_MIN: u64 = 32_000_000;

/// Caps the rest, so that a disk stall is not followed by an even longer pause.
const REST_MAX: Duration = Duration::from_millis(20);

/// Paces a large write. The writer asks it before each piece.
#[derive(Debug)]
pub(crate) struct Pacer<'a> {
    shared: &'a Shared,
    /// How the present piece is written, and since when on the monotonic clock.
    present: Option<(Pace, u64)>,
    /// Bytes a second that work with a deadline must reach.
    rate_min: Option<u64>,
}

/// How a piece is written.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Pace {
    piece_bytes: usize,
    /// The part of its time that the writer works; the rest it rests.
    share: f64,
    /// A piece and its rest take at least this long.
    period: Duration,
}

/// The number of threads that wait for a writer to release a log or the dir.
#[derive(Debug, Default)]
pub(super) struct Waiting(AtomicU32);

/// One waiting thread. Writers do not rest until it is dropped.
#[derive(Debug)]
pub(crate) struct Hurry<'a>(&'a Waiting);

impl<'a> Pacer<'a> {
    pub(super) fn new(shared: &'a Shared) -> Self {
        Self { shared, present: None, rate_min: None }
    }

    /// Rests no longer than this many bytes a second allow.
    pub(super) fn at_least(self, rate: u64) -> Self {
        Self { rate_min: Some(rate), ..self }
    }

    /// Rests after the piece before, and says how much to write now.
    pub(crate) fn next_piece(&mut self) -> usize {
        self.rest();
        let pace = self.shared.pace();
        let pace = self.rate_min.map_or(pace, |rate| pace.at_least(rate));
        self.present = Some((pace, self.shared.clock.monotonic_ns()));
        pace.piece_bytes
    }

    /// The last piece had this size, whatever it was told.
    pub(crate) fn wrote(&mut self, bytes: u64) {
        if let Some((pace, _)) = &mut self.present {
            pace.period = pace.period.mul_f64(bytes as f64 / pace.piece_bytes as f64);
        }
    }

    /// Rests after the last piece: others of the same kind may follow.
    pub(crate) fn rest(&mut self) {
        let Some((pace, begun_ns)) = self.present.take() else { return };
        let took_ns = self.shared.clock.monotonic_ns().saturating_sub(begun_ns);
        let rest = pace.rest(Duration::from_nanos(took_ns));
        if !rest.is_zero() {
            thread::sleep(rest);
        }
    }
}

impl Pace {
    pub(super) const FULL: Self =
        Self { piece_bytes: FULL_BYTES, share: 1.0, period: Duration::ZERO };

    /// Pieces grow and rests become shorter from a quarter of `full_bytes` on; the disk gets no rest when so much is unwritten.
    pub(super) fn of(unwritten_bytes: u64, full_bytes: u64, append_rate: u64) -> Self {
        let filled = unwritten_bytes as f64 / full_bytes.max(1) as f64;
        if filled >= 1.0 {
            return Self::FULL;
        }
        let urgency = ((filled - 0.25) / 0.75).max(0.0);
        let piece_bytes = GENTLE_BYTES * (1 + (urgency * 8.0) as usize);
        let rate = RATE_MIN.max(append_rate) as f64 * (1.0 + 3.0 * urgency);
        let period = Duration::from_secs_f64(piece_bytes as f64 / rate);
        Self { piece_bytes, share: SHARE_MIN + (1.0 - SHARE_MIN) * urgency, period }
    }

    fn at_least(self, rate: u64) -> Self {
        let period = Duration::from_secs_f64(self.piece_bytes as f64 / rate.max(1) as f64);
        Self { share: 1.0, period: self.period.min(period), ..self }
    }

    /// Whether one thread should write alone. Several would fill each other's rests.
    pub(super) fn is_gentle(self) -> bool {
        self.share < 1.0 / 3.0
    }

    /// How long to rest after a piece that took so long.
    fn rest(self, took: Duration) -> Duration {
        let by_share = took.mul_f64((1.0 - self.share) / self.share);
        by_share.max(self.period.saturating_sub(took)).min(REST_MAX)
    }
}

impl Waiting {
    pub(super) fn hurry(&self) -> Hurry<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Hurry(self)
    }

    pub(super) fn is_any(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }
}

impl Drop for Hurry<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_more_is_unwritten_the_less_the_writer_rests() {
        let took = Duration::from_millis(2);
        let rest = |unwritten| Pace::of(unwritten, 1_000, u64::MAX).rest(took);
        assert_eq!(rest(0), 9 * took);
        assert_eq!(rest(250), 9 * took);
        assert!(rest(250) > rest(700) && rest(700) > rest(999) && rest(999) > Duration::ZERO);
        assert_eq!((rest(1_000), rest(u64::MAX)), (Duration::ZERO, Duration::ZERO));
        assert_eq!(Pace::of(1_000, 1_000, 0), Pace::FULL);
        assert_eq!(Pace::of(0, 0, 0).rest(took), 9 * took, "nothing to write");
        assert_eq!(Pace::of(0, 1_000, 0).rest(Duration::from_secs(5)), REST_MAX);
    }

    #[test]
    fn a_disk_that_takes_a_piece_at_once_gets_no_burst() {
        let megabytes_a_second = |unwritten, append_rate| {
            let pace = Pace::of(unwritten, 1_000, append_rate);
            (pace.piece_bytes as f64 / pace.rest(Duration::ZERO).as_secs_f64() / 1e6).round()
        };
        assert_eq!(megabytes_a_second(0, 10_000_000), 32.0);
        assert_eq!(megabytes_a_second(250, 50_000_000), 50.0);
        assert_eq!(megabytes_a_second(500, 50_000_000), 100.0);
    }

    #[test]
    fn work_with_a_deadline_keeps_its_rate_on_a_slow_disk_and_makes_no_burst_on_a_fast_one() {
        let pace = Pace::of(0, 1_000, 0).at_least(64_000_000);
        for took in [Duration::ZERO, Duration::from_millis(1), Duration::from_millis(2)] {
            let rate = pace.piece_bytes as f64 / (took + pace.rest(took)).as_secs_f64();
            assert_eq!((rate / 1e6).round(), 64.0);
        }
        assert_eq!(Pace::FULL.at_least(1), Pace::FULL);
    }

    #[test]
    fn there_is_a_hurry_until_the_last_who_waits_is_done() {
        let waiting = Waiting::default();
        let (one, two) = (waiting.hurry(), waiting.hurry());
        drop(one);
        assert!(waiting.is_any());
        drop(two);
        assert!(!waiting.is_any());
    }
}
