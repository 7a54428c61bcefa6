//! A system that runs with three brokers on this machine.
//!
//! Thalweg has three controllers, three brokers, a coordinator, two gateways behind an edge, and a third behind an edge of its own for TLS.
//! Kafka has three processes, each both broker and controller. NATS has three too.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::process::{Process, START_SECONDS_MAX, free_addresses};
use super::thalweg::{Listeners, Services};
use super::{Server, Site, System, apache_kafka};
use crate::error::Error;
use crate::kafka::{self, Connection, Leaders};

/// Also the number of controllers, and the replication factor.
pub(crate) const BROKER_COUNT: usize = 3;

/// Three gateways and two edges.
const EDGE_PROCESS_COUNT: usize = 5;

const PAUSE: Duration = Duration::from_millis(50);

/// All processes are killed when it is dropped.
pub(crate) struct Cluster {
    /// Each after its name, such as `broker-1`.
    processes: Vec<(String, Process)>,
    brokers: Vec<SocketAddr>,
    gateways: Vec<SocketAddr>,
    edge: Edge,
}

/// Where clients connect. Only Thalweg has an edge, so elsewhere these are a broker's listeners.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Edge {
    pub(crate) kafka: SocketAddr,
    pub(crate) grpc: SocketAddr,
    /// As `grpc`, with TLS.
    pub(crate) tls: SocketAddr,
}

#[derive(Default)]
struct Plan {
    /// Each node's command, after the name of its log.
    nodes: Vec<(String, Command)>,
    brokers: Vec<SocketAddr>,
    /// Their Kafka listeners.
    gateways: Vec<SocketAddr>,
    edge: Option<Edge>,
}

impl Cluster {
    /// Starts on empty directories, and waits until every broker lists all three.
    pub(crate) fn start(site: &Site, system: &System) -> Result<Self, Error> {
        site.renew_data()?;
        let mut init = Command::new(&site.thalweg);
        init.args(["security", "init", "--host=127.0.0.1"]).arg(site.secret(""));
        Process::spawn(init, site.file("certificates.log"))?.finish()?;
        let Plan { nodes, brokers, gateways, edge } = match &system.server {
            Server::Thalweg { program, settings } => Plan::thalweg(site, program, settings)?,
            Server::Kafka { jars } => Plan::kafka(site, jars)?,
            Server::Nats { program, is_flushing } => Plan::nats(site, program, *is_flushing)?,
        };
        let edge = edge.expect("every plan has one");
        let mut cluster = Self { processes: Vec::new(), brokers, gateways, edge };
        for (name, command) in nodes {
            let process = Process::spawn(command, site.file(&format!("{name}.log")))?;
            cluster.processes.push((name, process));
        }
        let logs = site.file("*.log").display().to_string();
        let not_ready = || Error::NotReady(system.name, START_SECONDS_MAX, logs.clone());
        cluster.retry(|cluster| {
            // The client of NATS waits for the rest.
            let is_open = || cluster.brokers.iter().all(|it| TcpStream::connect(it).is_ok());
            let is_ready = if system.is_nats() { is_open() } else { cluster.is_formed() };
            is_ready.then_some(()).ok_or_else(not_ready)
        })?;
        Ok(cluster)
    }

    /// Makes a topic with a replica on each broker, and waits until all replicas are in sync and all gateways know it.
    pub(crate) fn make_topic(
        &mut self,
        topic: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> Result<(), Error> {
        let configs = [&[("min.insync.replicas", "2")], configs].concat();
        let mut connection = Connection::open(self.brokers[0])?;
        kafka::create_topic(&mut connection, topic, partitions, BROKER_COUNT as i16, &configs)?;
        self.retry(|cluster| {
            for gateway in &cluster.gateways {
                kafka::metadata(*gateway, Some(topic))?;
            }
            cluster.leaders(topic)?.await_serving(topic)
        })
    }

    /// Fails unless the topic has all its replicas in sync, and its leaders on as many brokers as possible.
    pub(crate) fn leaders(&self, topic: &str) -> Result<Leaders, Error> {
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
        self.roles().map(|(_, pid)| pid)
    }

    /// Each process's role, such as `broker`, and its id.
    pub(crate) fn roles(&self) -> impl Iterator<Item = (&str, u32)> {
        self.processes
            .iter()
            .map(|(name, process)| (name.split('-').next().unwrap_or(name), process.pid()))
    }

    pub(crate) fn edge(&self) -> Edge {
        self.edge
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
            self.processes.iter_mut().try_for_each(|(_, process)| process.check_running())?;
            match attempt(self) {
                Err(_) if started.elapsed().as_secs() < START_SECONDS_MAX => thread::sleep(PAUSE),
                outcome => return outcome,
            }
        }
    }
}

impl Plan {
    fn thalweg(site: &Site, program: &Path, settings: &[(String, String)]) -> Result<Self, Error> {
        const PROCESS_COUNT: usize = 2 * BROKER_COUNT + 1 + EDGE_PROCESS_COUNT;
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
            let command = services.broker(&site.data_of_broker(number), listeners);
            plan.nodes.push((name, command));
            plan.brokers.push(kafka);
        }
        let command = services.coordinator(coordinator);
        plan.nodes.push(("coordinator".to_owned(), command));
        plan.add_edge(site, &services, *others.last_chunk().expect("they were counted"));
        Ok(plan)
    }

    fn add_edge(
        &mut self,
        site: &Site,
        services: &Services<'_>,
        listeners: [Listeners; EDGE_PROCESS_COUNT],
    ) {
        let [first, second, secure, edge @ [kafka, grpc, _], secure_edge @ [_, tls, _]] = listeners;
        let mut secure_gateway = services.gateway(secure, kafka);
        secure_gateway.env("THALWEG__GATEWAY__GRPC__PROTOCOL", "SSL");
        secure_gateway.env("THALWEG__TLS__CERTIFICATE_FILE", site.secret("server.pem"));
        secure_gateway.env("THALWEG__TLS__KEY_FILE", site.secret("server.key"));
        let nodes = [
            ("gateway-1", services.gateway(first, kafka)),
            ("gateway-2", services.gateway(second, kafka)),
            ("gateway-tls", secure_gateway),
            ("edge", services.edge(edge, &[first, second])),
            ("edge-tls", services.edge(secure_edge, &[secure])),
        ];
        self.nodes.extend(nodes.map(|(name, command)| (name.to_owned(), command)));
        self.gateways.extend([first, second, secure].map(|[kafka, ..]| kafka));
        self.edge = Some(Edge { kafka, grpc, tls });
    }

    fn kafka(site: &Site, jars: &Path) -> Result<Self, Error> {
        let addresses = free_addresses::<{ 3 * BROKER_COUNT }>()?;
        let (brokers, others) = addresses.split_at(BROKER_COUNT);
        let (voters, secure) = others.split_at(BROKER_COUNT);
        let edge = Some(Edge { kafka: brokers[0], grpc: brokers[0], tls: secure[0] });
        let mut plan = Self { edge, ..Self::default() };
        for (id, (&broker, &controller)) in (1..).zip(brokers.iter().zip(voters)) {
            let name = format!("kafka-{id}");
            let data = site.data_of_broker(id);
            let tls = Some(secure[id - 1]);
            let node = apache_kafka::Node { id, broker, controller, tls, voters, data };
            plan.nodes.push((name, node.prepare(jars, site)?));
            plan.brokers.push(broker);
        }
        Ok(plan)
    }

    fn nats(site: &Site, program: &Path, is_flushing: bool) -> Result<Self, Error> {
        let addresses = free_addresses::<{ 2 * BROKER_COUNT }>()?;
        let (brokers, peers) = addresses.split_at(BROKER_COUNT);
        let edge = Some(Edge { kafka: brokers[0], grpc: brokers[0], tls: brokers[0] });
        let mut plan = Self { edge, brokers: brokers.to_vec(), ..Self::default() };
        let routes: Vec<_> = peers.iter().map(|peer| format!("nats://{peer}")).collect();
        for (number, (broker, peer)) in (1..).zip(brokers.iter().zip(peers)) {
            let name = format!("nats-{number}");
            let mut jetstream = json!({ "store_dir": site.data_of_broker(number) });
            if is_flushing {
                jetstream["sync_interval"] = "always".into();
            }
            let cluster = json!({ "name": "bench", "listen": peer, "routes": routes });
            let settings = json!({ "server_name": name, "listen": broker, "jetstream": jetstream, "cluster": cluster });
            let file = site.file(&format!("{name}.json"));
            std::fs::write(&file, format!("{settings:#}"))?;
            let mut command = Command::new(program);
            command.arg("--config").arg(file);
            plan.nodes.push((name, command));
        }
        Ok(plan)
    }
}
