//! Brokers that share one disk through `broker-{n}`, as the containers of Compose do.

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Finished, Shape, finish};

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
    let start = |cluster: &mut Cluster, parties: &[Party]| {
        parties.iter().for_each(|party| cluster.spawn(*party));
        parties.iter().for_each(|party| cluster.wait_ready(*party));
    };
    // It starts alone, so it has the lowest directory and the first id.
    start(&mut cluster, &[Party::Controller(1), removed]);
    start(&mut cluster, &[second, third, Party::Gateway(1)]);
    run(&cluster, "topic create t --partitions 3 --replication-factor 2").expect_success();
    finish(&mut cluster.command(&["produce", "t"]), b"before\n").expect_success();
    run(&cluster, "cluster decommission 1 --wait").expect_success();
    assert!(cluster.wait_end(removed).success());
    assert!(cluster.terminate(second).success() && cluster.terminate(third).success());

    start(&mut cluster, &[second]);
    let said = run(&cluster, "cluster wait --timeout 1s").expect_failure();
    assert!(said.contains("Start 1 broker beside the 1 that run"), "{said}");
    start(&mut cluster, &[third]);
    let said = run(&cluster, "cluster wait --timeout 2s").expect_failure();
    assert!(said.contains("no coordinator runs"), "{said}");
    start(&mut cluster, &[Party::Coordinator(1)]);
    assert_eq!(run(&cluster, "cluster wait").expect_success(), "ready\n");

    assert_eq!(run(&cluster, "consume t --from earliest").expect_success(), "before\n");
    let nodes = run(&cluster, "cluster nodes").expect_success();
    assert_eq!(nodes.matches(" broker ").count(), 2, "{nodes}");
}
