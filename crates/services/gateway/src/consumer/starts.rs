//! Finds the offset of a fetch that starts at the log's beginning, at its end, or at a timestamp.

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

pub(super) fn query(given: &proto::FetchPartition) -> Result<Option<OffsetQuery>, Error> {
    let problem = match (given.start, given.offset, given.timestamp_ms) {
        (0, _, 0) => return Ok(None),
        (0, ..) => "start must be OFFSET_SPEC_TIMESTAMP with timestamp_ms",
        (start, 0, time_ms) => return offset_query("start", start, time_ms).map(Some),
        _ => "set offset or start, but not both",
    };
    Err(Error::invalid_request(problem))
}

/// The partitions in their order, each at its offset, or with the reason why that was not found.
pub(super) async fn resolve(
    shared: &Shared,
    caller: &Caller,
    starts: Vec<Start>,
    isolation: IsolationLevel,
) -> Result<Vec<(FetchPartition, Result<(), Error>)>, Error> {
    if starts.iter().all(|start| start.query.is_none()) {
        return Ok(starts.into_iter().map(|start| (start.partition, Ok(()))).collect());
    }
    let rights = shared.authorizer.admit(caller)?;
    let resolved = starts.into_iter().map(|Start { mut partition, query }| async move {
        let Some(query) = query else { return (partition, Ok(())) };
        let found = find(shared, rights, &partition, query, isolation).await;
        let result = found.map(|offset| partition.wanted.offset = offset);
        (partition, result)
    });
    let resolved: Vec<_> = resolved.collect();
    Ok(stream::iter(resolved).buffered(QUERIES_IN_FLIGHT_MAX).collect().await)
}

async fn find(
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
