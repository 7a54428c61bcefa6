//! The vocabulary to the wire between nodes, and back. Nothing here trusts the other side: what makes no sense is an error.

use thalweg_proto::common::v1 as common;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::{Error, LeaderHint};
use thalweg_types::{
    Acks, ErrorCode, IsolationLevel, LeaderEpoch, Offset, Outcome, PartitionIndex, Timestamp,
    TopicId, TopicName, TopicPartition,
};
use tonic::Code;

use super::EpochEnd;
use crate::port::{BrokerStorage, ListedOffset, OffsetQuery, Produced};

pub(super) fn acks(acks: Acks) -> proto::AppendAcks {
    match acks {
        Acks::All => proto::AppendAcks::All,
        Acks::Leader => proto::AppendAcks::Leader,
        Acks::None => proto::AppendAcks::None,
    }
}

pub(super) fn isolation_level(isolation: IsolationLevel) -> common::IsolationLevel {
    match isolation {
        IsolationLevel::ReadUncommitted => common::IsolationLevel::ReadUncommitted,
        IsolationLevel::ReadCommitted => common::IsolationLevel::ReadCommitted,
    }
}

pub(super) fn offset_place(query: OffsetQuery) -> (proto::OffsetPlace, Timestamp) {
    match query {
        OffsetQuery::Earliest => (proto::OffsetPlace::Earliest, Timestamp(0)),
        OffsetQuery::Latest => (proto::OffsetPlace::Latest, Timestamp(0)),
        OffsetQuery::MaxTimestamp => (proto::OffsetPlace::MaxTimestamp, Timestamp(0)),
        OffsetQuery::Timestamp(timestamp) => (proto::OffsetPlace::Timestamp, timestamp),
    }
}

pub(super) fn listed_offset(found: &proto::FindOffsetResponse) -> Option<ListedOffset> {
    found.offset.map(|offset| ListedOffset {
        offset: Offset(offset),
        timestamp: Timestamp(found.timestamp_ms),
        leader_epoch: LeaderEpoch(found.leader_epoch),
    })
}

/// The one answer to one question.
pub(super) fn epoch_end(answer: proto::FindEpochEndsResponse) -> Result<Option<EpochEnd>, Error> {
    let [found] = <[_; 1]>::try_from(answer.partitions).map_err(|_| another_number())?;
    match found.refusal {
        Some(refusal) => Err(error(refusal)),
        None if found.end_offset < 0 => Ok(None),
        None => Ok(Some(EpochEnd {
            epoch: LeaderEpoch(found.epoch),
            end_offset: Offset(found.end_offset),
        })),
    }
}

/// The log start after the one deletion that was asked for.
pub(super) fn deleted(answer: proto::DeleteRecordsResponse) -> Result<Offset, Error> {
    let [deleted] = <[_; 1]>::try_from(answer.partitions).map_err(|_| another_number())?;
    match deleted.refusal {
        Some(refusal) => Err(error(refusal)),
        None => Ok(Offset(deleted.log_start_offset)),
    }
}

pub(super) fn storage(answer: proto::DescribeStorageResponse) -> Result<BrokerStorage, Error> {
    let size = |size: proto::ReplicaSize| -> Result<_, Error> {
        let topic = TopicName::new(&size.topic).map_err(|rule| nonsense(&rule))?;
        let partition = PartitionIndex(size.partition);
        Ok((TopicPartition { topic, partition }, size.size_bytes))
    };
    Ok(BrokerStorage {
        log_dir: answer.log_dir,
        failed: answer.failed,
        problems: answer.problems,
        total_bytes: answer.total_bytes,
        usable_bytes: answer.usable_bytes,
        replicas: answer.replicas.into_iter().map(size).collect::<Result<_, _>>()?,
        version: answer.version,
        now: Timestamp(answer.now_ms),
        open_files_max: answer.open_files_max,
    })
}

fn nonsense(why: &impl std::fmt::Display) -> Error {
    let message = format!("invalid response from a broker: {why}");
    Error::new(ErrorCode::UnknownServerError, message).not_applied()
}

fn another_number() -> Error {
    let message = "a broker returned the wrong number of partitions";
    Error::new(ErrorCode::UnknownServerError, message).outcome_unknown()
}

/// What became of one batch.
pub(super) fn produced(result: proto::AppendResult) -> Result<Produced, Error> {
    match result.refusal {
        Some(refusal) => Err(error(refusal)),
        None => Ok(Produced {
            base_offset: Offset(result.base_offset),
            log_append_time: result.log_append_time_ms.map(Timestamp),
            log_start_offset: Offset(result.log_start_offset),
        }),
    }
}

pub(super) fn error(refusal: proto::Refusal) -> Error {
    let status = i32::try_from(refusal.grpc_code).ok().filter(|code| *code != 0).map(Code::from);
    match refusal.detail {
        Some(detail) => Error { status, ..Error::from_detail(detail) },
        None => {
            let message = "a broker rejected the request without error details";
            Error::new(ErrorCode::UnknownServerError, message).outcome_unknown()
        }
    }
}

/// Whether a call was refused because of where it went: it may succeed elsewhere, or here a little later.
pub(super) fn is_about_place(error: &Error) -> bool {
    error.outcome == Outcome::NotApplied
        && matches!(
            error.code,
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::LeaderNotAvailable
                | ErrorCode::BrokerNotAvailable
                | ErrorCode::NetworkException
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
        )
}

/// Whether a call that only reads failed because of where it went: another broker, or this one a little later, may answer it. That a reader
/// knows another leader epoch is for the reader to hear.
pub(super) fn is_read_elsewhere(error: &Error) -> bool {
    matches!(
        error.code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::BrokerNotAvailable
            | ErrorCode::NetworkException
            | ErrorCode::RequestTimedOut
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
    )
}

/// As clients are told: addresses between nodes are none of theirs.
pub(super) fn for_clients(error: Error) -> Error {
    let Error { leader, .. } = error;
    let leader = leader.map(|hint| Box::new(LeaderHint { endpoint: None, ..*hint }));
    Error { leader, ..error }
}

/// Who was asked cannot be reached at present; surely nothing was applied.
pub(super) fn unavailable(message: impl Into<String>) -> Error {
    let error = Error::new(ErrorCode::BrokerNotAvailable, message).not_applied();
    Error { retriable: true, ..error }
}

/// Nobody leads the partition at present.
pub(super) fn leaderless(at: &TopicPartition) -> Error {
    Error::new(ErrorCode::LeaderNotAvailable, format!("{at} currently has no leader")).not_applied()
}

pub(super) fn unknown_topic_id(id: TopicId) -> Error {
    Error::new(ErrorCode::UnknownTopicId, format!("there is no topic {id}")).not_applied()
}

pub(super) fn unknown_partition(at: &TopicPartition) -> Error {
    Error::new(ErrorCode::UnknownTopicOrPartition, format!("there is no partition {at}"))
        .not_applied()
}
