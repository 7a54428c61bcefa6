//! Commands on a restless cluster: a copy that has not caught up is no replica, and nothing waits for it.

use serde_json::Value;
use thalweg_testkit::{Cluster, Operator as _, Shape, finish, wait_until};

#[test]
fn compacting_and_scrubbing_leave_an_unfinished_copy_out() {
    let Some(cluster) = Cluster::start("restless", &Shape::new(1, 1, 1).restless()) else { return };
    cluster.ok("topic create t --config cleanup.policy=compact");
    finish(&mut cluster.command_of("produce t -k key"), b"old\nnew\n").expect_success();
    let target = cluster.target_of_moves().unwrap();
    wait_until("it is being moved", || cluster.partition("t", 0)["adding_replicas"][0] == target);

    for line in ["topic compact t", "topic compact t --status", "topic scrub t"] {
        let brokers = cluster.json(line).into_iter().map(|mut replica| replica["node_id"].take());
        assert_eq!(Vec::from_iter(brokers), [Value::from(cluster.id_of_broker(1))], "{line}");
    }
    let told = finish(&mut cluster.command_of("topic compact t"), b"").stderr;
    assert!(told.contains("compacted 1 replica of t"), "{told}");
}

#[test]
fn deleting_records_does_not_wait_for_an_unfinished_copy() {
    let Some(cluster) = Cluster::start("restless", &Shape::new(1, 1, 1).restless()) else { return };
    cluster.ok("topic create t");
    finish(&mut cluster.command_of("produce t"), b"old\nnew\n").expect_success();
    let target = cluster.target_of_moves().unwrap();
    wait_until("it is being moved", || cluster.partition("t", 0)["adding_replicas"][0] == target);

    cluster.ok("topic delete-records t --partition 0 --before 1");

    assert_eq!(cluster.ok("consume t --from earliest"), "new\n");
}
