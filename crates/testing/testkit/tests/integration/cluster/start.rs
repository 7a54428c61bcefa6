//! What a process says that cannot work, or not yet.

use std::process::Command;

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape, finish};

use crate::cluster::alone;

/// A broker before its controllers, and one that loses them.
#[test]
fn a_broker_waits_for_controllers_and_says_so() {
    let _alone = alone();
    let shape = Shape::new(1, 1, 0);
    let Some(mut cluster) = Cluster::prepare("a broker without controllers", &shape) else {
        return;
    };
    let (controller, broker) = (Party::Controller(1), Party::Broker(1));
    cluster.spawn(broker);
    cluster.wait_readiness(broker, false, "no controller responds");
    assert!(!cluster.is_started(broker));

    cluster.spawn(controller);
    cluster.wait_ready(broker);
    cluster.wait_readiness(broker, true, "");

    cluster.kill(controller);
    cluster.wait_readiness(broker, false, "updates stopped at index");
    cluster.restart(controller);
    cluster.wait_readiness(broker, true, "");
}

/// A voter's promises are on its disk.
#[test]
fn a_controller_shares_its_disk_with_nobody_and_rejoins_without_it() {
    let _alone = alone();
    let shape = Shape::new(3, 0, 0);
    let Some(mut cluster) = Cluster::start("a controller's disk", &shape) else { return };
    let third = Party::Controller(3);

    let own = cluster.data_directory(third);
    let mut twin = cluster.bare_command(third);
    let said = finish(twin.arg("--data-dir").arg(&own), b"").expect_failure();
    assert!(said.contains("is in use by another process"), "{said}");

    cluster.kill(third);
    std::fs::remove_dir_all(&own).expect("a directory of ours");
    cluster.restart(third);
    // Only with its vote is there a majority now.
    let active = cluster.wait_active_controller(None);
    let killed = if active == 3 { 1 } else { active };
    cluster.kill(Party::Controller(killed));
    cluster.wait_active_controller(Some(killed));
}

#[test]
fn a_broker_does_not_touch_the_records_of_another_cluster() {
    let _alone = alone();
    let shape = Shape::new(1, 1, 0);
    let Some(mut one) = Cluster::start("a foreign disk", &shape) else { return };
    let Some(mut other) = Cluster::start("a foreign disk", &shape) else { return };
    let broker = Party::Broker(1);
    one.kill(broker);
    other.kill(broker);
    let (here, there) = (one.data_directory(broker), other.data_directory(broker));
    std::fs::remove_dir_all(&here).expect("a directory of ours");
    std::fs::rename(&there, &here).expect("one file system");
    let listed =
        || finish(Command::new("ls").args(["-lR", "--time-style=full-iso"]).arg(&here), b"");
    let before = listed().expect_success();

    one.spawn(broker);
    assert_eq!(one.wait_end(broker).code(), Some(1));
    let said = one.log(broker);
    assert!(said.contains("belongs to cluster") && said.contains("cluster.controllers"), "{said}");
    assert_eq!(listed().expect_success(), before);

    std::fs::rename(&here, &there).expect("one file system");
    other.restart(broker);
}

/// Nobody but an operator knows whether a disk is lost or just not mounted.
#[test]
fn a_broker_with_an_empty_disk_takes_nobodys_place_by_itself() {
    let _alone = alone();
    let Some(mut cluster) = Cluster::start("a broker's disk", &Shape::new(1, 2, 1)) else { return };
    let create = ["topic", "create", "lines", "--partitions", "4", "--replication-factor", "2"];
    finish(&mut cluster.command(&create), b"").expect_success();
    finish(&mut cluster.command(&["produce", "lines"]), b"one\ntwo\n").expect_success();
    let broker = Party::Broker(2);
    cluster.kill(broker);
    let (disk, elsewhere) = (cluster.data_directory(broker), "unmounted");
    std::fs::rename(&disk, disk.with_extension(elsewhere)).expect("one file system");

    cluster.spawn(broker);
    assert_eq!(cluster.wait_end(broker).code(), Some(1));
    let said = cluster.log(broker);
    assert!(said.contains("its disk is not mounted or is lost"), "{said}");
    assert!(said.contains("--accept-empty-dir"), "{said}");

    // It was not mounted.
    std::fs::remove_dir_all(&disk).expect("a directory of ours");
    std::fs::rename(disk.with_extension(elsewhere), &disk).expect("one file system");
    cluster.restart(broker);

    // Now it is lost.
    cluster.kill(broker);
    std::fs::remove_dir_all(&disk).expect("a directory of ours");
    cluster.set(broker, "broker.accept_empty_dir", "true");
    cluster.restart(broker);
    let nodes = finish(&mut cluster.command(&["cluster", "nodes"]), b"").expect_success();
    let brokers = nodes.lines().filter(|line| line.contains("broker")).count();
    assert_eq!(brokers, 3, "one is new, one is lost: {nodes}");
    let read = finish(&mut cluster.command(&["consume", "lines"]), b"").expect_success();
    assert_eq!(read.lines().count(), 2, "{read}");
}
