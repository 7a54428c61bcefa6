//! A topic that is written before its readers come. Each value begins with its partition and offset.

use thalweg_proto::common::v1::Compression;
use thalweg_proto::consumer::v1 as c;
use thalweg_proto::producer::v1 as p;

use super::calls::Client;

#[derive(Debug, Clone, Copy)]
pub(super) struct Backlog {
    pub(super) topic: &'static str,
    pub(super) partitions: i32,
    /// In each partition.
    pub(super) batches: i64,
    pub(super) batch_records: i64,
    pub(super) record_bytes: usize,
    pub(super) compression: Compression,
}

/// A record's partition and offset, as its value tells them.
pub(super) type Place = (usize, i64);

impl Backlog {
    /// The batches of a busy producer, each many times as large as a small window.
    pub(super) const USUAL: Self = Self {
        topic: "usual",
        partitions: 3,
        batches: 1,
        batch_records: 900,
        record_bytes: 1_000,
        compression: Compression::None,
    };

    pub(super) fn creation(&self) -> String {
        format!("topic create {} --partitions {}", self.topic, self.partitions)
    }

    pub(super) fn write(&self, client: &mut Client) {
        let filling = "x".repeat(self.record_bytes);
        for partition in 0..self.partitions {
            for first in (0..self.batches).map(|batch| batch * self.batch_records) {
                let record = |offset| {
                    let mut value = format!("{partition} {offset} {filling}");
                    value.truncate(self.record_bytes);
                    with!(p::Record { value: Some(value.into()) })
                };
                let records = (first..first + self.batch_records).map(record).collect();
                let request = with!(p::ProduceRequest {
                    topic: self.topic.into(),
                    partition: Some(partition),
                    compression: self.compression.into(),
                    payload: Some(p::produce_request::Payload::Records(p::Records { records })),
                });
                let mut call = client.unary("producer.v1.Producer/Produce", &request);
                let written = call.read::<p::ProduceResponse>().unwrap().partitions;
                assert!(matches!(&written[..], [one] if one.base_offset == first), "{written:?}");
            }
        }
    }

    /// Of every partition.
    pub(super) fn end(&self) -> i64 {
        self.batches * self.batch_records
    }

    pub(super) fn start(&self) -> Vec<i64> {
        (0..self.partitions).map(|_| 0).collect()
    }

    pub(super) fn bytes(&self) -> usize {
        self.partitions as usize * self.end() as usize * self.record_bytes
    }

    pub(super) fn at(&self, offsets: &[i64]) -> Vec<c::FetchPartition> {
        let at = |(partition, &offset)| {
            with!(c::FetchPartition { topic: self.topic.into(), partition, offset })
        };
        (0..).zip(offsets).map(at).collect()
    }

    pub(super) fn place_of(&self, value: &[u8]) -> Place {
        assert_eq!(value.len(), self.record_bytes);
        let mut words = value.split(|byte| *byte == b' ').map(|it| str::from_utf8(it).unwrap());
        (words.next().unwrap().parse().unwrap(), words.next().unwrap().parse().unwrap())
    }
}
