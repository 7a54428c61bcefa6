//! Commands on a topic of which one partition has no leader.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, Shape, Watched, finish, wait_repeatable};

use crate::shell::{Shell, assert_says};
use crate::txn_command::producer::Producer;

#[test]
fn the_other_partitions_are_printed_and_it_is_taken_up_when_it_returns() {
    let Some(mut cluster) =
        Cluster::start("a partition without a leader", &Shape::new(1, 2, 1).short_sessions())
    else {
        return;
    };
    let shell = Shell(cluster.grpc(1));
    shell.ok("topic create t --partitions 2 --replication-factor 1");
    for partition in 0..2 {
        let line = format!("value {partition}");
        finish(&mut shell.command(&format!("produce t -p {partition}")), line.as_bytes())
            .expect_success();
    }
    let holder = Party::Broker(
        cluster.broker_with_id(cluster.partition("t", 1)["leader"].as_i64().unwrap()),
    );
    cluster.kill(holder);
    wait_repeatable("the partition has no leader", || cluster.partition("t", 1)["leader"] == -1);

    let direct = format!("--kafka {}", cluster.gateway_bootstrap());
    let ways = ["", "--contains value", &direct];
    let start = |flags: String| {
        let mut command = shell.command(&format!("consume t {flags}"));
        Watched::start(command.stdout(Stdio::piped()))
    };
    let followers = ways.map(|way| start(format!("{way} --follow --count 2")));
    for mut reader in ways.map(|way| start(way.to_owned())) {
        let read = std::io::read_to_string(reader.child.stdout.take().unwrap()).unwrap();
        assert_eq!((reader.wait_end().code(), read.as_str()), (Some(1), "value 0\n"));
        assert_says(&reader.log(), "nothing was read from t-1");
    }
    cluster.restart(holder);
    for mut follower in followers {
        let lines =
            BufReader::new(follower.child.stdout.take().unwrap()).lines().map(Result::unwrap);
        assert_eq!(Vec::from_iter(lines), ["value 0", "value 1"]);
        assert!(follower.wait_end().success());
    }
}

#[test]
fn a_restore_and_an_abort_that_do_not_reach_it_report_no_success() {
    let shape = Shape::new(1, 3, 1)
        .short_sessions()
        .coordinators(1)
        .with("broker.transactions_topic_partitions", "1");
    let Some(mut cluster) = Cluster::start("claims without a leader", &shape) else { return };
    let shell = Shell(cluster.grpc(1));
    shell.ok("topic create t --partitions 1 --replication-factor 1");
    shell.ok("topic create old --partitions 3 --replication-factor 1");
    shell.ok("topic delete old");
    Producer::start(shell.0, "open", 0).send("1").unwrap();
    let holder = cluster.broker_with_id(cluster.partition("t", 0)["leader"].as_i64().unwrap());
    cluster.kill(Party::Broker(holder));
    wait_repeatable("the partition has no leader", || cluster.partition("t", 0)["leader"] == -1);
    std::thread::scope(|scope| {
        scope.spawn(|| assert_says(&shell.fails("topic restore old", 1), "without a leader"));
        assert_says(&shell.fails("txn abort open --accept-data-loss", 1), "has not reached t-0");
    });
}
