//! A server that has more segments than it may open files.

use std::fs;

use thalweg_testkit::{Operator as _, Server, finish, with_open_files_max};

const OPEN_FILES_MAX: usize = 96;
const PARTITIONS: usize = 120;
const RECORDS: usize = 2_000;

#[test]
fn segments_take_at_most_half_of_a_very_low_limit_on_open_files() {
    let Some(mut server) = Server::start("a low limit on open files") else { return };
    server.ok(&format!("topic create orders --partitions {PARTITIONS}"));
    let lines = String::from_iter((0..RECORDS).map(|key| format!("{key}:order\n")));
    finish(&mut server.command_of("produce orders --key-separator :"), lines.as_bytes())
        .expect_success();
    // After a restart, every read needs a file.
    assert!(server.terminate().success());
    let folder = tempfile::tempdir().expect("a temporary directory");
    server.set_program(with_open_files_max(server.program(), OPEN_FILES_MAX, folder.path()));
    server.restart();

    assert_eq!(server.ok("consume orders --from earliest").lines().count(), RECORDS);
    let descriptors = fs::read_dir(format!("/proc/{}/fd", server.process_id())).unwrap();
    let files = descriptors.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    let segment_count = files.filter(|file| file.to_string_lossy().contains("/orders-")).count();
    assert!((1..=OPEN_FILES_MAX / 2).contains(&segment_count), "{segment_count}");
}
