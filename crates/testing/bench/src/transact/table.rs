//! Medians of all rounds, and of the ratios within each round, as Markdown.

use std::fmt;
use std::time::Duration;

use super::{Commits, Reads};
use crate::compare::table::{Figure, Row, rows, section};
use crate::system::System;

const COMMITTING: &[Figure<Commits>] = &[
    Figure { name: "commits/s", of: |c| Some(c.per_second()), decimals: 0 },
    Figure { name: "median ms", of: |c| c.figures.answered_ms(0.5), decimals: 2 },
    Figure { name: "p99 ms", of: |c| c.figures.answered_ms(0.99), decimals: 2 },
    Figure { name: "CPU ms each", of: |c| Some(c.cpu_seconds * 1e3 / c.count()), decimals: 2 },
];

const READING: &[Figure<Reads>] = &[
    Figure { name: "fetch with none aborted, ms", of: |r| milliseconds(r.alone), decimals: 3 },
    Figure { name: "behind the aborted, ms", of: |r| milliseconds(r.behind_aborted), decimals: 3 },
    Figure { name: "among them, ms", of: |r| milliseconds(r.among_aborted), decimals: 3 },
    Figure {
        name: "through all of them, ms",
        of: |r| milliseconds(r.through_aborted),
        decimals: 0,
    },
];

pub(super) struct Table {
    /// By the number of producers.
    loads: Vec<(u32, Vec<Row<Commits>>)>,
    readers: Vec<Row<Reads>>,
}

impl Table {
    pub(super) fn new(systems: &[System], producers: &[u32]) -> Self {
        let loads = producers.iter().map(|&count| (count, rows(systems))).collect();
        Self { loads, readers: rows(systems) }
    }

    pub(super) fn add_commits(&mut self, load: usize, system: usize, commits: Commits) {
        self.loads[load].1[system].1.push(commits);
    }

    pub(super) fn add_reads(&mut self, system: usize, reads: Reads) {
        self.readers[system].1.push(reads);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (producers, rows) in &self.loads {
            section(f, &format!("producers: {producers}"), COMMITTING, rows)?;
            writeln!(f)?;
        }
        if self.readers.iter().all(|(_, reads)| reads.is_empty()) {
            return Ok(());
        }
        section(f, "read_committed", READING, &self.readers)
    }
}

fn milliseconds(time: Duration) -> Option<f64> {
    Some(time.as_secs_f64() * 1e3)
}
