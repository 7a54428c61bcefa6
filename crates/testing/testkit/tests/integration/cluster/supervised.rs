//! A cluster under a supervisor that knows only signals, readiness and names, as Kubernetes does.

use std::process::Command;
use std::{fs, thread};

use thalweg_testkit::cluster::get;
use thalweg_testkit::documents::{Shell, script};
use thalweg_testkit::network::{Fault, Party};
use thalweg_testkit::{
    Cluster, FileSystem, Finished, Shape, SmallDisk, finish, wait_repeatable, wait_until,
};
use tokio::signal::unix::{self, SignalKind};

use super::alone;

fn run(cluster: &Cluster, arguments: &str) -> Finished {
    finish(&mut cluster.command(&arguments.split(' ').collect::<Vec<_>>()), b"")
}

fn signal(cluster: &Cluster, party: Party, name: &str) {
    let pid = cluster.process_id(party).to_string();
    finish(Command::new("bash").args(["-c", &format!("kill -{name} {pid}")]), b"").expect_success();
}

/// The state and the number of replicas of each broker, by id.
fn brokers(cluster: &Cluster) -> Vec<(String, u32)> {
    let nodes = run(cluster, "cluster nodes").expect_success();
    let rows = nodes.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    rows.filter(|row| row[1] == "broker")
        .map(|row| (row[2].to_owned(), row[5].parse().expect("a number")))
        .collect()
}

#[test]
fn a_broker_stops_in_its_turn_and_is_ready_when_it_has_caught_up() {
    let _alone = alone();
    let shape = Shape::new(1, 3, 1)
        .short_sessions()
        .with("broker.turn_wait_ms", "300000")
        .with("gateway.stop_delay_ms", "300000");
    let Some(mut cluster) = Cluster::start("turns", &shape) else { return };
    let [first, second, third] = [1, 2, 3].map(Party::Broker);
    run(&cluster, "topic create t --partitions 1 --replication-factor 3").expect_success();
    assert!(cluster.terminate(first).success());
    let backlog = format!("{}\n", "x".repeat(999)).repeat(3000);
    finish(&mut cluster.command(&["produce", "t"]), backlog.as_bytes()).expect_success();
    // The backlog takes a minute on this link.
    cluster.network().limit(first, 50_000);

    signal(&cluster, second, "TERM");
    wait_until("it says why it waits", || cluster.log(second).contains("is not in sync on t-0"));
    cluster.restart(first);
    cluster.wait_readiness(first, false, "1 have not caught up since the start");
    finish(&mut cluster.command(&["produce", "t"]), b"two are in sync\n").expect_success();
    assert!(cluster.is_running(second));
    cluster.network().limit(first, u32::MAX);
    cluster.wait_readiness(first, true, "");
    assert!(cluster.wait_end(second).success());
    signal(&cluster, third, "INT");
    assert!(cluster.wait_end(third).success(), "it has no turn, and does not wait for one");

    let gateway = Party::Gateway(1);
    let is_ready = |cluster: &Cluster, party| {
        get(cluster.http(party), "/readyz?local").unwrap().starts_with("ready")
    };
    cluster.isolate(Party::Controller(1), Fault::Cut);
    cluster.wait_readiness(gateway, false, "metadata");
    assert!(is_ready(&cluster, gateway) && is_ready(&cluster, first));
    cluster.network().heal();
    cluster.wait_readiness(gateway, true, "");
    signal(&cluster, gateway, "TERM");
    wait_until("it asks to be dropped", || !is_ready(&cluster, gateway));
    run(&cluster, "topic list").expect_success();
    assert!(cluster.terminate(gateway).success(), "a second signal ends the wait");
}

/// A supervisor restarts controllers and brokers at once, and the old controller may have given another broker its turn.
#[test]
fn a_new_controller_gives_no_turn_at_once() {
    let _alone = alone();
    let shape = Shape::new(1, 2, 1).with("broker.turn_wait_ms", "300000");
    let Some(mut cluster) = Cluster::start("turns after an election", &shape) else { return };
    let (controller, broker) = (Party::Controller(1), Party::Broker(1));
    run(&cluster, "topic create t --partitions 1 --replication-factor 2").expect_success();

    cluster.kill(controller);
    signal(&cluster, broker, "TERM");
    cluster.restart(controller);

    assert!(cluster.wait_end(broker).success());
    let log = cluster.log(broker);
    assert!(
        log.contains("controller has just changed") && !log.contains("without its turn"),
        "{log}"
    );
}

#[test]
fn after_a_hangup_a_node_stops_in_its_turn_and_asks_for_a_restart() {
    let _alone = alone();
    // If the tests run under nohup, the nodes would inherit that. They do not inherit a handler.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let _handler = runtime.block_on(async { unix::signal(SignalKind::hangup()) }).unwrap();
    let shape = Shape::new(1, 3, 1).with("broker.turn_wait_ms", "300000");
    let Some(mut cluster) = Cluster::start("hangups", &shape) else { return };
    let [first, second] = [1, 2].map(Party::Broker);
    let assert_stops = |cluster: &mut Cluster, party| {
        assert_eq!(cluster.wait_end(party).code(), Some(129), "{}", cluster.log(party));
        assert!(cluster.log(party).contains("process shutdown complete"), "{}", cluster.log(party));
    };
    run(&cluster, "topic create t --partitions 1 --replication-factor 3").expect_success();
    assert!(cluster.terminate(first).success());

    signal(&cluster, second, "HUP");
    wait_until("it says why it waits", || cluster.log(second).contains("is not in sync on t-0"));
    signal(&cluster, second, "HUP");
    finish(&mut cluster.command(&["produce", "t"]), b"two are in sync\n").expect_success();
    assert!(!cluster.log(second).contains("process is shutting down"), "it has left its turn");
    cluster.restart(first);
    assert_stops(&mut cluster, second);

    for party in [Party::Gateway(1), Party::Controller(1)] {
        signal(&cluster, party, "HUP");
        assert_stops(&mut cluster, party);
    }
}

#[test]
fn under_nohup_a_server_ignores_a_hangup() {
    let Some(shell) = Shell::open("nohup") else { return };
    let trial = "
        for server in 'standalone --data-dir data' dev; do
            nohup thalweg $server &
            until thalweg health; do kill -0 $!; sleep 0.2; done
            kill -HUP $!
            echo served | thalweg produce t --create-topic
            thalweg consume t
            kill $!
            wait $!
        done";
    let printed = shell.run(trial, &[]);
    assert_eq!(printed.lines().filter(|line| *line == "served").count(), 2, "{printed}");
}

#[test]
fn the_cluster_is_fitted_to_names_and_a_lost_disk_is_replaced() {
    let _alone = alone();
    let Some(mut cluster) = Cluster::start("fit", &Shape::new(1, 3, 1)) else { return };
    run(&cluster, "topic create t --partitions 3 --replication-factor 2").expect_success();
    finish(&mut cluster.command(&["produce", "t"]), b"one\ntwo\n").expect_success();
    let fit = |cluster: &Cluster, count: usize, more: &str| {
        let names: Vec<_> = (1..=count).map(|broker| cluster.kafka(broker).to_string()).collect();
        run(cluster, &format!("cluster fit --keep {}{more}", names.join(",")))
    };
    let before = brokers(&cluster);
    assert!(fit(&cluster, 1, "").expect_failure().contains("has replication factor 2"));
    assert!(run(&cluster, "cluster fit --keep nobody").expect_failure().contains("names none"));
    assert!(fit(&cluster, 2, " --finish").expect_failure().contains("still hold replicas"));
    assert_eq!(brokers(&cluster), before);

    fit(&cluster, 2, "").expect_success();
    assert!(brokers(&cluster).contains(&("cordoned".into(), 0)));
    assert!(fit(&cluster, 2, " --finish --timeout 1ms").expect_failure().contains("to stop"));
    cluster.terminate(Party::Broker(3));
    fit(&cluster, 2, " --finish").expect_success();
    assert_eq!(brokers(&cluster), vec![("live".to_owned(), 3); 2]);
    cluster.restart(Party::Broker(3));
    wait_until("it is back, and not cordoned", || brokers(&cluster).contains(&("live".into(), 0)));
    fit(&cluster, 3, " --finish").expect_success();
    assert_eq!(brokers(&cluster), vec![("live".to_owned(), 2); 3]);

    let (lost, id) = (Party::Broker(2), cluster.id_of_broker(2));
    assert!(
        run(&cluster, &format!("cluster replace-broker {id}"))
            .expect_failure()
            .contains("is running")
    );
    cluster.kill(lost);
    fs::remove_dir_all(cluster.data_directory(lost)).unwrap();
    cluster.spawn(lost);
    assert_eq!(cluster.wait_end(lost).code(), Some(1));
    assert!(cluster.log(lost).contains(&format!("`thalweg cluster replace-broker {id}`")));
    let guide = script("docs/guides/replace-disk.md", "replace-broker")
        .replace("\"$OLD_ID\"", &id.to_string());
    let mut replacing = cluster.command(&guide.split_whitespace().skip(1).collect::<Vec<_>>());
    let replacing = thread::spawn(move || finish(&mut replacing, b""));
    // As a supervisor does, which starts it again after each refusal.
    wait_repeatable("the disk is admitted", || {
        cluster.spawn(lost);
        wait_repeatable("it is ready or refused", || {
            cluster.is_started(lost) || !cluster.is_running(lost)
        });
        cluster.is_running(lost) || cluster.wait_end(lost).success()
    });
    replacing.join().unwrap().expect_success();
    assert!(cluster.id_of_broker(2) != id && brokers(&cluster).len() == 3);
    assert_eq!(run(&cluster, "consume t").expect_success().lines().count(), 2);
}

#[test]
fn no_broker_is_emptied_onto_a_disk_that_is_too_small() {
    let _alone = alone();
    let Some(disk) = SmallDisk::mount("fit", FileSystem::Ext4, 64 << 20) else { return };
    let Some(mut cluster) = Cluster::prepare("fit", &Shape::new(1, 2, 1).direct()) else { return };
    std::os::unix::fs::symlink(disk.path(), cluster.data_directory(Party::Broker(2))).unwrap();
    cluster.start_all();
    let large = cluster.id_of_broker(1);
    run(&cluster, "topic create t --partitions 1 --replication-factor 1").expect_success();
    run(&cluster, &format!("cluster reassign t:0={large} --wait")).expect_success();
    let records = format!("{}\n", "x".repeat(500_000)).repeat(140);
    finish(&mut cluster.command(&["produce", "t"]), records.as_bytes()).expect_success();
    let said = run(&cluster, &format!("cluster decommission {large} --wait")).expect_failure();
    assert!(
        said.contains(&format!("t:0 cannot leave broker {large}: 71 MB find no room"))
            && said.contains("nothing was changed"),
        "{said}"
    );
    // The small broker may be degraded by now, because its own journal fills its disk.
    assert!(brokers(&cluster).iter().all(|(state, _)| state != "cordoned"));
}

#[test]
fn a_new_broker_gets_its_share_although_a_new_topic_has_reached_it_first() {
    let _alone = alone();
    let shape = Shape::new(1, 2, 1).with("controller.balance.replicas", "false");
    let Some(mut cluster) = Cluster::prepare("fit", &shape) else { return };
    cluster.start_together(&[Party::Controller(1), Party::Broker(1), Party::Gateway(1)]);
    run(&cluster, "topic create old --partitions 8 --replication-factor 1").expect_success();
    cluster.restart(Party::Broker(2));
    run(&cluster, "topic create new --partitions 3 --replication-factor 2").expect_success();
    let names = format!("{},{}", cluster.kafka(1), cluster.kafka(2));
    run(&cluster, &format!("cluster fit --keep {names} --finish")).expect_success();
    assert_eq!(brokers(&cluster), vec![("live".to_owned(), 7); 2]);
}
