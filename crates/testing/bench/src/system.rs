//! The systems that are measured. Each runs as one process ([`Running`]) or with three brokers ([`Cluster`]).

mod apache_kafka;
mod cluster;
mod process;
mod secured;
mod servers;
mod single;
mod site;
mod thalweg;
mod threads;

use std::path::{Path, PathBuf};

use crate::Protocol;
pub(crate) use cluster::{BROKER_COUNT, Cluster};
pub(crate) use process::Process;
pub(crate) use secured::Secured;
pub(crate) use servers::Servers;
pub(crate) use single::Running;
pub(crate) use site::Site;
pub(crate) use threads::COMPILER_KIND;

/// A server in one of its ways to run.
#[derive(Debug)]
pub(crate) struct System {
    pub(crate) name: &'static str,
    server: Server,
    topic_configs: TopicConfigs,
}

#[derive(Debug)]
enum Server {
    Thalweg { program: PathBuf, settings: Vec<(String, String)> },
    Kafka { jars: PathBuf, settings: &'static str },
}

type TopicConfigs = &'static [(&'static str, &'static str)];

/// Ours, durable and not; then Apache Kafka as it comes (nothing is flushed before it is acknowledged) and flushing every batch.
pub(crate) fn all(site: &Site) -> Vec<System> {
    let mut all = vec![
        System::ours("Thalweg, fsync", site, &[("thalweg.durability", "fsync")]),
        System::ours("Thalweg, replicated", site, &[("thalweg.durability", "replicated")]),
    ];
    if let Some(jars) = &site.kafka_jars {
        all.push(System::kafka("Kafka", jars, &[]));
        all.push(System::kafka("Kafka, flush.messages=1", jars, &[("flush.messages", "1")]));
    }
    all
}

/// Ours, then Apache Kafka, both as they come.
pub(crate) fn with_defaults(site: &Site) -> Vec<System> {
    let mut systems = vec![System::ours("Thalweg", site, &[])];
    systems.extend(site.kafka_jars.iter().map(|jars| System::kafka("Kafka", jars, &[])));
    systems
}

/// As [`with_defaults`], but Kafka removes a deleted topic's files at once instead of a minute later, in another system's turn.
pub(crate) fn for_long_runs(site: &Site) -> Vec<System> {
    let mut systems = with_defaults(site);
    for system in &mut systems {
        if let Server::Kafka { settings, .. } = &mut system.server {
            *settings = "log.segment.delete.delay.ms=100\nlog.initial.task.delay.ms=100\n";
        }
    }
    systems
}

/// Ours with every record flushed, and Apache Kafka as it comes. Kafka's broker sleeps 20 ms when a transaction begins before the markers
/// of the last one are written, so it also runs with that pause cut to 1 ms.
pub(crate) fn for_transactions(site: &Site) -> Vec<System> {
    let mut systems = vec![System::ours("Thalweg", site, &[("thalweg.durability", "fsync")])];
    if let Some(jars) = &site.kafka_jars {
        systems.push(System::kafka("Kafka", jars, &[]));
        let settings = "add.partitions.to.txn.retry.backoff.ms=1\n";
        let server = Server::Kafka { jars: jars.clone(), settings };
        systems.push(System { name: "Kafka, 1 ms backoff", server, topic_configs: &[] });
    }
    systems
}

/// Ours, acknowledging from memory, so that the disk holds no client back.
pub(crate) fn for_clients(site: &Site) -> System {
    System::ours("Thalweg, replicated", site, &[("thalweg.durability", "replicated")])
}

/// Another build of Thalweg, with default settings.
pub(crate) fn baseline(program: &Path) -> System {
    let server = Server::Thalweg { program: program.to_owned(), settings: Vec::new() };
    System { name: "Baseline", server, topic_configs: &[] }
}

impl System {
    fn ours(name: &'static str, site: &Site, topic_configs: TopicConfigs) -> Self {
        let (program, settings) = (site.thalweg.clone(), site.settings.clone());
        Self { name, server: Server::Thalweg { program, settings }, topic_configs }
    }

    fn kafka(name: &'static str, jars: &Path, topic_configs: TopicConfigs) -> Self {
        Self { name, server: Server::Kafka { jars: jars.to_owned(), settings: "" }, topic_configs }
    }

    pub(crate) fn is_ours(&self) -> bool {
        matches!(self.server, Server::Thalweg { .. })
    }

    pub(crate) fn speaks(&self, protocol: Protocol) -> bool {
        self.is_ours() || protocol == Protocol::Kafka
    }
}
