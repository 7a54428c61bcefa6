//! A group that starts at the latest offset still reads an added partition from its beginning.

use serde_json::Value;
use thalweg_kafka::messages::offset_fetch::OffsetFetchRequestTopic;
use thalweg_kafka::messages::{OffsetFetchRequest, OffsetFetchResponse};
use thalweg_testkit::members::{Member, What};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Client, Cluster, Library, Operator, Server, Shape, finish, wait_until};

use crate::releases::unpack_program;
use crate::tiered_storage::call;

const SETTINGS: [(&str, &str); 3] = [
    ("coordinator.groups.initial_rebalance_delay_ms", "0"),
    ("coordinator.groups.consumer_heartbeat_interval_ms", "500"),
    ("broker.offsets_topic_partitions", "1"),
];
const CONFIG: &str = "thalweg.read.added.partitions=false";

/// A topic of one partition, with a record that no group of these tests may read.
fn create(operator: &impl Operator) {
    operator.ok("topic create orders --partitions 1");
    write(operator, 0, "old\n");
}

fn write(operator: &impl Operator, partition: i32, lines: &str) {
    let line = format!("produce orders --partition {partition}");
    finish(&mut operator.command_of(&line), lines.as_bytes()).expect_success();
}

/// Adds partition 1 with three records, and returns the command's warnings.
fn grow(operator: &impl Operator) -> String {
    let mut command = operator.command_of("topic add-partitions orders --partitions 2");
    let finished = finish(&mut command, b"");
    assert!(finished.status.success(), "{finished:?}");
    write(operator, 1, "a\nb\nc\n");
    finished.stderr
}

/// Null if the group or the row does not exist.
fn lag(operator: &impl Operator, group: &str, partition: usize) -> Value {
    let told = finish(&mut operator.command_of(&format!("group lag {group} --output json")), b"");
    let lags: Value = serde_json::from_slice(&told.stdout).unwrap_or_default();
    lags[0]["partitions"][partition].clone()
}

fn subscribe(operator: &impl Operator, group: &str, protocol: &str) -> Member {
    let line = format!("consume orders --group {group} --protocol {protocol} --from latest");
    Member::subscribe(operator.command_of(&format!("{line} --output json")))
}

/// A member that has begun at the end of partition 0.
fn first_member(operator: &impl Operator, group: &str, protocol: &str) -> Member {
    let member = subscribe(operator, group, protocol);
    wait_until("the group has begun", || lag(operator, group, 0)["committed_offset"] == 1);
    member
}

fn read(member: &Member) -> Vec<(i32, i64)> {
    let events = member.events().into_iter();
    let got = events.filter_map(|event| match event.what {
        What::Got(offset) => Some((event.partition, offset)),
        _ => None,
    });
    got.collect()
}

fn assert_reads_the_added_partition(member: &Member) {
    wait_until("the added partition is read", || read(member).contains(&(1, 2)));
    assert_eq!(read(member)[..3], [(1, 0), (1, 1), (1, 2)]);
}

#[test]
fn a_member_that_joins_after_the_change_reads_it_in_both_protocols() {
    let Some(server) = Server::start_with("a member after the change", &SETTINGS) else { return };
    create(&server);
    let protocols = ["classic", "consumer"];
    protocols.iter().for_each(|protocol| first_member(&server, protocol, protocol).leave());
    let warnings = grow(&server);
    assert!(warnings.contains("Most keys go to another partition"), "{warnings}");
    assert_eq!(warnings.lines().count(), 1, "{warnings}");
    for protocol in protocols {
        let row = lag(&server, protocol, 1);
        assert_eq!((&row["committed_offset"], &row["lag_records"]), (&Value::Null, &3.into()));
        assert_reads_the_added_partition(&subscribe(&server, protocol, protocol));
    }
}

#[test]
fn a_reset_and_a_deleted_offset_keep_their_meaning() {
    let Some(server) = Server::start_with("resets of added partitions", &SETTINGS) else { return };
    create(&server);
    for group in ["reset", "deleted"] {
        server.ok(&format!("group reset {group} --topic orders --to latest"));
    }
    grow(&server);
    server.ok("group reset reset --to latest");
    assert_eq!(lag(&server, "reset", 1)["committed_offset"], 3);
    server.ok("group delete-offsets deleted --topic orders --partition 1");
    let _member = subscribe(&server, "deleted", "consumer");
    wait_until("the group has begun", || lag(&server, "deleted", 1)["committed_offset"] == 3);
}

#[test]
fn a_kafka_client_skips_it_only_in_a_group_that_asks_for_that() {
    let Some(server) = Server::start_with("a group without added partitions", &SETTINGS) else {
        return;
    };
    create(&server);
    for group in ["default", "skipping"] {
        server.ok(&format!("group reset {group} --topic orders --to latest"));
    }
    server.ok(&format!("config set group skipping {CONFIG}"));
    grow(&server);
    let offsets = |group: &str| -> Vec<_> {
        let topic =
            OffsetFetchRequestTopic { name: "orders".into(), partition_indexes: vec![0, 1, 2] };
        let (group_id, topics) = (group.into(), Some(vec![topic]));
        let request = OffsetFetchRequest { group_id, topics, ..Default::default() };
        let response: OffsetFetchResponse = call(server.kafka(), 7, request);
        response.topics[0].partitions.iter().map(|it| it.committed_offset).collect()
    };
    assert_eq!(offsets("default"), [1, 0, -1], "the last partition does not exist");
    assert_eq!(offsets("skipping"), [1, -1, -1]);
}

#[test]
fn a_coordinator_that_is_killed_between_the_change_and_the_assignment_loses_nothing() {
    let shape = Shape::new(1, 1, 1).short_sessions().coordinators(1);
    let shape = SETTINGS.iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    let Some(mut cluster) = Cluster::start("a coordinator dies after the change", &shape) else {
        return;
    };
    create(&cluster);
    let running = first_member(&cluster, "running", "consumer");
    first_member(&cluster, "stopped", "classic").leave();
    grow(&cluster);
    cluster.kill(Party::Coordinator(1));
    cluster.restart(Party::Coordinator(1));
    assert_reads_the_added_partition(&subscribe(&cluster, "stopped", "classic"));
    assert_reads_the_added_partition(&running);
}

#[test]
fn a_restored_group_begins_at_the_first_record_that_an_added_partition_still_has() {
    let bucket = tempfile::tempdir().expect("a temporary directory");
    let url = bucket.path().display().to_string();
    let settings = [SETTINGS.as_slice(), &[("bucket.url", &url)]].concat();
    let start = || Server::start_with("a backup of an added partition", &settings);
    let (Some(source), Some(heir)) = (start(), start()) else { return };
    create(&source);
    source.ok("config set topic orders remote.storage.enable=true");
    source.ok("group reset group --topic orders --to latest");
    grow(&source);
    source.ok("topic delete-records orders --partition 1 --before 1");
    let id = source.json("backup now")[0]["backup"]["cluster_id"].take();
    heir.ok(&format!("cluster restore --from {} --execute", id.as_str().expect("it has an id")));
    let row = lag(&heir, "group", 1);
    assert_eq!(row["committed_offset"], row["log_start_offset"], "{row}");
    assert_eq!(row["log_end_offset"], 3, "{row}");
}

#[test]
#[ignore = "needs the program of an older release than the last; part of make soak"]
fn a_group_of_release_0_5_0_reads_a_partition_that_is_added_after_the_upgrade() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let Some(old) = unpack_program("0.5.0", folder.path()) else { return };
    let Some(mut server) = Server::prepare("a group of 0.5.0", &SETTINGS) else { return };
    let new = server.program().to_owned();
    server.set_program(old);
    server.restart();
    create(&server);
    server.ok("group reset group --topic orders --to latest");
    assert!(server.terminate().success());
    server.set_program(new);
    server.restart();
    wait_until("the group is loaded", || lag(&server, "group", 0)["committed_offset"] == 1);
    server.ok(&format!("config set group group {CONFIG}"));
    assert_eq!(lag(&server, "group", 0)["committed_offset"], 1);
    grow(&server);
    assert_reads_the_added_partition(&subscribe(&server, "group", "consumer"));
}

/// The first member commits nothing, because it has read nothing.
fn reads_it_by_default(library: Library, strategies: &[&str]) {
    let test = format!("{library:?} reads an added partition");
    let Some(client) = Client::find(library, &test) else { return };
    let Some(server) = Server::start_with(&test, &SETTINGS) else { return };
    create(&server);
    let join = |strategy: &&str| {
        let arguments = ["orders", strategy, strategy, "latest"];
        Member::join_by(client.command(server.kafka(), "group", &arguments))
    };
    for mut first in strategies.iter().map(join).collect::<Vec<_>>() {
        wait_until("the first member has its partition", || !first.owned().is_empty());
        first.leave();
        assert_eq!(read(&first), []);
    }
    grow(&server);
    strategies
        .iter()
        .map(join)
        .collect::<Vec<_>>()
        .iter()
        .for_each(assert_reads_the_added_partition);
}

#[test]
fn librdkafka_reads_it_by_default_in_both_protocols() {
    reads_it_by_default(Library::Librdkafka, &["range", "consumer"]);
}

#[test]
fn java_reads_it_by_default_in_both_protocols() {
    reads_it_by_default(Library::Java, &["range", "consumer"]);
}
