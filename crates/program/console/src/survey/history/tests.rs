//! The bounds of the history, and the trends that it gives.

use super::*;

/// A round every three seconds from `start_ms` on.
fn watch(history: &mut History, start_ms: i64, lags: impl IntoIterator<Item = f64>) -> Vec<Point> {
    for (lag, time_ms) in lags.into_iter().zip((start_ms..).step_by(3000)) {
        history.add(time_ms, [(Subject::Cluster, [Some(lag), None, None, None])].into_iter());
    }
    history.of(Subject::Cluster)
}

fn trend_of(lags: impl IntoIterator<Item = i32>) -> Option<f64> {
    trend(&watch(&mut History::default(), 0, lags.into_iter().map(f64::from))).map(f64::round)
}

#[test]
fn a_series_holds_an_hour_whatever_the_clock_does() {
    let mut history = History::default();
    let points = watch(&mut history, 0, (0..1500).map(f64::from));
    assert_eq!((points.len(), points[SHARE_MAX - 1].value(0)), (SHARE_MAX, Some(1499.0)));
    assert_eq!(points[SHARE_MAX - 1].time_ms - points[0].time_ms, HISTORY_MS);
    assert!(points.windows(2).all(|pair| pair[1].time_ms - pair[0].time_ms <= 30_000));
    assert_eq!(watch(&mut history, 0, [1.0]).len(), 1);
}

#[test]
fn a_constant_takes_two_points_and_what_is_gone_is_forgotten() {
    let mut history = History::default();
    let points = watch(&mut history, 0, [7.0; 2000]);
    assert_eq!((points.len(), points[1].time_ms - points[0].time_ms), (2, HISTORY_MS));
    history.add(6_000_000, std::iter::empty());
    assert_eq!(history.of(Subject::Cluster).last().unwrap().value(0), None);
    history.add(6_000_000 + HISTORY_MS, std::iter::empty());
    assert!(history.series.is_empty());
}

#[test]
fn merging_keeps_the_area_of_a_burst() {
    let rates = (0..1000).map(|round| if round == 700 { 900.0 } else { f64::from(round % 2) });
    let points = watch(&mut History::default(), 0, rates);
    let area =
        |pair: &[Point]| pair[1].value(0).unwrap() * (pair[1].time_ms - pair[0].time_ms) as f64;
    assert_eq!((points.windows(2).map(area).sum::<f64>() / 3000.0).round(), 1400.0);
}

#[test]
fn busy_topics_share_the_stated_memory() {
    let mut history = History::default();
    for round in 0..POINTS_MAX / SERIES_MAX + 2 {
        let values = [Some(round as f64); 4];
        history.add(round as i64 * 3000, (0..30_000).map(|id| (Subject::Broker(id), values)));
    }
    let points: usize = history.series.values().map(Vec::capacity).sum();
    let table = history.series.capacity() * 8 / 7 * (size_of::<(u64, Vec<Point>)>() + 1);
    assert_eq!((history.series.len(), points), (SERIES_MAX, POINTS_MAX));
    assert!(points * size_of::<Point>() + table < 12_000_000);
}

#[test]
fn the_trend_is_that_of_the_last_minute_or_of_the_fall() {
    assert_eq!(trend_of([5, 8]), None);
    assert_eq!(trend_of([500; 100]), Some(0.0));
    assert_eq!(trend_of((0..100).map(|round| 30 * round)), Some(10.0));
    assert_eq!(trend_of((0..100).map(|round| 30 * round).chain([2670, 2370, 2070])), Some(-100.0));
    assert_eq!(trend_of((0..30).map(|round| 9000 - 90 * round).chain([6390; 7])), Some(0.0));
}
