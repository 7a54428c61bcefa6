//! One node of Apache Kafka on loopback, as the oracle for clients.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Stdio};

use tempfile::TempDir;

use crate::kafka_tools::KafkaTools;
use crate::process::finish;
use crate::wait::wait_until;

/// A node that is broker and controller. Dropping it kills it.
#[derive(Debug)]
pub struct ApacheKafka {
    tools: KafkaTools,
    directory: TempDir,
    address: SocketAddr,
    process: Option<Child>,
}

impl ApacheKafka {
    /// Starts a node with more lines of `server.properties`, or records a skip of the test.
    pub fn start(test: &str, settings: &[(&str, &str)]) -> Option<Self> {
        let tools = KafkaTools::find(test)?;
        let directory = TempDir::new().expect("a temporary directory");
        let sockets =
            [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port"));
        let [address, controller] = sockets.map(|socket| socket.local_addr().expect("bound"));
        let mut properties = format!(
            "process.roles=broker,controller\n\
             node.id=1\n\
             controller.quorum.voters=1@{controller}\n\
             controller.listener.names=CONTROLLER\n\
             listeners=PLAINTEXT://{address},CONTROLLER://{controller}\n\
             log.dirs=data\n\
             group.initial.rebalance.delay.ms=0\n\
             offsets.topic.num.partitions=1\n\
             offsets.topic.replication.factor=1\n\
             transaction.state.log.num.partitions=1\n\
             transaction.state.log.replication.factor=1\n\
             transaction.state.log.min.isr=1\n\
             share.coordinator.state.topic.num.partitions=1\n\
             share.coordinator.state.topic.replication.factor=1\n\
             share.coordinator.state.topic.min.isr=1\n"
        );
        properties.extend(settings.iter().map(|(name, value)| format!("{name}={value}\n")));
        fs::write(directory.path().join("server.properties"), properties).expect("writable");
        let mut format = tools.java("kafka.tools.StorageTool");
        format.args(["format", "-t", "AAAAAAAAQAAAAAAAAAAAAQ", "-c", "server.properties"]);
        finish(format.current_dir(directory.path()), b"").expect_success();
        let mut kafka = Self { tools, directory, address, process: None };
        kafka.restart();
        Some(kafka)
    }

    pub fn bootstrap(&self) -> String {
        self.address.to_string()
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
        assert!(self.process.is_none(), "Apache Kafka runs already");
        let log = self.directory.path().join("kafka.log");
        let mut command = self.tools.java("kafka.Kafka");
        command.arg("server.properties").current_dir(self.directory.path());
        command.stdout(Stdio::null()).stderr(File::create(&log).expect("writable"));
        let process = self.process.insert(command.spawn().expect("java is installed"));
        wait_until("Apache Kafka listens", || {
            let has_ended = !matches!(process.try_wait(), Ok(None));
            assert!(
                !has_ended,
                "Apache Kafka ended:\n{}",
                fs::read_to_string(&log).unwrap_or_default()
            );
            TcpStream::connect(self.address).is_ok()
        });
    }
}

impl Drop for ApacheKafka {
    fn drop(&mut self) {
        self.kill();
    }
}
