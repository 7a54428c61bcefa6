//! The cases of B48, what is sent and what is to come of it.

use std::net::SocketAddr;
use std::time::Duration;

use super::*;

/// Called with an empty message, it answers whatever the cluster is like.
const DESCRIBE: &str = "/thalweg.admin.v1.Admin/DescribeCluster";
const LIST: &str = "/thalweg.admin.v1.Admin/ListTopics";
const PRODUCE: &str = "/thalweg.producer.v1.Producer/Produce";
const PRODUCE_STREAM: &str = "/thalweg.producer.v1.Producer/ProduceStream";

/// Long enough for an answer that is to come, on a slow machine.
const ANSWER: Duration = Duration::from_secs(20);

/// How long the server may think about an answer that must not come.
const SILENCE: Duration = Duration::from_millis(300);

/// One of them.
pub struct Abuse {
    pub what: &'static str,
    /// Does it, and says how the server took it.
    pub act: fn(SocketAddr) -> String,
    /// Any of them: some floods are noticed while they are written, others when they are over.
    pub expected: &'static [&'static str],
}

const CLOSED: &str = "connection closed";
const CALM: &str = "connection closed: ENHANCE_YOUR_CALM";
const PROTOCOL: &str = "connection closed: PROTOCOL_ERROR";
/// On a starved machine a flood lasts until the server misses the answer to its own PING.
const SILENT: &str = "connection closed: NO_ERROR";
const WAITS: &str = "waits, connection open";
const FULL: &str = "the socket takes no more";
const STATUS: &str = "a status";
const ANSWERED: &str = "an answer begins";

/// All.
pub const ABUSES: &[Abuse] = &[
    Abuse { what: "HTTP/1.1", act: http_1, expected: &[CLOSED] },
    Abuse {
        what: "a POST that a page of another origin can send",
        act: web_page,
        expected: &[STATUS],
    },
    Abuse { what: "garbage in place of the preface", act: garbage, expected: &[CLOSED] },
    Abuse {
        what: "calls opened and reset, 20,000 of them",
        act: rapid_reset,
        expected: &[CALM, CLOSED],
    },
    Abuse {
        what: "headers that never end: CONTINUATION for 16 MiB",
        act: continuations,
        expected: &[CALM, CLOSED],
    },
    Abuse { what: "200,000 empty DATA frames", act: empty_data, expected: &[CALM, CLOSED] },
    Abuse {
        what: "200,000 SETTINGS, answers not read",
        act: settings,
        expected: &[WAITS, FULL, CALM, CLOSED, SILENT],
    },
    Abuse {
        what: "200,000 PINGs, answers not read",
        act: pings,
        expected: &[WAITS, FULL, CALM, CLOSED, SILENT],
    },
    Abuse {
        what: "a call with a window of 0, the answer never taken",
        act: no_window,
        expected: &[ANSWERED],
    },
    Abuse { what: "a header of 1 MiB", act: large_header, expected: &[CALM, CLOSED] },
    Abuse {
        what: "a header that is referred to 28,000 times (HPACK bomb)",
        act: header_bomb,
        expected: &[CALM, CLOSED],
    },
    Abuse {
        what: "headers that refer to what was never said",
        act: bad_index,
        expected: &[PROTOCOL],
    },
    Abuse {
        what: "a frame of 16 MiB",
        act: large_frame,
        expected: &["connection closed: FRAME_SIZE_ERROR"],
    },
    Abuse { what: "DATA outside of any call", act: data_on_zero, expected: &[PROTOCOL] },
    Abuse { what: "a call of an even number", act: even_stream, expected: &[PROTOCOL] },
    Abuse {
        what: "a window beyond 2^31",
        act: window_overflow,
        expected: &["connection closed: FLOW_CONTROL_ERROR"],
    },
    Abuse { what: "a window made larger by 0", act: window_zero, expected: &[PROTOCOL] },
    Abuse { what: "a promise of the client", act: push_promise, expected: &[PROTOCOL] },
    Abuse {
        what: "PRIORITY on itself",
        act: priority,
        expected: &["stream reset: PROTOCOL_ERROR"],
    },
    Abuse { what: "a frame of a kind that nobody knows", act: unknown_frame, expected: &[WAITS] },
    Abuse { what: "a message of 4 GiB, by its prefix", act: huge_message, expected: &[STATUS] },
    Abuse {
        what: "a message of 2^31 bytes, by its prefix",
        act: large_message,
        expected: &[STATUS],
    },
    Abuse {
        what: "a message that ends before its length",
        act: short_message,
        expected: &[STATUS],
    },
    Abuse { what: "a message of random bytes", act: random_message, expected: &[STATUS] },
    Abuse { what: "groups within groups, 50,000 deep", act: deep_message, expected: &[STATUS] },
    Abuse { what: "an enum value that does not exist", act: unknown_enum, expected: &[STATUS] },
    Abuse { what: "a gzip bomb of 48 MiB without a topic", act: gzip_bomb, expected: &[STATUS] },
    Abuse { what: "binary metadata that is not base64", act: bad_binary, expected: &[ANSWERED] },
    Abuse { what: "a deadline of 0", act: deadline_zero, expected: &[STATUS] },
    Abuse { what: "a deadline that is no time", act: deadline_garbage, expected: &[STATUS] },
    Abuse { what: "a method that does not exist", act: no_method, expected: &[STATUS] },
    Abuse {
        what: "a stream of records that never begins",
        act: silent_stream,
        expected: &[ANSWERED],
    },
    Abuse {
        what: "1,025 calls at a time",
        act: many_streams,
        expected: &["stream reset: REFUSED_STREAM"],
    },
];

fn http_1(address: SocketAddr) -> String {
    let mut connection = Http2::silent(address);
    connection.send(b"GET / HTTP/1.1\r\nHost: test\r\n\r\n");
    // Its settings may come before it sees what this is.
    ended(connection)
}

fn garbage(address: SocketAddr) -> String {
    let mut connection = Http2::silent(address);
    connection.send(&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3].repeat(20));
    ended(connection)
}

fn ended(mut connection: Http2) -> String {
    connection.outcome(ANSWER)
}

fn rapid_reset(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    let cancel = 8_u32.to_be_bytes();
    for number in 0..20_000 {
        let stream = 2 * number + 1;
        let both = [
            frame(HEADERS, END_HEADERS, stream, &call(PRODUCE, &[])),
            frame(RST_STREAM, 0, stream, &cancel),
        ];
        if !connection.send(&both.concat()) {
            break;
        }
    }
    connection.outcome(ANSWER)
}

fn continuations(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.frame(HEADERS, 0, 1, &call(DESCRIBE, &[]));
    let more = literal("x", &[b'y'; 16_000]);
    for _ in 0..1024 {
        if !connection.frame(CONTINUATION, 0, 1, &more) {
            break;
        }
    }
    connection.outcome(ANSWER)
}

fn empty_data(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.headers(0, 1, PRODUCE, &[]);
    let some = frame(DATA, 0, 1, &[]).repeat(1_000);
    for _ in 0..200 {
        if !connection.send(&some) {
            break;
        }
    }
    connection.outcome(ANSWER)
}

/// Writes until the server takes no more, or everything is written.
fn flood(address: SocketAddr, frames: &[u8]) -> String {
    let mut connection = Http2::open(address);
    connection.stop_writing_after(Duration::from_secs(2));
    for _ in 0..200 {
        if !connection.send(frames) {
            return match connection.outcome(SILENCE) {
                waits if waits == WAITS => FULL.to_owned(),
                outcome => outcome,
            };
        }
    }
    // Everything was taken and answered, as for any client.
    connection.outcome(SILENCE)
}

fn settings(address: SocketAddr) -> String {
    flood(address, &frame(SETTINGS, 0, 0, &[0, 3, 0, 0, 0, 100]).repeat(1_000))
}

fn pings(address: SocketAddr) -> String {
    flood(address, &frame(PING, 0, 0, &[7; 8]).repeat(1_000))
}

fn no_window(address: SocketAddr) -> String {
    let mut connection = Http2::silent(address);
    connection.send(PREFACE);
    connection.frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]);
    connection.headers(0, 1, DESCRIBE, &[]);
    connection.frame(DATA, END_STREAM, 1, &message(false, &[]));
    connection.outcome(ANSWER)
}

fn large_header(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    let block = call(DESCRIBE, &[("x", &[b'y'; 1 << 20])]);
    let mut pieces = block.chunks(16_000).peekable();
    let first = pieces.next().unwrap_or_default();
    connection.frame(HEADERS, END_STREAM, 1, first);
    while let Some(piece) = pieces.next() {
        let flags = if pieces.peek().is_none() { END_HEADERS } else { 0 };
        if !connection.frame(CONTINUATION, flags, 1, piece) {
            break;
        }
    }
    connection.outcome(ANSWER)
}

fn header_bomb(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    let mut block = call(DESCRIBE, &[]);
    // Kept in the table (0x40), where it has number 62.
    block.push(0x40);
    block.extend(text(b"bomb"));
    block.extend(text(&[b'x'; 3_900]));
    block.extend([0x80 | 62; 12_000]);
    connection.frame(HEADERS, END_HEADERS | END_STREAM, 1, &block);
    connection.frame(HEADERS, END_HEADERS | END_STREAM, 3, &[0x80 | 62; 16_000]);
    connection.outcome(ANSWER)
}

fn bad_index(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.frame(HEADERS, END_HEADERS | END_STREAM, 1, &[0x80 | 100; 10]);
    connection.outcome(ANSWER)
}

fn large_frame(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.headers(0, 1, PRODUCE, &[]);
    connection.send(&[0xff, 0xff, 0xff, DATA, 0, 0, 0, 0, 1]);
    connection.outcome(ANSWER)
}

fn data_on_zero(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.frame(DATA, END_STREAM, 0, b"x");
    connection.outcome(ANSWER)
}

fn even_stream(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.headers(END_STREAM, 2, DESCRIBE, &[]);
    connection.outcome(ANSWER)
}

fn window_overflow(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    for _ in 0..2 {
        connection.frame(WINDOW_UPDATE, 0, 0, &0x7fff_ffff_u32.to_be_bytes());
    }
    connection.outcome(ANSWER)
}

fn window_zero(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.frame(WINDOW_UPDATE, 0, 0, &[0; 4]);
    connection.outcome(ANSWER)
}

fn push_promise(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.headers(0, 1, PRODUCE, &[]);
    let promise = [&2_u32.to_be_bytes()[..], &call(DESCRIBE, &[])].concat();
    connection.frame(PUSH_PROMISE, END_HEADERS, 1, &promise);
    connection.outcome(ANSWER)
}

fn priority(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.frame(PRIORITY, 0, 1, &[0, 0, 0, 1, 16]);
    connection.outcome(SILENCE)
}

fn unknown_frame(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.frame(200, 255, 0, &[1; 100]);
    connection.outcome(SILENCE)
}

fn web_page(address: SocketAddr) -> String {
    let headers = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", DESCRIBE),
        (":authority", "test"),
        ("origin", "null"),
    ];
    let headers = headers.map(|(name, value)| literal(name, value.as_bytes())).concat();
    let mut connection = Http2::open(address);
    connection.frame(HEADERS, END_HEADERS, 1, &headers);
    connection.frame(DATA, END_STREAM, 1, &message(false, &[]));
    connection.outcome(ANSWER)
}

/// A call with these bytes as the whole of its request.
fn unary(address: SocketAddr, path: &str, more: &[(&str, &[u8])], bytes: &[u8]) -> String {
    let mut connection = Http2::open(address);
    connection.headers(0, 1, path, more);
    let mut pieces = bytes.chunks(16_000).peekable();
    while let Some(piece) = pieces.next() {
        let flags = if pieces.peek().is_none() { END_STREAM } else { 0 };
        if !connection.frame(DATA, flags, 1, piece) {
            break;
        }
    }
    connection.outcome(ANSWER)
}

fn huge_message(address: SocketAddr) -> String {
    unary(address, PRODUCE, &[], &[0, 0xff, 0xff, 0xff, 0xff, 1, 2, 3])
}

fn large_message(address: SocketAddr) -> String {
    unary(address, PRODUCE, &[], &[0, 0x80, 0, 0, 0, 1, 2, 3])
}

fn short_message(address: SocketAddr) -> String {
    unary(address, PRODUCE, &[], &[0, 0, 0, 0, 100, 1, 2, 3])
}

fn random_message(address: SocketAddr) -> String {
    unary(address, PRODUCE, &[], &message(false, &[0xff; 64]))
}

fn deep_message(address: SocketAddr) -> String {
    // Field 15 as the begin of a group: whoever does not know it must skip it whole.
    unary(address, LIST, &[], &message(false, &[0x7b; 50_000]))
}

fn unknown_enum(address: SocketAddr) -> String {
    // Field 3 is acks.
    unary(address, PRODUCE, &[], &message(false, &[0x18, 77]))
}

fn gzip_bomb(address: SocketAddr) -> String {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
    encoder.write_all(&vec![0; 48 << 20]).expect("compresses");
    let bomb = encoder.finish().expect("compresses");
    unary(address, PRODUCE, &[("grpc-encoding", b"gzip")], &message(true, &bomb))
}

fn bad_binary(address: SocketAddr) -> String {
    unary(address, DESCRIBE, &[("x-bin", b"\x80\xff!!not base64")], &message(false, &[]))
}

fn deadline_zero(address: SocketAddr) -> String {
    unary(address, DESCRIBE, &[("grpc-timeout", b"0n")], &message(false, &[]))
}

fn deadline_garbage(address: SocketAddr) -> String {
    unary(address, DESCRIBE, &[("grpc-timeout", b"999999999999999H")], &message(false, &[]))
}

fn no_method(address: SocketAddr) -> String {
    unary(address, "/thalweg.admin.v1.Admin/Nothing", &[], &message(false, &[]))
}

fn silent_stream(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    connection.headers(0, 1, PRODUCE_STREAM, &[]);
    connection.outcome(SILENCE)
}

fn many_streams(address: SocketAddr) -> String {
    let mut connection = Http2::open(address);
    for number in 0..1_025 {
        connection.headers(0, 2 * number + 1, PRODUCE, &[]);
    }
    connection.outcome(ANSWER)
}
