//! DescribeLogDirs: the log directory, the size of each partition in it, and the free space.
//!
//! Damaged partitions that are not served are listed too, because they still take up space.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use thalweg_kafka::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use thalweg_kafka_cluster::wanted_partitions;
use thalweg_metadata_core::aliased_topic;
use thalweg_types::{ErrorCode, TopicName, TopicPartition};

use crate::blocking::blocking;
use crate::broker::Broker;
use crate::disk_usage::{absolute, room, set_aside};
use crate::partition::Partition;

/// Reported if the file system does not give its size.
const UNKNOWN_BYTES: i64 = -1;

/// Partitions of interest by topic; `None`: all.
type Wanted = Option<HashMap<String, HashSet<i32>>>;

pub(super) async fn describe_log_dirs(
    broker: &Broker,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let log_dir = Arc::clone(&broker.log_dir);
    let hosted = Arc::clone(&broker.hosted);
    let wanted = request.topics.map(wanted_partitions);
    // Asking the file system for its size may block.
    let result = blocking(move || {
        let set_aside = if log_dir.failure().is_some() { Vec::new() } else { set_aside(&log_dir) };
        describe(log_dir.path(), log_dir.failure().is_some(), &hosted.all(), &set_aside, &wanted)
    })
    .await;
    let is_cordoned = broker.image().is_cordoned(broker.node_id());
    DescribeLogDirsResponse {
        results: vec![DescribeLogDirsResult { is_cordoned, ..result }],
        ..Default::default()
    }
}

fn describe(
    path: &Path,
    failed: bool,
    hosted: &[Arc<Partition>],
    set_aside: &[(TopicPartition, u64)],
    wanted: &Wanted,
) -> DescribeLogDirsResult {
    let log_dir = KafkaString::from(absolute(path));
    if failed {
        let error_code = ErrorCode::KafkaStorageError.code();
        return DescribeLogDirsResult { error_code, log_dir, ..Default::default() };
    }
    let (total_bytes, usable_bytes) = room(path).unwrap_or((UNKNOWN_BYTES, UNKNOWN_BYTES));
    DescribeLogDirsResult {
        error_code: ErrorCode::None.code(),
        log_dir,
        topics: sizes(hosted, set_aside, wanted),
        total_bytes,
        usable_bytes,
        ..Default::default()
    }
}

/// The requested partitions, sorted, with their sizes.
fn sizes(
    hosted: &[Arc<Partition>],
    set_aside: &[(TopicPartition, u64)],
    wanted: &Wanted,
) -> Vec<DescribeLogDirsTopic> {
    let mut topics: BTreeMap<TopicName, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    let served = hosted.iter().map(|partition| (partition.name(), partition.log().size_bytes()));
    let damaged = set_aside.iter().map(|(name, bytes)| (name.clone(), *bytes));
    for (TopicPartition { topic, partition: index }, bytes) in served.chain(damaged) {
        let is_wanted = wanted.as_ref().is_none_or(|wanted| {
            wanted.get(topic.as_str()).is_some_and(|indexes| indexes.contains(&index.0))
        });
        if is_wanted && aliased_topic(topic.as_str()).is_none() {
            topics.entry(topic).or_default().push(DescribeLogDirsPartition {
                partition_index: index.0,
                partition_size: i64::try_from(bytes).unwrap_or(i64::MAX),
                ..Default::default()
            });
        }
    }
    let topic = |(name, mut partitions): (TopicName, Vec<DescribeLogDirsPartition>)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic { name: KafkaString::from(&name), partitions }
    };
    topics.into_iter().map(topic).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_kafka::Writer;
    use thalweg_kafka::messages::describe_log_dirs::DescribableLogDirTopic;
    use thalweg_storage::LogDir;
    use thalweg_types::{Acks, PartitionIndex};

    use super::*;
    use crate::fixture::{Fixture, batch};

    fn described(fixture: &Fixture, failed: bool, wanted: &Wanted) -> DescribeLogDirsResult {
        describe(fixture.log_dir.path(), failed, &fixture.events.hosted.all(), &[], wanted)
    }

    #[test]
    fn a_partition_takes_what_was_appended_to_it_of_a_disk_with_room() {
        let fixture = Fixture::stepped();
        let partition = fixture.leading();
        let batch = batch(3);
        let size = i64::try_from(batch.len()).unwrap();
        let produced = crate::fixture::checked(&batch);
        partition.append(batch, &produced, Acks::Leader, None, None).unwrap();

        let result = described(&fixture, false, &None);

        assert_eq!(result.error_code, 0);
        assert_eq!(Path::new(&*result.log_dir), fixture.log_dir.path());
        let topic = &result.topics[0];
        assert_eq!((&*topic.name, topic.partitions[0].partition_index), ("orders", 0));
        assert_eq!(topic.partitions[0].partition_size, size);
        assert!(0 < result.usable_bytes && result.usable_bytes <= result.total_bytes);
    }

    #[test]
    fn only_the_partitions_asked_for_are_described() {
        let fixture = Fixture::stepped();
        fixture.leading();
        let asked = |topic: &str, partitions: &[i32]| {
            let topic = topic.into();
            let wanted = wanted_partitions(vec![DescribableLogDirTopic {
                topic,
                partitions: partitions.into(),
            }]);
            described(&fixture, false, &Some(wanted)).topics.len()
        };
        assert_eq!(asked("orders", &[3, 0]), 1);
        assert_eq!(asked("orders", &[1]), 0);
        assert_eq!(asked("orders", &[]), 0);
        assert_eq!(asked("others", &[0]), 0);
        assert_eq!(
            described(&fixture, false, &Some(wanted_partitions(Vec::new()))).topics.len(),
            0
        );
    }

    #[test]
    fn a_partition_that_is_not_served_for_damage_takes_room_all_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let name =
            TopicPartition { topic: TopicName::new("lost").unwrap(), partition: PartitionIndex(3) };
        let folder = dir.path().join(name.to_string());
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join("00000000000000000000.log"), [0; 700]).unwrap();
        std::fs::write(folder.join("00000000000000000009.log"), [0; 77]).unwrap();
        std::fs::write(folder.join("00000000000000000009.index"), [0; 16]).unwrap();
        let random = Arc::new(thalweg_env::OsRandom);
        let clock = Arc::new(thalweg_env::SystemClock::new());
        let observer = Arc::new(thalweg_storage::NoObserver);
        let options = || {
            let (path, fs) = (dir.path().to_owned(), Arc::new(thalweg_env::fs::RealFs));
            thalweg_storage::LogDirOptions {
                threads: false,
                journal_file_bytes: 1 << 20,
                ..thalweg_storage::LogDirOptions::new(
                    path,
                    fs,
                    clock.clone(),
                    random.clone(),
                    observer.clone(),
                )
            }
        };
        // The folder has no valid metadata. Open the dir without it first, because a dir with partitions must have an identity.
        std::fs::rename(&folder, dir.path().join("later")).unwrap();
        drop(LogDir::open(options()).unwrap());
        std::fs::rename(dir.path().join("later"), &folder).unwrap();
        let log_dir = LogDir::open(options()).unwrap();

        let found = set_aside(&log_dir);

        assert_eq!(found, [(name, 777)]);
        let result = describe(log_dir.path(), false, &[], &found, &None);
        let partition = &result.topics[0].partitions[0];
        assert_eq!((&*result.topics[0].name, partition.partition_index), ("lost", 3));
        assert_eq!(partition.partition_size, 777);
    }

    #[test]
    fn every_version_can_carry_the_answer() {
        let fixture = Fixture::stepped();
        fixture.leading();
        let results = vec![described(&fixture, false, &None)];
        let response = DescribeLogDirsResponse { results, ..Default::default() };
        let versions = DescribeLogDirsResponse::VERSIONS;
        for version in versions.min..=versions.max {
            response.clone().encode(version, &mut Writer::new()).unwrap();
        }
    }

    #[test]
    fn the_path_is_absolute_however_the_server_was_started() {
        let result = describe(Path::new("data/logs"), false, &[], &[], &None);
        assert!(Path::new(&*result.log_dir).is_absolute() && result.log_dir.ends_with("data/logs"));
    }

    #[test]
    fn a_directory_that_failed_says_so_and_nothing_else() {
        let fixture = Fixture::stepped();
        fixture.leading();
        let result = described(&fixture, true, &None);
        assert_eq!(result.error_code, ErrorCode::KafkaStorageError.code());
        assert_eq!((result.topics.len(), result.total_bytes, result.usable_bytes), (0, -1, -1));
    }

    #[test]
    fn a_file_system_that_is_not_there_has_no_size() {
        assert_eq!(room(Path::new("/no/such/place")), None);
    }
}
