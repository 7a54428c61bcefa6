//! Converts between the internal protocol and the broker's own types. Shared types are converted in [`thalweg_routes::wire`].

use std::sync::Arc;

use thalweg_metadata_core::Endpoint;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::Target;
use thalweg_rpc::Error;
use thalweg_types::{CoordinatorEpoch, LeaderEpoch, Offset, TopicPartition};

use crate::broker::{Broker, TopicRef};
use crate::error::{FetchError, ProduceError, Unknown};
use crate::partition::{Condition, CoordinatorCondition, LogStanding, Partition};

/// The hosted partition that a caller names.
pub(super) fn find(broker: &Broker, target: &Target) -> Result<Arc<Partition>, Unknown> {
    let topic = match target.topic_id {
        Some(id) => TopicRef::Id(id),
        None => TopicRef::Name(target.at.topic.as_str()),
    };
    broker.partition(&topic, target.at.partition)
}

/// Decodes the condition of an append, if it has one. An invalid condition is rejected before anything is applied.
pub(super) fn condition(
    condition: Option<proto::append_request::Condition>,
    partition_count: Option<u32>,
    has_batch: bool,
) -> Result<Option<Condition>, Error> {
    use proto::append_request::Condition as Asked;
    let refuse = |message: String| Err(Error::invalid_request(message).not_applied());
    let asked = match condition {
        None => return Ok(Condition::of_call(None, partition_count)),
        Some(Asked::ExpectedOffset(offset)) if offset < 0 => {
            return refuse(format!("expected_offset must not be negative: {offset}"));
        }
        Some(Asked::ExpectedOffset(offset)) => {
            return Ok(Condition::of_call(Some(Offset(offset)), partition_count));
        }
        Some(Asked::Coordinator(asked)) => asked,
    };
    let (epoch, end) = (asked.leader_epoch, asked.expected_end);
    if epoch < 0 || end < 0 || asked.coordinator_epoch < 1 {
        let given = asked.coordinator_epoch;
        return refuse(format!(
            "invalid coordinator condition: leader_epoch ({epoch}) and expected_end ({end}) must \
             not be negative, and coordinator_epoch ({given}) must be at least 1"
        ));
    }
    let chain = (asked.chain != 0).then_some(asked.chain);
    if has_batch && chain.is_none() {
        return refuse("a coordinator append with a batch must set chain".to_owned());
    }
    if asked.opens_chain && !has_batch {
        return refuse("opens_chain requires a batch".to_owned());
    }
    Ok(Some(Condition::Coordinator(CoordinatorCondition {
        leader_epoch: LeaderEpoch(epoch),
        expected_end: Offset(end),
        coordinator_epoch: CoordinatorEpoch(asked.coordinator_epoch),
        chain,
        opens_chain: asked.opens_chain,
    })))
}

pub(super) fn log_standing(standing: LogStanding) -> proto::DescribeLogResponse {
    proto::DescribeLogResponse {
        leader_epoch: standing.epoch.0,
        epoch_start_offset: standing.epoch_start_offset.0,
        log_start_offset: standing.offsets.log_start().0,
        high_watermark: standing.offsets.high_watermark().0,
        log_end_offset: standing.offsets.log_end().0,
    }
}

/// Leader hints give the internal address.
pub(super) fn not_produced(broker: &Broker, error: &ProduceError, at: &TopicPartition) -> Error {
    broker.not_produced(error, at, Endpoint::INTERNAL)
}

/// Leader hints give the internal address.
pub(super) fn unreadable(broker: &Broker, error: &FetchError, at: &TopicPartition) -> Error {
    broker.unreadable(error, at, Endpoint::INTERNAL)
}
