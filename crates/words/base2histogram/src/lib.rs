//! Histograms over all of `u64` with four buckets to every power of two, in 2 KiB and without tables.
//!
//! This crate replaces openraft's dependency of the same name, and has only what openraft calls. The original computes bucket
//! bounds for sixteen widths at first use, though one is needed. They take 26 MiB, more than the rest of an idle process. See
//! `[patch.crates-io]` in the workspace's manifest and docs/internals/adr/0008-a-dependency-of-openraft-is-replaced.md.

use std::fmt;
use std::marker::PhantomData;

/// Buckets of one power of two.
const QUARTERS: usize = 4;

/// The values below [`QUARTERS`] have a bucket each; from there on, each of 62 powers of two has four.
const BUCKETS: usize = QUARTERS + 62 * QUARTERS;

/// How many values of which size were recorded, to a quarter of a power of two.
///
/// The original crate uses `T` to label periods of time. This one keeps no such labels.
#[derive(Clone, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    counts: Box<[u64; BUCKETS]>,
    total: u64,
    label: PhantomData<T>,
}

/// The percentiles of a histogram, named in percent or permille. All are 0 if the histogram is empty.
///
/// Each is the least value of its bucket: up to a quarter less than the exact one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PercentileStats {
    /// How many values there are.
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

/// Histograms with their names, to be shown one below the other.
#[derive(Debug, Clone, Default)]
pub struct AsciiChart {
    series: Vec<(String, Histogram)>,
}

// ---- Recording and asking ----

impl<T> Histogram<T> {
    #[must_use]
    pub fn new() -> Self {
        Self { counts: Box::new([0; BUCKETS]), total: 0, label: PhantomData }
    }

    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Records `value` as often as `times` says.
    pub fn record_n(&mut self, value: u64, times: u64) {
        let count = &mut self.counts[bucket_of(value)];
        *count = count.saturating_add(times);
        self.total = self.total.saturating_add(times);
    }

    #[must_use]
    pub fn total(&self) -> u64 {
        self.total
    }

    /// The lower bound of the bucket that holds the quantile `share` (0 to 1). Returns 0 if the histogram is empty.
    #[must_use]
    #[expect(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub fn percentile(&self, share: f64) -> u64 {
        let rank = (self.total as f64 * share.clamp(0.0, 1.0)).ceil().max(1.0) as u64;
        let mut seen = 0_u64;
        for (bucket, count) in self.counts.iter().enumerate() {
            seen = seen.saturating_add(*count);
            if seen >= rank {
                return least_of(bucket);
            }
        }
        0
    }

    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total,
            p0_1: self.percentile(0.001),
            p1: self.percentile(0.01),
            p5: self.percentile(0.05),
            p10: self.percentile(0.10),
            p50: self.percentile(0.50),
            p90: self.percentile(0.90),
            p99: self.percentile(0.99),
            p99_9: self.percentile(0.999),
        }
    }
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> fmt::Debug for Histogram<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counted = self.counts.iter().enumerate().filter(|(_, count)| **count > 0);
        f.debug_map().entries(counted.map(|(bucket, count)| (least_of(bucket), count))).finish()
    }
}

// ---- Showing ----

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { samples, p50, p90, p99, p99_9, .. } = self;
        write!(f, "{samples} values: p50 {p50}, p90 {p90}, p99 {p99}, p99.9 {p99_9}")
    }
}

impl AsciiChart {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    #[must_use]
    pub fn add(mut self, name: impl Into<String>, histogram: Histogram) -> Self {
        self.series.push((name.into(), histogram));
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, histogram) in &self.series {
            writeln!(f, "{name}: {}", histogram.percentile_stats())?;
        }
        Ok(())
    }
}

// ---- Buckets ----

/// The bucket of a value: the two bits behind its highest one choose the quarter of its power of two.
fn bucket_of(value: u64) -> usize {
    if value < QUARTERS as u64 {
        return value as usize;
    }
    let power = value.ilog2();
    let quarter = (value >> (power - 2)) as usize % QUARTERS;
    (power as usize - 1) * QUARTERS + quarter
}

/// The least value of a bucket.
fn least_of(bucket: usize) -> u64 {
    if bucket < QUARTERS {
        return bucket as u64;
    }
    let power = bucket / QUARTERS + 1;
    ((QUARTERS + bucket % QUARTERS) as u64) << (power - 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_follow_one_another_from_zero_to_the_greatest_value() {
        for bucket in 0..BUCKETS {
            assert_eq!(bucket_of(least_of(bucket)), bucket);
            if bucket > 0 {
                assert_eq!(bucket_of(least_of(bucket) - 1), bucket - 1);
            }
        }
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn a_percentile_is_at_most_a_quarter_below_the_exact_value() {
        let mut histogram = Histogram::<()>::new();
        (1..=10_000).for_each(|value| histogram.record(value));
        assert_eq!(histogram.total(), 10_000);
        for (share, exact) in
            [(0.001, 10), (0.5, 5_000), (0.9, 9_000), (0.999, 9_990), (1.0, 10_000)]
        {
            let told = histogram.percentile(share);
            assert!(told <= exact && told * 5 >= exact * 4, "{share}: {told} for {exact}");
        }
    }

    #[test]
    fn nothing_recorded_is_all_zero_and_repeated_values_count() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p99, 0);
        histogram.record_n(7, 3);
        histogram.record(1);
        let stats = histogram.percentile_stats();
        assert_eq!((stats.samples, stats.p10, stats.p50, stats.p99_9), (4, 1, 7, 7));
        assert_eq!(format!("{histogram:?}"), "{1: 1, 7: 3}");
    }

    #[test]
    fn a_chart_has_a_line_for_each_histogram() {
        let mut histogram = Histogram::new();
        histogram.record(3);
        let chart = AsciiChart::new().add("apply", histogram).add("append", Histogram::new());
        let lines: Vec<_> = chart.to_string().lines().map(str::to_owned).collect();
        assert_eq!(lines.len(), 2);
        assert!(lines[0].starts_with("apply: 1 values: p50 3"), "{}", lines[0]);
    }
}
