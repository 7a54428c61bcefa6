//! DeleteRecords: each partition's leader moves its log start up.

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::delete_records_request::Records;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Delete;
use thalweg_types::{ErrorCode, Offset, PartitionIndex, TopicPartition};

use super::storage::ASKED_AT_ONCE;
use crate::call::Call;
use crate::convert;

/// How long a leader waits for open transactions and for its followers.
const WAIT_MAX: Duration = Duration::from_secs(20);

pub(super) async fn delete(
    call: &Call,
    request: proto::DeleteRecordsRequest,
) -> Result<proto::DeleteRecordsResponse, Error> {
    call.require(Delete.on_topic(&request.topic))?;
    let (topic, before) = (&convert::topic_name(&request.topic)?, first_kept(&request)?);
    let count = call.shared.partition_count(topic)?.cast_signed();
    let partitions = match request.partition.map(convert::partition).transpose()? {
        None => 0..count,
        Some(PartitionIndex(index)) if index < count => index..index + 1,
        Some(index) => {
            let last = count - 1;
            let message = format!("topic {topic} has no partition {index}; its last one is {last}");
            return Err(Error::new(ErrorCode::UnknownTopicOrPartition, message).not_applied());
        }
    };
    let deleted = partitions.map(|partition| async move {
        // The leader's reason for a timeout must arrive before the caller's deadline.
        let wait = WAIT_MAX.min(call.context.deadline.remaining() / 2);
        let at = TopicPartition { topic: topic.clone(), partition: PartitionIndex(partition) };
        let result = call.shared.broker.routed().delete_records(at, before, wait).await;
        let log_start_offset = result.as_ref().ok().map(|offset| offset.0);
        proto::DeletedRecords { partition, log_start_offset, error: convert::detail(result) }
    });
    let partitions = stream::iter(deleted).buffered(ASKED_AT_ONCE).collect().await;
    Ok(proto::DeleteRecordsResponse { partitions })
}

/// The first offset to keep. [`Offset::NONE`] deletes all records, so a missing or negative offset must never convert to it.
fn first_kept(request: &proto::DeleteRecordsRequest) -> Result<Offset, Error> {
    let problem = match request.records {
        Some(Records::All(true)) => return Ok(Offset::NONE),
        Some(Records::BeforeOffset(..0)) => "before_offset must not be negative",
        Some(Records::BeforeOffset(_)) if request.partition.is_none() => {
            "partition must be set with before_offset"
        }
        Some(Records::BeforeOffset(offset)) => return Ok(Offset(offset)),
        Some(Records::All(false)) | None => "before_offset or all must be set",
    };
    Err(Error::invalid_request(problem).not_applied())
}
