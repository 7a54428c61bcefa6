//! The parts that pages and event streams share: the partitions, their start offsets, and how records are written.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_notation::record_json::{Style, Written};
use thalweg_notation::{StartAt, start_of_last};
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1::{
    FetchPartition, FetchRequest, FetchedPartition, ListOffsetsRequest, OffsetQuery, OffsetSpec,
    Record, RecordFilter, SearchRange, SearchRequest,
};
use thalweg_proto::registry::v1::{DecodeRecordsRequest, DecodedRecord};
use thalweg_routes::{Cursor, OffsetsOnly, awaits_leader};
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Read;
use thalweg_types::{ErrorCode, Offset};
use tokio::time::timeout;
use tonic::Request;

use crate::gateway::Gateway;
use crate::problem::Problem;
use crate::query::{self, Query};

const ISOLATIONS: [(&str, IsolationLevel); 2] = [
    ("read-uncommitted", IsolationLevel::ReadUncommitted),
    ("read-committed", IsolationLevel::ReadCommitted),
];
const STYLES: [(&str, Style); 3] =
    [("json", Style::Json), ("text", Style::Text), ("base64", Style::Base64)];

/// The search for the last records may have to read far through aborted ones.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(30);
const SEARCHES_IN_FLIGHT_MAX: usize = 4;
const SEARCH_BYTES: u32 = 256 << 10;

/// Of the records that one search with a filter returns.
const MATCHES_BYTES: u32 = 1 << 20;

pub(super) enum Start {
    Everywhere(StartAt),
    Cursor(Cursor),
}

pub(super) struct Reading {
    pub(super) gateway: Gateway,
    pub(super) topic: String,
    pub(super) isolation: IsolationLevel,
    style: Style,
    /// Keys and values that name a schema are shown as JSON.
    decodes: bool,
    /// Only the records that match are shown.
    pub(super) filter: Option<RecordFilter>,
    /// Empty: all, also those that are added.
    pub(super) partitions: BTreeSet<i32>,
    pub(super) cursor: Cursor,
    /// The first reason why the filter had no result for a record.
    pub(super) undecided: Option<String>,
}

impl Start {
    pub(super) fn of(query: &mut Query) -> Result<Self, Problem> {
        let Some(text) = query.text("from")? else {
            return Ok(Self::Everywhere(StartAt::Earliest));
        };
        if let Some(cursor) = Cursor::parse(&text)? {
            return Ok(Self::Cursor(cursor));
        }
        // In a query, the `+` of a time zone stands for a space.
        let start = text.parse().or_else(|why| text.replace(' ', "+").parse().map_err(|_| why));
        start.map(Self::Everywhere).map_err(|why: String| Problem::input(format!("from: {why}")))
    }
}

impl Reading {
    /// Takes the remaining parameters, and finds the first offsets.
    pub(super) async fn begin(
        gateway: Gateway,
        topic: &str,
        from: Start,
        mut query: Query,
    ) -> Result<Self, Problem> {
        let lists = query.all("partition");
        let partitions = lists.iter().flat_map(|list| list.split(','));
        let mut reading = Self {
            gateway,
            topic: topic.to_owned(),
            isolation: query.choice("isolation", ISOLATIONS)?,
            style: query.choice("values", STYLES)?,
            decodes: query.choice("decode", [("false", false), ("true", true)])?,
            filter: query
                .text("where")?
                .map(|expression| RecordFilter { expression, ..RecordFilter::default() }),
            partitions: partitions
                .map(|it| query::parse("partition", it))
                .collect::<Result<_, _>>()?,
            cursor: Cursor::default(),
            undecided: None,
        };
        query.finish()?;
        let start = match from {
            Start::Everywhere(start) => start,
            Start::Cursor(cursor) => {
                reading.cursor = cursor;
                StartAt::Earliest
            }
        };
        let filled = timeout(SEARCH_TIME_MAX, reading.fill_cursor(start)).await;
        filled.map_err(|_| Error::timed_out(SEARCH_TIME_MAX))??;
        Ok(reading)
    }

    /// Checks the cursor against the topic, and adds the partitions that it lacks.
    pub(super) async fn fill_cursor(&mut self, start: StartAt) -> Result<(), Error> {
        let topic = self.gateway.topic(Read, &self.topic)?;
        self.cursor.fit(&self.topic, topic, &self.partitions)?;
        let starts = self.find(&self.cursor.missing(topic, &self.partitions), start).await?;
        self.cursor.offsets.extend(starts);
        Ok(())
    }

    async fn find(&self, partitions: &[i32], start: StartAt) -> Result<BTreeMap<i32, i64>, Error> {
        if partitions.is_empty() {
            return Ok(BTreeMap::new());
        }
        let list = |spec, time_ms| self.list(partitions, spec, time_ms);
        match start {
            StartAt::Offset(offset) => Ok(partitions.iter().map(|it| (*it, offset.0)).collect()),
            StartAt::Earliest => list(OffsetSpec::Earliest, 0).await,
            StartAt::Latest => list(OffsetSpec::Latest, 0).await,
            StartAt::Timestamp(time) => {
                // A partition without a record at or after that time starts at its end.
                let mut starts = list(OffsetSpec::Latest, 0).await?;
                starts.extend(list(OffsetSpec::Timestamp, time.0).await?);
                Ok(starts)
            }
            StartAt::BeforeEnd(count) => {
                let starts = list(OffsetSpec::Earliest, 0).await?;
                let logs = starts.into_iter().zip(list(OffsetSpec::Latest, 0).await?.into_values());
                let searches = logs.map(|((partition, start), end)| async move {
                    let read = |window| self.record_offsets(partition, window);
                    Ok((partition, start_of_last(Offset(start)..Offset(end), count, read).await?.0))
                });
                let searches: Vec<_> = searches.collect();
                stream::iter(searches).buffered(SEARCHES_IN_FLIGHT_MAX).try_collect().await
            }
        }
    }

    /// Without the partitions in which no record matches.
    async fn list(
        &self,
        partitions: &[i32],
        spec: OffsetSpec,
        timestamp_ms: i64,
    ) -> Result<BTreeMap<i32, i64>, Error> {
        let query = |&partition| OffsetQuery {
            topic: self.topic.clone(),
            partition,
            spec: spec.into(),
            timestamp_ms,
            ..OffsetQuery::default()
        };
        let queries = partitions.iter().map(query).collect();
        let request = ListOffsetsRequest { queries, isolation_level: self.isolation.into() };
        let listed = self.gateway.consumer().list_offsets(request).await?.into_inner().offsets;
        match listed.iter().find_map(|one| one.error.clone()) {
            Some(error) => Err(Error::from_detail(error)),
            None => {
                Ok(listed.iter().filter_map(|one| Some((one.partition, one.offset?))).collect())
            }
        }
    }

    /// The offsets in `window` at which a reader gets a record.
    async fn record_offsets(&self, partition: i32, window: Range<i64>) -> Result<Vec<i64>, Error> {
        let (mut offsets, mut next) = (Vec::new(), window.start);
        while next < window.end {
            let asked = vec![self.position(partition, next, SEARCH_BYTES)];
            let fetched = self.fetch(asked, SEARCH_BYTES, Duration::ZERO).await?.pop();
            let Some(fetched) = fetched.filter(|it| it.next_offset > next) else { break };
            offsets
                .extend(fetched.records.iter().map(|it| it.offset).filter(|it| *it < window.end));
            next = fetched.next_offset;
        }
        Ok(offsets)
    }

    fn position(&self, partition: i32, offset: i64, max_bytes: u32) -> FetchPartition {
        let topic = self.topic.clone();
        FetchPartition { topic, partition, offset, max_bytes, ..FetchPartition::default() }
    }

    pub(super) fn positions(&self, max_bytes: u32) -> Vec<FetchPartition> {
        self.cursor
            .offsets
            .iter()
            .map(|(at, offset)| self.position(*at, *offset, max_bytes))
            .collect()
    }

    /// Fails if any partition does: a reader must not take a part of the topic for all of it.
    pub(super) async fn fetch(
        &self,
        partitions: Vec<FetchPartition>,
        max_bytes: u32,
        wait: Duration,
    ) -> Result<Vec<FetchedPartition>, Error> {
        let request = FetchRequest {
            partitions,
            min_bytes: 1,
            max_wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            max_bytes,
            isolation_level: self.isolation.into(),
            ..FetchRequest::default()
        };
        let fetched = self.gateway.consumer().fetch(request).await?.into_inner().partitions;
        check(&fetched, |_| false)?;
        Ok(fetched)
    }

    /// Fails as a stream would, for a position that is out of range or an invalid filter, but not for a leader that is slow or missing.
    ///
    /// It asks for no record. A large one would wait in line for memory, only to be thrown away, and its reader would then join the line
    /// again, ahead of those who have come since.
    pub(super) async fn check_start(&self) -> Result<(), Error> {
        let partitions = self.fetch_offsets().await?;
        check(&partitions, awaits_leader)?;
        if self.filter.is_some() {
            let empty = self.search_request(partitions.iter(), |start| start);
            self.gateway.consumer().search(empty).await?;
        }
        Ok(())
    }

    /// What a fetch at the cursor would bring, without the records.
    async fn fetch_offsets(&self) -> Result<Vec<FetchedPartition>, Error> {
        let mut request = Request::new(FetchRequest {
            partitions: self.positions(0),
            isolation_level: self.isolation.into(),
            ..FetchRequest::default()
        });
        request.extensions_mut().insert(OffsetsOnly);
        Ok(self.gateway.consumer().fetch(request).await?.into_inner().partitions)
    }

    /// `end_of` makes each range's end from its start.
    fn search_request<'a>(
        &self,
        partitions: impl Iterator<Item = &'a FetchedPartition>,
        end_of: fn(i64) -> i64,
    ) -> SearchRequest {
        let range = |one: &FetchedPartition| SearchRange {
            topic: self.topic.clone(),
            partition: one.partition,
            start_offset: one.next_offset,
            end_offset: Some(end_of(one.next_offset)),
            error: None,
        };
        SearchRequest {
            ranges: partitions.map(range).collect(),
            filter: self.filter.clone(),
            isolation_level: self.isolation.into(),
            ..SearchRequest::default()
        }
    }

    /// The next records that match the filter, as if they had been fetched. It fails if a partition does, unless its error `is_tolerated`.
    pub(super) async fn search(
        &mut self,
        records_max: usize,
        wait: Duration,
        is_tolerated: fn(&Error) -> bool,
    ) -> Result<Vec<FetchedPartition>, Error> {
        // A search would pass over deleted records in silence, and does not tell where the logs end.
        let mut partitions = self.fetch_offsets().await?;
        check(&partitions, is_tolerated)?;
        let mut request = SearchRequest {
            max_records: u32::try_from(records_max).unwrap_or(u32::MAX),
            max_bytes: MATCHES_BYTES,
            ..self.search_request(partitions.iter().filter(|one| one.error.is_none()), |_| i64::MAX)
        };
        if request.ranges.is_empty() {
            return Ok(partitions);
        }
        // A partition that was left out may be back before the wait would end.
        if request.ranges.len() == partitions.len() {
            request.max_wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        }
        let found = self.gateway.consumer().search(request).await?.into_inner();
        if self.undecided.is_none() && !found.undecided_reason.is_empty() {
            self.undecided = Some(found.undecided_reason);
        }
        let mut matches = BTreeMap::<i32, Vec<Record>>::new();
        for one in found.records {
            matches.entry(one.partition).or_default().extend(one.record);
        }
        let mut rests: BTreeMap<_, _> =
            found.remaining.into_iter().map(|rest| (rest.partition, rest)).collect();
        for one in partitions.iter_mut().filter(|one| one.error.is_none()) {
            let rest = rests.remove(&one.partition).ok_or(ErrorCode::UnknownServerError)?;
            (one.next_offset, one.error) = (rest.start_offset, rest.error);
            one.records = matches.remove(&one.partition).unwrap_or_default();
        }
        check(&partitions, is_tolerated)?;
        Ok(partitions)
    }

    /// One for each record, or none if that is not asked for.
    pub(super) async fn decode(&self, records: &[&Record]) -> Result<Vec<DecodedRecord>, Error> {
        if !self.decodes || records.is_empty() {
            return Ok(Vec::new());
        }
        let records = records.iter().copied().cloned().collect();
        let request = DecodeRecordsRequest { records, topic: self.topic.clone() };
        Ok(self.gateway.registry().decode_records(request).await?.into_inner().records)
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
            topic: &self.topic,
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

fn check(partitions: &[FetchedPartition], is_tolerated: fn(&Error) -> bool) -> Result<(), Error> {
    for one in partitions {
        let error = one.error.clone().map(Error::from_detail);
        if let Some(error) = error.filter(|error| !is_tolerated(error)) {
            let message = format!("partition {}: {}", one.partition, error.message);
            return Err(Error { message, ..error });
        }
    }
    Ok(())
}
