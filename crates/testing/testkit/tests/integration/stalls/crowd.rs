//! Ten thousand readers that stall on a backlog, and one beside them that reads as fast as it can.

use std::thread;
use std::time::{Duration, Instant};

use thalweg_proto::consumer::v1 as c;
use thalweg_testkit::Operator as _;

use super::backlog::Backlog;
use super::calls::{Client, LARGE_WINDOW, SMALL_WINDOW};
use super::gateway::{self, Gateway, wait_until_steady};
use super::readers::{Reader, Readers, Way, count_served, fetch_stream};
use super::{MIB, PATIENCE, shape};

const CONTAINER_BYTES: usize = 1 << 30;
const BUDGET: usize = CONTAINER_BYTES / 8;
const READERS: usize = 10_000;
const ROUNDS: usize = 9;
const BACKLOG: Backlog = Backlog { partitions: 6, batches: 40, ..Backlog::USUAL };

/// A `FetchStreamResponse` without its records. Decoding them in an unoptimised test would limit the rate, and hide a slower gateway.
#[derive(prost::Message)]
struct Progress {
    #[prost(message, repeated, tag = "1")]
    partitions: Vec<Position>,
}

#[derive(prost::Message)]
struct Position {
    #[prost(int32, tag = "2")]
    partition: i32,
    #[prost(int64, tag = "7")]
    next_offset: i64,
}

#[test]
#[ignore = "measures the optimised server; `make soak` runs it"]
fn ten_thousand_stalled_readers_take_under_a_gibibyte_and_leave_another_half_its_rate() {
    let Some(cluster) = gateway::start("stalls::crowd", &shape(1, BUDGET)) else { return };
    let gateway = Gateway::of(&cluster, 1);
    let mut fast = gateway.client(LARGE_WINDOW);
    cluster.ok(&BACKLOG.creation());
    BACKLOG.write(&mut fast);
    let alone = median((0..ROUNDS).map(|_| rate(&mut fast)).collect());

    let mut slow = Readers::new(&gateway, SMALL_WINDOW, Way::FetchStream, BACKLOG);
    let (mut stalled, meanwhile) = thread::scope(|scope| {
        let arriving = scope.spawn(|| arrive(&gateway, &mut slow));
        let mut rates = vec![rate(&mut fast)];
        while !arriving.is_finished() {
            rates.push(rate(&mut fast));
        }
        (arriving.join().unwrap(), rates)
    });
    wait_until_steady("nothing is fetched any more", || gateway.figures().fetched_bytes);
    let figures = gateway.figures();
    let beside = median((0..ROUNDS).map(|_| rate(&mut fast)).collect());
    println!("MB/s: {alone} alone, {meanwhile:?} while they arrive, {beside} beside them");

    // Each reader has now been silent for longer than one that may be ended.
    thread::sleep(Duration::from_secs(12));
    assert_eq!(count_served(&mut stalled), READERS);
    for reader in stalled.iter_mut().step_by(READERS / 9) {
        slow.read_to_end(reader).unwrap();
    }
    let peak = gateway.resident_bytes_peak();
    println!("the gateway's peak: {} MiB; {figures:?}", peak / MIB);
    assert!(peak < CONTAINER_BYTES);
    assert!(2 * beside >= alone);
    figures.assert_within(BUDGET, 4 * MIB);
    assert_eq!(gateway.figures().ended_calls, 0);
    drop(stalled);
    gateway.wait_until_nothing_is_held();
}

fn arrive(gateway: &Gateway, slow: &mut Readers) -> Vec<Reader> {
    let (began, mut stalled) = (Instant::now(), Vec::new());
    // A gateway without a bound must fail the test before it has used up the machine.
    let check = || assert!(gateway.resident_bytes_peak() < CONTAINER_BYTES, "too much memory");
    while stalled.len() < READERS {
        stalled.extend(slow.open("stalled", 100));
        check();
    }
    while count_served(&mut stalled) < READERS {
        assert!(began.elapsed() < 5 * PATIENCE, "some readers get nothing");
        check();
        thread::sleep(Duration::from_millis(200));
    }
    println!("all readers were served after {:.1?}", began.elapsed());
    stalled
}

/// Reads the backlog once, and returns the megabytes per second.
fn rate(client: &mut Client) -> usize {
    let mut offsets = BACKLOG.start();
    let mut call = fetch_stream(client, BACKLOG.at(&offsets), c::FetchFormat::Records);
    // Without credit the stream would begin only after half a second.
    let message = Some(c::fetch_stream_request::Message::CreditBytes(1 << 40));
    call.send(&c::FetchStreamRequest { message });
    let began = Instant::now();
    while offsets.iter().any(|offset| *offset < BACKLOG.end()) {
        for position in call.read::<Progress>().unwrap().partitions {
            offsets[position.partition as usize] = position.next_offset;
        }
    }
    BACKLOG.bytes() / began.elapsed().as_micros() as usize
}

fn median(mut rates: Vec<usize>) -> usize {
    rates.sort_unstable();
    rates[rates.len() / 2]
}
