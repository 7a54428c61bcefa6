//! Readers of large old batches that do not take their answers: they wait, and nobody else does.

use std::time::{Duration, Instant};

use thalweg_testkit::{Server, assert_in_time};

use crate::hostile::wire::{Connection, frame};
use crate::hostile::witness::{VICTIM, Witness};
use crate::hostile::words::{FETCH, fetch_request};

const READERS: usize = 200;

#[test]
fn slow_readers_stay_within_the_memory_for_answers_and_hold_up_no_other_client() {
    let settings = [("broker.kafka.unsent_bytes_max", "16777216")];
    let Some(mut server) = Server::start_with("slow readers", &settings) else { return };
    let mut witness = Witness::begin(server.kafka());
    for _ in 0..8 {
        witness.produce(VICTIM, &vec![7; 1_000_000]);
    }
    // From now on, each answer is read from the disk into memory of its own.
    server.terminate();
    server.restart();
    let before = server.resident_bytes_peak();

    let requests: Vec<u8> =
        (1..=8).flat_map(|offset| frame(fetch_request(VICTIM, offset), FETCH)).collect();
    let mut readers: Vec<_> = (0..READERS).map(|_| Connection::open(server.kafka())).collect();
    readers.iter_mut().for_each(|reader| reader.send(&requests));
    let mut witness = witness.again(server.kafka());
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_secs(3) {
        witness.works();
        std::thread::sleep(Duration::from_millis(20));
    }

    // Readers that are in the way are closed after five seconds: that must not be what let the witness through.
    assert_in_time!(
        witness.slowest() < Duration::from_secs(4),
        "a round trip took {:?}",
        witness.slowest()
    );
    let grown = server.resident_bytes_peak() - before;
    assert!(grown < 96 << 20, "{} MiB more, for {READERS} MB asked at a time", grown >> 20);
}
