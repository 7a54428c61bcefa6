//! `thalweg schema import`: from another Thalweg as the guide says, and from a stand-in that has what Thalweg lacks.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;

use serde_json::{Value, json};
use thalweg_testkit::documents::{Shell, script};
use thalweg_testkit::{Operator as _, Server, cluster};

use super::{add, avro, run};

#[test]
fn an_import_keeps_ids_and_can_be_repeated() {
    let test = "schemas::import";
    let (Some(old), Some(new), Some(shell)) =
        (Server::start(test), Server::start(test), Shell::open(test))
    else {
        return;
    };
    let import = |step: usize| {
        let commands =
            script("docs/guides/schemas.md", "import").replace("http://old-registry:8081", "$OLD");
        let (from, to) = (format!("http://{}/registry", old.http()), new.grpc().to_string());
        let line = commands.lines().nth(step).expect("the guide has two steps");
        shell.run(line, &[("OLD", from.as_ref()), ("THALWEG_BOOTSTRAP", to.as_ref())])
    };
    let everything = |server: &Server| {
        let all =
            cluster::get(server.http(), "/registry/schemas?deleted=true").expect("it answers");
        let mut all: Vec<Value> =
            serde_json::from_str(all.lines().last().expect("a body")).expect("a list");
        // A text is printed anew when it is registered, so its members may change their order.
        for text in all.iter_mut().map(|it| &mut it["schema"]) {
            *text = serde_json::from_str(text.as_str().expect("a text")).expect("Avro is JSON");
        }
        (all, server.json("schema mode")[1..].to_vec(), server.ok("export --only compatibility"))
    };
    for (subject, field) in [("gone", "a"), ("a/b", "b"), ("a/b", "c"), ("z", "d")] {
        add(&old, subject, &avro(&[field]));
    }
    run(
        &old,
        "schema add list - --type avro --reference Order=z:1",
        r#"{"type":"array","items":"Order"}"#,
    )
    .expect_success();
    for line in [
        "delete gone",
        "delete gone --permanent",
        "delete a/b --version 1",
        "level --set full",
        "level z --set none",
        "normalize z --set true",
        "mode a/b --set readonly",
    ] {
        old.ok(&format!("schema {line}"));
    }
    assert_eq!(import(0), "4 versions there, 4 copied now; this registry is READONLY\n");
    assert_eq!(everything(&new), everything(&old));
    assert!(
        run(&new, "schema add z - --type avro", avro(&["e"])).expect_failure().contains("READONLY")
    );

    add(&old, "z", &avro(&["late"]));
    old.ok("schema delete list");
    old.ok("schema mode list --set readwrite");
    assert_eq!(import(1), "5 versions there, 2 copied now; this registry is READWRITE\n");
    assert_eq!(everything(&new), everything(&old));

    // Both give the next id to a schema of their own.
    add(&new, "z", &avro(&["here"]));
    add(&old, "other", &avro(&["there"]));
    let again = format!("schema import --from http://{}/registry --finish", old.http());
    assert!(run(&new, &again, "").expect_failure().contains("force"));
    assert!(
        run(&new, &format!("{again} --force"), "")
            .expect_failure()
            .contains("id 7 means another schema")
    );
    assert_eq!(new.json("schema mode")[0]["mode"], "READONLY");
    let refusal =
        run(&new, "schema import --from http://me:secret@localhost:1", "").expect_failure();
    assert!(refusal.contains("--from-user") && !refusal.contains("secret"), "{refusal}");
}

/// Answers `METHOD PATH` from `pages`, whatever the parameters. It lives as long as the test's process.
fn stand_in(pages: Value) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = format!("http://{}", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let mut reader = BufReader::new(&connection);
            let head: Vec<_> = (&mut reader)
                .lines()
                .map_while(Result::ok)
                .take_while(|it| !it.is_empty())
                .collect();
            let length =
                head.iter().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
            let _ = reader.read_exact(&mut vec![0; length.unwrap_or(0)]);
            let page = &pages
                [head[0].trim_end_matches(" HTTP/1.1").split('?').next().expect("a first part")];
            let status = if page.is_null() { 404 } else { 200 };
            let _ = write!(&connection, "HTTP/1.1 {status} \r\nconnection: close\r\n\r\n{page}");
        }
    });
    address
}

#[test]
fn what_is_not_copied_is_named_and_its_ids_are_never_given() {
    let Some(server) = Server::start("schemas::leftovers") else { return };
    let version = |subject, id, field| json!({ "subject": subject, "version": 1, "id": id, "ts": 1, "schema": avro(&[field]) });
    let (mut owned, mut encrypted) = (version("owned", 2, "b"), version("encrypted", 3, "c"));
    owned["metadata"] = json!({ "properties": { "owner": "me" } });
    encrypted["ruleSet"] = json!({ "domainRules": [{ "type": "ENCRYPT" }] });
    let from = stand_in(json!({
        "GET /subjects": ["plain", "owned", "encrypted", ":.test:far"],
        "GET /config": { "compatibilityLevel": "FULL", "validateNewSchemas": true, "validateFields": false },
        "GET /mode": { "mode": "READONLY" },
        "GET /schemas": [{ "subject": "plain", "aliases": ["other-name"] }],
        "GET /schemas/ids/4": { "maxId": 40 },
        "GET /subjects/plain/versions": [1],
        "GET /subjects/plain/versions/1": version("plain", 1, "a"),
        "GET /config/plain": { "normalize": true, "compatibilityGroup": "major", "fromTheFuture": 1 },
        "GET /mode/plain": { "mode": "READONLY_OVERRIDE" },
        "POST /subjects/plain": { "id": 9 },
        "POST /compatibility/subjects/plain/versions/latest": { "is_compatible": false },
        "GET /subjects/owned/versions": [1],
        "GET /subjects/owned/versions/1": owned,
        "GET /subjects/encrypted/versions": [1],
        "GET /subjects/encrypted/versions/1": encrypted,
        "GET /subjects/%3A.test%3Afar/versions": [1],
        "GET /subjects/%3A.test%3Afar/versions/1": version(":.test:far", 4, "d"),
    }));
    let said = run(&server, &format!("schema import --from {from} --finish"), "").expect_failure();
    for expected in [
        "version 1 of owned: it has metadata, which this registry does not support; --drop-metadata",
        "version 1 of encrypted: it has ruleSet,",
        "version 1 of :.test:far: Invalid subject: contexts",
        "the config of plain: it has compatibilityGroup,",
        "the config of plain: it has fromTheFuture,",
        "other-name: it is an alias of plain,",
        "the mode READONLY of all subjects: it is not copied",
        "the mode READONLY_OVERRIDE of plain:",
        "version 1 of plain, looked up by its text: id 9 there, and here id 1",
        "version 1 of plain, checked against the latest: it is compatible only here",
        "7 could not be copied",
    ] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
    assert_eq!(server.json("schema normalize plain")[0]["normalize"], true);

    run(&server, &format!("schema import --from {from} --drop-metadata"), "").expect_failure();
    assert_eq!(server.json("schema show owned")[0]["id"], 2);
    server.ok("schema mode --set readwrite");
    add(&server, "new", &avro(&["e"]));
    assert_eq!(server.json("schema show new")[0]["id"], 41);
}
