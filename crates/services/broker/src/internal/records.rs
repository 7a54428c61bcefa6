//! FindEpochEnds and DeleteRecords for gateways. Each partition gets a result or a refusal.

use std::time::Duration;

use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::{Target, wire};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};

use super::convert;
use crate::broker::Broker;
use crate::deletion::delete_records;
use crate::error::{DeleteRecordsError, FetchError};
use crate::fetch::search_epoch_end;

/// Most partitions in one call.
const PARTITIONS_MAX: usize = 10_000;

/// Reported in place of an offset that is not known.
const NO_OFFSET: i64 = -1;

pub(super) async fn epoch_ends(
    broker: &Broker,
    request: proto::FindEpochEndsRequest,
) -> Result<proto::FindEpochEndsResponse, Error> {
    check_count(request.partitions.len())?;
    let mut partitions = Vec::with_capacity(request.partitions.len());
    for wanted in request.partitions {
        let target = wire::decode_target(&wanted.topic, wanted.partition, &wanted.topic_id)?;
        partitions.push(epoch_end(broker, &target, &wanted).await.unwrap_or_else(|error| {
            let error = convert::unreadable(broker, &error, &target.at);
            proto::EpochEnd { refusal: Some(wire::encode_refusal(&error)), ..NOTHING_KNOWN }
        }));
    }
    Ok(proto::FindEpochEndsResponse { partitions })
}

const NOTHING_KNOWN: proto::EpochEnd =
    proto::EpochEnd { epoch: LeaderEpoch::NONE.0, end_offset: NO_OFFSET, refusal: None };

async fn epoch_end(
    broker: &Broker,
    target: &Target,
    wanted: &proto::EpochQuery,
) -> Result<proto::EpochEnd, FetchError> {
    let partition = convert::find(broker, target)?;
    let (epoch, reader_epoch) = (LeaderEpoch(wanted.epoch), LeaderEpoch(wanted.leader_epoch));
    let end = if wanted.searches_remote_log {
        search_epoch_end(&partition, epoch, reader_epoch).await?
    } else {
        partition.epoch_end(epoch, reader_epoch)?
    };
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
