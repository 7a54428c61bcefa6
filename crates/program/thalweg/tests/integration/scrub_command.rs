//! `thalweg topic scrub` and `doctor` on segments with flipped bytes.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use serde_json::Value;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Server, Shape};

use crate::log_commands::flip;
use crate::shell::{Shell, assert_says};

/// The scrub also moves the records from the journal to the segment.
fn create_orders(shell: &Shell, options: &str) {
    shell.ok(&format!("topic create orders {options}"));
    shell.fill("orders");
    assert_says(&shell.ok("topic scrub orders"), "intact");
}

/// Afterwards the records are only on disk.
fn restart(server: &mut Server) {
    server.terminate();
    server.restart();
}

fn segment(data_dir: &Path) -> PathBuf {
    data_dir.join("logs/orders-0/00000000000000000000.log")
}

fn damage_record(data_dir: &Path, offset: i64) {
    let (path, value) = (segment(data_dir), format!("{offset:040}"));
    let position = memchr::memmem::find(&fs::read(&path).expect("a segment"), value.as_bytes());
    flip(&path, position.expect("the record is in it") as u64);
}

/// Of all replicas.
fn ranges(report: &Value, state: &str) -> Vec<RangeInclusive<i64>> {
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let offset = |value: &Value| value.as_i64().expect("an offset");
    let all = list(report).into_iter().flat_map(|replica| list(&replica["damage"]));
    all.filter(|it| it["state"] == state)
        .map(|it| offset(&it["first_offset"])..=offset(&it["last_offset"]))
        .collect()
}

fn values_without(lost: &[RangeInclusive<i64>]) -> Vec<i64> {
    (0..2_000).filter(|value| !lost.iter().any(|range| range.contains(value))).collect()
}

#[test]
fn a_single_node_repairs_records_that_it_still_has_in_memory() {
    let Some((mut server, shell)) = Shell::standalone(&[]) else { return };
    create_orders(&shell, "");
    damage_record(&server.data_directory(), 500);
    assert_says(&shell.ok("topic scrub orders --accept-data-loss"), "repaired");
    restart(&mut server);
    assert_eq!(shell.values("orders"), values_without(&[]));
}

#[test]
fn a_single_node_names_lost_records_and_serves_the_rest_until_the_loss_is_accepted() {
    let Some((mut server, shell)) = Shell::standalone(&[]) else { return };
    create_orders(&shell, "");
    restart(&mut server);
    damage_record(&server.data_directory(), 500);
    damage_record(&server.data_directory(), 1_500);

    let report = shell.json_with_code("topic scrub orders", 1);
    let lost = ranges(&report, "lost");
    assert!(lost.len() == 2 && lost[0].contains(&500) && lost[1].contains(&1_500), "{report}");
    let (first, last) = lost[0].clone().into_inner();
    let count = last - first + 1;
    assert!(count < 50, "only one batch is lost: {report}");
    let finding = format!(
        "orders-0 on broker 1 is damaged at offsets {first} to {last} ({count} records); lost"
    );
    assert_says(&shell.fails("doctor", 1), &finding);

    restart(&mut server);
    assert_says(&shell.until("doctor", &finding), "orders --partition 0 --accept-data-loss");
    assert_says(&shell.fails("consume orders", 1), "CORRUPT_MESSAGE");
    assert_eq!(shell.values(&format!("orders --count {first}")), Vec::from_iter(0..first));
    let next = lost[1].end() + 1;
    assert_eq!(shell.values(&format!("orders --from {next}")), Vec::from_iter(next..2_000));

    assert_eq!(ranges(&shell.json("topic scrub orders --accept-data-loss"), "dropped"), lost);
    assert_eq!(shell.values("orders"), values_without(&lost));
    assert_says(&shell.ok("topic scrub orders"), "intact");
    assert!(!shell.until("doctor", "was damaged").contains("is damaged"));
}

#[test]
fn compaction_stops_at_damage_until_the_loss_is_accepted() {
    let Some((mut server, shell)) = Shell::standalone(&[]) else { return };
    create_orders(&shell, "--config cleanup.policy=compact");
    restart(&mut server);
    damage_record(&server.data_directory(), 500);
    assert_says(&shell.fails("topic compact orders", 1), "run `thalweg topic scrub orders`");
    assert_says(&shell.fails("doctor", 1), "cannot compact orders-0 on broker 1");
    assert_says(&shell.ok("topic scrub orders --accept-data-loss"), "dropped");
    shell.ok("topic compact orders");
}

#[test]
fn replicas_repair_each_other_and_nothing_is_dropped_while_one_may_have_it() {
    let Some(mut cluster) = Cluster::start("repairs", &Shape::new(1, 3, 1)) else { return };
    let shell = Shell(cluster.grpc(1));
    create_orders(&shell, "--replication-factor 3");
    let dirs = [1, 2, 3].map(|number| cluster.data_directory(Party::Broker(number)));
    let whole = fs::read(segment(&dirs[0])).unwrap();
    let are_whole = || dirs.iter().all(|dir| fs::read(segment(dir)).unwrap() == whole);

    damage_record(&dirs[0], 500);
    let repaired = ranges(&shell.json("topic scrub orders"), "repaired");
    assert!(repaired.len() == 1 && repaired[0].contains(&500), "{repaired:?}");
    assert!(are_whole());

    // Or they would supply the records from memory.
    for party in [Party::Broker(1), Party::Broker(2)] {
        cluster.terminate(party);
        cluster.restart(party);
        shell.until("cluster status --output json", r#""under_replicated": 0"#);
    }
    cluster.terminate(Party::Broker(3));
    dirs[..2].iter().for_each(|dir| damage_record(dir, 700));
    let refusal = shell.fails("topic scrub orders --accept-data-loss", 1);
    assert_says(&refusal, "may have the records, but is offline");
    assert_says(&refusal, "nothing was dropped from orders-0");
    cluster.restart(Party::Broker(3));
    shell.until("topic scrub orders", "scrubbed 3 replicas");
    assert!(are_whole());

    dirs.iter().for_each(|dir| damage_record(dir, 900));
    let lost = ranges(&shell.json_with_code("topic scrub orders", 1), "lost");
    assert_eq!(lost.len(), 3);
    // One replica also loses the next batch, which the other must supply.
    damage_record(&dirs[0], lost[0].end() + 1);
    cluster.terminate(Party::Broker(3));
    let report = shell.json_with_code("topic scrub orders", 1);
    let live = report.as_array().unwrap().iter().filter(|replica| replica["error"].is_null());
    let live: Vec<_> = live.map(|replica| replica["node_id"].to_string()).collect();
    shell.ok(&format!("cluster reassign orders:0={} --wait --timeout 20s", live.join(",")));
    assert_eq!(ranges(&shell.json("topic scrub orders --accept-data-loss"), "dropped"), lost[..2]);
    assert_eq!(shell.values("orders"), values_without(&lost));
}
