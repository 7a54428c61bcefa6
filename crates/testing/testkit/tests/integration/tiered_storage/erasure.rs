//! `thalweg erase`: every file of the server and of the bucket is searched for the values.

use super::*;

fn write(server: &Server, topic: &str, text: &str) {
    finish(&mut server.command_of(&format!("produce {topic} -K =")), text.as_bytes())
        .expect_success();
}

#[test]
fn it_asks_first_and_then_no_file_has_a_deleted_value() {
    let Some(server) = Server::start("tiered storage: erase") else { return };
    let (data, tiered) = (server.data_directory(), "--config remote.storage.enable=true");
    let compacted = "--config cleanup.policy=compact";
    for (topic, configs) in [
        ("cut", TIERED),
        ("emptied", tiered),
        ("deleted", tiered),
        ("keyed", &format!("{tiered} {compacted}")),
        ("plain-emptied", "--partitions 1"),
        ("plain-deleted", "--partitions 1"),
        ("plain-keyed", compacted),
    ] {
        server.ok(&format!("topic create {topic} {configs}"));
        write(&server, topic, "ann=private-value\nbob=public-value\n");
    }
    wait_dropped(server.kafka(), "cut", 2);
    back_up(&server);
    // A server that is killed during an upload leaves such a file.
    for object in files(&data.join("bucket"), ".records") {
        std::fs::copy(&object, format!("{}#1", object.display())).unwrap();
    }
    server.ok("topic delete-records cut --partition 0 --before 1");
    for kind in ["", "plain-"] {
        server.ok(&format!("topic delete-records {kind}emptied --all"));
        server.ok(&format!("topic delete {kind}deleted"));
        server.ok(&format!("produce {kind}keyed --tombstone --record-key ann"));
    }

    let refusal = said(&server, "erase", 2);
    assert!(
        refusal.contains("the deleted topic plain-deleted") && refusal.contains("backup"),
        "{refusal}"
    );
    let copies = holding(&data, "private-value");
    assert!(copies.len() > 8, "four objects, their leftovers and the disk: {copies:?}");
    let erase = script("docs/guides/erasing.md", "erase");
    assert!(server.ok(erase.trim().trim_start_matches("thalweg ")).starts_with("Erased."));
    assert_eq!(holding(&data, "private-value"), Vec::<PathBuf>::new());
    for topic in ["cut", "keyed", "plain-keyed"] {
        assert!(consume(&server, topic).starts_with("public-value\n"), "{topic}");
    }
    server.ok("backup verify");
}

#[test]
fn it_names_a_segment_that_also_has_live_records_and_shorter_retention_is_warned_of() {
    let Some(server) = Server::start("tiered storage: remains") else { return };
    server.ok("topic create orders");
    produce(&server, "orders", 0..10);
    server.ok("topic delete-records orders --partition 0 --before 4");
    let told = said(&server, "erase", 1);
    assert!(told.contains("offsets 0 to 3 of orders-0 share a segment"), "{told}");
    server.ok("topic create others");
    produce(&server, "others", 0..1);
    server.ok("topic delete-records others --all");
    assert!(said(&server, "erase --topic others", 0).contains("have not deleted are still there"));

    // As the guide says, the records go with the offset that the command names.
    let told = said(&server, "erase --topic orders", 1);
    assert!(told.contains("before offset 10 have"), "{told}");
    server.ok("topic delete-records orders --partition 0 --before 10");
    said(&server, "erase --topic orders", 0);
}
