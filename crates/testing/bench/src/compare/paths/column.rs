//! One system's column of the table: its topics, and what a run of the client costs it.

use std::process::Command;

use super::rows::{Load, Path, Row};
use crate::compare::cases::PARTITIONS;
use crate::compare::disk::Traffic;
use crate::compare::table::{Figure, Readings};
use crate::compare::turn::{Cpu, delete_topics};
use crate::error::Error;
use crate::system::{Cluster, Process, Site, System};

const BACKLOG: &str = "backlog";
const TABLE: &str = "table";
const BACKLOG_RECORDS: u64 = 500_000;
const BACKLOG_SECONDS_MAX: f64 = 60.0;

/// These bound the disk space on a machine of any speed. A million records take 0.7 GB with their replicas.
const RUN_RECORDS_MAX: u64 = 4_000_000;
const KEPT_RECORDS_MAX: f64 = 2e6;

/// A record of a live load is so many times as large.
const LIVE_RECORD_WEIGHT: f64 = 5.0;

/// At a fixed rate, this is what rises while Kafka warms up.
const EFFICIENCY: Figure = Figure::new("for each busy core, records/s", 0);

/// Controllers and the coordinator count only in the total.
const ROLES: [(&str, Figure); 3] = [
    ("edge", Figure::new("edge's CPU s per million", 2)),
    ("gateway", Figure::new("gateways' CPU s per million", 2)),
    ("broker", Figure::new("brokers' CPU s per million", 2)),
];

pub(super) struct Column<'a> {
    pub(super) name: &'static str,
    is_ours: bool,
    is_nats: bool,
    is_flushing: bool,
    /// An index, because Kafka's two columns share a cluster.
    cluster: usize,
    site: &'a Site,
    client: &'a std::path::Path,
    has_backlog: bool,
    has_table: bool,
    /// Writes go to one topic until it is too large. It does not exist while it has no count of records.
    topic_number: u32,
    topic_records: Option<f64>,
    topic_partitions: i32,
}

impl<'a> Column<'a> {
    pub(super) fn new(
        system: &System,
        cluster: usize,
        site: &'a Site,
        client: &'a std::path::Path,
    ) -> Self {
        Self {
            name: system.name,
            is_ours: system.is_ours(),
            is_nats: system.is_nats(),
            is_flushing: false,
            cluster,
            site,
            client,
            has_backlog: false,
            has_table: false,
            topic_number: 0,
            topic_records: None,
            topic_partitions: PARTITIONS,
        }
    }

    pub(super) fn flushing(self) -> Self {
        Self { name: "flushing Kafka", is_flushing: true, ..self }
    }

    pub(super) fn takes(&self, Row(path, load): Row) -> bool {
        if self.is_nats {
            return path != Path::GrpcTls && load != Load::Backlog && !load.is_live();
        }
        if let Load::Keys(..) = load {
            return self.is_ours;
        }
        !self.is_flushing || load != Load::Backlog
    }

    pub(super) fn is_ours(&self) -> bool {
        self.is_ours
    }

    /// The flushing Kafka is the same cluster as the column before it, which has warmed it.
    pub(super) fn needs_warm_up(&self) -> bool {
        !self.is_ours && !self.is_flushing
    }

    /// Returns the main figures, and the details.
    pub(super) fn run(
        &mut self,
        clusters: &mut [Cluster],
        row: Row,
        seconds: f64,
    ) -> Result<[Readings; 2], Error> {
        let cluster = &mut clusters[self.cluster];
        if self.is_nats {
            return Ok(self.measure(cluster, row, &self.topic(), seconds)?.1);
        }
        if let Load::Keys(..) = row.1 {
            if !std::mem::replace(&mut self.has_table, true) {
                cluster.make_topic(TABLE, PARTITIONS, &[("cleanup.policy", "compact")])?;
            }
            return Ok(self.measure(cluster, row, TABLE, seconds)?.1);
        }
        if matches!(row, Row(_, Load::Backlog)) {
            if !self.has_backlog {
                cluster.make_topic(BACKLOG, PARTITIONS, &[])?;
                let filling = Row(Path::Brokers, Load::Bulk);
                self.run_client(cluster, filling, BACKLOG, BACKLOG_SECONDS_MAX, BACKLOG_RECORDS)?;
                self.has_backlog = true;
            }
            return Ok(self.measure(cluster, row, BACKLOG, seconds)?.1);
        }
        if self.topic_partitions != row.1.partitions() {
            self.delete_topic(cluster)?;
            self.topic_partitions = row.1.partitions();
        }
        let configs: &[_] = if self.is_flushing { &[("flush.messages", "1")] } else { &[] };
        let topic = self.topic();
        if self.topic_records.is_none() {
            cluster.make_topic(&topic, self.topic_partitions, configs)?;
        }
        let measured = self.measure(cluster, row, &topic, seconds);
        let kept = self.topic_records.get_or_insert(0.0);
        let weight = if row.1.is_live() { LIVE_RECORD_WEIGHT } else { 1.0 };
        // A run that failed may have written any amount.
        *kept += measured.as_ref().map_or(f64::INFINITY, |(records, _)| weight * records);
        let deleted = if *kept > KEPT_RECORDS_MAX { self.delete_topic(cluster) } else { Ok(()) };
        measured.and_then(|(_, readings)| deleted.map(|()| readings))
    }

    fn topic(&self) -> String {
        format!("{}{}", if self.is_flushing { "flushed" } else { "written" }, self.topic_number)
    }

    fn delete_topic(&mut self, cluster: &Cluster) -> Result<(), Error> {
        let topic = self.topic_records.take().map(|_| self.topic());
        self.topic_number += 1;
        topic.map_or(Ok(()), |topic| delete_topics(self.site, cluster.address(), &[topic]))
    }

    /// Also returns the number of records.
    fn measure(
        &self,
        cluster: &Cluster,
        row: Row,
        topic: &str,
        seconds: f64,
    ) -> Result<(f64, [Readings; 2]), Error> {
        let cpu_of = |wanted| {
            Cpu::of(cluster.roles().filter(|(role, _)| *role == wanted).map(|(_, pid)| pid))
        };
        let sample = || (Cpu::of(cluster.pids()), ROLES.map(|(role, _)| cpu_of(role)));
        self.site.flush()?;
        let (disk, (before, roles_before)) = (Traffic::so_far(self.site.volume()), sample());
        let [records, seconds, median_ms, p99_ms] =
            self.run_client(cluster, row, topic, seconds, RUN_RECORDS_MAX)?;
        let (after, roles_after) = sample();
        // With a replica out of sync, the cluster would have done less work.
        if !self.is_nats {
            cluster.leaders(topic)?;
        }
        let cost = |before: Cpu, after: Cpu| (after.serving - before.serving) * 1e6 / records;
        let mut main = vec![
            (Figure::new("records/s", 0), records / seconds),
            (Figure::new("CPU s per million", 2), cost(before, after)),
        ];
        let mut details = if matches!(row, Row(_, Load::Backlog)) {
            let read_bytes = Traffic::so_far(self.site.volume()).since(disk).read_bytes;
            vec![(Figure::new("disk bytes read per record", 0), read_bytes / records)]
        } else if row.1.is_live() {
            main[0] = (Figure::new("median ms", 2), median_ms);
            main.insert(1, (Figure::new("p99 ms", 1), p99_ms));
            vec![(EFFICIENCY, 1e6 / cost(before, after))]
        } else {
            main.push((Figure::new("p99 ms", 1), p99_ms));
            vec![(Figure::new("median ms", 2), median_ms)]
        };
        if self.is_ours {
            details.extend(
                (0..ROLES.len()).map(|at| (ROLES[at].1, cost(roles_before[at], roles_after[at]))),
            );
        } else if !self.is_nats {
            details.push((
                Figure::new("% of CPU in the JIT compiler", 0),
                after.compiler_share_since(before) * 100.0,
            ));
        }
        Ok((records, [main, details]))
    }

    /// Returns the numbers that it prints.
    fn run_client(
        &self,
        cluster: &Cluster,
        Row(path, load): Row,
        topic: &str,
        seconds: f64,
        records_max: u64,
    ) -> Result<[f64; 4], Error> {
        let edge = cluster.edge();
        let (api, address) = match path {
            Path::Grpc => ("unary", edge.grpc),
            Path::GrpcTls => ("unary", edge.tls),
            Path::GrpcStream => ("stream", edge.grpc),
            Path::Read => ("read", edge.grpc),
            Path::FetchStream => ("fetch-stream", edge.grpc),
            Path::KafkaProtocol => ("kafka", edge.kafka),
            Path::Brokers => ("kafka", cluster.address()),
        };
        let mut command = Command::new(self.client);
        let other = if self.is_nats { "nats" } else { "kafka" };
        command.args(["-api", if self.is_ours { api } else { other }, "-topic", topic]);
        command.args([format!("-address={address}"), format!("-partitions={}", load.partitions())]);
        command.args([format!("-seconds={seconds}"), format!("-records-max={records_max}")]);
        command.args(load.arguments());
        if path == Path::GrpcTls {
            command.arg("-ca").arg(self.site.secret("ca.pem"));
        }
        // A log for each row, so that later rows do not overwrite the cause of a failure.
        let name = Row(path, load).to_string().replace(|it: char| !it.is_alphanumeric(), "-");
        let log = self.site.new_file(&format!("client-{name}.log"))?;
        let output = Process::spawn(command, log)?.finish()?;
        let numbers: Vec<f64> =
            output.split_whitespace().map_while(|word| word.parse().ok()).collect();
        numbers
            .try_into()
            .map_err(|_| Error::Failed("a client".to_owned(), format!("it printed {output:?}")))
    }
}
