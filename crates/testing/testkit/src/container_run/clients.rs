//! Clients of every kind through the published ports: what one has written the others read, byte for byte, and groups share what there is.

use std::net::TcpListener;
use std::process::Command;

use serde_json::json;

use crate::client::{Client, Library, kcat};
use crate::containers::Containers;
use crate::grpcurl::Grpcurl;
use crate::members::{Member, assert_owned_by_one, wait_until_read};
use crate::process::finish;
use crate::record_line::{RecordLine, sample};

/// Of every topic here.
const PARTITIONS: i32 = 3;
const RECORDS: usize = 200;

/// Says which program is missing.
const TEST: &str = "clients of containers";

/// # Panics
/// When a client is missing or sees something wrong.
pub fn clients(containers: &Containers) {
    nothing_starts_while_a_port_is_taken(containers);
    containers.up(&[]);
    let grpc = installed(Client::find(Library::PythonGrpc, TEST));
    let kafka = Library::ALL.map(|library| installed(Client::find(library, TEST)));
    let [librdkafka, ..] = &kafka;

    // Before any Kafka client has asked for a coordinator.
    subscribes(&grpc, containers);
    let address = |client: &Client| match client.library() {
        Library::PythonGrpc => containers.grpc(),
        _ => containers.kafka(),
    };
    let mut every = kafka.to_vec();
    every.push(grpc);
    for writer in &every {
        let topic = format!("by-{:?}", writer.library());
        writer.run(address(writer), "create", &[&topic, &PARTITIONS.to_string()]).expect_success();
        let records = sample(RECORDS);
        for partition in 0..PARTITIONS {
            let offsets = writer.produce(address(writer), &topic, partition, "zstd", &records);
            assert!(offsets.iter().copied().eq(0..RECORDS as i64), "{topic}: {offsets:?}");
        }
        for reader in &every {
            let read = reader.consume(address(reader), &topic, PARTITIONS - 1, 0, RECORDS);
            assert_same(&topic, &read, &records);
        }
        let described = writer.run(address(writer), "describe", &[&topic]).expect_success();
        assert_eq!(described.lines().count(), PARTITIONS as usize, "{described}");
        eprintln!("{:?}: written, read by all, described", writer.library());
    }
    for strategy in ["range", "cooperative-sticky", "consumer"] {
        shares(librdkafka, containers, strategy);
    }
    lines_by_kcat(containers);
    calls_by_grpcurl(containers);
    for client in &every {
        let topic = format!("by-{:?}", client.library());
        client.run(address(client), "delete", &[&topic]).expect_success();
    }
}

fn nothing_starts_while_a_port_is_taken(containers: &Containers) {
    let _taken = TcpListener::bind(containers.grpc()).expect("the port was free");
    let said = containers.run_script("cluster", &["up"]).expect_failure();
    assert!(said.contains("is in use") && said.contains("THALWEG_GRPC_PORT"), "{said}");
    assert!(containers.of("controller-1").is_empty());
}

fn installed<T>(found: Option<T>) -> T {
    found.expect("a client is missing: run scripts/dev/install-test-clients")
}

fn assert_same(topic: &str, read: &[(i64, RecordLine)], written: &[RecordLine]) {
    assert_eq!(read.len(), written.len(), "{topic}");
    for ((offset, read), (expected, written)) in read.iter().zip((0..).zip(written)) {
        assert_eq!((*offset, read), (expected, written), "{topic}");
    }
}

/// A member over gRPC reads everything, and what it has acknowledged is committed.
fn subscribes(grpc: &Client, containers: &Containers) {
    let (address, topic, group) = (containers.grpc(), "subscribed", "subscribers");
    grpc.run(address, "create", &[topic, &PARTITIONS.to_string()]).expect_success();
    for partition in 0..PARTITIONS {
        grpc.produce(address, topic, partition, "none", &sample(RECORDS));
    }
    let count = RECORDS * PARTITIONS as usize;
    let arguments = [topic, group, &count.to_string()];
    let read = grpc.run(address, "subscribe", &arguments).expect_success();
    assert_eq!(read.lines().count(), count, "every record once");
    let committed = grpc.run(address, "committed", &[topic, group]).expect_success();
    let expected: String = (0..PARTITIONS).map(|p| format!("committed {p} {RECORDS}\n")).collect();
    assert_eq!(committed, expected);
    eprintln!("gRPC group: {count} records read and committed");
}

/// Two members of a group read all of a topic, each partition owned by one at a time.
fn shares(client: &Client, containers: &Containers, strategy: &str) {
    let topic = format!("by-{:?}", client.library());
    let join = || Member::join(client, containers.kafka(), &topic, strategy, strategy);
    let mut members = vec![join(), join()];
    wait_until_read(&members, PARTITIONS, RECORDS as i64);
    for member in &mut members {
        member.leave();
    }
    assert_owned_by_one(&members);
    eprintln!("group by {strategy}: everything read");
}

fn lines_by_kcat(containers: &Containers) {
    let run = |arguments: &[&str], input: &[u8]| {
        let mut command: Command = installed(kcat(containers.kafka(), TEST));
        finish(command.args(arguments), input).expect_success()
    };
    let lines: String = (0..5_000).map(|i| format!("line {i}\n")).collect();
    run(&["-P", "-t", "lines", "-p", "0", "-z", "lz4", "-X", "acks=all"], lines.as_bytes());
    let read = run(&["-C", "-t", "lines", "-p", "0", "-o", "beginning", "-e", "-q"], b"");
    assert!(read == lines, "kcat: {} bytes came back of {}", read.len(), lines.len());
    eprintln!("kcat: {} bytes there and back", read.len());
}

fn calls_by_grpcurl(containers: &Containers) {
    let grpcurl = installed(Grpcurl::find(containers.grpc(), TEST));
    let services = grpcurl.services();
    assert!(services.iter().any(|name| name == "thalweg.admin.v1.Admin"), "{services:?}");
    let value = Grpcurl::encode_bytes(b"by hand");
    let produced = grpcurl.call(
        "thalweg.producer.v1.Producer/Produce",
        &json!({ "topic": "by-hand", "partition": 0, "createTopic": true, "records": { "records": [{ "value": value }] } }),
    );
    assert_eq!(produced["partitions"][0]["baseOffset"], "0", "{produced}");
    let wanted = json!({ "partitions": [{ "topic": "by-hand", "partition": 0 }], "minBytes": 1, "maxWaitMs": 5000 });
    let fetched = grpcurl.call("thalweg.consumer.v1.Consumer/Fetch", &wanted);
    assert_eq!(fetched["partitions"][0]["records"][0]["value"], value.as_str(), "{fetched}");
    eprintln!("grpcurl: {} services, a record there and back", services.len());
}
