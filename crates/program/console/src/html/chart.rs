//! Line charts of the last hour, as SVG. The script shows the value under the pointer.

use std::fmt::Write as _;

use maud::{Html, html};
use thalweg_notation::amounts;

use super::text;
use crate::survey::{HISTORY_MS, Point};

const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 100.0;

/// The part of the width that shows the past, in a chart with a forecast.
const PAST_SHARE: f64 = 0.75;

/// The shortest time span that a chart shows, even if the history is shorter.
const SPAN_MS_MIN: i64 = 60_000;

#[derive(Clone, Copy)]
pub(crate) enum Unit {
    Count(&'static str),
    RecordRate,
    Bytes,
    ByteRate,
}

/// A name and a unit for each of a point's first values.
pub(crate) fn charts(lines: &[(&str, Unit)], points: &[Point]) -> Html {
    html! { div.charts { @for (index, line) in lines.iter().enumerate() { (chart(*line, points, index, None)) } } }
}

/// `points` are in the order of time. The line breaks where the value was unknown. `forecast` continues it, by so much each second.
pub(crate) fn chart(
    (name, unit): (&str, Unit),
    points: &[Point],
    index: usize,
    forecast: Option<f64>,
) -> Html {
    let [start_ms, end_ms] =
        [points.first(), points.last()].map(|it| it.map_or(0, |it| it.time_ms));
    let span_ms = (((end_ms - start_ms) / SPAN_MS_MIN + 1) * SPAN_MS_MIN).min(HISTORY_MS) as f64;
    let now_x = if forecast.is_some() { WIDTH * PAST_SHARE } else { WIDTH };
    let latest = points.last().and_then(|point| point.value(index));
    let peak = points.iter().filter_map(|point| point.value(index)).reduce(f64::max);
    let ahead_s = span_ms / 1e3 * (WIDTH - now_x) / now_x;
    let ahead = latest.zip(forecast).map(|(latest, slope)| {
        let seconds = if slope < 0.0 { ahead_s.min(latest / -slope) } else { ahead_s };
        (latest, seconds, latest + slope * seconds)
    });
    let top = round_up(peak.unwrap_or(0.0).max(ahead.map_or(0.0, |(.., last)| last)));
    let x = |ms: f64| now_x * (1.0 + ms / span_ms);
    let y = |value: f64| HEIGHT * (1.0 - value / top);
    let (mut path, mut readings, mut is_drawing) = (String::new(), Vec::new(), false);
    for point in points {
        let (x, value) = (x((point.time_ms - end_ms) as f64), point.value(index));
        if let Some(value) = value {
            // A line of no length shows a single point as a dot.
            let (verb, dot) = if is_drawing { ('L', "") } else { ('M', "h0") };
            write!(path, "{verb}{x:.0} {:.0}{dot}", y(value)).expect("a string takes any text");
        }
        let reading = value.map_or_else(|| "unknown".to_owned(), |value| unit.format(value));
        readings.push(((x / WIDTH * 1e3) as i32, point.time_ms / 1000, reading));
        is_drawing = value.is_some();
    }
    let peak =
        peak.map_or_else(|| "no data yet".to_owned(), |it| format!("peak {}", unit.format(it)));
    let since = format!("{} min ago", span_ms / 60e3);
    html! {
        figure.chart {
            figcaption { span { (name) } strong { (text::known(latest.map(|it| unit.format(it)))) } }
            div.scale aria-hidden="true" { @for value in [top, top / 2.0, 0.0] { span { (unit.tick(value)) } } }
            svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img" tabindex="0"
                aria-label={ (name) " since " (since) ": " (peak) } data-readings=(serde_json::json!(readings)) {
                path.grid d={ "M0 0H" (WIDTH) "M0 " (HEIGHT / 2.0) "H" (WIDTH) "M0 " (HEIGHT) "H" (WIDTH) "M" (now_x) " 0V" (HEIGHT) } {}
                path d=(path) {}
                @if let Some((first, seconds, last)) = ahead {
                    path.forecast d=(format!("M{now_x:.0} {:.0}L{:.0} {:.0}", y(first), x(seconds * 1e3), y(last))) {}
                }
            }
            div.axis.ahead[forecast.is_some()] aria-hidden="true" { span { (since) } span { "now" } }
        }
    }
}

/// The top of a scale. It and its half are round numbers.
fn round_up(peak: f64) -> f64 {
    let power = 10_f64.powf(peak.max(1.0).log10().floor());
    let tops = [2.0, 4.0, 6.0, 8.0, 10.0].map(|factor| factor * power);
    tops.into_iter().find(|top| *top >= peak).unwrap_or(peak)
}

impl Unit {
    fn format(self, value: f64) -> String {
        match self {
            Self::Count(noun) => text::counted(value.round() as i64, noun),
            Self::RecordRate => text::record_rate(value),
            Self::Bytes => amounts::bytes(value as u64),
            Self::ByteRate => text::byte_rate(value),
        }
    }

    /// For a round number.
    fn tick(self, value: f64) -> String {
        let short = match self {
            Self::Count(_) | Self::RecordRate => amounts::count(value as u64),
            Self::Bytes | Self::ByteRate => amounts::bytes(value as u64),
        };
        short.replace(".00", "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: (&str, Unit) = ("Lag", Unit::Count("record"));

    fn points() -> [Point; 4] {
        [(0, Some(0.0)), (10, Some(7000.0)), (20, None), (30, Some(2000.0))]
            .map(|(seconds, lag)| Point::new(seconds * 1000, [lag, None, None, None]))
    }

    #[test]
    fn the_line_ends_at_the_right_and_breaks_where_nothing_is_known() {
        let markup = chart(LAG, &points(), 0, None).into_string();
        assert!(markup.contains(r#"d="M360 100h0L480 12M720 75h0""#), "{markup}");
        assert!(markup.contains("<span>8 k</span><span>4 k</span><span>0</span>"), "{markup}");
        assert!(markup.contains("Lag since 1 min ago: peak 7,000 records"), "{markup}");
        assert!(chart(LAG, &[], 0, Some(1.0)).into_string().contains("no data yet"));
    }

    #[test]
    fn a_forecast_ends_at_zero_or_at_the_edge() {
        assert!(
            chart(LAG, &points(), 0, Some(-200.0)).into_string().contains(r#"d="M540 75L630 100""#)
        );
        assert!(
            chart(LAG, &points(), 0, Some(900.0)).into_string().contains(r#"d="M540 90L720 0""#)
        );
    }
}
