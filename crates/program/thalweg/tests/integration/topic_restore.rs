//! `thalweg topic restore`, `topic list --deleted` and `topic delete --now` against a real server.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use thalweg_proto::producer::v1::TransactionResult::Commit;
use thalweg_testkit::{Server, finish};

use crate::shell::{Shell, assert_says};
use crate::txn_command::producer::Producer;

/// With a topic `t` of one partition.
fn start() -> Option<(Server, Shell)> {
    let settings =
        [("broker.offsets_topic_partitions", "1"), ("broker.transactions_topic_partitions", "1")];
    let server = Server::start_with("topic restore", &settings)?;
    let shell = Shell(server.grpc());
    shell.ok("topic create t --partitions 1 --config retention.ms=123456789");
    Some((server, shell))
}

fn produce(shell: &Shell, topic: &str, lines: &str) {
    finish(&mut shell.command(&format!("produce {topic}")), lines.as_bytes()).expect_success();
}

/// One field of each listed topic.
fn listed(shell: &Shell, flag: &str, field: &str) -> Vec<String> {
    let Value::Array(topics) = shell.json(&format!("topic list {flag}")) else { panic!("no list") };
    topics.iter().map(|topic| topic[field].as_str().expect("a text").to_owned()).collect()
}

/// Waits until the topics that were made as `t` have this many folders, under whatever names.
fn await_folders(server: &Server, count: usize) {
    let end = Instant::now() + Duration::from_secs(30);
    loop {
        let entries = std::fs::read_dir(server.data_directory().join("logs")).expect("it is there");
        let names =
            entries.map(|entry| entry.expect("it can be read").file_name().display().to_string());
        let folders: Vec<_> = names.filter(|name| name.starts_with("t-")).collect();
        if folders.len() == count {
            return;
        }
        assert!(Instant::now() < end, "{folders:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn a_deleted_topic_outlives_a_namesake_and_a_crash_and_returns_with_configs_and_offsets() {
    let Some((mut server, shell)) = start() else { return };
    produce(&shell, "t", "1\n2\n3\n4\n");
    assert_eq!(shell.values("t --group g --count 3"), [1, 2, 3]);
    let ids = listed(&shell, "", "topic_id");

    shell.ok("topic delete t");
    assert!(listed(&shell, "", "name").is_empty());
    assert_eq!(listed(&shell, "--deleted", "topic_id"), ids);
    assert_says(&shell.fails("topic describe t", 1), "UNKNOWN_TOPIC_OR_PARTITION");

    shell.ok("topic create t --partitions 1");
    produce(&shell, "t", "5\n6\n");
    assert_eq!(shell.values("t --group g --count 1"), [5]);
    server.kill();
    server.restart();
    let shell = Shell(server.grpc());

    assert_says(&shell.fails("topic restore t", 1), "--as");
    assert_eq!(shell.json("topic restore t --as u"), json!({ "name": "u", "topic_id": ids[0] }));
    assert_eq!(shell.json("topic list --deleted"), json!([]));
    produce(&shell, "u", "7\n");
    assert_eq!((shell.values("u"), shell.values("t")), (vec![1, 2, 3, 4, 7], vec![5, 6]));
    assert_says(&shell.json("topic describe u").to_string(), "123456789");
    assert!(!shell.json("topic describe t").to_string().contains("123456789"));
    assert_eq!(shell.values("u --group g --count 1"), [4]);
    assert_eq!(shell.values("t --group g --count 1"), [6]);

    server.terminate();
    server.restart();
    assert_eq!(Shell(server.grpc()).values("u"), [1, 2, 3, 4, 7]);
    await_folders(&server, 2);
}

#[test]
fn a_transaction_that_ended_while_its_topic_was_deleted_is_aborted_there() {
    let Some((_server, shell)) = start() else { return };
    let mut producer = Producer::start(shell.0, "pay", 0);
    producer.send("9").unwrap();
    produce(&shell, "t", "1\n");
    shell.ok("topic delete t");
    producer.end(Commit).unwrap();
    shell.until("txn describe pay", "complete-commit");

    shell.ok("topic restore t");
    shell.until("txn list --blocking --output json", "[]");
    assert_eq!(shell.values("t --isolation read-committed --count 1"), [1]);
    assert_eq!(shell.values("t --isolation read-uncommitted"), [9, 1]);
}

#[test]
fn the_last_deleted_topic_of_a_name_is_restored_unless_an_id_is_given() {
    let Some((_server, shell)) = start() else { return };
    for value in ["1\n", "2\n", "3\n"] {
        shell.ok("topic create t --partitions 1 --if-not-exists");
        produce(&shell, "t", value);
        shell.ok("topic delete t");
    }
    let oldest = listed(&shell, "--deleted", "topic_id").pop().unwrap();
    shell.ok("topic restore t");
    shell.ok(&format!("topic restore t --id {oldest} --as a.b"));
    assert_eq!((shell.values("t"), shell.values("a.b")), (vec![3], vec![1]));

    for (arguments, code, cause) in [
        ("restore nowhere", 1, "topic list --deleted"),
        (&format!("restore t --id {oldest} --as u"), 1, "there is no deleted topic t with the id"),
        ("restore t --as a_b", 1, "a.b"),
        ("restore t --as a/b", 2, "ASCII"),
        ("restore t --as __consumer_offsets", 1, "reserved"),
        ("delete t --now", 1, "--id"),
        (&format!("delete --id {oldest}"), 2, "--now"),
    ] {
        assert_says(&shell.fails(&format!("topic {arguments}"), code), cause);
    }
    assert_eq!(listed(&shell, "--deleted", "name"), ["t"]);
}

#[test]
fn now_or_the_end_of_the_grace_removes_the_files() {
    let Some((server, shell)) = start() else { return };
    let recreate = || {
        shell.ok("topic create t --partitions 1");
        await_folders(&server, 1);
    };
    shell.ok("topic delete t --now");
    await_folders(&server, 0);

    recreate();
    shell.ok("topic delete t");
    await_folders(&server, 1);
    shell.ok("topic delete t --now");
    await_folders(&server, 0);

    recreate();
    shell.ok("config set cluster thalweg.delete.grace.ms=1000");
    shell.ok("topic delete t");
    await_folders(&server, 0);
    assert_says(&shell.fails("topic restore t", 1), "thalweg.delete.grace.ms");
}
