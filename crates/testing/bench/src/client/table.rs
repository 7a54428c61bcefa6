//! What a client reports, and the medians and ratios of all rounds as Markdown.

use std::fmt;

use crate::summary::{Figure, Row, section};

const FIGURES: &[Figure<Outcome>] = &[
    Figure { name: "1,000 records/s", of: |o| Some(o.records / o.seconds / 1e3), decimals: 0 },
    Figure {
        name: "CPU s per million",
        of: |o| Some(o.cpu_seconds / o.records * 1e6),
        decimals: 3,
    },
    Figure { name: "p50 ms", of: |o| o.p50_ms, decimals: 1 },
    Figure { name: "p99 ms", of: |o| o.p99_ms, decimals: 1 },
];

/// Printed as `SECONDS CPU_SECONDS [P50_MS P99_MS]`. The latency is from the call that sends to the receipt.
#[derive(Debug)]
pub(super) struct Outcome {
    records: f64,
    seconds: f64,
    cpu_seconds: f64,
    p50_ms: Option<f64>,
    p99_ms: Option<f64>,
}

#[derive(Default)]
pub(super) struct Table(Vec<(String, [Row<Outcome>; 2])>);

impl Outcome {
    pub(super) fn parse(records: u64, line: &str) -> Option<Self> {
        let mut numbers = line.split_whitespace().map(|number| number.parse().ok());
        let mut next = || numbers.next().flatten();
        let (seconds, cpu_seconds, p50_ms, p99_ms) = (next()?, next()?, next(), next());
        Some(Self { records: records as f64, seconds, cpu_seconds, p50_ms, p99_ms })
    }
}

impl Table {
    pub(super) const CLIENTS: [&str; 2] = ["thalweg-client", "librdkafka"];

    pub(super) fn add(&mut self, title: String, client: usize, outcome: Outcome) {
        let position = self.0.iter().position(|(known, _)| *known == title).unwrap_or(self.0.len());
        if position == self.0.len() {
            self.0.push((title, Self::CLIENTS.map(|name| (name, Vec::new()))));
        }
        self.0[position].1[client].1.push(outcome);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(title, rows)| {
            section(f, title, FIGURES, rows)?;
            writeln!(f)
        })
    }
}
