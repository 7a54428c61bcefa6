//! A cluster of processes: every broker is tested, the load outlasts faults, and a missing service is named.

use rustix::process::Signal;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator, Shape, reserve_port, wait_repeatable};

use super::{FURTHER, IMPATIENT, SMALL, Started, listed, remains, run};

fn shape(brokers: usize) -> Shape {
    let shape = Shape::new(1, brokers, 1).coordinators(1);
    SMALL.iter().fold(shape, |shape, (key, value)| shape.with(key, value))
}

/// The cases share one cluster, which each leaves more broken.
#[test]
fn a_cluster_passes_outlasts_a_killed_broker_and_fails_without_its_coordinator() {
    let nowhere = reserve_port();
    let nowhere = nowhere.local_addr().unwrap();
    let listener = format!("outside=PLAINTEXT://127.0.0.1:0@{nowhere}");
    let shape = shape(3).with("gateway.kafka.listeners", &listener);
    let Some(mut cluster) = Cluster::start("cluster test", &shape) else { return };

    every_broker_leads_and_nothing_is_left(&cluster);
    a_wrong_advertised_address_is_named(&cluster, &nowhere.to_string());
    the_load_outlasts_a_killed_broker(&mut cluster);
    cluster.terminate(Party::Coordinator(1));
    stopped_coordinators_are_named(&cluster);
    an_interrupted_run_fails_and_cleans_up(&cluster);
}

fn every_broker_leads_and_nothing_is_left(cluster: &Cluster) {
    let ended = run(cluster, "--output json").expect(0);

    let mut ids: Vec<_> = cluster.brokers().iter().map(|it| cluster.id_of_broker(*it)).collect();
    ids.sort_unstable();
    let mut expected =
        ["cluster", "Kafka address", "permissions", "topics"].map(String::from).to_vec();
    for id in &ids {
        expected
            .extend(["gRPC to Kafka", "Kafka to gRPC"].map(|way| format!("{way}, broker {id}")));
    }
    let others = ["group with a commit", "committed transaction", "aborted transaction", "queue"];
    expected.extend(others.into_iter().chain(["schema", "cleanup"]).map(String::from));
    assert_eq!(ended.checks("passed"), expected);
    assert_eq!(ended.check("Kafka address")["detail"], cluster.gateway_bootstrap());
    assert_eq!(ended.stderr, "");
    assert_eq!(remains(cluster), [""; 0]);
    for transaction in cluster.json("txn list") {
        assert!(
            transaction["state"].as_str().expect("a word").starts_with("complete"),
            "{transaction}"
        );
    }
}

fn a_wrong_advertised_address_is_named(cluster: &Cluster, advertised: &str) {
    let outside = cluster.listener_itself(Party::Gateway(1), "outside");
    let ended = run(cluster, &format!("--kafka {outside} --output json {IMPATIENT}")).expect(1);

    let check = ended.check("Kafka address");
    let detail = check["detail"].as_str().expect("a text");
    assert_eq!(check["failed_service"], "gateway");
    assert!(detail.contains(&format!("advertises {advertised} to clients")), "{detail}");
    assert!(detail.ends_with("the listener outside in gateway.kafka.listeners"), "{detail}");
    assert_eq!(ended.checks("skipped"), ["remaining checks"]);
}

fn the_load_outlasts_a_killed_broker(cluster: &mut Cluster) {
    let (mut load, _) = Started::load(cluster, "--rate 20 --output json");
    cluster.kill(Party::Broker(2));
    load.await_text(&format!("broker {} is down", cluster.id_of_broker(2)));
    load.await_progress();

    let ended = load.stop(Signal::INT).expect(0);

    ended.expect_nothing_wrong();
    assert_eq!(ended.json()["load"]["failed"], 0);
    for name in FURTHER {
        assert_eq!(ended.check(name)["status"], "passed", "{}", ended.stdout);
    }
    assert_eq!(remains(cluster), [""; 0]);
}

fn stopped_coordinators_are_named(cluster: &Cluster) {
    let ended = run(cluster, &format!("--output junit --for 1h {IMPATIENT}")).expect(1);

    let (xml, said) = (&ended.stdout, &ended.stderr);
    let failure = r#"<failure message="coordinator: cannot find a coordinator within 8 s"#;
    assert_eq!(xml.matches(failure).count(), 4, "{xml}");
    // Two brokers are tested, and the load is skipped.
    assert!(xml.contains(r#"tests="15" skipped="1" errors="0" failures="4""#), "{xml}");
    assert!(said.ends_with("thalweg: 4 checks failed, at: coordinator\n"), "{said}");
    let host = cluster.http(Party::Broker(2)).ip();
    let down = format!("broker {} on {host} is down, and holds", cluster.id_of_broker(2));
    assert!(xml.contains(&down) && said.contains(&down), "{xml}{said}");
}

fn an_interrupted_run_fails_and_cleans_up(cluster: &Cluster) {
    // It waits for a coordinator.
    let mut started = Started::new(cluster, "--timeout 10m");
    started.await_text("Kafka to gRPC");
    assert_ne!(listed(cluster, "topic list"), [""; 0]);

    let ended = started.stop(Signal::TERM).expect(1);

    assert!(ended.stdout.contains("the test was interrupted"), "{}", ended.stdout);
    assert!(ended.stdout.contains("\nok       cleanup "), "{}", ended.stdout);
    for list in ["topic list", "topic list --deleted", "schema list --deleted"] {
        assert_eq!(listed(cluster, list), [""; 0], "{list}");
    }
}

#[test]
#[ignore = "moves a broker's replicas under load; part of make soak"]
fn the_load_outlasts_a_killed_gateway_and_a_broker_that_replaces_another() {
    let Some(mut cluster) = Cluster::prepare("cluster test", &shape(4)) else { return };
    let first: Vec<_> =
        cluster.parties().into_iter().filter(|it| *it != Party::Broker(4)).collect();
    first.iter().for_each(|party| cluster.spawn(*party));
    first.iter().for_each(|party| cluster.wait_ready(*party));
    let (mut load, topic) = Started::load(&cluster, "--rate 200 --output json");

    cluster.kill(Party::Gateway(1));
    load.await_text("the gRPC address does not respond");
    cluster.restart(Party::Gateway(1));
    load.await_progress();
    cluster.restart(Party::Broker(4));
    let (old, new) = (cluster.id_of_broker(1), cluster.id_of_broker(4));
    load.await_text(&format!("broker {new} is up"));
    cluster.ok(&format!("cluster decommission {old} --wait"));
    cluster.wait_end(Party::Broker(1));
    load.await_text(&format!("broker {old} has left"));
    wait_repeatable("the new broker has the load's records", || {
        cluster.partition(&topic, 0)["in_sync_replicas"].as_array().unwrap().contains(&new.into())
    });
    load.await_progress();

    load.stop(Signal::INT).expect(0).expect_nothing_wrong();
    assert_eq!(remains(&cluster), [""; 0]);
}

#[test]
#[ignore = "waits for a broker's session to end; part of make soak"]
fn a_silent_broker_fails_its_checks_although_another_replica_takes_its_records() {
    let Some(cluster) = Cluster::start("cluster test", &shape(3)) else { return };
    let broker = format!("broker {}", cluster.id_of_broker(3));
    cluster.pause(Party::Broker(3));

    let ended = run(&cluster, "--timeout 1m --output json").expect(1);

    let failed = ["gRPC to Kafka", "Kafka to gRPC"].map(|way| format!("{way}, {broker}"));
    assert_eq!(ended.checks("failed"), failed);
    assert_eq!(ended.check(&failed[0])["failed_service"], broker);
}
