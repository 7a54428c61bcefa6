//! Kafka's `acks=1` is as safe as `acks=all`, unless a config says otherwise.

use std::net::SocketAddr;

use thalweg_kafka::messages::{ProduceRequest, ProduceResponse};
use thalweg_record::BatchBuilder;
use thalweg_testkit::network::Party;
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Cluster, Operator as _, Shape, finish};
use thalweg_types::{CompressionType, ErrorCode, Timestamp};

use crate::hostile::words::produce_request;

async fn produce(address: SocketAddr) -> ErrorCode {
    let mut builder = BatchBuilder::new(CompressionType::None);
    builder.push(Timestamp(1), None, Some(b"value"), &[]).expect("it is small");
    let batch = builder.finish().expect("it has a record");
    let request = ProduceRequest { acks: 1, timeout_ms: 0, ..produce_request("t", &[&batch]) };
    let mut connection = Connection::open(address, "acks").await.expect("it listens");
    let response: ProduceResponse = connection.call(9, request).await.expect("it answers");
    ErrorCode::from_code(response.responses[0].partition_responses[0].error_code).expect("a code")
}

#[tokio::test]
async fn the_leader_alone_acknowledges_nothing_unless_that_is_asked_for() {
    let shape = Shape::new(1, 2, 1).with("controller.balance.replicas", "false");
    let Some(mut cluster) = Cluster::start("acks=1", &shape) else { return };
    cluster.ok("topic create t -p 1 -r 2 -c min.insync.replicas=2");
    cluster.wait_in_sync("t", 0, 2);
    let leader = cluster.broker_with_id(cluster.partition("t", 0)["leader"].as_i64().unwrap());
    let (follower, nodes) =
        (Party::Broker(3 - leader), [cluster.kafka(leader), cluster.gateway_kafka(1)]);
    let both = async || <[_; 2]>::from(tokio::join!(produce(nodes[0]), produce(nodes[1])));

    cluster.pause(follower);
    // Which error it is depends on how soon the follower is missed.
    assert!(!both().await.contains(&ErrorCode::None));
    cluster.resume(follower);
    cluster.terminate(follower);
    cluster.wait_in_sync("t", 0, 1);
    cluster.ok("config set topic t thalweg.acks.one=all");
    assert_eq!(both().await, [ErrorCode::NotEnoughReplicas; 2]);
    finish(&mut cluster.command_of("produce t --acks 1"), b"by gRPC\n").expect_success();

    cluster.ok("config set cluster thalweg.acks.one=leader");
    assert_eq!(both().await, [ErrorCode::NotEnoughReplicas; 2], "the topic's own value holds");
    cluster.ok("config unset topic t thalweg.acks.one");
    assert_eq!(both().await, [ErrorCode::None; 2]);
}
