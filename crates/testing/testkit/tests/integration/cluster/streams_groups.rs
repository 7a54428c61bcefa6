//! Kafka Streams' own smoke test, as a streams group with `exactly_once_v2`, while coordinators, brokers and its processes are killed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator, Running, Shape, finish_repeatable, skip};

use super::edge::Edge;

const GROUP: &str = "SmokeTest";
/// The driver writes for this long, and the faults are spread over that time.
const WRITING: Duration = Duration::from_secs(120);
/// The driver gives up by itself, but only after 16 minutes.
const PATIENCE: Duration = Duration::from_secs(900);

/// The compiled `Smoke.java`, with a folder for its state and its logs.
struct Smoke {
    jars: PathBuf,
    folder: TempDir,
}

/// Killed when dropped.
struct Java {
    process: Running,
    log: PathBuf,
}

#[test]
#[ignore = "it takes minutes; `make soak` runs it"]
fn the_smoke_test_passes_at_the_brokers() {
    let test = "the smoke test at the brokers";
    let Some((smoke, mut cluster)) = prepare(test) else { return };
    let servers = cluster.bootstrap();
    smoke.run(&mut cluster, &servers);
}

#[test]
#[ignore = "it takes minutes; `make soak` runs it"]
fn the_smoke_test_passes_through_the_edge() {
    let test = "the smoke test through the edge";
    let Some((smoke, mut cluster)) = prepare(test) else { return };
    let gateway = Party::Gateway(1);
    let edge = Edge::start(
        &cluster,
        &[[cluster.gateway_kafka(1), cluster.grpc(1), cluster.http(gateway)]],
    );
    cluster.kill(gateway);
    cluster.set(gateway, "gateway.kafka.advertised_port", &edge.kafka.port().to_string());
    cluster.restart(gateway);
    smoke.run(&mut cluster, &edge.kafka.to_string());
}

fn prepare(test: &str) -> Option<(Smoke, Cluster)> {
    let testkit = Path::new(env!("CARGO_MANIFEST_DIR"));
    let jars = testkit.join("../../../target/kafka/suite");
    if !jars.is_dir() {
        skip(test, "Kafka's tests are missing: run scripts/dev/install-kafka --suite");
        return None;
    }
    let smoke =
        Smoke { jars: jars.join("*"), folder: tempfile::tempdir().expect("a temporary directory") };
    let mut javac = Command::new("javac");
    javac.args(["-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp"]).arg(&smoke.jars);
    javac.arg("-d").arg(smoke.folder.path()).arg(testkit.join("clients/kafka-suite/Smoke.java"));
    finish_repeatable(&mut javac, b"").expect_success();
    let shape = Shape::new(1, 3, 1)
        .short_sessions()
        .direct()
        .coordinators(2)
        .with("broker.default_replication_factor", "3")
        .with("broker.offsets_topic_partitions", "2")
        .with("broker.transactions_topic_partitions", "2");
    Some((smoke, Cluster::start(test, &shape)?))
}

impl Smoke {
    fn run(&self, cluster: &mut Cluster, servers: &str) {
        let topics = finish_repeatable(&mut self.command(&["topics"]), b"").expect_success();
        for topic in topics.split_whitespace() {
            cluster.ok(&format!("topic create {topic} --partitions 3"));
        }
        let times = "streams.session.timeout.ms=15000 streams.heartbeat.interval.ms=1000";
        cluster.ok(&format!("config set group {GROUP} {times} streams.num.standby.replicas=1"));
        let start = |name: usize| self.start(&name.to_string(), &["process", servers]);
        let mut processes = Vec::from_iter((0..3).map(start));
        watch(&mut processes, "the group is stable with six threads", || {
            let described =
                finish_repeatable(&mut cluster.command_of(&format!("group describe {GROUP}")), b"");
            String::from_utf8_lossy(&described.stdout).matches(" stable ").count() == 6
        });

        let mut driver = self.start("driver", &["drive", servers, &WRITING.as_secs().to_string()]);
        let (coordinator, broker) = (Party::Coordinator, Party::Broker);
        let victims =
            [[coordinator(1), broker(1)], [coordinator(2), broker(2)], [coordinator(1), broker(3)]];
        for (round, nodes) in victims.into_iter().enumerate() {
            sleep(WRITING / 12);
            processes[round].assert_running();
            processes[round] = start(round + 3);
            for node in nodes {
                sleep(WRITING / 24);
                cluster.kill(node);
                sleep(WRITING / 24);
                cluster.restart(node);
            }
            watch(&mut processes, "all replicas are in sync", || {
                cluster.metric(Party::Gateway(1), "thalweg_cluster_partitions_under_replicated")
                    == 0.0
            });
        }
        watch(&mut processes, "the driver has ended", || !driver.is_running());
        let verdict = driver.tail();
        assert!(verdict.trim_end().ends_with("\nSUCCESS"), "{verdict}");
        assert_eq!(cluster.json(&format!("group describe {GROUP}"))[0]["type"], "streams");
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let (folder, mut java) = (self.folder.path().display(), Command::new("java"));
        java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]);
        java.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
        java.arg(format!("-Djava.io.tmpdir={folder}"));
        java.arg("-cp")
            .arg(format!("{folder}:{}", self.jars.display()))
            .arg("Smoke")
            .args(arguments);
        java
    }

    fn start(&self, name: &str, arguments: &[&str]) -> Java {
        let log = self.folder.path().join(format!("{name}.log"));
        let (file, mut java) =
            (File::create(&log).expect("the folder exists"), self.command(arguments));
        java.stdout(file.try_clone().expect("a descriptor is free")).stderr(file);
        Java { process: Running::start(&mut java), log }
    }
}

/// Waits for a condition, during which no process of the application may fail.
fn watch(processes: &mut [Java], what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        processes.iter_mut().for_each(Java::assert_running);
        assert!(start.elapsed() < PATIENCE, "{what}? {}", processes[0].tail());
        sleep(Duration::from_secs(1));
    }
    println!("{what}, after {:.0?}", start.elapsed());
}

impl Java {
    fn is_running(&mut self) -> bool {
        matches!(self.process.0.try_wait(), Ok(None))
    }

    fn assert_running(&mut self) {
        assert!(self.is_running(), "a process has failed: {}", self.tail());
    }

    fn tail(&self) -> String {
        let log = fs::read_to_string(&self.log).expect("the log was created");
        let lines = Vec::from_iter(log.lines());
        lines[lines.len().saturating_sub(200)..].join("\n")
    }
}
