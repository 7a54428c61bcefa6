//! The last hour of the cluster and of each topic, group and broker, in bounded memory.
//!
//! A value that does not change takes no further points. A series with more than its share of points merges the two that are closest.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

pub(crate) const HISTORY_MS: i64 = 3_600_000;

/// Further topics and groups have no charts.
const SERIES_MAX: usize = 25_000;

/// Of all series together, which is 9.6 MB. With the table of the series, the history stays under 12 MB.
const POINTS_MAX: usize = 400_000;

/// Every series may have this many points, and none more than that.
const SHARE_MIN: usize = 4;
const SHARE_MAX: usize = 240;

/// A trend looks back this far, and needs at least that much.
const TREND_MS: i64 = 60_000;
const TREND_MS_MIN: i64 = 8_000;
const TREND_SAMPLES: i64 = 20;

/// A value that has not moved for this long has no trend, whatever it did before.
const STANDSTILL_MS: i64 = 20_000;

/// What a series is about, and the meaning of its values.
#[derive(Debug, Clone, Copy, Hash)]
pub(crate) enum Subject<'a> {
    /// Records and bytes written each second, bytes stored, and the lag of all groups.
    Cluster,
    /// Records and bytes written each second, bytes stored, and bytes free.
    Broker(i32),
    /// By its id. Records and bytes written each second, bytes read each second, and bytes stored.
    Topic(&'a str),
    /// Lag and members.
    Group(&'a str),
    /// Waiting, held, delayed and dead jobs.
    Queue(&'a str),
}

pub(crate) type Values = [Option<f64>; 4];

#[derive(Debug, Clone, Copy)]
pub(crate) struct Point {
    pub(crate) time_ms: i64,
    /// NaN: unknown.
    values: [f32; 4],
}

#[derive(Default)]
pub(super) struct History {
    /// By the hash of their subject, so that long names take no room. Nobody knows the key, so nobody can make two collide.
    series: HashMap<u64, Vec<Point>>,
    hasher: RandomState,
}

impl Point {
    pub(crate) fn new(time_ms: i64, values: Values) -> Self {
        Self { time_ms, values: values.map(|value| value.map_or(f32::NAN, |it| it as f32)) }
    }

    pub(crate) fn value(&self, index: usize) -> Option<f64> {
        Some(f64::from(self.values[index])).filter(|value| !value.is_nan())
    }

    fn is_like(&self, other: &Self) -> bool {
        self.values.map(f32::to_bits) == other.values.map(f32::to_bits)
    }
}

impl History {
    pub(super) fn of(&self, subject: Subject<'_>) -> Vec<Point> {
        self.series.get(&self.hasher.hash_one(subject)).cloned().unwrap_or_default()
    }

    /// Adds one round, with the most important subjects first. A subject that it lacks is unknown at that time, and is forgotten when
    /// nothing is known of it any more, or when its room is needed.
    pub(super) fn add<'a>(
        &mut self,
        time_ms: i64,
        round: impl Iterator<Item = (Subject<'a>, Values)>,
    ) {
        let mut earlier = std::mem::take(&mut self.series);
        for (subject, values) in round.take(SERIES_MAX) {
            let key = self.hasher.hash_one(subject);
            let mut points = earlier.remove(&key).unwrap_or_default();
            append(&mut points, Point::new(time_ms, values));
            self.series.insert(key, points);
        }
        let unknown = Point::new(time_ms, [None; 4]);
        for (key, mut points) in earlier.into_iter().take(SERIES_MAX - self.series.len()) {
            append(&mut points, unknown);
            if !points.iter().all(|point| point.is_like(&unknown)) {
                self.series.insert(key, points);
            }
        }
        let busy = self.series.values().filter(|points| points.len() > SHARE_MIN).count();
        let share =
            ((POINTS_MAX - SHARE_MIN * (self.series.len() - busy)) / busy.max(1)).min(SHARE_MAX);
        for points in self.series.values_mut() {
            (share..points.len()).for_each(|_| merge_closest(points));
            points.shrink_to_fit();
        }
    }
}

/// Drops what is over an hour old, and what seems to be newer because the clock was set back.
fn append(points: &mut Vec<Point>, point: Point) {
    let start_ms = point.time_ms - HISTORY_MS;
    points.truncate(points.partition_point(|old| old.time_ms < point.time_ms));
    if matches!(&points[..], [.., one, other] if one.is_like(&point) && other.is_like(&point)) {
        points.pop();
    }
    points.reserve_exact(1);
    points.push(point);
    points.drain(..points.partition_point(|old| old.time_ms <= start_ms).saturating_sub(1));
    points[0].time_ms = points[0].time_ms.max(start_ms);
}

/// A point stands for the time since the one before it, so the merged values are means over time. The first and last points stay.
fn merge_closest(points: &mut Vec<Point>) {
    let span_ms = |at: &usize| points[at + 1].time_ms - points[at - 1].time_ms;
    let Some(at) = (1..points.len() - 2).min_by_key(span_ms) else { return };
    let weight = (points[at].time_ms - points[at - 1].time_ms) as f32 / span_ms(&at) as f32;
    let merged = points.remove(at);
    for (kept, other) in points[at].values.iter_mut().zip(merged.values) {
        let mean = *kept + (other - *kept) * weight;
        *kept = if mean.is_nan() { kept.max(other) } else { mean };
    }
}

/// By how much the first value has lately changed each second. If it has been falling for a while, only the fall counts.
pub(crate) fn trend(points: &[Point]) -> Option<f64> {
    let known = points.rsplit(|point| point.value(0).is_none()).next()?;
    let end_ms = known.last()?.time_ms;
    let start_ms = known[0].time_ms.max(end_ms - TREND_MS);
    let last = known.last()?.values[0];
    let unchanged = known.iter().rev().take_while(|point| point.values[0] == last).last()?;
    if end_ms - unchanged.time_ms >= STANDSTILL_MS {
        return Some(0.0);
    }
    let recent = known.iter().filter(|point| point.time_ms >= start_ms);
    let peak_ms = recent.max_by(|one, other| one.values[0].total_cmp(&other.values[0]))?.time_ms;
    let span_ms =
        [peak_ms, start_ms].map(|ms| end_ms - ms).into_iter().find(|ms| *ms >= TREND_MS_MIN)?;
    // Commits make a lag jump, so this fits a line to evenly spaced samples.
    let (mut product, mut square) = (0.0, 0.0);
    for sample in 0..=TREND_SAMPLES {
        let time_ms = end_ms - span_ms * sample / TREND_SAMPLES;
        let from_middle_s =
            (TREND_SAMPLES / 2 - sample) as f64 * span_ms as f64 / TREND_SAMPLES as f64 / 1e3;
        product += from_middle_s * (value_at(known, time_ms) - value_at(known, end_ms));
        square += from_middle_s * from_middle_s;
    }
    Some(product / square)
}

/// `time_ms` lies within `points`.
fn value_at(points: &[Point], time_ms: i64) -> f64 {
    let at = points.partition_point(|point| point.time_ms < time_ms);
    let (before, after) = (points[at.saturating_sub(1)], points[at]);
    let share = (after.time_ms - time_ms) as f64 / (after.time_ms - before.time_ms).max(1) as f64;
    f64::from(after.values[0]) + f64::from(before.values[0] - after.values[0]) * share
}

#[cfg(test)]
mod tests;
