//! One system's turn: its topics, and what a load costs it.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use super::Compare;
use super::clients::Clients;
use super::disk::Traffic;
use crate::error::Error;
use crate::system::{Running, Site, System};
use crate::usage::{self, Sample};
use crate::{Place, kafka};

/// Servers have finished a load's writes when they write less than this in one window. It covers the second that the segment writer may
/// wait for more records.
const QUIET_WINDOW: Duration = Duration::from_millis(1200);
const QUIET_BYTES: u64 = 1 << 20;

/// For the end of those writes, and for the removal of a deleted topic's files.
const WAIT_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(100);

/// A running system.
pub(super) struct Contender {
    pub(super) name: &'static str,
    pub(super) is_ours: bool,
    pub(super) site: Site,
    pub(super) server: Running,
    /// No name is used twice.
    topic_count: u32,
}

/// CPU seconds of some processes so far.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cpu {
    pub(super) serving: f64,
    compiling: f64,
}

pub(super) struct Turn<'a> {
    pub(super) contender: &'a mut Contender,
    pub(super) clients: &'a Clients,
    /// `None` in the warm-up.
    pub(super) round: Option<usize>,
    /// The topic that the readers of a backlog share, once it is written.
    pub(super) backlog: Option<String>,
    scale: f64,
    topics: Vec<String>,
}

/// What a load cost, with the work that it left behind.
pub(super) struct Spent {
    /// Of the load alone.
    pub(super) seconds: f64,
    pub(super) cpu_seconds: f64,
    pub(super) disk: Traffic,
}

impl Contender {
    pub(super) fn start(site: &Site, system: &System) -> Result<Self, Error> {
        site.clear()?;
        let server = Running::start(site, system)?;
        // Only this waits for the server's start.
        server.make_topic("first", 3)?;
        let (name, is_ours) = (system.name, system.is_ours());
        Ok(Self { name, is_ours, site: site.clone(), server, topic_count: 0 })
    }

    fn cpu(&self) -> Cpu {
        Cpu::of([self.server.pid()])
    }

    pub(super) fn resident_bytes(&self) -> u64 {
        usage::resident_bytes(self.server.pid()).unwrap_or(0)
    }

    fn await_writes(&self) {
        let written = || usage::written_bytes(self.server.pid()).unwrap_or(0);
        let (mut quiet_since, mut before) = (Instant::now(), written());
        wait_until("the end of the servers' writes", || {
            if written() > before + QUIET_BYTES {
                (quiet_since, before) = (Instant::now(), written());
            }
            quiet_since.elapsed() >= QUIET_WINDOW
        });
    }
}

impl Cpu {
    pub(super) fn of(pids: impl IntoIterator<Item = u32>) -> Self {
        let samples: Vec<_> = pids.into_iter().filter_map(Sample::take).collect();
        Self {
            serving: samples.iter().map(Sample::serving_seconds).sum(),
            compiling: samples.iter().map(Sample::compiler_seconds).sum(),
        }
    }

    pub(super) fn compiler_share_since(self, before: Self) -> f64 {
        let compiling = self.compiling - before.compiling;
        compiling / (compiling + self.serving - before.serving).max(1e-9)
    }
}

impl<'a> Turn<'a> {
    /// `share` of the cases' amounts is moved.
    pub(super) fn new(
        contender: &'a mut Contender,
        clients: &'a Clients,
        arguments: &Compare,
        share: f64,
        round: Option<usize>,
    ) -> Self {
        let scale = arguments.scale * share;
        Self { contender, clients, round, backlog: None, scale, topics: Vec::new() }
    }

    pub(super) fn scaled(&self, amount: u64) -> u64 {
        (amount as f64 * self.scale).ceil() as u64
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.contender.server.address()
    }

    /// For our own load generator, over one connection.
    pub(super) fn place(&self, topic: &str, partitions: i32) -> Place {
        Place { partitions, ..Place::first_partition(self.address(), topic) }
    }

    pub(super) fn new_topic(&mut self, partitions: i32) -> Result<String, Error> {
        self.contender.topic_count += 1;
        let topic = format!("load{}", self.contender.topic_count);
        self.contender.server.make_topic(&topic, partitions)?;
        self.topics.push(topic.clone());
        Ok(topic)
    }

    /// Measures a load that only reads.
    pub(super) fn reading<T>(
        &self,
        load: impl FnOnce() -> Result<T, Error>,
    ) -> Result<(T, Spent), Error> {
        self.measure(load, || Ok(()))
    }

    /// Measures a load and the writes that follow it: Thalweg's segments and Kafka's page cache.
    pub(super) fn writing<T>(
        &self,
        load: impl FnOnce() -> Result<T, Error>,
    ) -> Result<(T, Spent), Error> {
        self.measure(load, || {
            if self.round.is_some() {
                self.contender.await_writes();
            }
            self.contender.site.flush()
        })
    }

    fn measure<T>(
        &self,
        load: impl FnOnce() -> Result<T, Error>,
        settle: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(T, Spent), Error> {
        let site = &self.contender.site;
        site.flush()?;
        let (disk, cpu) = (Traffic::so_far(site.volume()), self.contender.cpu());
        let started = Instant::now();
        let outcome = load()?;
        let seconds = started.elapsed().as_secs_f64();
        settle()?;
        let cpu_seconds = (self.contender.cpu().serving - cpu.serving).max(0.0);
        let disk = Traffic::so_far(site.volume()).since(disk);
        Ok((outcome, Spent { seconds, cpu_seconds, disk }))
    }

    pub(super) fn end(self) -> Result<(), Error> {
        delete_topics(&self.contender.site, self.address(), &self.topics)
    }
}

/// Waits until the deletion is no burden on the next turn.
pub(super) fn delete_topics(
    site: &Site,
    address: SocketAddr,
    topics: &[String],
) -> Result<(), Error> {
    // Apache Kafka and earlier releases keep no deleted topics, so their answer does not matter.
    let _ = kafka::set_config(address, kafka::Resource::Cluster, "thalweg.delete.grace.ms", "0");
    topics.iter().try_for_each(|topic| kafka::delete_topic(address, topic))?;
    wait_until("the removal of deleted topics", || {
        topics.iter().all(|topic| site.directories_of(topic).is_empty())
    });
    site.flush()
}

fn wait_until(awaited: &str, mut is_over: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_over() {
        if started.elapsed() > WAIT_MAX {
            return eprintln!("warning: going on after {WAIT_MAX:?} without {awaited}");
        }
        thread::sleep(PAUSE);
    }
}
