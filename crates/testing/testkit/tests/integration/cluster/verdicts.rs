//! The checks of a whole cluster agree that it is not well while a partition takes no writes, and clients still get through.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, Shape, Watched, finish, wait_until};

use super::alone;

/// With its addresses for gRPC and for its own health.
fn start_edge(cluster: &Cluster) -> (Watched, String, String) {
    let mut command = cluster.command_of("edge --http-address 127.0.0.1:0");
    for (listener, gateway) in [
        ("KAFKA", cluster.gateway_kafka(1)),
        ("GRPC", cluster.grpc(1)),
        ("HTTP", cluster.http(Party::Gateway(1))),
    ] {
        command.env(format!("THALWEG__EDGE__{listener}__ADDRESS"), "127.0.0.1:0");
        command.env(format!("THALWEG__EDGE__{listener}__GATEWAYS"), gateway.to_string());
    }
    let mut edge = Watched::start(command.stdout(Stdio::piped()));
    let lines = BufReader::new(edge.child.stdout.as_mut().expect("it is piped"))
        .lines()
        .map_while(Result::ok);
    let lines: Vec<_> = lines.take_while(|line| line != "ready").collect();
    let last = |name| {
        lines.iter().rev().find_map(|it| it.strip_prefix(name)).expect("announced").to_owned()
    };
    (edge, last("grpc listening on "), last("http listening on "))
}

#[test]
fn no_check_of_the_cluster_passes_while_a_partition_with_one_replica_is_offline() {
    let _alone = alone();
    let shape = Shape::new(1, 2, 1).coordinators(1);
    let Some(mut cluster) = Cluster::start("verdicts", &shape) else { return };
    cluster.ok("topic create solo --partitions 2 --replication-factor 1");
    let down = cluster.id_of_broker(2);
    assert!(cluster.terminate(Party::Broker(2)).success());
    let (edge, grpc, http) = start_edge(&cluster);
    let run = |cluster: &Cluster, line: &str| finish(&mut cluster.command_of(line), b"");
    let health = format!("health --http-address {http}");

    wait_until("the edge is ready", || run(&cluster, &health).status.success());
    cluster.ok(&format!("health --http-address {}", cluster.http(Party::Gateway(1))));
    assert!(cluster.ok(&format!("topic list --bootstrap {grpc}")).contains("solo"));

    let checked = finish(cluster.command_of(&health).env("THALWEG_HEALTH_CLUSTER", "true"), b"");
    let said = String::from_utf8_lossy(&checked.stdout);
    assert!(!checked.status.success() && said.contains(&format!("are down: {down}")), "{said}");
    let said = run(&cluster, "cluster wait --timeout 100ms").expect_failure();
    assert!(said.contains(&format!("are down: {down} on ")), "{said}");
    assert!(said.contains("Start 1 more broker") && !said.contains("decommission"), "{said}");
    // The edge is ready, and so is not blamed.
    let tested = run(&cluster, &format!("cluster test --timeout 2s --edges {http}"));
    let said = String::from_utf8_lossy(&tested.stdout);
    assert!(said.contains(&format!("broker {down} on ")) && said.contains(" is down"), "{said}");
    assert!(tested.expect_failure().ends_with("at: broker\n"));

    cluster.restart(Party::Broker(2));
    wait_until("the edge's cluster is well", || {
        run(&cluster, &format!("{health} --cluster")).status.success()
    });

    drop(edge);
    let said = run(&cluster, &format!("cluster test --timeout 1s --edges {http}")).expect_failure();
    assert!(said.ends_with("at: 127.0.0.1\n"), "{said}");
}

#[test]
fn no_check_of_the_cluster_passes_while_its_only_broker_has_a_full_disk() {
    no_check_passes_with_a_full_leader(1);
}

#[test]
#[ignore = "waits for the controller to degrade a broker; part of make soak"]
fn no_check_of_the_cluster_passes_while_a_sole_replica_has_a_full_disk() {
    no_check_passes_with_a_full_leader(2);
}

fn no_check_passes_with_a_full_leader(brokers: usize) {
    let _alone = alone();
    let shape = Shape::new(1, brokers, 1).coordinators(1);
    let Some(mut cluster) = Cluster::start("full leader", &shape) else { return };
    cluster.ok("topic create solo --partitions 2 --replication-factor 1");
    let (full, id) = (Party::Broker(1), cluster.id_of_broker(1));
    assert!(cluster.terminate(full).success());
    cluster.set_variable(full, "THALWEG__BROKER__DISK_RESERVE_BYTES", Some("1000000000000000"));
    cluster.restart(full);

    let health = format!("health --cluster --http-address {}", cluster.http(Party::Gateway(1)));
    for (check, words) in [
        (health.as_str(), format!("disks are full: {id} on ")),
        ("cluster wait --timeout 100ms", "but its disk is full".to_owned()),
        ("cluster test --timeout 1s", "but its disk is full".to_owned()),
    ] {
        wait_until(&format!("`{check}` names the full disk"), || {
            let checked = finish(&mut cluster.command_of(check), b"");
            let said = format!("{}{}", String::from_utf8_lossy(&checked.stdout), checked.stderr);
            !checked.status.success() && said.contains(&words)
        });
    }
}
