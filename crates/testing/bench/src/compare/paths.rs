//! Compares clusters of three replicas on each path that a client can take, with the Go client in the folder `load`.
//!
//! All clusters stay up, and take each row's load by turns. No record passes through this program, so it need not be optimised.

mod column;
mod rows;

use std::path::PathBuf;

use clap::Args;

use super::disk::{SLOW_BYTES_PER_SECOND, SlowDisk};
use super::table::{self, Readings, Table};
use super::warm_up::WarmUp;
use super::{Contest, Stage, turns};
use crate::error::Error;
use crate::system::{BROKER_COUNT, Cluster, Site, System};
use column::Column;
use rows::{Load, Path, Row};

/// The first records in a new directory cost more, because journal files are preallocated.
const FIRST_WRITES_SECONDS: f64 = 8.0;

/// One pass of Kafka's warm-up, which its loads share.
const PASS_SECONDS: f64 = 30.0;

/// Holds one broker's topics of every system, and Thalweg's journal.
const VOLUME_BYTES: f64 = 4e9;

/// Before a row's rounds, each system carries its load for this share of a round.
const REHEARSAL_SHARE: f64 = 0.2;

#[derive(Debug, Args)]
pub(crate) struct Paths {
    #[command(flatten)]
    contest: Contest,
    /// Give each broker a model of a cloud volume of 125 MB/s. It needs root, FUSE and 12 GB of memory.
    #[arg(long)]
    volumes: bool,
    /// Duration of each run.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=240))]
    seconds: u32,
    /// The client, from `scripts/install-test-clients --only bench_load`.
    #[arg(long, value_name = "PROGRAM", default_value = "target/clients/bench-load")]
    client: PathBuf,
}

/// Prints the tables at the end, and each round's figures on standard error. A row that fails does not stop the rest.
pub(crate) fn run(arguments: &Paths) -> Result<(), Error> {
    let contest = &arguments.contest;
    let (rows, systems) = (rows::select(&contest.only)?, contest.systems());
    let mut volumes = Vec::new();
    for number in (1..=BROKER_COUNT).filter(|_| arguments.volumes) {
        let path = contest.site.new_file(&format!("volume-{number}"))?;
        let stage = Stage::ModelVolume(SLOW_BYTES_PER_SECOND);
        volumes.push(SlowDisk::make(path, stage, VOLUME_BYTES, "ext4")?);
    }
    let site =
        contest.site.with_broker_volumes(volumes.iter().map(|it| it.path().into()).collect());
    let sites: Vec<_> = (0..systems.len()).map(|index| site.part(index)).collect();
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
            clusters.push(Cluster::start(site, system).map_err(during)?);
            let new_column = || Column::new(system, index, site, &self.client);
            let mut column = new_column();
            eprintln!("{} warms up", system.name);
            if system.is_ours() {
                let row = Row(Path::Brokers, Load::Bulk);
                column.run(&mut clusters, row, FIRST_WRITES_SECONDS).map_err(during)?;
                columns.push(column);
            } else {
                warm_up_kafka(&mut clusters, &mut column, rows).map_err(during)?;
                columns.extend([column, new_column().flushing()]);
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
        let name = format!("{}{row}", if self.volumes { "volumes, " } else { "" });
        eprintln!("measuring {name}");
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
                    table.add(&name, index, round, readings);
                }
            }
        }
        Ok(())
    }
}

fn warm_up_kafka(
    clusters: &mut [Cluster],
    column: &mut Column<'_>,
    rows: &[Row],
) -> Result<(), Error> {
    let mut loads = Vec::new();
    for row in rows.iter().map(|row| row.on_kafka()) {
        if !loads.contains(&row) {
            loads.push(row);
        }
    }
    let mut warm_up = WarmUp::begin();
    while !warm_up.is_over() {
        let mut readings = Readings::new();
        for &row in &loads {
            readings.extend(column.run(clusters, row, PASS_SECONDS / loads.len() as f64)?.concat());
        }
        warm_up.add_pass(&readings);
        eprintln!("{warm_up}");
    }
    println!("{warm_up}\n");
    Ok(())
}
