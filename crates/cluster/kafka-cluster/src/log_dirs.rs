//! AlterReplicaLogDirs, and what all nodes share of DescribeLogDirs. A broker has one log directory, so a replica can only be moved to where it is.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use thalweg_kafka::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use thalweg_kafka::messages::describe_log_dirs::DescribableLogDirTopic;
use thalweg_kafka::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use thalweg_types::{ErrorCode, PartitionIndex};

use crate::Call;

pub(crate) async fn alter_replica_log_dirs(
    call: &Call<'_>,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let log_dirs = call.member.log_dirs(&call.context.caller.listener).await;
    let image = call.member.image();
    let mut results = Vec::new();
    for dir in request.dirs {
        let target = log_dirs.iter().find(|(_, path)| Path::new(path) == Path::new(&*dir.path));
        for topic in dir.topics {
            let known = image.topic(&topic.name);
            let result = |partition_index| {
                let partition =
                    known.and_then(|topic| topic.partitions.get(&PartitionIndex(partition_index)));
                let code = match (target, partition) {
                    (None, _) => ErrorCode::LogDirNotFound,
                    (_, None) => ErrorCode::UnknownTopicOrPartition,
                    (Some((broker, _)), Some(partition)) if partition.replicas.contains(broker) => {
                        ErrorCode::None
                    }
                    _ => ErrorCode::ReplicaNotAvailable,
                };
                AlterReplicaLogDirPartitionResult { partition_index, error_code: code.code() }
            };
            let partitions = topic.partitions.into_iter().map(result).collect();
            results.push(AlterReplicaLogDirTopicResult { topic_name: topic.name, partitions });
        }
    }
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}

/// The partitions that a DescribeLogDirs asks for, by topic.
pub fn wanted_partitions(topics: Vec<DescribableLogDirTopic>) -> HashMap<String, HashSet<i32>> {
    let mut wanted: HashMap<String, HashSet<i32>> = HashMap::with_capacity(topics.len());
    for topic in topics {
        wanted.entry(topic.topic.to_string()).or_default().extend(topic.partitions);
    }
    wanted
}
