//! The server program as a user starts it: `thalweg standalone` on loopback with a data directory of its own.
//!
//! A standalone server cannot move anything. So where all tests run [restless](Shape::restless), a cluster with one broker takes its place.
//! Whatever concerns the process, such as a kill or its memory, then concerns that broker.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::cluster::{Cluster, Shape, are_all_restless};
use crate::network::Party;
use crate::node::{Node, program, variable};
use crate::ports::reserve_port;
use crate::skip::skip;

const BROKER: Party = Party::Broker(1);
const GATEWAY: Party = Party::Gateway(1);

/// A running server, or one between [`kill`](Self::kill) and [`restart`](Self::restart). Ends, and its data with it, when dropped.
#[derive(Debug)]
pub struct Server(Kind);

#[derive(Debug)]
enum Kind {
    Standalone(Box<Standalone>),
    Restless(Box<Cluster>),
}

#[derive(Debug)]
struct Standalone {
    node: Node,
    directory: TempDir,
    addresses: Addresses,
    _ports: [TcpSocket; 3],
    /// Where the data is when it is not in `directory`.
    data: Option<PathBuf>,
}

/// Where the listeners are.
#[derive(Debug, Clone, Copy)]
struct Addresses {
    kafka: SocketAddr,
    grpc: SocketAddr,
    http: SocketAddr,
}

impl Server {
    /// Starts a server with an empty data directory on free ports and waits until it is ready. `None`, with a recorded skip of `test`,
    /// when the program was not built.
    ///
    /// # Panics
    /// When it does not become ready.
    pub fn start(test: &str) -> Option<Self> {
        Self::start_with(test, &[])
    }

    /// The same with settings, by their dotted names.
    ///
    /// # Panics
    /// When it does not become ready.
    pub fn start_with(test: &str, settings: &[(&str, &str)]) -> Option<Self> {
        let mut server = Self::prepare(test, settings)?;
        server.restart();
        Some(server)
    }

    /// The same with environment variables that are not settings.
    ///
    /// # Panics
    /// When it does not become ready.
    pub fn start_with_environment(
        test: &str,
        settings: &[(&str, &str)],
        variables: &[(&str, &str)],
    ) -> Option<Self> {
        let mut server = Self::prepare(test, settings)?;
        variables.iter().for_each(|(name, value)| server.set_variable(name, Some(value)));
        server.restart();
        Some(server)
    }

    /// The same with data in a place of the caller's.
    ///
    /// # Panics
    /// When it does not become ready.
    pub fn start_in(test: &str, data: PathBuf, settings: &[(&str, &str)]) -> Option<Self> {
        let mut server = Self::prepare(test, settings)?;
        match &mut server.0 {
            Kind::Standalone(standalone) => standalone.data = Some(data),
            Kind::Restless(cluster) => std::fs::create_dir_all(&data)
                .and_then(|()| std::os::unix::fs::symlink(&data, cluster.data_directory(BROKER)))
                .expect("the place is the caller's"),
        }
        server.restart();
        Some(server)
    }

    /// A server that is not started yet.
    pub fn prepare(test: &str, settings: &[(&str, &str)]) -> Option<Self> {
        if are_all_restless() {
            return Self::prepare_restless(test, settings);
        }
        let Some(program) = program() else {
            skip(test, "no thalweg program: cargo build -p thalweg, or set THALWEG_BIN");
            return None;
        };
        let ports = [(); 3].map(|()| reserve_port());
        let [kafka, grpc, http] =
            ports.each_ref().map(|port| port.local_addr().expect("it is bound"));
        let directory = tempfile::tempdir().expect("a temporary directory");
        let logs = directory.path().to_owned();
        let mut node = Node::new("server".to_owned(), program, logs, |_, _| {});
        settings.iter().for_each(|(key, value)| node.set_variable(&variable(key), Some(value)));
        let addresses = Addresses { kafka, grpc, http };
        let standalone = Standalone { node, directory, addresses, _ports: ports, data: None };
        Some(Self(Kind::Standalone(Box::new(standalone))))
    }

    fn prepare_restless(test: &str, settings: &[(&str, &str)]) -> Option<Self> {
        let mut cluster = Cluster::prepare(test, &Shape::new(1, 1, 1).coordinators(1))?;
        // A standalone server has its bucket there.
        let bucket = cluster.data_directory(BROKER).join("bucket");
        cluster.set_for_all("bucket.url", &bucket.display().to_string());
        settings.iter().for_each(|(key, value)| cluster.set_for_all(key, value));
        Some(Self(Kind::Restless(Box::new(cluster))))
    }

    fn node(&self) -> &Node {
        match &self.0 {
            Kind::Standalone(standalone) => &standalone.node,
            Kind::Restless(cluster) => cluster.node(BROKER),
        }
    }

    fn node_mut(&mut self) -> &mut Node {
        match &mut self.0 {
            Kind::Standalone(standalone) => &mut standalone.node,
            Kind::Restless(cluster) => cluster.node_mut(BROKER),
        }
    }

    pub fn kafka(&self) -> SocketAddr {
        match &self.0 {
            Kind::Standalone(standalone) => standalone.addresses.kafka,
            Kind::Restless(cluster) => cluster.kafka(1),
        }
    }

    pub fn grpc(&self) -> SocketAddr {
        match &self.0 {
            Kind::Standalone(standalone) => standalone.addresses.grpc,
            Kind::Restless(cluster) => cluster.grpc(1),
        }
    }

    pub fn http(&self) -> SocketAddr {
        match &self.0 {
            Kind::Standalone(standalone) => standalone.addresses.http,
            Kind::Restless(cluster) => cluster.http(GATEWAY),
        }
    }

    /// Where the broker's metrics are.
    pub fn broker_http(&self) -> SocketAddr {
        self.listener("http")
    }

    /// A further Kafka listener.
    ///
    /// # Panics
    /// When there is none of that name.
    pub fn listener(&self, name: &str) -> SocketAddr {
        self.node().address(name).expect("it says where it listens")
    }

    /// The program that runs, which is also the command line.
    pub fn program(&self) -> &Path {
        self.node().program()
    }

    /// Another program, from the next start on.
    pub fn set_program(&mut self, program: PathBuf) {
        self.node_mut().set_program(program);
    }

    /// Gives a setting another value, or none, from the next start on.
    pub fn change_setting(&mut self, key: &str, value: Option<&str>) {
        self.set_variable(&variable(key), value);
    }

    /// Sets or removes an environment variable, from the next start on.
    pub fn set_variable(&mut self, name: &str, value: Option<&str>) {
        self.node_mut().set_variable(name, value);
    }

    /// A panic of this server no longer fails the test. An exit must still be awaited with [`Self::wait_end`].
    pub fn expect_panic(&mut self) {
        self.node_mut().expect_panic();
    }

    pub fn data_directory(&self) -> PathBuf {
        match &self.0 {
            Kind::Standalone(standalone) => standalone.data_directory(),
            Kind::Restless(cluster) => cluster.data_directory(BROKER),
        }
    }

    /// A client command of the program, on this server.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.program());
        command.args(arguments).env("THALWEG_BOOTSTRAP", self.grpc().to_string());
        command
    }

    /// All that the server said on standard error since its last start.
    pub fn whole_log(&self) -> String {
        match &self.0 {
            Kind::Standalone(standalone) => standalone.node.whole_log(),
            Kind::Restless(cluster) => {
                cluster.parties().into_iter().map(|party| cluster.whole_log(party)).collect()
            }
        }
    }

    /// The end of what the server said on standard error since its last start.
    pub fn log(&self) -> String {
        self.node().log()
    }

    /// Ends the process without any warning, as a crash does.
    ///
    /// # Panics
    /// When it does not run.
    pub fn kill(&mut self) {
        match &mut self.0 {
            Kind::Standalone(standalone) => standalone.node.kill(),
            Kind::Restless(cluster) => cluster.kill(BROKER),
        }
    }

    /// Asks the process to end (SIGTERM) and waits until it has.
    ///
    /// # Panics
    /// When it does not run, or does not end.
    pub fn terminate(&mut self) -> ExitStatus {
        match &mut self.0 {
            Kind::Standalone(standalone) => standalone.node.terminate(),
            Kind::Restless(cluster) => cluster.terminate(BROKER),
        }
    }

    /// Waits for an exit that the test expects. Any other exit fails the test.
    ///
    /// # Panics
    /// When it does not run, or does not end.
    pub fn wait_end(&mut self) -> ExitStatus {
        match &mut self.0 {
            Kind::Standalone(standalone) => standalone.node.wait_end(),
            Kind::Restless(cluster) => cluster.wait_end(BROKER),
        }
    }

    /// Starts the process again with the same data and the same ports; returns how long it took to be ready.
    ///
    /// # Panics
    /// When it runs already or does not become ready.
    pub fn restart(&mut self) -> Duration {
        let begin = Instant::now();
        self.spawn();
        self.node_mut().wait_ready();
        begin.elapsed()
    }

    /// Starts the process again and ends it without any warning after some time, whether it is ready by then or not.
    ///
    /// # Panics
    /// When it runs already.
    pub fn start_and_kill_after(&mut self, time: Duration) {
        self.spawn();
        std::thread::sleep(time);
        self.kill();
    }

    /// Starts the process again, and does not wait for it.
    pub fn spawn(&mut self) {
        match &mut self.0 {
            Kind::Standalone(standalone) => standalone.spawn(),
            Kind::Restless(cluster) if cluster.target_of_moves().is_none() => cluster.start_all(),
            Kind::Restless(cluster) => cluster.spawn(BROKER),
        }
    }

    /// Whether the process is there: neither killed by a test nor ended by itself.
    pub fn is_running(&mut self) -> bool {
        self.node_mut().is_running()
    }

    /// The process, for whoever looks at it from outside.
    ///
    /// # Panics
    /// When it does not run.
    pub fn process_id(&self) -> u32 {
        self.node().process_id()
    }

    /// Memory of the process that is in RAM now.
    ///
    /// # Panics
    /// When it does not run.
    pub fn resident_bytes(&self) -> u64 {
        self.node().memory_bytes("status", "VmRSS:")
    }

    /// The most memory of the process that was in RAM at a time.
    ///
    /// # Panics
    /// When it does not run.
    pub fn resident_bytes_peak(&self) -> u64 {
        self.node().memory_bytes("status", "VmHWM:")
    }
}

impl Standalone {
    fn data_directory(&self) -> PathBuf {
        self.data.clone().unwrap_or_else(|| self.directory.path().join("data"))
    }

    fn spawn(&mut self) {
        let data = self.data_directory();
        let Addresses { kafka, grpc, http } = self.addresses;
        let arguments = [
            "standalone".to_owned(),
            format!("--data-dir={}", data.display()),
            format!("--kafka-address={kafka}"),
            format!("--grpc-address={grpc}"),
            format!("--http-address={http}"),
        ];
        self.node.start(&arguments, &[]);
    }
}
