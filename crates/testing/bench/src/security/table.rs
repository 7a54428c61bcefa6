//! Medians of all rounds, and of the ratios within each round, as Markdown.

use std::fmt;

use super::{Latency, Transfer, Turn};
use crate::compare::table::{Figure, Row, rows, section};
use crate::figures::Figures;
use crate::system::System;

const TRANSFER: &[Figure<Transfer>] = &[
    Figure { name: "produce MB/s", of: |t| Some(t.produced.megabytes_per_second()), decimals: 0 },
    Figure { name: "CPU s/GB", of: |t| t.produced.cpu_seconds_per_gigabyte(), decimals: 2 },
    Figure { name: "fetch MB/s", of: |t| Some(t.fetched.megabytes_per_second()), decimals: 0 },
    Figure { name: "CPU s/GB", of: |t| t.fetched.cpu_seconds_per_gigabyte(), decimals: 2 },
];

const LATENCY: &[Figure<Latency>] = &[
    Figure { name: "connections/s", of: |l| Some(l.connections_per_second), decimals: 0 },
    Figure { name: "p99 alone, ms", of: |l| l.alone.answered_ms(0.99), decimals: 2 },
    Figure { name: "p99 beside them, ms", of: |l| l.beside.answered_ms(0.99), decimals: 2 },
    Figure {
        name: "beside ÷ alone",
        of: |l| Some(l.beside.answered_ms(0.99)? / l.alone.answered_ms(0.99)?),
        decimals: 2,
    },
];

const AUTHORIZATION: &[Figure<Figures>] = &[
    Figure { name: "produce MB/s", of: |f| Some(f.megabytes_per_second()), decimals: 0 },
    Figure { name: "CPU s/GB", of: Figures::cpu_seconds_per_gigabyte, decimals: 2 },
];

pub(super) struct Table {
    plain: Vec<Row<Transfer>>,
    tls: Vec<Row<Transfer>>,
    latency: Vec<Row<Latency>>,
    authorization: [Row<Figures>; 2],
}

impl Table {
    pub(super) fn new(systems: &[System]) -> Self {
        let authorization = [("on", Vec::new()), ("off", Vec::new())];
        Self { plain: rows(systems), tls: rows(systems), latency: rows(systems), authorization }
    }

    pub(super) fn add_turn(&mut self, system: usize, turn: Turn) {
        self.plain[system].1.push(turn.plain);
        self.tls[system].1.push(turn.tls);
        self.latency[system].1.push(turn.latency);
    }

    pub(super) fn add_authorization(&mut self, is_on: bool, produced: Figures) {
        self.authorization[usize::from(!is_on)].1.push(produced);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        section(f, "plain", TRANSFER, &self.plain)?;
        writeln!(f)?;
        section(f, "TLS", TRANSFER, &self.tls)?;
        writeln!(f)?;
        section(f, "new TLS connections", LATENCY, &self.latency)?;
        writeln!(f)?;
        section(f, "authorisation", AUTHORIZATION, &self.authorization)
    }
}
