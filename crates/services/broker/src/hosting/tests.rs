//! The reconciler on a real log directory.

use std::time::Duration;

use thalweg_log_core::LogConfig;
use thalweg_metadata_core::{ConfigResource, Position, Record};
use thalweg_types::{Acks, ErrorCode, TopicName};

use super::*;
use crate::admission::Admission;
use crate::append;
use crate::fixture::Fixture;
use crate::partition::Abandoned;

fn reconciler(fixture: &Fixture) -> Reconciler {
    let (log_dir, hosted) = (Arc::clone(&fixture.log_dir), Arc::clone(&fixture.events.hosted));
    Reconciler::new(Arc::clone(&fixture.hub), log_dir, hosted, StaticConfigs::default())
}

#[test]
fn a_partition_unknown_to_the_cluster_is_set_aside_and_its_name_is_free_again() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    let batch = crate::fixture::batch(3);
    let produced = crate::fixture::checked(&batch);
    partition.append(batch, &produced, thalweg_types::Acks::Leader, None, None).unwrap();
    let id = partition.id();

    reconciler(&fixture).set_strays_aside(&Image::default());

    assert!(fixture.log_dir.log(&id).is_none());
    let folder = fixture.log_dir.path().join(format!("orders-0.{}-stray", id.topic_id));
    let segment = folder.join("00000000000000000000.log");
    assert!(std::fs::metadata(segment).unwrap().len() > 0, "nothing was lost");
    let other = TopicId(thalweg_types::Uuid::from_bytes([8; 16]));
    let name = partition.name();
    fixture.log_dir.create(name, other, LogConfig::default()).unwrap();
}

#[tokio::test]
async fn a_changed_config_measures_the_next_batch() {
    let fixture = Fixture::stepped();
    let reconciler = reconciler(&fixture);
    let mut image = crate::fixture::image(&[("orders", 1)]);
    reconciler.follow(&image);
    reconciler.create_next(&image);
    let topic_id = image.topic("orders").unwrap().id;
    let id = TopicIdPartition { topic_id, partition: PartitionIndex(0) };
    let partition = fixture.events.hosted.get(id).unwrap();
    let (log_dir, events) = (Arc::clone(&fixture.log_dir), Arc::clone(&fixture.events));
    let admission = Admission::new(log_dir, events, Duration::from_secs(1));
    let produce = async || {
        let checked = match append::check(partition.rules(), crate::fixture::batch(3)) {
            Ok(checked) => checked,
            Err(error) => return Some(error.code()),
        };
        let appended = append::append(&admission, &partition, checked, Acks::None, None).await;
        appended.err().map(|error| error.code())
    };
    assert_eq!(produce().await, None);

    let (resource, name) = (ConfigResource::Topic(topic_id), "max.message.bytes".to_owned());
    let smaller = Record::ConfigSet {
        resource: resource.clone(),
        name: name.clone(),
        value: "10".to_owned(),
    };
    image.apply(Position::START, &smaller);
    reconciler.follow(&image);
    assert_eq!(produce().await, Some(ErrorCode::MessageTooLarge));

    image.apply(Position::START, &Record::ConfigRemoved { resource, name });
    reconciler.follow(&image);
    assert_eq!(produce().await, None, "back to the default");
}

fn limit_of(reconciler: &Reconciler, image: &Image, topic: &str) -> Option<usize> {
    let topic_id = image.topic(topic).unwrap().id;
    let id = TopicIdPartition { topic_id, partition: PartitionIndex(0) };
    Some(reconciler.hosted.get(id)?.rules().batch_bytes_max)
}

fn limit(resource: ConfigResource, name: &str) -> Record {
    Record::ConfigSet { resource, name: name.to_owned(), value: "10".to_owned() }
}

#[test]
fn facts_move_the_topics_they_name_and_those_about_all_brokers_every_topic() {
    let fixture = Fixture::stepped();
    let reconciler = reconciler(&fixture);
    let mut image = crate::fixture::image(&[("named", 1), ("other", 1)]);
    reconciler.follow(&image);
    reconciler.create_next(&image);
    let by_default = limit_of(&reconciler, &image, "other");
    let named = ConfigResource::Topic(image.topic("named").unwrap().id);
    let other = ConfigResource::Topic(image.topic("other").unwrap().id);

    let of_named = [limit(named, "max.message.bytes")];
    image.apply(Position::START, &of_named[0]);
    image.apply(Position::START, &limit(other, "max.message.bytes"));
    reconciler.follow_records(&image, &of_named);
    assert_eq!(limit_of(&reconciler, &image, "named"), Some(10));
    assert_eq!(limit_of(&reconciler, &image, "other"), by_default, "not looked at");

    let elsewhere = [limit(ConfigResource::Broker(NodeId(2)), "message.max.bytes")];
    reconciler.follow_records(&image, &elsewhere);
    assert_eq!(limit_of(&reconciler, &image, "other"), by_default, "another broker's");

    reconciler.follow_records(&image, &[limit(ConfigResource::Cluster, "message.max.bytes")]);
    assert_eq!(limit_of(&reconciler, &image, "other"), Some(10));
}

#[test]
fn the_change_of_one_partition_visits_no_other_of_its_topic() {
    let fixture = Fixture::stepped();
    let reconciler = reconciler(&fixture);
    let mut image = crate::fixture::image(&[("orders", 2)]);
    reconciler.follow(&image);
    reconciler.create_next(&image);
    let (topic_id, partition) = (image.topic("orders").unwrap().id, PartitionIndex(1));
    let state = image.partition("orders", partition).unwrap().clone();

    // Only a partition that is visited takes this limit.
    image.apply(Position::START, &limit(ConfigResource::Topic(topic_id), "max.message.bytes"));
    reconciler.follow_records(&image, &[Record::PartitionChanged { topic_id, partition, state }]);

    let changed = reconciler.hosted.get(TopicIdPartition { topic_id, partition }).unwrap();
    assert_eq!(changed.rules().batch_bytes_max, 10);
    assert_ne!(limit_of(&reconciler, &image, "orders"), Some(10));
}

#[test]
fn what_could_not_be_hosted_is_tried_again_with_any_next_change() {
    let fixture = Fixture::stepped();
    let reconciler = reconciler(&fixture);
    let image = crate::fixture::image(&[("orders", 1)]);
    let topic_id = image.topic("orders").unwrap().id;
    let in_the_way = fixture.log_dir.path().join("orders-0");
    std::fs::write(&in_the_way, "a file where a folder belongs").unwrap();

    let name = TopicName::new("orders").unwrap();
    reconciler.follow_records(&image, &[Record::TopicCreated { topic_id, name }]);
    reconciler.create_next(&image);
    assert_eq!(limit_of(&reconciler, &image, "orders"), None);

    std::fs::remove_file(&in_the_way).unwrap();
    let next_producer_id = thalweg_types::ProducerId(1_000);
    let unrelated = [Record::ProducerIdsAllocated { next_producer_id }];
    reconciler.follow_records(&image, &unrelated);
    reconciler.create_next(&image);
    assert!(limit_of(&reconciler, &image, "orders").is_some());
}

#[test]
fn awaited_partitions_and_small_topics_do_not_wait_for_a_large_one() {
    let fixture = Fixture::stepped();
    let reconciler = reconciler(&fixture);
    let image = crate::fixture::image(&[("large", 600), ("small", 1)]);
    let topic_id = image.topic("large").unwrap().id;
    let awaited = TopicIdPartition { topic_id, partition: PartitionIndex(599) };
    let backlog = &reconciler.hosted.backlog;
    reconciler.follow(&image);
    let place = backlog.join_line(awaited);

    reconciler.create_next(&image);
    assert_eq!(reconciler.hosted.count().partitions, CREATED_TOGETHER_MAX);
    assert!(reconciler.hosted.get(awaited).is_some());
    assert!(limit_of(&reconciler, &image, "small").is_some());

    drop(place);
    reconciler.delete_topic(topic_id);
    assert!(!backlog.has_uncreated() && !backlog.has_line(awaited));
    assert_eq!(fixture.log_dir.logs().len(), 1);
}

#[test]
fn a_topic_in_the_trash_keeps_its_log_beside_a_namesake_and_loses_only_its_open_transaction() {
    use thalweg_record::BatchBuilder;
    use thalweg_types::{
        CompressionType, LeaderEpoch, ProducerEpoch, ProducerId, Sequence, Timestamp,
        TransactionProtocol, Uuid,
    };

    let fixture = Fixture::stepped();
    let reconciler = reconciler(&fixture);
    let mut image = crate::fixture::image(&[("orders", 1)]);
    let (name, index) = (TopicName::new("orders").unwrap(), PartitionIndex(0));
    let (old, new) = (image.topic("orders").unwrap().id, TopicId(Uuid::from_bytes([8; 16])));
    // A marker needs enough replicas in sync.
    let mut state = image.partition("orders", index).unwrap().clone();
    (state.min_isr, state.elr) = (1, Vec::new());
    let alone = Record::PartitionChanged { topic_id: old, partition: index, state: state.clone() };
    image.apply(Position::START, &alone);
    reconciler.follow(&image);
    reconciler.create_next(&image);
    let hosted = |topic_id| reconciler.hosted.get(TopicIdPartition { topic_id, partition: index });
    let partition = hosted(old).unwrap();
    let open = |producer, epoch| {
        let builder = BatchBuilder::new(CompressionType::None).transactional();
        let mut builder = builder.producer(ProducerId(producer), ProducerEpoch(0), Sequence(0));
        builder.push(Timestamp(1_000), None, Some(b"value"), &[]).unwrap();
        let (batch, protocol) = (builder.finish().unwrap(), TransactionProtocol::V2);
        let produced = crate::fixture::checked(&batch);
        partition.log().append_in_transaction(batch, &produced, epoch, protocol, true).unwrap();
    };
    open(1, state.leader_epoch);
    let mut commit = |decide: &dyn Fn(&Image) -> Vec<Record>| {
        let records = decide(&image);
        records.iter().for_each(|record| image.apply(image.position(), record));
        reconciler.follow_records(&image, &records);
        reconciler.create_next(&image);
        reconciler.set_strays_aside(&image);
    };

    commit(&|_| {
        vec![
            Record::TopicTrashed { topic_id: old, name: name.clone(), at: Timestamp(0) },
            Record::TopicCreated { topic_id: new, name: name.clone() },
            Record::PartitionRegistered { topic_id: new, partition: index, state: state.clone() },
        ]
    });
    assert_eq!(partition.name().to_string(), format!("__deleted-{old}-0"));
    assert!(hosted(new).is_some());
    assert!(fixture.log_dir.path().join(format!("orders-0.{new}-apart")).is_dir());

    commit(&|image| image.decide_restore_topic(old, "old").unwrap().records);
    assert_eq!(partition.name().to_string(), "old-0");
    let restored = LeaderEpoch(state.leader_epoch.0 + 1);
    open(2, restored);
    assert_eq!(partition.abort_transactions(Abandoned::Before(restored)).unwrap(), 1);
    let still_open = partition
        .log()
        .inspect(|core| core.producers().open_transactions().map(|(id, _)| id).collect::<Vec<_>>());
    assert_eq!(still_open, [ProducerId(2)]);
}
