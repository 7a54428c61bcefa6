//! The programs of `clients/pace`, and the check of what they print.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use thalweg_testkit::documents::repository;
use thalweg_testkit::{Client, clients_directory, finish_within, skip};

use super::TEST;

/// The programs wait for ever for a lost record.
const PATIENCE: Duration = Duration::from_secs(400);

#[derive(Debug, Clone, Copy)]
pub(super) enum Program {
    Go,
    Java,
    Python,
    Node,
}

impl Program {
    pub(super) const ALL: [Self; 4] = [Self::Go, Self::Java, Self::Python, Self::Node];

    /// Records a skip if it is not.
    pub(super) fn is_installed(self) -> bool {
        let (file, flag) = match self {
            Self::Go => ("pace/go/.installed", ""),
            Self::Java => ("pace/java/.installed", " --old"),
            Self::Python => ("python-grpc/.generated", ""),
            Self::Node => ("pace/node/.installed", " --old"),
        };
        let is_there = clients_directory().join(file).exists();
        if !is_there {
            skip(
                TEST,
                &format!("no program in {self:?}: run scripts/dev/install-test-clients{flag}"),
            );
        }
        is_there
    }

    fn command(self) -> Command {
        let built = clients_directory();
        let mut command = match self {
            Self::Go => Command::new(built.join("pace/go/pace")),
            Self::Java => Command::new("java"),
            Self::Python => Client::python(),
            Self::Node => Command::new("node"),
        };
        match self {
            Self::Go => &mut command,
            Self::Java => {
                let classes = format!("{0}/pace/java:{0}/grpc-java/*", built.display());
                // The optimising compiler would cost more time than it saves in so short a life.
                command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]);
                command.args(["-cp", &classes, "Pace"])
            }
            Self::Python => command
                .arg(repository().join("crates/testing/testkit/clients/pace/pace.py"))
                .env("PYTHONPATH", built.join("python-grpc")),
            Self::Node => command
                .arg(built.join("pace/node/pace.js"))
                .env("PROTO", repository().join("proto")),
        };
        command
    }

    /// Runs a verb, which must succeed and print exactly the lines `expected(0)` to `expected(count - 1)`.
    fn expect(
        self,
        address: SocketAddr,
        words: &str,
        count: usize,
        expected: impl Fn(usize) -> String,
    ) {
        let mut command = self.command();
        command.arg(address.to_string()).args(words.split(' '));
        let finished = finish_within(&mut command, b"", PATIENCE);
        let output = String::from_utf8_lossy(&finished.stdout);
        let printed = output.lines().count();
        assert!(finished.status.success(), "after {printed} records: {}", finished.stderr);
        for (number, line) in output.lines().enumerate() {
            assert_eq!(line, expected(number), "{words}");
        }
        assert_eq!(printed, count, "{words}");
    }

    /// Writes to an empty topic. Each request must be answered in its turn, with the next offset.
    pub(super) fn write(self, address: SocketAddr, topic: &str, count: usize) {
        let words = format!("write {topic} {count}");
        self.expect(address, &words, count, |number| format!("{number} {number}"));
    }

    /// Reads a topic, as a member of `group` if there is one. Each record must come once, in order.
    pub(super) fn read(self, address: SocketAddr, log: Log, group: Option<&str>, pauses_ms: &str) {
        let Log { topic, count, record_bytes } = log;
        let words = match group {
            Some(group) => format!("subscribe {topic} {count} {group} {pauses_ms}"),
            None => format!("fetch {topic} {count} {pauses_ms}"),
        };
        self.expect(address, &words, count, |at| format!("{at} {at:020} {record_bytes}"));
    }
}

/// A topic with one partition, whose records begin with their offset in 20 digits.
#[derive(Debug, Clone, Copy)]
pub(super) struct Log<'a> {
    pub(super) topic: &'a str,
    pub(super) count: usize,
    pub(super) record_bytes: usize,
}
