//! BAL4: how much of the moves' copies may be in flight to one follower. It is given the time, and does no I/O.
//!
//! Live records wait in the same queue as copies, wherever the slowest link is and whichever stream they are on. So the window follows
//! that queue: it shrinks while parts take over twice their usual round trip, and grows otherwise. A short queue still keeps a link full.
//!
//! The usual round trip is that of small probes during a *lull*, which begins every period. Periods follow the wall clock, so that all
//! brokers hold back together. Otherwise each would take the others' queue for usual, and add its own.
//!
//! Delay alone could starve a move. So traffic earns *credit*, which is sent whatever the delay.

use std::collections::VecDeque;

const PERIOD_MS: i64 = 3_000;
/// Far more than synchronised clocks differ by.
const LULL_MS: i64 = 200;
const PROBE_INTERVAL_US: u64 = 5_000;

/// Round trips whose median decides, so that one late thread does not.
const SAMPLES: usize = 5;

/// Bounds of the delay that copies may add. Less than the first cannot be told from noise.
const ADDED_US_MIN: u64 = 1_000;
const ADDED_US_MAX: u64 = 100_000;

/// Also the size of a probe.
const WINDOW_BYTES_MIN: usize = 1 << 10;
const WINDOW_BYTES_FIRST: usize = 16 << 10;
const WINDOW_BYTES_MAX: usize = 8 << 20;

/// Added in every step, which evens out the streams that share a link.
const STEP_BYTES: usize = 256;

/// A smaller part is not worth a message, unless the window is smaller still.
const PART_BYTES_MIN: usize = 2 << 10;

/// What the window has sent counts against later credit, up to this. So credit causes no bursts while the window is faster.
const PREPAID_BYTES_MAX: isize = 4 << 20;
const CREDIT_BYTES_MAX: isize = 64 << 20;

#[derive(Debug, Clone, Copy)]
pub(super) struct Now {
    pub(super) monotonic_us: u64,
    pub(super) wall_ms: i64,
}

#[derive(Debug)]
pub(super) struct Pace {
    window_bytes: usize,
    /// The window has held a part back since it last changed. One that is not used must not grow.
    was_full: bool,
    /// Oldest first, without those sent on credit.
    in_flight: VecDeque<SentPart>,
    period: Option<i64>,
    /// `None` during the lull.
    usual_us: Option<u64>,
    next_probe_us: u64,
    round_trips_us: Vec<u64>,
    credit_bytes: isize,
}

#[derive(Debug)]
struct SentPart {
    /// The number of its response, from 1.
    response: u64,
    bytes: usize,
    at_us: u64,
    /// It was sent under the present window, so its round trip counts.
    is_current: bool,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            window_bytes: WINDOW_BYTES_FIRST,
            was_full: false,
            in_flight: VecDeque::new(),
            period: None,
            usual_us: None,
            next_probe_us: 0,
            round_trips_us: Vec::new(),
            credit_bytes: 0,
        }
    }
}

impl Pace {
    /// Copies get a quarter more than was `written` to their partitions, and an eighth of the `live` bytes that the leader has pushed.
    pub(super) fn earn(&mut self, written: usize, live: usize) {
        let earned = written.saturating_add(written / 4).saturating_add(live / 8);
        self.credit_bytes = self.credit_bytes.saturating_add_unsigned(earned).min(CREDIT_BYTES_MAX);
    }

    /// Credit that could not be used must not become a burst later.
    pub(super) fn forfeit_credit(&mut self) {
        self.credit_bytes = self.credit_bytes.min(0);
    }

    pub(super) fn has_credit(&self) -> bool {
        self.credit_bytes >= PART_BYTES_MIN.cast_signed()
    }

    /// It is 0 during the lull.
    pub(super) fn usual_round_trip_us(&self) -> u64 {
        self.usual_us.unwrap_or(0)
    }

    /// How many of the `wanted` bytes go into the response with this number. They count as sent.
    pub(super) fn take(&mut self, wanted: usize, response: u64, now: Now) -> Option<usize> {
        let period = Some(now.wall_ms.div_euclid(PERIOD_MS));
        if self.period != period {
            (self.period, self.usual_us) = (period, None);
            self.begin_round();
        }
        let bytes = if let Some(room) = self.room(now) {
            let (bytes, at_us) = (wanted.min(room), now.monotonic_us);
            self.in_flight.push_back(SentPart { response, bytes, at_us, is_current: true });
            self.next_probe_us = at_us + if now.is_in_lull() { PROBE_INTERVAL_US } else { 0 };
            bytes
        } else {
            self.was_full = true;
            wanted.min(usize::try_from(self.credit_bytes).ok().filter(|it| *it >= PART_BYTES_MIN)?)
        };
        self.credit_bytes =
            self.credit_bytes.saturating_sub_unsigned(bytes).max(-PREPAID_BYTES_MAX);
        Some(bytes)
    }

    /// The follower has acknowledged its first `count` responses. Without copies, the clock is not read.
    pub(super) fn acknowledged(&mut self, count: u64, clock: impl Fn() -> Now) {
        while let Some(part) = self.in_flight.pop_front_if(|part| part.response <= count) {
            if part.is_current {
                let now = clock();
                self.measured(now.monotonic_us.saturating_sub(part.at_us), now);
            }
        }
    }

    /// When to call [`Self::take`] again, unless an acknowledgement will prompt that.
    pub(super) fn wait_ms(&self, now: Now) -> Option<u64> {
        let wait_us = self.next_probe_us.saturating_sub(now.monotonic_us);
        self.in_flight.is_empty().then(|| wait_us.div_ceil(1_000).max(1))
    }

    fn room(&self, now: Now) -> Option<usize> {
        if self.usual_us.is_none() {
            let is_due = self.in_flight.is_empty() && now.monotonic_us >= self.next_probe_us;
            return is_due.then_some(WINDOW_BYTES_MIN);
        }
        // With two parts, one is on the link while the other is acknowledged.
        let half = self.window_bytes / 2;
        let part = if half < PART_BYTES_MIN { self.window_bytes } else { half };
        let used: usize = self.in_flight.iter().map(|part| part.bytes).sum();
        let room = self.window_bytes.saturating_sub(used).min(part);
        (room >= part / 2).then_some(room)
    }

    fn measured(&mut self, round_trip_us: u64, now: Now) {
        let trips = &mut self.round_trips_us;
        trips.push(round_trip_us);
        // Where round trips are long, a full set of them would take up the period.
        let has_enough =
            trips.len() >= SAMPLES || trips.iter().sum::<u64>() / 1_000 >= LULL_MS.unsigned_abs();
        if !has_enough || now.is_in_lull() {
            return;
        }
        trips.sort_unstable();
        let median_us = trips[trips.len() / 2];
        match self.usual_us {
            None => self.usual_us = Some(median_us),
            Some(usual_us) => {
                let limit_us = usual_us + usual_us.clamp(ADDED_US_MIN, ADDED_US_MAX);
                let percent = (100 * limit_us / median_us.max(1)).clamp(50, 150) as usize;
                if self.was_full || percent < 100 {
                    let bytes = self.window_bytes * percent / 100 + STEP_BYTES;
                    self.window_bytes = bytes.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
                }
            }
        }
        self.begin_round();
    }

    fn begin_round(&mut self) {
        self.was_full = false;
        self.round_trips_us.clear();
        self.in_flight.iter_mut().for_each(|part| part.is_current = false);
    }
}

impl Now {
    fn is_in_lull(self) -> bool {
        self.wall_ms.rem_euclid(PERIOD_MS) < LULL_MS
    }
}

#[cfg(test)]
mod tests;
