//! The chart's SVG text. It brings its own white background, so that it is legible on light and dark pages.
//!
//! Bars start at Kafka's line and have a logarithmic scale, so half of Kafka's result is as long as twice that result.

use std::fmt;

use super::{Bar, KAFKA_SCORE, Section};

/// In pixels.
const WIDTH: i32 = 800;
const KAFKA_X: i32 = 500;
const BAR_WIDTH_MAX: f64 = 230.0;
const WORSE_WIDTH_MAX: f64 = 170.0;
const TOP: i32 = 112;
const HEADING_HEIGHT: i32 = 32;
const BAR_HEIGHT: i32 = 16;
const GAP: i32 = 7;

/// Blue and orange, which colour-blind readers can tell apart, and grey for results within 5 % of Kafka's.
const BETTER: &str = "#1565c0";
const SAME: &str = "#66707a";
const WORSE: &str = "#c2500a";

/// Of the bars for a Kafka that flushes.
const PALE: f64 = 0.35;

pub(super) struct Chart<'a>(pub(super) &'a [Section]);

impl fmt::Display for Chart<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bars = || self.0.iter().flat_map(|section| &section.bars);
        let rows_height: i32 =
            bars().map(|bar| scores(bar).count() as i32 * BAR_HEIGHT + GAP).sum();
        let bottom = TOP + HEADING_HEIGHT * self.0.len() as i32 + rows_height;
        let (height, name_y) = (bottom + 16, TOP - 6);
        writeln!(
            f,
            r##"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img" font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">
<title>Thalweg relative to Apache Kafka. Bars to the right are better.</title>
<rect width="{WIDTH}" height="{height}" rx="8" fill="#fff"/>
<text x="20" y="32" font-size="18" font-weight="bold">Thalweg relative to Apache Kafka</text>
<text x="20" y="52" fill="#59636e">Servers and clients share two cores. Thalweg always flushes before it acknowledges. The scale is logarithmic.</text>
<rect x="20" y="64" width="14" height="14" fill="{BETTER}"/><text x="40" y="76">beside Kafka with its defaults, which flushes nothing</text>
<rect x="420" y="64" width="14" height="14" fill="{BETTER}" opacity="{PALE}"/><text x="440" y="76">beside Kafka with flush.messages=1</text>
<g transform="translate({KAFKA_X} {name_y})" font-weight="bold">
  <text x="-10" text-anchor="end" fill="{WORSE}">Kafka is better</text><text x="10" fill="{BETTER}">Thalweg is better</text>
</g>"##
        )?;
        let pixels_per_doubling = bars().flat_map(scores).fold(BAR_WIDTH_MAX, |most, score| {
            let room = if score < KAFKA_SCORE { WORSE_WIDTH_MAX } else { BAR_WIDTH_MAX };
            most.min(room / doublings(score).abs())
        });
        let mut y = TOP;
        for Section { title, bars } in self.0 {
            let title_y = y + 22;
            writeln!(
                f,
                r#"<text x="20" y="{title_y}" font-size="15" font-weight="bold">{title}</text>"#
            )?;
            y += HEADING_HEIGHT;
            for bar in bars {
                writeln!(f, r#"<text x="32" y="{}">{}</text>"#, y + 12, bar.label)?;
                for (score, opacity) in scores(bar).zip([1.0, PALE]) {
                    let length = (doublings(score) * pixels_per_doubling).round() as i32;
                    write_bar(f, y, length, score, opacity)?;
                    y += BAR_HEIGHT;
                }
                y += GAP;
            }
        }
        writeln!(
            f,
            r##"<path d="M{KAFKA_X} {}V{bottom}" stroke="#1f2328" stroke-width="2"/>"##,
            TOP - 20
        )?;
        writeln!(f, "</svg>")
    }
}

/// A negative length points to the left.
fn write_bar(
    f: &mut fmt::Formatter<'_>,
    y: i32,
    length: i32,
    score: u32,
    opacity: f64,
) -> fmt::Result {
    let colour = match score {
        ..95 => WORSE,
        95..=105 => SAME,
        _ => BETTER,
    };
    let (value_x, anchor) =
        if score < KAFKA_SCORE { (length - 6, "end") } else { (length + 6, "start") };
    let (x, width, height, value) = (length.min(0), length.abs(), BAR_HEIGHT - 2, value(score));
    writeln!(
        f,
        r#"<g transform="translate({KAFKA_X} {y})" fill="{colour}"><rect x="{x}" width="{width}" height="{height}" opacity="{opacity}"/><text x="{value_x}" y="12" text-anchor="{anchor}" font-weight="bold">{value}×</text></g>"#
    )
}

fn scores(bar: &Bar) -> impl Iterator<Item = u32> {
    [bar.score].into_iter().chain(bar.flushing_score)
}

fn doublings(score: u32) -> f64 {
    (f64::from(score) / f64::from(KAFKA_SCORE)).log2()
}

/// Two significant digits, rounded down.
fn value(score: u32) -> String {
    match score {
        ..KAFKA_SCORE => format!("0.{score:02}"),
        KAFKA_SCORE..1000 => format!("{}.{}", score / 100, score % 100 / 10),
        _ => (score / 100).to_string(),
    }
}
