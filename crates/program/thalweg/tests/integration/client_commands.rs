//! The client commands as a shell runs them, against a real server behind a proxy for faults.

mod proxy;

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use proxy::{Mishap, Proxy};
use serde_json::Value;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::producer::v1 as producer;
use thalweg_rpc::ServerHandle;
use thalweg_testkit::{Finished, Server, Watched, finish};
use tokio::runtime::Runtime;
use tokio_stream::StreamExt as _;

const SETTINGS: &[(&str, &str)] = &[
    // The longest of `lines` must fit.
    ("broker.log.max_message_bytes", "4194304"),
    ("broker.offsets_topic_partitions", "1"),
];

/// A server, and the commands that talk to it.
struct Shell {
    proxy: Arc<Proxy>,
    bootstrap: String,
    _handle: ServerHandle,
    runtime: Runtime,
    _server: Server,
}

impl Shell {
    fn new() -> Self {
        let server = Server::start_with("client commands", SETTINGS).expect("the binary");
        let runtime = Runtime::new().expect("a runtime");
        let (proxy, handle) = runtime.block_on(async { Proxy::start(server.grpc()) });
        let bootstrap = handle.local_addr().expect("on TCP").to_string();
        Self { proxy, bootstrap, _handle: handle, runtime, _server: server }
    }

    /// `orders` has 100 records in each of two partitions: 60 from the times 1000, 1010, ..., and 40 from 90 minutes ago.
    /// In partition 0, `audit` has committed 50 and has no members; `billing` has committed 60, and its two members read nothing.
    fn with_groups() -> Self {
        let shell = Self::new();
        shell.ok(&["topic", "create", "orders", "--partitions", "2"]);
        shell.ok(&["topic", "create", "returns", "--partitions", "4"]);
        let now_ms = UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as i64;
        let record = |n: i64| producer::Record {
            timestamp_ms: Some(if n < 60 { 1_000 + 10 * n } else { now_ms - 90 * 60_000 }),
            ..Default::default()
        };
        let mut client = producer::producer_client::ProducerClient::new(shell.proxy.server.clone());
        for partition in 0..2 {
            let records = producer::Records { records: (0..100).map(record).collect() };
            let request = producer::ProduceRequest {
                topic: "orders".to_owned(),
                partition: Some(partition),
                payload: Some(producer::produce_request::Payload::Records(records)),
                ..Default::default()
            };
            shell.runtime.block_on(client.produce(request)).expect("it is stored");
        }
        for (group, offset) in [("audit", "50"), ("billing", "60")] {
            shell.ok(&["group", "reset", group, "--to", offset, "--partition", "orders:0"]);
        }
        shell.runtime.block_on(shell.join("orders"));
        shell.runtime.block_on(shell.join("returns"));
        shell
    }

    /// A member of `billing` that commits nothing, and stays until the runtime ends.
    async fn join(&self, topic: &str) {
        let start = consumer::SubscribeStart {
            group_id: "billing".to_owned(),
            topics: vec![topic.to_owned()],
            client_id: "app\u{1b}[2J".to_owned(),
            transactional_commits: true,
            ..Default::default()
        };
        let message = Some(consumer::subscribe_request::Message::Start(start));
        let requests = tokio_stream::once(consumer::SubscribeRequest { message });
        let mut client = consumer::consumer_client::ConsumerClient::new(self.proxy.server.clone());
        let stream = client.subscribe(requests.chain(tokio_stream::pending())).await;
        let mut stream = stream.expect("a stream").into_inner();
        while let Some(told) = stream.message().await.expect("no error") {
            if let Some(consumer::subscribe_response::Message::Assigned(_)) = told.message {
                break;
            }
        }
        tokio::spawn(async move { while stream.next().await.is_some() {} });
    }

    fn run(&self, arguments: &[&str]) -> Finished {
        self.run_with(arguments, b"")
    }

    fn run_with(&self, arguments: &[&str], input: &[u8]) -> Finished {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        finish(command.args(arguments).env("THALWEG_BOOTSTRAP", &self.bootstrap), input)
    }

    fn ok(&self, arguments: &[&str]) -> Vec<u8> {
        succeeded(arguments, self.run(arguments))
    }

    fn ok_with(&self, arguments: &[&str], input: &[u8]) -> Vec<u8> {
        succeeded(arguments, self.run_with(arguments, input))
    }

    fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_slice(&self.ok(arguments)).expect("JSON")
    }
}

fn succeeded(arguments: &[&str], output: Finished) -> Vec<u8> {
    assert!(output.status.success(), "{arguments:?}: {}", output.stderr);
    output.stdout
}

/// Lines of many lengths: empty, short, binary, and longer than a batch.
fn lines() -> Vec<u8> {
    let mut text = b"\n\nfirst\r\n\xff\xfe\x00binary\n".to_vec();
    for number in 0..20_000_usize {
        text.extend(std::iter::repeat_n(b'a' + (number % 26) as u8, number % 300));
        text.push(b'\n');
    }
    text.extend(std::iter::repeat_n(b'x', 2_000_000));
    text.push(b'\n');
    text
}

#[test]
fn a_file_comes_back_byte_for_byte() {
    let shell = Shell::new();
    let text = lines();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), &text).unwrap();
    let path = file.path().to_str().unwrap();
    for compression in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let topic = format!("t-{compression}");
        shell.ok(&["topic", "create", &topic]);
        shell.ok(&["produce", &topic, "--file", path, "--compression", compression]);
        assert!(shell.ok(&["consume", &topic]) == text, "{compression}");
        assert!(shell.proxy.take_batch_count() > 2, "{compression}");
    }
}

#[test]
fn standard_input_without_a_last_newline_keeps_its_last_record() {
    let shell = Shell::new();
    let produce = ["produce", "t", "--create-topic", "--output", "json"];
    let facts: Value = serde_json::from_slice(&shell.ok_with(&produce, b"a\n\nb")).unwrap();
    assert_eq!((facts["records"].as_u64(), facts["bytes"].as_u64()), (Some(3), Some(4)));

    assert_eq!(shell.ok(&["consume", "t"]), b"a\n\nb\n");
    assert_eq!(shell.ok(&["consume", "t", "--no-delimiter"]), b"ab");
    assert_eq!(shell.ok(&["consume", "t", "--delimiter", r"\0|"]), b"a\0|\0|b\0|");

    let empty: Value = serde_json::from_slice(&shell.ok_with(&produce, b"")).unwrap();
    assert_eq!(empty["records"].as_u64(), Some(0));
}

#[test]
fn keys_choose_partitions_and_come_back() {
    let shell = Shell::new();
    shell.ok(&["topic", "create", "t", "--partitions", "4"]);
    let input: String = (0..100).map(|n| format!("key-{}={n}\n", n % 10)).collect();
    shell.ok_with(&["produce", "t", "--key-separator", "="], input.as_bytes());

    let consumed = shell.ok(&["consume", "t", "--output", "json"]);
    let mut partitions = std::collections::BTreeMap::new();
    let mut values = Vec::new();
    for line in String::from_utf8(consumed).unwrap().lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        let key = record["key"].as_str().unwrap().to_owned();
        let partition = record["partition"].as_i64().unwrap();
        assert_eq!(*partitions.entry(key).or_insert(partition), partition);
        values.push(record["value"].as_str().unwrap().parse::<u32>().unwrap());
    }
    values.sort_unstable();
    assert_eq!(values, (0..100).collect::<Vec<_>>());
    let used: std::collections::BTreeSet<_> = partitions.values().collect();
    assert!(used.len() > 1, "{partitions:?}");

    let raw = shell.ok(&["consume", "t", "--key-separator", "=", "--count", "3"]);
    assert_eq!(String::from_utf8(raw).unwrap().matches("key-").count(), 3);
}

#[test]
fn a_chosen_partition_takes_all_records_and_reading_can_begin_anywhere() {
    let shell = Shell::new();
    shell.ok(&["topic", "create", "t", "--partitions", "3"]);
    shell.ok_with(&["produce", "t", "--partition", "2", "--acks", "1"], b"a\nb\nc\nd\n");

    assert_eq!(shell.ok(&["consume", "t", "--partition", "2", "--from", "2"]), b"c\nd\n");
    assert_eq!(shell.ok(&["consume", "t", "--partition", "1"]), b"");
    assert_eq!(shell.ok(&["consume", "t", "--from", "latest"]), b"");
    assert_eq!(shell.ok(&["consume", "t", "--from", "@0", "--count", "2"]), b"a\nb\n");
    assert_eq!(shell.ok(&["consume", "t", "--from", "2999-01-01T00:00:00Z"]), b"");
    let table = shell.ok(&["consume", "t", "--from", "earliest", "--output", "table"]);
    assert_eq!(String::from_utf8(table).unwrap().lines().count(), 5);
}

#[test]
fn topics_are_created_listed_described_grown_and_deleted() {
    let shell = Shell::new();
    let created = shell.json(&["topic", "create", "a", "--partitions", "2", "--output", "json"]);
    assert_eq!(
        (created["created"].as_bool(), created["partitions"].as_u64()),
        (Some(true), Some(2))
    );
    shell.ok(&["topic", "create", "b"]);
    let again = shell.json(&["topic", "create", "b", "--if-not-exists", "--output", "json"]);
    assert_eq!(again["created"].as_bool(), Some(false));

    let listed = shell.json(&["topic", "list", "--output", "json"]);
    let names: Vec<_> =
        listed.as_array().unwrap().iter().map(|t| t["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["a", "b"]);
    let table = String::from_utf8(shell.ok(&["topic", "list"])).unwrap();
    assert!(table.starts_with("NAME  PARTITIONS"), "{table}");

    shell.ok(&["topic", "add-partitions", "a", "--partitions", "5"]);
    let described = shell.json(&["topic", "describe", "a", "--output", "json"]);
    assert_eq!(described[0]["partitions"].as_array().unwrap().len(), 5);

    shell.ok(&["topic", "delete", "a", "b"]);
    assert_eq!(shell.json(&["topic", "list", "--output", "json"]), Value::Array(Vec::new()));
}

#[test]
fn failures_say_what_and_end_with_one_and_mistakes_with_two() {
    let shell = Shell::new();
    shell.ok(&["topic", "create", "t"]);
    for (arguments, code, said) in [
        (&["topic", "create", "t"][..], 1, "TOPIC_ALREADY_EXISTS"),
        (&["topic", "describe", "absent"], 1, "UNKNOWN_TOPIC_OR_PARTITION"),
        (&["topic", "delete", "absent"], 1, "1 of 1 failed"),
        (&["topic", "add-partitions", "t", "--partitions", "1"], 1, "1 of 1 failed"),
        (&["produce", "absent"], 1, "UNKNOWN_TOPIC_OR_PARTITION"),
        (&["consume", "absent"], 1, "UNKNOWN_TOPIC_OR_PARTITION"),
        (&["produce", "t", "--file", "/nowhere/file"], 1, "/nowhere/file"),
        (&["produce", "t", "--partition", "1"], 2, "no partition 1"),
        (&["consume", "t", "--partition", "7"], 2, "no partition 7"),
        (&["consume", "t", "--from", "never"], 2, "earliest, latest"),
        (&["topic", "list", "--bootstrap", "127.0.0.1:1"], 1, "cannot reach http://127.0.0.1:1"),
    ] {
        let output = shell.run(arguments);
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {}", output.stderr);
        assert!(output.stderr.contains(said), "{arguments:?}: {}", output.stderr);
    }
}

#[test]
fn a_refused_batch_ends_the_produce_and_tells_what_was_written() {
    let shell = Shell::new();
    shell.ok(&["topic", "create", "t"]);
    let output = shell.run_with(
        &["produce", "t", "--batch-bytes", "33554432"],
        &[&vec![b'x'; 30 << 20][..], b"\n"].concat(),
    );
    assert_eq!(output.status.code(), Some(1), "{}", output.stderr);
    assert!(output.stderr.contains("0 records were acknowledged"), "{}", output.stderr);
}

#[test]
fn mishaps_on_the_way_are_lived_through_and_everything_is_stored_once() {
    let shell = Shell::new();
    shell.ok(&["topic", "create", "t", "--partitions", "2"]);
    let (well, refused) = (None, Some(Mishap::Refused));
    let (unknown, broken) = (Some(Mishap::Unknown), Some(Mishap::Broken));
    shell.proxy.mishaps(&[
        // The first ones of all, in the middle, and several in a row.
        refused, broken, unknown, well, well, well, well, unknown, well, well, well, refused, well,
        well, broken, broken, refused, well, unknown, unknown,
    ]);
    let text = lines();
    let produce =
        ["produce", "t", "--partition", "1", "--batch-bytes", "50000", "--output", "json"];
    let output = shell.run_with(&produce, &text);
    assert!(output.status.success(), "{}", output.stderr);
    assert!(output.stderr.contains("retrying"), "{}", output.stderr);
    let facts: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(facts["retries"].as_u64().unwrap() >= 5, "{facts}");
    assert!(shell.ok(&["consume", "t", "--partition", "1"]) == text);
}

#[test]
fn records_get_the_offsets_they_are_expected_to_get_or_are_not_written() {
    let shell = Shell::new();
    shell.ok(&["topic", "create", "t", "--partitions", "2"]);
    let expecting = |offset| {
        ["produce", "t", "--partition", "1", "--batch-bytes", "10", "--expected-offset", offset]
    };
    shell.proxy.mishaps(&[None, Some(Mishap::Broken), Some(Mishap::Unknown)]);
    // Several batches, some of them sent twice.
    let text = b"one\ntwo\nthree\nfour\nfive\n";
    shell.ok_with(&expecting("0"), text);
    assert!(shell.proxy.take_batch_count() > 1);
    let output = shell.run_with(&expecting("4"), b"late\n");
    assert_eq!(output.status.code(), Some(1), "{}", output.stderr);
    assert!(output.stderr.contains("INVALID_UPDATE_VERSION"), "{}", output.stderr);
    shell.ok_with(&expecting("5"), b"six\n");
    let all = shell.ok(&["consume", "t", "--partition", "1"]);
    assert_eq!(String::from_utf8(all).unwrap(), "one\ntwo\nthree\nfour\nfive\nsix\n");

    for wrong in [
        &["produce", "t", "--expected-offset", "0"][..],
        &["produce", "t", "--partition", "1", "--expected-offset", "-1"],
        &["produce", "t", "--partition", "1", "--expected-offset", "6", "--acks", "0"],
    ] {
        assert_eq!(shell.run_with(wrong, b"x\n").status.code(), Some(2), "{wrong:?}");
    }
}

#[test]
fn what_cannot_be_delivered_in_time_is_told_with_the_last_error() {
    let shell = Shell::new();
    shell.ok(&["topic", "create", "t"]);
    shell.proxy.mishaps(&[Some(Mishap::Refused); 1_000]);
    let output = shell.run_with(&["produce", "t", "--delivery-timeout", "300ms"], b"a\nb\n");
    assert_eq!(output.status.code(), Some(1));
    for part in ["2 records were not acknowledged within 0.3 s", "NOT_LEADER", "0 records were"] {
        assert!(output.stderr.contains(part), "{}", output.stderr);
    }
    let output = shell.run_with(&["produce", "t", "--acks", "0"], b"a\n");
    assert_eq!(output.status.code(), Some(1), "nobody knows whether it would be stored twice");
}

#[test]
fn consume_waits_for_a_new_leader_that_cannot_tell_its_offsets_yet() {
    let shell = Shell::new();
    shell.ok_with(&["produce", "t", "--create-topic"], b"one\n");
    shell.proxy.unready_lists.store(2, Ordering::SeqCst);
    assert_eq!(shell.ok(&["consume", "t"]), b"one\n");
    assert_eq!(shell.proxy.unready_lists.load(Ordering::SeqCst), 0);
}

#[test]
fn a_reader_that_has_enough_is_no_failure() {
    let shell = Shell::new();
    shell.ok(&["topic", "create", "t"]);
    shell.ok_with(&["produce", "t"], &lines());
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    command.args(["consume", "t", "--bootstrap", &shell.bootstrap]);
    let mut consumer = Watched::start(command.stdout(Stdio::piped()));
    drop(consumer.child.stdout.take());
    assert_eq!(consumer.wait_end().code(), Some(0));
}

#[test]
fn groups_are_listed_described_and_their_lag_is_told() {
    let shell = Shell::with_groups();
    let names = |facts: &Value| -> Vec<String> {
        let groups = facts.as_array().expect("a list").iter();
        groups.map(|group| group["group"].as_str().expect("text").to_owned()).collect()
    };
    assert_eq!(names(&shell.json(&["group", "list", "--output", "json"])), ["audit", "billing"]);
    let empty = shell.json(&["group", "list", "--state", "empty", "--output", "json"]);
    assert_eq!(names(&empty), ["audit"]);
    let text = String::from_utf8(shell.ok(&["group", "describe", "billing"])).unwrap();
    assert!(text.contains("orders:0,1") && text.contains("app\\u{1b}[2J"), "{text}");
    assert_eq!(text.lines().count(), 3, "{text}");
    let text = String::from_utf8(shell.ok(&["group", "lag", "billing"])).unwrap();
    let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
    let member = rows[1][8];
    assert_eq!(rows[1], ["billing", "orders", "0", "60", "100", "40", "1h", "30m", member]);
    assert_eq!(rows[2], ["billing", "orders", "1", "-", "100", "-", "-", member]);
    let text = String::from_utf8(shell.ok(&["group", "lag", "billing", "--members"])).unwrap();
    assert!(text.lines().any(|row| row.contains(member) && row.contains(" 40 ")), "{text}");
    let output = shell.run(&["group", "describe", "billing", "nobody", "--output", "json"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(output.stderr.contains("group nobody: GROUP_ID_NOT_FOUND"), "{}", output.stderr);
    let facts: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(names(&facts), ["billing"]);
}

#[test]
fn a_member_of_a_group_acknowledges_what_it_has_written_and_goes_on_behind_it() {
    let shell = Shell::new();
    shell.ok(&["topic", "create", "t", "--partitions", "1"]);
    shell.ok_with(&["produce", "t", "--batch-bytes", "8"], b"a\nb\nc\nd\ne\n");
    let committed = || {
        let lag = shell.json(&["group", "lag", "g", "--output", "json"]);
        lag[0]["partitions"][0]["committed_offset"].clone()
    };
    let text = shell.ok(&["consume", "t", "--group", "g", "--count", "3"]);
    assert_eq!(text, b"a\nb\nc\n");
    assert_eq!(committed(), 3);
    let text = shell.ok(&["consume", "t", "--group", "g", "--count", "2", "--output", "json"]);
    assert!(
        String::from_utf8(text).unwrap().starts_with(r#"{"topic":"t","partition":0,"offset":3"#)
    );
    assert_eq!(committed(), 5);
    for wrong in [&["--partition", "0"][..], &["--follow"], &["--from", "7"]] {
        let output = shell.run(&[&["consume", "t", "--group", "g"], wrong].concat());
        assert_eq!(output.status.code(), Some(2), "{wrong:?}: {}", output.stderr);
    }
}

#[test]
fn resets_say_what_they_do_and_what_they_are_refused_for() {
    let shell = Shell::with_groups();
    let offsets = |arguments: &[&str]| -> Vec<(String, i64, i64)> {
        let facts = shell.json(&[&["group", "reset"], arguments, &["--output", "json"]].concat());
        let number = |value: &Value| value.as_i64().expect("a number");
        let row = |row: &Value| {
            let topic = row["topic"].as_str().expect("text").to_owned();
            (topic, number(&row["partition"]), number(&row["offset"]))
        };
        facts.as_array().expect("a list").iter().map(row).collect()
    };
    let orders = |partition, offset| ("orders".to_owned(), partition, offset);
    assert_eq!(offsets(&["audit", "--shift", "-7", "--dry-run"]), [orders(0, 43)]);
    assert_eq!(offsets(&["audit", "--to", "@1234"]), [orders(0, 24)]);
    assert_eq!(offsets(&["audit", "--to", "latest"]), [orders(0, 100)]);
    assert_eq!(
        offsets(&["new", "--to", "8", "--topic", "orders", "--partition", "returns:3"]),
        [orders(0, 8), orders(1, 8), ("returns".to_owned(), 3, 0)]
    );
    let codes = [
        (&["group", "reset", "billing", "--to", "latest"][..], 1, "NON_EMPTY_GROUP"),
        (&["group", "reset", "other", "--to", "latest"], 2, "specify topics with --topic"),
        (&["group", "reset", "audit"], 2, "--to"),
        (&["group", "reset", "audit", "--to", "1", "--shift", "1"], 2, "cannot be used with"),
        (&["group", "reset", "", "--to", "1"], 2, "GROUP"),
        (&["group", "delete", "new", "nobody"], 1, "1 of 2 failed"),
        (&["group", "diagnose", "billing", "--watch", "1s"], 1, "stuck-member"),
        (&["group", "diagnose", "audit", "--watch", "2m"], 2, "--watch"),
        (&["group", "diagnose", "audit", "--watch", "1s"], 0, ""),
    ];
    for (arguments, code, message) in codes {
        let output = shell.run(arguments);
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {}", output.stderr);
        assert!(output.stderr.contains(message), "{arguments:?}: {}", output.stderr);
    }
}

#[test]
fn the_build_profile_of_the_scripts_is_not_a_connection_profile() {
    let list = |variable| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(["topic", "list", "--bootstrap", "127.0.0.1:1"]).env(variable, "release");
        finish(command.env("XDG_CONFIG_HOME", "/nonexistent"), b"").stderr
    };
    assert!(list("THALWEG_PROFILE").contains("127.0.0.1:1"));
    assert!(list("THALWEG_CLI_PROFILE").contains("profiles.toml"));
}

#[test]
fn a_command_without_a_connection_warns_of_its_flags_but_not_of_its_variables() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    command.args(["--profile", "west", "completions", "bash"]).env("THALWEG_USER", "alice");
    let output = finish(&mut command, b"");
    assert!(output.status.success());
    let warning =
        "--profile has no effect, because this command does not use a client's connection";
    assert_eq!(output.stderr.trim_end(), format!("thalweg: {warning}"));
}

#[test]
fn completions_and_help_need_no_server() {
    let printed = |arguments: &[&str]| {
        let output = finish(Command::new(env!("CARGO_BIN_EXE_thalweg")).args(arguments), b"");
        String::from_utf8(succeeded(arguments, output)).unwrap()
    };
    for name in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = printed(&["completions", name]);
        assert!(script.contains("thalweg"), "{name}");
        let has_names = ["bash", "zsh", "fish"].contains(&name);
        assert_eq!(script.contains(&format!("__names {name}")), has_names, "{name}");
    }
    let help = printed(&["produce", "--help"]);
    assert!(help.contains("Examples:"), "{help}");
    assert!(printed(&["--help"]).contains("\nWrite and read:\n  produce "));
    assert!(printed(&["cluster", "--help"]).contains("\nCheck the cluster:\n  status "));
}
