//! Apache Kafka on loopback, as the oracle for clients.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::assert_in_time;
use crate::kafka_tools::KafkaTools;
use crate::ports::reserve_port;
use crate::process::finish;

const LOGIN_SETTINGS: &str = "listener.name.sasl_plaintext.";

/// A JVM starts slowly beside others that are under load.
const START_TIME_MAX: Duration = Duration::from_secs(180);

/// A node that is broker and controller. Dropping it kills it.
#[derive(Debug)]
pub struct ApacheKafka {
    tools: KafkaTools,
    directory: TempDir,
    address: SocketAddr,
    login: Option<SocketAddr>,
    _ports: [TcpSocket; 3],
    process: Option<Child>,
}

impl ApacheKafka {
    /// Starts a node with more lines of `server.properties`, or records a skip of the test.
    pub fn start(test: &str, settings: &[(&str, &str)]) -> Option<Self> {
        Self::start_cluster(test, settings).map(|[node]| node)
    }

    /// Starts `N` nodes with the ids 1 to `N`. The internal topics have a replica on each.
    ///
    /// If a setting is for the listener `SASL_PLAINTEXT`, each node also gets that listener.
    pub fn start_cluster<const N: usize>(
        test: &str,
        settings: &[(&str, &str)],
    ) -> Option<[Self; N]> {
        let ports = [(); N].map(|()| [(); 3].map(|()| reserve_port()));
        let addresses =
            ports.each_ref().map(|it| it.each_ref().map(|it| it.local_addr().expect("bound")));
        let voters = (1..).zip(&addresses).map(|(id, [_, _, voter])| format!("{id}@{voter}"));
        let (voters, majority) = (voters.collect::<Vec<_>>().join(","), N / 2 + 1);
        let has_logins = settings.iter().any(|(name, _)| name.starts_with(LOGIN_SETTINGS));
        let mut nodes = Vec::new();
        for ((id, [address, login, controller]), ports) in (1..).zip(addresses).zip(ports) {
            let login = has_logins.then_some(login);
            let more = login.map(|login| format!(",SASL_PLAINTEXT://{login}")).unwrap_or_default();
            let mut properties = format!(
                "process.roles=broker,controller\n\
                 node.id={id}\n\
                 controller.quorum.voters={voters}\n\
                 controller.listener.names=CONTROLLER\n\
                 listeners=PLAINTEXT://{address},CONTROLLER://{controller}{more}\n\
                 log.dirs=data\n\
                 group.initial.rebalance.delay.ms=0\n\
                 offsets.topic.num.partitions=1\n\
                 offsets.topic.replication.factor={N}\n\
                 transaction.state.log.num.partitions=1\n\
                 transaction.state.log.replication.factor={N}\n\
                 transaction.state.log.min.isr={majority}\n\
                 share.coordinator.state.topic.num.partitions=1\n\
                 share.coordinator.state.topic.replication.factor={N}\n\
                 share.coordinator.state.topic.min.isr={majority}\n"
            );
            if has_logins {
                properties += "listener.security.protocol.map=\
                     CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT\n";
            }
            properties.extend(settings.iter().map(|(name, value)| format!("{name}={value}\n")));
            let (tools, directory) =
                (KafkaTools::find(test)?, TempDir::new().expect("a directory"));
            fs::write(directory.path().join("server.properties"), properties).expect("writable");
            let mut format = tools.java("kafka.tools.StorageTool");
            format.args(["format", "-t", "AAAAAAAAQAAAAAAAAAAAAQ", "-c", "server.properties"]);
            finish(format.current_dir(directory.path()), b"").expect_success();
            nodes.push(Self { tools, directory, address, login, _ports: ports, process: None });
        }
        // No node listens before a majority runs.
        nodes.iter_mut().for_each(Self::spawn);
        nodes.iter_mut().for_each(Self::wait_until_listening);
        nodes.try_into().ok()
    }

    pub fn bootstrap(&self) -> String {
        self.address.to_string()
    }

    /// The address of the listener with logins.
    pub fn login_bootstrap(&self) -> String {
        self.login.expect("a setting is for that listener").to_string()
    }

    /// Ends the process without any warning, as a crash does.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().expect("the process is ours");
            process.wait().expect("the process is ours");
        }
    }

    /// Starts it on its old data and ports, and waits until it takes connections.
    pub fn restart(&mut self) {
        self.spawn();
        self.wait_until_listening();
    }

    fn spawn(&mut self) {
        assert!(self.process.is_none(), "Apache Kafka runs already");
        let mut command = self.tools.java("kafka.Kafka");
        command.arg("server.properties").current_dir(self.directory.path());
        command.stdout(Stdio::null()).stderr(File::create(self.log()).expect("writable"));
        // By default, each node may take a quarter of the machine's memory.
        command.env("JDK_JAVA_OPTIONS", "-Xmx512m -XX:+UseSerialGC");
        self.process = Some(command.spawn().expect("java is installed"));
    }

    fn wait_until_listening(&mut self) {
        let (log, begun) = (self.log(), Instant::now());
        let process = self.process.as_mut().expect("it was spawned");
        while TcpStream::connect(self.address).is_err() {
            let said = || fs::read_to_string(&log).unwrap_or_default();
            assert!(matches!(process.try_wait(), Ok(None)), "Apache Kafka ended:\n{}", said());
            assert_in_time!(
                begun.elapsed() < START_TIME_MAX,
                "Apache Kafka does not listen:\n{}",
                said()
            );
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn log(&self) -> PathBuf {
        self.directory.path().join("kafka.log")
    }
}

impl Drop for ApacheKafka {
    fn drop(&mut self) {
        self.kill();
    }
}
