//! `thalweg cluster test` on real clusters: sound ones, broken ones, secured ones, and while it is killed itself.

mod faults;
mod further;
mod standalone;

use std::fs::File;
use std::process::{Command, ExitStatus};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::NamedTempFile;
use thalweg_testkit::{Operator, Watched, finish, wait_until};

const PREFIX: &str = "thalweg-test-";

/// The internal topics are small, because each of their partitions costs time.
const SMALL: [(&str, &str); 2] =
    [("broker.offsets_topic_partitions", "1"), ("broker.transactions_topic_partitions", "1")];

/// For a run that must fail. It is still long enough for the steps that must pass.
const IMPATIENT: &str = "--timeout 8s";

/// The checks that follow that of the load.
const FURTHER: [&str; 3] = ["request ids", "group under load", "added partition"];

/// A run that has ended.
struct Ended {
    status: ExitStatus,
    stdout: String,
    stderr: String,
}

/// A run in the background.
struct Started {
    process: Watched,
    stdout: NamedTempFile,
}

fn command(operator: &dyn Operator, flags: &str) -> Command {
    operator.command_of(&format!("cluster test {flags}"))
}

fn run(operator: &dyn Operator, flags: &str) -> Ended {
    let finished = finish(&mut command(operator, flags), b"");
    let stdout = String::from_utf8(finished.stdout).expect("UTF-8");
    Ended { status: finished.status, stdout, stderr: finished.stderr }
}

/// The topics, deleted topics, groups and subjects that have the prefix.
fn remains(operator: &dyn Operator) -> Vec<String> {
    let lists = ["topic list", "topic list --deleted", "group list", "schema list --deleted"];
    lists.iter().flat_map(|list| listed(operator, list)).collect()
}

fn listed(operator: &dyn Operator, list: &str) -> Vec<String> {
    let table = operator.ok(list);
    let names = table.split_whitespace().filter(|word| word.starts_with(PREFIX));
    names.map(str::to_owned).collect()
}

impl Ended {
    #[track_caller]
    fn expect(self, code: i32) -> Self {
        assert_eq!(self.status.code(), Some(code), "{}{}", self.stdout, self.stderr);
        self
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|_| panic!("{}", self.stdout))
    }

    /// One check of the JSON output.
    #[track_caller]
    fn check(&self, name: &str) -> Value {
        let checks = self.json()["checks"].take();
        let found =
            checks.as_array().expect("a list").iter().find(|check| check["name"] == name).cloned();
        found.unwrap_or_else(|| panic!("no check {name}: {}", self.stdout))
    }

    /// The names of the checks that have this status.
    fn checks(&self, status: &str) -> Vec<String> {
        let checks = self.json()["checks"].take();
        let found =
            checks.as_array().expect("a list").iter().filter(|check| check["status"] == status);
        found.map(|check| check["name"].as_str().expect("a name").to_owned()).collect()
    }

    #[track_caller]
    fn expect_nothing_wrong(&self) {
        let load = self.json()["load"].take();
        let none = serde_json::json!({"lost": 0, "doubled": 0, "reordered": 0, "other": 0});
        assert_eq!(load["violations"], none, "{}", self.stdout);
        assert!(load["acknowledged"].as_u64() > Some(0), "{}", self.stdout);
    }
}

impl Started {
    fn new(operator: &dyn Operator, flags: &str) -> Self {
        let stdout = NamedTempFile::new().expect("a temporary file");
        let file = File::create(stdout.path()).expect("the file is ours");
        Self { process: Watched::start(command(operator, flags).stdout(file)), stdout }
    }

    /// Returns when the load has begun, with the name of its topic.
    fn load(operator: &dyn Operator, flags: &str) -> (Self, String) {
        let mut started = Self::new(operator, &format!("--for 1h {flags}"));
        started.await_text("thalweg: the load has begun");
        let log = started.process.log();
        let topic = log.split_whitespace().find(|word| word.ends_with("-load"));
        (started, topic.expect("it names its topic").to_owned())
    }

    /// Waits for a text on standard output or standard error.
    #[track_caller]
    fn await_text(&mut self, text: &str) {
        wait_until(&format!("the test says {text:?}"), || {
            let is_running = self.process.is_running();
            let said = self.printed() + &self.process.log();
            assert!(is_running || said.contains(text), "it has ended: {said}");
            said.contains(text)
        });
    }

    /// Waits for a further line of progress in which records are written and no partition waits.
    fn await_progress(&self) {
        let known_bytes = self.process.log().len();
        wait_until("the load goes on", || {
            let is_well =
                |line: &str| line.ends_with(" acknowledged") && !line.contains(" 0 written");
            self.process.log()[known_bytes..].lines().any(is_well)
        });
    }

    fn stop(mut self, signal: Signal) -> Ended {
        self.process.signal(signal);
        let status = self.process.wait_end();
        Ended { status, stdout: self.printed(), stderr: self.process.log() }
    }

    fn printed(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.stdout.path()).expect("the file is ours"))
            .into_owned()
    }
}
