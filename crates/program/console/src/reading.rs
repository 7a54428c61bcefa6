//! Reads offsets and records for pages, through the gateway's ListOffsets and Search. Only the beginning of each record is kept.

use std::ops::Range;

use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

use crate::gateway::{Gateway, SEARCH_WAIT};
use crate::html::payload::Payload;
use crate::problem::Problem;
use crate::visit::Visit;

/// Few enough to be answered within the time of one call.
const QUERIES_PER_CALL: usize = 1000;

/// How much of a record its page shows: bytes of its key and of its value, headers, and bytes of each header.
const PAYLOAD_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 100;
const HEADER_BYTES_MAX: usize = 512;

/// A record, as much of it as a page shows.
#[derive(Debug)]
pub(crate) struct Excerpt {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) key: Option<Payload>,
    pub(crate) value: Option<Payload>,
    pub(crate) headers: Vec<(Payload, Option<Payload>)>,
    pub(crate) header_count: usize,
}

impl Excerpt {
    pub(crate) fn of(found: &proto::FoundRecord) -> Self {
        let record = found.record.clone().unwrap_or_default();
        let headers = record.headers.iter().take(HEADERS_MAX).map(|header| {
            let cut = |bytes: &[u8]| Payload::cut(bytes, HEADER_BYTES_MAX);
            (cut(header.key.as_bytes()), header.value.as_deref().map(cut))
        });
        let [key, value] = Payload::key_and_value(found, PAYLOAD_BYTES_MAX);
        Self {
            partition: found.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key,
            value,
            headers: headers.collect(),
            header_count: record.headers.len(),
        }
    }
}

pub(crate) fn range(topic: &str, partition: i32, offsets: Range<i64>) -> proto::SearchRange {
    let (start_offset, end_offset) = (offsets.start, Some(offsets.end));
    proto::SearchRange { topic: topic.to_owned(), partition, start_offset, end_offset, error: None }
}

pub(crate) fn offset_count(ranges: &[proto::SearchRange]) -> i64 {
    ranges.iter().map(|it| it.end_offset() - it.start_offset).fold(0, i64::saturating_add)
}

/// One call, as the visitor. A request without an isolation level finds only committed records.
pub(crate) async fn search(
    visit: &Visit,
    request: proto::SearchRequest,
) -> Result<proto::SearchResponse, Problem> {
    let _permit = visit.shared.reads.acquire().await;
    Ok(visit.gateway.waiting(SEARCH_WAIT).consumer().search(request).await?.into_inner())
}

/// The whole record that the address names, also if it is aborted or not yet readable with `read_committed`.
pub(crate) async fn named_record(visit: &Visit) -> Result<proto::FoundRecord, Problem> {
    named_record_at(visit, IsolationLevel::ReadUncommitted).await
}

/// The same, for a reader with this isolation level.
pub(crate) async fn named_record_at(
    visit: &Visit,
    isolation: IsolationLevel,
) -> Result<proto::FoundRecord, Problem> {
    let topic = visit.required("topic")?;
    let (Some(partition), Some(offset)) =
        (visit.number("partition")?, visit.number::<i64>("offset")?)
    else {
        return Err(Problem::not_found("the address names no partition and offset"));
    };
    let request = proto::SearchRequest {
        ranges: vec![range(topic, partition, offset..offset.saturating_add(1))],
        // When searching backwards, an offset beyond the end of the log is not an error.
        order: proto::SearchOrder::NewestFirst.into(),
        isolation_level: isolation.into(),
        decode: true,
        ..Default::default()
    };
    let mut found = search(visit, request).await?;
    Problem::check(found.remaining.pop().and_then(|range| range.error))?;
    found.records.pop().ok_or_else(|| {
        Problem::not_found(format!(
            "there is no record at offset {offset}: it is not written yet, was deleted or compacted away, or is a transaction marker"
        ))
    })
}

/// The readable offsets of each partition, in the same order.
pub(crate) async fn bounds(
    gateway: &Gateway,
    topic: &str,
    partitions: impl Iterator<Item = i32>,
    isolation: IsolationLevel,
) -> Result<Vec<Result<Range<i64>, Problem>>, Problem> {
    let partitions: Vec<_> = partitions.map(|partition| (topic, partition)).collect();
    let (starts, ends) = tokio::try_join!(
        list_offsets(gateway, partitions.clone(), proto::OffsetSpec::Earliest, 0, isolation),
        list_offsets(gateway, partitions, proto::OffsetSpec::Latest, 0, isolation),
    )?;
    let range = |(start, end): (proto::ListedOffset, proto::ListedOffset)| {
        Problem::check(start.error.or(end.error))?;
        let end = end.offset.unwrap_or_default();
        Ok(start.offset.unwrap_or_default().min(end)..end)
    };
    Ok(starts.into_iter().zip(ends).map(range).collect())
}

/// A result for each partition, in the same order.
pub(crate) async fn list_offsets(
    gateway: &Gateway,
    partitions: Vec<(&str, i32)>,
    spec: proto::OffsetSpec,
    timestamp_ms: i64,
    isolation: IsolationLevel,
) -> Result<Vec<proto::ListedOffset>, Problem> {
    let mut listed = Vec::with_capacity(partitions.len());
    for chunk in partitions.chunks(QUERIES_PER_CALL) {
        let is_led: Vec<_> =
            chunk.iter().map(|(topic, index)| !gateway.is_leaderless(topic, *index)).collect();
        let query = |(&(topic, partition), is_led): (&(&str, i32), &bool)| {
            is_led.then(|| proto::OffsetQuery {
                topic: topic.to_owned(),
                partition,
                spec: spec.into(),
                timestamp_ms,
                ..Default::default()
            })
        };
        let queries: Vec<_> = chunk.iter().zip(&is_led).filter_map(query).collect();
        let mut answers = Vec::new().into_iter();
        if !queries.is_empty() {
            let request = proto::ListOffsetsRequest { queries, isolation_level: isolation.into() };
            answers =
                gateway.consumer().list_offsets(request).await?.into_inner().offsets.into_iter();
        }
        for (&(topic, partition), is_led) in chunk.iter().zip(is_led) {
            listed.push(
                is_led
                    .then(|| answers.next())
                    .flatten()
                    .unwrap_or_else(|| leaderless(topic, partition)),
            );
        }
    }
    Ok(listed)
}

fn leaderless(topic: &str, partition: i32) -> proto::ListedOffset {
    let error =
        Error::new(ErrorCode::LeaderNotAvailable, format!("partition {partition} has no leader"));
    proto::ListedOffset {
        topic: topic.to_owned(),
        partition,
        error: Some(error.to_detail()),
        ..Default::default()
    }
}
