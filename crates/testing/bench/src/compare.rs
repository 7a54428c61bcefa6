//! Compares one node of Thalweg with one of a warm Apache Kafka on the same loads, mostly with Kafka's own clients and kcat.
//!
//! Each system starts once for each [`Stage`] and stays up, idle while the others take their turns. It first warms up with the selected
//! cases. A turn has its own topics and deletes them at its end.

mod cases;
mod ceilings;
mod clients;
mod cloud_volume;
mod disk;
pub(crate) mod paths;
mod queues;
mod table;
mod turn;
mod warm_up;

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Instant;

use clap::Args;

use crate::error::Error;
use crate::system::{self, Site, System};
use cases::Case;
use ceilings::Ceilings;
use clients::Clients;
use disk::SlowDisk;
use table::{Readings, Table};
use turn::{Contender, Turn};
use warm_up::WarmUp;

/// The share of the cases' amounts in one pass of the warm-up.
const WARM_UP_SHARE: f64 = 0.2;

/// Each holds one turn's topics and every system's journal.
const SLOW_DISK_BYTES: f64 = 12e9;
const MODEL_VOLUME_BYTES: f64 = 6e9;

#[derive(Debug, Clone, Args)]
pub(crate) struct Compare {
    #[command(flatten)]
    contest: Contest,
    /// Multiplies all amounts; 0.1 gives a first impression.
    #[arg(long, default_value_t = 1.0, value_parser = parse_scale)]
    scale: f64,
    /// The file system on the slow disk and the model volumes.
    #[arg(long, default_value = "ext4", value_parser = ["ext4", "xfs"])]
    file_system: String,
}

/// The systems, loads and rounds of a comparison.
#[derive(Debug, Clone, Args)]
struct Contest {
    #[command(flatten)]
    site: Site,
    /// Another `thalweg` program to measure by turns, with default settings.
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
    /// Do not measure Apache Kafka. Its clients are still used.
    #[arg(long)]
    without_kafka: bool,
    /// Run only the workloads whose printed name contains this text. Repeat it to add more.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Number of runs per system and workload.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
}

impl Contest {
    fn systems(&self) -> Vec<System> {
        let mut systems = system::with_defaults(&self.site);
        systems.retain(|system| system.is_ours() || !self.without_kafka);
        systems.extend(self.baseline.as_deref().map(system::baseline));
        systems
    }
}

fn parse_scale(text: &str) -> Result<f64, &'static str> {
    let scale = text.parse().ok().filter(|scale| (0.01..=4.0).contains(scale));
    scale.ok_or("expected a number from 0.01 to 4")
}

/// What the systems run on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    FastDisk,
    SlowDisk,
    /// With so many bytes a second.
    ModelVolume(u64),
}

impl Stage {
    /// The limit of a stage that has one.
    fn bytes_per_second(self) -> u64 {
        if let Self::ModelVolume(limit) = self { limit } else { disk::SLOW_BYTES_PER_SECOND }
    }

    /// Kafka does not wait for a disk's latency, so the loads on a model volume would only fill its page cache.
    fn admits(self, system: &System) -> bool {
        system.is_ours() || !matches!(self, Self::ModelVolume(_))
    }
}

struct Run<'a> {
    arguments: &'a Compare,
    systems: Vec<System>,
    clients: Clients,
    failure_count: usize,
}

/// Prints each table when it is complete, and each round's figures on standard error. What fails does not stop the rest.
pub(crate) fn run(arguments: &Compare) -> Result<(), Error> {
    let cases = select(cases::all(), &arguments.contest.only)?;
    let systems = arguments.contest.systems();
    let clients = Clients::prepare(&arguments.contest.site)?;
    let mut run = Run { arguments, systems, clients, failure_count: 0 };
    println!(
        "Medians of {} rounds (least-most), at scale {}. CPU time is the servers', without a JIT compiler's. Disk bytes are the whole \
         device's.\n",
        arguments.contest.rounds, arguments.scale
    );
    for cases in cases.chunk_by(|a, b| a.group.stage == b.group.stage) {
        let stage = cases[0].group.stage;
        let outcome = match stage {
            Stage::SlowDisk | Stage::ModelVolume(_) => run.on_slow_disk(stage, cases),
            Stage::FastDisk => run.on(&arguments.contest.site, stage, cases),
        };
        run.note(cases[0].group.title, outcome);
    }
    if run.failure_count == 0 { Ok(()) } else { Err(Error::Incomplete(run.failure_count)) }
}

impl Run<'_> {
    fn on_slow_disk(&mut self, stage: Stage, cases: &[Case]) -> Result<(), Error> {
        let site = &self.arguments.contest.site;
        let bytes = match stage {
            Stage::ModelVolume(_) => MODEL_VOLUME_BYTES * self.arguments.scale.max(0.7),
            _ => SLOW_DISK_BYTES * self.arguments.scale.max(0.4),
        };
        match SlowDisk::make(site.new_file("slow-disk")?, stage, bytes, &self.arguments.file_system)
        {
            Ok(disk) => self.on(&site.on(disk.path()), stage, cases),
            Err(error) => {
                println!("The slow disk is skipped: {error}\n");
                Ok(())
            }
        }
    }

    /// Starts the systems, warms them up and measures the cases, which all belong to the stage.
    fn on(&mut self, site: &Site, stage: Stage, cases: &[Case]) -> Result<(), Error> {
        let Compare { contest: Contest { rounds, .. }, scale, .. } = *self.arguments;
        let ceilings = match stage {
            Stage::FastDisk => Ceilings::of_machine(site.volume(), scale, rounds)?,
            Stage::SlowDisk | Stage::ModelVolume(_) => {
                Ceilings::of_slow_disk(site.volume(), stage.bytes_per_second())?
            }
        };
        println!("{ceilings}");
        let sites: Vec<_> = (0..self.systems.len()).map(|index| site.part(index)).collect();
        let mut contenders = Vec::new();
        for (system, site) in self.systems.iter().filter(|it| stage.admits(it)).zip(&sites) {
            let started = Contender::start(site, system);
            contenders.push(started.map_err(|error| error.during(&system.name))?);
        }
        for contender in &mut contenders {
            self.warm_up(contender, cases);
        }
        for cases in cases.chunk_by(|a, b| a.group == b.group) {
            let table = self.measure(&mut contenders, cases);
            println!("{}", table.markdown(cases[0].group.title, Some(&ceilings)));
        }
        drop(contenders);
        sites.iter().try_for_each(Site::clear)
    }

    /// Thalweg needs only one pass, in which it preallocates its journal files.
    fn warm_up(&mut self, contender: &mut Contender, cases: &[Case]) {
        let (name, mut warm_up) = (contender.name, WarmUp::begin());
        while !warm_up.is_over() {
            let mut turn = Turn::new(contender, &self.clients, self.arguments, WARM_UP_SHARE, None);
            let mut readings = Readings::new();
            for case in cases {
                match (case.run)(&mut turn) {
                    Ok(more) => readings.extend(more),
                    Err(error) => eprintln!("warm-up, {name}, {case}: {error}"),
                }
            }
            let ended = turn.end();
            self.note(name, ended);
            if contender.is_ours {
                return;
            }
            warm_up.add_pass(&readings);
            eprintln!("{warm_up}");
        }
        println!("{warm_up}\n");
    }

    /// All rounds of the cases of one group.
    fn measure(&mut self, contenders: &mut [Contender], cases: &[Case]) -> Table {
        let mut table = Table::new(contenders.iter().map(|contender| contender.name));
        let rounds = self.arguments.contest.rounds as usize;
        for round in 0..rounds {
            for index in turns(round, contenders.len()) {
                let contender = &mut contenders[index];
                let step = format!("round {} of {rounds}, {}", round + 1, contender.name);
                let mut turn =
                    Turn::new(contender, &self.clients, self.arguments, 1.0, Some(round));
                let mut failures = Vec::new();
                for case in cases {
                    let started = Instant::now();
                    match (case.run)(&mut turn) {
                        Ok(readings) if readings.is_empty() => {}
                        Ok(readings) => {
                            let (line, took) = (table::line(&readings), started.elapsed());
                            eprintln!("{step}, {case} ({took:.1?}): {line}");
                            table.add(case.name, index, round, &readings);
                        }
                        Err(error) => failures.push(error.during(case)),
                    }
                }
                failures.extend(turn.end().err());
                failures.into_iter().for_each(|error| self.note(&step, Err(error)));
            }
        }
        table
    }

    /// A failure goes among the tables, whose figures it leaves short of a round.
    fn note(&mut self, step: &str, outcome: Result<(), Error>) {
        if let Err(error) = outcome {
            println!("Failed: {step}: {error}\n");
            self.failure_count += 1;
        }
    }
}

/// Keeps the loads whose name contains one of the texts, or all if there is no text. A text that matches nothing is an error.
fn select<T: Display>(mut loads: Vec<T>, texts: &[String]) -> Result<Vec<T>, Error> {
    let matches = |load: &T, text: &str| load.to_string().contains(text);
    if let Some(text) = texts.iter().find(|text| !loads.iter().any(|load| matches(load, text))) {
        let names = loads.iter().map(T::to_string).collect();
        return Err(Error::NoSuchLoad { text: text.clone(), names });
    }
    loads.retain(|load| texts.is_empty() || texts.iter().any(|text| matches(load, text)));
    Ok(loads)
}

/// The order of the systems in a round. It rotates, so that no system is always first.
pub(crate) fn turns(round: usize, system_count: usize) -> impl Iterator<Item = usize> {
    (0..system_count).map(move |turn| (turn + round) % system_count)
}

/// Touches this much memory and frees it, so that the load that follows does not wait for the host to provide it.
fn touch(bytes: u64) {
    const PAGE_BYTES: usize = 4096;
    let mut memory = vec![0_u8; usize::try_from(bytes).unwrap_or(0)];
    for page in memory.chunks_mut(PAGE_BYTES) {
        page[0] = 1;
    }
    std::hint::black_box(&memory);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loads_that_match_any_text_are_kept_in_order() {
        let loads = || vec!["a b", "b c", "c d"];
        assert_eq!(select(loads(), &[]).unwrap(), loads());
        assert_eq!(select(loads(), &["d".into(), "a".into()]).unwrap(), ["a b", "c d"]);
    }

    #[test]
    fn a_text_that_matches_nothing_is_an_error_that_lists_the_loads() {
        let error = select(vec!["a", "b"], &["a".into(), "x".into()]).unwrap_err();
        assert_eq!(error.to_string(), "--only \"x\" matches no load; the loads are:\n  a\n  b");
    }
}
