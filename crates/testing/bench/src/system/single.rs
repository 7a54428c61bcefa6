//! A system that runs as one process.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use super::process::{Process, START_SECONDS_MAX, free_addresses};
use super::{Server, Site, System, TopicConfigs, apache_kafka, thalweg};
use crate::error::Error;
use crate::kafka::Resource;
use crate::{Place, Protocol, kafka, usage};

const PAUSE: Duration = Duration::from_millis(5);

/// A process that serves. Killed when dropped.
pub(crate) struct Running {
    process: Process,
    name: &'static str,
    topic_configs: TopicConfigs,
    /// Kafka; gRPC, or Kafka's controller; HTTP.
    addresses: [SocketAddr; 3],
    pub(crate) started: Instant,
}

impl Running {
    /// On an empty directory.
    pub(crate) fn start(site: &Site, system: &System) -> Result<Self, Error> {
        site.renew_data()?;
        Self::start_on(site, system, free_addresses()?, &[])
    }

    /// Kills the server and starts it on what it left, at the same addresses. Returns once the new process runs.
    pub(crate) fn kill_and_restart(self, site: &Site, system: &System) -> Result<Self, Error> {
        let addresses = self.addresses;
        self.stop()?;
        Self::start_on(site, system, addresses, &[])
    }

    /// `extra` are further settings, by the names that the system has for them.
    pub(super) fn start_on(
        site: &Site,
        system: &System,
        addresses: [SocketAddr; 3],
        extra: &[(&str, String)],
    ) -> Result<Self, Error> {
        let data = site.data();
        let command = match &system.server {
            Server::Thalweg { program, settings } => {
                let mut command = thalweg::standalone(program, &data, addresses);
                command.envs(thalweg::variables(settings));
                command.envs(thalweg::variables(extra));
                command
            }
            Server::Kafka { jars, settings } => {
                let [broker, controller, _] = addresses;
                let lines = extra.iter().map(|(key, value)| format!("{key}={value}\n"));
                let settings = lines.fold((*settings).to_owned(), |all, line| all + &line);
                apache_kafka::Node { id: 1, broker, controller, voters: &[controller], data }
                    .prepare(jars, &settings, site)?
            }
        };
        let started = Instant::now();
        let process = Process::spawn(command, site.file("server.log"))?;
        let (name, topic_configs) = (system.name, system.topic_configs);
        Ok(Self { process, name, topic_configs, addresses, started })
    }

    /// Waits until the server makes the topic; returns how long that was after its start.
    pub(crate) fn make_topic(&self, topic: &str, partitions: i32) -> Result<Duration, Error> {
        loop {
            let made = kafka::Connection::open(self.address(Protocol::Kafka)).and_then(
                |mut connection| {
                    kafka::create_topic(&mut connection, topic, partitions, 1, self.topic_configs)
                },
            );
            match made {
                Ok(()) => {
                    let ready_after = self.started.elapsed();
                    kafka::Connection::open(self.address(Protocol::Kafka))?
                        .await_partitions(topic, partitions)?;
                    return Ok(ready_after);
                }
                Err(_) if self.started.elapsed().as_secs() < START_SECONDS_MAX => {
                    thread::sleep(PAUSE);
                }
                Err(_) => return Err(self.process.not_ready(self.name)),
            }
        }
    }

    pub(crate) fn configure(
        &self,
        resource: Resource<'_>,
        name: &str,
        value: &str,
    ) -> Result<(), Error> {
        kafka::set_config(self.address(Protocol::Kafka), resource, name, value)
    }

    /// The topic's first partition, over one Kafka connection.
    pub(crate) fn place(&self, topic: &str) -> Place {
        Place {
            server_pid: Some(self.pid()),
            ..Place::first_partition(self.address(Protocol::Kafka), topic)
        }
    }

    pub(crate) fn address(&self, protocol: Protocol) -> SocketAddr {
        let [kafka, grpc, _http] = self.addresses;
        match protocol {
            Protocol::Kafka => kafka,
            Protocol::Grpc => grpc,
        }
    }

    /// Only Thalweg listens there.
    pub(crate) fn http_address(&self) -> SocketAddr {
        self.addresses[2]
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.pid()
    }

    pub(crate) fn resident_bytes(&self) -> Option<u64> {
        usage::resident_bytes(self.pid())
    }

    /// Ends it at once: nobody needs what it has on disk.
    pub(crate) fn stop(mut self) -> Result<(), Error> {
        self.process.kill()
    }
}
