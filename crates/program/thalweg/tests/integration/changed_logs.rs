//! What the commands do and say when records are deleted or replaced under a reader, or its topic is created again.

use std::fs::File;
use std::io::{Read as _, read_to_string};
use std::path::Path;
use std::process::Stdio;

use rustix::process::Signal;
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Cluster, Operator as _, Server, Shape, Watched, finish, wait_repeatable, wait_until,
};

use crate::shell::{Shell, assert_says};

const SETTINGS: [(&str, &str); 3] = [
    ("broker.offsets_topic_partitions", "1"),
    ("coordinator.groups.initial_rebalance_delay_ms", "0"),
    ("coordinator.groups.consumer_heartbeat_interval_ms", "500"),
];

/// So many large records need more than one page of a search.
const LARGE_COUNT: usize = 21;
const SEARCHES: [&str; 2] = ["--where offset>=0", "--newest-first"];

/// Writes one batch, whose values are `numbers`.
fn write(shell: &Shell, topic: &str, numbers: std::ops::Range<i64>) {
    let lines: String = numbers.map(|number| format!("{number}\n")).collect();
    finish(&mut shell.command(&format!("produce {topic}")), lines.as_bytes()).expect_success();
}

fn create_again(shell: &Shell, topic: &str) {
    shell.ok(&format!("topic delete {topic} --now"));
    shell.ok(&format!("topic create {topic} --partitions 1"));
    write(shell, topic, 100..110);
}

fn by_kafka(server: &Server) -> String {
    format!("--kafka {}", server.kafka())
}

/// A reader that has printed the values 0 to 4, and is stopped so that it cannot see the topic missing.
fn stopped_reader(shell: &Shell, flags: &str, log: &Path) -> Watched {
    let mut command = shell.command(&format!("consume t {flags}"));
    command
        .stdout(File::options().create(true).append(true).open(log).expect("the folder is ours"));
    let mut reader = Watched::start_logged(flags, &mut command, log);
    reader.allow_exit();
    wait_until("the old records are read", || reader.log().contains("4\n"));
    reader.signal(Signal::STOP);
    reader
}

fn write_large(shell: &Shell) {
    let lines = format!("{}\n", "x".repeat(900_000)).repeat(LARGE_COUNT);
    finish(&mut shell.command("produce t"), lines.as_bytes()).expect_success();
}

/// A reader that waits in its first large record, because nobody takes its output.
fn blocked_reader(shell: &Shell, flags: &str) -> Watched {
    let mut command = shell.command(&format!("consume t {flags}"));
    let mut reader = Watched::start(command.stdout(Stdio::piped()));
    reader.child.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("a record");
    reader
}

/// Takes the output of a blocked reader, which must be large records only. Returns their number, and what the reader says.
fn unblock(mut reader: Watched, code: i32) -> (usize, String) {
    let output = reader.child.stdout.take().expect("a pipe");
    let output = std::thread::spawn(|| read_to_string(output).expect("text"));
    assert_eq!(reader.wait_end().code(), Some(code), "{}", reader.log());
    let output = output.join().expect("no panic");
    assert!(output.lines().all(|line| line.starts_with('x')), "{}", reader.log());
    (output.lines().count(), reader.log())
}

#[test]
fn a_search_reports_what_changes_between_its_pages() {
    let Some((_server, shell)) = Shell::standalone(&SETTINGS) else { return };
    shell.ok("topic create t --partitions 1");
    write_large(&shell);
    let [trimmed, recreated] = [(); 2].map(|()| SEARCHES.map(|it| blocked_reader(&shell, it)));
    shell.ok("topic delete-records t --all");
    for reader in trimmed {
        let (printed, told) = unblock(reader, 0);
        assert_says(&told, &format!("t-0: {} records were deleted", LARGE_COUNT - printed));
    }
    create_again(&shell, "t");
    write(&shell, "t", 110..130);
    for reader in recreated {
        assert_says(&unblock(reader, 1).1, "t: the topic was deleted and created again");
    }
}

#[test]
fn fetching_ahead_looks_up_no_topic_but_printing_does() {
    let Some((server, shell)) = Shell::standalone(&SETTINGS) else { return };
    shell.ok("topic create t --partitions 1");
    write_large(&shell);
    let calls = |method: &str| -> f64 {
        let page = thalweg_testkit::cluster::get(server.http(), "/metrics").unwrap();
        let own = page.lines().filter(|line| {
            line.starts_with("thalweg_gateway_calls_total") && line.contains(&format!("{method}\""))
        });
        own.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    };
    let before = calls("DescribeTopics");
    let reader = blocked_reader(&shell, "--follow --partition 0");
    wait_until("all is fetched", || calls("Fetch") >= 8.0);
    // One when the command begins, and one before its first record.
    assert_eq!(calls("DescribeTopics") - before, 2.0);

    reader.signal(Signal::STOP);
    create_again(&shell, "t");
    write(&shell, "t", 110..130);
    let fetches = calls("Fetch");
    reader.signal(Signal::CONT);
    wait_until("the new topic is fetched", || calls("Fetch") >= fetches + 2.0);
    assert_says(&unblock(reader, 1).1, "t: the topic was deleted and created again");
}

#[test]
fn following_takes_up_an_added_partition() {
    let Some((server, shell)) = Shell::standalone(&SETTINGS) else { return };
    shell.ok("topic create t --partitions 1");
    write(&shell, "t", 0..5);
    let folder = tempfile::tempdir().unwrap();
    let ways = [String::new(), by_kafka(&server), SEARCHES[0].to_owned()];
    let readers = [0, 1, 2].map(|it| {
        let log = folder.path().join(it.to_string());
        stopped_reader(&shell, &format!("--follow {}", ways[it]), &log)
    });
    shell.ok("topic add-partitions t --partitions 2");
    write(&shell, "t --partition 1", 77..78);
    for reader in readers {
        reader.signal(Signal::CONT);
        wait_until("the added partition is read", || reader.log().contains("77"));
        assert_eq!(reader.log(), "0\n1\n2\n3\n4\n77\n");
    }
}

#[test]
fn a_group_is_told_of_records_deleted_from_a_partition_that_was_empty_or_absent() {
    let Some((_server, shell)) = Shell::standalone(&SETTINGS) else { return };
    shell.ok("topic create t --partitions 2");
    write(&shell, "t --partition 0", 0..1);
    shell.ok("consume t --group g --count 1");
    shell.ok("topic add-partitions t --partitions 3");
    for partition in [1, 2] {
        write(&shell, &format!("t --partition {partition}"), 0..5);
        shell.ok(&format!("topic delete-records t --partition {partition} --before 3"));
    }
    let read = finish(&mut shell.command("consume t --group g --count 4"), b"");
    assert_says(&read.stderr, "t-1: 3 records were deleted");
    assert_says(&read.stderr, "t-2: 3 records were deleted");
}

#[test]
fn replaced_records_end_the_command() {
    let shape = Shape::new(1, 2, 1).short_sessions();
    let Some(mut cluster) = Cluster::start("replaced records", &shape) else { return };
    let shell = Shell(cluster.grpc(1));
    shell.ok("topic create t -p 1 -r 2 -c min.insync.replicas=1");
    let leader = cluster.broker_with_id(cluster.partition("t", 0)["leader"].as_i64().unwrap());
    let (leader, follower) = (Party::Broker(leader), Party::Broker(3 - leader));
    cluster.terminate(follower);
    write_large(&shell);
    let direct = format!("--follow --kafka {}", cluster.gateway_bootstrap());
    let ways = ["--follow", &direct, SEARCHES[0], SEARCHES[1]];
    let readers = ways.map(|flags| blocked_reader(&shell, flags));
    // Otherwise they would find the new log while it is still too short.
    readers.iter().for_each(|reader| reader.signal(Signal::STOP));
    cluster.kill(leader);
    cluster.restart(follower);
    wait_repeatable("the partition has no leader", || cluster.partition("t", 0)["leader"] == -1);
    wait_repeatable("the follower leads", || {
        finish(&mut shell.command("cluster elect --unclean --all --accept-data-loss"), b"");
        cluster.partition("t", 0)["leader"] != -1
    });
    write(&shell, "t", 100..130);
    for reader in readers {
        reader.signal(Signal::CONT);
        assert_says(&unblock(reader, 1).1, "t-0: an unclean election or a restore has replaced");
    }
}

#[test]
fn a_deletion_names_its_losers_and_they_go_on_at_the_first_remaining_record() {
    let Some((server, shell)) = Shell::standalone(&SETTINGS) else { return };
    shell.ok("topic create t --partitions 1");
    write(&shell, "t", 0..10);
    for (group, offset) in [("grpc", 2), ("kafka", 5), ("ahead", 6)] {
        shell.ok(&format!("group reset {group} --topic t --to {offset}"));
    }
    shell.ok("queue create jobs --topic t");
    let deleted =
        finish(&mut shell.command("topic delete-records t --partition 0 --before 6"), b"");
    let losers = [("jobs", "6 records"), ("grpc", "4 records"), ("kafka", "1 record")].map(|it| {
        format!("warning: The group {} loses up to {} that it had not read.", it.0, it.1)
    });
    assert_eq!(deleted.stderr.lines().collect::<Vec<_>>(), losers);

    let kafka = by_kafka(&server);
    for (flags, notice) in [
        ("--group grpc --from latest".to_owned(), "4 records were deleted"),
        (format!("--group kafka --from latest {kafka}"), "1 record was deleted"),
        ("--from 3".to_owned(), "3 records were deleted"),
        ("--from 3 --where offset>0".to_owned(), "3 records were deleted"),
        (format!("--from 0 {kafka}"), "6 records were deleted"),
    ] {
        let read = finish(&mut shell.command(&format!("consume t --count 4 {flags}")), b"");
        assert_says(&read.stderr, &format!("thalweg: t-0: {notice}"));
        assert_eq!(read.expect_success(), "6\n7\n8\n9\n", "{flags}");
    }
    assert_says(&shell.fails("consume t --from 11 --follow", 1), "beyond the end of the log");
}

#[test]
fn a_topic_that_is_created_again_is_read_whole_or_ends_the_command() {
    let Some((server, shell)) = Shell::standalone(&SETTINGS) else { return };
    shell.ok("topic create t --partitions 1");
    write(&shell, "t", 0..5);
    let (folder, kafka) = (tempfile::tempdir().unwrap(), by_kafka(&server));
    let flags = [
        "--follow".to_owned(),
        "--follow --where offset>=0".to_owned(),
        format!("--follow {kafka}"),
        "--group a".to_owned(),
        "--group b --protocol classic".to_owned(),
        format!("--group c {kafka}"),
        format!("--group d --protocol classic {kafka}"),
    ];
    let log = |number: usize| folder.path().join(number.to_string());
    let start = |(number, flags): (usize, &String)| stopped_reader(&shell, flags, &log(number));
    let mut readers: Vec<_> = flags.iter().enumerate().map(start).collect();
    create_again(&shell, "t");
    readers.iter().for_each(|reader| reader.signal(Signal::CONT));
    let all: String = (100..110).map(|number| format!("{number}\n")).collect();
    for (flags, reader) in flags.iter().zip(&mut readers) {
        if flags.contains("--group") {
            wait_until(&format!("{flags} has the new records"), || reader.log().contains(&all));
        } else {
            assert_eq!(reader.wait_end().code(), Some(1), "{flags}");
            assert!(!reader.log().contains("109"), "{flags}: {}", reader.log());
        }
    }
}

#[test]
fn a_queue_counts_the_jobs_of_a_topic_that_is_created_again() {
    let interval = [("gateway.group_lag_interval_ms", "1000")];
    let Some((server, shell)) = Shell::standalone(&[&SETTINGS[..], &interval].concat()) else {
        return;
    };
    shell.ok("topic create t --partitions 1");
    shell.ok("queue create jobs --topic t");
    create_again(&shell, "t");
    assert_eq!(shell.json("queue list")[0]["waiting"], 10);
    let page = |path: &str| thalweg_testkit::cluster::get(server.http(), path).unwrap();
    assert_says(&page("/queues"), ">10<");
    wait_until("the metric counts them", || {
        let is_ours = |line: &str| line.contains("waiting") && line.contains("group=\"jobs\"");
        page("/metrics").lines().any(|line| is_ours(line) && line.ends_with(" 10"))
    });
    assert_eq!(shell.values("t --queue jobs --count 10"), Vec::from_iter(100..110));
}

#[test]
fn offsets_outlive_their_retention_only_in_a_topic_that_keeps_records_longer() {
    let retention = [("coordinator.groups.offsets_retention_ms", "1000")];
    let Some((_server, shell)) = Shell::standalone(&[&SETTINGS[..], &retention].concat()) else {
        return;
    };
    let topics = [
        ("week", "retention.ms=7d"),
        ("endless", "retention.ms=-1"),
        ("table", "cleanup.policy=compact --config retention.ms=1s"),
        // Last, so that the others are overdue when it has expired.
        ("brief", "retention.ms=1s"),
    ];
    for (topic, config) in topics {
        shell.ok(&format!("topic create {topic} --partitions 1 --config {config}"));
        shell.ok(&format!("group reset {topic} --topic {topic} --to earliest"));
    }
    wait_until("the last group has expired", || !shell.ok("group list").contains("brief"));
    let groups = shell.ok("group list");
    topics[..3].iter().for_each(|(group, _)| assert_says(&groups, group));
}
