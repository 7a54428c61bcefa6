//! The Kafka protocol, one partition in each request.

mod calls;
mod connection;
mod leaders;

use bytes::Bytes;
use thalweg_kafka::messages::fetch::{FetchPartition, FetchTopic};
use thalweg_kafka::messages::{FetchRequest, FetchResponse, ProduceResponse};
use thalweg_kafka::{ApiKey, KafkaString};

use crate::connections::Start;
use crate::error::Error;
use crate::fetch::Taker;
use crate::{Fetch, Place};
pub(crate) use calls::{Resource, create_topic, delete_topic, metadata, set_config};
pub(crate) use connection::Connection;
pub(crate) use leaders::Leaders;

const PRODUCE: i16 = 3;
const FETCH: i16 = 4;

/// Wait this long for the replicas (Produce) or for records (Fetch).
const TIMEOUT_MS: i32 = 30_000;

const ACKS_ALL: i16 = -1;

/// Sends batches over one connection.
pub(crate) struct Producer {
    connection: Connection,
    topic: KafkaString,
}

impl Producer {
    /// Ready once all `partitions` are led.
    pub(crate) fn open(place: &Place, partitions: &[i32]) -> Result<Self, Error> {
        let mut connection = Connection::open(place.address)?;
        for partition in partitions {
            connection.end_of(&place.topic, *partition)?;
        }
        Ok(Self { connection, topic: place.topic.as_str().into() })
    }

    /// A `ProduceRequest` owns its batch. Written by hand, the request refers to the prebuilt one, which is not copied.
    pub(crate) fn send(&mut self, partition: i32, batch: &Bytes) -> Result<(), Error> {
        self.connection.send(ApiKey::Produce, PRODUCE, |writer| {
            writer.nullable_string(None, false, true)?; // No transactional id.
            writer.i16(ACKS_ALL);
            writer.i32(TIMEOUT_MS);
            writer.i32(1); // One topic.
            writer.string(self.topic.clone(), false)?;
            writer.i32(1); // One partition.
            writer.i32(partition);
            writer.shared_records(vec![batch.clone()], false)
        })
    }

    /// Answers come in the order of the batches. A refusal is an error.
    pub(crate) fn take_answer(&mut self) -> Result<(), Error> {
        let answer: ProduceResponse = self.connection.receive_message(PRODUCE)?;
        Error::check(only(only(answer.responses)?.partition_responses)?.error_code)
    }
}

/// Reads `partitions` one after another, one request at a time.
pub(crate) fn fetch(
    arguments: &Fetch,
    partitions: &[i32],
    taker: &mut Taker,
    start: Start<'_>,
) -> Result<(), Error> {
    let topic = &arguments.place.topic;
    let mut connection = Connection::open(arguments.place.address)?;
    let mut ends = Vec::new();
    for partition in partitions {
        let end = connection.end_of(topic, *partition)?;
        let first = calls::list_offset(&mut connection, topic, *partition, calls::EARLIEST)?;
        ends.push((*partition, first, end));
    }
    start.go();
    for (partition, first, end) in ends {
        let mut next = first;
        while next < end {
            let request = fetch_request(topic, partition, next, arguments.fetch_bytes);
            let answer: FetchResponse = connection.ask(FETCH, request)?;
            let mut fetched = only(only(answer.responses)?.partitions)?;
            Error::check(fetched.error_code)?;
            if fetched.high_watermark < end {
                return Err(Error::Malformed("the high watermark decreased"));
            }
            let before = next;
            let records = fetched.records.pop().unwrap_or_default();
            next = taker.take(&records, next)?;
            connection.reuse(records);
            if next == before {
                return Err(Error::Malformed(
                    "fetch returned no complete batch before the end of the partition",
                ));
            }
        }
    }
    Ok(())
}

fn fetch_request(topic: &str, partition: i32, fetch_offset: i64, max_bytes: i32) -> FetchRequest {
    let partitions = vec![FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: max_bytes,
        ..Default::default()
    }];
    let topics = vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
    FetchRequest { max_wait_ms: TIMEOUT_MS, min_bytes: 1, max_bytes, topics, ..Default::default() }
}

/// The one topic or partition of a response.
fn only<T>(list: Vec<T>) -> Result<T, Error> {
    let one = <[T; 1]>::try_from(list).map(|[one]| one);
    one.map_err(|_| Error::Malformed("expected exactly one topic and partition in the response"))
}
