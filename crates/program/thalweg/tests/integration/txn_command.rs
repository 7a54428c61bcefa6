//! Transactions against a real server: gRPC producers, `thalweg txn`, and the commands that read around transactions.

pub(crate) mod producer;
mod streams;

use std::process::{Command, Stdio};

use serde_json::json;
use thalweg_proto::producer::v1::TransactionResult::{Abort, Commit};
use thalweg_rpc::Error;
use thalweg_testkit::documents::{blocks, read, script};
use thalweg_testkit::{Client, Library, Server, Watched, finish};
use thalweg_types::ErrorCode;

use crate::shell::{Shell, assert_says};
use producer::Producer;

/// With a topic `t` of one partition.
fn start() -> Option<(Server, Shell)> {
    let (server, shell) = Shell::standalone(&[
        ("broker.offsets_topic_partitions", "2"),
        ("broker.transactions_topic_partitions", "2"),
    ])?;
    shell.ok("topic create t");
    Some((server, shell))
}

#[track_caller]
fn code(result: Result<(), Error>) -> ErrorCode {
    result.expect_err("it is refused").code
}

#[test]
fn consume_ends_and_counts_right_in_a_log_that_ends_in_aborted_records() {
    let Some((server, shell)) = start() else { return };
    let mut producer = Producer::start(shell.0, "pay", 0);
    producer.transact(&["1", "2"], Commit);
    producer.transact(&["8"], Abort);
    producer.transact(&["3"], Commit);
    producer.transact(&["9", "9"], Abort);
    shell.until("txn describe pay", "complete-abort");
    assert_eq!(shell.values("t --isolation read-uncommitted"), [1, 2, 8, 3, 9, 9]);
    assert_eq!(shell.values("t --isolation read-uncommitted --from -3"), [3, 9, 9]);

    Producer::start(shell.0, "open", 0).send("7").unwrap();
    let committed = |more: &str| shell.values(&format!("t {more}"));
    let told = finish(&mut shell.command("consume t"), b"").stderr;
    assert_says(&told, "an open transaction holds back up to 1 record;");
    let page = |path: &str| thalweg_testkit::cluster::get(server.http(), path).unwrap();
    let list = page("/topic/records?topic=t");
    assert_says(&list, "An open transaction holds back up to 1 newer record.");
    assert_eq!([0, 3, 10].map(|it| list.contains(&format!("offset={it}\""))), [true, false, false]);
    let is_marked = |offset: i64| {
        page(&format!("/topic/record?topic=t&partition=0&offset={offset}")).contains("is aborted")
    };
    assert_eq!([0, 3, 10].map(is_marked), [false, true, true]);
    assert_eq!(committed(""), [1, 2, 3]);
    assert_eq!(committed("--from -1"), [3]);
    assert_eq!(committed("--from -2"), [2, 3]);
    assert_eq!(committed("--from -5"), [1, 2, 3]);
    assert!(committed("--from 6").is_empty());
    assert_eq!(committed("--group g --count 3"), [1, 2, 3]);
    let row = &shell.json("group lag g")[0]["partitions"][0];
    assert_eq!((&row["committed_offset"], &row["lag_records"]), (&json!(10), &json!(0)));
    assert_eq!(row["held_by"]["transactional_id"], "open");
}

#[test]
fn an_open_transaction_is_found_and_aborted_and_its_producer_is_fenced() {
    let Some((_server, shell)) = start() else { return };
    assert_eq!(shell.json("txn list"), json!([]));
    assert_says(&shell.fails("txn describe nobody", 1), "TRANSACTIONAL_ID_NOT_FOUND");
    let id = "pay\u{1b}[2J";
    let mut producer = Producer::start(shell.0, id, 0);
    assert_says(&shell.fails(&format!("txn abort {id}"), 1), "has no open transaction");
    producer.send("1").unwrap();
    producer.send("2").unwrap();

    let blocking = &shell.json("txn list --blocking --topic t")[0];
    assert_eq!((&blocking["transactional_id"], &blocking["held_records"]), (&json!(id), &json!(2)));
    assert_eq!(shell.json("txn list --state ongoing")[0]["transactional_id"], id);
    assert_eq!(shell.json("txn list --state empty"), json!([]));
    assert_eq!(shell.json(&format!("txn describe {id}"))[0]["partitions"][0]["first_offset"], 0);
    let by_place =
        format!("txn abort --topic t --partition 0 --producer {}", producer.next.producer_id);
    let said = [
        shell.ok("txn list"),
        shell.ok("txn list --blocking"),
        shell.fails(&format!("{by_place} --accept-data-loss"), 1),
        shell.fails(&format!("txn abort {id}"), 2),
    ];
    assert!(said.iter().all(|text| text.contains("pay\\u{1b}[2J")), "{said:?}");
    assert!(said.iter().all(|text| !text.contains('\u{1b}')), "{said:?}");
    assert_says(&said[2], "does not hang");
    producer.send("3").expect("nothing was changed");

    assert_eq!(shell.json(&format!("txn abort {id} --accept-data-loss"))["aborted"], true);
    shell.until("txn list", "complete-abort");
    assert_eq!(shell.json("txn list --blocking"), json!([]));
    assert!(shell.values("t --isolation read-committed").is_empty());
    assert_eq!(code(producer.send("4")), ErrorCode::ProducerFenced);
    assert_eq!(code(producer.end(Commit)), ErrorCode::ProducerFenced);
    assert_eq!(code(producer.end(Abort)), ErrorCode::ProducerFenced);
}

#[test]
fn a_transaction_that_hangs_after_a_restore_is_named_by_doctor_and_aborted_in_its_partition() {
    let Some((mut server, shell)) = start() else { return };
    let (data, backup) = (server.data_directory(), tempfile::tempdir().unwrap());
    let run = |script: &str| {
        let mut command = Command::new("sh");
        command.args(["-ec", script, "sh"]).arg(&data).arg(backup.path());
        finish(&mut command, b"").expect_success();
    };
    Producer::start(shell.0, "pay", 0);
    server.terminate();
    run(r#"cp -a "$1" "$2/data""#);
    server.restart();
    let mut producer = Producer::start(server.grpc(), "pay", 0);
    producer.send("9").unwrap();
    finish(&mut server.command(&["produce", "t"]), b"1\n").expect_success();
    let producer_id = producer.next.producer_id;
    drop(producer);
    server.terminate();
    // Everything but the partition goes back to the time before the transaction.
    run(
        r#"rm -r "$2/data/logs/t-0"; mv "$1/logs/t-0" "$2/data/logs"; rm -r "$1"; cp -a "$2/data" "$1""#,
    );
    server.restart();

    let shell = Shell(server.grpc());
    shell.until("txn list --blocking", "hanging");
    let abort = format!("txn abort --topic t --partition 0 --producer {producer_id}");
    assert_says(&shell.fails("doctor", 1), &abort);
    assert_says(&shell.fails(&abort, 2), "from offset 0 on are lost");
    assert!(shell.values("t --isolation read-committed").is_empty());
    shell.ok(&format!("{abort} --accept-data-loss"));
    assert_eq!(shell.values("t --isolation read-committed"), [1]);
}

#[test]
fn a_producer_goes_on_after_a_timeout_but_not_after_a_successor() {
    let Some((_server, shell)) = start() else { return };
    let mut slow = Producer::start(shell.0, "pay", 1_500);
    slow.send("9").unwrap();
    shell.until("txn describe pay", "complete-abort");
    assert_eq!(code(slow.end(Commit)), ErrorCode::TransactionAbortable);
    slow.end(Abort).unwrap();
    slow.send("9").unwrap();

    let mut successor = Producer::start(shell.0, "pay", 0);
    assert_eq!(code(slow.end(Commit)), ErrorCode::ProducerFenced);
    assert_eq!(code(successor.end(Commit)), ErrorCode::InvalidTxnState, "it is empty");
    successor.send("1").unwrap();
    let ended = successor.next.clone();
    successor.end(Commit).unwrap();
    let next = std::mem::replace(&mut successor.next, ended);
    successor.end(Commit).expect("a repetition");
    assert_eq!(successor.next, next);
    shell.until("txn describe pay", "complete-commit");
    assert_eq!(shell.values("t --isolation read-committed"), [1]);
}

#[test]
fn a_member_resumes_only_when_the_offsets_of_a_transaction_are_decided() {
    let Some((_server, shell)) = start() else { return };
    let mut producer = Producer::start(shell.0, "pay", 0);
    producer.transact(&["0", "1", "2"], Commit);
    producer.add_offset("g", 1).unwrap();
    producer.end(Abort).unwrap();
    producer.add_offset("g", 2).unwrap();
    let mut member = shell.command("consume t --group g --count 1");
    let mut member = Watched::start(member.stdout(Stdio::piped()));
    shell.until("group describe g", "t:0");
    producer.end(Commit).unwrap();
    assert!(member.wait_end().success());
    assert_eq!(std::io::read_to_string(member.child.stdout.take().unwrap()).unwrap(), "2\n");
}

#[test]
fn the_manuals_program_copies_each_order_once_and_its_commands_show_that() {
    const PAGE: &str = "docs/guides/transactions.md";
    let python = Client::find(Library::Librdkafka, "the manual of transactions");
    let Some((server, shell)) = python.and_then(|_| start()) else { return };
    shell.ok("topic create orders");
    shell.ok("topic create invoices");
    finish(&mut shell.command("produce orders"), b"a\nb\n").expect_success();
    let blocks = blocks(&read(PAGE));
    let program = blocks.iter().find(|block| block.language() == "python").unwrap();
    let program = program.text.replace("127.0.0.1:9092", &server.kafka().to_string());
    finish(&mut Client::python(), program.as_bytes()).expect_success();

    let commands = script(PAGE, "operate");
    let printed: String = commands.lines().map(|line| shell.ok(&line["thalweg".len()..])).collect();
    assert_says(&printed, "complete-commit");
    assert_says(&printed, "\ninvoice for a\ninvoice for b\nTOPIC");
    assert_eq!(shell.json("group lag invoicing")[0]["partitions"][0]["committed_offset"], 2);
}
