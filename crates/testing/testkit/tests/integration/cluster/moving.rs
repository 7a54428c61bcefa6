//! A partition that is being moved has the replicas that were asked for, and loses no good one.

use serde_json::{Value, json};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, Shape, finish, wait_until};

fn count(list: &Value) -> usize {
    list.as_array().expect("a list").len()
}

#[test]
fn a_copy_is_no_extra_replica_and_a_lower_factor_waits_for_its_brokers() {
    let shape = Shape::new(1, 3, 1).with("controller.balance.replicas", "false");
    let Some(mut cluster) = Cluster::start("a move in progress", &shape) else { return };
    let [one, two, three] = [1, 2, 3].map(|at| cluster.id_of_broker(at));
    cluster.ok("topic create t --partitions 1 --replication-factor 2");
    cluster.ok(&format!("cluster reassign t:0={one},{two} --wait"));
    let records = format!("{}\n", "x".repeat(99_999)).repeat(60);
    finish(&mut cluster.command_of("produce t"), records.as_bytes()).expect_success();
    cluster.ok("config set cluster leader.replication.throttled.rate=10000");
    let calm = (cluster.ok("export"), cluster.ok("topic list"));

    cluster.ok(&format!("cluster reassign t:0={one},{three}"));
    assert_eq!((cluster.ok("export"), cluster.ok("topic list")), calm);
    finish(&mut cluster.command_of("apply /dev/stdin"), calm.0.as_bytes()).expect_success();
    let metric = "thalweg_cluster_partitions_under_replicated";
    assert_eq!(cluster.metric(Party::Gateway(1), metric), 0.0);
    assert!(cluster.json("cluster nodes").iter().all(|node| node["out_of_sync"] == 0));
    cluster.ok("topic add-partitions t --partitions 2");
    assert_eq!(count(&cluster.partition("t", 1)["replicas"]), 2);
    assert_eq!(cluster.partition("t", 0)["adding_replicas"], json!([three]), "it was moving");

    cluster.ok("config unset cluster leader.replication.throttled.rate");
    cluster.ok("topic create u --partitions 1 --replication-factor 3");
    cluster.terminate(Party::Broker(2));
    wait_until("the broker is missed", || {
        count(&cluster.partition("u", 0)["in_sync_replicas"]) == 2
    });
    cluster.ok(&format!("cluster reassign u:0={one},{two}"));
    assert_eq!(cluster.partition("u", 0)["in_sync_replicas"], json!([one, three]));
    cluster.restart(Party::Broker(2));
    wait_until("the move ends", || cluster.partition("u", 0)["replicas"] == json!([one, two]));
}
