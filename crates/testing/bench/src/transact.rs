//! Transactions side by side: how many each system commits, how long one takes, and what aborted records cost a reader.
//!
//! Every system is started and warmed up once, and then they take turns. Java compiles the code of transactions for far longer than a
//! turn lasts, so fresh processes would flatter Thalweg. In the end a reader must find exactly the records that were committed.

mod committer;
mod producer;
mod reader;
mod table;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::Args;

use crate::compare::turns;
use crate::error::Error;
use crate::figures::{Figures, Tally};
use crate::system::{self, Servers, Site, System};
use crate::{connections, usage};
use committer::Committer;
use producer::Producer;
use reader::Reader;
use table::Table;

/// Each transaction of the load writes `RECORDS` records to each of `PARTITIONS` partitions.
const PARTITIONS: i32 = 3;
const RECORDS: u32 = 10;

/// The aborted records are written by this many producers at once, in transactions of this many records.
const ABORTING_PRODUCERS: u32 = 16;
const ABORTED_RECORDS: u32 = 200;

/// A single fetch is too short to time; a round takes the median of so many.
const FETCHES: usize = 101;

const LOAD: &str = "load";
/// One committed transaction behind all aborted ones, and the same one alone.
const BEHIND_ABORTED: &str = "behind-aborted";
const ALONE: &str = "alone";

#[derive(Debug, Clone, Args)]
pub(crate) struct Transact {
    #[command(flatten)]
    site: Site,
    /// Numbers of concurrent producers; each is one workload.
    #[arg(long, value_delimiter = ',', default_value = "1,16", value_parser = clap::value_parser!(u32).range(1..=1024))]
    producers: Vec<u32>,
    /// Duration of each workload in each round.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Duration of each system's warm-up.
    #[arg(long, default_value_t = 15)]
    warm_up_seconds: u64,
    /// Number of turns per system and workload.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Number of aborted records that the reader must pass; 0 skips that measurement.
    #[arg(long, default_value_t = 1_000_000)]
    aborted_records: u64,
    /// Use three brokers and three replicas instead of one process.
    #[arg(long)]
    replicas: bool,
    /// Commit the offsets of one group for each producer, instead of transactions.
    #[arg(long)]
    offsets: bool,
    /// Another build of Thalweg, to run instead of Kafka.
    #[arg(long)]
    baseline: Option<PathBuf>,
}

/// A system that runs, with its topics.
struct Contender {
    name: &'static str,
    servers: Servers,
    address: SocketAddr,
    /// Whether it commits offsets instead of transactions.
    commits_offsets: bool,
    committed: u64,
}

/// One workload in one round. The tally has a time for each transaction.
struct Commits {
    figures: Figures,
    cpu_seconds: f64,
}

/// The reader in one round.
struct Reads {
    /// One fetch of the committed transaction, without aborted ones before it and with them.
    alone: Duration,
    behind_aborted: Duration,
    /// One small fetch among the aborted ones, halfway.
    among_aborted: Duration,
    /// From the first aborted record to the committed ones.
    through_aborted: Duration,
}

/// Prints the tables at the end, and progress on standard error.
pub(crate) fn run(arguments: &Transact) -> Result<(), Error> {
    let mut systems = system::for_transactions(&arguments.site);
    if let Some(program) = &arguments.baseline {
        systems.splice(1.., [system::baseline(program)]);
    }
    if arguments.replicas {
        // Six idle Java processes would disturb the one that is measured.
        systems.truncate(2);
    }
    let sites: Vec<_> = (0..systems.len()).map(|index| arguments.site.part(index)).collect();
    let mut contenders = Vec::new();
    for (system, site) in systems.iter().zip(&sites) {
        site.clear()?;
        let started = Contender::start(arguments, site, system);
        contenders.push(started.map_err(|error| error.during(&system.name))?);
    }
    let mut table = Table::new(&systems, &arguments.producers);
    by_turns(arguments, &mut contenders, |index, contender, turn| {
        for (load, &producers) in arguments.producers.iter().enumerate() {
            let commits = contender.commit(producers, Duration::from_secs(arguments.seconds))?;
            eprintln!("{turn}, {producers} producers: {:.0} a second", commits.per_second());
            table.add_commits(load, index, commits);
        }
        Ok(())
    })?;
    for contender in &contenders {
        let aborted = contender.verify().and_then(|()| contender.abort(arguments.aborted_records));
        aborted.map_err(|error| error.during(&contender.name))?;
    }
    if arguments.aborted_records > 0 {
        by_turns(arguments, &mut contenders, |index, contender, _| {
            contender.read().map(|reads| table.add_reads(index, reads))
        })?;
    }
    println!("{table}");
    drop(contenders);
    sites.iter().try_for_each(Site::clear)
}

fn by_turns(
    arguments: &Transact,
    contenders: &mut [Contender],
    mut take: impl FnMut(usize, &mut Contender, &str) -> Result<(), Error>,
) -> Result<(), Error> {
    for round in 0..arguments.rounds as usize {
        for index in turns(round, contenders.len()) {
            let contender = &mut contenders[index];
            let turn = format!("round {} of {}, {}", round + 1, arguments.rounds, contender.name);
            take(index, contender, &turn).map_err(|error| error.during(&turn))?;
        }
    }
    Ok(())
}

impl Contender {
    fn start(arguments: &Transact, site: &Site, system: &System) -> Result<Self, Error> {
        let mut servers = Servers::start(site, system, arguments.replicas)?;
        for (topic, partitions) in [(LOAD, PARTITIONS), (BEHIND_ABORTED, 1), (ALONE, 1)] {
            servers.make_topic(topic, partitions)?;
        }
        let address = servers.address();
        let mut contender = Self {
            name: system.name,
            servers,
            address,
            commits_offsets: arguments.offsets,
            committed: 0,
        };
        // Many producers, because Java compiles what has run often.
        let warm_up = contender.commit(64, Duration::from_secs(arguments.warm_up_seconds))?;
        eprintln!("{}, warm-up: {:.0} a second", system.name, warm_up.per_second());
        Ok(contender)
    }

    /// Each producer commits again as soon as it has its answer.
    fn commit(&mut self, producers: u32, time: Duration) -> Result<Commits, Error> {
        let mut cpu_before = 0.0;
        let on_ready = || cpu_before = self.cpu_seconds();
        let figures = connections::run_after(on_ready, producers, None, |index, start| {
            let mut commit: Box<dyn FnMut() -> Result<(), Error>> = if self.commits_offsets {
                let mut committer = Committer::open(self.address, index, LOAD)?;
                Box::new(move || committer.commit())
            } else {
                let mut producer = Producer::open(self.address, index, LOAD)?;
                Box::new(move || producer.transact(RECORDS, true))
            };
            start.go();
            let (begun, mut tally) = (Instant::now(), Tally::default());
            while begun.elapsed() < time {
                let sent = Instant::now();
                commit()?;
                tally.answered_us.push(sent.elapsed().as_micros().try_into().unwrap_or(u32::MAX));
            }
            Ok(tally)
        })?;
        if !self.commits_offsets {
            self.committed += figures.tally.answered_us.len() as u64;
        }
        Ok(Commits { figures, cpu_seconds: self.cpu_seconds() - cpu_before })
    }

    fn verify(&self) -> Result<(), Error> {
        (0..PARTITIONS).try_for_each(|partition| {
            let mut reader = Reader::open(self.address, LOAD, partition)?;
            reader.expect_committed(0, self.committed * u64::from(RECORDS))
        })
    }

    /// Fills the reader's two topics.
    fn abort(&self, records: u64) -> Result<(), Error> {
        let written = AtomicU64::new(0);
        connections::run(ABORTING_PRODUCERS, None, |index, start| {
            let mut producer = Producer::open(self.address, index, BEHIND_ABORTED)?;
            start.go();
            while written.fetch_add(ABORTED_RECORDS.into(), Ordering::Relaxed) < records {
                producer.transact(ABORTED_RECORDS, false)?;
            }
            Ok(Tally::default())
        })?;
        for topic in [BEHIND_ABORTED, ALONE] {
            // The last markers of the others come first.
            Reader::open(self.address, topic, 0)?;
            Producer::open(self.address, 0, topic)?.transact(RECORDS, true)?;
        }
        Ok(())
    }

    fn read(&self) -> Result<Reads, Error> {
        let mut alone = Reader::open(self.address, ALONE, 0)?;
        let mut behind = Reader::open(self.address, BEHIND_ABORTED, 0)?;
        // Its records and their marker.
        let committed_from = behind.end - i64::from(RECORDS) - 1;
        let begun = Instant::now();
        behind.expect_committed(0, RECORDS.into())?;
        Ok(Reads {
            through_aborted: begun.elapsed(),
            alone: median_time(|| alone.expect_committed(0, RECORDS.into()))?,
            behind_aborted: median_time(|| {
                behind.expect_committed(committed_from, RECORDS.into())
            })?,
            among_aborted: median_time(|| behind.fetch_one_batch(committed_from / 2))?,
        })
    }

    fn cpu_seconds(&self) -> f64 {
        self.servers.pids().into_iter().filter_map(usage::serving_seconds).sum()
    }
}

impl Commits {
    fn count(&self) -> f64 {
        self.figures.tally.answered_us.len() as f64
    }

    fn per_second(&self) -> f64 {
        self.count() / self.figures.elapsed.as_secs_f64()
    }
}

fn median_time(mut act: impl FnMut() -> Result<(), Error>) -> Result<Duration, Error> {
    let mut times = Vec::new();
    for _ in 0..FETCHES {
        let begun = Instant::now();
        act()?;
        times.push(begun.elapsed());
    }
    times.sort_unstable();
    Ok(times[FETCHES / 2])
}
