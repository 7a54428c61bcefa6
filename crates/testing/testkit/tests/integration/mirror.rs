//! `thalweg mirror`. The source is a Thalweg, except in the tests of `make soak`. `coming_from_kafka` follows the guide.

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail as tests do")]

mod faults;
mod halts;
mod kafka_source;
mod load;
mod old_kafka;
mod operator;
mod owners;
mod promotion;
mod redpanda;
mod scale;
mod speed;
mod standby;
mod tiered;
mod way_back;
mod wrong_sources;

use std::fs;
use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use thalweg_testkit::documents::{blocks, read};
use thalweg_testkit::{Operator, Server, Watched, finish, wait_until};

/// The cluster that gets the mirror topics. Its commands run in the folder of `mirror.toml`.
struct Target {
    server: Server,
    folder: TempDir,
}

impl Target {
    /// Its file selects all topics of `source`.
    fn start(test: &str, source: &Server, settings: &[(&str, &str)]) -> Option<Self> {
        let (server, folder) = (Server::start_with(test, settings)?, TempDir::new().unwrap());
        let target = Self { server, folder };
        target.write("mirror.toml", file_for(source.kafka()));
        Some(target)
    }

    /// Starts a source too.
    fn with_source(test: &str) -> Option<(Server, Self)> {
        let settings = [("broker.offsets_topic_partitions", "1")];
        let source = Server::start_with(test, &settings)?;
        Self::start(test, &source, &settings).map(|here| (source, here))
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.folder.path().join(name), content).unwrap();
    }

    fn copier(&self) -> Watched {
        Watched::start(&mut self.command_of("mirror run mirror.toml"))
    }
}

impl Operator for Target {
    fn command_of(&self, line: &str) -> Command {
        let mut command = self.server.command_of(line);
        command.current_dir(self.folder.path());
        command
    }
}

/// A file that ends within `[source]`.
fn file_for(source: impl std::fmt::Display) -> String {
    format!("topics = [\"*\"]\n[source]\nbootstrap = \"{source}\"\n")
}

/// The content that a page gives for the file `name`.
pub(crate) fn file_of(page: &str, name: &str) -> String {
    let mut blocks = blocks(&read(page)).into_iter();
    blocks.find(|block| block.file.as_deref() == Some(name)).expect("the page has it").text
}

fn lines(numbers: Range<i64>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

fn produce(cluster: &impl Operator, topic: &str, numbers: Range<i64>) {
    let mut command = cluster.command_of(&format!("produce {topic} --create-topic"));
    finish(&mut command, lines(numbers).as_bytes()).expect_success();
}

/// The arguments of `consume` that print all that a record has.
pub(crate) const WHOLE: &str = r"--format %p:%o:%T:%k:%h:%s\n";

/// Compares the records and their offsets in both isolation levels.
#[track_caller]
fn assert_same(one: &impl Operator, other: &impl Operator, topic: &str) {
    for isolation in ["read-committed", "read-uncommitted"] {
        let line = format!("consume {topic} --isolation {isolation} {WHOLE}");
        let records = one.ok(&line);
        assert!(!records.is_empty(), "{topic} is empty");
        assert_eq!(records, other.ok(&line), "{line}");
    }
}

/// What `mirror status` says of a topic, or null.
pub(crate) fn status(cluster: &impl Operator, topic: &str) -> Value {
    let all = cluster.json("mirror status");
    let mut topics = all[0]["topics"].as_array().unwrap().iter();
    topics.find(|it| it["topic"] == topic).cloned().unwrap_or_default()
}

/// Waits until partition 0 of a mirror topic ends at `end`.
#[track_caller]
fn wait_copied(cluster: &impl Operator, topic: &str, end: i64) {
    wait_until(&format!("{topic} is copied up to {end}"), || {
        !status(cluster, topic).is_null() && cluster.end_offset(topic, 0) == end
    });
}

/// Waits for a topic's first recovery point. That takes seconds, and each look starts a process, so it looks seldom.
#[track_caller]
fn wait_round(cluster: &impl Operator, topic: &str) {
    wait_until("a round is complete", || {
        std::thread::sleep(Duration::from_millis(400));
        status(cluster, topic)["recovery_point_ms"].is_i64()
    });
}

/// Waits until `mirror status` says `text`, and returns all that it says.
#[track_caller]
fn wait_for_status(cluster: &impl Operator, text: &str) -> String {
    let mut said = String::new();
    wait_until(&format!("the status says {text:?}"), || {
        said = cluster.ok("mirror status");
        said.contains(text)
    });
    said
}

#[track_caller]
fn assert_says(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}

/// The command must fail, and say all `parts`. Its input is one line.
#[track_caller]
fn assert_refused(cluster: &impl Operator, line: &str, parts: &[&str]) {
    let finished = finish(&mut cluster.command_of(line), b"refused\n");
    let text = String::from_utf8_lossy(&finished.stdout) + finished.stderr.as_str();
    assert!(matches!(finished.status.code(), Some(1 | 2)), "{line}: {}: {text}", finished.status);
    assert_says(&text, parts);
}

#[test]
fn a_mirror_topic_is_a_table_too() {
    let Some((source, here)) = Target::with_source("mirror::table") else { return };
    let write = |lines: &str| {
        let mut command = source.command_of("produce stock --create-topic --partition 0 -K =");
        finish(&mut command, lines.as_bytes()).expect_success();
    };
    write("apple=1\npear=2\n");
    let _copier = here.copier();
    wait_copied(&here, "stock", 2);
    assert_eq!(here.ok("consume stock --latest --with-key apple"), "1\n");
    write("apple=3\n");
    wait_copied(&here, "stock", 3);
    assert_eq!(here.ok("consume stock --latest --with-key apple"), "3\n");
    assert_eq!(here.ok("consume stock --latest"), "2\n3\n");
}
