//! What pages and event streams share: the `Consumer/Read` that their parameters stand for, and how its records are written.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_notation::record_json::{Style, Written};
use thalweg_notation::{StartAt, start_of_last};
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1::{
    FetchPartition, FetchRequest, ListOffsetsRequest, OffsetQuery, OffsetSpec, ReadRequest,
    ReadResponse, Record, RecordFilter,
};
use thalweg_proto::registry::v1::{DecodeRecordsRequest, DecodedRecord};
use thalweg_routes::Cursor;
use thalweg_rpc::Error;
use thalweg_rpc::slices::{self, Messages};
use thalweg_types::access::Operation::Read;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::time::{sleep, timeout};

use crate::gateway::Gateway;
use crate::problem::Problem;
use crate::query::{self, Query};

const READ_PATH: &str = "/thalweg.consumer.v1.Consumer/Read";
const FETCH_PATH: &str = "/thalweg.consumer.v1.Consumer/Fetch";
const SEARCH_PATH: &str = "/thalweg.consumer.v1.Consumer/Search";

pub(super) const UNDECIDED: &str = "records for which `where` has no result are left out";

const ISOLATIONS: [(&str, IsolationLevel); 2] = [
    ("read-committed", IsolationLevel::ReadCommitted),
    ("read-uncommitted", IsolationLevel::ReadUncommitted),
];
const STYLES: [(&str, Style); 3] =
    [("json", Style::Json), ("text", Style::Text), ("base64", Style::Base64)];

/// The search for the last records may have to read far through aborted ones.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(30);
const SEARCHES_IN_FLIGHT_MAX: usize = 4;
const SEARCH_BYTES: u32 = 256 << 10;

/// Read waits for a missing leader, but an HTTP client gets a status after this time. Leaders that are only busy get far longer.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
const OPENING_TIME_MAX: Duration = Duration::from_secs(60);

pub(super) enum Start {
    Everywhere(StartAt),
    Cursor(String),
}

pub(super) struct Reading {
    gateway: Gateway,
    /// Where it says nothing about a start, that is the first record.
    pub(super) request: ReadRequest,
    pub(super) partition_count: usize,
    style: Style,
    /// Keys and values that name a schema are shown as JSON.
    decodes: bool,
}

impl Start {
    pub(super) fn of(query: &mut Query) -> Result<Self, Problem> {
        let Some(text) = query.text("from")? else {
            return Ok(Self::Everywhere(StartAt::Earliest));
        };
        if Cursor::is_one(&text) {
            return Ok(Self::Cursor(text));
        }
        // In a query, the `+` of a time zone stands for a space.
        let start = text.parse().or_else(|why| text.replace(' ', "+").parse().map_err(|_| why));
        start.map(Self::Everywhere).map_err(|why: String| Problem::input(format!("from: {why}")))
    }
}

impl Reading {
    /// Takes the remaining parameters.
    pub(super) async fn new(
        gateway: Gateway,
        topic: &str,
        from: Start,
        mut query: Query,
    ) -> Result<Self, Problem> {
        let lists = query.all("partition");
        let named =
            lists.iter().flat_map(|list| list.split(',')).map(|it| query::parse("partition", it));
        let named: BTreeSet<i32> = named.collect::<Result<_, _>>()?;
        let request = ReadRequest {
            topic: topic.to_owned(),
            isolation_level: query.choice("isolation", ISOLATIONS)?.into(),
            filter: query
                .text("where")?
                .map(|expression| RecordFilter { expression, ..RecordFilter::default() }),
            partitions: named.iter().copied().collect(),
            latest_per_key: query.choice("latest_per_key", [("false", false), ("true", true)])?,
            ..ReadRequest::default()
        };
        let (style, decodes) = (
            query.choice("values", STYLES)?,
            query.choice("decode", [("false", false), ("true", true)])?,
        );
        query.finish()?;
        let shape = gateway.topic(Read, topic)?;
        Cursor::check_named(topic, shape, &named)?;
        let partitions = if named.is_empty() {
            (0..shape.partition_count).collect()
        } else {
            request.partitions.clone()
        };
        let mut reading =
            Self { gateway, request, partition_count: partitions.len(), style, decodes };
        let request = &mut reading.request;
        match from {
            Start::Cursor(text) => request.cursor = text,
            Start::Everywhere(StartAt::Earliest) => {}
            Start::Everywhere(StartAt::Latest) => request.set_start(OffsetSpec::Latest),
            Start::Everywhere(StartAt::Timestamp(time)) => {
                (request.start, request.timestamp_ms) = (OffsetSpec::Timestamp.into(), time.0);
            }
            Start::Everywhere(StartAt::Offset(offset)) => {
                request.cursor = list(partitions.into_iter().map(|it| (it, offset)))
            }
            Start::Everywhere(StartAt::BeforeEnd(count)) => {
                let found =
                    timeout(SEARCH_TIME_MAX, reading.starts_of_last(&partitions, count)).await;
                reading.request.cursor =
                    list(found.map_err(|_| Error::timed_out(SEARCH_TIME_MAX))??);
            }
        }
        Ok(reading)
    }

    /// The call, and its first cursor. It fails if the start is out of range.
    pub(super) async fn open(
        &self,
        is_page: bool,
    ) -> Result<(Messages<ReadResponse>, ReadResponse), Error> {
        // Users' tests order the faults of a page under the names of the calls that return one.
        let page = if self.request.filter.is_some() { SEARCH_PATH } else { FETCH_PATH };
        let mut gateway = self.gateway.clone();
        gateway.faults_of = is_page.then_some(page);
        let opening = async {
            // The generated client would keep a buffer of the largest message's size.
            let mut responses = slices::call(gateway, READ_PATH, &self.request).await?;
            let first = responses.next().await?.ok_or(ErrorCode::UnknownServerError)?;
            Ok((responses, first))
        };
        let ReadRequest { topic, partitions, .. } = &self.request;
        let leaderless = async {
            loop {
                sleep(LEADER_WAIT_MAX).await;
                if let Some(partition) = self.gateway.leaderless(topic, partitions) {
                    return format!("{topic}-{partition} has no leader");
                }
            }
        };
        tokio::select! {
            opened = timeout(OPENING_TIME_MAX, opening) => opened.map_err(|_| Error::timed_out(OPENING_TIME_MAX))?,
            message = leaderless => Err(Error::new(ErrorCode::LeaderNotAvailable, message).not_applied()),
        }
    }

    async fn starts_of_last(
        &self,
        partitions: &[i32],
        count: i64,
    ) -> Result<Vec<(i32, Offset)>, Error> {
        let starts = self.list(partitions, OffsetSpec::Earliest).await?;
        let logs = starts.into_iter().zip(self.list(partitions, OffsetSpec::Latest).await?);
        let searches = partitions.iter().zip(logs).map(|(&partition, (start, end))| async move {
            let read = |window| self.record_offsets(partition, window);
            Ok((partition, start_of_last(start..end, count, read).await?))
        });
        let searches: Vec<_> = searches.collect();
        stream::iter(searches).buffered(SEARCHES_IN_FLIGHT_MAX).try_collect().await
    }

    async fn list(&self, partitions: &[i32], spec: OffsetSpec) -> Result<Vec<Offset>, Error> {
        let ReadRequest { ref topic, isolation_level, .. } = self.request;
        let query = |&partition| OffsetQuery {
            topic: topic.clone(),
            partition,
            spec: spec.into(),
            ..OffsetQuery::default()
        };
        let request =
            ListOffsetsRequest { queries: partitions.iter().map(query).collect(), isolation_level };
        let listed =
            self.gateway.clients().consumer().list_offsets(request).await?.into_inner().offsets;
        listed
            .into_iter()
            .map(|one| {
                let offset = Offset(one.offset());
                one.error.map_or(Ok(offset), |error| Err(Error::from_detail(error)))
            })
            .collect()
    }

    /// The offsets in `window` at which a reader gets a record.
    async fn record_offsets(&self, partition: i32, window: Range<i64>) -> Result<Vec<i64>, Error> {
        let ReadRequest { ref topic, isolation_level, .. } = self.request;
        let (mut offsets, mut offset) = (Vec::new(), window.start);
        while offset < window.end {
            let partitions = vec![FetchPartition {
                topic: topic.clone(),
                partition,
                offset,
                ..FetchPartition::default()
            }];
            let request = FetchRequest {
                partitions,
                max_bytes: SEARCH_BYTES,
                isolation_level,
                ..FetchRequest::default()
            };
            let fetched = self
                .gateway
                .clients()
                .consumer()
                .fetch(request)
                .await?
                .into_inner()
                .partitions
                .pop()
                .unwrap_or_default();
            if let Some(error) = fetched.error {
                return Err(Error::from_detail(error));
            }
            offsets
                .extend(fetched.records.iter().map(|it| it.offset).filter(|it| *it < window.end));
            offset = if fetched.next_offset > offset { fetched.next_offset } else { window.end };
        }
        Ok(offsets)
    }

    /// One for each record, or none if that is not asked for.
    pub(super) async fn decode(&self, records: &[&Record]) -> Result<Vec<DecodedRecord>, Error> {
        if !self.decodes || records.is_empty() {
            return Ok(Vec::new());
        }
        let records = records.iter().copied().cloned().collect();
        let request = DecodeRecordsRequest { records, topic: self.request.topic.clone() };
        Ok(self.gateway.clients().registry().decode_records(request).await?.into_inner().records)
    }

    /// Appends the record as one line of JSON, without the line's end.
    pub(super) fn write(
        &self,
        out: &mut Vec<u8>,
        record: &Record,
        decoded: Option<&DecodedRecord>,
    ) {
        let headers = record.headers.iter().map(|it| (it.key.as_bytes(), it.value.as_deref()));
        let written = Written {
            topic: &self.request.topic,
            partition: record.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: headers.collect(),
            style: self.style,
            decoded,
        };
        serde_json::to_writer(out, &written).expect("memory takes every byte");
    }
}

/// Moves a cursor past one record of a response.
pub(super) fn pass(cursor: &mut Cursor, record: &Record) {
    cursor.pass(
        record.partition.unsigned_abs() as usize,
        Offset(record.offset),
        LeaderEpoch(record.leader_epoch),
    );
}

/// A cursor as people write it.
fn list(offsets: impl IntoIterator<Item = (i32, Offset)>) -> String {
    offsets
        .into_iter()
        .map(|(partition, offset)| format!("{partition}:{offset}"))
        .collect::<Vec<_>>()
        .join(",")
}
