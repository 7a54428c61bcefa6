//! One server with thousands of partitions, each of which remembers the last batches of dozens of producers.

use std::thread::sleep;
use std::time::{Duration, Instant};

use thalweg_kafka::messages::ProduceResponse;
use thalweg_record::BatchBuilder;
use thalweg_testkit::{Operator as _, Server, wait_until};
use thalweg_types::{CompressionType, Timestamp};

use super::rounds::{PATIENCE, Rounds, to_partitions};
use super::{figure, written_bytes};
use crate::hostile::wire::{Arrival, Connection, frame};
use crate::hostile::words::{PRODUCE, produce_request, produced};
use crate::releases::unpack_program;

/// Of each topic.
const PARTITIONS: i32 = 200;

/// The batches of one producer that a partition remembers.
const WINDOW: i64 = 5;

/// With full windows, their states take more than 128 MiB.
const MANY_PARTITIONS: i32 = 24_000;
const MANY_PRODUCERS: i64 = 32;
const FULL: i64 = WINDOW * MANY_PRODUCERS;

#[test]
#[ignore = "takes a minute; part of make soak"]
fn one_record_a_second_writes_little_beside_2000_partitions_of_30_producers() {
    const SECONDS: i64 = 30;
    let Some(server) = Server::start("writes beside many partitions") else { return };
    let (rounds, full) = (create(&server, 2_000, 30), WINDOW * 30);
    rounds.write(0..full).unwrap();
    // Until then, the records are only in the journal and the producers are not in the checkpoint.
    turn_journal_over(&server);
    sleep(Duration::from_secs(10));

    let process = server.process_id();
    let account = || [written_bytes(process), figure(process, "io", "write_bytes:")];
    let mut connection = Connection::open(server.kafka());
    let (before, begun) = (account(), Instant::now());
    for round in full..full + SECONDS {
        let request = produce_request("wide-0", &[&rounds.batch(round)]);
        let response: ProduceResponse = connection.call(PRODUCE, request);
        assert_eq!(response.responses[0].partition_responses[0].base_offset, round);
        sleep(Duration::from_secs(1));
    }
    let (after, seconds) = (account(), begun.elapsed().as_secs());
    let [written, dirtied] = [0, 1].map(|it| (after[it] - before[it]) / seconds);
    println!("bytes a second: {written} in write calls, {dirtied} in dirtied pages");
    assert!(written < 100_000, "one record a second makes the server write {written} bytes");
}

#[test]
#[ignore = "takes minutes and gigabytes; part of make soak"]
fn records_and_producers_of_24000_partitions_survive_a_restart_and_a_kill() {
    let Some(mut server) = Server::start("many partitions") else { return };
    let rounds = create(&server, MANY_PARTITIONS, MANY_PRODUCERS);
    rounds.write(0..FULL).unwrap();
    turn_journal_over(&server);
    assert_kept(&server, &rounds, FULL);

    assert!(server.terminate().success(), "{}", server.log());
    println!("ready {:.1?} after a clean shutdown", server.restart());
    assert_kept(&server, &rounds, FULL);

    rounds.write(FULL..FULL + MANY_PRODUCERS).unwrap();
    server.kill();
    println!("ready {:.1?} after a kill", server.restart());
    assert_kept(&server, &rounds, FULL + MANY_PRODUCERS);
    rounds.write(FULL + MANY_PRODUCERS..FULL + MANY_PRODUCERS + 1).unwrap();
}

#[test]
#[ignore = "takes minutes and gigabytes; part of make soak"]
fn a_directory_whose_checkpoint_was_too_large_for_release_0_4_0_opens_and_works() {
    let folder = tempfile::tempdir().unwrap();
    let Some(old) = unpack_program("0.4.0", folder.path()) else { return };
    let Some(mut server) = Server::prepare("a large checkpoint of 0.4.0", &[]) else { return };
    let new = server.program().to_owned();
    server.set_program(old);
    server.expect_panic();
    server.restart();
    let rounds = create(&server, MANY_PARTITIONS, MANY_PRODUCERS);
    // That release opens the segments of all written partitions at once, and would run out of descriptors before it panics.
    let [first, second, last] = rounds.thirds();
    for third in [first, second] {
        third.write(0..FULL).unwrap();
        turn_journal_over(&server);
    }
    let failure = last.write(0..FULL).err();
    failure.iter().for_each(|it| println!("0.4.0 failed in round {}: {}", it.round, it.why));
    let mut connection = Connection::open(server.kafka());
    wait_until("release 0.4.0 panics", || {
        fill(&mut connection);
        has_panicked(&server)
    });
    server.kill();

    server.set_program(new);
    println!("ready after {:.1?}", server.restart());
    let acknowledged = failure.map_or(FULL, |it| it.round);
    assert_kept(&server, &rounds, acknowledged);
    rounds.write(acknowledged..FULL + 1).unwrap();
    turn_journal_over(&server);
    assert!(server.terminate().success() && !has_panicked(&server), "{}", server.log());
    server.restart();
    assert_kept(&server, &rounds, FULL + 1);
    assert!(!has_panicked(&server), "{}", server.log());
}

fn create(server: &Server, partition_count: i32, producer_count: i64) -> Rounds {
    server.ok("topic create filler --partitions 64");
    let topics: Vec<_> = (0..partition_count / PARTITIONS).map(|n| format!("wide-{n}")).collect();
    for topic in &topics {
        server.ok(&format!("topic create {topic} --partitions {PARTITIONS}"));
    }
    Rounds::new(server.kafka(), topics, PARTITIONS, producer_count as usize)
}

/// So many rounds are read back. The oldest batch in the windows and the newest of each producer are known as duplicates.
fn assert_kept(server: &Server, rounds: &Rounds, count: i64) {
    rounds.wait_committed(count);
    rounds.assert_stored(0..PARTITIONS, 0..count);
    let oldest = (count - FULL).max(0);
    rounds.write(oldest..oldest + 1).unwrap();
    rounds.write(count - MANY_PRODUCERS..count).unwrap();
    println!("{count} rounds are kept, in {} MiB of memory", server.resident_bytes() >> 20);
}

/// Writes more than the journal may hold, so that all earlier records must move to their segments.
fn turn_journal_over(server: &Server) {
    let mut connection = Connection::open(server.kafka());
    (0..150).for_each(|_| assert!(fill(&mut connection), "{}", server.log()));
}

/// Writes 4 MiB, in batches that are too small to bypass the journal. Returns whether they were acknowledged.
fn fill(connection: &mut Connection) -> bool {
    let mut batch = BatchBuilder::new(CompressionType::None);
    batch.push(Timestamp(0), None, Some(&vec![0; 64 << 10]), &[]).unwrap();
    let request = to_partitions("filler", 64, &batch.finish().unwrap());
    connection.send(&frame(request, PRODUCE));
    let Arrival::Frame(response) = connection.receive(PATIENCE) else { return false };
    produced(response) == "NONE x 64"
}

fn has_panicked(server: &Server) -> bool {
    server.whole_log().contains("panicked at")
}
