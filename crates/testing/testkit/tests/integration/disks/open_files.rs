//! A server that has more segments or connections than it may open files.

use std::fs;
use std::net::TcpStream;
use std::time::Duration;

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

#[test]
fn connections_that_leak_on_every_protocol_leave_descriptors_for_the_logs() {
    const LIMIT: usize = 256;
    let Some(mut server) = Server::start("leaks on every protocol") else { return };
    assert!(server.terminate().success());
    let folder = tempfile::tempdir().expect("a temporary directory");
    server.set_program(with_open_files_max(server.program(), LIMIT, folder.path()));
    server.restart();

    let leak =
        |address| Vec::from_iter((0..LIMIT / 2).map(|_| TcpStream::connect(address).unwrap()));
    let open_count = |leaked: &[TcpStream]| {
        // A listener accepts in order, so it has judged all when it has closed the last.
        let last = leaked.last().unwrap();
        last.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        assert_eq!(last.peek(&mut [0]).expect("the last connection is closed"), 0);
        let is_open = |it: &&TcpStream| {
            it.set_nonblocking(true).unwrap();
            !matches!(it.peek(&mut [0]), Ok(0))
        };
        leaked.iter().filter(is_open).count()
    };
    let kafka = leak(server.kafka());
    let kafka_count = open_count(&kafka);
    // The other protocols have a few descriptors of their own.
    server.ok("topic create orders --partitions 8");
    finish(&mut server.command_of("produce orders"), b"one\ntwo\n").expect_success();

    let others = [server.grpc(), server.http()].map(leak);
    let counts = others.each_ref().map(|leaked| open_count(leaked));
    assert!((1..=LIMIT * 3 / 8).contains(&kafka_count), "{kafka_count}");
    assert!(counts.iter().all(|count| *count <= LIMIT / 64 + 2), "{counts:?}");
    drop((kafka, others));
}
