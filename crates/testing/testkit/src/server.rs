//! The server program as a user starts it: `thalweg standalone` on loopback with a data directory of its own.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::node::{Node, program, variable};
use crate::ports::reserve_port;
use crate::skip::skip;

/// A running server, or one between [`kill`](Self::kill) and [`restart`](Self::restart). Ends, and its data with it, when dropped.
#[derive(Debug)]
pub struct Server {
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
        server.data = Some(data);
        server.restart();
        Some(server)
    }

    /// A server that is not started yet.
    pub fn prepare(test: &str, settings: &[(&str, &str)]) -> Option<Self> {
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
        Some(Self {
            node,
            directory,
            addresses: Addresses { kafka, grpc, http },
            _ports: ports,
            data: None,
        })
    }

    pub fn kafka(&self) -> SocketAddr {
        self.addresses.kafka
    }

    pub fn grpc(&self) -> SocketAddr {
        self.addresses.grpc
    }

    pub fn http(&self) -> SocketAddr {
        self.addresses.http
    }

    /// A further Kafka listener.
    ///
    /// # Panics
    /// When there is none of that name.
    pub fn listener(&self, name: &str) -> SocketAddr {
        self.node.address(name).expect("it says where it listens")
    }

    /// The program that runs, which is also the command line.
    pub fn program(&self) -> &Path {
        self.node.program()
    }

    /// Another program, from the next start on.
    pub fn set_program(&mut self, program: PathBuf) {
        self.node.set_program(program);
    }

    /// Gives a setting another value, or none, from the next start on.
    pub fn change_setting(&mut self, key: &str, value: Option<&str>) {
        self.set_variable(&variable(key), value);
    }

    /// Sets or removes an environment variable, from the next start on.
    pub fn set_variable(&mut self, name: &str, value: Option<&str>) {
        self.node.set_variable(name, value);
    }

    /// A panic of this server no longer fails the test. An exit must still be awaited with [`Self::wait_end`].
    pub fn expect_panic(&mut self) {
        self.node.expect_panic();
    }

    pub fn data_directory(&self) -> PathBuf {
        self.data.clone().unwrap_or_else(|| self.directory.path().join("data"))
    }

    /// A client command of the program, on this server.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.program());
        command.args(arguments).env("THALWEG_BOOTSTRAP", self.grpc().to_string());
        command
    }

    /// All that the server said on standard error since its last start.
    pub fn whole_log(&self) -> String {
        self.node.whole_log()
    }

    /// The end of what the server said on standard error since its last start.
    pub fn log(&self) -> String {
        self.node.log()
    }

    /// Ends the process without any warning, as a crash does.
    ///
    /// # Panics
    /// When it does not run.
    pub fn kill(&mut self) {
        self.node.kill();
    }

    /// Asks the process to end (SIGTERM) and waits until it has.
    ///
    /// # Panics
    /// When it does not run, or does not end.
    pub fn terminate(&mut self) -> ExitStatus {
        self.node.terminate()
    }

    /// Waits for an exit that the test expects. Any other exit fails the test.
    ///
    /// # Panics
    /// When it does not run, or does not end.
    pub fn wait_end(&mut self) -> ExitStatus {
        self.node.wait_end()
    }

    /// Starts the process again with the same data and the same ports; returns how long it took to be ready.
    ///
    /// # Panics
    /// When it runs already or does not become ready.
    pub fn restart(&mut self) -> Duration {
        let begin = Instant::now();
        self.spawn();
        self.node.wait_ready();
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

    /// Whether the process is there: neither killed by a test nor ended by itself.
    pub fn is_running(&mut self) -> bool {
        self.node.is_running()
    }

    /// The process, for whoever looks at it from outside.
    ///
    /// # Panics
    /// When it does not run.
    pub fn process_id(&self) -> u32 {
        self.node.process_id()
    }

    /// Memory of the process that is in RAM now.
    ///
    /// # Panics
    /// When it does not run.
    pub fn resident_bytes(&self) -> u64 {
        self.node.memory_bytes("status", "VmRSS:").saturating_sub(self.discardable_bytes())
    }

    /// The memory that the kernel may take back at any time. It does not count as resident.
    ///
    /// # Panics
    /// When it does not run.
    pub fn discardable_bytes(&self) -> u64 {
        self.node.memory_bytes("smaps_rollup", "LazyFree:")
    }

    /// The most memory of the process that was in RAM at a time.
    ///
    /// # Panics
    /// When it does not run.
    pub fn resident_bytes_peak(&self) -> u64 {
        self.node.memory_bytes("status", "VmHWM:")
    }
}
