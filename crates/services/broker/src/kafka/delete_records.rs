//! DeleteRecords over the Kafka protocol.

use std::time::Duration;

use thalweg_kafka::messages::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use thalweg_kafka::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use thalweg_types::{ErrorCode, Offset, PartitionIndex};

use crate::broker::Broker;
use crate::deletion;
use crate::error::DeleteRecordsError;

/// Reported for a partition whose deletion failed or has an unknown outcome.
const NO_LOW_WATERMARK: i64 = -1;

pub(super) async fn delete_records(
    broker: &Broker,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let mut wanted = Vec::new();
    for topic in &request.topics {
        wanted.extend(topic.partitions.iter().map(|partition| {
            let found =
                deletion::find(broker, &topic.name, PartitionIndex(partition.partition_index));
            (Offset(partition.offset), found)
        }));
    }
    let wait = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let mut deleted = deletion::delete_records(&broker.log_dir, wanted, wait).await.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        let partitions = indexes.zip(&mut deleted).map(result).collect();
        topics.push(DeleteRecordsTopicResult { name: topic.name, partitions });
    }
    DeleteRecordsResponse { topics, ..Default::default() }
}

fn result(
    (partition_index, deleted): (i32, Result<Offset, DeleteRecordsError>),
) -> DeleteRecordsPartitionResult {
    let (low_watermark, code) = match deleted {
        Ok(log_start) => (log_start.0, ErrorCode::None),
        Err(error) => (NO_LOW_WATERMARK, error.code()),
    };
    DeleteRecordsPartitionResult { partition_index, low_watermark, error_code: code.code() }
}
