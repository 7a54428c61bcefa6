//! The same small keyed records through each way that needs no Kafka client. Every way has 5,000 records in flight.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread;

use bytes::Bytes;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::producer::v1 as producer;
use thalweg_proto::producer::v1::producer_client::ProducerClient;

use crate::error::Error;
use crate::{Place, grpc};

pub(crate) const RECORDS_AT_ONCE: usize = 1000;
const IN_FLIGHT: usize = 5;

/// How a gRPC producer makes its writes safe to repeat.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Numbering {
    /// The gateway chooses partitions and sequences.
    Token,
    /// The client does, and sends one request to each partition.
    Sequences,
}

/// A key, and about 100 bytes of JSON.
fn record(number: usize) -> (String, String) {
    (format!("user-{number}"), format!(r#"{{"id":{number},"text":"{}"}}"#, "x".repeat(80)))
}

/// Writes `rounds` times [`RECORDS_AT_ONCE`] records down one stream.
pub(crate) fn write_grpc(place: &Place, numbering: Numbering, rounds: usize) -> Result<(), Error> {
    let records = (0..RECORDS_AT_ONCE).map(record).map(|(key, value)| producer::Record {
        key: Some(key.into()),
        value: Some(value.into()),
        ..Default::default()
    });
    let records: Vec<_> = records.collect();
    let share_count = if numbering == Numbering::Token { 1 } else { place.partitions as usize };
    let shares: Vec<_> = records.chunks(RECORDS_AT_ONCE.div_ceil(share_count)).collect();
    let mut stream = grpc::Producer::open(place, &(0..place.partitions).collect::<Vec<_>>())?;
    let me = stream.runtime.block_on(async {
        let mut client = ProducerClient::new(thalweg_rpc::channel(&place.address().to_string())?);
        let topics = vec![place.topic.clone()];
        let request = producer::InitProducerRequest { topics, ..Default::default() };
        Ok::<_, Error>(client.init_producer(request).await?.into_inner())
    })?;
    let mut token = me.producer_token.clone().unwrap_or_default();
    for round in 0..rounds + IN_FLIGHT {
        for (partition, share) in (0..).zip(&shares) {
            if round >= IN_FLIGHT {
                token = stream.take_response()?.producer_token;
            }
            let records = producer::Records { records: share.to_vec() };
            let mut request = producer::ProduceRequest {
                topic: place.topic.clone(),
                payload: Some(producer::produce_request::Payload::Records(records)),
                ..Default::default()
            };
            if numbering == Numbering::Token {
                (request.producer_token, request.request_number) =
                    (token.clone(), round as u64 + 1);
            } else {
                request.partition = Some(partition);
                request.producer = Some(producer::ProducerSequence {
                    producer_id: me.producer_id,
                    base_sequence: (round * share.len()) as i32,
                    ..Default::default()
                });
            }
            if round < rounds {
                stream.send_request(request)?;
            }
        }
    }
    Ok(())
}

/// The same as JSON lines. HTTP/1.1 needs a connection for each request in flight.
pub(crate) fn write_http(address: SocketAddr, topic: &str, rounds: usize) -> Result<(), Error> {
    let line = |(key, value)| format!("{{\"key\":\"{key}\",\"value\":{value}}}\n");
    let body: String = (0..RECORDS_AT_ONCE).map(record).map(line).collect();
    let write = |first| {
        let mut connection = Http::open(address)?;
        let start = format!("POST /v1/topics/{topic}/records");
        (first..rounds)
            .step_by(IN_FLIGHT)
            .try_for_each(|_| connection.call(&start, &body).map(drop))
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..IN_FLIGHT).map(|it| scope.spawn(move || write(it))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("it returns its errors"))
    })
}

/// Reads `count` records with one call after another.
pub(crate) fn read_grpc(place: &Place, count: usize) -> Result<(), Error> {
    let at = |partition| consumer::FetchPartition {
        topic: place.topic.clone(),
        partition,
        ..Default::default()
    };
    let partitions = (0..place.partitions).map(at).collect();
    let mut request = consumer::FetchRequest { partitions, ..Default::default() };
    grpc::runtime()?.block_on(async {
        let mut client = ConsumerClient::new(thalweg_rpc::channel(&place.address().to_string())?);
        let mut read = 0;
        while read < count {
            let fetched = client.fetch(request.clone()).await?.into_inner().partitions;
            read += some(fetched.iter().map(|partition| partition.records.len()).sum())?;
            for (asked, fetched) in request.partitions.iter_mut().zip(fetched) {
                asked.offset = fetched.next_offset;
            }
        }
        Ok(())
    })
}

/// The same as pages of JSON lines.
pub(crate) fn read_http(address: SocketAddr, topic: &str, count: usize) -> Result<(), Error> {
    let (mut connection, mut from, mut read) = (Http::open(address)?, "earliest".to_owned(), 0);
    while read < count {
        let start = format!("GET /v1/topics/{topic}/records?limit=100000&from={from}");
        let (next, body) = connection.call(&start, "")?;
        read += some(body.iter().filter(|byte| **byte == b'\n').count())?;
        from = next;
    }
    Ok(())
}

fn some(count: usize) -> Result<usize, Error> {
    Some(count).filter(|count| *count > 0).ok_or(Error::Malformed("records are missing"))
}

pub(crate) struct Http(BufReader<TcpStream>);

impl Http {
    pub(crate) fn open(address: SocketAddr) -> Result<Self, Error> {
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        Ok(Self(BufReader::new(socket)))
    }

    /// Returns the header `Thalweg-Next` and the body.
    fn call(&mut self, start: &str, body: &str) -> Result<(String, Bytes), Error> {
        self.call_with("application/x-ndjson", start, body)
    }

    pub(crate) fn call_with(
        &mut self,
        media_type: &str,
        start: &str,
        body: &str,
    ) -> Result<(String, Bytes), Error> {
        let request = format!(
            "{start} HTTP/1.1\r\nHost: localhost\r\nContent-Type: {media_type}\r\nAccept: \
             {media_type}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        self.0.get_mut().write_all(request.as_bytes())?;
        let head =
            (&mut self.0).lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
        let head = head.collect::<Result<Vec<_>, _>>()?;
        let header =
            |name| head.iter().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        let mut body = vec![0; header("content-length: ").parse().unwrap_or(0)];
        self.0.read_exact(&mut body)?;
        match header("HTTP/1.1 ").starts_with("200") {
            true => Ok((header("thalweg-next: ").to_owned(), body.into())),
            false => Err(Error::Gateway(String::from_utf8_lossy(&body).into_owned())),
        }
    }
}
