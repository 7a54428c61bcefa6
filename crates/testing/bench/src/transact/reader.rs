//! A reader of one partition with `read_committed`. It drops aborted batches as clients do, and counts the other records.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::fetch::{
    AbortedTransaction, FetchPartition, FetchTopic, PartitionData,
};
use thalweg_kafka::messages::{FetchRequest, FetchResponse};
use thalweg_record::Batches;

use crate::error::Error;
use crate::kafka::{self, Connection};

const FETCH: i16 = 12;
const READ_COMMITTED: i8 = 1;

/// The default of the Java client.
const FETCH_BYTES: i32 = 1 << 20;

/// Markers follow the answer to EndTxn within this time.
const MARKER_WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) struct Reader {
    connection: Connection,
    topic: KafkaString,
    partition: i32,
    /// The end of the partition when the reader was opened.
    pub(super) end: i64,
}

impl Reader {
    /// Waits until no transaction is open in the partition.
    pub(super) fn open(address: SocketAddr, topic: &str, partition: i32) -> Result<Self, Error> {
        let connection =
            Connection::open(kafka::metadata(address, Some(topic))?.leader(partition)?)?;
        let mut reader = Self { connection, topic: topic.into(), partition, end: 0 };
        let begun = Instant::now();
        while begun.elapsed() < MARKER_WAIT_MAX {
            let fetched = reader.fetch(0, 1)?;
            if fetched.last_stable_offset == fetched.high_watermark {
                return Ok(Self { end: fetched.high_watermark, ..reader });
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Err(Error::Malformed("a transaction stays open after its end"))
    }

    /// Reads from `offset` to the end. Fails unless that brings so many committed records.
    pub(super) fn expect_committed(&mut self, mut offset: i64, expected: u64) -> Result<(), Error> {
        let mut records = 0;
        while offset < self.end {
            let fetched = self.fetch(offset, FETCH_BYTES)?;
            let aborted = fetched.aborted_transactions.unwrap_or_default();
            let (count, next) = count_committed(&fetched.records.concat(), aborted);
            offset = next.ok_or(Error::Malformed("fetch returned no complete batch"))?;
            records += count;
        }
        if records == expected {
            Ok(())
        } else {
            Err(Error::WronglyCommitted { records, expected })
        }
    }

    pub(super) fn fetch_one_batch(&mut self, offset: i64) -> Result<(), Error> {
        self.fetch(offset, 1).map(drop)
    }

    fn fetch(&mut self, fetch_offset: i64, max_bytes: i32) -> Result<PartitionData, Error> {
        let partition = FetchPartition {
            partition: self.partition,
            fetch_offset,
            partition_max_bytes: max_bytes,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: self.topic.clone(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = FetchRequest {
            max_bytes,
            isolation_level: READ_COMMITTED,
            topics: vec![topic],
            ..Default::default()
        };
        let answer: FetchResponse = self.connection.ask(FETCH, request)?;
        Error::check(answer.error_code)?;
        let fetched = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let fetched = fetched.ok_or(Error::Malformed("expected a partition in the response"))?;
        Error::check(fetched.error_code).map(|()| fetched)
    }
}

/// The committed records in the whole batches of one response, and the offset after the last of them.
fn count_committed(batches: &[u8], mut aborted: Vec<AbortedTransaction>) -> (u64, Option<i64>) {
    aborted.sort_unstable_by_key(|transaction| transaction.first_offset);
    let mut aborted = aborted.into_iter().peekable();
    let (mut dropping, mut count, mut next) = (BTreeSet::new(), 0, None);
    for (header, _) in Batches::new(batches).map_while(Result::ok) {
        while let Some(begun) = aborted.next_if(|one| one.first_offset <= header.last_offset().0) {
            dropping.insert(begun.producer_id);
        }
        if header.attributes.is_control() {
            dropping.remove(&header.producer_id.0);
        } else if !dropping.contains(&header.producer_id.0) {
            count += u64::from(header.record_count.unsigned_abs());
        }
        next = Some(header.next_offset().0);
    }
    (count, next)
}
