//! Producers whose text is not the stored one: after an import, with generated classes, or with a flaw. The steps are in `clients/schemas`.

use std::process::Command;

use thalweg_testkit::documents::repository;
use thalweg_testkit::{Server, finish, skip};

use super::{add, run};

#[test]
fn producers_find_their_versions_and_go_on() {
    let (test, python) = ("schemas::spellings", repository().join("target/clients/schemas/python"));
    if !python.join(".installed").exists() {
        return skip(test, "no serializers: run scripts/dev/install-test-clients");
    }
    let Some(server) = Server::start(test) else { return };
    let mut steps = Command::new(python.join("bin/python"));
    steps.arg(repository().join("crates/testing/testkit/clients/schemas/spellings.py"));
    finish(steps.env("HTTP_API", server.http().to_string()), b"").expect_success();
}

#[test]
fn encoding_says_how_it_reads_bytes() {
    let Some(server) = Server::start("schemas::bytes") else { return };
    add(&server, "hash", r#"{"type": "fixed", "name": "Hash", "size": 3}"#);
    run(&server, "schema add hashes-value - --type avro --reference Hash=hash", r#"["Hash"]"#)
        .expect_success();
    add(
        &server,
        "words-value",
        r#"{"type": "enum", "name": "bytes_", "symbols": ["abcd", "bytes"]}"#,
    );
    for (topic, is_told) in [("hashes", true), ("words", false)] {
        let line = format!("produce {topic} --create-topic --encode");
        let finished = run(&server, &line, r#""abcd""#);
        assert_eq!(finished.stderr.contains("read as base64"), is_told, "{}", finished.stderr);
        finished.expect_success();
    }
}
