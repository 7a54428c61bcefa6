//! The samples, the command line and a crowd of streams behind an edge. No program may end, and a planned stop may repeat nothing.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, sleep};
use std::time::Duration;

use tempfile::NamedTempFile;
use thalweg_testkit::documents::repository;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Client, Cluster, Running, Shape, sample_program, wait_until};

use super::crowd::{Crowd, PARTITIONS, QUEUE, TOPIC};
use super::{run, shape};

const TEST: &str = "retries::proof";
const GATEWAYS: [usize; 2] = [1, 2];
const DEFAULT_SESSION_MS: &str = "9000";
const PAUSE: Duration = Duration::from_secs(2);

/// A sample takes as long for a record as the next one takes to come, so a stop finds it at work.
const RECORD_PAUSE: Duration = Duration::from_millis(200);

struct Program {
    name: String,
    running: Running,
    printed: NamedTempFile,
    said: NamedTempFile,
}

struct Scene {
    crowd: Crowd,
    /// They take turns at writing the numbers from 0 on.
    producers: Vec<Program>,
    /// Each prints all numbers.
    consumers: Vec<Program>,
    others: Vec<Program>,
    written: usize,
    cluster: Cluster,
}

#[test]
fn restarts_of_the_gateways_end_no_program_and_repeat_nothing() {
    let Some(mut scene) = Scene::start(&shape(1, 1, 2), 10, &["python"]) else { return };
    scene.restart_gateways();
}

#[test]
#[ignore = "runs 500 streams and all samples for minutes; `make soak` runs it"]
fn no_pause_election_or_restart_ends_a_program() {
    let mut shape = shape(3, 3, 2).coordinators(2);
    for role in ["broker", "coordinator", "gateway"] {
        shape = shape.with(&format!("{role}.session_timeout_ms"), DEFAULT_SESSION_MS);
    }
    let Some(mut scene) = Scene::start(&shape, 500, &["python", "go", "typescript"]) else {
        return;
    };
    run(&scene.cluster, &format!("queue create java --topic {TOPIC}"), "");
    let mut java = Client::java(repository().join("docs/samples/java/QueueWorker.java"));
    java.args([&scene.cluster.gateway_bootstrap(), "java", TOPIC]);
    scene.consumers.push(Program::start(&mut java));
    scene.write_during(|_| {});
    scene.restart_gateways();

    let active = Party::Controller(scene.cluster.wait_active_controller(None));
    let mut paused = scene.cluster.parties();
    paused.retain(|party| *party == active || !matches!(party, Party::Controller(_)));
    for party in paused {
        println!("pausing {party:?}");
        scene.write_during(|cluster| {
            cluster.pause(party);
            sleep(PAUSE);
            cluster.resume(party);
        });
    }
    scene.write_during(|cluster| {
        let active = cluster.wait_active_controller(None);
        cluster.kill(Party::Controller(active));
        cluster.wait_active_controller(Some(active));
    });
    scene.restart_gateways();
}

impl Program {
    fn start(command: &mut Command) -> Self {
        let [printed, said] = [(); 2].map(|()| NamedTempFile::new().expect("a temporary file"));
        command
            .stdin(Stdio::piped())
            .stdout(printed.reopen().unwrap())
            .stderr(said.reopen().unwrap());
        let name = format!("{:?}", command.get_args().collect::<Vec<_>>());
        Self { name, running: Running::start(command), printed, said }
    }

    /// The whole lines, without keys. Fails if the program has ended.
    fn lines(&mut self) -> Vec<String> {
        let ended = self.running.0.try_wait().expect("a child");
        assert_eq!(ended, None, "{}: {}", self.name, fs::read_to_string(&self.said).unwrap());
        let printed = fs::read_to_string(&self.printed).unwrap();
        let lines = printed.split_inclusive('\n').filter_map(|it| it.strip_suffix('\n'));
        lines.filter_map(|line| line.rsplit('=').next()).map(Into::into).collect()
    }
}

/// With its address for gRPC.
fn start_edge(cluster: &Cluster) -> (Program, SocketAddr) {
    let mut command = cluster.command(&["edge", "--http-address", "127.0.0.1:0"]);
    for (listener, gateways) in [
        ("KAFKA", GATEWAYS.map(|it| cluster.gateway_kafka(it))),
        ("GRPC", GATEWAYS.map(|it| cluster.grpc(it))),
        ("HTTP", GATEWAYS.map(|it| cluster.http(Party::Gateway(it)))),
    ] {
        let gateways = gateways.map(|it| it.to_string()).join(",");
        command.env(format!("THALWEG__EDGE__{listener}__ADDRESS"), "127.0.0.1:0");
        command.env(format!("THALWEG__EDGE__{listener}__GATEWAYS"), gateways);
    }
    let mut edge = Program::start(&mut command);
    wait_until("the edge is ready", || edge.lines().iter().any(|line| line == "ready"));
    let address =
        edge.lines().iter().find_map(|it| it.strip_prefix("grpc listening on ")?.parse().ok());
    (edge, address.expect("it is announced"))
}

impl Scene {
    fn start(shape: &Shape, streams: usize, languages: &[&str]) -> Option<Self> {
        let cluster = Cluster::start(TEST, shape)?;
        let (edge, address) = start_edge(&cluster);
        run(&cluster, &format!("topic create {TOPIC} --partitions {PARTITIONS}"), "");
        for queue in [QUEUE, "cli"].iter().chain(languages) {
            run(&cluster, &format!("queue create {queue} --topic {TOPIC}"), "");
        }
        let cli = |arguments: &[&str]| {
            Program::start(cluster.command(arguments).env("THALWEG_BOOTSTRAP", address.to_string()))
        };
        let mut producers = vec![cli(&["produce", TOPIC, "--key-separator", "="])];
        let mut consumers = vec![
            cli(&["consume", TOPIC, "--follow", "--where", "true"]),
            cli(&["consume", TOPIC, "--group", "cli-group"]),
            cli(&["consume", TOPIC, "--queue", "cli"]),
        ];
        let mut others = vec![edge];
        for &language in languages {
            let sample = |name, arguments: &[&str]| {
                let mut command = sample_program(language, name, TEST)?;
                command.env("WORK_SECONDS", RECORD_PAUSE.as_secs_f64().to_string());
                Some(Program::start(command.arg(address.to_string()).args(arguments)))
            };
            let [group, sink] = ["group", "sink"].map(|it| format!("{language}-{it}"));
            run(&cluster, &format!("topic create {sink} --partitions 1"), "");
            producers.push(sample("produce", &[TOPIC])?);
            others.push(sample("exactly-once", &[&sink, TOPIC, &sink])?);
            consumers.extend([
                sample("worker", &[&group, TOPIC])?,
                sample("queue-worker", &[language, TOPIC])?,
                cli(&["consume", &sink, "--follow", "--isolation", "read-committed"]),
            ]);
        }
        let crowd = Crowd::start(address, streams);
        let mut scene = Self { crowd, producers, consumers, others, written: 0, cluster };
        scene.write_during(|_| {});
        Some(scene)
    }

    fn restart_gateways(&mut self) {
        let first = self.written;
        for gateway in GATEWAYS.map(Party::Gateway) {
            println!("restarting {gateway:?}");
            self.write_during(|cluster| {
                assert!(cluster.terminate(gateway).success());
                cluster.restart(gateway);
            });
        }
        for (name, mut numbers) in self.numbers() {
            numbers.retain(|number| *number >= first);
            numbers.sort_unstable();
            assert_eq!(numbers, Vec::from_iter(first..self.written), "{name}");
        }
    }

    /// Writes records before, during and after a fault, and waits until everybody has them all.
    fn write_during(&mut self, fault: impl FnOnce(&mut Cluster)) {
        let Self { producers, written, cluster, .. } = self;
        thread::scope(|scope| {
            let (_writing, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                while ended.recv_timeout(RECORD_PAUSE) == Err(RecvTimeoutError::Timeout) {
                    let input = producers[*written % producers.len()].running.0.stdin.as_ref();
                    // A producer that has ended is reported below, with its last words.
                    writeln!(input.expect("a pipe"), "{written}={written}").ok();
                    *written += 1;
                }
            });
            sleep(3 * RECORD_PAUSE);
            fault(cluster);
            sleep(2 * RECORD_PAUSE);
        });
        while let Some(name) = self.behind() {
            wait_until(&format!("{name} has all records"), || {
                self.behind().as_ref() != Some(&name)
            });
        }
    }

    /// The first consumer that lacks a record.
    fn behind(&mut self) -> Option<String> {
        sleep(RECORD_PAUSE / 2);
        let mut all = self.numbers().into_iter();
        all.find(|(_, got)| BTreeSet::from_iter(got).len() < self.written).map(|(name, _)| name)
    }

    /// What each consumer has got. Fails if any program has ended.
    fn numbers(&mut self) -> Vec<(String, Vec<usize>)> {
        self.producers.iter_mut().chain(&mut self.others).for_each(|it| drop(it.lines()));
        let printed = self.consumers.iter_mut().map(|it| (it.name.clone(), it.lines()));
        let parsed = |lines: Vec<String>| lines.iter().map(|it| it.parse().expect(it)).collect();
        printed.chain(self.crowd.values()).map(|(name, lines)| (name, parsed(lines))).collect()
    }
}
