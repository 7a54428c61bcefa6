//! One node with a directory for its bucket. A tiered topic must read like its twin without a remote log.

use std::fs;

use thalweg_kafka::messages::FetchResponse;
use thalweg_testkit::{Client, Library, kcat};
use thalweg_types::ErrorCode;

use super::*;
use crate::hostile::words::fetch_request;

fn start(test: &str) -> Option<Server> {
    Server::start_with(test, &[("broker.log.retention_check_interval_ms", "200")])
}

#[test]
fn a_tiered_topic_reads_like_its_twin() {
    let test = "tiered storage: twin";
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let Some(mut server) = start(test) else { return };
    server.ok(&format!("topic create tiered {TIERED}"));
    server.ok("topic create twin");
    server.ok("topic create idle");
    let began_ms = now_ms() - 60_000;
    for round in 0..3 {
        for topic in ["tiered", "twin"] {
            // The times go back and forth, so that a search by time cannot go by order.
            let line = |n: i64| {
                let timestamp_ms = began_ms + (n * 7_919 + round * 300) % 5_000;
                format!("{{\"value\":\"{round}-{n}\",\"timestamp_ms\":{timestamp_ms}}}\n")
            };
            let input: String = (0..200).map(line).collect();
            let mut command = server.command_of(&format!("produce {topic} --input json -z lz4"));
            finish(&mut command, input.as_bytes()).expect_success();
            let steps =
                format!("send {topic} 0 kept\npoll\ncommit\nsend {topic} 0 dropped\npoll\nabort\n");
            let mut command = client.command(server.kafka(), "transact", &[topic, "idle"]);
            finish(&mut command, steps.as_bytes()).expect_success();
        }
        wait_dropped(server.kafka(), "tiered", (round + 1) * 204);
    }
    server.kill();
    server.restart();
    server.ok("config set topic tiered local.retention.bytes=-2");
    produce(&server, "tiered", 0..5);
    produce(&server, "twin", 0..5);

    let kafka = server.kafka();
    let tiers = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD];
    assert_eq!(tiers.map(|at| list_offset(kafka, "tiered", at).1), [0, 612, 611, 612]);
    assert_eq!(tiers.map(|at| list_offset(kafka, "twin", at).1), [0, 0, -1, -1]);
    let first = list_offset(kafka, "twin", 0).2;
    for at in [0, first + 1, first + 2_500, first + 4_990, first + 4_999, i64::MAX] {
        // The records of transactions have the times at which they were sent.
        let [tiered, twin] = ["tiered", "twin"].map(|topic| list_offset(kafka, topic, at));
        assert_eq!((tiered.0, tiered.1), (twin.0, twin.1), "at {at}");
    }
    for (flags, count) in [
        ("--from earliest --isolation read-uncommitted", 611),
        ("--from earliest --isolation read-committed", 608),
        ("--from 301 --until 420 --isolation read-committed", 116),
        ("--from earliest --contains 1-19", 11),
    ] {
        let read = |topic| server.ok(&format!("consume {topic} {flags} --format %o:%s,"));
        assert_eq!((read("tiered"), read("twin").matches(',').count()), (read("twin"), count));
    }
    let by_kcat = |topic| {
        let mut command = kcat(kafka, test)?;
        Some(
            finish(command.args(["-C", "-e", "-q", "-f", "%o:%s\n", "-t", topic]), b"")
                .expect_success(),
        )
    };
    assert_eq!(by_kcat("tiered"), by_kcat("twin"));
    let page = |path: &str| thalweg_testkit::cluster::get(server.http(), path).unwrap();
    assert!(page("/topic/record?topic=tiered&partition=0&offset=119").contains("0-119"));
    let shows_remote_log = |topic| page(&format!("/topic?topic={topic}")).contains("In the bucket");
    assert_eq!(["tiered", "twin"].map(shows_remote_log), [true, false]);
    server.ok("config set group workers share.auto.offset.reset=earliest");
    assert_eq!(server.ok("consume tiered --queue workers --count 2"), "0-0\n0-1\n");
}

#[test]
fn a_missing_or_damaged_object_is_an_error_and_never_a_gap() {
    let Some(mut server) = start("tiered storage: damage") else { return };
    server.ok(&format!("topic create orders {TIERED}"));
    for end in [10, 20] {
        produce(&server, "orders", end - 10..end);
        wait_dropped(server.kafka(), "orders", end);
    }
    let object = files(&server.data_directory().join("bucket"), ".records").remove(0);
    let whole = fs::read(&object).unwrap();
    let mut damaged = whole.clone();
    damaged[70] ^= 1;
    for content in [None, Some(damaged)] {
        server.kill();
        content
            .map_or_else(|| fs::remove_file(&object), |bytes| fs::write(&object, bytes))
            .unwrap();
        server.restart();
        let answer: FetchResponse = call(server.kafka(), 12, fetch_request("orders", 0));
        let found = &answer.responses[0].partitions[0];
        assert_eq!(found.error_code, ErrorCode::KafkaStorageError.code());
        let told = thalweg_testkit::cluster::get(server.http(), "/v1/topics/orders/records?from=0")
            .unwrap();
        assert!(told.contains(object.file_name().unwrap().to_str().unwrap()), "{told}");
        assert_eq!(server.ok("consume orders --from 10"), lines(10..20));
    }
    fs::write(&object, whole).unwrap();
    assert_eq!(consume(&server, "orders"), lines(0..20));
}

#[test]
fn records_stay_on_the_disk_while_the_bucket_fails() {
    let Some(server) = start("tiered storage: outage") else { return };
    let bucket = server.data_directory().join("bucket");
    fs::write(&bucket, "a file, where a directory should be").unwrap();
    server.ok(&format!("topic create orders {TIERED}"));
    produce(&server, "orders", 0..10);
    wait_until("the failure is logged", || server.whole_log().contains("tiering failed"));
    produce(&server, "orders", 10..20);
    wait_until("the doctor reports the stall", || {
        let said = finish(&mut server.command_of("doctor"), b"");
        !said.status.success()
            && String::from_utf8_lossy(&said.stdout)
                .contains("has failed to tier 1 of its partitions")
    });
    assert_eq!(list_offset(server.kafka(), "orders", EARLIEST_LOCAL).1, 0);
    server.ok("topic delete-records orders --partition 0 --before 3");
    assert_eq!(consume(&server, "orders"), lines(3..20));

    fs::remove_file(&bucket).unwrap();
    wait_dropped(server.kafka(), "orders", 20);
    assert_eq!(consume(&server, "orders"), lines(3..20));
}

#[test]
fn deletions_retention_and_switching_off_move_the_start() {
    let Some(server) = start("tiered storage: start") else { return };
    let (kafka, start) = (server.kafka(), || list_offset(server.kafka(), "orders", EARLIEST).1);
    server.ok("topic create orders");
    produce(&server, "orders", 0..10);
    server.ok("config set topic orders remote.storage.enable=true local.retention.bytes=0");
    wait_dropped(kafka, "orders", 10);
    server.ok("topic delete-records orders --partition 0 --before 4");
    assert_eq!((start(), consume(&server, "orders")), (4, lines(4..10)));

    produce(&server, "orders", 10..20);
    wait_dropped(kafka, "orders", 20);
    for limit in ["retention.ms=1", "retention.bytes=0"] {
        let refusal = said(&server, &format!("config set topic orders {limit}"), 1);
        assert!(refusal.contains("up to 16 records"), "{refusal}");
    }
    server.ok("config set topic orders retention.ms=1h retention.bytes=1MB");
    server.ok("config set topic orders retention.ms=1 --accept-data-loss");
    wait_until("retention has emptied the remote log", || start() == 20);
    server.ok("config set topic orders retention.ms=-1");
    produce(&server, "orders", 20..30);
    wait_dropped(kafka, "orders", 30);

    server.ok("config set topic orders remote.log.copy.disable=true local.retention.bytes=-2");
    produce(&server, "orders", 30..40);
    assert_eq!(consume(&server, "orders"), lines(20..40));
    let off = "config set topic orders remote.storage.enable=false";
    let refusal = finish(&mut server.command_of(off), b"").expect_failure();
    assert!(refusal.contains("set remote.log.delete.on.disable=true too"), "{refusal}");
    let off = format!("{off} remote.log.delete.on.disable=true");
    let refusal = said(&server, &off, 1);
    assert!(refusal.contains("up to 10 records"), "{refusal}");
    server.ok(&format!("{off} --accept-data-loss"));
    wait_until("the local start is the start", || start() == 30);
    assert_eq!(consume(&server, "orders"), lines(30..40));
}
