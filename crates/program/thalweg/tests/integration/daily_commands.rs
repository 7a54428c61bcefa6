//! What people type every day, also those who come from kcat and rpk, and what they are told when it is nearly right.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use thalweg_testkit::finish;

use crate::shell::{Shell, assert_says};

const PROGRAM: &str = env!("CARGO_BIN_EXE_thalweg");

fn produce(shell: &Shell, arguments: &str, input: &[u8]) {
    finish(&mut shell.command(&format!("produce {arguments}")), input).expect_success();
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn a_record_can_have_a_fixed_key_a_whole_file_or_no_value() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create t -p 1 -r 1 -c retention.ms=1d");
    produce(&shell, "t -k a -H h=1 -H i=2 -z lz4", b"1\n2\n");
    produce(&shell, "t -k file --input whole", b"\xef\xbb\xbf\xff\r\n\n");
    produce(&shell, "t --input whole", b"");
    produce(&shell, "t -k a --tombstone", b"");
    produce(&shell, "t --tombstone", b"\xef\xbb\xbfb\r\n\r\nc\r\n");
    produce(&shell, "t --input json", br#"{"value": {"id": 9007199254740993}}"#);
    assert_eq!(
        shell.ok(r"consume t -e --format %o:%k:%K:%S:%h%%\n"),
        "0:a:1:1:h=1,i=2%\n1:a:1:1:h=1,i=2%\n2:file:4:7:%\n3::-1:0:%\n4:a:1:-1:%\n5:b:1:-1:%\n6:c:1:-1:%\n7::-1:24:%\n"
    );
    let table = shell.ok("consume t -o 2 -n 3 --output table");
    assert_says(&table, "0xefbbbfff0d0a0a");
    assert!(table.ends_with("(null)\n"), "{table}");
    assert_says(&shell.fails("consume t --format %x", 2), "expected one of");
    assert_says(&shell.fails("produce t --input json -k a", 2), "each line has its own");
}

#[test]
fn several_topics_are_read_up_to_a_position_in_every_way() {
    let settings = [("broker.offsets_topic_partitions", "1")];
    let Some((server, shell)) = Shell::standalone(&settings) else { return };
    for topic in ["a1", "a2", "xa1"] {
        shell.ok(&format!("topic create {topic} -c retention.ms=-1"));
        let line = |(n, ms)| format!(r#"{{"value": "{topic}-{n}", "timestamp_ms": {ms}}}"#);
        let lines = [(0, 5_i64), (1, 1_000_000_000_000)].map(line).join("\n");
        produce(&shell, &format!("{topic} --input json"), lines.as_bytes());
    }
    let all = ["a1-0", "a1-1", "a2-0", "a2-1"];
    for (number, way) in [String::new(), format!("--kafka {}", server.kafka())].iter().enumerate() {
        let read = |arguments: &str| shell.ok(&format!("consume {arguments} {way}"));
        assert_eq!(sorted(&read("a1 a2 a1")), all);
        assert_eq!(sorted(&read("--pattern a.")), all);
        assert_eq!(sorted(&read(&format!("--pattern a. -g g{number} -c 4"))), all);
        for until in ["1", "-1", "2000-01-01"] {
            assert_eq!(
                sorted(&read(&format!("a1 a2 --until {until}"))),
                ["a1-0", "a2-0"],
                "{until}"
            );
        }
        assert_eq!(read("a1 --until 99"), "a1-0\na1-1\n");
        assert_eq!(read("a1 --from 1 --until 0"), "");
        assert!(read("a1 a2 --output table").starts_with("TOPIC"));
        assert_says(&read("a1 a2 --output json"), r#"{"topic":"a2""#);
        assert_says(&shell.fails(&format!("consume --pattern a {way}"), 1), "whole name");
    }
}

#[test]
fn offsets_go_to_a_file_or_another_group_whole_or_not_at_all() {
    let settings = [("broker.offsets_topic_partitions", "1")];
    let Some((_server, shell)) = Shell::standalone(&settings) else { return };
    shell.ok("topic create t -p 2");
    produce(&shell, "t -p 0", b"a\nb\nc\n");
    produce(&shell, "t -p 1", b"d\n");
    shell.ok("group reset old --topic t --to latest");
    let saved = shell.ok("group offsets old");
    assert_eq!(saved, "t,0,3\nt,1,1\n");
    shell.ok("group reset copy --to-group old --partition t:1");
    assert_eq!(shell.ok("group offsets copy"), "t,1,1\n");

    let file = tempfile::NamedTempFile::new().unwrap();
    let reset = format!("group reset new --to-file {}", file.path().display());
    fs::write(file.path(), format!("{saved}absent,0,7\n")).unwrap();
    assert_says(&shell.fails(&reset, 1), "absent");
    assert_says(&shell.fails("group offsets new", 1), "no committed offsets");
    let wide = format!("\u{feff}{}", saved.replace('\n', "\r\n"));
    fs::write(file.path(), wide.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    shell.ok(&reset);
    assert_eq!(shell.ok("group offsets new"), saved);
    assert_eq!(
        shell.fails("group describe nobody", 1),
        "thalweg: group nobody: GROUP_ID_NOT_FOUND\n"
    );
}

#[test]
fn a_near_miss_names_the_remedy() {
    let Some((server, shell)) = Shell::standalone(&[]) else { return };
    assert_says(&shell.fails("produce t --key foo", 2), "use -k");
    assert_says(&shell.fails("topic consume t", 2), "thalweg consume TOPIC");
    assert_says(&Shell(server.http()).fails("topic list", 1), "this is the HTTP port");
    assert_says(&server.whole_log(), &format!("http://{}/", server.http()));

    let run = |arguments: &[&str]| finish(Command::new(PROGRAM).args(arguments), b"");
    assert_says(&run(&["standalone"]).expect_failure(), "--data-dir");
    let (data, taken) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let flags = ["--kafka-address", "--grpc-address", "--http-address"];
    for wrong in flags {
        let port = |flag| if flag == wrong { taken.local_addr().unwrap().port() } else { 0 };
        let mut start = Command::new(PROGRAM);
        start.args(["standalone", "--data-dir"]).arg(data.path());
        start.args(flags.map(|flag| format!("{flag}=127.0.0.1:{}", port(flag))));
        assert_says(&finish(&mut start, b"").expect_failure(), wrong);
    }
    run(&["topic", "list", "-b", &format!("127.0.0.1:1, {}", server.grpc())]).expect_success();
}
