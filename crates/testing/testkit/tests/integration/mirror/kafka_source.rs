//! An Apache Kafka and a Thalweg with a copier between them, and Java's client on each side as the judge.

pub(super) mod inspector;
pub(super) mod ledger;
pub(super) mod writers;

use std::fs;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use thalweg_testkit::{ApacheKafka, Client, Cluster, Library, Operator, Shape, Watched, finish};

use inspector::{Inspector, Isolation, assert_same};

/// It covers a failover on each side, one after the other, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(150);

/// Two scenes at once would starve each other, and one of the tests measures a time.
static STAGE: Mutex<()> = Mutex::new(());

/// Kafka has `N` nodes, and Thalweg three brokers. The mirror selects all topics and groups.
pub(super) struct Scene<const N: usize> {
    copier: Option<Watched>,
    pub(super) there: Inspector,
    pub(super) here: Inspector,
    pub(super) kafka: [ApacheKafka; N],
    pub(super) thalweg: Cluster,
    pub(super) java: Client,
    pub(super) directory: TempDir,
    begun: Instant,
    _stage: MutexGuard<'static, ()>,
}

impl<const N: usize> Scene<N> {
    /// The copier does not run yet.
    pub(super) fn start(test: &str, kafka_settings: &[(&str, &str)]) -> Option<Self> {
        let (_stage, begun) = (STAGE.lock(), Instant::now());
        let java = Client::find(Library::Java, test)?;
        let settings = [
            ("auto.create.topics.enable", "false"),
            ("log.cleaner.backoff.ms", "500"),
            ("log.cleaner.dedupe.buffer.size", "4194304"),
        ];
        let kafka = ApacheKafka::start_cluster(test, &[&settings, kafka_settings].concat())?;
        let shape = Shape::new(1, 3, 1)
            .returning_leaders()
            .coordinators(1)
            .direct()
            .with("broker.default_replication_factor", "3")
            .with("broker.offsets_topic_partitions", "1")
            .with("coordinator.groups.initial_rebalance_delay_ms", "0");
        let thalweg = Cluster::start(test, &shape)?;
        let (directory, source) = (TempDir::new().unwrap(), bootstrap(&kafka));
        let file = format!("topics = [\"*\"]\n[source]\nbootstrap = \"{source}\"\n");
        fs::write(directory.path().join("mirror.toml"), file).unwrap();
        let there = Inspector::start(java, &source);
        let here = Inspector::start(java, &thalweg.bootstrap());
        Some(Self { copier: None, there, here, kafka, thalweg, java, directory, begun, _stage })
    }

    pub(super) fn source(&self) -> String {
        bootstrap(&self.kafka)
    }

    /// Says how far the test has come.
    pub(super) fn note(&self, what: &str) {
        eprintln!("{:>4} s: {what}", self.begun.elapsed().as_secs());
    }

    pub(super) fn start_copier(&mut self) {
        let path = self.directory.path().join("copier.log");
        let mut command = self.thalweg.command_of("mirror run mirror.toml");
        self.copier =
            Some(Watched::start_logged("the copier", command.current_dir(&self.directory), &path));
    }

    pub(super) fn kill_copier(&mut self) {
        drop(self.copier.take().expect("it was started"));
    }

    pub(super) fn signal_copier(&self, signal: Signal) {
        let copier = self.copier.as_ref().expect("it was started");
        copier.signal(signal);
    }

    /// Of both clusters and the copier.
    pub(super) fn process_ids(&self) -> Vec<u32> {
        let nodes = self.thalweg.parties().into_iter().map(|it| self.thalweg.process_id(it));
        let kafka = self.kafka.iter().filter_map(ApacheKafka::process_id);
        nodes.chain(kafka).chain(self.copier.as_ref().map(|it| it.child.id())).collect()
    }

    /// Runs a command of `thalweg mirror` that takes the file. It must succeed.
    pub(super) fn mirror(&self, verb: &str, arguments: &str) {
        self.try_mirror(verb, arguments).unwrap();
    }

    /// The error is all that the command says.
    pub(super) fn try_mirror(&self, verb: &str, arguments: &str) -> Result<(), String> {
        let mut command =
            self.thalweg.command_of(&format!("mirror {verb} mirror.toml {arguments}"));
        let done = finish(command.current_dir(&self.directory), b"");
        let said = format!("{}{}", String::from_utf8_lossy(&done.stdout), done.stderr);
        self.note(&format!("mirror {verb} {arguments}\n{}", said.trim_end()));
        if done.status.success() { Ok(()) } else { Err(said) }
    }

    /// The topics of `thalweg mirror status`.
    pub(super) fn status(&self) -> Vec<Value> {
        self.thalweg.json("mirror status")[0]["topics"].as_array().unwrap().clone()
    }

    /// Each halt's topic, cause and partitions.
    pub(super) fn halts(&self) -> Vec<String> {
        let mut halts = Vec::new();
        for topic in self.status() {
            for halt in topic["halts"].as_array().unwrap() {
                let [name, cause] =
                    [&topic["topic"], &halt["cause"]].map(|it| it.as_str().unwrap());
                halts.push(format!("{name} {cause} {}", halt["partitions"]));
            }
        }
        halts
    }

    /// `what` completes "timed out waiting until".
    #[track_caller]
    pub(super) fn wait(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) {
        let begun = Instant::now();
        while !holds(self) {
            assert!(begun.elapsed() < PATIENCE, "timed out waiting until {what}");
            thread::sleep(Duration::from_millis(250));
        }
        self.note(what);
    }

    /// Waits until so many topics are mirrored, and each has a recovery point later than this call.
    #[track_caller]
    pub(super) fn wait_round(&mut self, topic_count: usize) {
        let now = now_ms();
        self.wait("a new round is complete", |scene| {
            let topics = scene.status();
            topics.len() == topic_count
                && topics.iter().all(|it| it["recovery_point_ms"].as_i64() > Some(now))
        });
    }

    /// Waits until a partition has the same start and end on both sides.
    #[track_caller]
    pub(super) fn wait_level(&mut self, topic: &str, partition: i32) {
        self.wait(&format!("{topic}-{partition} has the same bounds on both sides"), |scene| {
            let here = scene.here.bounds(topic, partition);
            here.is_some() && here == scene.there.bounds(topic, partition)
        });
    }

    /// Java's consumer must read the same on both sides. Returns that.
    #[track_caller]
    pub(super) fn same(&mut self, topic: &str, partition: i32, level: Isolation) -> inspector::Log {
        let there = self.there.read(topic, partition, level, None);
        let here = self.here.read(topic, partition, level, None);
        assert_same(&format!("{topic}-{partition} here, {level:?}"), &here, &there);
        here
    }
}

impl<const N: usize> Drop for Scene<N> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.directory.disable_cleanup(true);
            eprintln!("--- the copier's log stays in {}", self.directory.path().display());
            if let Ok(status) = self.thalweg.command_of("mirror status").output() {
                eprintln!("{}", String::from_utf8_lossy(&status.stdout));
            }
        }
    }
}

pub(super) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

fn bootstrap(kafka: &[ApacheKafka]) -> String {
    Vec::from_iter(kafka.iter().map(ApacheKafka::bootstrap)).join(",")
}
