//! A system that runs with three brokers on this machine.
//!
//! Thalweg has seven processes: three controllers, three brokers and a coordinator. Kafka has three, each both broker and controller.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use super::process::{Process, START_SECONDS_MAX, free_addresses};
use super::thalweg::Services;
use super::{Server, Site, System, apache_kafka};
use crate::error::Error;
use crate::kafka::{self, Connection, Leaders};

/// Also the number of controllers, and the replication factor.
const BROKER_COUNT: usize = 3;

const PAUSE: Duration = Duration::from_millis(50);

/// All processes are killed when it is dropped.
pub(crate) struct Cluster {
    processes: Vec<Process>,
    brokers: Vec<SocketAddr>,
}

#[derive(Default)]
struct Plan {
    /// Each node's command, after the name of its log.
    nodes: Vec<(String, Command)>,
    brokers: Vec<SocketAddr>,
}

impl Cluster {
    /// Starts on empty directories, and waits until every broker lists all three.
    pub(crate) fn start(site: &Site, system: &System) -> Result<Self, Error> {
        site.renew_data()?;
        let Plan { nodes, brokers } = match &system.server {
            Server::Thalweg { program, settings } => Plan::thalweg(site, program, settings)?,
            Server::Kafka { jars } => Plan::kafka(site, jars)?,
        };
        let mut cluster = Self { processes: Vec::new(), brokers };
        for (name, command) in nodes {
            let process = Process::spawn(command, site.file(&format!("{name}.log")))?;
            cluster.processes.push(process);
        }
        let logs = site.file("*.log").display().to_string();
        let not_ready = || Error::NotReady(system.name, START_SECONDS_MAX, logs.clone());
        cluster.retry(|cluster| cluster.is_formed().then_some(()).ok_or_else(not_ready))?;
        Ok(cluster)
    }

    /// Makes a topic with a replica on each broker, and waits until all replicas are in sync.
    pub(crate) fn make_topic(&mut self, topic: &str, partitions: i32) -> Result<(), Error> {
        let configs = [("min.insync.replicas", "2")];
        let mut connection = Connection::open(self.brokers[0])?;
        kafka::create_topic(&mut connection, topic, partitions, BROKER_COUNT as i16, &configs)?;
        self.retry(|cluster| cluster.leaders(topic)?.await_serving(topic))
    }

    /// Fails unless the topic has all its replicas in sync, and its leaders on as many brokers as possible.
    fn leaders(&self, topic: &str) -> Result<Leaders, Error> {
        let ask =
            |broker| Leaders::checked(topic, &kafka::metadata(broker, Some(topic))?, BROKER_COUNT);
        // A broker that has fallen behind may also have old metadata, so all are asked.
        for broker in &self.brokers[1..] {
            ask(*broker)?;
        }
        ask(self.brokers[0])
    }

    /// Of one of the brokers.
    pub(crate) fn address(&self) -> SocketAddr {
        self.brokers[0]
    }

    pub(crate) fn pids(&self) -> impl Iterator<Item = u32> {
        self.processes.iter().map(Process::pid)
    }

    fn is_formed(&self) -> bool {
        self.brokers.iter().all(|asked| {
            kafka::metadata(*asked, None).is_ok_and(|metadata| {
                let listed = metadata.brokers.values().filter(|node| self.brokers.contains(node));
                listed.count() == BROKER_COUNT
            })
        })
    }

    /// Repeats `attempt` until it succeeds, a process ends or the time is up.
    fn retry(&mut self, attempt: impl Fn(&Self) -> Result<(), Error>) -> Result<(), Error> {
        let started = Instant::now();
        loop {
            self.processes.iter_mut().try_for_each(Process::check_running)?;
            match attempt(self) {
                Err(_) if started.elapsed().as_secs() < START_SECONDS_MAX => thread::sleep(PAUSE),
                outcome => return outcome,
            }
        }
    }
}

impl Plan {
    fn thalweg(site: &Site, program: &Path, settings: &[(String, String)]) -> Result<Self, Error> {
        const PROCESS_COUNT: usize = 2 * BROKER_COUNT + 1;
        let addresses = free_addresses::<{ 3 * PROCESS_COUNT }>()?;
        let (listeners, _) = addresses.as_chunks();
        let (controllers, others) = listeners.split_at(BROKER_COUNT);
        let (brokers, coordinator) = (&others[..BROKER_COUNT], others[BROKER_COUNT]);
        let voters: Vec<_> = controllers.iter().map(|[_, grpc, _]| *grpc).collect();
        let services = Services { program, settings, voters: &voters };
        let mut plan = Self::default();
        for (id, &listeners) in (1..).zip(controllers) {
            let name = format!("controller-{id}");
            let command = services.controller(id, &site.data().join(&name), listeners);
            plan.nodes.push((name, command));
        }
        for (number, &listeners @ [kafka, ..]) in (1..).zip(brokers) {
            let name = format!("broker-{number}");
            let command = services.broker(&site.data().join(&name), listeners);
            plan.nodes.push((name, command));
            plan.brokers.push(kafka);
        }
        let command = services.coordinator(coordinator);
        plan.nodes.push(("coordinator".to_owned(), command));
        Ok(plan)
    }

    fn kafka(site: &Site, jars: &Path) -> Result<Self, Error> {
        let addresses = free_addresses::<{ 2 * BROKER_COUNT }>()?;
        let (brokers, voters) = addresses.split_at(BROKER_COUNT);
        let mut plan = Self::default();
        for (id, (&broker, &controller)) in (1..).zip(brokers.iter().zip(voters)) {
            let name = format!("kafka-{id}");
            let data = site.data().join(&name);
            let node = apache_kafka::Node { id, broker, controller, voters, data };
            plan.nodes.push((name, node.prepare(jars, site)?));
            plan.brokers.push(broker);
        }
        Ok(plan)
    }
}
