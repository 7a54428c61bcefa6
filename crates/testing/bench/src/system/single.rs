//! A system that runs as one process.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use super::process::{Process, START_SECONDS_MAX, free_addresses};
use super::{Server, Site, System, apache_kafka, thalweg};
use crate::error::Error;
use crate::kafka;

const PAUSE: Duration = Duration::from_millis(5);

/// A process that serves. Killed when dropped.
pub(crate) struct Running {
    process: Process,
    name: &'static str,
    /// Kafka; gRPC, or Kafka's controller; HTTP.
    addresses: [SocketAddr; 3],
    started: Instant,
}

impl Running {
    /// On an empty directory.
    pub(crate) fn start(site: &Site, system: &System) -> Result<Self, Error> {
        site.renew_data()?;
        let addresses = free_addresses()?;
        let data = site.data();
        let command = match &system.server {
            Server::Thalweg { program, settings } => {
                let mut command = thalweg::standalone(program, &data, addresses);
                command.envs(thalweg::variables(settings));
                command
            }
            Server::Nats { .. } => unreachable!("NATS runs only as a cluster"),
            Server::Kafka { jars } => {
                let [broker, controller, _] = addresses;
                apache_kafka::Node {
                    id: 1,
                    broker,
                    controller,
                    voters: &[controller],
                    data,
                    tls: None,
                }
                .prepare(jars, site)?
            }
        };
        let started = Instant::now();
        let process = Process::spawn(command, site.file("server.log"))?;
        Ok(Self { process, name: system.name, addresses, started })
    }

    /// Waits until the server has started and serves the new topic.
    pub(crate) fn make_topic(&self, topic: &str, partitions: i32) -> Result<(), Error> {
        loop {
            let made = kafka::Connection::open(self.address()).and_then(|mut connection| {
                kafka::create_topic(&mut connection, topic, partitions, 1, &[])
            });
            match made {
                Ok(()) => {
                    return kafka::Connection::open(self.address())?
                        .await_partitions(topic, partitions);
                }
                Err(_) if self.started.elapsed().as_secs() < START_SECONDS_MAX => {
                    thread::sleep(PAUSE);
                }
                Err(_) => return Err(self.process.not_ready(self.name)),
            }
        }
    }

    /// Of its Kafka listener.
    pub(crate) fn address(&self) -> SocketAddr {
        self.addresses[0]
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.pid()
    }
}
