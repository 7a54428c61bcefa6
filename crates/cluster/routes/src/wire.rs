//! Calls and answers as protobuf messages between nodes, in both directions.
//!
//! Decoding trusts nothing: an invalid value is an error. The public functions are the serving side.

pub mod appends;
pub mod client;
pub mod fetch;
pub mod maintenance;
pub mod multiplexed;
pub mod offsets;
pub mod share;
pub mod transactions;

use thalweg_metadata_feed::codec::uuid_from_proto;
use thalweg_proto::common::v1 as common;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{
    Acks, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId,
    TopicName, TopicPartition,
};
use tonic::Code;

use crate::calls::{BrokerStorage, EpochEnd, Produced, ReplicaUsage};
use crate::target::Target;

pub fn decode_target(topic: &str, index: i32, topic_id: &[u8]) -> Result<Target, Error> {
    let at = decode_partition(topic, index)?;
    if topic_id.is_empty() {
        return Ok(Target { at, topic_id: None });
    }
    let id = uuid_from_proto("topic_id", topic_id)
        .map_err(|error| Error::invalid_request(error.to_string()).not_applied())?;
    Ok(Target { at, topic_id: Some(TopicId(id)) })
}

pub fn decode_partition(topic: &str, index: i32) -> Result<TopicPartition, Error> {
    let topic = TopicName::new(topic).map_err(|rule| {
        Error::new(ErrorCode::InvalidTopicException, rule.to_string()).not_applied()
    })?;
    if index < 0 {
        return Err(Error::invalid_request(format!("partition must not be negative: {index}")));
    }
    Ok(TopicPartition { topic, partition: PartitionIndex(index) })
}

pub fn decode_acks(value: i32) -> Result<Acks, Error> {
    match proto::AppendAcks::try_from(value) {
        Ok(proto::AppendAcks::All) => Ok(Acks::All),
        Ok(proto::AppendAcks::Leader) => Ok(Acks::Leader),
        Ok(proto::AppendAcks::None) => Ok(Acks::None),
        Ok(proto::AppendAcks::Unspecified) | Err(_) => {
            let message = format!("invalid value for acks: {value}");
            Err(Error::new(ErrorCode::InvalidRequiredAcks, message).not_applied())
        }
    }
}

pub(crate) fn encode_acks(acks: Acks) -> proto::AppendAcks {
    match acks {
        Acks::All => proto::AppendAcks::All,
        Acks::Leader => proto::AppendAcks::Leader,
        Acks::None => proto::AppendAcks::None,
    }
}

fn decode_isolation(value: i32) -> Result<IsolationLevel, Error> {
    match common::IsolationLevel::try_from(value) {
        Ok(common::IsolationLevel::Unspecified | common::IsolationLevel::ReadUncommitted) => {
            Ok(IsolationLevel::ReadUncommitted)
        }
        Ok(common::IsolationLevel::ReadCommitted) => Ok(IsolationLevel::ReadCommitted),
        Err(_) => {
            Err(Error::invalid_request(format!("invalid value for isolation_level: {value}")))
        }
    }
}

fn encode_isolation(isolation: IsolationLevel) -> common::IsolationLevel {
    match isolation {
        IsolationLevel::ReadUncommitted => common::IsolationLevel::ReadUncommitted,
        IsolationLevel::ReadCommitted => common::IsolationLevel::ReadCommitted,
    }
}

/// Expects exactly one partition.
pub(crate) fn decode_epoch_end(
    answer: proto::FindEpochEndsResponse,
) -> Result<Option<EpochEnd>, Error> {
    let [found] = <[_; 1]>::try_from(answer.partitions).map_err(|_| wrong_count())?;
    match found.refusal {
        Some(refusal) => Err(decode_refusal(refusal)),
        None if found.end_offset < 0 => Ok(None),
        None => Ok(Some(EpochEnd {
            epoch: LeaderEpoch(found.epoch),
            end_offset: Offset(found.end_offset),
        })),
    }
}

/// The log start after the one deletion that was asked for.
pub(crate) fn decode_deleted(answer: proto::DeleteRecordsResponse) -> Result<Offset, Error> {
    let [deleted] = <[_; 1]>::try_from(answer.partitions).map_err(|_| wrong_count())?;
    match deleted.refusal {
        Some(refusal) => Err(decode_refusal(refusal)),
        None => Ok(Offset(deleted.log_start_offset)),
    }
}

pub fn encode_storage(storage: BrokerStorage) -> proto::DescribeStorageResponse {
    let size = |(name, usage): (TopicPartition, ReplicaUsage)| proto::ReplicaSize {
        topic: name.topic.to_string(),
        partition: name.partition.0,
        size_bytes: usage.size_bytes,
        uploaded_bytes: usage.uploaded_bytes,
        bytes_in: usage.bytes_in,
        bytes_out: usage.bytes_out,
    };
    proto::DescribeStorageResponse {
        log_dir: storage.log_dir,
        failed: storage.failed,
        problems: storage.problems,
        halted: storage.halted,
        topics: storage.topics,
        troubled_replicas: storage.troubled_replicas,
        troubled_replicas_left_out: storage.troubled_replicas_left_out,
        total_bytes: storage.total_bytes,
        usable_bytes: storage.usable_bytes,
        reserve_bytes: storage.reserve_bytes,
        file_system: storage.file_system,
        stray_count: storage.stray_count,
        stray_bytes: storage.stray_bytes,
        replicas: storage.replicas.into_iter().map(size).collect(),
        version: storage.version,
        now_ms: storage.now.0,
        open_files_max: storage.open_files_max,
    }
}

pub(crate) fn decode_storage(
    answer: proto::DescribeStorageResponse,
) -> Result<BrokerStorage, Error> {
    let size = |size: proto::ReplicaSize| -> Result<_, Error> {
        let topic = TopicName::new(&size.topic).map_err(|rule| invalid_response(&rule))?;
        let partition = PartitionIndex(size.partition);
        let usage = ReplicaUsage {
            size_bytes: size.size_bytes,
            uploaded_bytes: size.uploaded_bytes,
            bytes_in: size.bytes_in,
            bytes_out: size.bytes_out,
        };
        Ok((TopicPartition { topic, partition }, usage))
    };
    Ok(BrokerStorage {
        log_dir: answer.log_dir,
        failed: answer.failed,
        problems: answer.problems,
        halted: answer.halted,
        topics: answer.topics,
        troubled_replicas: answer.troubled_replicas,
        troubled_replicas_left_out: answer.troubled_replicas_left_out,
        total_bytes: answer.total_bytes,
        usable_bytes: answer.usable_bytes,
        reserve_bytes: answer.reserve_bytes,
        file_system: answer.file_system,
        stray_count: answer.stray_count,
        stray_bytes: answer.stray_bytes,
        replicas: answer.replicas.into_iter().map(size).collect::<Result<_, _>>()?,
        version: answer.version,
        now: Timestamp(answer.now_ms),
        open_files_max: answer.open_files_max,
    })
}

/// The result of one append.
pub(crate) fn decode_produced(result: proto::AppendResult) -> Result<Produced, Error> {
    match result.refusal {
        Some(refusal) => Err(decode_refusal(refusal)),
        None => Ok(Produced {
            base_offset: Offset(result.base_offset),
            log_append_time: result.log_append_time_ms.map(Timestamp),
            log_start_offset: Offset(result.log_start_offset),
            duplicate: result.duplicate,
        }),
    }
}

pub fn encode_refusal(error: &Error) -> proto::Refusal {
    let grpc_code = error.status.map_or(0, |code| i32::from(code).unsigned_abs());
    proto::Refusal { detail: Some(error.to_detail()), grpc_code }
}

fn decode_refusal(refusal: proto::Refusal) -> Error {
    let status = i32::try_from(refusal.grpc_code).ok().filter(|code| *code != 0).map(Code::from);
    match refusal.detail {
        Some(detail) => Error { status, ..Error::from_detail(detail) },
        None => {
            let message = "a broker rejected the request without error details";
            Error::new(ErrorCode::UnknownServerError, message).outcome_unknown()
        }
    }
}

fn invalid_response(why: &impl std::fmt::Display) -> Error {
    let message = format!("invalid response from a broker: {why}");
    Error::new(ErrorCode::UnknownServerError, message).not_applied()
}

pub(crate) fn wrong_count() -> Error {
    let message = "a broker returned the wrong number of partitions";
    Error::new(ErrorCode::UnknownServerError, message).outcome_unknown()
}
