//! `thalweg doctor` and `thalweg cluster rebalance` on clusters where something is wrong, and where it was put right.

use std::time::{Duration, Instant};

use serde_json::Value;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Finished, Shape, finish};

use crate::cluster::alone;

const PATIENCE: Duration = Duration::from_secs(120);

fn run(cluster: &Cluster, arguments: &str) -> Finished {
    finish(&mut cluster.command(&arguments.split_whitespace().collect::<Vec<_>>()), b"")
}

/// The findings, whatever the exit code says.
fn doctor(cluster: &Cluster, arguments: &str) -> Vec<(String, String, String)> {
    let answer = run(cluster, &format!("doctor {arguments} --json"));
    let facts: Value = serde_json::from_slice(&answer.stdout).expect("JSON");
    let findings = facts["findings"].as_array().expect("a list").clone();
    let text = |finding: &Value, key: &str| finding[key].as_str().expect("text").to_owned();
    let errors = findings.iter().filter(|finding| finding["severity"] == "error").count();
    assert_eq!(facts["errors"], errors);
    assert_eq!(answer.status.success(), errors == 0, "{facts}");
    findings
        .iter()
        .map(|one| (text(one, "severity"), text(one, "check"), text(one, "what")))
        .collect()
}

/// Looks again until it finds this, or until it does not any more.
fn wait_for(cluster: &Cluster, severity: &str, check: &str, is_there: bool) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let found = doctor(cluster, "");
        if found.iter().any(|one| one.0 == severity && one.1 == check) == is_there {
            return;
        }
        assert!(Instant::now() < deadline, "{severity} {check} ({is_there}): {found:?}");
        std::thread::sleep(Duration::from_millis(300));
    }
}

fn replicas(cluster: &Cluster) -> Vec<u64> {
    let nodes = run(cluster, "cluster nodes --output json").expect_success();
    let nodes: Value = serde_json::from_str(&nodes).expect("JSON");
    let brokers = nodes.as_array().expect("a list").iter().filter(|node| node["role"] == "broker");
    brokers.map(|node| node["replicas"].as_u64().expect("a count")).collect()
}

#[test]
fn what_is_wrong_in_a_cluster_is_found_and_a_rebalance_fills_the_new_broker() {
    let _alone = alone();
    let shape = Shape::new(3, 3, 1).coordinators(1).with("controller.balance.replicas", "false");
    let Some(mut cluster) = Cluster::prepare("doctor and rebalance", &shape) else { return };
    for party in cluster.parties() {
        // The third broker comes later.
        if party != Party::Broker(3) {
            cluster.spawn(party);
        }
    }
    for party in cluster.parties() {
        if party != Party::Broker(3) {
            cluster.wait_ready(party);
        }
    }
    run(&cluster, "topic create orders --partitions 12 --replication-factor 2").expect_success();
    let records: String = (0..2_000).map(|n| format!("{n}:record\n")).collect();
    finish(
        &mut cluster.command(&["produce", "orders", "--key-separator", ":"]),
        records.as_bytes(),
    )
    .expect_success();
    wait_for(&cluster, "ok", "partitions", true);
    let well = doctor(&cluster, "");
    for check in ["quorum", "brokers", "clock", "versions"] {
        assert!(well.iter().any(|one| one.1 == check && one.0 != "error"), "{check}: {well:?}");
    }
    assert!(!well.iter().any(|one| one.1 == "one replica"), "{well:?}");
    run(&cluster, "topic create lonely --replication-factor 1").expect_success();
    wait_for(&cluster, "warning", "one replica", true);
    run(&cluster, "topic delete lonely").expect_success();

    cluster.spawn(Party::Broker(3));
    cluster.wait_ready(Party::Broker(3));
    wait_for(&cluster, "warning", "balance", true);
    let plan = run(&cluster, "cluster rebalance --throttle 1MB --output json").expect_success();
    let plan: Value = serde_json::from_str(&plan).expect("JSON");
    assert_eq!(plan["executed"], false);
    assert!(plan["copied_bytes"].as_u64().expect("bytes") > 0, "{plan}");
    assert!(plan["seconds"].as_u64().is_some());
    let moves = plan["partitions"].as_array().expect("a list");
    assert!(moves.iter().any(|one| one["reason"] == "balance"), "{plan}");
    let share = &plan["brokers"][2]["bytes_share"];
    assert!(share["before"] == 0.0 && share["after"].as_f64() > Some(0.0), "{plan}");
    let mut held = replicas(&cluster);
    held.sort_unstable();
    assert_eq!(held[0], 0, "nothing was moved");

    let done =
        run(&cluster, "cluster rebalance --execute --throttle 50MB --at-once 3 --timeout 2m");
    let done = done.expect_success();
    assert!(done.contains("partitions were changed"), "{done}");
    let held = replicas(&cluster);
    let (most, least) = (held.iter().max().expect("some"), held.iter().min().expect("some"));
    assert!(most - least <= 1, "{held:?}");
    let again = run(&cluster, "cluster rebalance --execute").expect_success();
    assert!(again.contains("nothing to move"), "{again}");
    let configs = run(&cluster, "config describe cluster --output json").expect_success();
    assert!(!configs.contains("50000000"), "the throttle was taken back: {configs}");
    let read = run(&cluster, "consume orders --from earliest --count 2000 --output raw");
    assert_eq!(read.expect_success().lines().count(), 2_000);

    cluster.kill(Party::Broker(2));
    wait_for(&cluster, "error", "brokers", true);
    wait_for(&cluster, "warning", "under-replicated", true);
    cluster.restart(Party::Broker(2));
    wait_for(&cluster, "error", "brokers", false);
    wait_for(&cluster, "warning", "under-replicated", false);
    let follower = follower(&mut cluster);
    cluster.kill(Party::Controller(follower));
    wait_for(&cluster, "error", "quorum", true);
}

/// A controller that is not the active one.
fn follower(cluster: &mut Cluster) -> usize {
    let active = cluster.wait_active_controller(None);
    cluster.controllers().into_iter().find(|id| *id != active).expect("three of them")
}

#[test]
fn a_cluster_left_to_itself_fills_a_new_broker_and_gives_leadership_back() {
    let _alone = alone();
    let shape = Shape::new(1, 3, 1)
        .with("controller.balance.replicas", "true")
        .with("controller.balance.interval_ms", "300")
        .with("controller.balance.moves_max", "4");
    let Some(mut cluster) = Cluster::prepare("balancing by itself", &shape) else { return };
    let later = Party::Broker(3);
    let first: Vec<_> = cluster.parties().into_iter().filter(|party| *party != later).collect();
    first.iter().for_each(|party| cluster.spawn(*party));
    first.iter().for_each(|party| cluster.wait_ready(*party));
    run(&cluster, "topic create orders --partitions 9 --replication-factor 2").expect_success();
    cluster.spawn(later);
    cluster.wait_ready(later);
    let deadline = Instant::now() + PATIENCE;
    let is_even = |cluster: &Cluster| {
        let status = run(cluster, "cluster status --output json").expect_success();
        let status: Value = serde_json::from_str(&status).expect("JSON");
        let held = replicas(cluster);
        let apart = held.iter().max().expect("some") - held.iter().min().expect("some");
        let quiet = status["reassigning"] == 0 && status["not_led_by_preferred"] == 0;
        held.len() == 3 && apart <= 1 && quiet
    };
    while !is_even(&cluster) {
        assert!(Instant::now() < deadline, "{:?}", replicas(&cluster));
        std::thread::sleep(Duration::from_millis(300));
    }
}

#[test]
fn a_node_is_looked_at_before_it_starts() {
    let _alone = alone();
    let Some(cluster) = Cluster::start("pre-flight", &Shape::new(1, 2, 1)) else { return };
    let controllers = cluster.internal(Party::Controller(1)).to_string();
    let look = |data_dir: &std::path::Path, controllers: &str| {
        let mut command = cluster.command(&["doctor", "--service", "broker", "--json"]);
        command
            .env("THALWEG__CLUSTER__CONTROLLERS", controllers)
            .env("THALWEG__BROKER__DATA_DIR", data_dir)
            .env("THALWEG__BROKER__KAFKA__ADDRESS", cluster.kafka(1).to_string())
            .env("THALWEG__BROKER__INTERNAL__ADDRESS", "127.0.0.1:0")
            .env("THALWEG__OPERATIONS__ADDRESS", "127.0.0.1:0");
        let answer = finish(&mut command, b"");
        serde_json::from_slice::<Value>(&answer.stdout).expect("JSON")
    };
    let has = |facts: &Value, severity: &str, check: &str, what: &str| {
        facts["findings"].as_array().expect("a list").iter().any(|finding| {
            finding["severity"] == severity
                && finding["check"] == check
                && finding["what"].as_str().is_some_and(|text| text.contains(what))
        })
    };
    // It runs already: its address is taken, and the cluster has its disk among the living.
    let running = look(&cluster.data_directory(Party::Broker(1)), &controllers);
    assert!(has(&running, "warning", "identity", "is live"), "{running}");
    assert!(has(&running, "error", "ports", "is already in use"), "{running}");
    assert!(has(&running, "ok", "controllers", "is reachable"), "{running}");
    // How full and how fast the machine's disk is, is its own affair.
    for (check, what) in [("disk", "free"), ("flush", "a flush takes")] {
        let is_told = |severity| has(&running, severity, check, what);
        assert!(is_told("ok") || is_told("warning") || is_told("error"), "{running}");
    }
    // Nobody listens there, and the directory is a file.
    let file = cluster.data_directory(Party::Broker(1)).join("a-file");
    std::fs::write(&file, "x").expect("writable");
    let wrong = look(&file, "127.0.0.1:1");
    assert!(has(&wrong, "error", "disk", "is a file"), "{wrong}");
    assert!(has(&wrong, "error", "controllers", "does not respond"), "{wrong}");
}
