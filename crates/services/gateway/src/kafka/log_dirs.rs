//! DescribeLogDirs: the log directories of the brokers that this gateway stands for.
//!
//! A client asks every node in its metadata and merges the responses. It sees only gateways, so each gateway answers for a share of the
//! brokers, and together they cover every broker once. A directory's name includes its broker, as in `3:/var/lib/thalweg/logs`, because
//! brokers usually have the same path, and clients tell the directories of one response apart only by name.

use std::collections::{BTreeMap, HashMap, HashSet};

use futures_util::stream::{self, StreamExt as _};
use thalweg_kafka::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use thalweg_kafka::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use thalweg_kafka::{KafkaString, RequestContext};
use thalweg_kafka_cluster::Member as _;
use thalweg_kafka_cluster::wanted_partitions;
use thalweg_routes::{BrokerPort as _, BrokerStorage, ReplicaUsage};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, NodeId, TopicName};

use super::KafkaBackend;

/// Brokers asked at a time.
const ASKED_AT_ONCE: usize = 32;

/// The size reported for a file system whose size is unknown.
const UNKNOWN_BYTES: i64 = -1;

/// Partitions of interest by topic; `None`: all.
type Wanted = Option<HashMap<String, HashSet<i32>>>;

pub(super) async fn describe_log_dirs(
    backend: &KafkaBackend,
    context: &RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let described =
        of_brokers(backend, &context.caller.listener, &request.topics.map(wanted_partitions)).await;
    let results = described.into_iter().map(|(_, result)| result).collect();
    DescribeLogDirsResponse { results, ..Default::default() }
}

pub(super) async fn of_brokers(
    backend: &KafkaBackend,
    listener: &str,
    wanted: &Wanted,
) -> Vec<(NodeId, DescribeLogDirsResult)> {
    let image = backend.image();
    let view = backend.view(&image, listener);
    let brokers: Vec<_> =
        image.live_brokers().map(|node| node.id).filter(|id| view.answers_for(*id)).collect();
    let asked = brokers
        .into_iter()
        .map(|id| async move { (id, backend.parts.brokers.describe_storage(id, true).await) });
    let answers: Vec<_> = stream::iter(asked).buffered(ASKED_AT_ONCE).collect().await;
    let result = |id, answer| DescribeLogDirsResult {
        is_cordoned: image.is_cordoned(id),
        ..described(id, answer, wanted)
    };
    answers.into_iter().map(|(id, answer)| (id, result(id, answer))).collect()
}

fn described(
    id: NodeId,
    answer: Result<BrokerStorage, Error>,
    wanted: &Wanted,
) -> DescribeLogDirsResult {
    let failed = |error_code: ErrorCode, log_dir: String| DescribeLogDirsResult {
        error_code: error_code.code(),
        log_dir: KafkaString::from(log_dir),
        ..Default::default()
    };
    match answer {
        Ok(storage) if storage.failed => {
            failed(ErrorCode::KafkaStorageError, format!("{id}:{}", storage.log_dir))
        }
        Ok(storage) => DescribeLogDirsResult {
            error_code: ErrorCode::None.code(),
            log_dir: KafkaString::from(format!("{id}:{}", storage.log_dir)),
            total_bytes: bytes(storage.total_bytes),
            usable_bytes: bytes(storage.usable_bytes),
            topics: sizes(storage, wanted),
            ..Default::default()
        },
        // The path is unknown, but the client must still learn that this broker's directories are missing.
        Err(error) => failed(error.code, format!("{id}:")),
    }
}

fn sizes(storage: BrokerStorage, wanted: &Wanted) -> Vec<DescribeLogDirsTopic> {
    let mut topics: BTreeMap<TopicName, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for (name, ReplicaUsage { size_bytes, .. }) in storage.replicas {
        let is_wanted = wanted.as_ref().is_none_or(|wanted| {
            wanted.get(name.topic.as_str()).is_some_and(|some| some.contains(&name.partition.0))
        });
        if is_wanted {
            topics.entry(name.topic).or_default().push(DescribeLogDirsPartition {
                partition_index: name.partition.0,
                partition_size: bytes(Some(size_bytes)),
                ..Default::default()
            });
        }
    }
    let topic = |(name, partitions): (TopicName, _)| DescribeLogDirsTopic {
        name: KafkaString::from(&name),
        partitions,
    };
    topics.into_iter().map(topic).collect()
}

fn bytes(known: Option<u64>) -> i64 {
    known.map_or(UNKNOWN_BYTES, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use thalweg_kafka::messages::describe_log_dirs::DescribableLogDirTopic;
    use thalweg_types::{PartitionIndex, Timestamp, TopicPartition};

    use super::*;

    fn storage() -> BrokerStorage {
        let name = |topic: &str, index| TopicPartition {
            topic: TopicName::new(topic).unwrap(),
            partition: PartitionIndex(index),
        };
        let size = |size_bytes| ReplicaUsage { size_bytes, ..Default::default() };
        BrokerStorage {
            topics: Vec::new(),
            log_dir: "/data/logs".to_owned(),
            failed: false,
            problems: Vec::new(),
            halted: Vec::new(),
            troubled_replicas: Vec::new(),
            troubled_replicas_left_out: 0,
            total_bytes: Some(100),
            usable_bytes: None,
            replicas: vec![
                (name("a", 0), size(7)),
                (name("a", 2), size(8)),
                (name("b", 1), size(9)),
            ],
            reserve_bytes: None,
            file_system: None,
            stray_count: 0,
            stray_bytes: 0,
            version: String::new(),
            now: Timestamp(0),
            open_files_max: None,
        }
    }

    #[test]
    fn a_directory_is_named_with_its_broker_and_holds_what_was_asked_for() {
        let asked = DescribableLogDirTopic { topic: "a".into(), partitions: vec![2, 5] };
        let result = described(NodeId(3), Ok(storage()), &Some(wanted_partitions(vec![asked])));
        assert_eq!((&*result.log_dir, result.error_code), ("3:/data/logs", 0));
        assert_eq!((result.total_bytes, result.usable_bytes), (100, -1));
        assert_eq!(result.topics.len(), 1);
        assert_eq!(result.topics[0].partitions.len(), 1);
        assert_eq!(result.topics[0].partitions[0].partition_size, 8);
        let everything = described(NodeId(3), Ok(storage()), &None);
        assert_eq!(everything.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>(), 3);
    }

    #[test]
    fn a_broker_that_does_not_answer_or_whose_disk_failed_is_told_as_an_error() {
        let failed = BrokerStorage { failed: true, ..storage() };
        let result = described(NodeId(3), Ok(failed), &None);
        assert_eq!(result.error_code, ErrorCode::KafkaStorageError.code());
        assert_eq!((&*result.log_dir, result.topics.len()), ("3:/data/logs", 0));
        let error = Error::from(ErrorCode::BrokerNotAvailable);
        let result = described(NodeId(4), Err(error), &None);
        assert_eq!(result.error_code, ErrorCode::BrokerNotAvailable.code());
        assert_eq!(&*result.log_dir, "4:");
    }
}
