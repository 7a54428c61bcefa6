//! Apache Kafka's own tools, from the jars that `scripts/dev/install-kafka` fetches.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::skip::skip;

/// The tools are installed.
#[derive(Debug)]
pub struct KafkaTools {
    jars: PathBuf,
}

impl KafkaTools {
    /// The tools, or a recorded skip of the test.
    pub fn find(test: &str) -> Option<Self> {
        Self::find_in("libs", test)
    }

    /// The command of `connect-mirror-maker.sh`, or a recorded skip of the test.
    pub fn mirror_maker(test: &str) -> Option<Command> {
        let jars = Self::find_in("mirror-maker", test)?;
        Some(jars.java("org.apache.kafka.connect.mirror.MirrorMaker"))
    }

    /// The command of `connect-distributed.sh`, with MirrorMaker's connectors, or a recorded skip of the test.
    pub fn connect_worker(test: &str) -> Option<Command> {
        let jars = Self::find_in("mirror-maker", test)?;
        Some(jars.java("org.apache.kafka.connect.cli.ConnectDistributed"))
    }

    pub(crate) fn find_in(folder: &str, test: &str) -> Option<Self> {
        let jars = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../target/kafka").join(folder);
        if jars.join(".installed").exists() {
            return Some(Self { jars });
        }
        skip(test, "no Apache Kafka: run scripts/dev/install-kafka --old");
        None
    }

    /// Runs a class of `org.apache.kafka.tools`.
    pub fn command(&self, class: &str) -> Command {
        self.java(&format!("org.apache.kafka.tools.{class}"))
    }

    /// Runs any class of the jars.
    pub(crate) fn java(&self, class: &str) -> Command {
        let mut command = Command::new("java");
        command.args(["-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]);
        // Java otherwise warns of Kafka's own libraries on standard error, which tests read.
        command
            .args(["--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow"]);
        command.arg("-cp").arg(self.jars.join("*")).arg(class);
        command
    }
}
