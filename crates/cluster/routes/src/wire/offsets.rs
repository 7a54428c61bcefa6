//! An offset lookup and its answer as protobuf messages.

use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{IsolationLevel, LeaderEpoch, Offset, Timestamp};

use super::{decode_isolation, decode_target, encode_isolation};
use crate::calls::{ListedOffset, OffsetQuery};
use crate::target::Target;

pub(crate) fn encode_request(
    target: &Target,
    query: OffsetQuery,
    isolation: IsolationLevel,
    reader_epoch: LeaderEpoch,
) -> proto::FindOffsetRequest {
    let (place, timestamp) = offset_place(query);
    proto::FindOffsetRequest {
        topic: target.at.topic.to_string(),
        topic_id: target.wire_topic_id(),
        partition: target.at.partition.0,
        place: place.into(),
        timestamp_ms: timestamp.0,
        isolation_level: encode_isolation(isolation).into(),
        leader_epoch: Some(reader_epoch.0).filter(|epoch| *epoch != LeaderEpoch::NONE.0),
    }
}

/// The epoch is the leader epoch that the reader expects.
pub fn decode_request(
    request: &proto::FindOffsetRequest,
) -> Result<(Target, OffsetQuery, IsolationLevel, LeaderEpoch), Error> {
    Ok((
        decode_target(&request.topic, request.partition, &request.topic_id)?,
        offset_query(request)?,
        decode_isolation(request.isolation_level)?,
        request.leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch),
    ))
}

pub fn encode_response(found: Option<ListedOffset>) -> proto::FindOffsetResponse {
    match found {
        None => proto::FindOffsetResponse::default(),
        Some(found) => proto::FindOffsetResponse {
            offset: Some(found.offset.0),
            timestamp_ms: found.timestamp.0,
            leader_epoch: found.leader_epoch.0,
        },
    }
}

pub(crate) fn decode_response(found: &proto::FindOffsetResponse) -> Option<ListedOffset> {
    found.offset.map(|offset| ListedOffset {
        offset: Offset(offset),
        timestamp: Timestamp(found.timestamp_ms),
        leader_epoch: LeaderEpoch(found.leader_epoch),
    })
}

fn offset_query(request: &proto::FindOffsetRequest) -> Result<OffsetQuery, Error> {
    match proto::OffsetPlace::try_from(request.place) {
        Ok(proto::OffsetPlace::Earliest) => Ok(OffsetQuery::Earliest),
        Ok(proto::OffsetPlace::Latest) => Ok(OffsetQuery::Latest),
        Ok(proto::OffsetPlace::MaxTimestamp) => Ok(OffsetQuery::MaxTimestamp),
        Ok(proto::OffsetPlace::EarliestLocal) => Ok(OffsetQuery::EarliestLocal),
        Ok(proto::OffsetPlace::LatestArchived) => Ok(OffsetQuery::LatestTiered),
        Ok(proto::OffsetPlace::EarliestUnarchived) => Ok(OffsetQuery::EarliestPendingUpload),
        Ok(proto::OffsetPlace::Timestamp) if request.timestamp_ms >= 0 => {
            Ok(OffsetQuery::Timestamp(Timestamp(request.timestamp_ms)))
        }
        Ok(proto::OffsetPlace::Timestamp) => Err(Error::invalid_request(format!(
            "timestamp_ms must not be negative: {}",
            request.timestamp_ms
        ))),
        Ok(proto::OffsetPlace::Unspecified) | Err(_) => {
            Err(Error::invalid_request(format!("invalid value for place: {}", request.place)))
        }
    }
}

fn offset_place(query: OffsetQuery) -> (proto::OffsetPlace, Timestamp) {
    match query {
        OffsetQuery::Earliest => (proto::OffsetPlace::Earliest, Timestamp(0)),
        OffsetQuery::Latest => (proto::OffsetPlace::Latest, Timestamp(0)),
        OffsetQuery::MaxTimestamp => (proto::OffsetPlace::MaxTimestamp, Timestamp(0)),
        OffsetQuery::EarliestLocal => (proto::OffsetPlace::EarliestLocal, Timestamp(0)),
        OffsetQuery::LatestTiered => (proto::OffsetPlace::LatestArchived, Timestamp(0)),
        OffsetQuery::EarliestPendingUpload => {
            (proto::OffsetPlace::EarliestUnarchived, Timestamp(0))
        }
        OffsetQuery::Timestamp(timestamp) => (proto::OffsetPlace::Timestamp, timestamp),
    }
}
