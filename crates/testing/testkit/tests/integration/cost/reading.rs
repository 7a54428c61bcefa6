//! What readers cost: bytes from the disk for a backlog, and wake-ups at the tail.

use thalweg_kafka::messages::fetch::{FetchPartition, FetchTopic};
use thalweg_kafka::messages::{FetchRequest, FetchResponse};

use super::{Account, BATCH_BYTES, TOPIC, WARM_UP_BATCHES, count, start};
use crate::hostile::wire::{Arrival, Connection, PATIENCE, decode, frame};

const VERSION: i16 = 4;
const BACKLOG_CACHE: &str = "broker.backlog_cache_bytes_max";

/// Each batch has one record, and one more was sent before the warm-up.
const END: i64 = WARM_UP_BATCHES as i64 + 1;

pub(super) fn ask(reader: &mut Connection, fetch_offset: i64) {
    ask_for(reader, fetch_offset, 1 << 20);
}

pub(super) fn ask_for(reader: &mut Connection, fetch_offset: i64, partition_max_bytes: i32) {
    let partition = FetchPartition { fetch_offset, partition_max_bytes, ..Default::default() };
    let topic =
        FetchTopic { topic: TOPIC.into(), partitions: vec![partition], ..Default::default() };
    let request = FetchRequest {
        max_wait_ms: 60_000,
        min_bytes: 1,
        max_bytes: 50 << 20,
        topics: vec![topic],
        ..Default::default()
    };
    reader.send(&frame(request, VERSION));
}

/// The batches in the next response.
pub(super) fn records(reader: &mut Connection) -> Vec<u8> {
    let Arrival::Frame(answer) = reader.receive(PATIENCE) else { panic!("no response") };
    let answer: FetchResponse = decode(VERSION, answer);
    let parts = answer.responses[0].partitions[0].records.iter();
    let batches = parts.map(|it| &it[..]).collect::<Vec<_>>().concat();
    assert!(!batches.is_empty(), "{answer:?}");
    batches
}

/// The number of batches in the next response.
fn take(reader: &mut Connection) -> i64 {
    (records(reader).len() / BATCH_BYTES) as i64
}

#[test]
fn four_readers_of_a_backlog_share_what_is_read_from_the_disk() {
    let Some((server, _)) = start("the cost of a backlog", &[(BACKLOG_CACHE, "0")]) else { return };
    let mut readers = [0, 0, 40, 100].map(|offset| (Connection::open(server.kafka()), offset));
    let account = || Account::of(server.process_id()).expect("as before");
    let before = account();
    while readers.iter().any(|(_, offset)| *offset < END) {
        readers
            .iter_mut()
            .filter(|it| it.1 < END)
            .for_each(|(reader, offset)| ask(reader, *offset));
        for (reader, offset) in readers.iter_mut().filter(|it| it.1 < END) {
            *offset += take(reader);
        }
    }
    let read = account().since(before).disk_read_bytes as f64 / (END as usize * BATCH_BYTES) as f64;
    // The newest part is in the tail.
    assert!((0.5..1.1).contains(&read), "the backlog was read {read:.2} times");
}

#[test]
fn a_recent_backlog_is_not_read_from_the_disk() {
    let Some((server, _)) = start("the cost of a recent backlog", &[(BACKLOG_CACHE, "1073741824")])
    else {
        return;
    };
    let bytes = END as u64 * BATCH_BYTES as u64;
    let account = || Account::of(server.process_id()).expect("as before");
    let before = account();
    let (mut reader, mut offset) = (Connection::open(server.kafka()), 0);
    while offset < END {
        ask(&mut reader, offset);
        offset += take(&mut reader);
    }
    let read = account().since(before).disk_read_bytes;
    assert!(read < bytes / 10, "{read} of {bytes} bytes came from the disk");
}

/// The listener's thread wakes for the produce request, for the commit that ends the fetch, and for the next fetch. The acknowledgement
/// is written by the flusher, and wakes nobody.
#[test]
fn a_batch_with_a_waiting_reader_wakes_few_threads() {
    const BATCHES: i64 = 300;
    const SLEEPS: (&str, &str) = ("status", "voluntary_ctxt_switches:");
    let settings = [("broker.journal.bypass_bytes_min", "-1")];
    let Some((server, mut producer)) = start("the wake-ups of a batch", &settings) else { return };
    let mut reader = Connection::open(server.kafka());
    let sleeps = || count(server.process_id(), "kafka", SLEEPS);
    let before = sleeps();
    for offset in END..END + BATCHES {
        ask(&mut reader, offset);
        producer.produce(1);
        assert_eq!(take(&mut reader), 1);
    }
    let each = (sleeps() - before) as f64 / BATCHES as f64;
    assert!(each < 3.9, "the listener's threads woke {each:.2} times for each batch");
}
