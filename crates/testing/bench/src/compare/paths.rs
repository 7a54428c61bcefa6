//! Compares clusters of three replicas on each path that a client can take, with the Go client in the folder `load`.
//!
//! All clusters stay up, and take each row's load by turns. No record passes through this program, so it need not be optimised.

mod column;
mod rows;

use std::path::PathBuf;

use clap::Args;

use super::table::{self, Table};
use super::{Contest, turns};
use crate::error::Error;
use crate::system::{Cluster, Site, System};
use column::Column;
use rows::{Load, Path, Row};

/// The first records in a new directory cost more, because journal files are preallocated.
const FIRST_WRITES_SECONDS: f64 = 8.0;

/// Before a row's rounds, each system carries its load for this share of a round.
const REHEARSAL_SHARE: f64 = 0.2;

#[derive(Debug, Args)]
pub(crate) struct Paths {
    #[command(flatten)]
    contest: Contest,
    /// Also measure writes to Apache Kafka with flush.messages=1.
    #[arg(long, requires = "kafka_jars", conflicts_with = "without_kafka")]
    flushing_kafka: bool,
    /// Duration of each run.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=240))]
    seconds: u32,
    /// Duration of Apache Kafka's warm-up.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u32).range(1..=600))]
    warm_up_seconds: u32,
    /// The client, from `scripts/install-test-clients --only bench_load`.
    #[arg(long, value_name = "PROGRAM", default_value = "target/clients/bench-load")]
    client: PathBuf,
}

/// Prints the tables at the end, and each round's figures on standard error. A row that fails does not stop the rest.
pub(crate) fn run(arguments: &Paths) -> Result<(), Error> {
    let contest = &arguments.contest;
    let (rows, systems) = (rows::select(&contest.only)?, contest.systems());
    let sites: Vec<_> = (0..systems.len()).map(|index| contest.site.part(index)).collect();
    sites.iter().try_for_each(Site::clear)?;
    let outcome = arguments.compare(&systems, &sites, &rows);
    let cleared = sites.iter().try_for_each(Site::clear);
    outcome.and(cleared)
}

impl Paths {
    fn compare(&self, systems: &[System], sites: &[Site], rows: &[Row]) -> Result<(), Error> {
        let (mut clusters, mut columns) = (Vec::new(), Vec::new());
        for (index, (system, site)) in systems.iter().zip(sites).enumerate() {
            let during = |error: Error| error.during(&system.name);
            clusters.push(Cluster::start_with_edge(site, system).map_err(during)?);
            let new_column = || Column::new(system, index, site, &self.client);
            let mut column = new_column();
            eprintln!("{} warms up", system.name);
            for (row, seconds) in self.warm_up(system, rows) {
                column.run(&mut clusters, row, seconds).map_err(during)?;
            }
            columns.push(column);
            if self.flushing_kafka && !system.is_ours() {
                columns.push(new_column().flushing());
            }
        }
        let processes = clusters[0].roles().map(|(role, pid)| format!(" {role}={pid}"));
        eprintln!("processes of Thalweg:{}", processes.collect::<String>());
        let mut tables = [(); 2].map(|()| Table::new(columns.iter().map(|column| column.name)));
        let mut failure_count = 0;
        for &row in rows {
            if let Err(error) = self.measure(&mut clusters, &mut columns, row, &mut tables) {
                println!("Failed: {row}: {error}\n");
                failure_count += 1;
            }
        }
        println!(
            "Medians of {} rounds of {} s (least-most). CPU time is the servers', without a JIT compiler's.\n\n{}\n{}",
            self.contest.rounds,
            self.seconds,
            tables[0].markdown("three replicas", None),
            tables[1].markdown("in detail", None)
        );
        if failure_count == 0 { Ok(()) } else { Err(Error::Incomplete(failure_count)) }
    }

    /// Loads with their seconds. A JIT compiler counts calls, so most of Kafka's time goes to small requests.
    fn warm_up(&self, system: &System, rows: &[Row]) -> Vec<(Row, f64)> {
        if system.is_ours() {
            return vec![(Row(Path::Brokers, Load::Bulk), FIRST_WRITES_SECONDS)];
        }
        let seconds = f64::from(self.warm_up_seconds);
        let chosen = rows.iter().map(|&row| (row, 0.4 * seconds / rows.len() as f64));
        let small =
            [Load::Callers, Load::One].map(|load| (Row(Path::Brokers, load), 0.3 * seconds));
        chosen.chain(small).collect()
    }

    fn measure(
        &self,
        clusters: &mut [Cluster],
        columns: &mut [Column<'_>],
        row: Row,
        tables: &mut [Table; 2],
    ) -> Result<(), Error> {
        let (seconds, rounds) = (f64::from(self.seconds), self.contest.rounds as usize);
        for column in columns.iter_mut().filter(|column| column.takes(row)) {
            let rehearsed = column.run(clusters, row, seconds * REHEARSAL_SHARE);
            rehearsed.map_err(|error| error.during(&column.name))?;
        }
        eprintln!("measuring {row}");
        for round in 0..rounds {
            for index in turns(round, columns.len()) {
                let column = &mut columns[index];
                if !column.takes(row) {
                    continue;
                }
                let step = format!("round {} of {rounds}, {}", round + 1, column.name);
                let readings =
                    column.run(clusters, row, seconds).map_err(|error| error.during(&step))?;
                eprintln!("{step}: {}", table::line(&readings.concat()));
                for (table, readings) in tables.iter_mut().zip(&readings) {
                    table.add(&row.to_string(), index, round, readings);
                }
            }
        }
        Ok(())
    }
}
