//! Brokers that leave for good: emptied first, stopped, forgotten; refused where the others could not hold what they have.

use serde_json::Value;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Finished, Operator as _, Shape, finish, wait_until};

use crate::cluster::alone;

fn run(cluster: &Cluster, arguments: &str) -> Finished {
    finish(&mut cluster.command(&arguments.split(' ').collect::<Vec<_>>()), b"")
}

fn json(cluster: &Cluster, arguments: &str) -> Value {
    let output = run(cluster, &format!("{arguments} --output json")).expect_success();
    serde_json::from_str(&output).expect("JSON")
}

/// The id of the broker with most replicas, and how many it has.
fn fullest(cluster: &Cluster) -> (i64, i64) {
    let nodes = json(cluster, "cluster nodes");
    let brokers = nodes.as_array().expect("a list").iter().filter(|node| node["role"] == "broker");
    let of = |node: &Value| (node["node_id"].as_i64(), node["replicas"].as_i64());
    let counted = brokers.map(|node| (of(node).0.expect("an id"), of(node).1.expect("a count")));
    counted.max_by_key(|(_, replicas)| *replicas).expect("brokers")
}

#[test]
fn a_broker_is_emptied_stopped_and_forgotten_and_its_records_are_elsewhere() {
    let _alone = alone();
    let test = "a broker leaves for good";
    let Some(mut cluster) = Cluster::start(test, &Shape::new(1, 4, 1)) else { return };
    run(&cluster, "topic create orders --partitions 6 --replication-factor 3").expect_success();
    let records: String = (0..3000).map(|n| format!("record {n}\n")).collect();
    finish(&mut cluster.command(&["produce", "orders"]), records.as_bytes()).expect_success();
    let (leaving, held) = fullest(&cluster);
    assert!(held > 0);

    let gone = json(&cluster, &format!("cluster decommission {leaving} --wait --timeout 2m"));
    assert_eq!((&gone[0]["node_id"], &gone[0]["result"]), (&leaving.into(), &"gone".into()));

    let nodes = json(&cluster, "cluster nodes");
    let of = |id: i64| nodes.as_array().expect("a list").iter().find(|node| node["node_id"] == id);
    assert!(of(leaving).is_none(), "{nodes}");
    // It is forgotten when its session has ended; the process still closes its log.
    assert!(cluster.wait_end(Party::Broker(cluster.broker_with_id(leaving))).success());
    let read = run(&cluster, "consume orders --from earliest --count 3000 --output raw");
    let mut read: Vec<_> = read.expect_success().lines().map(str::to_owned).collect();
    read.sort();
    let mut sent: Vec<_> = records.lines().collect();
    sent.sort_unstable();
    assert!(read == sent, "{} of {} records are there", read.len(), sent.len());

    assert_eq!(json(&cluster, &format!("cluster decommission {leaving} --wait")), gone);
    let repeats =
        [format!("decommission {leaving}"), format!("unregister-broker {leaving} --disk-gone")];
    for repeat in repeats {
        let warning = run(&cluster, &format!("cluster {repeat}")).stderr;
        assert!(warning.contains("is not a registered broker"), "{repeat}: {warning}");
    }
    let unknown = run(&cluster, "cluster decommission 99");
    assert_eq!(unknown.status.code(), Some(2), "{}", unknown.stderr);

    // Three brokers for three replicas: none can go.
    let (next, _) = fullest(&cluster);
    let refused = run(&cluster, &format!("cluster decommission {next} --wait")).expect_failure();
    assert!(refused.contains("orders") && refused.contains("start 1 more"), "{refused}");
    let nodes = json(&cluster, "cluster nodes");
    let states = nodes.as_array().expect("a list").iter().map(|node| node["state"].clone());
    assert!(states.into_iter().all(|state| state == "live"), "{nodes}");
}

#[test]
fn faulty_moves_are_refused_whole_and_a_decommission_outlasts_its_command() {
    let _alone = alone();
    let Some(mut cluster) = Cluster::start("watching moves", &Shape::new(1, 2, 1)) else { return };
    let (first, second) = (cluster.id_of_broker(1), cluster.id_of_broker(2));
    cluster.ok("topic create t --partitions 2 --replication-factor 1");
    cluster.ok(&format!("cluster reassign t:0={first} t:1={first} --wait"));
    let records = format!("{}\n", "x".repeat(99_999)).repeat(60);
    finish(&mut cluster.command_of("produce t --partition 0"), records.as_bytes()).expect_success();

    let entry = |topic, partition, id| serde_json::json!({ "topic": topic, "partition": partition, "replicas": [id] });
    let mut entries = vec![
        entry("t", 0, second),
        entry("t", 1, 99),
        entry("nowhere", 0, second),
        entry("t", 1, second),
    ];
    let assert_refused = |entries: &[Value], flags: &str, code, fault: &str| {
        let file = serde_json::json!({ "partitions": entries }).to_string();
        let mut command =
            cluster.command_of(&format!("cluster reassign --file /dev/stdin {flags}"));
        let ended = finish(&mut command, file.as_bytes());
        let said = format!("{}{}", String::from_utf8_lossy(&ended.stdout), ended.stderr);
        let named = ["no broker 99", "nowhere", "more than once", "nothing was changed", fault];
        assert!(
            ended.status.code() == Some(code) && named.iter().all(|it| said.contains(it)),
            "{said}"
        );
        assert_eq!(cluster.partition("t", 0)["replicas"], Value::from([first]));
    };
    assert_refused(&entries, "--dry-run", 1, "3 of 4");
    assert_refused(&entries, "", 1, "3 of 4");
    entries.extend([entry("t", -1, second), Value::Null]);
    assert_refused(&entries, "", 2, "entry 6");

    let share_of = |cluster: &Cluster, id: i64| {
        let nodes = cluster.json("cluster nodes");
        nodes.iter().find(|node| node["node_id"] == id).expect("it is listed")["bytes_share"]
            .as_f64()
    };
    wait_until("the first broker has all bytes", || share_of(&cluster, first) > Some(0.99));
    cluster.ok("config set cluster leader.replication.throttled.rate=10000");
    let mut waiting = cluster.command_of(&format!("cluster reassign t:0={second} --wait"));
    let waiting = std::thread::spawn(move || finish(&mut waiting, b""));
    wait_until("the move is cancelled", || {
        run(&cluster, "cluster reassign --cancel t:0").status.success()
    });
    let ended = waiting.join().expect("it ends");
    let said = String::from_utf8_lossy(&ended.stdout);
    assert!(!ended.status.success() && said.contains("was cancelled"), "{said}");

    let said = run(&cluster, &format!("cluster decommission {first} --wait --timeout 1ms"))
        .expect_failure();
    assert!(said.contains("the moves go on"), "{said}");
    wait_until("the move has a reason and a size", || {
        let moves = cluster.json("cluster reassignments");
        moves.iter().any(|it| {
            it["reason"] == "decommission" && it["total_bytes"].as_u64() > Some(5_000_000)
        })
    });
    for flags in ["--execute --throttle 5kB", "--execute"] {
        run(&cluster, &format!("cluster rebalance {flags} --timeout 1ms")).expect_failure();
        wait_until("the throttle shows", || {
            run(&cluster, "cluster reassignments").stderr.contains("throttled to 5")
        });
    }
    let said = run(&cluster, "cluster rebalance --cancel").stderr;
    assert!(said.contains(&format!("broker {first} is being decommissioned")), "{said}");

    cluster.kill(Party::Controller(1));
    assert_eq!(share_of(&cluster, first), None, "the list needs no controller");
    cluster.restart(Party::Controller(1));
    wait_until("the throttle is lifted", || {
        run(&cluster, "config unset cluster leader.replication.throttled.rate").status.success()
    });
    assert!(cluster.wait_end(Party::Broker(1)).success());
    assert_eq!(cluster.ok("consume t").lines().count(), 60);
}
