//! Reads the ratios to Kafka from the tables of a Markdown page.

use super::{ChartError, KAFKA_SCORE};
use crate::summary::is_rate;

const RATIO_HEADING: &str = "Thalweg ÷ Kafka";
const FLUSHING_HEADING: &str = "Thalweg ÷ flushing Kafka";

/// Parts of the names of figures for which less is better.
const COSTS: [&str; 6] = ["CPU s", "median ms", "p99 ms", "disk bytes", "resident MiB", "seconds"];

pub(super) struct Scored<'a> {
    pub(super) line: usize,
    pub(super) load: &'a str,
    pub(super) figure: &'a str,
    pub(super) score: u32,
    pub(super) flushing_score: Option<u32>,
}

/// Skips tables and rows without a ratio. An empty first cell continues the load of the row above.
pub(super) fn parse(page: &str) -> Result<Vec<Scored<'_>>, ChartError> {
    let mut results: Vec<Scored<'_>> = Vec::new();
    let (mut ratio_column, mut flushing_column, mut load) = (None, None, "");
    for (line, text) in (1..).zip(page.lines()) {
        let Some(row) = text.strip_prefix('|') else {
            (ratio_column, load) = (None, "");
            continue;
        };
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let Some(column) = ratio_column else {
            ratio_column = cells.iter().position(|cell| *cell == RATIO_HEADING);
            flushing_column = cells.iter().position(|cell| *cell == FLUSHING_HEADING);
            continue;
        };
        let bad = |problem| ChartError::Row(line, problem);
        let (&[first, figure, ..], Some(ratio)) = (cells.as_slice(), cells.get(column)) else {
            return Err(bad("the row has too few cells"));
        };
        if first.starts_with("---") {
            continue;
        }
        if !first.is_empty() {
            load = first;
        }
        if ratio.is_empty() {
            continue;
        }
        if results.iter().any(|known| (known.load, known.figure) == (load, figure)) {
            return Err(bad("an earlier row has the same load and figure"));
        }
        let flushing = flushing_column.and_then(|at| cells.get(at)).filter(|cell| !cell.is_empty());
        let flushing_score = flushing.map(|cell| score(figure, cell)).transpose().map_err(bad)?;
        let score = score(figure, ratio).map_err(bad)?;
        results.push(Scored { line, load, figure, score, flushing_score });
    }
    Ok(results)
}

/// From a cell such as `**0.65** (0.58-0.78)`. The ratio of a cost is inverted, and rounded down.
fn score(figure: &str, cell: &str) -> Result<u32, &'static str> {
    let median = cell.split(' ').next().unwrap_or_default().trim_matches('*');
    let ratio = median.parse().ok().filter(|ratio: &f64| (0.01..=100.0).contains(ratio));
    let hundredths = (ratio.ok_or("expected a ratio from 0.01 to 100")? * 100.0).round() as u32;
    if is_rate(figure) {
        Ok(hundredths)
    } else if COSTS.iter().any(|cost| figure.contains(cost)) {
        Ok(KAFKA_SCORE * KAFKA_SCORE / hundredths)
    } else {
        Err("the figure is neither a known rate nor a known cost")
    }
}
