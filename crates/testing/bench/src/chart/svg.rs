//! The chart's SVG text. It brings its own white background, so that it is legible on light and dark pages.

use std::fmt;

use super::{Bar, KAFKA_SCORE};

/// In pixels.
const WIDTH: u32 = 800;
const BARS_LEFT: u32 = 260;
const BARS_TOP: u32 = 96;
const BAR_WIDTH_MAX: u32 = 480;
const ROW_HEIGHT: u32 = 38;

/// Blue and orange, which colour-blind readers can tell apart, and grey for results within 5 % of Kafka's.
const BETTER: (&str, &str) = ("#1565c0", "Thalweg is better");
const SAME: (&str, &str) = ("#66707a", "about the same");
const WORSE: (&str, &str) = ("#c2500a", "Kafka is better");

pub(super) struct Chart<'a>(pub(super) &'a [Bar]);

impl fmt::Display for Chart<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let score_max = self.0.iter().map(|bar| bar.score).fold(KAFKA_SCORE, u32::max);
        let width_of = |score: u32| score * BAR_WIDTH_MAX / score_max;
        let bottom = BARS_TOP + ROW_HEIGHT * self.0.len() as u32;
        let (height, kafka_x) = (bottom + 44, BARS_LEFT + width_of(KAFKA_SCORE));
        writeln!(
            f,
            r##"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img" font-family="Helvetica, Arial, sans-serif" font-size="14" fill="#1f2328">
<title>Thalweg relative to Apache Kafka. Longer bars are better.</title>
<rect width="{WIDTH}" height="{height}" rx="8" fill="#fff"/>
<text x="20" y="32" font-size="18" font-weight="bold">Thalweg relative to Apache Kafka: longer is better</text>
<text x="20" y="54" fill="#59636e">One node on two shared cores. Thalweg flushes each write to disk before it acknowledges; Kafka does not.</text>"##
        )?;
        for (row, &Bar { label, detail, score }) in (0..).zip(self.0) {
            let (y, width, value) = (BARS_TOP + row * ROW_HEIGHT, width_of(score), value(score));
            let (colour, _) = match score {
                ..95 => WORSE,
                95..=105 => SAME,
                _ => BETTER,
            };
            // The value of a short bar stands behind Kafka's line, which would otherwise cross it.
            let (label_x, value_x) = (BARS_LEFT - 10, kafka_x.max(BARS_LEFT + width) + 8);
            writeln!(
                f,
                r##"<g transform="translate(0 {y})">
  <text x="{label_x}" y="13" text-anchor="end" font-weight="bold">{label}</text>
  <text x="{label_x}" y="28" text-anchor="end" font-size="12" fill="#59636e">{detail}</text>
  <rect x="{BARS_LEFT}" y="4" width="{width}" height="24" fill="{colour}"/>
  <text x="{value_x}" y="21" font-weight="bold" fill="{colour}">{value}×</text>
</g>"##
            )?;
        }
        let (line_top, name_y, legend_y) = (BARS_TOP - 6, BARS_TOP - 12, bottom + 14);
        writeln!(
            f,
            r##"<path d="M{kafka_x} {line_top}V{bottom}" stroke="#1f2328" stroke-width="2"/>
<text x="{kafka_x}" y="{name_y}" text-anchor="middle" font-weight="bold">Kafka = 1.0</text>"##
        )?;
        for (x, (colour, meaning)) in (BARS_LEFT..).step_by(160).zip([BETTER, SAME, WORSE]) {
            writeln!(
                f,
                r#"<g transform="translate({x} {legend_y})"><rect width="14" height="14" fill="{colour}"/><text x="20" y="12">{meaning}</text></g>"#
            )?;
        }
        writeln!(f, "</svg>")
    }
}

/// Two significant digits, rounded down.
fn value(score: u32) -> String {
    match score {
        ..KAFKA_SCORE => format!("0.{score:02}"),
        _ => format!("{}.{}", score / 100, score % 100 / 10),
    }
}
