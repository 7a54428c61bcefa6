//! Draws Thalweg's results relative to Apache Kafka as an SVG bar chart, from Markdown tables in the form that `compare` prints.

mod results;
mod svg;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

/// The results that get a bar: the load and the figure as the tables name them, then the bar's label and its second line.
#[rustfmt::skip]
const SHOWN: [[&str; 4]; 10] = [
    ["full speed, defaults", "resident MiB, without the page cache", "Low memory use", "at full speed, without caches"],
    ["10 MB/s, 1 live reader", "producer's p99 ms", "Low write latency", "99th percentile, 10 MB/s, fast disk"],
    ["10 MB/s, 1 live reader", "CPU s/GB produced", "Low CPU use", "writing and reading 10 MB/s"],
    ["queue, 16 partitions, 8 workers", "thousand records/s", "Queue throughput", "8 workers"],
    ["backlog, 4 kcats", "MB/s", "Read throughput", "4 consumers, fast disk"],
    ["full speed, defaults", "MB/s", "Write throughput", "1 producer, fast disk"],
    ["slow disk, four kcats", "MB/s", "Read throughput", "4 consumers, slow disk"],
    ["slow disk, defaults", "sustained MB/s", "Write throughput", "1 producer, slow disk"],
    ["full speed, defaults", "disk bytes written per byte", "Few bytes written to disk", "1 producer, fast disk"],
    ["1,000 partitions, one at a time", "MB/s", "Read throughput", "1,000 partitions, one after another"],
];

/// Kafka's own score. A score is in hundredths of Kafka's result, and higher is better.
const KAFKA_SCORE: u32 = 100;

#[derive(Debug)]
pub(crate) enum ChartError {
    File(PathBuf, io::Error),
    /// A line of the page, counted from 1, and what is wrong with it.
    Row(usize, &'static str),
    /// The load and the figure of a bar.
    Missing(&'static str, &'static str),
}

struct Bar {
    label: &'static str,
    detail: &'static str,
    score: u32,
}

pub(crate) fn run(page: &Path, svg: &Path) -> Result<(), ChartError> {
    let text = fs::read_to_string(page).map_err(|error| ChartError::File(page.into(), error))?;
    fs::write(svg, draw(&text)?).map_err(|error| ChartError::File(svg.into(), error))
}

/// Fails if the page has a better or a worse result than all bars, so that the chart never hides either end.
fn draw(page: &str) -> Result<String, ChartError> {
    let results = results::parse(page)?;
    let mut bars = Vec::new();
    for [load, figure, label, detail] in SHOWN {
        let result = results.iter().find(|it| (it.load, it.figure) == (load, figure));
        let score = result.ok_or(ChartError::Missing(load, figure))?.score;
        bars.push(Bar { label, detail, score });
    }
    bars.sort_by_key(|bar| Reverse(bar.score));
    let shown = bars[bars.len() - 1].score..=bars[0].score;
    match results.iter().find(|result| !shown.contains(&result.score)) {
        Some(hidden) => Err(ChartError::Row(
            hidden.line,
            "the best and the worst result need a bar; add this one to SHOWN in chart.rs",
        )),
        None => Ok(svg::Chart(&bars).to_string()),
    }
}

impl fmt::Display for ChartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path, error) => write!(f, "{}: {error}", path.display()),
            Self::Row(line, problem) => write!(f, "line {line}: {problem}"),
            Self::Missing(load, figure) => write!(f, "no table has {figure:?} for {load:?}"),
        }
    }
}

impl std::error::Error for ChartError {}
