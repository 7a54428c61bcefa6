//! `docs/guides/schemas.md` as it is written, records on the command line, and the check on produce.

use std::fs;

use serde_json::{Value, json};
use thalweg_testkit::documents::{Shell, script};
use thalweg_testkit::{Operator as _, Server, finish, kcat};

use super::{add, avro, run};

#[test]
fn the_commands_of_the_guide_work() {
    let Some(shell) = Shell::open("schemas::guide") else { return };
    let start = "thalweg standalone --data-dir data >log 2>&1 &\nuntil thalweg health >/dev/null 2>&1; do sleep 0.1; done\n";
    let output = shell.run(&(start.to_owned() + &script("docs/guides/schemas.md", "schemas")), &[]);
    for expected in [
        r#"{"id":7,"total":120.5}"#,
        r#""subject":"orders-value""#,
        "READER_FIELD_MISSING_DEFAULT_VALUE",
        "FULL_TRANSITIVE",
    ] {
        assert!(output.contains(expected), "{expected}: {output}");
    }
}

#[test]
fn records_are_encoded_decoded_and_searched() {
    let Some(server) =
        Server::start_with("schemas::records", &[("broker.offsets_topic_partitions", "1")])
    else {
        return;
    };
    server.ok("topic create orders --partitions 1");
    assert!(
        run(&server, "produce orders --encode", "{}")
            .expect_failure()
            .contains("'orders-value' not found")
    );
    let file = server.data_directory().with_file_name("saved.AVSC");
    let saved: Vec<u8> =
        "\u{feff}// Keys\r\n\"string\"\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(&file, saved).unwrap();
    server.ok(&format!("schema add orders-key {}", file.display()));
    add(&server, "orders-value", &avro(&["total"]));

    let lines: String =
        (0..5000).map(|number| format!("{number}={{\"total\": {number}}}\r\n\r\n")).collect();
    let input = format!("\u{feff}{lines}bad={{\"total\": \"many\"}}\r\nlater={{}}\r\n");
    let refusal = run(&server, "produce orders --encode --encode-key -K =", input).expect_failure();
    assert!(
        refusal.contains("line 10001: the value: it does not fit version 1 of orders-value")
            && refusal.contains("total"),
        "{refusal}"
    );
    let expected: String =
        (0..5000).map(|number| format!("\"{number}\"={{\"total\":{number}}}\n")).collect();
    for how in ["", "--group g --count 5000", "--contains TOTAL"] {
        assert!(server.ok(&format!("consume orders --decode -K = {how}")) == expected, "{how}");
    }
    let found = server.json("consume orders --decode --where value.total==7&&key=='7'");
    assert_eq!(
        found.iter().map(|it| [&it["key"], &it["value"]]).collect::<Vec<_>>(),
        [[&json!("7"), &json!({ "total": 7 })]]
    );

    // What was decoded can be encoded again.
    let bytes = |offset: u32| server.ok(&format!("consume orders --from {offset} --count 1 -K ="));
    run(&server, "produce orders --input json --encode --encode-key", found[0].to_string())
        .expect_success();
    assert_eq!(bytes(5000), bytes(7));

    run(&server, "produce orders --input whole", b"\0\0\0\0\x02\x80").expect_success();
    let lying = run(&server, "consume orders --decode --from -1 --output json", "");
    assert!(
        lying.stderr.contains("offset 5001 is not decoded: it does not fit schema 2"),
        "{}",
        lying.stderr
    );
    assert_eq!(
        serde_json::from_str::<Value>(&lying.expect_success()).unwrap()["value_base64"],
        "AAAAAAKA"
    );
}

#[test]
fn a_topic_can_demand_schemas_of_its_subjects_and_nobody_can_write_the_registry_s_own() {
    let test = "schemas::check";
    let Some(server) = Server::start(test) else { return };
    server.ok("topic create orders --partitions 1 --config thalweg.schema.check=value");
    let refusal =
        |input: &[u8]| run(&server, "produce orders --input whole", input).expect_failure();
    assert!(refusal(b"plain").contains("has no schema id"));
    assert!(
        refusal(b"\0\0\0\0\x01\0").contains("schema 1, which is not in the subject orders-value")
    );
    add(&server, "other-value", &avro(&["other"]));
    assert!(refusal(b"\0\0\0\0\x01\0").contains("INVALID_RECORD"));
    // As serializers need it that name a subject after the record.
    for (subjects, passes) in
        [("a,other-*", true), ("other", false), ("other-value", true), ("", false)]
    {
        server.ok(&format!("config set topic orders thalweg.schema.subjects={subjects}"));
        thalweg_testkit::wait_until("the subjects count", || {
            run(&server, "produce orders --input whole", b"\0\0\0\0\x01\0").status.success()
                == passes
        });
    }
    add(&server, "orders-value", &avro(&["total"]));
    for codec in ["none", "zstd"] {
        run(&server, &format!("produce orders --encode -k plain -z {codec}"), "{}")
            .expect_success();
    }
    server.ok("produce orders -k plain --tombstone");
    server.ok("config set topic orders thalweg.schema.check=key,value");
    thalweg_testkit::wait_until("keys are checked", || {
        !run(&server, "produce orders -k plain --tombstone", "").status.success()
    });
    let end = server.end_offset("orders", 0);
    for (topic, refusal) in [("orders", "failed to validate"), ("__schemas", "Invalid topic")] {
        if let Some(mut kcat) = kcat(server.kafka(), test) {
            let said =
                finish(kcat.args(["-P", "-t", topic, "-k", "schema/9"]), b"{}\n").expect_failure();
            assert!(said.contains(refusal), "{said}");
        }
    }
    assert_eq!(server.end_offset("orders", 0), end);
    for line in [
        "produce __schemas -k schema/9",
        "topic delete __schemas --accept-data-loss",
        "topic delete-records __schemas --all",
        "topic add-partitions __schemas --partitions 2",
        "config set topic __schemas cleanup.policy=delete",
    ] {
        run(&server, line, "{}").expect_failure();
    }
    assert_eq!(server.end_offset("__schemas", 0), 4);
}

#[test]
fn levels_are_exported_and_applied() {
    let Some(server) = Server::start("schemas::apply") else { return };
    let file = server.data_directory().with_file_name("cluster.toml");
    let apply = |text: &str, flags: &str| {
        fs::write(&file, text).expect("it is writable");
        run(&server, &format!("apply {} --only compatibility {flags}", file.display()), "")
    };
    let (global, own) = (
        "[[compatibility]]\nlevel = \"FULL\"\n",
        "[[compatibility]]\nsubject = \"a\"\nlevel = \"FORWARD_TRANSITIVE\"\n",
    );
    apply(&format!("{global}{own}").to_lowercase().replace("d_t", "d-t"), "").expect_success();
    assert_eq!(server.ok("export"), format!("{global}\n{own}"));
    assert_eq!(apply(own, "").expect_success(), "nothing to change\n");
    assert!(
        apply(own, "--prune")
            .expect_success()
            .contains("change all subjects, level FULL -> (unset)")
    );
    assert!(apply(&global.replace("FULL", "MOST"), "").expect_failure().contains("line 2"));
    assert_eq!(server.ok("export"), own);
}
