//! Compares clusters of three replicas on each path that a client can take, with the Go client in the folder `load`.
//!
//! `paths` loads them as far as they go, and `latency` at fixed rates.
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
use crate::system::{self, BROKER_COUNT, Cluster, Site, System};
use column::Column;
use rows::{Load, Path, Row};

/// The first records in a new directory cost more, because journal files are preallocated.
const FIRST_WRITES_SECONDS: f64 = 8.0;

/// One pass of Kafka's warm-up, which its loads share.
const PASS_SECONDS: f64 = 30.0;

/// One pass of its warm-up for a single live load.
const LIVE_PASS_SECONDS: f64 = 10.0;

/// A fixed rate would take hours to call Kafka's code often enough for its compiler, so these come first.
const BEFORE_LIVE: [Row; 4] = [
    Row(Path::Brokers, Load::One),
    Row(Path::Brokers, Load::Callers),
    Row(Path::Brokers, Load::Backlog),
    Row(Path::GrpcTls, Load::Bulk),
];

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
    /// Duration of each run. The default is 4 for `paths`, and 30 for `latency`.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=240))]
    seconds: Option<u32>,
    /// The client, from `scripts/dev/install-test-clients --only bench_load`.
    #[arg(long, value_name = "PROGRAM", default_value = "target/clients/bench-load")]
    client: PathBuf,
    /// A `nats-server`. NATS JetStream then takes the plain writes too, with its defaults and flushing.
    #[arg(long, value_name = "PROGRAM")]
    nats: Option<PathBuf>,
}

pub(crate) fn run(arguments: &Paths) -> Result<(), Error> {
    run_rows(arguments, &rows::select(&arguments.contest.only)?, arguments.seconds.unwrap_or(4))
}

pub(crate) fn run_live(arguments: &Paths) -> Result<(), Error> {
    run_rows(
        arguments,
        &rows::select_live(&arguments.contest.only)?,
        arguments.seconds.unwrap_or(30),
    )
}

/// Prints the tables at the end, and each round's figures on standard error. A row that fails does not stop the rest.
fn run_rows(arguments: &Paths, rows: &[Row], seconds: u32) -> Result<(), Error> {
    let (contest, mut systems) = (&arguments.contest, arguments.contest.systems());
    systems.extend(arguments.nats.iter().flat_map(|program| system::nats(program)));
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
    let outcome = arguments.compare(&systems, &sites, rows, seconds.into());
    let cleared = sites.iter().try_for_each(Site::clear);
    outcome.and(cleared)
}

impl Paths {
    fn compare(
        &self,
        systems: &[System],
        sites: &[Site],
        rows: &[Row],
        seconds: f64,
    ) -> Result<(), Error> {
        let (mut clusters, mut columns) = (Vec::new(), Vec::new());
        for (index, (system, site)) in systems.iter().zip(sites).enumerate() {
            let during = |error: Error| error.during(&system.name);
            clusters.push(Cluster::start(site, system).map_err(during)?);
            let new_column = || Column::new(system, index, site, &self.client);
            let mut column = new_column();
            eprintln!("{} warms up", system.name);
            if system.is_ours() || system.is_nats() {
                let row = Row(Path::Brokers, Load::Bulk);
                column.run(&mut clusters, row, FIRST_WRITES_SECONDS).map_err(during)?;
                columns.push(column);
            } else {
                let rows = if rows.iter().any(|row| row.1.is_live()) { &BEFORE_LIVE } else { rows };
                warm_up_kafka(&mut clusters, &mut column, rows, PASS_SECONDS).map_err(during)?;
                columns.extend([column, new_column().flushing()]);
            }
        }
        let processes = clusters[0].roles().map(|(role, pid)| format!(" {role}={pid}"));
        eprintln!("processes of Thalweg:{}", processes.collect::<String>());
        let mut tables = [(); 2].map(|()| Table::new(columns.iter().map(|column| column.name)));
        let mut failure_count = 0;
        // Kafka's runs are long, and the same for all paths of a live load.
        for rows in rows.chunk_by(|one, next| one.1.is_live() && one.1 == next.1) {
            if let Err(error) =
                self.measure(&mut clusters, &mut columns, rows, seconds, &mut tables)
            {
                println!("Failed: {}: {error}\n", rows[0]);
                failure_count += 1;
            }
        }
        println!(
            "Medians of {} rounds of {seconds} s (least-most). CPU time is the servers', without a JIT compiler's.\n\n{}\n{}",
            self.contest.rounds,
            tables[0].markdown("three replicas", None),
            tables[1].markdown("in detail", None)
        );
        if failure_count == 0 { Ok(()) } else { Err(Error::Incomplete(failure_count)) }
    }

    /// Thalweg runs each of the rows, which have the same load, and Kafka runs once for all of them.
    fn measure(
        &self,
        clusters: &mut [Cluster],
        columns: &mut [Column<'_>],
        rows: &[Row],
        seconds: f64,
        tables: &mut [Table; 2],
    ) -> Result<(), Error> {
        let mut runs = Vec::new();
        for (index, column) in columns.iter_mut().enumerate().filter(|(_, it)| it.takes(rows[0])) {
            for rows in rows.chunks(if column.is_ours() { 1 } else { rows.len() }) {
                let rehearsed = if rows[0].1.is_live() && column.needs_warm_up() {
                    warm_up_kafka(clusters, column, rows, LIVE_PASS_SECONDS)
                } else {
                    column.run(clusters, rows[0], seconds * REHEARSAL_SHARE).map(drop)
                };
                rehearsed.map_err(|error| error.during(&column.name))?;
                runs.push((index, rows));
            }
        }
        let rounds = self.contest.rounds as usize;
        for round in 0..rounds {
            for (index, rows) in turns(round, runs.len()).map(|turn| runs[turn]) {
                let column = &mut columns[index];
                let step = format!("{}, round {} of {rounds}, {}", rows[0], round + 1, column.name);
                let readings =
                    column.run(clusters, rows[0], seconds).map_err(|error| error.during(&step))?;
                eprintln!("{step}: {}", table::line(&readings.concat()));
                for row in rows {
                    let name = format!("{}{row}", if self.volumes { "volumes, " } else { "" });
                    for (table, readings) in tables.iter_mut().zip(&readings) {
                        table.add(&name, index, round, readings);
                    }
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
    pass_seconds: f64,
) -> Result<(), Error> {
    let mut loads = Vec::new();
    for row in rows.iter().map(|row| row.on_kafka()).filter(|row| column.takes(*row)) {
        if !loads.contains(&row) {
            loads.push(row);
        }
    }
    let mut warm_up = WarmUp::begin();
    while !warm_up.is_over() {
        let mut readings = Readings::new();
        for &row in &loads {
            readings.extend(column.run(clusters, row, pass_seconds / loads.len() as f64)?.concat());
        }
        warm_up.add_pass(&readings);
        eprintln!("{warm_up}");
    }
    println!("{warm_up}\n");
    Ok(())
}
