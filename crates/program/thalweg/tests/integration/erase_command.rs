//! `thalweg erase` when it cannot say "Erased", or not at once. What it erases is tested with tiered storage, in `thalweg-testkit`.

use std::io::Read as _;
use std::io::Write as _;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_proto::queue::v1::{SettleRequest, Settlement, TakeRequest, Verdict};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape, finish};

use crate::shell::{Shell, assert_says};

#[test]
fn a_frozen_broker_does_not_keep_an_erasure_beyond_its_timeout() {
    let Some(cluster) = Cluster::start("a late erasure", &Shape::new(1, 2, 1)) else { return };
    let shell = Shell(cluster.grpc(1));
    // Each of them costs a call that the frozen broker does not answer.
    for number in 0..6 {
        let configs = "--replication-factor 2 -c cleanup.policy=compact";
        shell.ok(&format!("topic create t{number} -p 1 {configs}"));
    }
    cluster.pause(Party::Broker(2));
    let begun = Instant::now();

    let said = shell.fails("erase --accept-data-loss --timeout 1s", 1);

    thalweg_testkit::assert_in_time!(
        begun.elapsed() < Duration::from_secs(13),
        "{:?}: {said}",
        begun.elapsed()
    );
    assert_says(&said, "--timeout has passed before");
    assert!(!said.contains("Erased"), "{said}");
    cluster.resume(Party::Broker(2));
}

#[test]
fn nothing_is_called_erased_if_nothing_was_deleted() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create orders -c remote.storage.enable=true");
    write(&shell, "orders", "carol=order");
    shell.ok("backup now");
    let first_backup = || shell.json("backup list")[0]["id"].take();
    let before = first_backup();

    assert_says(&shell.fails("erase --topic orders --accept-data-loss", 1), "nothing was erased");
    assert_eq!(first_backup(), before);

    let said = shell.ok("erase --accept-data-loss");
    assert!(said.starts_with("Found no tombstone") && !said.contains("Erased"), "{said}");
}

#[test]
fn a_dead_letters_copy_is_named_until_it_is_deleted() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create jobs -p 1 -c cleanup.policy=compact");
    shell.ok("queue create workers --topic jobs --topic others");
    write(&shell, "jobs", "alice=private\ncarol=public");
    reject(&shell, "jobs", 2);
    write(&shell, "others", "alice=public");
    reject(&shell, "others", 1);
    shell.until("consume dlq.workers --format %o,", "0,1,2,");
    // The letters of one batch are written side by side.
    let letters = shell.ok("consume dlq.workers");
    let end = letters.lines().position(|it| it == "private").expect("it has a letter") + 1;
    let by_key = "erase --topic jobs -k alice --accept-data-loss";

    for erase in [by_key, "erase --topic jobs", "erase"] {
        let said = shell.fails(erase, 1);
        assert_says(&said, "records are in 1 dead letter");
        assert_says(&said, &format!("delete-records dlq.workers --partition 0 --before {end}`"));
    }
    shell.ok(&format!("topic delete-records dlq.workers --partition 0 --before {end}"));
    assert_says(&shell.fails(by_key, 1), "of dlq.workers-0 share a segment");
    shell.ok("topic delete-records dlq.workers --all");
    assert_says(&shell.ok(by_key), "Erased.");
}

#[test]
fn a_consumer_that_has_stalled_does_not_get_an_erased_value() {
    let Some((server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create t -p 1 -c cleanup.policy=compact");
    // More than the sockets' buffers hold.
    let ballast: String = (0..20).map(|key| format!("{key}={}\n", "x".repeat(900_000))).collect();
    write(&shell, "t", &format!("{ballast}ann=private"));
    let mut consumer = TcpStream::connect(server.kafka()).unwrap();
    consumer.write_all(&fetch_of_all()).unwrap();
    let mut size = [0; 4];
    consumer.read_exact(&mut size).unwrap();
    let size = u32::from_be_bytes(size);
    assert!(size > 18_000_000, "{size}");

    assert_says(&shell.ok("erase --topic t -k ann --accept-data-loss"), "Erased.");

    let mut rest = Vec::new();
    // The connection may end with an error.
    let _ = consumer.take(size.into()).read_to_end(&mut rest);
    assert!(memchr::memmem::find(&rest, b"private").is_none());
}

fn write(shell: &Shell, topic: &str, lines: &str) {
    finish(&mut shell.command(&format!("produce {topic} -K =")), lines.as_bytes()).expect_success();
}

fn reject(shell: &Shell, topic: &str, count: usize) {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let mut queue =
            QueueClient::new(thalweg_rpc::channel(&shell.0.to_string()).expect("an address"));
        let (group_id, topics) = ("workers".to_owned(), vec![topic.to_owned()]);
        let take = TakeRequest {
            group_id: group_id.clone(),
            topics,
            max_records: 10,
            max_wait_ms: 30_000,
            ..Default::default()
        };
        let taken = queue.take(take).await.expect("jobs").into_inner().deliveries;
        assert_eq!(taken.len(), count);
        let verdict = Verdict::Reject.into();
        let settlements = taken.into_iter().map(|it| Settlement {
            token: it.token,
            verdict,
            ..Default::default()
        });
        queue
            .settle(SettleRequest { group_id, settlements: settlements.collect() })
            .await
            .expect("an answer");
    });
}

/// A Fetch of version 4 for partition 0 of `t`, as a frame.
fn fetch_of_all() -> Vec<u8> {
    let [zero, one, limit] = [0, 1, 30 << 20].map(i32::to_be_bytes);
    let header: [&[u8]; 3] = [&[0, 1, 0, 4], &one, &[0, 0]];
    let bounds: [&[u8]; 5] = [&[0xff; 4], &zero, &one, &limit, &[0]];
    let topics: [&[u8]; 6] = [&one, b"\0\x01t", &one, &zero, &[0; 8], &limit];
    let request = [header.concat(), bounds.concat(), topics.concat()].concat();
    [&u32::try_from(request.len()).expect("it is short").to_be_bytes(), &request[..]].concat()
}
