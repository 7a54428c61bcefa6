//! The systems that are measured. Each runs as one process ([`Running`]) or with three brokers ([`Cluster`]).

mod apache_kafka;
mod cluster;
mod process;
mod single;
mod site;
mod thalweg;

use std::path::{Path, PathBuf};

pub(crate) use cluster::{BROKER_COUNT, Cluster};
pub(crate) use process::Process;
pub(crate) use single::Running;
pub(crate) use site::Site;

/// A server in one of its ways to run.
#[derive(Debug)]
pub(crate) struct System {
    pub(crate) name: &'static str,
    server: Server,
}

#[derive(Debug)]
enum Server {
    Thalweg { program: PathBuf, settings: Vec<(String, String)> },
    Kafka { jars: PathBuf },
    Nats { program: PathBuf, is_flushing: bool },
}

/// Thalweg, then Apache Kafka, both with their default durability.
pub(crate) fn with_defaults(site: &Site) -> Vec<System> {
    let mut systems = vec![System::ours(site)];
    systems.extend(
        site.kafka_jars
            .iter()
            .map(|jars| System { name: "Kafka", server: Server::Kafka { jars: jars.clone() } }),
    );
    systems
}

/// Another build of Thalweg, with default settings.
pub(crate) fn baseline(program: &Path) -> System {
    let server = Server::Thalweg { program: program.to_owned(), settings: Vec::new() };
    System { name: "Baseline", server }
}

/// NATS JetStream with its defaults, and flushing every write.
pub(crate) fn nats(program: &Path) -> [System; 2] {
    [("NATS", false), ("flushing NATS", true)].map(|(name, is_flushing)| System {
        name,
        server: Server::Nats { program: program.to_owned(), is_flushing },
    })
}

impl System {
    fn ours(site: &Site) -> Self {
        let (program, settings) = (site.thalweg.clone(), site.settings.clone());
        Self { name: "Thalweg", server: Server::Thalweg { program, settings } }
    }

    pub(crate) fn is_ours(&self) -> bool {
        matches!(self.server, Server::Thalweg { .. })
    }

    pub(crate) fn is_nats(&self) -> bool {
        matches!(self.server, Server::Nats { .. })
    }
}
