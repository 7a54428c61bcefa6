//! The files that people bring to `produce`: CSV, JSON documents, and other tools' dumps.

use thalweg_testkit::{Finished, finish, kcat};

use crate::shell::{Shell, assert_says};

const RPK: &str = r#"{
  "topic": "old",
  "key": "k",
  "value": "\u003ca\\ufffd",
  "headers": [{"key": "h", "value": "1"}],
  "timestamp": 1700000000000,
  "partition": 2,
  "offset": 5
}
{"topic":"old","key":"k","timestamp":1700000000001,"partition":2,"offset":6}
"#;

fn produce(shell: &Shell, arguments: &str, content: impl AsRef<[u8]>) -> Finished {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, content).expect("the file is ours");
    finish(shell.command(&format!("produce {arguments}")).arg("--file").arg(file.path()), b"")
}

#[test]
fn csv_as_spreadsheets_save_it_and_json_in_any_layout_give_the_same_records() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create t");
    let clean = "id,note,n\n007,\"a,;\n\n\"\"b\"\"\",1.50\n8,Zürich,\n";
    let saved =
        "\u{feff};;;\r\nid;note;n;\r\n007;\"a,;\r\n\r\n\"\"b\"\"\";1.50;\r\n;;;\r\n\r\n8;Zürich;;";
    let tabs = "sep=\t\n\"id\"\tnote\tn\n\"007\"\t\"a,;\n\n\"\"b\"\"\"\t1.50\n8\tZürich\t\"\"\n\n";
    let (one, two) = (
        r#"{"id":"007","note":"a,;\n\n\"b\"","n":1.50}"#,
        r#"{"id":"8","note":"Zürich","n":null}"#,
    );
    let list = format!("\u{feff}[{one}, {two}]").replace("\":", "\":\r\n  ");
    let csv = "csv --typed-columns n";
    let files = [
        (csv, clean),
        (csv, saved),
        (csv, tabs),
        ("documents", &list),
        ("documents", &[one, two].concat()),
    ];
    for (format, content) in files {
        let said = produce(&shell, &format!("t --key-field id --input {format}"), content).stderr;
        assert!(said.starts_with("2 records"), "{content}: {said}");
    }
    assert_eq!(shell.ok("consume t -K ="), format!("007={one}\n8={two}\n").repeat(files.len()));
}

#[test]
fn an_unnamed_index_is_kept_and_titles_and_expired_records_are_warned_of() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create t");
    for (content, flags) in [
        (",name\n0,ann\n", ""),
        ("\"\",\"name\"\n\"1\",\"bob\"\n", "--key-field column_1"),
        (",,name\n2,x,eve\n", "--typed-columns column_1"),
    ] {
        let said = produce(&shell, &format!("t --input csv {flags}"), content).stderr;
        assert_says(
            &said,
            "line 2 has a cell in a column without a name, so its field is called column_1",
        );
    }
    assert!(produce(&shell, "t --input csv", ",name\n,joe\n").stderr.starts_with("1 records"));
    let expected = [
        r#"={"column_1":"0","name":"ann"}"#,
        r#"1={"column_1":"1","name":"bob"}"#,
        r#"={"column_1":2,"column_2":"x","name":"eve"}"#,
        r#"={"name":"joe"}"#,
    ];
    assert_eq!(Vec::from_iter(shell.ok(r"consume t --format %k=%s\n").lines()), expected);

    for (content, warning) in [
        ("Customers,March\nid,name\n1,ann\n", Some("line 2 looks like the header")),
        ("Customers;as of 5.1.2026\nname;city\nann;Bern\n", Some("line 1 looks like a title")),
        ("name\nann\n\"\"\nbob\n", Some("line 3 has only empty cells, and is not sent")),
        ("a,b\n1,2\n\"\",\"\"\n", Some("line 3 has only empty cells")),
        (",name\n0,ann\n,name\n0,bob\n", Some("line 3 repeats the header")),
        ("a, b\n1,2\na, b\n", Some("line 3 repeats the header")),
        ("\u{feff}\"a\",\"b\"\n1,2\n\u{feff}\"a\",\"b\"\n", Some("line 3 repeats the header")),
        ("name,city\nann,Bern\nbob,Chur\n", None),
        ("name,age\nann,NA\nbob,7\n", None),
    ] {
        let said = produce(&shell, "t --input csv", content).stderr;
        assert!(
            warning.map_or_else(|| !said.contains("thalweg:"), |it| said.contains(it)),
            "{said}"
        );
    }

    let dump = "{\"key\":\"k\",\"value\":\"new\"}\n{\"key\":\"k\",\"value\":\"old\",\"timestamp_ms\":1700000000000}";
    let said = finish(&mut shell.command("produce t --input json"), dump.as_bytes()).stderr;
    assert!(said.starts_with("2 records"), "{said}");
    shell.ok("topic create stamped -c message.timestamp.type=LogAppendTime");
    let said = produce(&shell, "stamped --input json", dump).stderr;
    assert_says(&said, "line 2 has a timestamp, which the topic replaces");
}

#[test]
fn a_file_with_a_mistake_writes_nothing_and_names_the_line() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create t -c cleanup.policy=compact -c max.message.bytes=1000");
    let schema = br#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "int"}]}"#;
    finish(&mut shell.command("schema add t-value - --type avro"), schema).expect_success();
    let csv = "csv --key-field a";
    for (format, content, cause) in [
        (csv, "a,b\n1,2\n3\n", "line 3: the header has 2 columns, and this row 1"),
        (csv, "a,b\n1,2\n3,4,5\n", "line 3: column 3 has no name"),
        (csv, "a,b\n1,2\n3,\"4\n5,6\n", "line 3: a quote is never closed"),
        (csv, "a,b\n1,\"2\n3,\"4\"\n", "line 2: column 2 goes on after its closing quote"),
        (csv, "a,b\n1,2\n,4\n", "line 3: the --key-field \"a\" is empty"),
        (csv, "Report\na;b\n1;2\n", "the first row must be the header"),
        (csv, "Report,,March\na,b,c\n1,2,3\n", "line 2: column 2 has no name"),
        (csv, "a,b;c\n", "choose one with --csv-separator"),
        (csv, "a,a\n", "two columns named"),
        (csv, "a,b\r1,2\r", "CR alone"),
        ("csv -k k --typed-columns b", "a;b\n1;2\n3;4,5\n", "line 3: column \"b\" has \"4,5\""),
        (
            "csv -k k --typed-columns a --encode",
            "a\n1\n1.5\n",
            "line 3: the value: it does not fit",
        ),
        ("documents -k k", "[1,\n2", "line 2: the input ends inside a JSON list"),
        ("rpk --keep-partitions", RPK, "line 1: the topic has no partition 2"),
        ("rpk", &RPK.replace(r"\\", r"\"), "rpk has replaced binary data"),
        ("kcat", r#"{"key": "k"}"#, "missing field `payload`"),
        ("json", RPK, "--input rpk"),
        ("text -K =", "a=1\nb\n", "line 2: INVALID_RECORD: a record of a compacted topic"),
        ("text -k k", &format!("a\n{:1000}", 1), "line 2: MESSAGE_TOO_LARGE"),
        (
            "kcat",
            "{\"key\": \"a\", \"payload\": \"1\"}\n{\"key\": \"b\", \"payload\": \"2\", \"ts\": 99999999999999}",
            "line 2: INVALID_TIMESTAMP",
        ),
    ] {
        let said = produce(&shell, &format!("t --input {format}"), content).expect_failure();
        assert_says(&said, cause);
    }
    let said = produce(&shell, "t --input rpk", b"{\"key\":\"zo\xeb\",\"timestamp\":1}");
    assert_says(&said.expect_failure(), "line 1: not UTF-8");
    assert_eq!(shell.ok("consume t"), "");
    let said = produce(&shell, "new --create-topic --input csv", b"a\nZ\xfcrich").expect_failure();
    assert_says(&said, "line 2: not UTF-8");
    shell.fails("topic describe new", 1);
    for flag in ["--key-field a", "--keep-partitions", "--typed-columns a", "--csv-separator ;"] {
        assert_says(&shell.fails(&format!("produce t {flag}"), 2), "--input");
    }
}

#[test]
fn dumps_come_back_with_their_partitions() {
    let Some((server, shell)) = Shell::standalone(&[]) else { return };
    let Some(mut kcat) = kcat(server.kafka(), "produce: dumps") else { return };
    for topic in ["old", "kcat", "json"] {
        shell.ok(&format!("topic create {topic} -p 3 -c retention.ms=-1"));
    }
    assert_says(
        &produce(&shell, "old --input rpk --keep-partitions", RPK).stderr,
        "line 10 has no `value`",
    );
    assert_eq!(
        shell.ok("consume old --format %p:%T:%k:%s:%S:%h;"),
        r"2:1700000000000:k:<a\ufffd:8:h=1;2:1700000000001:k::-1:;"
    );
    let binary = r#"{"value_base64": "AP8iXAp/gA==", "headers": [{"key": "h", "value": null}]}"#;
    produce(&shell, "old --input json -p 2", binary).expect_success();
    let (own, dump) = (
        shell.ok("consume old --output json"),
        finish(kcat.args(["-CqeJ", "-t", "old"]), b"").stdout,
    );
    for (format, content) in [("kcat", &dump[..]), ("json", own.as_bytes())] {
        produce(&shell, &format!("{format} --input {format} --keep-partitions"), content)
            .expect_success();
        assert_eq!(
            shell.ok(&format!("consume {format} --output json")).replace(format, "old"),
            own
        );
    }
}
