//! A partition that is being moved has the replicas that were asked for, and loses no good one.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, Shape, Watched, finish, wait_until};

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
    let by_kafka = format!("export --only topics --kafka {}", cluster.kafka(3));
    let calm = ["export", "topic list", &by_kafka].map(|line| cluster.ok(line));
    assert!(calm[2].contains("replication_factor = 2"), "{}", calm[2]);

    cluster.ok(&format!("cluster reassign t:0={one},{three}"));
    wait_until("the broker knows of the move", || {
        cluster.data_directory(Party::Broker(3)).join("logs/t-0").exists()
    });
    assert_eq!(["export", "topic list", &by_kafka].map(|line| cluster.ok(line)), calm);
    finish(&mut cluster.command_of("apply /dev/stdin"), calm[0].as_bytes()).expect_success();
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

#[test]
fn a_cancelled_rebalance_names_the_move_that_must_go_on_and_the_ways_out() {
    let shape = Shape::new(1, 3, 1).with("controller.balance.replicas", "false");
    let Some(mut cluster) = Cluster::start("a needed copy", &shape) else { return };
    let [one, two, three] = [1, 2, 3].map(|at| cluster.id_of_broker(at));
    cluster.ok("topic create t -p 2 -r 2 --config min.insync.replicas=2");
    cluster.ok(&format!("cluster reassign t:0={one},{two} t:1={one},{three} --wait"));
    cluster.terminate(Party::Broker(2));
    // Both moves wait for the broker that is down. Only the first has a copy that stands in for it.
    cluster.ok(&format!("cluster reassign t:0={three},{two} t:1={one},{two}"));
    cluster.wait_in_sync("t", 0, 2);

    let cancelled =
        finish(&mut cluster.command_of("cluster rebalance --cancel --output json"), b"");
    let results: Value = serde_json::from_slice(&cancelled.stdout).unwrap();
    let refusal = format!("without the new replica on broker {three}");
    assert!(results[0]["result"].as_str().unwrap().contains(&refusal), "{results}");
    assert_eq!(results[1]["result"], "taken back");
    let told = cancelled.expect_failure();
    assert!(told.contains("goes on") && told.contains("`thalweg cluster reassign "), "{told}");

    cluster.ok(&format!("cluster reassign t:0={one},{three} --wait"));
    cluster.ok("cluster rebalance --cancel");
}

#[test]
fn an_erasure_waits_for_a_copy_that_has_a_value_and_not_yet_its_tombstone() {
    let shape = Shape::new(1, 2, 1).with("controller.balance.replicas", "false");
    let Some(cluster) = Cluster::start("erasing during a move", &shape) else { return };
    let [one, two] = [1, 2].map(|at| cluster.id_of_broker(at));
    cluster.ok("topic create t -p 1 -r 1 --config cleanup.policy=compact");
    cluster.ok(&format!("cluster reassign t:0={one} --wait"));
    finish(&mut cluster.command_of("produce t -k alice"), b"a secret\n").expect_success();
    // This ends the segment, so the value is copied before the large record and apart from it.
    cluster.ok("topic compact t");
    finish(&mut cluster.command_of("produce t -k bob"), &[b'x'; 900_000]).expect_success();
    cluster.ok("config set cluster leader.replication.throttled.rate=2000");
    cluster.ok(&format!("cluster reassign t:0={one},{two}"));
    let copy = cluster.data_directory(Party::Broker(2));
    wait_until("the copy has the value", || has_secret(&copy));

    cluster.ok("topic create other -p 1 -r 1");
    finish(&mut cluster.command_of("produce other"), b"old\n").expect_success();
    cluster.ok("topic delete-records other --all");
    cluster.ok("erase --topic other --accept-data-loss");

    let mut command = cluster.command_of("erase --topic t --record-key alice --accept-data-loss");
    let mut erasure = Watched::start(command.stdout(Stdio::null()));
    let waiting = format!("waiting for the topic t: a move is copying partition 0 to broker {two}");
    wait_until("it says what it waits for", || erasure.log().contains(&waiting));
    assert!(has_secret(&copy));
    cluster.ok("config unset cluster leader.replication.throttled.rate");
    assert!(erasure.wait_end().success(), "{}", erasure.log());
    assert!(!has_secret(&copy));
}

fn has_secret(folder: &Path) -> bool {
    let mut search = Command::new("grep");
    search.args(["--recursive", "--quiet", "--no-messages", "a secret"]).arg(folder);
    finish(&mut search, b"").status.success()
}
