//! The log directory and what the broker runs on, in the words of the wire.

use thalweg_proto::internal::broker::v1 as proto;
use thalweg_types::TopicPartition;

use crate::broker::Broker;
use crate::storage_report::StorageReport;

pub(super) async fn describe(
    broker: &Broker,
    request: proto::DescribeStorageRequest,
) -> proto::DescribeStorageResponse {
    let report = broker.storage_report(request.sizes).await;
    let StorageReport {
        log_dir, failed, total_bytes, usable_bytes, replicas, version, now, ..
    } = report;
    let size = |(name, size_bytes): (TopicPartition, u64)| proto::ReplicaSize {
        topic: name.topic.to_string(),
        partition: name.partition.0,
        size_bytes,
    };
    proto::DescribeStorageResponse {
        log_dir,
        failed,
        problems: report.problems,
        total_bytes,
        usable_bytes,
        replicas: replicas.into_iter().map(size).collect(),
        version: version.to_owned(),
        now_ms: now.0,
        open_files_max: report.open_files_max,
    }
}
