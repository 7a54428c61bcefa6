//! What security costs: TLS on records, new TLS connections on another client's latency, and authorisation.
//!
//! Every system is started and warmed up once, with a plain and a TLS listener, and then they take turns.

mod newcomers;
mod table;

use std::time::Duration;

use clap::Args;

use crate::compare::turns;
use crate::error::Error;
use crate::figures::Figures;
use crate::system::{self, Secured, Site};
use crate::{Fetch, Place, Produce, fetch, produce};
use table::Table;

const RECORD_BYTES: u32 = 1024;

/// The client whose latency is watched sends one record at a time, this many a second.
const WATCHED_RATE: u64 = 500;

/// Lets the disk finish what the previous load left.
const SETTLING: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Args)]
pub(crate) struct Security {
    #[command(flatten)]
    site: Site,
    /// Bytes of batches in each run at full speed.
    #[arg(long, default_value_t = 256 << 20)]
    bytes: u64,
    /// Duration of each measurement of latency.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// New TLS connections a second.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    connection_rate: u32,
    /// Number of turns per system, after one that warms it up.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Number of runs with authorisation on, and with it off.
    #[arg(long, default_value_t = 20)]
    authorization_rounds: u32,
}

/// One topic written at full speed, and read back.
struct Transfer {
    produced: Figures,
    fetched: Figures,
}

/// What one system did in one round.
struct Turn {
    plain: Transfer,
    tls: Transfer,
    latency: Latency,
}

/// The watched client, without and with new connections beside it.
struct Latency {
    alone: Figures,
    beside: Figures,
    connections_per_second: f64,
}

/// Prints the tables at the end, and progress on standard error.
pub(crate) fn run(arguments: &Security) -> Result<(), Error> {
    let systems = system::with_defaults(&arguments.site);
    let sites: Vec<_> = (0..systems.len()).map(|index| arguments.site.part(index)).collect();
    let mut servers = Vec::new();
    for (system, site) in systems.iter().zip(&sites) {
        site.clear()?;
        servers.push(Secured::start(site, system).map_err(|error| error.during(&system.name))?);
    }
    let mut table = Table::new(&systems);
    for round in 0..=arguments.rounds as usize {
        for index in turns(round, servers.len()) {
            let step = format!("round {round} of {}, {}", arguments.rounds, systems[index].name);
            eprintln!("{step}");
            let turn = take_turn(arguments, &servers[index], &sites[index], round);
            let turn = turn.map_err(|error| error.during(&step))?;
            if round > 0 {
                table.add_turn(index, turn);
            }
        }
    }
    servers.retain(Secured::has_authorization);
    for server in &servers {
        compare_authorization(arguments, server, &mut table)?;
    }
    println!("{table}");
    drop(servers);
    sites.iter().try_for_each(Site::clear)
}

fn take_turn(
    arguments: &Security,
    server: &Secured,
    site: &Site,
    round: usize,
) -> Result<Turn, Error> {
    let new_topic = |name: &str| {
        let topic = format!("{name}-{round}");
        server.running.make_topic(&topic, 1)?;
        site.flush()?;
        std::thread::sleep(SETTLING);
        Ok::<_, Error>(topic)
    };
    let plain = transfer(server.running.place(&new_topic("plain")?), arguments.bytes)?;
    let tls = transfer(server.tls_place(&new_topic("tls")?), arguments.bytes)?;
    let watched = Produce {
        // A record's own bytes must not push it out of its batch.
        batch_bytes: RECORD_BYTES * 3 / 2,
        record_bytes: RECORD_BYTES,
        rate: Some(WATCHED_RATE * u64::from(RECORD_BYTES)),
        ..Produce::at_full_speed(
            server.tls_place(&new_topic("watched")?),
            arguments.seconds * WATCHED_RATE * u64::from(RECORD_BYTES),
        )
    };
    let alone = produce::run(&watched)?;
    let (beside, connections_per_second) =
        newcomers::beside(server, arguments.connection_rate, || produce::run(&watched))?;
    Ok(Turn { plain, tls, latency: Latency { alone, beside, connections_per_second } })
}

/// The same process with authorisation on and off by turns, over the plain listener, where its share is largest.
fn compare_authorization(
    arguments: &Security,
    server: &Secured,
    table: &mut Table,
) -> Result<(), Error> {
    for round in 0..arguments.authorization_rounds as usize {
        for is_on in turns(round, 2).map(|turn| turn == 0) {
            let topic = format!("authorization-{is_on}-{round}");
            server.running.make_topic(&topic, 1)?;
            server.set_authorization(is_on)?;
            std::thread::sleep(SETTLING);
            let produced = produce::run(&Produce::at_full_speed(
                server.running.place(&topic),
                arguments.bytes,
            ))?;
            table.add_authorization(is_on, produced);
        }
    }
    Ok(())
}

fn transfer(place: Place, bytes: u64) -> Result<Transfer, Error> {
    let produced = produce::run(&Produce::at_full_speed(place.clone(), bytes))?;
    let fetched = fetch::run(&Fetch { place, output: None, fetch_bytes: 4 << 20 })?;
    Ok(Transfer { produced, fetched })
}
