//! Bad input on a live Kafka socket. Each case must get its expected response and leave the server working.
//! `docs/reference/limits.md` summarises the responses.

mod batches;
mod calls;
mod case;
mod crowds;
mod empty_items;
mod frames;
mod grpc;
mod primitives;
mod replicas;
mod sessions;
mod slow_readers;
mod transactions;
pub(crate) mod wire;
pub(crate) mod witness;
pub(crate) mod words;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use thalweg_kafka::messages::{ApiVersionsRequest, ApiVersionsResponse};
use thalweg_testkit::Server;

use case::{Case, in_words};
use wire::{Arrival, Connection, PATIENCE, frame};
use witness::Witness;
use words::api_versions_0;

/// How much more memory the server may hold after the whole table. The largest single cases expand to some tens of megabytes for a
/// moment; what stays is what the allocator keeps, and the fetch sessions, whose memory is bounded by 32 MiB.
const GROWTH_BYTES_MAX: u64 = 96 * 1024 * 1024;

/// How much more it may hold at any time in between: one batch of the table expands to 48 MiB while it is checked, and a buffer
/// that grows is held twice.
const PEAK_GROWTH_BYTES_MAX: u64 = 192 * 1024 * 1024;

/// Tests build without jemalloc. Once glibc has freed a large buffer, it keeps such buffers for ever in each thread's arena, unless these
/// thresholds are fixed.
const RETURN_FREED_MEMORY: [(&str, &str); 2] =
    [("MALLOC_TRIM_THRESHOLD_", "1048576"), ("MALLOC_MMAP_THRESHOLD_", "1048576")];

#[test]
fn every_bad_input_gets_its_answer_and_harms_nobody() {
    let settings =
        [("broker.offsets_topic_partitions", "2"), ("broker.transactions_topic_partitions", "2")];
    let Some(mut server) =
        Server::start_with_environment("bad input", &settings, &RETURN_FREED_MEMORY)
    else {
        return;
    };
    let mut witness = Witness::begin(server.kafka());
    witness.works();
    let before = server.resident_bytes();
    let mut end_offsets = witness.end_offsets();
    let cases = table();
    let mut wrong = Vec::new();

    for case in &cases {
        let name = format!("{} {}", case.id, case.input);
        let begin = Instant::now();
        let answer = case.observe(server.kafka());
        if begin.elapsed() > Duration::from_secs(1) {
            println!("slow: {name}: {:?}", begin.elapsed());
        }
        assert!(server.is_running(), "{name}: the server has ended\n{}", server.log());
        witness.works();
        let now = witness.end_offsets();
        if answer != case.expected || now - end_offsets != case.appended {
            wrong.push(format!(
                "{name}: {answer} (expected {}), {} records appended (expected {})",
                case.expected,
                now - end_offsets,
                case.appended
            ));
        }
        end_offsets = now;
    }

    let after = resident_bytes_at_rest(&server, before + GROWTH_BYTES_MAX);
    let peak = server.resident_bytes_peak();
    println!(
        "{} cases; resident: {} MiB before, {} after, {} at most; slowest good round trip: {:?}",
        cases.len(),
        before >> 20,
        after >> 20,
        peak >> 20,
        witness.slowest()
    );
    assert!(wrong.is_empty(), "{} wrong:\n{}", wrong.len(), wrong.join("\n"));
    assert!(after < before + GROWTH_BYTES_MAX, "memory grew from {before} to {after} bytes");
    assert!(peak < before + PEAK_GROWTH_BYTES_MAX, "memory grew from {before} to {peak} bytes");
    assert_only_one_connection_is_left(server.http());
    survives_a_restart(&mut server, witness, end_offsets);
}

/// The memory once it is below `enough`, or some time later: what the allocator holds goes back after half a minute of not being used.
fn resident_bytes_at_rest(server: &Server, enough: u64) -> u64 {
    let deadline = Instant::now() + 4 * PATIENCE;
    loop {
        let bytes = server.resident_bytes();
        if bytes < enough || Instant::now() > deadline {
            return bytes;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Whoever has left, in whatever state, is forgotten after a while: the witness alone is connected.
fn assert_only_one_connection_is_left(http: SocketAddr) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let mut socket = TcpStream::connect(http).expect("the operations listener accepts");
        let request = b"GET /metrics HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n";
        socket.write_all(request).expect("writes");
        let mut answer = String::new();
        socket.read_to_string(&mut answer).expect("text");
        let open = answer.lines().find(|line| {
            line.split(' ').next().is_some_and(|name| name.ends_with("kafka_connections_open"))
        });
        let open = open.expect("the server counts its connections");
        if open.ends_with(" 1") {
            return;
        }
        assert!(Instant::now() < deadline, "{open}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// What was stored as it came is no trouble to a server that starts with it.
fn survives_a_restart(server: &mut Server, witness: Witness, end_offsets: i64) {
    server.kill();
    server.restart();
    let mut witness = witness.again(server.kafka());
    witness.works();
    assert_eq!(witness.end_offsets(), end_offsets);
}

#[test]
fn a_slow_client_and_two_hundred_idle_ones_hold_up_nobody() {
    let Some(mut server) = Server::start("slow clients") else { return };
    let address = server.kafka();
    let idle: Vec<_> = (0..200).map(|_| Connection::open(address)).collect();
    let (mut slow, mut witness) = (Connection::open(address), Witness::begin(address));
    for byte in frame(ApiVersionsRequest::default(), 0) {
        witness.works();
        slow.send(&[byte]);
    }
    assert_eq!(in_words(slow.receive(PATIENCE), api_versions_0), "NONE with versions");
    for mut connection in idle {
        let response: ApiVersionsResponse = connection.call(0, ApiVersionsRequest::default());
        assert_eq!(response.error_code, 0);
        assert!(matches!(connection.receive(Duration::from_micros(1)), Arrival::Nothing));
    }
    assert!(server.is_running());
}

fn table() -> Vec<Case> {
    let mut cases = frames::cases();
    cases.extend(primitives::cases());
    cases.extend(batches::cases());
    cases.extend(calls::cases());
    cases.extend(sessions::cases());
    cases.extend(replicas::cases());
    cases.extend(transactions::cases());
    // By number, in the order they were written.
    cases.sort_by_key(|case| case.id[1..].parse::<u32>().expect("B and a number"));
    cases
}
