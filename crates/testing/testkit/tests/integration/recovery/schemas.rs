//! After a loss of the newest schemas, their ids go to no other schema (E1).

use thalweg_testkit::Server;

use super::*;

/// The id of a schema that no other subject has.
fn add(at: &impl Operator, name: &str) -> i64 {
    let line = format!("schema add {name}-value - --type avro --output json");
    let schema = format!(r#"{{"type":"fixed","name":"{name}","size":1}}"#);
    let added = finish(&mut at.command_of(&line), schema.as_bytes()).expect_success();
    serde_json::from_str::<serde_json::Value>(&added).expect("JSON")["id"].as_i64().expect("an id")
}

#[test]
fn an_unclean_election_gives_no_id_again() {
    let Some(mut server) = Server::start_with("ids after an election", &SMALL_DISKS) else {
        return;
    };
    let logs = server.data_directory().join("logs");
    let mut given = vec![add(&server, "kept")];
    server.terminate();
    copy(&server, "back-up", &logs);
    server.restart();
    given.push(add(&server, "lost"));
    // The second election also loses the skip of the first.
    for name in ["first", "second"] {
        server.terminate();
        copy(&server, "restore", &logs);
        server.restart();
        follow(&server, "unclean", &[]).expect_success();
        given.push(add(&server, name));
        assert_eq!(server.json("schema list").len(), 2);
    }
    given.push(add(&server, "next"));
    assert!(given.is_sorted_by(|one, next| one < next) && given[4] == given[3] + 1, "{given:?}");
}

#[test]
fn a_copy_of_every_disk_gives_no_id_again_after_the_manual_s_step() {
    let Some(mut server) = Server::start_with("ids after a copy", &SMALL_DISKS) else { return };
    add(&server, "kept");
    server.terminate();
    copy(&server, "back-up", &server.data_directory());
    server.restart();
    let lost = add(&server, "lost");
    server.terminate();
    copy(&server, "restore", &server.data_directory());
    server.restart();
    follow(&server, "skip-ids", &[]).expect_success();
    assert!(add(&server, "new") > lost);
}
