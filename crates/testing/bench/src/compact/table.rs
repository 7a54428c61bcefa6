//! Medians of all rounds, and of the ratios within each round, as Markdown.

use std::fmt;

use super::{Cleaning, Latency};
use crate::compare::table::{Figure, Row, mebibytes, section};
use crate::figures::Figures;
use crate::system::System;

const CLEANING: &[Figure<Cleaning>] = &[
    Figure { name: "MB/s", of: |c| Some(c.figures.megabytes_per_second()), decimals: 0 },
    Figure { name: "CPU s", of: |c| c.figures.server_cpu_seconds, decimals: 2 },
    Figure { name: "CPU s/GB", of: |c| c.figures.cpu_seconds_per_gigabyte(), decimals: 2 },
    Figure { name: "peak resident MiB", of: |c| Some(mebibytes(c.peak_bytes)), decimals: 0 },
    Figure {
        name: "growth MiB",
        of: |c| Some(mebibytes(c.peak_bytes - c.before_bytes)),
        decimals: 0,
    },
];

const PRODUCING: &[Figure<Figures>] = &[
    Figure { name: "answered ms", of: |figures| figures.answered_ms(0.5), decimals: 2 },
    Figure { name: "p99 ms", of: |figures| figures.answered_ms(0.99), decimals: 2 },
    Figure { name: "seconds", of: |figures| Some(figures.elapsed.as_secs_f64()), decimals: 1 },
];

pub(super) struct Table {
    cleaners: Vec<Row<Cleaning>>,
    producers: [Row<Figures>; 2],
}

impl Table {
    pub(super) fn new(systems: &[System]) -> Self {
        Self {
            cleaners: systems.iter().map(|system| (system.name, Vec::new())).collect(),
            producers: [("beside the cleaner", Vec::new()), ("alone", Vec::new())],
        }
    }

    pub(super) fn add_cleaning(&mut self, system: usize, cleaning: Cleaning) {
        self.cleaners[system].1.push(cleaning);
    }

    pub(super) fn add_latency(&mut self, latency: Latency) {
        let [(_, beside_cleaner), (_, alone)] = &mut self.producers;
        beside_cleaner.push(latency.beside_cleaner);
        alone.push(latency.alone);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        section(f, "cleaner", CLEANING, &self.cleaners)?;
        writeln!(f)?;
        section(f, "producer to Thalweg", PRODUCING, &self.producers)
    }
}
