//! A line chart of one metric over the last hour, as SVG.

use std::fmt::Write as _;

use maud::{Markup, html};

use super::text;
use crate::survey::{HISTORY_MS, Point};

const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 100.0;

/// The shortest time span that a chart shows, even if the history is shorter.
const SPAN_MS_MIN: i64 = 60_000;

pub(crate) struct Series {
    pub(crate) name: &'static str,
    pub(crate) of: fn(&Point) -> Option<f64>,
    pub(crate) format: fn(f64) -> String,
}

/// `points` are in the order of time. The line breaks where the figure was unknown.
pub(crate) fn chart(series: &Series, points: &[Point]) -> Markup {
    let end_ms = points.last().map_or(0, |point| point.time_ms);
    let start_ms = points.first().map_or(0, |point| point.time_ms);
    let span_ms =
        ((end_ms - start_ms) / SPAN_MS_MIN + 1).saturating_mul(SPAN_MS_MIN).min(HISTORY_MS);
    let peak = points.iter().filter_map(series.of).reduce(f64::max);
    let top = peak.filter(|peak| *peak > 0.0).unwrap_or(1.0);
    let mut path = String::new();
    let mut is_drawing = false;
    for point in points {
        let value = (series.of)(point);
        if let Some(value) = value {
            let x = WIDTH * (1.0 - (end_ms - point.time_ms) as f64 / span_ms as f64);
            let y = HEIGHT * (1.0 - value / top);
            // A line of no length shows a single point as a dot.
            let (verb, dot) = if is_drawing { ('L', "") } else { ('M', "h0") };
            write!(path, "{verb}{x:.0} {y:.0}{dot}").expect("a string takes any text");
        }
        is_drawing = value.is_some();
    }
    let peak = peak
        .map_or_else(|| "no data yet".to_owned(), |peak| format!("peak {}", (series.format)(peak)));
    let since = format!("{} min ago", span_ms / 60_000);
    html! {
        figure.chart {
            figcaption {
                span { (series.name) }
                strong { (text::known(points.last().and_then(series.of).map(series.format))) }
            }
            svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img"
                aria-label={ (series.name) " since " (since) ": " (peak) } {
                path d=(path) {}
            }
            div.axis aria-hidden="true" { span { (since) } span { (peak) } span { "now" } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_ends_at_the_right_and_breaks_where_nothing_is_known() {
        let series =
            Series { name: "Lag", of: |point| point.lag_records, format: |lag| lag.to_string() };
        let point = |seconds: i64, lag_records| Point {
            time_ms: seconds * 1000,
            lag_records,
            ..Point::default()
        };
        let points =
            [point(0, Some(0.0)), point(10, Some(8.0)), point(20, None), point(30, Some(2.0))];
        let markup = chart(&series, &points).0;
        assert!(markup.contains(r#"d="M360 100h0L480 0M720 75h0""#), "{markup}");
        assert!(markup.contains("Lag since 1 min ago: peak 8"), "{markup}");
        assert!(chart(&series, &[]).0.contains("no data yet"));
    }
}
