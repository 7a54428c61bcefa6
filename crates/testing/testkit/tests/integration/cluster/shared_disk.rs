//! Brokers that share one disk through `broker-{n}`, as the containers of Compose do.

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Finished, Operator as _, Shape, finish};

use super::alone;

fn run(cluster: &Cluster, arguments: &str) -> Finished {
    finish(&mut cluster.command(&arguments.split(' ').collect::<Vec<_>>()), b"")
}

#[test]
fn a_restart_passes_over_a_removed_brokers_directory_and_says_how_many_brokers_are_missing() {
    let _alone = alone();
    let disk = tempfile::tempdir().unwrap();
    let pattern = disk.path().join("broker-{n}");
    let shape =
        Shape::new(1, 3, 1).coordinators(1).with("broker.data_dir", pattern.to_str().unwrap());
    let Some(mut cluster) = Cluster::prepare("shared disk", &shape) else { return };
    let [removed, second, third] = [1, 2, 3].map(Party::Broker);
    // It starts alone, so it has the lowest directory and the first id.
    cluster.start_together(&[Party::Controller(1), removed]);
    cluster.start_together(&[second, third, Party::Gateway(1)]);
    run(&cluster, "topic create t --partitions 3 --replication-factor 2").expect_success();
    finish(&mut cluster.command(&["produce", "t"]), b"before\n").expect_success();
    run(&cluster, "cluster decommission 1 --wait").expect_success();
    assert!(cluster.wait_end(removed).success());
    assert!(cluster.terminate(second).success() && cluster.terminate(third).success());

    cluster.start_together(&[second]);
    let said = run(&cluster, "cluster wait --timeout 1s").expect_failure();
    assert!(said.contains("Start 1 more broker"), "{said}");
    cluster.start_together(&[third]);
    let said = run(&cluster, "cluster wait --timeout 2s").expect_failure();
    assert!(said.contains("no coordinator runs"), "{said}");
    cluster.start_together(&[Party::Coordinator(1)]);
    assert_eq!(run(&cluster, "cluster wait").expect_success(), "ready\n");

    assert_eq!(run(&cluster, "consume t --from earliest").expect_success(), "before\n");
    let nodes = run(&cluster, "cluster nodes").expect_success();
    assert_eq!(nodes.matches(" broker ").count(), 2, "{nodes}");
}

#[test]
fn a_restart_passes_over_a_directory_whose_replicas_are_out_of_date() {
    let _alone = alone();
    let disk = tempfile::tempdir().unwrap();
    let pattern = disk.path().join("broker-{n}");
    let shape = Shape::new(1, 3, 1).with("broker.data_dir", pattern.to_str().unwrap());
    let Some(mut cluster) = Cluster::prepare("shared disk", &shape) else { return };
    let [stale, second, third] = [1, 2, 3].map(Party::Broker);
    cluster.start_together(&[Party::Controller(1), stale]);
    cluster.start_together(&[second, third, Party::Gateway(1)]);
    run(&cluster, "topic create t --partitions 1 --replication-factor 3").expect_success();
    assert!(cluster.terminate(stale).success());
    finish(&mut cluster.command(&["produce", "t"]), b"later\n").expect_success();
    assert!(cluster.terminate(second).success() && cluster.terminate(third).success());

    cluster.start_together(&[second, third]);

    cluster.wait_in_sync("t", 0, 2);
    let in_sync = cluster.partition("t", 0)["in_sync_replicas"].take();
    assert!(!in_sync.as_array().unwrap().contains(&1.into()), "{in_sync}");
    assert_eq!(cluster.ok("consume t --from earliest"), "later\n");
}
