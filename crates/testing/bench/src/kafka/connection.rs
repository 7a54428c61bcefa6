//! One blocking connection to a Kafka listener: frames out, frames in, in order.

use std::io::{BufReader, IoSlice, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use thalweg_kafka::{ApiKey, EncodeError, KafkaString, Message, Writer};
use thalweg_testkit::wire::frames;
use thalweg_types::ErrorCode;

use super::calls::{LATEST, list_offset};
use crate::error::Error;

/// A broker that is silent for longer is taken to be gone.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How long a partition may be without a leader, and how long one that was just made: Apache Kafka can take minutes for a thousand.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(10);
const CREATION_WAIT_MAX: Duration = Duration::from_secs(600);
const LEADER_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct Connection {
    stream: BufReader<TcpStream>,
    /// Correlation ids count up from 0; answers must come in the same order.
    sent: i32,
    received: i32,
    client: KafkaString,
    /// Memory for the next answer.
    spare: BytesMut,
}

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> Result<Self, Error> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(SILENCE_MAX))?;
        let stream = BufReader::with_capacity(64 * 1024, stream);
        Ok(Self {
            stream,
            sent: 0,
            received: 0,
            client: "thalweg-bench".into(),
            spare: BytesMut::new(),
        })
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
        loop {
            match list_offset(self, topic, partition, LATEST) {
                Err(Error::Broker(code)) if Instant::now() < deadline && may_pass(code) => {
                    std::thread::sleep(LEADER_PAUSE);
                }
                end => return end,
            }
        }
    }

    /// Batches in the request are sent from where they lie.
    pub(super) fn send(
        &mut self,
        key: ApiKey,
        version: i16,
        body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<(), Error> {
        let frame = frames::request(key as i16, version, self.sent, self.client.clone(), body)?;
        self.sent += 1;
        write_all(self.stream.get_mut(), &frame.parts)
    }

    fn send_message<Q: Message>(&mut self, version: i16, request: Q) -> Result<(), Error> {
        let key = Q::API_KEY.expect("a request belongs to an API");
        self.send(key, version, |writer| request.encode(version, writer))
    }

    pub(crate) fn receive_message<A: Message>(&mut self, version: i16) -> Result<A, Error> {
        let key = A::API_KEY.expect("a response belongs to an API");
        let frame = frames::read_blocking(&mut self.stream, std::mem::take(&mut self.spare))?;
        self.received += 1;
        Ok(frames::response(key, version, self.received - 1, frame, A::decode)?)
    }

    /// Reads the next answer into the memory of these fetched records, which saves allocating and zeroing megabytes for each fetch.
    pub(super) fn reuse(&mut self, records: Bytes) {
        self.spare = records.try_into_mut().unwrap_or_default();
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
fn write_all(stream: &mut impl Write, parts: &[Bytes]) -> Result<(), Error> {
    let mut slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        let written = stream.write_vectored(rest)?;
        if written == 0 {
            return Err(Error::Io(std::io::ErrorKind::WriteZero.into()));
        }
        IoSlice::advance_slices(&mut rest, written);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use bytes::BufMut as _;

    use super::*;

    /// The start of an answer to ListOffsets: one topic without a name, and its partition 0.
    const PARTITION: [u8; 14] = [0, 0, 0, 1, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0];

    /// Answers ListOffsets, and does not know the topic before `known_at`.
    fn slow_broker(listener: &TcpListener, known_at: Instant) {
        let (mut socket, _) = listener.accept().unwrap();
        while let Ok(request) = frames::read_blocking(&mut socket, BytesMut::new()) {
            let mut answer = BytesMut::from(&request[4..8]);
            answer.put_slice(&PARTITION);
            answer.put_i16(if Instant::now() < known_at {
                ErrorCode::UnknownTopicOrPartition.code()
            } else {
                0
            });
            answer.put_bytes(0, 16);
            socket
                .write_all(&[&(answer.len() as u32).to_be_bytes(), &answer[..]].concat())
                .unwrap();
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
