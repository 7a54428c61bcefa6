//! Offsets by place or time.

use futures_util::{StreamExt as _, stream};
use thalweg_access::Rights;
use thalweg_proto::consumer::v1 as proto;
use thalweg_routes::{ListedOffset, OffsetQuery};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::access::Operation::Describe;
use thalweg_types::{IsolationLevel, LeaderEpoch, Timestamp, TopicPartition};

use super::fetch::PARTITIONS_MAX;
use crate::convert;
use crate::shared::Shared;

/// Partitions asked for at the same time.
const QUERIES_IN_FLIGHT_MAX: usize = 64;

pub(super) async fn list(
    shared: &Shared,
    request: proto::ListOffsetsRequest,
    context: &CallContext,
) -> Result<proto::ListOffsetsResponse, Error> {
    convert::some_but_at_most("queries", request.queries.len(), PARTITIONS_MAX)?;
    let isolation = convert::isolation_level(request.isolation_level)?;
    let rights = shared.rights(context)?;
    let answers: Vec<_> =
        request.queries.into_iter().map(|query| answer(shared, rights, query, isolation)).collect();
    let offsets = stream::iter(answers).buffered(QUERIES_IN_FLIGHT_MAX).collect().await;
    Ok(proto::ListOffsetsResponse { offsets })
}

async fn answer(
    shared: &Shared,
    rights: Rights<'_>,
    query: proto::OffsetQuery,
    isolation: IsolationLevel,
) -> proto::ListedOffset {
    let allowed = rights.check(Describe.on_topic(&query.topic)).map_err(Error::from);
    let found = match allowed {
        Ok(()) => find(shared, &query, isolation).await,
        Err(error) => Err(error),
    };
    let answer = proto::ListedOffset {
        topic: query.topic,
        partition: query.partition,
        ..Default::default()
    };
    match found {
        Ok(None) => answer,
        Ok(Some(found)) => with_offset(answer, found),
        Err(error) => proto::ListedOffset { error: Some(error.to_detail()), ..answer },
    }
}

fn with_offset(answer: proto::ListedOffset, found: ListedOffset) -> proto::ListedOffset {
    let ListedOffset { offset, timestamp, leader_epoch } = found;
    proto::ListedOffset {
        offset: Some(offset.0),
        timestamp_ms: (timestamp != Timestamp::NONE).then_some(timestamp.0),
        leader_epoch: (leader_epoch != LeaderEpoch::NONE).then_some(leader_epoch.0),
        ..answer
    }
}

async fn find(
    shared: &Shared,
    query: &proto::OffsetQuery,
    isolation: IsolationLevel,
) -> Result<Option<ListedOffset>, Error> {
    let (topic, partition) =
        (convert::topic_name(&query.topic)?, convert::partition(query.partition)?);
    if query.spec() != proto::OffsetSpec::EpochEnd {
        let at = offset_query("spec", query.spec, query.timestamp_ms)?;
        return shared.broker.list_offset(topic, partition, at, isolation).await;
    }
    if query.leader_epoch < 0 {
        return Err(Error::invalid_request("leader_epoch must not be negative"));
    }
    let (at, epoch) = (TopicPartition { topic, partition }, LeaderEpoch(query.leader_epoch));
    let end = shared.broker.epoch_end(at, epoch).await?;
    Ok(end.map(|end| ListedOffset {
        offset: end.end_offset,
        timestamp: Timestamp::NONE,
        leader_epoch: end.epoch,
    }))
}

/// The spec in `field`, which must name a record or an end of the log.
pub(super) fn offset_query(field: &str, spec: i32, time_ms: i64) -> Result<OffsetQuery, Error> {
    let problem = match proto::OffsetSpec::try_from(spec) {
        Ok(proto::OffsetSpec::Earliest) => return Ok(OffsetQuery::Earliest),
        Ok(proto::OffsetSpec::Latest) => return Ok(OffsetQuery::Latest),
        Ok(proto::OffsetSpec::MaxTimestamp) => return Ok(OffsetQuery::MaxTimestamp),
        Ok(proto::OffsetSpec::Timestamp) if time_ms >= 0 => {
            return Ok(OffsetQuery::Timestamp(Timestamp(time_ms)));
        }
        Ok(proto::OffsetSpec::Timestamp) => format!("timestamp_ms must not be negative: {time_ms}"),
        Ok(proto::OffsetSpec::Unspecified) => format!("{field} is required"),
        Ok(proto::OffsetSpec::EpochEnd) | Err(_) => format!("invalid value {spec} for {field}"),
    };
    Err(Error::invalid_request(problem))
}
