//! Requests without a client library, so that a test decides what each batch holds and sees what each fetch returns.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::UNIX_EPOCH;

use thalweg_kafka::messages::{FetchResponse, ListOffsetsResponse, ProduceResponse};
use thalweg_record::{BatchBuilder, Batches, RecordHeader, records, verify_crc};
use thalweg_testkit::{RecordLine, wait_repeatable};
use thalweg_types::Timestamp;

use crate::hostile::wire::{Arrival, Connection, PATIENCE, decode, frame};
use crate::hostile::words::{
    FETCH, LIST_OFFSETS, PRODUCE, end_offset_request, fetch_request, produce_request,
};

/// The topic of every test. It has one partition.
pub(super) const TOPIC: &str = "table";

/// Records with their offsets.
pub(super) type Log = Vec<(i64, RecordLine)>;

/// A connection to the leader of [`TOPIC`], or to a gateway.
pub(super) struct Leader(Connection);

impl Leader {
    /// Waits until the node serves the partition.
    pub(super) fn at(address: SocketAddr) -> Self {
        let mut leader = Self(Connection::open(address));
        wait_repeatable("the partition is served", || leader.offset_at(-1).is_some());
        leader
    }

    /// Writes one batch. `None` if the connection ends before the answer.
    pub(super) fn produce(
        &mut self,
        mut batch: BatchBuilder,
        records: &[RecordLine],
    ) -> Option<Log> {
        for RecordLine { timestamp_ms, key, value, headers } in records {
            let headers = headers.iter().map(|(name, value)| RecordHeader {
                key: name.as_bytes(),
                value: value.as_deref(),
            });
            let headers: Vec<_> = headers.collect();
            batch
                .push(Timestamp(*timestamp_ms), key.as_deref(), value.as_deref(), &headers)
                .expect("it fits");
        }
        let batch = batch.finish().expect("it has records");
        self.0.send(&frame(produce_request(TOPIC, &[&batch]), PRODUCE));
        let response: ProduceResponse = match self.0.receive(PATIENCE) {
            Arrival::Frame(answer) => decode(PRODUCE, answer),
            Arrival::Closed => return None,
            Arrival::Nothing => panic!("no answer to a produce request"),
        };
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0, "{partition:?}");
        Some((partition.base_offset..).zip(records.iter().cloned()).collect())
    }

    /// ListOffsets. `None` for an error.
    pub(super) fn offset_at(&mut self, timestamp_ms: i64) -> Option<i64> {
        let mut request = end_offset_request(TOPIC);
        request.topics[0].partitions[0].timestamp = timestamp_ms;
        let response: ListOffsetsResponse = self.0.call(LIST_OFFSETS, request);
        let partition = &response.topics[0].partitions[0];
        (partition.error_code == 0).then_some(partition.offset)
    }

    /// One fetch below the log's end: its records from `from` on, and the next offset. It must hold such a record, and no empty batch.
    pub(super) fn fetch(&mut self, from: i64, bytes_max: i32) -> (Log, i64) {
        let mut request = fetch_request(TOPIC, from);
        request.topics[0].partitions[0].partition_max_bytes = bytes_max;
        request.max_bytes = bytes_max;
        let response: FetchResponse = self.0.call(FETCH, request);
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, 0, "fetch at {from}");
        let (mut read, mut next) = (Log::new(), from);
        for batch in Batches::new(&partition.records.concat()) {
            let (header, batch) = batch.expect("a whole batch");
            verify_crc(batch, &header).expect("the checksum is right");
            assert!(header.record_count > 0, "fetch at {from} returned an empty batch: {header:?}");
            read.extend(lines(batch).into_iter().filter(|(offset, _)| *offset >= from));
            next = header.next_offset().0;
        }
        assert!(!read.is_empty(), "fetch at {from} returned no record from there on");
        (read, next)
    }

    pub(super) fn read_all(&mut self) -> Log {
        let end = self.offset_at(-1).expect("the partition is served");
        let (mut all, mut from) = (Log::new(), 0);
        while from < end {
            let (read, next) = self.fetch(from, 1 << 20);
            all.extend(read);
            from = next;
        }
        all
    }
}

fn lines(batch: &[u8]) -> Log {
    let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
    let decoded = records(batch, &Default::default()).expect("the batch is valid");
    let lines = decoded.iter().map(|record| {
        let record = record.expect("the record is valid");
        let headers = record
            .headers
            .map(|header| (String::from_utf8_lossy(header.key).into_owned(), owned(header.value)));
        let (key, value) = (owned(record.key), owned(record.value));
        (
            record.offset.0,
            RecordLine { timestamp_ms: record.timestamp.0, key, value, headers: headers.collect() },
        )
    });
    lines.collect()
}

pub(super) fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as i64
}

pub(super) fn record(key: &str, value: Option<Vec<u8>>) -> RecordLine {
    RecordLine { timestamp_ms: now_ms(), key: Some(key.into()), value, headers: Vec::new() }
}

/// The last record of every key, in the order of the log.
pub(super) fn compacted(mut log: Log) -> Log {
    let last: BTreeMap<_, _> =
        log.iter().map(|(offset, line)| (line.key.clone(), *offset)).collect();
    log.retain(|(offset, line)| last[&line.key] == *offset);
    log
}

/// The same without deleted keys.
pub(super) fn live(log: Log) -> Log {
    compacted(log).into_iter().filter(|(_, line)| line.value.is_some()).collect()
}

/// Shows the first difference only. The test runner does not retry a failure with this wording.
#[track_caller]
pub(super) fn assert_same(read: &[(i64, RecordLine)], expected: &[(i64, RecordLine)], what: &str) {
    for index in 0..read.len().max(expected.len()) {
        assert_eq!(read.get(index), expected.get(index), "a promise was broken: {what}");
    }
}
