//! A new cluster replicates its topics and gives leadership back, without any setting for either.

use std::process::Command;

use serde_json::json;
use thalweg_kafka::messages::create_topics::CreatableTopic;
use thalweg_kafka::messages::{CreateTopicsRequest, CreateTopicsResponse};
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Cluster, Grpcurl, Operator as _, Shape, finish, kcat, wait_repeatable, wait_until,
};

use super::alone;
use crate::hostile::wire::Connection;

fn replica_count(cluster: &Cluster, topic: &str) -> Option<usize> {
    cluster.partition(topic, 0)["replicas"].as_array().map(Vec::len)
}

#[test]
fn topics_get_three_replicas_by_every_door_and_leaders_return() {
    let _alone = alone();
    let test = "the defaults of a new cluster";
    let shape = Shape::new(1, 3, 1).with("controller.balance.interval_ms", "300");
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    let Some(grpcurl) = Grpcurl::find(cluster.grpc(1), test) else { return };
    let Some(mut kcat) = kcat(cluster.kafka(1), test) else { return };

    cluster.ok("topic create command-line");
    finish(kcat.args(["-P", "-t", "kafka-producer"]), b"hello\n").expect_success();
    let topic = CreatableTopic {
        name: "kafka-admin".into(),
        num_partitions: -1,
        replication_factor: -1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let _: CreateTopicsResponse = Connection::open(cluster.gateway_kafka(1)).call(7, request);
    grpcurl.call("thalweg.admin.v1.Admin/CreateTopics", &json!({"topics": [{"name": "grpc"}]}));
    let http = cluster.http(Party::Gateway(1));
    let address = format!("http://{http}/v1/topics/http/records?create_topic=true");
    finish(Command::new("curl").args(["-fsS", &address, "-d", "hello"]), b"").expect_success();
    for topic in ["command-line", "kafka-producer", "kafka-admin", "grpc", "http"] {
        assert_eq!(replica_count(&cluster, topic), Some(3), "{topic}");
    }

    let (preferred, _) = cluster.replicas_of("http", 0).expect("it has a leader");
    let leader = |cluster: &Cluster| cluster.replicas_of("http", 0).map(|(leader, _)| leader);
    cluster.kill(Party::Broker(preferred));
    wait_repeatable("another broker leads", || leader(&cluster).is_some_and(|it| it != preferred));
    cluster.ok("topic create during-an-outage");
    assert_eq!(replica_count(&cluster, "during-an-outage"), Some(3));
    cluster.restart(Party::Broker(preferred));
    wait_repeatable("the preferred leader leads again", || leader(&cluster) == Some(preferred));

    cluster.ok("topic create asked --replication-factor 1");
    assert_eq!(replica_count(&cluster, "asked"), Some(1));
}

#[test]
fn a_cluster_that_began_with_one_broker_outlives_it_and_can_shrink_again() {
    let _alone = alone();
    let shape = Shape::new(1, 3, 1)
        .coordinators(1)
        .with("broker.offsets_topic_partitions", "1")
        .with("broker.transactions_topic_partitions", "1");
    let Some(mut cluster) = Cluster::prepare("one broker, then three", &shape) else { return };
    let (first, later) = (Party::Broker(1), [Party::Broker(2), Party::Broker(3)]);
    cluster.start_together(&[
        Party::Controller(1),
        first,
        Party::Coordinator(1),
        Party::Gateway(1),
    ]);
    let write = |cluster: &Cluster, line: &[u8]| {
        finish(&mut cluster.command_of("produce orders --create-topic"), line).expect_success();
    };
    write(&cluster, b"one\n");
    cluster.ok("group reset billing --topic orders --to latest");
    // It uses transactions, queues and schemas.
    cluster.ok("cluster test");

    cluster.start_together(&later);
    for topic in cluster.json("topic list --internal") {
        let name = topic["name"].as_str().expect("a name");
        wait_until("it has three replicas in sync", || {
            cluster.partition(name, 0)["in_sync_replicas"].as_array().map(Vec::len) == Some(3)
        });
    }
    cluster.kill(first);
    write(&cluster, b"two\n");
    assert_eq!(cluster.ok("consume orders"), "one\ntwo\n");
    cluster.wait_in_sync("__consumer_offsets", 0, 2);
    assert_eq!(cluster.ok("consume orders --group billing --count 1"), "two\n");
    cluster.ok("cluster test");

    let leaving = [1, 2].map(|broker| cluster.id_of_broker(broker));
    cluster
        .ok(&format!("cluster decommission {} {} --wait --keep-running", leaving[0], leaving[1]));
    write(&cluster, b"three\n");
    assert_eq!(cluster.ok("consume orders"), "one\ntwo\nthree\n");
}
