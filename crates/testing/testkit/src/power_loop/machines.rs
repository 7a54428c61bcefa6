//! One node or a cluster, with a [`Drive`] for each node that stores something.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::thread;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::drive::{Cache, Drive};
use crate::Throttle;
use crate::cluster::{Cluster, Shape};
use crate::network::Party;
use crate::operator::Operator;
use crate::server::Server;
use crate::small_disk::FileSystem;

/// Logs are cleaned and snapshots are taken within the seconds between two cuts.
const SETTINGS: [(&str, &str); 6] = [
    ("broker.cleaner.backoff_ms", "300"),
    ("broker.log.retention_check_interval_ms", "1000"),
    ("broker.offsets_topic_partitions", "2"),
    ("broker.transactions_topic_partitions", "2"),
    ("controller.snapshot_after_entries", "100"),
    ("operations.log_filter", "info,openraft=error,thalweg_storage::dir::flush=debug"),
];

/// Its files are soon reused.
const SMALL_JOURNAL: [(&str, &str); 2] =
    [("broker.journal.file_bytes", "4194304"), ("broker.journal.space_bytes_max", "50331648")];

/// The name of the standalone node.
const STANDALONE: Party = Party::Broker(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// `thalweg standalone`, whose bucket is on its drive too.
    OneNode,
    /// Three controllers, three brokers, a coordinator and a gateway. Their bucket keeps its power.
    Cluster,
}

pub(super) struct Machines {
    // The processes end before their control group and their drives go.
    nodes: Nodes,
    throttle: Option<Throttle>,
    drives: BTreeMap<Party, Drive>,
    _bucket: TempDir,
}

enum Nodes {
    One(Box<Server>),
    Many(Box<Cluster>),
}

impl Machines {
    pub(super) fn start(
        test: &str,
        layout: Layout,
        kind: FileSystem,
        has_small_journal: bool,
    ) -> Option<Self> {
        let bucket = tempfile::tempdir().expect("a temporary directory");
        let mut settings = SETTINGS.to_vec();
        if has_small_journal {
            settings.extend(SMALL_JOURNAL);
        }
        let nodes = match layout {
            Layout::OneNode => Nodes::One(Box::new(Server::prepare(test, &settings)?)),
            Layout::Cluster => {
                let shape = Shape::new(3, 3, 1)
                    .short_sessions()
                    .returning_leaders()
                    .coordinators(1)
                    .with("broker.default_replication_factor", "3")
                    .with("bucket.url", &bucket.path().to_string_lossy());
                let shape =
                    settings.iter().fold(shape, |shape, (key, value)| shape.with(key, value));
                Nodes::Many(Box::new(Cluster::prepare(test, &shape)?))
            }
        };
        let mut machines = Self { nodes, throttle: None, drives: BTreeMap::new(), _bucket: bucket };
        let all = machines.all();
        for party in all.iter().filter(|it| matches!(it, Party::Controller(_) | Party::Broker(_))) {
            let drive = Drive::mount(test, kind)?;
            let data = match &machines.nodes {
                Nodes::One(server) => server.data_directory(),
                Nodes::Many(cluster) => cluster.data_directory(*party),
            };
            drive.link_folder(&data).expect("the drive is empty");
            machines.drives.insert(*party, drive);
        }
        machines.restart(&all);
        Some(machines)
    }

    pub(super) fn all(&self) -> Vec<Party> {
        match &self.nodes {
            Nodes::One(_) => vec![STANDALONE],
            Nodes::Many(cluster) => cluster.parties(),
        }
    }

    /// The addresses for Kafka and gRPC clients. They stay the same through cuts.
    pub(super) fn addresses(&self) -> (String, SocketAddr) {
        match &self.nodes {
            Nodes::One(server) => (server.kafka().to_string(), server.grpc()),
            Nodes::Many(cluster) => (cluster.bootstrap(), cluster.grpc(1)),
        }
    }

    pub(super) fn operator(&self) -> &dyn Operator {
        match &self.nodes {
            Nodes::One(server) => server.as_ref(),
            Nodes::Many(cluster) => cluster.as_ref(),
        }
    }

    fn process_id(&self, party: Party) -> u32 {
        match &self.nodes {
            Nodes::One(server) => server.process_id(),
            Nodes::Many(cluster) => cluster.process_id(party),
        }
    }

    fn log(&self, party: Party) -> String {
        match &self.nodes {
            Nodes::One(server) => server.whole_log(),
            Nodes::Many(cluster) => cluster.whole_log(party),
        }
    }

    /// Starts nodes, and does not wait for them.
    pub(super) fn spawn(&mut self, parties: &[Party]) {
        match &mut self.nodes {
            Nodes::One(server) => server.spawn(),
            Nodes::Many(cluster) => parties.iter().for_each(|party| cluster.spawn(*party)),
        }
    }

    pub(super) fn restart(&mut self, parties: &[Party]) {
        match &mut self.nodes {
            Nodes::One(server) => _ = server.restart(),
            Nodes::Many(cluster) => {
                parties.iter().for_each(|party| cluster.spawn(*party));
                parties.iter().for_each(|party| cluster.wait_ready(*party));
            }
        }
    }

    /// Cuts the power of these machines at once, and mounts their drives again.
    pub(super) fn cut(&mut self, parties: &[Party], cache: Cache) {
        // A process that outlived its drive would answer clients about errors that no real one sees. But to wait for its end here would
        // let its last flush finish.
        for party in parties {
            let id = Pid::from_raw(self.process_id(*party).cast_signed()).expect("it is above 0");
            kill_process(id, Signal::KILL).expect("the process is ours");
        }
        let drives: Vec<_> = parties.iter().filter_map(|party| self.drives.get(party)).collect();
        thread::scope(|scope| {
            for drive in &drives {
                scope.spawn(move || drive.cut(cache).expect("the drive is the test's own"));
            }
        });
        for party in parties {
            let status = match &mut self.nodes {
                Nodes::One(server) => server.wait_end(),
                Nodes::Many(cluster) => cluster.wait_end(*party),
            };
            let is_killed = status.signal() == Some(Signal::KILL.as_raw());
            assert!(is_killed, "{party} ended before the cut: {status}\n{}", self.log(*party));
        }
        self.throttle = None;
        drives.into_iter().for_each(Drive::power_on);
    }

    /// Slows the brokers' drives until the next cut, which must be one of all machines.
    pub(super) fn throttle(&mut self) -> std::io::Result<()> {
        let throttle = Throttle::new()?;
        for (party, drive) in self.drives.iter().filter(|(it, _)| matches!(it, Party::Broker(_))) {
            throttle.limit(self.process_id(*party), drive.disk(), 10_000_000)?;
        }
        self.throttle = Some(throttle);
        Ok(())
    }

    /// Whether a broker's log last said that its disk is saturated. Its flushes then take journal and segments by turns.
    pub(super) fn is_saturated(&self) -> bool {
        self.drives.keys().any(|party| {
            let log = self.log(*party);
            log.rsplit_once("is_saturated=").is_some_and(|(_, rest)| rest.starts_with("true"))
        })
    }
}
