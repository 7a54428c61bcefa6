//! Idempotent producers that take turns. In round N, one of them writes one small batch to every partition, where it must get offset N.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use bytes::BytesMut;
use thalweg_kafka::messages::fetch::FetchPartition;
use thalweg_kafka::messages::list_offsets::ListOffsetsPartition;
use thalweg_kafka::messages::produce::PartitionProduceData;
use thalweg_kafka::messages::{
    FetchResponse, InitProducerIdRequest, InitProducerIdResponse, ListOffsetsResponse,
    ProduceRequest, ProduceResponse,
};
use thalweg_record::{BatchBuilder, Batches, HEADER_BYTES};
use thalweg_testkit::{wait_repeatable, wait_until};
use thalweg_types::{CompressionType, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::hostile::wire::{Arrival, Connection, decode, frame};
use crate::hostile::words::{
    FETCH, LIST_OFFSETS, end_offset_request, fetch_request, produce_request,
};

const PRODUCE: i16 = 3;
const IN_FLIGHT: usize = 16;
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

pub(super) struct Rounds {
    address: SocketAddr,
    topics: Vec<String>,
    /// Of each topic.
    partition_count: i32,
    producers: Vec<i64>,
    begun_ms: i64,
}

/// The first round that was not acknowledged as it should be.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) round: i64,
    pub(super) why: String,
}

impl Rounds {
    /// The node at `address` leads all partitions of the topics, which are empty.
    pub(super) fn new(
        address: SocketAddr,
        topics: Vec<String>,
        partition_count: i32,
        producer_count: usize,
    ) -> Self {
        let mut connection = Connection::open(address);
        let mut producers = Vec::new();
        wait_repeatable("the producers have ids", || {
            let response: InitProducerIdResponse =
                connection.call(4, with!(InitProducerIdRequest { transactional_id: None }));
            producers.extend((response.error_code == 0).then_some(response.producer_id));
            producers.len() == producer_count
        });
        let begun_ms = UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        let rounds = Self { address, topics, partition_count, producers, begun_ms };
        rounds.wait_committed(0);
        rounds
    }

    /// The same producers, each time with a third of the topics.
    pub(super) fn thirds(&self) -> [Self; 3] {
        [0, 1, 2].map(|third| {
            let topics = self.topics.iter().skip(third).step_by(3).cloned().collect();
            Self { topics, producers: self.producers.clone(), ..*self }
        })
    }

    /// Writes these rounds, or repeats them. A repeated batch that is stored again has the wrong offset.
    pub(super) fn write(&self, rounds: Range<i64>) -> Result<(), Failure> {
        let mut connection = Connection::open(self.address);
        let requests = rounds.flat_map(|round| self.topics.iter().map(move |topic| (round, topic)));
        let request = |(round, topic): (i64, &String)| {
            frame(to_partitions(topic, self.partition_count, &self.batch(round)), PRODUCE)
        };
        let mut frames = requests.clone().map(request);
        frames.by_ref().take(IN_FLIGHT - 1).for_each(|frame| connection.send(&frame));
        for (round, topic) in requests {
            frames.next().inspect(|frame| connection.send(frame));
            let Arrival::Frame(response) = connection.receive(PATIENCE) else {
                return Err(Failure { round, why: format!("{topic}: no response") });
            };
            let response: ProduceResponse = decode(PRODUCE, response);
            let mut partitions = response.responses[0].partition_responses.iter();
            if let Some(wrong) = partitions.find(|it| it.error_code != 0 || it.base_offset != round)
            {
                return Err(Failure { round, why: format!("{topic}: {wrong:?}") });
            }
        }
        Ok(())
    }

    /// Waits until every partition is served, with at least so many rounds.
    pub(super) fn wait_committed(&self, count: i64) {
        let mut connection = Connection::open(self.address);
        for topic in &self.topics {
            let mut request = end_offset_request(topic);
            let end =
                |partition_index| with!(ListOffsetsPartition { partition_index, timestamp: -1 });
            request.topics[0].partitions = (0..self.partition_count).map(end).collect();
            wait_until(&format!("{topic} has {count} records in each partition"), || {
                let response: ListOffsetsResponse = connection.call(LIST_OFFSETS, request.clone());
                let mut partitions = response.topics[0].partitions.iter();
                partitions.all(|it| it.error_code == 0 && it.offset >= count)
            });
        }
    }

    /// Reads these rounds from these partitions of each topic, and compares them with what was written.
    pub(super) fn assert_stored(&self, partitions: Range<i32>, rounds: Range<i64>) {
        let mut connection = Connection::open(self.address);
        let written: Vec<_> = rounds.clone().map(|round| self.batch(round)).collect();
        let partition_max_bytes = written.iter().map(BytesMut::len).sum::<usize>() as i32;
        for topic in &self.topics {
            let mut request = fetch_request(topic, 0);
            let fetch_offset = rounds.start;
            let from =
                |partition| with!(FetchPartition { partition, fetch_offset, partition_max_bytes });
            request.max_bytes = i32::MAX;
            request.topics[0].partitions = partitions.clone().map(from).collect();
            // A response may end early, as at the end of a segment.
            while !request.topics[0].partitions.is_empty() {
                let response: FetchResponse = connection.call(FETCH, request.clone());
                let asked = &mut request.topics[0].partitions;
                for (asked, found) in asked.iter_mut().zip(&response.responses[0].partitions) {
                    let place = format!("{topic}-{} from {}", asked.partition, asked.fetch_offset);
                    let records =
                        found.records.iter().map(|it| &it[..]).collect::<Vec<_>>().concat();
                    assert!(records.len() > HEADER_BYTES, "{place}: {found:?}");
                    let expected = &written[(asked.fetch_offset - rounds.start) as usize..];
                    for (batch, expected) in Batches::new(&records).flatten().zip(expected) {
                        assert_eq!(batch.0.base_offset.0, asked.fetch_offset, "{place}");
                        // The broker sets the offset and the leader epoch, in the first 16 bytes.
                        assert_eq!(batch.1[16..], expected[16..], "{place}");
                        asked.fetch_offset += 1;
                    }
                }
                asked.retain(|it| it.fetch_offset < rounds.end);
            }
        }
    }

    /// Its timestamp rises with the round, so an entry of the offset index brings one of the time index.
    pub(super) fn batch(&self, round: i64) -> BytesMut {
        let count = self.producers.len() as i64;
        let id = ProducerId(self.producers[(round % count) as usize]);
        let sequence = Sequence((round / count) as i32);
        let mut batch =
            BatchBuilder::new(CompressionType::None).producer(id, ProducerEpoch(0), sequence);
        let value = (round as u32).to_be_bytes();
        batch.push(Timestamp(self.begun_ms + round), None, Some(&value), &[]).unwrap();
        batch.finish().unwrap()
    }
}

/// The same batch for each of the first `count` partitions.
pub(super) fn to_partitions(topic: &str, count: i32, batch: &[u8]) -> ProduceRequest {
    let mut request = produce_request(topic, &[]);
    let partition = |index| PartitionProduceData { index, records: Some(batch.into()) };
    request.topic_data[0].partition_data = (0..count).map(partition).collect();
    ProduceRequest { timeout_ms: PATIENCE.as_millis() as i32, ..request }
}
