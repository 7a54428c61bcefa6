//! Decides when Apache Kafka is warm. Its JIT compiler speeds it up for minutes, so it repeats its loads until their rate has stopped rising.

use std::fmt;
use std::time::{Duration, Instant};

use super::table::Readings;

/// Single passes differ by a tenth and more on a shared machine, so this many are averaged.
const WINDOW: usize = 3;

/// The rate has stopped rising if a window is at most so much faster than the one before it.
const RISE_MAX: f64 = 1.02;

/// Only ends a warm-up whose rate never levels off.
const TIME_MAX: Duration = Duration::from_secs(900);

pub(super) struct WarmUp {
    started: Instant,
    /// For each pass, the geometric mean of its loads' rates. So a fast load does not outweigh a slow one.
    rates: Vec<f64>,
}

impl WarmUp {
    pub(super) fn begin() -> Self {
        Self { started: Instant::now(), rates: Vec::new() }
    }

    pub(super) fn add_pass(&mut self, readings: &Readings) {
        let rates = readings.iter().filter(|(figure, rate)| figure.is_rate() && *rate > 0.0);
        let logarithms: Vec<_> = rates.map(|(_, rate)| rate.ln()).collect();
        self.rates.push((logarithms.iter().sum::<f64>() / logarithms.len().max(1) as f64).exp());
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_level() || self.started.elapsed() > TIME_MAX
    }

    fn is_level(&self) -> bool {
        self.rates.last_chunk::<{ 2 * WINDOW }>().is_some_and(|last| {
            let (before, after) = last.split_at(WINDOW);
            after.iter().sum::<f64>() <= RISE_MAX * before.iter().sum::<f64>()
        })
    }
}

impl fmt::Display for WarmUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_level() { "has stopped rising" } else { "may still rise" };
        let seconds = self.started.elapsed().as_secs();
        write!(f, "After {seconds} s of warm-up, Kafka's rate {state}. Each pass ÷ the first:")?;
        self.rates.iter().try_for_each(|rate| write!(f, " {:.2}", rate / self.rates[0]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::table::Figure;

    /// The number of passes after which it ends. A cost that falls and a faster load that stays level must not matter.
    fn passes(rates: &[f64]) -> Option<usize> {
        let (rate, cost) = (Figure::new("MB/s", 0), Figure::new("CPU s/GB", 0));
        let mut warm_up = WarmUp::begin();
        let last = rates.iter().position(|&it| {
            warm_up.add_pass(&vec![(rate, it), (rate, 1e6), (cost, 1.0 / it)]);
            warm_up.is_over()
        });
        last.map(|index| index + 1)
    }

    #[test]
    fn it_ends_when_the_rate_has_stopped_rising_and_not_at_one_slow_pass() {
        assert_eq!(passes(&[10.0; 9]), Some(6));
        assert_eq!(passes(&[10.0, 20.0, 30.0, 40.0, 25.0, 50.0, 60.0, 70.0, 80.0]), None);
        assert_eq!(passes(&[10.0, 20.0, 30.0, 31.0, 29.0, 30.0, 31.0, 29.0, 30.0]), Some(8));
    }
}
