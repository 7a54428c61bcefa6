//! Topics with a remote log in a bucket, and the backups that lead to them.

mod compacted;
mod disaster;
mod erased_keys;
mod erasure;
mod losses;
mod replicas;
mod stores;
mod twin;

use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};

use thalweg_kafka::Message;
use thalweg_kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_kafka::messages::{ListOffsetsRequest, ListOffsetsResponse};
use thalweg_testkit::documents::{Shell, script};
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Operator, Server, Shape, finish, wait_until};

use crate::positions::Readers;
use crate::recovery::follow;

/// Records leave the disks as soon as they can be uploaded.
const TIERED: &str = "--config remote.storage.enable=true --config local.retention.bytes=0";

/// The timestamps of ListOffsets that ask about tiers.
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

fn shape(brokers: usize, bucket: &Path) -> Shape {
    Shape::new(1, brokers, 1).with("bucket.url", &bucket.display().to_string())
}

fn lines(numbers: Range<i64>) -> String {
    numbers.map(|number| format!("record {number}\n")).collect()
}

fn produce(server: &impl Operator, topic: &str, numbers: Range<i64>) {
    let mut command = server.command_of(&format!("produce {topic} --partition 0"));
    finish(&mut command, lines(numbers).as_bytes()).expect_success();
}

fn consume(server: &impl Operator, topic: &str) -> String {
    server.ok(&format!("consume {topic} --from earliest"))
}

/// All that a command says when it ends with this code.
fn said(server: &impl Operator, line: &str, code: i32) -> String {
    let finished = finish(&mut server.command_of(line), b"");
    let text = String::from_utf8_lossy(&finished.stdout).into_owned() + &finished.stderr;
    assert_eq!(finished.status.code(), Some(code), "{line}: {text}");
    text
}

fn doctor(server: &impl Operator) -> String {
    String::from_utf8_lossy(&finish(&mut server.command_of("doctor --json"), b"").stdout)
        .into_owned()
}

/// Takes a backup, and returns the cluster's id.
pub(crate) fn back_up(server: &impl Operator) -> String {
    server.json("backup now")[0]["backup"]["cluster_id"].as_str().expect("it has an id").to_owned()
}

pub(crate) fn on_bucket(test: &str, bucket: &Path) -> Option<Server> {
    let url = bucket.display().to_string();
    Server::start_with(
        test,
        &[("bucket.url", &url), ("broker.log.retention_check_interval_ms", "200")],
    )
}

/// The files below `folder` that have this text.
pub(crate) fn holding(folder: &Path, text: &str) -> Vec<PathBuf> {
    let mut search = std::process::Command::new("grep");
    search.args(["--recursive", "--files-with-matches", "--no-messages", "--fixed-strings", text]);
    let found = finish(search.arg(folder), b"").stdout;
    String::from_utf8_lossy(&found).lines().map(PathBuf::from).collect()
}

pub(crate) fn call<A: Message>(kafka: SocketAddr, version: i16, request: impl Message) -> A {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let mut connection = Connection::open(kafka, "tiered storage").await.expect("it listens");
        connection.call(version, request).await.expect("it answers")
    })
}

fn now_ms() -> i64 {
    let elapsed = std::time::UNIX_EPOCH.elapsed().expect("it is after 1970");
    i64::try_from(elapsed.as_millis()).expect("not that long")
}

/// The error code, offset and timestamp that ListOffsets gives for partition 0.
fn list_offset(kafka: SocketAddr, topic: &str, timestamp: i64) -> (i16, i64, i64) {
    let partitions = vec![with!(ListOffsetsPartition { timestamp })];
    let topics = vec![with!(ListOffsetsTopic { name: topic.into(), partitions })];
    let request = with!(ListOffsetsRequest { replica_id: -1, topics });
    let answer: ListOffsetsResponse = call(kafka, 11, request);
    let found = &answer.topics[0].partitions[0];
    (found.error_code, found.offset, found.timestamp)
}

/// Waits until the leader's disk has no record below `offset`.
fn wait_dropped(kafka: SocketAddr, topic: &str, offset: i64) {
    wait_until(&format!("{topic} has left the disk up to {offset}"), || {
        list_offset(kafka, topic, EARLIEST_LOCAL).1 >= offset
    });
}

/// The files below `folder` whose names end so, in order of path.
fn files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path());
    let of_entry = |path: PathBuf| {
        if path.is_dir() {
            files(&path, ending)
        } else {
            Vec::from_iter(path.to_string_lossy().ends_with(ending).then(|| path.clone()))
        }
    };
    let mut found: Vec<_> = entries.flat_map(of_entry).collect();
    found.sort();
    found
}

#[test]
fn the_guide_runs_as_written() {
    let Some(shell) = Shell::open("tiered storage: guide") else { return };
    let steps =
        ["start", "archive", "check"].map(|tag| script("docs/guides/tiered-storage.md", tag));
    let said = shell.run(&steps.join("\n"), &[]);
    for expected in ["is complete.", "first\nsecond\n", "ok"] {
        assert!(said.contains(expected), "{expected:?} is not in {said}");
    }
}

#[test]
fn a_deleted_topic_comes_back_with_its_remote_log() {
    let Some(server) = Server::start("tiered storage: deleted") else { return };
    server.ok(&format!("topic create orders {TIERED}"));
    produce(&server, "orders", 0..10);
    wait_dropped(server.kafka(), "orders", 10);
    let readers = Readers::of_server(&server);
    let cursors = readers.cursors_at_end("orders");
    server.ok("topic delete orders");
    assert!(follow(&server, "restore-topic", &[]).expect_success().contains("orders"));
    assert_eq!(consume(&server, "orders"), lines(0..10));
    produce(&server, "orders", 10..12);
    readers.assert_goes_on("orders", &cursors, 10..12);
}

#[test]
fn after_a_restore_a_reader_beyond_the_backup_hears_that_its_records_were_replaced() {
    let (test, bucket) = ("tiered storage: restored positions", tempfile::tempdir().unwrap());
    let Some(mut source) = on_bucket(test, bucket.path()) else { return };
    source.ok(&format!("topic create orders {TIERED}"));
    source.ok("topic create plain");
    produce(&source, "orders", 0..10);
    produce(&source, "plain", 0..3);
    let readers = Readers::of_server(&source);
    let (within, of_plain) = (readers.cursors_at_end("orders"), readers.cursors_at_end("plain"));
    readers.group_reads("orders", 0..10);
    readers.group_reads("plain", 0..3);
    let id = back_up(&source);
    produce(&source, "orders", 10..15);
    let beyond = readers.cursors_at_end("orders");
    source.kill();

    let Some(heir) = on_bucket(test, bucket.path()) else { return };
    heir.ok(&format!("cluster restore --from {id} --execute"));
    let readers = Readers::of_server(&heir);
    readers.assert_refuses("orders", &beyond, "5 records that were read have been replaced");
    produce(&heir, "orders", 10..20);
    // Only the bucket knows where the new records begin.
    wait_dropped(heir.kafka(), "orders", 20);
    readers.assert_refuses("orders", &beyond, "5 records that were read have been replaced");
    readers.assert_skips_to("orders", &beyond, 10..20);
    readers.assert_goes_on("orders", &within, 10..20);
    assert_eq!(readers.group_reads("orders", 10..20), "");

    // A backup has no records of a topic that is not tiered.
    produce(&heir, "plain", 0..5);
    readers.assert_refuses("plain", &of_plain, "3 records that were read have been replaced");
    readers.group_reads("plain", 0..5);
}
