//! Finds the offset of a fetch that starts at the log's beginning, at its end, or at a timestamp.

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, stream};
use thalweg_access::Rights;
use thalweg_proto::consumer::v1 as proto;
use thalweg_routes::{FetchPartition, OffsetQuery};
use thalweg_rpc::Error;
use thalweg_types::{Caller, ErrorCode, IsolationLevel, Offset};

use super::offsets::{QUERIES_IN_FLIGHT_MAX, offset_query};
use super::reading;
use crate::shared::Shared;

pub(super) struct Start {
    pub(super) partition: FetchPartition,
    /// `None`: at the partition's offset.
    pub(super) query: Option<OffsetQuery>,
}

/// A partition at its offset, or with the reason why that was not found.
pub(super) type Resolved = (FetchPartition, Result<(), Error>);

pub(super) fn query(given: &proto::FetchPartition) -> Result<Option<OffsetQuery>, Error> {
    let problem = match (given.start, given.offset, given.timestamp_ms) {
        (0, _, 0) => return Ok(None),
        (0, ..) => "start must be OFFSET_SPEC_TIMESTAMP with timestamp_ms",
        (start, 0, time_ms) => return offset_query("start", start, time_ms).map(Some),
        _ => "set offset or start, but not both",
    };
    Err(Error::invalid_request(problem))
}

/// The partitions in their order.
pub(super) async fn resolve(
    shared: &Shared,
    caller: &Caller,
    starts: Vec<Start>,
    isolation: IsolationLevel,
) -> Result<Vec<Resolved>, Error> {
    if starts.iter().all(|start| start.query.is_none()) {
        return Ok(starts.into_iter().map(|start| (start.partition, Ok(()))).collect());
    }
    let mut resolved: Vec<_> = resolving(shared, caller, starts, isolation)?.collect().await;
    resolved.sort_by_key(|(place, _)| *place);
    Ok(resolved.into_iter().map(|(_, resolved)| resolved).collect())
}

/// The partitions as their offsets are found, each with its place in `starts`.
pub(super) fn resolving<'a>(
    shared: &'a Shared,
    caller: &'a Caller,
    starts: Vec<Start>,
    isolation: IsolationLevel,
) -> Result<BoxStream<'a, (usize, Resolved)>, Error> {
    let rights = shared.authorizer.admit(caller)?;
    let resolve = move |(place, Start { mut partition, query })| async move {
        let Some(query) = query else { return (place, (partition, Ok(()))) };
        let found = find(shared, rights, &partition, query, isolation).await;
        let result = found.map(|offset| partition.wanted.offset = offset);
        (place, (partition, result))
    };
    let resolving = stream::iter(starts.into_iter().enumerate()).map(resolve);
    Ok(resolving.buffer_unordered(QUERIES_IN_FLIGHT_MAX).boxed())
}

pub(super) async fn find(
    shared: &Shared,
    rights: Rights<'_>,
    FetchPartition { topic, partition, .. }: &FetchPartition,
    query: OffsetQuery,
    isolation: IsolationLevel,
) -> Result<Offset, Error> {
    reading::check(rights, topic)?;
    let list = |query| shared.broker.list_offset(topic.clone(), *partition, query, isolation);
    // The end is asked for first, so that a record which arrives in between is not passed over.
    let end = match query {
        OffsetQuery::MaxTimestamp | OffsetQuery::Timestamp(_) => list(OffsetQuery::Latest).await?,
        _ => None,
    };
    let found = list(query).await?.or(end).ok_or(ErrorCode::OffsetNotAvailable)?;
    Ok(found.offset)
}
