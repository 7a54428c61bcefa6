//! Apache Kafka on loopback, as the oracle for clients.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::assert_in_time;
use crate::kafka_tools::KafkaTools;
use crate::ports::reserve_port;
use crate::process::finish;

const LOGIN_SETTINGS: &str = "listener.name.sasl_plaintext.";

/// Version 0 of the request, with its length.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 0, 0, 0];

/// A JVM starts slowly beside others that are under load.
const START_TIME_MAX: Duration = Duration::from_secs(180);

/// A node that is broker and controller. Dropping it kills it, and its ZooKeeper if it has one.
#[derive(Debug)]
pub struct ApacheKafka {
    // The processes come first, so that they end before their directory is removed.
    process: Option<Jvm>,
    zookeeper: Option<Jvm>,
    tools: KafkaTools,
    directory: TempDir,
    address: SocketAddr,
    login: Option<SocketAddr>,
    _ports: [TcpSocket; 3],
}

/// The old releases run with ZooKeeper, and need `scripts/dev/install-kafka --old`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KafkaRelease {
    V2_8,
    V3_9,
    Newest,
}

/// A server's process. Dropping it kills it.
#[derive(Debug)]
struct Jvm {
    process: Child,
    log: PathBuf,
}

impl ApacheKafka {
    /// Starts a node with more lines of `server.properties`, or records a skip of the test.
    pub fn start(test: &str, settings: &[(&str, &str)]) -> Option<Self> {
        Self::start_release(test, KafkaRelease::Newest, settings)
    }

    /// As [`Self::start`], for any release.
    pub fn start_release(
        test: &str,
        release: KafkaRelease,
        settings: &[(&str, &str)],
    ) -> Option<Self> {
        Self::start_nodes(test, release, settings).map(|[node]| node)
    }

    /// Starts `N` nodes with the ids 1 to `N`. The internal topics have a replica on each.
    ///
    /// If a setting is for the listener `SASL_PLAINTEXT`, each node also gets that listener.
    pub fn start_cluster<const N: usize>(
        test: &str,
        settings: &[(&str, &str)],
    ) -> Option<[Self; N]> {
        Self::start_nodes(test, KafkaRelease::Newest, settings)
    }

    fn start_nodes<const N: usize>(
        test: &str,
        release: KafkaRelease,
        settings: &[(&str, &str)],
    ) -> Option<[Self; N]> {
        let has_zookeeper = release != KafkaRelease::Newest;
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
            let mut properties = if has_zookeeper {
                format!(
                    "broker.id={id}\n\
                     zookeeper.connect={controller}\n\
                     zookeeper.connection.timeout.ms=120000\n\
                     listeners=PLAINTEXT://{address}{more}\n"
                )
            } else {
                format!(
                    "process.roles=broker,controller\n\
                     node.id={id}\n\
                     controller.quorum.voters={voters}\n\
                     controller.listener.names=CONTROLLER\n\
                     listeners=PLAINTEXT://{address},CONTROLLER://{controller}{more}\n"
                )
            };
            properties += &format!(
                "log.dirs=data\n\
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
            let tools = KafkaTools::find_in(release.folder(), test)?;
            let directory = TempDir::new().expect("a directory");
            fs::write(directory.path().join("server.properties"), properties).expect("writable");
            let zookeeper =
                has_zookeeper.then(|| Jvm::zookeeper(&tools, directory.path(), controller));
            if !has_zookeeper {
                let mut format = tools.java("kafka.tools.StorageTool");
                format.args(["format", "-t", "AAAAAAAAQAAAAAAAAAAAAQ", "-c", "server.properties"]);
                finish(format.current_dir(directory.path()), b"").expect_success();
            }
            nodes.push(Self {
                tools,
                directory,
                address,
                login,
                _ports: ports,
                process: None,
                zookeeper,
            });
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

    /// `None` while it is killed.
    pub fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(|it| it.process.id())
    }

    /// Ends the process without any warning, as a crash does.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Starts it on its old data and ports, and waits until it takes connections.
    ///
    /// An old release cannot start until ZooKeeper has ended the killed node's session, which takes `zookeeper.session.timeout.ms`.
    pub fn restart(&mut self) {
        self.spawn();
        self.wait_until_listening();
    }

    fn spawn(&mut self) {
        assert!(self.process.is_none(), "Apache Kafka runs already");
        self.process = Some(Jvm::spawn(
            &self.tools,
            self.directory.path(),
            "kafka.Kafka",
            "server.properties",
        ));
    }

    fn wait_until_listening(&mut self) {
        self.process.as_mut().expect("it was spawned").wait_until_listening(self.address);
        // Kafka 2.8 opens its port long before it answers.
        if self.zookeeper.is_some() {
            let answer = TcpStream::connect(self.address).and_then(|mut stream| {
                stream.set_read_timeout(Some(START_TIME_MAX))?;
                stream.write_all(&API_VERSIONS)?;
                stream.read_exact(&mut [0])
            });
            assert_in_time!(answer.is_ok(), "Apache Kafka does not answer: {answer:?}");
        }
    }
}

impl KafkaRelease {
    /// The value of `authorizer.class.name` that enforces ACLs.
    pub fn authorizer(self) -> &'static str {
        match self {
            Self::V2_8 | Self::V3_9 => "kafka.security.authorizer.AclAuthorizer",
            Self::Newest => "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        }
    }

    fn folder(self) -> &'static str {
        match self {
            Self::V2_8 => "2.8",
            Self::V3_9 => "3.9",
            Self::Newest => "libs",
        }
    }
}

impl Jvm {
    fn spawn(tools: &KafkaTools, directory: &Path, class: &str, settings_file: &str) -> Self {
        let (mut command, log) = (tools.java(class), directory.join(format!("{class}.log")));
        command.arg(directory.join(settings_file)).current_dir(directory);
        command.stdout(Stdio::null()).stderr(File::create(&log).expect("writable"));
        // By default, each node may take a quarter of the machine's memory.
        command.env("JDK_JAVA_OPTIONS", "-Xmx512m -XX:+UseSerialGC");
        Self { process: command.spawn().expect("java is installed"), log }
    }

    fn zookeeper(tools: &KafkaTools, directory: &Path, address: SocketAddr) -> Self {
        let (host, port) = (address.ip(), address.port());
        // The admin server would listen on port 8080 of every interface.
        let settings = format!(
            "dataDir=./zookeeper\n\
             clientPortAddress={host}\n\
             clientPort={port}\n\
             admin.enableServer=false\n\
             forceSync=no\n"
        );
        fs::write(directory.join("zoo.cfg"), settings).expect("writable");
        let class = "org.apache.zookeeper.server.ZooKeeperServerMain";
        let mut zookeeper = Self::spawn(tools, directory, class, "zoo.cfg");
        zookeeper.wait_until_listening(address);
        zookeeper
    }

    fn wait_until_listening(&mut self, address: SocketAddr) {
        let begun = Instant::now();
        while TcpStream::connect(address).is_err() {
            let said = || fs::read_to_string(&self.log).unwrap_or_default();
            assert!(matches!(self.process.try_wait(), Ok(None)), "Apache Kafka ended:\n{}", said());
            assert_in_time!(
                begun.elapsed() < START_TIME_MAX,
                "Apache Kafka does not listen:\n{}",
                said()
            );
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Jvm {
    fn drop(&mut self) {
        self.process.kill().expect("the process is ours");
        self.process.wait().expect("the process is ours");
    }
}
