//! Writing, reading and looking at records against a real server, with input as people save it.

use std::process::Command;

use serde_json::{Value, json};
use thalweg_testkit::{Finished, Server, finish};

struct Shell(Server);

impl Shell {
    /// With a topic `t` of one partition.
    fn start() -> Option<Self> {
        let shell = Server::start("records on the command line").map(Self)?;
        shell.ok("topic create t");
        Some(shell)
    }

    fn run(&self, line: &str, input: &[u8]) -> Finished {
        finish(&mut self.0.command(&line.split(' ').collect::<Vec<_>>()), input)
    }

    fn ok(&self, line: &str) -> String {
        self.run(line, b"").expect_success()
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --output json"))).expect("JSON")
    }

    /// What a terminal of 80 columns shows.
    fn at_terminal(&self, line: &str, typed: &[u8]) -> String {
        let command =
            format!("stty cols 80 rows 24; \"$PROGRAM\" --bootstrap {} {line}", self.0.grpc());
        let mut script = Command::new("script");
        script
            .args(["-qec", &command, "/dev/null"])
            .env("PROGRAM", self.0.program())
            .env("TERM", "xterm");
        finish(&mut script, typed).expect_success()
    }
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_file_from_windows_gives_the_same_records_or_names_its_encoding() {
    let Some(shell) = Shell::start() else { return };
    let windows = "\u{feff}anna:1\r\nben:2\r\n";
    assert!(shell.run("produce t", &utf16(windows)).expect_failure().contains("is UTF-16LE"));
    let unmarked = utf16("anna:1\n");
    assert!(shell.run("produce t --input csv", &unmarked).expect_failure().contains("zero byte"));
    shell.run("produce t --key-separator :", windows.as_bytes()).expect_success();
    assert_eq!(shell.ok("consume t --from -10 --key-separator ="), "anna=1\nben=2\n");
    shell.run("produce t --input raw", windows.as_bytes()).expect_success();
    assert_eq!(shell.ok("consume t --from -2"), windows);
    assert!(shell.run("produce t", b"a\nm\xfcller\n").stderr.contains("line 2 is not UTF-8"));
    assert!(shell.run("produce t", b"a\r\n\r\n").stderr.contains("line 2 is blank"));
    assert!(shell.run("produce t", &unmarked).stderr.contains("zero byte and is sent unchanged"));

    let plan = r#"{"partitions": [{"topic": "t", "partition": 0, "replicas": [1]}]}"#;
    let read = |bytes: &[u8]| shell.run("cluster reassign --dry-run --file /dev/stdin", bytes);
    let marked = format!("\u{feff}{plan}\r\n");
    for saved in [utf16(&marked), marked.into_bytes()] {
        assert_eq!(read(&saved).expect_success(), read(plan.as_bytes()).expect_success());
    }
    assert!(read(b"{\n\xfc").expect_failure().contains("line 2: not UTF-8"));
}

#[test]
fn a_line_that_is_too_long_is_named_and_those_before_it_are_stored() {
    let Some(shell) = Shell::start() else { return };
    for mebibytes in [2, 20, 40] {
        shell.ok(&format!("topic create t{mebibytes} --partitions 4"));
        let input = format!("a:1\nb:2\nc:3\nd:4\na:{}\n", "x".repeat(mebibytes << 20));
        let said = shell
            .run(&format!("produce t{mebibytes} --key-separator :"), input.as_bytes())
            .expect_failure();
        assert!(said.contains("line 5"), "{said}");
        assert_eq!(shell.ok(&format!("consume t{mebibytes}")).lines().count(), 4, "{said}");
    }
}

#[test]
fn the_json_of_consume_is_produced_again_as_it_was() {
    let Some(shell) = Shell::start() else { return };
    let input = br#"{"key_base64": "/g==", "value": null, "timestamp_ms": -5, "headers": [{"key": "h", "value": null}]}

{"value": "two\nlines"}"#;
    shell.run("produce t --input json --header from=a=b", input).expect_success();
    let first = shell.json("consume t --count 1");
    assert_eq!(
        first["headers"],
        json!([{"key": "h", "value": null}, {"key": "from", "value": "a=b"}])
    );
    assert_eq!((&first["key_base64"], &first["timestamp_ms"]), (&json!("/g=="), &json!(-5)));
    let all = shell.ok("consume t --output json");
    shell.run("produce copy --create-topic --input json", all.as_bytes()).expect_success();
    assert_eq!(shell.ok("consume copy --output json").replace("copy", "t"), all);
    let in_seconds = "{\"value\": \"x\", \"timestamp_ms\": 1700000000}\n".repeat(2);
    let said = shell.run("produce t --input json", in_seconds.as_bytes()).stderr;
    assert_eq!(said.matches("looks like seconds").count(), 1, "{said}");
    for (line, reason) in [
        (r#"{"id": 1}"#, "unknown field"),
        (r#"{"key": "k"}"#, "`value` is missing"),
        ("[", "not one JSON"),
    ] {
        let said =
            shell.run("produce t --input json", format!("\n{line}").as_bytes()).expect_failure();
        assert!(said.contains(&format!("line 2: {reason}")), "{said}");
    }
}

#[test]
fn offsets_sizes_and_the_lag_of_all_groups_are_shown() {
    let Some(shell) = Shell::start() else { return };
    assert_eq!(shell.json("group lag"), json!([]));
    shell.run("produce t", b"1\n2\n3\n").expect_success();
    let partition = &shell.json("topic describe t")[0]["partitions"][0];
    assert_eq!((&partition["start_offset"], &partition["end_offset"]), (&json!(0), &json!(3)));
    assert!(partition["size_bytes"].as_u64() > Some(61));
    assert_eq!(shell.json("cluster log-dirs")[0]["size_bytes"], partition["size_bytes"]);
    shell.ok("group reset a --to beginning --topic t");
    shell.ok("group reset b --to 2 --topic t");
    let lags = shell.json("group lag");
    assert_eq!((&lags[0]["lag_records"], &lags[1]["lag_records"]), (&json!(3), &json!(1)));
}

#[test]
fn a_terminal_gets_tables_that_fit_and_no_spinner_where_somebody_types() {
    let Some(shell) = Shell::start() else { return };
    let shown = shell.at_terminal("produce t", b"typed\n");
    assert!(shown.contains("1 records") && !shown.contains('\x1b'), "{shown:?}");
    for line in ["cluster nodes", "topic describe t", "config describe broker 1 --all"] {
        let shown = shell.at_terminal(line, b"");
        assert!(shown.lines().all(|line| line.len() <= 80), "{shown}");
    }
}

#[test]
fn a_pipe_gets_the_columns_that_scripts_rely_on() {
    let Some(shell) = Shell::start() else { return };
    let heading = |table: String| {
        table.lines().next().expect("a heading").split_whitespace().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(
        heading(shell.ok("topic describe t")),
        "TOPIC PARTITION LEADER LEADER EPOCH REPLICAS IN SYNC CONFIGS"
    );
    assert!(heading(shell.at_terminal("topic describe t", b"")).contains("START END SIZE"));
    assert!(heading(shell.ok("topic describe t --wide")).contains("START END SIZE"));
    assert!(shell.at_terminal("topic describe t | cat", b"").contains("only with --wide"));
}

#[test]
fn what_produce_does_not_honour_is_named_once() {
    let Some(shell) = Shell::start() else { return };
    shell.ok("topic create two --partitions 2");
    shell.run("schema add t-key - --type avro", b"\"long\"").expect_success();
    let placed = "{\"value\": {\"partition\": 1}}\n{\"value\": 1, \"partition\": 1}\n".repeat(2);
    for (line, input, told) in [
        ("produce t -K :", "a:b\nc\nd\n", "line 2 lacks the --key-separator"),
        ("produce t --encode-key", "a\n", "--encode-key has no effect"),
        ("produce two --input json", &placed, "line 2 has a `partition`, which is ignored"),
    ] {
        let said = shell.run(line, input.as_bytes()).stderr;
        assert!(said.contains(told) && said.matches("thalweg: ").count() == 1, "{said}");
    }
}

#[test]
fn a_kafka_port_is_named_as_such() {
    let Some(shell) = Shell::start() else { return };
    let mut command = Command::new(shell.0.program());
    command.args(["topic", "list", "--bootstrap", &shell.0.kafka().to_string()]);
    // The connection ends in one of several ways.
    for _ in 0..20 {
        let said = finish(&mut command, b"").expect_failure();
        assert!(said.contains("this is a Kafka port"), "{said}");
    }
}
