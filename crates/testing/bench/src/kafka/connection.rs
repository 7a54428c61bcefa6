//! One blocking connection to a Kafka listener: frames out, frames in, in order.

use std::io::{BufReader, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use bytes::{BufMut, BytesMut};
use thalweg_kafka::{Message, Reader, Writer};
use thalweg_types::ErrorCode;

use super::stream::{Stream, Tls};
use super::wire::{self, Api, put_string};
use crate::error::Error;

/// A broker that is silent for longer is taken to be gone.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How long a partition may be without a leader, and how long one that was just made: Apache Kafka can take minutes for a thousand.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(10);
const CREATION_WAIT_MAX: Duration = Duration::from_secs(600);
const LEADER_PAUSE: Duration = Duration::from_millis(50);

/// Largest answer accepted, well above anything that is asked for.
const FRAME_BYTES_MAX: usize = 1 << 30;

pub(crate) struct Connection {
    stream: BufReader<Stream>,
    /// Correlation ids count up from 0; answers must come in the same order.
    sent: i32,
    received: i32,
    answer: Vec<u8>,
}

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> Result<Self, Error> {
        Self::open_with(address, None)
    }

    pub(crate) fn open_with(address: SocketAddr, tls: Option<&Tls>) -> Result<Self, Error> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(SILENCE_MAX))?;
        let stream = BufReader::with_capacity(64 * 1024, Stream::new(stream, tls)?);
        Ok(Self { stream, sent: 0, received: 0, answer: Vec::new() })
    }

    /// The partition's end, once the broker leads it: a topic is known a moment before its partitions are served.
    pub(crate) fn end_of(&mut self, topic: &str, partition: i32) -> Result<i64, Error> {
        self.end_by(topic, partition, Instant::now() + LEADER_WAIT_MAX)
    }

    /// Waits until all partitions of a new topic are served.
    pub(crate) fn await_partitions(&mut self, topic: &str, count: i32) -> Result<(), Error> {
        let deadline = Instant::now() + CREATION_WAIT_MAX;
        (0..count).try_for_each(|partition| self.end_by(topic, partition, deadline).map(drop))
    }

    fn end_by(&mut self, topic: &str, partition: i32, deadline: Instant) -> Result<i64, Error> {
        let request = wire::list_latest(topic, partition);
        loop {
            match wire::read_offset(self.call(wire::LIST_OFFSETS, &request)?) {
                Err(Error::Broker(code)) if Instant::now() < deadline && may_pass(code) => {
                    std::thread::sleep(LEADER_PAUSE);
                }
                end => return end,
            }
        }
    }

    /// Sends a request whose body is `head` and then `records`, without joining them first.
    pub(crate) fn send(&mut self, api: Api, head: &[u8], records: &[u8]) -> Result<(), Error> {
        let mut front = BytesMut::new();
        front.put_i16(api.key);
        front.put_i16(api.version);
        front.put_i32(self.sent);
        put_string(&mut front, "thalweg-bench");
        front.put_slice(head);
        let length = u32::try_from(front.len() + records.len()).unwrap_or(u32::MAX).to_be_bytes();
        write_all(self.stream.get_mut(), [&length, &front, records])?;
        self.sent += 1;
        Ok(())
    }

    /// The next answer's body, after its correlation id.
    pub(crate) fn receive(&mut self) -> Result<&[u8], Error> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
        if length > FRAME_BYTES_MAX {
            return Err(Error::Malformed("response is too large"));
        }
        self.answer.resize(length, 0);
        self.stream.read_exact(&mut self.answer)?;
        let (id, body) = self
            .answer
            .split_first_chunk()
            .ok_or(Error::Malformed("response has no correlation id"))?;
        if i32::from_be_bytes(*id) != self.received {
            return Err(Error::Malformed("responses are out of order"));
        }
        self.received += 1;
        Ok(body)
    }

    pub(crate) fn call(&mut self, api: Api, body: &[u8]) -> Result<&[u8], Error> {
        self.send(api, body, &[])?;
        self.receive()
    }

    /// Sends a request in a flexible version, whose header ends with tagged fields.
    pub(crate) fn send_message<Q: Message>(
        &mut self,
        version: i16,
        request: Q,
    ) -> Result<(), Error> {
        let key = Q::API_KEY.expect("a request belongs to an API") as i16;
        let mut writer = Writer::new();
        writer.no_tagged_fields();
        request.encode(version, &mut writer)?;
        self.send(Api { key, version }, &writer.finish().to_bytes(), &[])
    }

    /// The next answer, in a flexible version.
    pub(crate) fn receive_message<A: Message>(&mut self, version: i16) -> Result<A, Error> {
        let mut reader = Reader::new(self.receive()?.into());
        reader.skip_tagged_fields()?;
        Ok(A::decode(version, &mut reader)?)
    }

    pub(crate) fn ask<Q: Message, A: Message>(
        &mut self,
        version: i16,
        request: Q,
    ) -> Result<A, Error> {
        self.send_message(version, request)?;
        self.receive_message(version)
    }
}

fn may_pass(code: i16) -> bool {
    ErrorCode::from_code(code).is_some_and(ErrorCode::is_retriable)
}

/// Writes all parts, as few system calls as the socket allows.
fn write_all(stream: &mut impl Write, parts: [&[u8]; 3]) -> Result<(), Error> {
    let mut slices = parts.map(IoSlice::new);
    let mut rest = &mut slices[..];
    // Empty parts at the front would make a complete write look like none.
    IoSlice::advance_slices(&mut rest, 0);
    while !rest.is_empty() {
        let written = stream.write_vectored(rest)?;
        if written == 0 {
            return Err(Error::Io(std::io::ErrorKind::WriteZero.into()));
        }
        IoSlice::advance_slices(&mut rest, written);
    }
    Ok(stream.flush()?)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// Answers ListOffsets, and does not know the topic before `known_at`.
    fn slow_broker(listener: &TcpListener, known_at: Instant) {
        let (mut socket, _) = listener.accept().unwrap();
        let mut length = [0; 4];
        while socket.read_exact(&mut length).is_ok() {
            let mut request = vec![0; u32::from_be_bytes(length) as usize];
            socket.read_exact(&mut request).unwrap();
            let mut answer = BytesMut::from(&request[4..8]);
            wire::put_partition(&mut answer, "t", 0);
            answer.put_i16(if Instant::now() < known_at {
                ErrorCode::UnknownTopicOrPartition.code()
            } else {
                0
            });
            answer.put_bytes(0, 16);
            write_all(&mut socket, [&(answer.len() as u32).to_be_bytes(), &answer, &[]]).unwrap();
        }
    }

    #[test]
    fn new_partitions_are_waited_for_longer_than_a_leader() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut connection = Connection::open(listener.local_addr().unwrap()).unwrap();
        let known_at = Instant::now() + LEADER_WAIT_MAX + 10 * LEADER_PAUSE;
        std::thread::spawn(move || slow_broker(&listener, known_at));
        connection.await_partitions("t", 3).unwrap();
        assert!(Instant::now() >= known_at);
    }
}
