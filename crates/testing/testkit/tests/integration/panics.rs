//! Planted panics in real processes: each ends its node or fails one request, and no test overlooks it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use serde_json::Value;
use tempfile::TempDir;
use thalweg_kafka::messages::{MetadataRequest, MetadataResponse};
use thalweg_testkit::cluster::get;
use thalweg_testkit::network::Party;
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Cluster, Operator, Server, Shape, finish, wait_until};

const VARIABLE: &str = "THALWEG_PLANTED_PANIC";

/// The file that tells a node where to panic.
struct Trap {
    file: String,
    _folder: TempDir,
}

impl Trap {
    fn new() -> Self {
        let folder = TempDir::new().expect("a temporary directory");
        Self { file: format!("{}/place", folder.path().display()), _folder: folder }
    }

    fn server(&self, settings: &[(&str, &str)]) -> Option<Server> {
        Server::start_with_environment("panics", settings, &[(VARIABLE, &self.file)])
    }

    fn set(&self, place: &str) {
        std::fs::write(&self.file, place).expect("the folder is writable");
    }
}

fn produce(to: &impl Operator, value: &str) {
    finish(&mut to.command_of("produce orders -k key"), value.as_bytes()).expect_success();
}

#[test]
fn a_node_exits_when_a_task_that_it_needs_panics_and_then_starts_with_all_its_records() {
    let trap = Trap::new();
    let Some(mut server) = trap.server(&[("operations.log_format", "json")]) else { return };
    server.expect_panic();
    server.ok("topic create orders --partitions 1");
    let places = [
        "the segment writer",
        "the heartbeat task",
        "a change to a partition",
        "the metadata stream",
        "a task of the quorum",
        "the controller's decision task",
        "the task that loads groups",
        "a gRPC listener",
    ];
    for (number, place) in (1..).zip(places) {
        produce(&server, place);
        trap.set(place);
        // This gives the idle tasks some work. The node may end before it answers.
        finish(&mut server.command_of(&format!("topic create t{number}")), b"");
        assert_eq!(server.wait_end().code(), Some(70), "{place}");
        let last: Value = serde_json::from_str(server.log().lines().last().unwrap()).unwrap();
        let message = last["message"].as_str().unwrap();
        assert!(message.starts_with("process is exiting") && message.contains(place), "{message}");
        server.restart();
        assert_eq!(server.end_offset("orders", 0), number, "{place}");
    }
}

#[test]
fn producers_go_on_when_their_leader_loses_its_segment_writer() {
    let Some(mut cluster) = Cluster::prepare("panics", &Shape::new(1, 3, 1)) else { return };
    let traps = [1, 2, 3].map(|broker| {
        let trap = Trap::new();
        cluster.set_variable(Party::Broker(broker), VARIABLE, Some(&trap.file));
        trap
    });
    cluster.start_all();
    cluster.ok("topic create orders --partitions 1");
    produce(&cluster, "before");
    let leader = cluster.broker_with_id(cluster.partition("orders", 0)["leader"].as_i64().unwrap());
    cluster.expect_panic(Party::Broker(leader));
    traps[leader - 1].set("the segment writer");
    assert_eq!(cluster.wait_end(Party::Broker(leader)).code(), Some(70));
    produce(&cluster, "after");
    cluster.restart(Party::Broker(leader));
    cluster.wait_in_sync("orders", 0, 3);
    assert_eq!(cluster.end_offset("orders", 0), 2);
}

#[tokio::test]
async fn a_request_that_panics_fails_alone_and_is_counted() {
    let trap = Trap::new();
    let Some(mut server) = trap.server(&[]) else { return };
    server.expect_panic();

    // The first is a gateway's call, and the second the controller's decision.
    let create = "topic create orders --partitions 1 --config cleanup.policy=compact";
    for place in ["Admin/CreateTopic", "create_topics"] {
        trap.set(place);
        let said = finish(&mut server.command_of(create), b"").expect_failure();
        assert!(said.contains("internal error") && !said.contains("planted"), "{said}");
    }
    server.ok(create);

    trap.set("/topics/orders");
    assert!(get(server.http(), "/topics/orders/records").unwrap().starts_with("internal error"));

    let connect = async || Connection::open(server.kafka(), "panics").await.unwrap();
    let connections = [(connect().await, false), (connect().await, true)];
    trap.set("a Kafka request");
    for (mut connection, is_answered) in connections {
        let response = connection.call::<_, MetadataResponse>(9, MetadataRequest::default()).await;
        assert_eq!(response.is_ok(), is_answered);
    }

    produce(&server, "first\nsecond");
    trap.set("a round of compaction");
    let said = finish(&mut server.command_of("topic compact orders"), b"").expect_failure();
    assert!(said.contains("internal error"), "{said}");
    server.ok("topic compact orders");

    produce(&server, "third");
    assert!(get(server.http(), "/metrics").unwrap().contains("\nthalweg_panics_total 5\n"));
    assert!(server.terminate().success());
}

#[test]
fn a_test_fails_on_a_panic_that_it_does_not_expect_whatever_the_log_filter() {
    for place in ["/healthz", "the heartbeat task"] {
        let trap = Trap::new();
        let Some(server) = trap.server(&[("operations.log_filter", "off")]) else { return };
        trap.set(place);
        let _ = get(server.http(), "/healthz");
        wait_until("the server has panicked", || server.whole_log().contains(place));
        let failure = catch_unwind(AssertUnwindSafe(|| drop(server))).unwrap_err();
        assert!(failure.downcast_ref::<String>().unwrap().contains(place));
    }
}
