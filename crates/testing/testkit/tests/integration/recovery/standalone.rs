//! What one server can do by itself: export a topic, go back to a copy, have a directory repaired.

use thalweg_testkit::{Folder, Server, finish};

use super::*;

#[test]
fn a_topic_is_exported_and_imported() {
    let Some(server) = Server::start_with("export and import", &SMALL_DISKS) else { return };
    server.ok("topic create orders --partitions 2");
    let written = write(&server, "orders", "order");
    let directory = tempfile::tempdir().unwrap();
    for tag in ["export", "import"] {
        follow_in(&server, (tag, directory.path()), &[]).expect_success();
    }
    assert_eq!(read(&server, "orders-restored"), written);
}

#[test]
fn metadata_that_is_older_than_the_logs_is_recovered_without_an_operator() {
    let Some(mut server) = Server::start_with("older metadata", &SMALL_DISKS) else { return };
    let metadata = server.data_directory().join("metadata");
    server.terminate();
    copy(&server, "back-up", &metadata);
    server.restart();
    server.ok("topic create late --partitions 1");
    let mut written = write(&server, "late", "before");
    server.kill();
    copy(&server, "restore", &metadata);
    server.restart();

    written.extend(write(&server, "late", "after"));
    assert_eq!(read(&server, "late"), written);
}

#[test]
fn a_missing_journal_is_given_up_only_on_request() {
    let Some(mut server) = Server::start_with("a lost journal", &SMALL_DISKS) else { return };
    server.ok("topic create orders --partitions 1");
    let mut written = write(&server, "orders", "first");
    server.terminate();
    server.restart();
    let (data, logs) = (server.data_directory(), server.data_directory().join("logs"));
    let checkpoint_bytes = || std::fs::metadata(logs.join("checkpoint")).unwrap().len();
    // The first change may have been under way before any of these writes.
    for _ in 0..2 {
        let before = checkpoint_bytes();
        wait_until("the high watermark is stored", || {
            write(&server, "orders", "only in the journal");
            checkpoint_bytes() != before
        });
    }
    server.kill();
    std::fs::remove_dir_all(logs.join("journal")).unwrap();
    server.spawn();
    assert!(!server.wait_end().success());
    assert!(server.log().contains("the journal is missing"), "{}", server.log());

    follow(&server, "lose-journal", &[("DATA_DIR", &data)]).expect_success();
    server.restart();
    server.terminate();
    let mut verify = server.command(&["log", "verify"]);
    let found = finish(verify.arg(&logs), b"");
    assert!(String::from_utf8_lossy(&found.stdout).contains("was committed up to"), "{found:?}");
    found.expect_failure();
    let lacking = follow(&server, "accept-shorter-logs", &[("DATA_DIR", &data)]).expect_success();
    assert!(lacking.contains("orders-0/suspect:the log ends at offset"), "{lacking}");
    finish(&mut verify, b"").expect_success();
    server.restart();
    follow(&server, "unclean", &[]).expect_success();
    written.extend(write(&server, "orders", "third"));
    assert_eq!(read(&server, "orders"), written);
}

#[test]
fn a_directory_with_a_missing_segment_is_repaired() {
    let Some(mut server) = Server::start_with("a repair", &SMALL_DISKS) else { return };
    server.ok("topic create orders --partitions 1");
    let mut written = write(&server, "orders", "first");
    server.terminate();
    server.restart();
    // These are only in the journal.
    written.extend(write(&server, "orders", "second"));
    server.kill();
    let folder = Folder::new(&server.data_directory(), "orders", 0);
    let (segment, elsewhere) = (folder.files(".log").remove(0), folder.path().with_extension("x"));
    std::fs::rename(&segment, &elsewhere).unwrap();
    server.restart();
    assert!(folder.path().join("suspect").exists(), "{}", server.log());
    server.terminate();

    std::fs::rename(&elsewhere, &segment).unwrap();
    follow(&server, "repair", &[("PARTITION_DIR", &folder.path())]).expect_success();
    server.restart();
    follow(&server, "unclean", &[]).expect_success();
    written.extend(write(&server, "orders", "third"));
    assert_eq!(read(&server, "orders"), written);
}
