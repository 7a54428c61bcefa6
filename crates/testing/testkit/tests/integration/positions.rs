//! A position knows its log: a reader goes on exactly, or hears what has changed.
//!
//! The tests of unclean elections, of moved replicas, of the trash and of promotions use these [`Readers`] too. `releases` has the cursors
//! of earlier releases.

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail as tests do")]

mod readers;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::consumer::v1::fetch_stream_request::Message;
use thalweg_rpc::Error;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator, Server, Shape, finish, wait_repeatable, wait_until};
use thalweg_types::ErrorCode;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

pub(crate) use readers::Readers;
use readers::patient;

use crate::tiered_storage::{back_up, holding, on_bucket};

const ONE_PARTITION: (&str, &str) = ("broker.offsets_topic_partitions", "1");

/// `key=value` sets a key, and `key` deletes it.
fn write(server: &impl Operator, topic: &str, words: &str) {
    let line = |word: &str| {
        let (key, value) = word.split_once('=').map_or((word, None), |(key, it)| (key, Some(it)));
        format!("{}\n", serde_json::json!({ "key": key, "value": value }))
    };
    let input: String = words.split(' ').map(line).collect();
    let mut command = server.command_of(&format!("produce {topic} --input json"));
    finish(&mut command, input.as_bytes()).expect_success();
}

/// The id with which an event stream opens.
fn first_event_id(readers: &Readers, topic: &str) -> String {
    let mut stream = TcpStream::connect(readers.http).unwrap();
    let head = format!("Host: {}\r\nAccept: text/event-stream", readers.http);
    write!(stream, "GET /v1/topics/{topic}/records?from=latest HTTP/1.1\r\n{head}\r\n\r\n")
        .unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    lines.find_map(|line| Some(line.strip_prefix("id: ")?.to_owned())).unwrap()
}

#[test]
fn only_a_reader_that_may_hold_a_deleted_value_is_told_of_its_erased_tombstone() {
    let (test, bucket) = ("positions: tombstones", tempfile::tempdir().unwrap());
    let Some(mut server) = on_bucket(test, bucket.path()) else { return };
    server.ok("config set cluster log.cleaner.backoff.ms=100");
    let readers = Readers::of_server(&server);
    let cases = [("local", false), ("tiered", true)].map(|(topic, is_tiered)| {
        let tiering = format!("--config remote.storage.enable={is_tiered}");
        server.ok(&format!("topic create {topic} --config cleanup.policy=compact {tiering}"));
        write(&server, topic, "ann=1 bob=1");
        let stale = readers.cursors_at_end(topic);
        write(&server, topic, "cid=1 bob dee=1");
        server.ok(&format!("topic compact {topic}"));
        readers.assert_goes_on(topic, &stale, 2..5);
        let after_one_record = || readers.page(topic, "earliest", 1).unwrap().1;
        let before_erasure = after_one_record();
        server.ok(&format!("config set topic {topic} delete.retention.ms=0"));
        wait_until("the tombstone is erased", || {
            server.ok(&format!("topic compact {topic}"));
            readers.read(topic, "", false).unwrap().0 == [0, 2, 4]
        });
        (topic, stale, [before_erasure, after_one_record(), "0:1".to_owned()])
    });
    let check = |server: &Server| {
        let readers = Readers::of_server(server);
        for (topic, stale, sound) in &cases {
            readers.assert_refuses(topic, stale, "tombstones up to offset 4");
            readers.assert_skips_to(topic, stale, [2, 4]);
            readers.assert_goes_on(topic, sound, [2, 4]);
        }
    };
    check(&server);
    server.kill();
    server.restart();
    check(&server);

    // A restored replica has erased nothing itself, and neither has the remote log of the topic that was compacted on the disk.
    server.ok("config set topic local remote.storage.enable=true");
    let id = back_up(&server);
    server.kill();
    let Some(heir) = on_bucket(test, bucket.path()) else { return };
    heir.ok(&format!("cluster restore --from {id} --execute"));
    check(&heir);
}

#[test]
fn no_reader_carries_its_offset_over_to_a_topic_that_was_created_again() {
    let Some(server) = Server::start_with("positions: created again", &[ONE_PARTITION]) else {
        return;
    };
    server.ok("topic create orders");
    write(&server, "orders", "a=old b=old c=old");
    let readers = Readers::of_server(&server);
    let [of_read, of_page] = readers.cursors_at_end("orders");
    let cursors = [of_read, of_page, first_event_id(&readers, "orders")];
    let mut member = readers.join("orders");
    assert_eq!(member.take(3).len(), 3);
    // Without credit, the stream does not fetch while the topic is replaced.
    let (requests, sent) = mpsc::unbounded_channel();
    let send = |it| requests.send(proto::FetchStreamRequest { message: Some(it) }).unwrap();
    let partitions = vec![with!(proto::FetchPartition { topic: "orders".into() })];
    send(Message::Start(with!(proto::FetchStreamStart { partitions, credit_bytes: 1 })));
    let call = patient(UnboundedReceiverStream::new(sent));
    let stream = readers.runtime.block_on(readers.client.clone().fetch_stream(call));
    let mut stream = stream.unwrap().into_inner();
    let mut next =
        || readers.runtime.block_on(stream.message()).unwrap().unwrap().partitions.remove(0);
    while next().records.is_empty() {}

    server.ok("topic delete orders");
    server.ok("topic create orders");
    write(&server, "orders", "a=new b=new c=new d=new e=new");

    for cursor in &cursors {
        let status = readers.read("orders", cursor, true).unwrap_err();
        for said in [status.message(), &readers.page("orders", cursor, 100).unwrap_err()] {
            assert!(said.contains("earlier topic orders"), "{said}");
        }
    }
    readers.assert_goes_on("orders", &["0:3".to_owned()], 3..5);

    send(Message::CreditBytes(1 << 20));
    let is_old = |record: &proto::Record| record.value.as_deref() == Some(b"old");
    let mut answers = std::iter::repeat_with(next);
    let failed = answers.find(|it| it.error.is_some() || !it.records.iter().all(is_old)).unwrap();
    assert!(failed.records.iter().all(is_old), "{failed:?}");

    // The member finishes the old records only now.
    member.finish(0..3);
    let records = member.take(5);
    assert!(
        records.iter().map(|it| it.offset).eq(0..5) && !records.iter().any(is_old),
        "{records:?}"
    );
}

#[test]
fn a_new_leader_reports_no_end_until_it_knows_that_none_hides_a_record() {
    let Some(mut cluster) = Cluster::start("positions: new leader", &Shape::new(1, 3, 1)) else {
        return;
    };
    cluster.ok("topic create orders --replication-factor 3");
    write(&cluster, "orders", "a=1");
    let readers = Readers::of_cluster(&cluster);
    let fetch = |offset, max_wait_ms| {
        let partitions = vec![with!(proto::FetchPartition { topic: "orders".into(), offset })];
        let request = with!(proto::FetchRequest { partitions, min_bytes: 1, max_wait_ms });
        let response = readers.runtime.block_on(readers.client.clone().fetch(patient(request)));
        let found = response.unwrap().into_inner().partitions.remove(0);
        found.error.map_or(Ok(found.records.len()), |error| Err(Error::from_detail(error).code))
    };
    let (leader, followers) = cluster.replicas_of("orders", 0).unwrap();
    // The next leader gets a record, and cannot tell whether the third replica has it too.
    cluster.pause(Party::Broker(followers[1]));
    let mut produce = cluster.command_of("produce orders --acks 1");
    finish(&mut produce, b"in doubt\n").expect_success();
    let files = cluster.data_directory(Party::Broker(followers[0]));
    wait_until("the next leader has the record", || !holding(&files, "in doubt").is_empty());
    cluster.kill(Party::Broker(leader));

    wait_repeatable("the next leader serves a reader that waits", || fetch(0, 100) == Ok(1));
    let answers = [fetch(0, 0), fetch(1, 0), fetch(1, 100)];
    cluster.resume(Party::Broker(followers[1]));
    thalweg_testkit::assert_in_time!(
        answers == [Err(ErrorCode::OffsetNotAvailable); 3],
        "{answers:?}"
    );
    wait_until("the record is committed", || fetch(1, 0) == Ok(1));
}
