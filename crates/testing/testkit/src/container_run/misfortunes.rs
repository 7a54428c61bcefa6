//! What goes wrong around containers: the container says in its log what is wrong and what to do, is not well meanwhile, and is well again when the
//! cause has gone, without anybody touching it.

use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::containers::{Containers, docker};
use crate::grpcurl::Grpcurl;
use crate::process::{finish, finish_within};
use crate::wait::wait_until;

/// Longest wait for a line in a log, or for a state of a container.
const PATIENCE: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(300);

const VOTERS: &str = "1@controller-1:9190,2@controller-2:9190,3@controller-3:9190";
const CONTROLLERS: &str = "controller-1:9190,controller-2:9190,controller-3:9190";

/// A file system that is full soon, and what of it stays free.
const SMALL_DISK: &str = "/var/lib/thalweg:uid=65532,gid=65532,size=400m";
const SMALL_RESERVE: &str = "THALWEG__BROKER__DISK_RESERVE_BYTES=314572800";
/// What the journal has, no deletion gives back.
const SMALL_FILES: &str = "THALWEG__BROKER__JOURNAL__FILE_BYTES=4194304";
const SMALL_JOURNAL: &str = "THALWEG__BROKER__JOURNAL__SPACE_BYTES_MAX=16777216";
const RECORD_BYTES: usize = 900 << 10;
/// More than fits.
const RECORDS_MAX: usize = 400;

/// # Panics
/// When a container is silent about what is wrong, or stays unwell.
pub fn misfortunes(containers: &Containers) {
    containers.up(&[]);
    scaled_away_by_compose(containers);
    scaled_beside_unwell_brokers(containers);
    no_route_to_controllers(containers);
    no_quorum(containers);
    id_given_twice(containers);
    another_disk(containers);
    full_disk(containers);
}

/// A broker is removed with its replicas still on it.
fn scaled_away_by_compose(containers: &Containers) {
    containers.thalweg(&["topic", "create", "left", "--replication-factor", "3"]).expect_success();
    let scale = ["up", "--detach", "--no-recreate", "--no-deps", "--scale", "broker=2", "broker"];
    containers.run_script("compose", &scale).expect_success();
    let said = containers.run_script("scale-brokers", &["2"]).expect_failure();
    assert!(said.contains("replication factor 3"), "{said}");
    let said = containers.thalweg(&["cluster", "wait", "--timeout", "1s"]).expect_failure();
    assert!(said.contains("Start 1 more broker") && !said.contains("decommission"), "{said}");
    containers.run_script("scale-brokers", &["3"]).expect_success();
    containers.thalweg(&["topic", "delete", "left"]).expect_success();
}

/// Of three brokers, one comes back with a full disk and one without a network. New brokers take over, and those two are the ones to go.
fn scaled_beside_unwell_brokers(containers: &Containers) {
    eprintln!("scaling beside a full and a dead broker");
    containers.thalweg(&["topic", "create", "helped", "--partitions", "6"]).expect_success();
    let file = NamedTempFile::new().expect("a file");
    let path = file.path().to_str().expect("it is UTF-8");
    let brokers = containers.of("broker");
    let faults = [
        "environment: [THALWEG__BROKER__DISK_RESERVE_BYTES=1000000000000000]",
        "network_mode: none",
    ];
    for (broker, fault) in brokers.iter().zip(faults) {
        docker(&["rm", "--force", broker]);
        fs::write(path, format!("services: {{ broker: {{ {fault} }} }}")).expect("it is ours");
        let up = ["--file", path, "up", "--detach", "--no-recreate", "--no-deps", "broker"];
        containers.run_script("compose", &up).expect_success();
    }
    let nodes = || containers.thalweg(&["cluster", "nodes"]).expect_success();
    wait_until("a disk is full", || nodes().contains("disk full"));

    let said = containers.run_script("scale-brokers", &["5"]).expect_failure();
    assert!(said.contains("the other brokers have all replicas now"), "{said}");
    containers.up(&[("broker", 3)]);
    let nodes = nodes();
    let are_live = nodes.lines().filter(|it| it.contains(" broker ")).map(|it| it.contains("live"));
    assert_eq!(Vec::from_iter(are_live), [true; 3], "{nodes}");
    containers.thalweg(&["topic", "delete", "helped"]).expect_success();
}

/// A container beside those of the compose file; removed when dropped.
struct Extra {
    name: String,
}

impl Extra {
    /// # Panics
    /// When Docker refuses.
    fn run(containers: &Containers, name: &str, options: &[&str], arguments: &[&str]) -> Self {
        let name = format!("{}-{name}", containers.project());
        let mut command = Command::new("docker");
        command.args(["run", "--detach", "--restart", "unless-stopped", "--name", &name]);
        command.args(options).arg(containers.image()).args(arguments);
        finish(&mut command, b"").expect_success();
        Self { name }
    }
}

impl Drop for Extra {
    fn drop(&mut self) {
        let _ = Command::new("docker").args(["rm", "--force", "--volumes", &self.name]).output();
    }
}

/// Everything a container has said on standard error.
fn log_of(container: &str) -> String {
    finish(Command::new("docker").args(["logs", container]), b"").stderr
}

/// Waits until one line of a log has all the words.
fn wait_said(container: &str, words: &[&str]) {
    let end = Instant::now() + PATIENCE;
    loop {
        let log = log_of(container);
        let line = log.lines().find(|line| words.iter().all(|word| line.contains(word)));
        if let Some(line) = line {
            eprintln!("  {line}");
            return;
        }
        assert!(Instant::now() < end, "no line with {words:?}:\n{log}");
        thread::sleep(POLL);
    }
}

/// Waits until a look at a container's health ends so. The health check itself is asked, not Docker's memory of it.
fn wait_health(container: &str, wanted: bool) {
    let end = Instant::now() + PATIENCE;
    loop {
        let mut asked = Command::new("docker");
        asked.args(["exec", container, "/usr/local/bin/thalweg", "health"]);
        let health = finish_within(&mut asked, b"", PATIENCE);
        if health.status.success() == wanted {
            return;
        }
        assert!(Instant::now() < end, "{container}, wanted {wanted}: {health:?}");
        thread::sleep(POLL);
    }
}

fn first(containers: &Containers, service: &str) -> String {
    containers.of(service).into_iter().next().unwrap_or_else(|| panic!("no {service} runs"))
}

/// A broker without a network; then it is given one.
fn no_route_to_controllers(containers: &Containers) {
    eprintln!("no route to the controllers");
    let controllers = format!("THALWEG__CLUSTER__CONTROLLERS={CONTROLLERS}");
    let options = [
        "--network",
        "none",
        "--tmpfs",
        "/var/lib/thalweg:uid=65532,gid=65532",
        "-e",
        &controllers,
    ];
    let broker = Extra::run(containers, "no-route", &options, &["gateway"]);
    wait_said(&broker.name, &["not ready", "cluster.controllers"]);
    wait_health(&broker.name, false);
    docker(&["network", "disconnect", "none", &broker.name]);
    docker(&["network", "connect", &containers.network(), &broker.name]);
    wait_health(&broker.name, true);
}

/// Two of three controllers are away; then they come back.
fn no_quorum(containers: &Containers) {
    eprintln!("no quorum");
    let (left, away) = (first(containers, "controller-1"), ["controller-2", "controller-3"]);
    let away = away.map(|service| first(containers, service));
    for container in &away {
        docker(&["stop", "--time", "10", container]);
    }
    wait_said(&left, &["not ready", "a majority of controller.voters must be up"]);
    wait_health(&left, false);
    let broker = first(containers, "broker");
    wait_said(&broker, &["not ready", "metadata"]);
    for container in &away {
        docker(&["start", container]);
    }
    for container in away.iter().chain([&left, &broker]) {
        wait_health(container, true);
    }
}

/// A second controller with an id that is taken; the first one does not suffer.
fn id_given_twice(containers: &Containers) {
    eprintln!("an id given twice");
    let (network, voters) = (containers.network(), format!("THALWEG__CONTROLLER__VOTERS={VOTERS}"));
    let disk = "/var/lib/thalweg:uid=65532,gid=65532";
    let options = ["--network", &network, "--tmpfs", disk, "-e", &voters];
    let twin = Extra::run(containers, "twin", &options, &["controller", "--node-id", "3"]);
    wait_said(&twin.name, &["node 3 is a member of the quorum with disk", "Restore the old disk"]);
    wait_health(&first(containers, "controller-3"), true);
}

/// A controller gets the volume of another one; then it gets its own.
fn another_disk(containers: &Containers) {
    eprintln!("another one's volume");
    let own = first(containers, "controller-3");
    let other = first(containers, "controller-2");
    docker(&["stop", "--time", "10", &own]);
    let volume = format!("{}_controller-2:/var/lib/thalweg", containers.project());
    let (network, voters) = (containers.network(), format!("THALWEG__CONTROLLER__VOTERS={VOTERS}"));
    let options = ["--network", &network, "--volume", &volume, "-e", &voters];
    {
        let wrong = Extra::run(containers, "wrong", &options, &["controller", "--node-id", "3"]);
        // As long as its owner has it.
        wait_said(&wrong.name, &["is in use by another process"]);
        docker(&["stop", "--time", "10", &other]);
        wait_said(&wrong.name, &["that node 3 is not a member of", "it belongs to node 2"]);
    }
    for container in [&other, &own] {
        docker(&["start", container]);
    }
    for container in [&other, &own] {
        wait_health(container, true);
    }
}

/// A broker's disk fills up until records are refused; they are taken again when a topic is deleted.
fn full_disk(containers: &Containers) {
    eprintln!("a full disk");
    let network = containers.network();
    let controllers = format!("THALWEG__CLUSTER__CONTROLLERS={CONTROLLERS}");
    let mut options = vec!["--network", &network, "--tmpfs", SMALL_DISK];
    for variable in [&controllers, SMALL_RESERVE, SMALL_FILES, SMALL_JOURNAL] {
        options.extend(["-e", variable]);
    }
    let grpcurl = Grpcurl::find(containers.grpc(), "full disk").expect("install-test-clients");
    // Otherwise the controller would relieve the disk, and move the topic to one of them.
    for other in nodes(&grpcurl).iter().filter(|it| it["role"] == "broker") {
        let id = other["nodeId"].to_string();
        containers
            .thalweg(&["config", "set", "broker", &id, "cordoned.log.dirs=*"])
            .expect_success();
    }
    let broker = Extra::run(containers, "small", &options, &["broker"]);
    wait_health(&broker.name, true);
    let node =
        node_of(&grpcurl, &docker(&["inspect", "--format", "{{.Config.Hostname}}", &broker.name]));
    create_on(&grpcurl, "filling", &node);
    create_on(&grpcurl, "after", &node);

    let refused = (0..RECORDS_MAX).find_map(|_| try_write(&grpcurl, "filling").err());
    let refused = refused.expect("the disk takes everything");
    assert!(refused.contains("KAFKA_STORAGE_ERROR"), "{refused}");
    wait_said(&broker.name, &["disk", "reserve"]);

    let deleted =
        grpcurl.call("thalweg.admin.v1.Admin/DeleteTopics", &json!({ "names": ["filling"] }));
    assert!(deleted["topics"][0]["error"].is_null(), "{deleted}");
    let end = Instant::now() + PATIENCE;
    while let Err(error) = try_write(&grpcurl, "after") {
        assert!(Instant::now() < end, "still refused: {error}");
        thread::sleep(POLL);
    }
    grpcurl.call("thalweg.admin.v1.Admin/DeleteTopics", &json!({ "names": ["after"] }));
}

fn nodes(grpcurl: &Grpcurl) -> Vec<Value> {
    let cluster = grpcurl.call("thalweg.admin.v1.Admin/DescribeCluster", &json!({}));
    cluster["nodes"].as_array().expect("a list of nodes").clone()
}

fn node_of(grpcurl: &Grpcurl, host: &str) -> Value {
    let nodes = nodes(grpcurl);
    let node = nodes.iter().find(|node| node.to_string().contains(host.trim()));
    node.unwrap_or_else(|| panic!("{host} is not in {nodes:?}"))["nodeId"].clone()
}

fn create_on(grpcurl: &Grpcurl, topic: &str, node: &Value) {
    let assignments = json!([{ "partition": 0, "replicas": [node] }]);
    let wanted = json!({ "topics": [{ "name": topic, "assignments": assignments }] });
    let created = grpcurl.call("thalweg.admin.v1.Admin/CreateTopics", &wanted);
    assert!(created["topics"][0]["error"].is_null(), "{created}");
}

fn try_write(grpcurl: &Grpcurl, topic: &str) -> Result<(), String> {
    let value = Grpcurl::encode_bytes(&vec![b'x'; RECORD_BYTES]);
    let records = json!({ "records": [{ "value": value }] });
    let request = json!({ "topic": topic, "partition": 0, "records": records });
    let finished = grpcurl.try_call("thalweg.producer.v1.Producer/Produce", &request);
    if finished.status.success() { Ok(()) } else { Err(finished.stderr) }
}
