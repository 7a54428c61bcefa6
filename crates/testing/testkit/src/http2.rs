//! HTTP/2 by hand, since no library would send what [`abuses`] sends: what breaks HTTP/2, and what breaks gRPC in it.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

pub mod abuses;

/// Longest wait for the rest of a frame, and for a server that takes no bytes.
const PATIENCE: Duration = Duration::from_secs(20);

/// Kinds of frames (RFC 9113, 6).
pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const PRIORITY: u8 = 2;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PUSH_PROMISE: u8 = 5;
pub const PING: u8 = 6;
pub const GOAWAY: u8 = 7;
pub const WINDOW_UPDATE: u8 = 8;
pub const CONTINUATION: u8 = 9;

pub const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;

pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Largest frame that is read here: the server's own are smaller.
const FRAME_BYTES_MAX: usize = 1 << 20;

/// A connection on which anything can be said.
pub struct Http2 {
    socket: TcpStream,
}

impl Http2 {
    /// Connected, and nothing said.
    pub fn silent(address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).expect("the server accepts connections");
        socket.set_nodelay(true).expect("settable");
        socket.set_write_timeout(Some(PATIENCE)).expect("settable");
        Self { socket }
    }

    /// As every client begins.
    pub fn open(address: SocketAddr) -> Self {
        let mut connection = Self::silent(address);
        connection.send(PREFACE);
        connection.frame(SETTINGS, 0, 0, &[]);
        connection
    }

    /// The server may close before it has taken everything, which the next frame read tells.
    pub fn send(&mut self, bytes: &[u8]) -> bool {
        self.socket.write_all(bytes).is_ok()
    }

    /// A server that reads no more is not waited for any longer than that.
    pub fn stop_writing_after(&mut self, wait: Duration) {
        self.socket.set_write_timeout(Some(wait)).expect("settable");
    }

    pub fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> bool {
        self.send(&frame(kind, flags, stream, payload))
    }

    /// Begins a call.
    pub fn headers(&mut self, flags: u8, stream: u32, path: &str, more: &[(&str, &[u8])]) {
        self.frame(HEADERS, flags | END_HEADERS, stream, &call(path, more));
    }

    /// Reads until the server has said something about a stream or the connection, or nothing for `wait`. In words.
    pub fn outcome(&mut self, wait: Duration) -> String {
        let deadline = Instant::now() + wait;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.next(left.max(Duration::from_millis(1))) {
                Next::Nothing => return "waits, connection open".to_owned(),
                Next::Closed => return "connection closed".to_owned(),
                Next::Frame { kind: HEADERS, flags, .. } => {
                    let whole =
                        if flags & END_STREAM == 0 { "an answer begins" } else { "a status" };
                    return whole.to_owned();
                }
                Next::Frame { kind: RST_STREAM, payload, .. } => {
                    return format!("stream reset: {}", reason(&payload, 0));
                }
                Next::Frame { kind: GOAWAY, payload, .. } => {
                    return format!("connection closed: {}", reason(&payload, 4));
                }
                Next::Frame { .. } => {}
            }
        }
    }

    /// Until the connection is closed, whatever comes before.
    pub fn is_closed_within(&mut self, wait: Duration) -> bool {
        let deadline = Instant::now() + wait;
        while Instant::now() < deadline {
            if let Next::Closed = self.next(Duration::from_millis(200)) {
                return true;
            }
        }
        false
    }

    fn next(&mut self, wait: Duration) -> Next {
        self.socket.set_read_timeout(Some(wait)).expect("settable");
        let mut head = [0; 9];
        match self.socket.read(&mut head[..1]) {
            Ok(0) => return Next::Closed,
            Ok(_) => {}
            Err(error) => match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut => return Next::Nothing,
                _ => return Next::Closed,
            },
        }
        self.socket.set_read_timeout(Some(PATIENCE)).expect("settable");
        if self.socket.read_exact(&mut head[1..]).is_err() {
            return Next::Closed;
        }
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        if length > FRAME_BYTES_MAX {
            // This is not HTTP/2.
            return Next::Closed;
        }
        let mut payload = vec![0; length];
        match self.socket.read_exact(&mut payload) {
            Ok(()) => Next::Frame { kind: head[3], flags: head[4], payload },
            Err(_) => Next::Closed,
        }
    }
}

enum Next {
    Frame { kind: u8, flags: u8, payload: Vec<u8> },
    Closed,
    Nothing,
}

pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("small").to_be_bytes();
    let stream = stream.to_be_bytes();
    [&length[1..], &[kind, flags], &stream[..], payload].concat()
}

/// Names of the reasons (RFC 9113, 7).
fn reason(payload: &[u8], at: usize) -> String {
    let code = payload.get(at..at + 4).and_then(|code| <[u8; 4]>::try_from(code).ok());
    let names = [
        "NO_ERROR",
        "PROTOCOL_ERROR",
        "INTERNAL_ERROR",
        "FLOW_CONTROL_ERROR",
        "SETTINGS_TIMEOUT",
        "STREAM_CLOSED",
        "FRAME_SIZE_ERROR",
        "REFUSED_STREAM",
        "CANCEL",
        "COMPRESSION_ERROR",
        "CONNECT_ERROR",
        "ENHANCE_YOUR_CALM",
    ];
    let code = code.map(u32::from_be_bytes).unwrap_or(u32::MAX);
    names.get(code as usize).map_or_else(|| format!("reason {code}"), |name| (*name).to_owned())
}

/// The headers of a gRPC call, each as a literal (RFC 7541, 6.2.2): a table of what was said before is not kept.
pub fn call(path: &str, more: &[(&str, &[u8])]) -> Vec<u8> {
    let usual: [(&str, &[u8]); 6] = [
        (":method", b"POST"),
        (":scheme", b"http"),
        (":path", path.as_bytes()),
        (":authority", b"test"),
        ("content-type", b"application/grpc"),
        ("te", b"trailers"),
    ];
    usual.iter().chain(more).flat_map(|(name, value)| literal(name, value)).collect()
}

pub fn literal(name: &str, value: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0];
    bytes.extend(text(name.as_bytes()));
    bytes.extend(text(value));
    bytes
}

/// A string, with its length as HPACK writes numbers.
pub fn text(bytes: &[u8]) -> Vec<u8> {
    let mut written = Vec::with_capacity(bytes.len() + 4);
    match bytes.len() {
        short @ ..127 => written.push(short as u8),
        long => {
            written.push(127);
            let mut left = long - 127;
            while left >= 128 {
                written.push((left % 128) as u8 | 128);
                left /= 128;
            }
            written.push(left as u8);
        }
    }
    written.extend(bytes);
    written
}

/// A gRPC message with its prefix.
pub fn message(compressed: bool, bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).expect("small").to_be_bytes();
    [&[u8::from(compressed)][..], &length, bytes].concat()
}
