//! Partitions whose folders are still being made, cannot be made, or are taken away.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use thalweg_kafka::messages::create_topics::CreatableTopic;
use thalweg_kafka::messages::{
    CreateTopicsRequest, CreateTopicsResponse, ProduceRequest, ProduceResponse,
};
use thalweg_record::BatchBuilder;
use thalweg_testkit::cluster::get;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Server, Shape, finish};
use thalweg_types::{CompressionType, ErrorCode, Timestamp};

use crate::hostile::wire::{Arrival, Connection, PATIENCE, decode, frame};
use crate::hostile::witness::{VICTIM, Witness};
use crate::hostile::words::{CREATE_TOPICS, PRODUCE, create_request, new_topic, produce_request};

fn creation(topic: &str, num_partitions: i32) -> CreateTopicsRequest {
    let topic = CreatableTopic { num_partitions, ..new_topic(topic) };
    CreateTopicsRequest { validate_only: false, ..create_request(vec![topic]) }
}

fn one_record(topic: &str, partition: i32) -> ProduceRequest {
    let mut batch = BatchBuilder::new(CompressionType::None);
    batch.push(Timestamp(1), None, Some(b"value"), &[]).expect("fits");
    let mut request = produce_request(topic, &[&batch.finish().expect("not empty")]);
    request.topic_data[0].partition_data[0].index = partition;
    request
}

/// In one step, so that no file that the server makes meanwhile is in the way.
fn take_away(directory: &Path) {
    fs::rename(directory, directory.with_extension("gone")).expect("it is there");
}

fn eventually(what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < PATIENCE, "never: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A producer and `thalweg doctor` are both given this reason.
fn assert_refused(server: &Server, topic: &str, reason: &str) {
    let answer: ProduceResponse =
        Connection::open(server.kafka()).call(PRODUCE, one_record(topic, 0));
    let partition = &answer.responses[0].partition_responses[0];
    assert_eq!(partition.error_code, ErrorCode::KafkaStorageError.code());
    assert!(
        partition.error_message.as_ref().is_some_and(|text| text.contains(reason)),
        "{partition:?}"
    );
    let doctor =
        finish(&mut server.command(&["doctor", "--json", "--to", &server.grpc().to_string()]), b"");
    let said = String::from_utf8_lossy(&doctor.stdout);
    assert!(!doctor.status.success() && said.contains(reason), "{said}{}", doctor.stderr);
}

#[test]
fn records_wait_in_order_for_new_partitions_before_and_after_a_crash() {
    const PARTITIONS: i32 = 5_000;
    let Some(mut server) = Server::start("many new partitions") else { return };
    let witness = Witness::begin(server.kafka());
    let logs = server.data_directory().join("logs");
    let mut creator = Connection::open(server.kafka());
    creator.send(&frame(creation("wide", PARTITIONS), CREATE_TOPICS));
    eventually("the first folder is made", || logs.join("wide-0").exists());
    assert_appended_in_order(&server, PARTITIONS - 1);
    server.kill();
    server.restart();
    witness.again(server.kafka()).works();
    assert_appended_in_order(&server, PARTITIONS - 2);
}

fn assert_appended_in_order(server: &Server, partition: i32) {
    let mut producer = Connection::open(server.kafka());
    for _ in 0..100 {
        producer.send(&frame(one_record("wide", partition), PRODUCE));
    }
    for offset in 0..100 {
        let Arrival::Frame(answer) = producer.receive(PATIENCE) else { panic!("no answer") };
        let answer: ProduceResponse = decode(PRODUCE, answer);
        let partition = &answer.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (0, offset));
    }
}

#[test]
fn a_topic_that_cannot_be_hosted_is_reported_and_served_once_it_can() {
    let Some(server) = Server::start("a topic that cannot be hosted") else { return };
    let in_the_way =
        ["by-kafka-0", "by-grpc-0"].map(|name| server.data_directory().join("logs").join(name));
    in_the_way.iter().for_each(|path| fs::write(path, "no folder").unwrap());

    let mut client = Connection::open(server.kafka());
    let created: CreateTopicsResponse = client.call(CREATE_TOPICS, creation("by-kafka", 1));
    assert_eq!(created.topics[0].error_code, ErrorCode::KafkaStorageError.code());
    let said = finish(&mut server.command(&["topic", "create", "by-grpc"]), b"").expect_failure();
    assert!(said.contains("cannot host partition by-grpc-0"), "{said}");
    assert_refused(&server, "by-kafka", "cannot host partition by-kafka-0");

    fs::remove_file(&in_the_way[0]).unwrap();
    eventually("it takes a record", || {
        let answer: ProduceResponse = client.call(PRODUCE, one_record("by-kafka", 0));
        answer.responses[0].partition_responses[0].error_code == 0
    });
}

#[test]
fn a_server_whose_data_directory_is_taken_away_refuses_and_says_why() {
    let Some(server) = Server::start("a data directory that is removed") else { return };
    Witness::begin(server.kafka());
    take_away(&server.data_directory());

    eventually("both logs are missed", || {
        let readiness = get(server.http(), "/readyz").unwrap();
        readiness.contains("was removed") && readiness.contains("metadata cannot change")
    });
    assert_refused(&server, VICTIM, "was removed");

    // A change stops the controller. The broker's lease then ends within three quarters of a session.
    finish(&mut server.command(&["config", "set", "topic", VICTIM, "retention.ms=1d"]), b"")
        .expect_failure();
    eventually("heartbeats fail", || {
        server.whole_log().contains("heartbeat to the controller failed")
    });
    std::thread::sleep(Duration::from_secs(7));
    assert_refused(&server, VICTIM, "was removed");
}

#[test]
fn new_partitions_are_not_placed_on_a_broker_that_has_lost_its_directory() {
    let Some(cluster) = Cluster::start("a broker's directory", &Shape::new(1, 2, 1)) else {
        return;
    };
    take_away(&cluster.data_directory(Party::Broker(1)));
    cluster.wait_readiness(Party::Broker(1), false, "was removed");

    let mut client = Connection::open(cluster.kafka(2));
    eventually("the controller counts one broker", || {
        let twice = CreatableTopic { replication_factor: 2, ..new_topic("twice") };
        let checked: CreateTopicsResponse = client.call(CREATE_TOPICS, create_request(vec![twice]));
        checked.topics[0].error_code == ErrorCode::InvalidReplicationFactor.code()
    });
    let _: CreateTopicsResponse = client.call(CREATE_TOPICS, creation("new", 4));
    for partition in 0..4 {
        let answer: ProduceResponse = client.call(PRODUCE, one_record("new", partition));
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    }

    take_away(&cluster.data_directory(Party::Broker(2)));
    eventually("no topic is taken any more", || {
        let checked: CreateTopicsResponse =
            client.call(CREATE_TOPICS, create_request(vec![new_topic("late")]));
        checked.topics[0].error_code == ErrorCode::KafkaStorageError.code()
    });
}
