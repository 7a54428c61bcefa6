//! Reads records for pages, within bounds of time and memory. Only the beginning of each record is kept.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tokio::time::Instant;

use crate::gateway::Gateway;
use crate::html::payload::Payload;
use crate::problem::Problem;
use crate::visit::Visit;

/// Few enough to be answered within the time of one call.
const QUERIES_PER_CALL: usize = 1000;

/// Bytes of one fetch: little for a few records, more for a search. A larger record comes whole.
const LIST_FETCH_BYTES: u32 = 128 << 10;
pub(crate) const SEARCH_FETCH_BYTES: u32 = 1 << 20;

/// After this time a list is shown with the records that it has.
const LIST_TIME_MAX: Duration = Duration::from_secs(2);

/// What is kept of a key or value, in a list and on a record's own page.
pub(crate) const LISTED_BYTES_MAX: usize = 512;
pub(crate) const SHOWN_BYTES_MAX: usize = 64 << 10;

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

/// Records of one partition.
pub(crate) struct Listed {
    pub(crate) records: VecDeque<Excerpt>,
    /// False if the deadline ended the reading, so that records may be missing.
    pub(crate) is_complete: bool,
}

/// One partition of a topic, read as the visitor.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub(crate) visit: &'a Visit,
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
}

impl Excerpt {
    pub(crate) fn of(partition: i32, record: &proto::Record, bytes_max: usize) -> Self {
        let headers =
            record.headers.iter().take(if bytes_max > LISTED_BYTES_MAX { HEADERS_MAX } else { 0 });
        let headers = headers.map(|header| {
            let cut = |bytes| Payload::cut(bytes, HEADER_BYTES_MAX);
            (cut(&header.key.clone().into()), header.value.as_ref().map(cut))
        });
        Self {
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_ref().map(|key| Payload::cut(key, bytes_max)),
            value: record.value.as_ref().map(|value| Payload::cut(value, bytes_max)),
            headers: headers.collect(),
            header_count: record.headers.len(),
        }
    }

    /// Orders records of different partitions.
    pub(crate) fn place(&self) -> (i64, i64) {
        (self.timestamp_ms, self.offset)
    }
}

impl Reader<'_> {
    /// The first `count` records in `offsets`, or those that could be read by `deadline`.
    pub(crate) async fn list(
        self,
        offsets: Range<i64>,
        count: usize,
        bytes_max: usize,
        deadline: Instant,
    ) -> Result<Listed, Problem> {
        let mut records = VecDeque::new();
        let take = |record: &proto::Record| {
            records.push_back(Excerpt::of(self.partition, record, bytes_max));
            if records.len() < count { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let is_complete = self.scan(offsets, LIST_FETCH_BYTES, deadline, take).await?;
        Ok(Listed { records, is_complete })
    }

    /// The last `count` records in `offsets`, newest first, or those that could be read by `deadline`.
    ///
    /// Transaction markers and compaction leave offsets without a record, so it looks further and further back.
    pub(crate) async fn list_last(
        self,
        offsets: Range<i64>,
        count: usize,
        deadline: Instant,
    ) -> Result<Listed, Problem> {
        let mut listed = Listed { records: VecDeque::new(), is_complete: true };
        let (mut end, mut window) = (offsets.end, count as i64);
        while listed.is_complete && end > offsets.start && listed.records.len() < count {
            if end < offsets.end && Instant::now() >= deadline {
                return Ok(Listed { is_complete: false, ..listed });
            }
            let start = (end - window).max(offsets.start);
            let (mut newest, missing) = (VecDeque::new(), count - listed.records.len());
            let take = |record: &proto::Record| {
                newest.push_front(Excerpt::of(self.partition, record, LISTED_BYTES_MAX));
                newest.truncate(missing);
                ControlFlow::Continue(())
            };
            listed.is_complete = self.scan(start..end, LIST_FETCH_BYTES, deadline, take).await?;
            listed.records.extend(newest);
            (end, window) = (start, window.saturating_mul(4));
        }
        Ok(listed)
    }

    /// Shows the records in `offsets` to `look`. Fetches at least once. False if the deadline ended it.
    pub(crate) async fn scan(
        self,
        offsets: Range<i64>,
        fetch_bytes: u32,
        deadline: Instant,
        mut look: impl FnMut(&proto::Record) -> ControlFlow<()>,
    ) -> Result<bool, Problem> {
        let mut next = offsets.start;
        while next < offsets.end {
            if next > offsets.start && Instant::now() >= deadline {
                return Ok(false);
            }
            let _permit = self.visit.shared.reads.acquire().await;
            let fetched = self.fetch(next, fetch_bytes).await?;
            let mut wanted =
                fetched.records.iter().take_while(|record| record.offset < offsets.end);
            if wanted.try_for_each(&mut look).is_break() || fetched.next_offset <= next {
                break;
            }
            next = fetched.next_offset;
        }
        Ok(true)
    }

    async fn fetch(self, offset: i64, max_bytes: u32) -> Result<proto::FetchedPartition, Problem> {
        let (topic, partition) = (self.topic.to_owned(), self.partition);
        let wanted =
            proto::FetchPartition { topic, partition, offset, max_bytes, ..Default::default() };
        let request = proto::FetchRequest { partitions: vec![wanted], ..Default::default() };
        let fetched = self.visit.gateway.consumer().fetch(request).await?.into_inner();
        let mut fetched = Problem::first(fetched.partitions)?;
        Problem::check(fetched.error.take())?;
        Ok(fetched)
    }
}

pub(crate) fn list_deadline() -> Instant {
    Instant::now() + LIST_TIME_MAX
}

/// The readable offsets of each partition, in the same order.
pub(crate) async fn bounds(
    gateway: &Gateway,
    topic: &str,
    partitions: impl Iterator<Item = i32>,
) -> Result<Vec<Result<Range<i64>, Problem>>, Problem> {
    let partitions: Vec<_> = partitions.map(|partition| (topic, partition)).collect();
    let (starts, ends) = tokio::try_join!(
        list_offsets(gateway, partitions.clone(), proto::OffsetSpec::Earliest, 0),
        list_offsets(gateway, partitions, proto::OffsetSpec::Latest, 0),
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
            let request = proto::ListOffsetsRequest { queries, ..Default::default() };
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
