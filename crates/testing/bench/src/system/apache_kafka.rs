//! Settings and command lines of Apache Kafka.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::Site;
use super::process::voter_list;
use crate::error::Error;

/// What Apache Kafka's own start script gives its virtual machine.
const JAVA_OPTIONS: [&str; 7] = [
    "-Xmx1G",
    "-Xms1G",
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
];

/// A node that is both broker and controller.
pub(super) struct Node<'a> {
    /// Its position among the voters, from 1.
    pub(super) id: usize,
    pub(super) broker: SocketAddr,
    pub(super) controller: SocketAddr,
    /// A further listener for clients, with the certificate of [`Site::secret`].
    pub(super) tls: Option<SocketAddr>,
    pub(super) voters: &'a [SocketAddr],
    pub(super) data: PathBuf,
}

impl Node<'_> {
    /// Writes the settings and formats a new data directory. Returns the command that starts the node.
    pub(super) fn prepare(&self, jars: &Path, site: &Site) -> Result<Command, Error> {
        let properties = site.file(&format!("kafka-{}.properties", self.id));
        let mut text = self.properties();
        if self.tls.is_some() {
            let (store, read) = (site.secret("kafka.pem"), |name| fs::read(site.secret(name)));
            fs::write(&store, [read("server.key")?, read("server.pem")?].concat())?;
            text += &format!("ssl.keystore.type=PEM\nssl.keystore.location={}\n", store.display());
        }
        fs::write(&properties, text)?;
        let classes = format!("{}/*", jars.display());
        let mut command = Command::new("java");
        // A compiler thread that ended would take its CPU time with it, which then counts as serving.
        command.args(JAVA_OPTIONS).arg("-XX:-UseDynamicNumberOfCompilerThreads");
        command.args(["-cp", &classes, "kafka.Kafka"]).arg(&properties);
        let formatted = Command::new("java")
            .args(["-cp", &classes, "kafka.tools.StorageTool", "format"])
            .args(["-t", "AAAAAAAAQAAAAAAAAAAAAQ", "-c"])
            .arg(&properties)
            .stdout(Stdio::null())
            .stderr(File::create(site.file("format.log"))?)
            .status()?;
        if !formatted.success() {
            let log = site.file("format.log").display().to_string();
            return Err(Error::NotReady("Kafka's StorageTool", 0, log));
        }
        Ok(command)
    }

    /// Besides addresses and paths, one thing differs from the defaults: the files of a deleted topic are removed at once, and not a
    /// minute later, in another system's turn. A single node also needs unreplicated internal topics.
    fn properties(&self) -> String {
        let Self { id, broker, controller, .. } = self;
        let (voters, data) = (voter_list(self.voters), self.data.display());
        let tls = self.tls.map(|address| format!(",SSL://{address}")).unwrap_or_default();
        let mut text = format!(
            "process.roles=broker,controller\n\
             node.id={id}\n\
             controller.quorum.voters={voters}\n\
             listeners=PLAINTEXT://{broker}{tls},CONTROLLER://{controller}\n\
             advertised.listeners=PLAINTEXT://{broker}{tls}\n\
             controller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT\n\
             log.dirs={data}\n\
             log.segment.delete.delay.ms=100\n\
             log.initial.task.delay.ms=100\n"
        );
        if self.voters.len() == 1 {
            text.push_str(
                "offsets.topic.replication.factor=1\n\
                 transaction.state.log.replication.factor=1\n\
                 transaction.state.log.min.isr=1\n\
                 share.coordinator.state.topic.replication.factor=1\n\
                 share.coordinator.state.topic.min.isr=1\n",
            );
        }
        text
    }
}
