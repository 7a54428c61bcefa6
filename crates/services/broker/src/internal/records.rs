//! FindEpochEnds and DeleteRecords for gateways. Each partition gets a result or a refusal.

use std::time::Duration;

use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::wire;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

use super::convert;
use crate::broker::{Broker, TopicRef};
use crate::deletion::delete_records;
use crate::error::{DeleteRecordsError, FetchError};

/// Most partitions in one call.
const PARTITIONS_MAX: usize = 10_000;

/// Reported in place of an offset that is not known.
const NO_OFFSET: i64 = -1;

pub(super) fn epoch_ends(
    broker: &Broker,
    request: proto::FindEpochEndsRequest,
) -> Result<proto::FindEpochEndsResponse, Error> {
    check_count(request.partitions.len())?;
    let mut partitions = Vec::with_capacity(request.partitions.len());
    for wanted in request.partitions {
        let at = wire::decode_partition(&wanted.topic, wanted.partition)?;
        partitions.push(match epoch_end(broker, &at, &wanted) {
            Ok(found) => found,
            Err(error) => proto::EpochEnd {
                refusal: Some(wire::encode_refusal(&convert::unreadable(broker, &error, &at))),
                ..NOTHING_KNOWN
            },
        });
    }
    Ok(proto::FindEpochEndsResponse { partitions })
}

const NOTHING_KNOWN: proto::EpochEnd =
    proto::EpochEnd { epoch: LeaderEpoch::NONE.0, end_offset: NO_OFFSET, refusal: None };

fn epoch_end(
    broker: &Broker,
    at: &TopicPartition,
    wanted: &proto::EpochQuery,
) -> Result<proto::EpochEnd, FetchError> {
    let partition = broker.partition(&TopicRef::Name(at.topic.as_str()), at.partition)?;
    let reader_epoch = LeaderEpoch(wanted.leader_epoch);
    let end = partition.epoch_end(LeaderEpoch(wanted.epoch), reader_epoch)?;
    Ok(end.map_or(NOTHING_KNOWN, |end| proto::EpochEnd {
        epoch: end.epoch.0,
        end_offset: end.end_offset.0,
        refusal: None,
    }))
}

pub(super) async fn delete(
    broker: &Broker,
    request: proto::DeleteRecordsRequest,
) -> Result<proto::DeleteRecordsResponse, Error> {
    check_count(request.partitions.len())?;
    let mut wanted = Vec::with_capacity(request.partitions.len());
    for deletion in request.partitions {
        let at = wire::decode_partition(&deletion.topic, deletion.partition)?;
        let found = crate::deletion::find(broker, at.topic.as_str(), at.partition);
        wanted.push((Offset(deletion.before_offset), found));
    }
    let wait = Duration::from_millis(request.timeout_ms.into());
    let deleted = delete_records(&broker.log_dir, wanted, wait).await;
    Ok(proto::DeleteRecordsResponse {
        partitions: deleted.into_iter().map(encode_deleted).collect(),
    })
}

fn encode_deleted(deleted: Result<Offset, DeleteRecordsError>) -> proto::Deleted {
    match deleted {
        Ok(log_start) => proto::Deleted { log_start_offset: log_start.0, refusal: None },
        Err(error) => {
            let outcome = error.outcome();
            let error = Error { outcome, ..Error::new(error.code(), error.to_string()) };
            proto::Deleted {
                log_start_offset: NO_OFFSET,
                refusal: Some(wire::encode_refusal(&error)),
            }
        }
    }
}

fn check_count(count: usize) -> Result<(), Error> {
    if count <= PARTITIONS_MAX {
        return Ok(());
    }
    let message =
        format!("too many partitions in the request: {count}, the limit is {PARTITIONS_MAX}");
    Err(Error::new(ErrorCode::InvalidRequest, message).not_applied())
}
