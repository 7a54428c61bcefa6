//! `thalweg erase --record-key`, and tombstones that miss their keys.

use std::collections::BTreeSet;

use thalweg_testkit::{Client, Library, RecordLine};

use super::*;

const TEST: &str = "tiered storage: erased keys";
const COMPACTED: &str = "--config cleanup.policy=compact";

/// Returns the warnings.
fn run(server: &Server, line: &str, input: &str) -> String {
    let finished = finish(&mut server.command_of(line), input.as_bytes());
    assert!(finished.status.success(), "{line}: {}", finished.stderr);
    finished.stderr
}

#[track_caller]
fn assert_says(text: &str, expected: &str) {
    assert!(text.contains(expected), "no {expected:?} in:\n{text}");
}

/// Each library places the keys itself, plain and in two Avro schemas, before and after partitions are added.
fn erase_what_is_written_by(libraries: &[(Library, &str)]) {
    let Some(server) = Server::start(TEST) else { return };
    server.ok(&format!("topic create customers -p 3 {COMPACTED} -c remote.storage.enable=true"));
    for schema in [r#""string""#, r#"{"type": "string", "avro.java.string": "String"}"#] {
        run(&server, "schema add customers-key - --type avro", schema);
    }
    let mut records = Vec::new();
    for (name, value) in [("alice", "private"), ("bob", "public"), ("alice2", "public")] {
        let avro = |id| [&[0, 0, 0, 0, id, 2 * name.len() as u8], name.as_bytes()].concat();
        records.extend([name.into(), avro(1), avro(2)].map(|key| RecordLine {
            timestamp_ms: now_ms(),
            key: Some(key),
            value: Some(format!("{value}-value").into()),
            headers: Vec::new(),
        }));
    }
    let places = || {
        let all = server.ok(r"consume customers --format %p:%k:%s;");
        BTreeSet::from_iter(all.split(';').filter(|it| it.ends_with("value")).map(str::to_owned))
    };
    for is_grown in [false, true] {
        if is_grown {
            server.ok("topic add-partitions customers --partitions 7 --accept-data-loss");
        }
        for (library, partitioner) in libraries {
            let Some(client) = Client::find(*library, TEST) else { return };
            let at = if *library == Library::PythonGrpc { server.grpc() } else { server.kafka() };
            client.produce(at, "customers", -1, "none", &records);
            let (theirs, dump) = (places(), server.ok("consume customers --output json"));
            run(
                &server,
                &format!("produce customers --input json --partitioner {partitioner}"),
                &dump,
            );
            assert_eq!(places(), theirs, "{partitioner} places keys as {library:?} does");
        }
    }
    back_up(&server);
    let (private, public): (BTreeSet<_>, _) =
        places().into_iter().partition(|it| it.contains("private"));
    assert!(private.len() > 3, "{private:?}");
    assert_says(&said(&server, "erase --topic customers -k alice", 2), "in customers, ");
    assert_eq!(places(), &private | &public);

    let erase = script("docs/guides/erasing.md", "erase-key");
    assert_says(&said(&server, erase.trim().trim_start_matches("thalweg "), 0), "Erased.");
    assert_eq!(holding(&server.data_directory(), "private-value"), Vec::<PathBuf>::new());
    assert_eq!(places(), public);
}

#[test]
fn keys_of_java_librdkafka_and_grpc_are_erased_wherever_they_are() {
    erase_what_is_written_by(&[
        (Library::Librdkafka, "librdkafka"),
        (Library::PythonGrpc, "java"),
        (Library::Java, "java"),
    ]);
}

#[test]
#[ignore = "only make soak installs Sarama"]
fn keys_of_sarama_are_erased_wherever_they_are() {
    erase_what_is_written_by(&[(Library::Sarama, "sarama")]);
}

#[test]
fn a_tombstone_that_misses_is_warned_of_and_is_not_called_erased() {
    let Some(server) = Server::start(TEST) else { return };
    server.ok(&format!("topic create moved -p 2 {COMPACTED}"));
    server.ok("topic create plain");
    for topic in ["moved", "plain"] {
        run(&server, &format!("produce {topic} -p 0 -K ="), "ann=1\nbob=2\n");
    }
    let missed = "tombstones have missed 1 record, such as ann at offset 0 of partition 0";
    assert_says(&run(&server, "produce moved -p 1 --tombstone", "ann"), missed);
    assert!(!run(&server, "produce moved -p 0 --tombstone", "bob").contains("thalweg:"));
    run(&server, "produce moved -p 1 -K =", "bob=again");
    assert_says(&run(&server, "produce plain --tombstone", "ann"), "is not compacted");
    let told = said(&server, "erase", 1);
    assert_eq!(told.matches(missed).count(), 2, "{told}");

    let both = "erase --topic moved --topic plain -k ann --accept-data-loss";
    assert_says(&said(&server, both, 2), "nothing was erased: topic plain is not compacted");
    assert_says(&consume(&server, "moved"), "1\n");
    server.ok(&format!("topic create other {COMPACTED}"));
    let told = said(&server, "erase --topic moved --topic other -k ann --accept-data-loss", 0);
    assert_says(&told, "in other, no value has one of these keys");
    assert!(!told.contains("in moved, no value"), "{told}");
    assert_says(
        &said(&server, "erase --topic moved --topic other", 0),
        "in other, no record was deleted",
    );
    assert_eq!(consume(&server, "moved").trim(), "again");
}

#[test]
fn a_key_with_a_new_field_or_of_an_unknown_format_is_named_and_left() {
    let Some(server) = Server::start(TEST) else { return };
    server.ok(&format!("topic create t {COMPACTED}"));
    for more in ["", r#", {"name": "shop", "type": "int", "default": 7}"#] {
        let fields = format!(r#"{{"name": "id", "type": "long"}}{more}"#);
        let schema = format!(r#"{{"type": "record", "name": "Key", "fields": [{fields}]}}"#);
        run(&server, "schema add t-key - --type avro", &schema);
        run(&server, "produce t --encode-key -K =", "{\"id\":7}=private\n{\"id\":8}=public");
    }
    let erase = |keys: &str, code| {
        said(&server, &format!("erase --topic t --accept-data-loss {keys}"), code)
    };
    assert_says(
        &erase(r#"-k {"id":7}"#, 1),
        r#"similar key has 1 record, such as {"id":7,"shop":7}"#,
    );

    run(&server, "produce t -K =", "\x02\x07=private");
    let file = server.data_directory().with_file_name("keys.txt");
    std::fs::write(&file, "\u{feff}7\r\n\r\n99\r\n").unwrap();
    let told = erase(&format!("--key-field id --keys-from {}", file.display()), 1);
    assert_says(&told, "cannot be decoded have 1 record, such as hex:0207");
    assert_says(&told, "not found: 1 of the 2 keys, such as key number 2");
    let erased = server.json("erase --topic t --accept-data-loss -k hex:0207 -k hex:ff");
    assert_eq!(erased[0]["keys_not_found"], serde_json::json!([2]));
    assert_eq!(consume(&server, "t").trim(), "public\npublic");

    run(&server, "produce t -K |", "Struct{id=42}|wrapped");
    let told = erase("-k 42", 1);
    assert_says(&told, "similar key has 1 record, such as Struct{id=42}");
    assert_says(&told, "nothing was erased: no record has such a key");
    run(&server, "produce t -K |", r#"{"id":43.0}|float"#);
    for keys in ["-k 43", "-k 43 --key-field id", r#"-k {"id":43}"#] {
        assert_says(&erase(keys, 1), r#"similar key has 1 record, such as {"id":43.0}"#);
    }
    run(&server, "produce t --tombstone -H mail=private", "ann");
    erase("-k ann", 0);
    assert_eq!(holding(&server.data_directory(), "private"), Vec::<PathBuf>::new());
}

#[test]
fn keys_as_other_tools_write_them_are_erased_whatever_other_topics_do() {
    let Some(server) = Server::start(TEST) else { return };
    server.ok(&format!("topic create history {COMPACTED} -c min.compaction.lag.ms=604800000"));
    run(&server, "produce history -K =", "price=1");
    server.ok(&format!("topic create t {COMPACTED}"));
    let keys = [r#"{"id":"{\"$oid\": \"64b7\"}"}"#, "\u{feff}64b7", "zoe\u{308}"];
    run(&server, "produce t -K =", &format!("zoe=public\n{}=private", keys.join("=private\n")));
    run(&server, "schema add t-key - --type avro", r#""string""#);
    server.ok("config set topic t thalweg.schema.check=key");

    let erase = "erase --topic t -k 64b7 -k zo\u{eb} --key-field id --accept-data-loss";
    let refusal = said(&server, erase, 1);
    let way = refusal.split("`thalweg ").nth(1).and_then(|it| it.split('`').next());
    server.ok(way.unwrap_or_else(|| panic!("no command in {refusal}")));
    assert_says(&said(&server, erase, 0), "topic history is not named");
    assert_eq!(holding(&server.data_directory(), "private"), Vec::<PathBuf>::new());
    assert_eq!(consume(&server, "t").trim(), "public");
}
