//! Draws Thalweg's results relative to Apache Kafka as an SVG bar chart, from Markdown tables in the form that `paths` and `compare` print.

mod results;
mod svg;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::{fs, io};

/// The sections, and the results that get a bar: the load and the figure as the tables name them, then the bar's label.
#[rustfmt::skip]
const SHOWN: [(&str, &[[&str; 3]]); 5] = [
    ("Three replicas, low latency from writer to consumer", &[
        ["brokers, 500 a second", "median ms", "At the brokers, median"],
        ["brokers, 500 a second", "p99 ms", "At the brokers, p99"],
        ["gRPC, 500 a second", "median ms", "By gRPC, median"],
        ["gRPC, 500 a second", "p99 ms", "By gRPC, p99"],
        ["gRPC, 10 MB/s in lz4", "p99 ms", "By gRPC at 10 MB/s, p99"],
    ]),
    ("Three replicas, Kafka's protocol at the brokers", &[
        ["brokers, one caller", "records/s", "Writing, one caller"],
        ["brokers, 256 callers", "records/s", "Writing, 256 callers"],
        ["brokers, 256 callers", "CPU s per million", "Low CPU use for that writing"],
        ["brokers, 500 records a call", "records/s", "Writing, 500 records a call"],
        ["brokers, backlog", "records/s", "Reading a backlog"],
    ]),
    ("Three replicas, gRPC through the edge", &[
        ["gRPC, one caller", "records/s", "Writing, one caller"],
        ["gRPC, 256 callers", "records/s", "Writing, 256 callers"],
        ["gRPC, 500 records a call", "records/s", "Writing, 500 records a call"],
        ["gRPC, backlog", "records/s", "Reading a backlog"],
        ["Subscribe, backlog", "CPU s per million", "Low CPU use for a group's reading"],
    ]),
    ("Three replicas on volumes of 125 MB/s", &[
        ["volumes, brokers, 500 records a call", "records/s", "Writing at the brokers"],
        ["volumes, gRPC, 500 records a call", "records/s", "Writing by gRPC"],
    ]),
    ("One node", &[
        ["full speed, defaults", "resident MiB, without the page cache", "Low memory use, without caches"],
        ["10 MB/s, 1 live reader", "producer's p99 ms", "Low p99 latency at 10 MB/s"],
        ["queue, 16 partitions, 8 workers", "thousand records/s", "Working off a queue"],
        ["backlog, 4 kcats", "MB/s", "Reading, four consumers"],
        ["full speed, defaults", "MB/s", "Writing, one producer"],
        ["slow disk, defaults", "sustained MB/s", "Writing, one producer, slow disk"],
        ["full speed, defaults", "disk bytes written per byte", "Few bytes written to disk"],
    ]),
];

/// Kafka's own score. A score is in hundredths of Kafka's result, and higher is better.
const KAFKA_SCORE: u32 = 100;

#[derive(Debug, derive_more::Display)]
pub(crate) enum ChartError {
    #[display("{}: {_1}", _0.display())]
    File(PathBuf, io::Error),
    /// A line of the page, counted from 1, and what is wrong with it.
    #[display("line {_0}: {_1}")]
    Row(usize, &'static str),
    /// The load and the figure of a bar.
    #[display("no table has {_1:?} for {_0:?}")]
    Missing(&'static str, &'static str),
}

struct Section {
    title: &'static str,
    bars: Vec<Bar>,
}

struct Bar {
    label: &'static str,
    score: u32,
    /// Beside a Kafka that flushes every batch.
    flushing_score: Option<u32>,
}

pub(crate) fn run(page: &Path, svg: &Path) -> Result<(), ChartError> {
    let text = fs::read_to_string(page).map_err(|error| ChartError::File(page.into(), error))?;
    fs::write(svg, draw(&text)?).map_err(|error| ChartError::File(svg.into(), error))
}

/// Fails if the page has a better or a worse result than all bars, so that the chart never hides either end.
fn draw(page: &str) -> Result<String, ChartError> {
    let results = results::parse(page)?;
    let bar = |&[load, figure, label]: &[&'static str; 3]| {
        let result = results.iter().find(|it| (it.load, it.figure) == (load, figure));
        let result = result.ok_or(ChartError::Missing(load, figure))?;
        Ok(Bar { label, score: result.score, flushing_score: result.flushing_score })
    };
    let mut sections = Vec::new();
    for (title, shown) in SHOWN {
        sections.push(Section { title, bars: shown.iter().map(bar).collect::<Result<_, _>>()? });
    }
    let scores = || sections.iter().flat_map(|section| &section.bars).map(|bar| bar.score);
    let shown = scores().fold(u32::MAX, u32::min)..=scores().fold(0, u32::max);
    match results.iter().find(|result| !shown.contains(&result.score)) {
        Some(hidden) => Err(ChartError::Row(
            hidden.line,
            "the best and the worst result need a bar; add this one to SHOWN in chart.rs",
        )),
        None => Ok(svg::Chart(&sections).to_string()),
    }
}

impl std::error::Error for ChartError {}
