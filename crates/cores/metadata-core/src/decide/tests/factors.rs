//! BAL10: which partitions have a replication factor that follows the number of brokers.

use thalweg_types::{BackupName, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, Timestamp};

use super::*;
use crate::{HAS_BUCKET, SCHEMAS_TOPIC, THALWEG_VERSION};

impl Cluster {
    fn range(&self, topic: &str, partition: i32) -> Option<(u16, u16)> {
        let range = self.image.partition(topic, PartitionIndex(partition)).unwrap().factor_range;
        range.map(|it| (it.min, it.max))
    }

    fn range_of_new(&mut self, name: &str, replication_factor: i16) -> Option<(u16, u16)> {
        let topic = CreateTopic { replication_factor, ..self.topic(name) };
        self.create_one(topic).unwrap();
        self.range(name, 0)
    }
}

fn level(level: i16) -> [Record; 1] {
    [Record::FeatureSet { name: THALWEG_VERSION.to_owned(), level }]
}

#[test]
fn only_a_default_that_had_to_be_lowered_may_grow() {
    let mut cluster = Cluster::of_brokers(2);
    for name in ["t", OFFSETS_TOPIC, TRANSACTIONS_TOPIC, "__share_group_state", SCHEMAS_TOPIC] {
        assert_eq!(cluster.range_of_new(name, -1), Some((2, 3)), "{name}");
    }
    assert_eq!(cluster.range_of_new("asked", 2), None);
    cluster.create_on("assigned", &[1], &[]);
    assert_eq!(cluster.range("assigned", 0), None);
    assert_eq!(Cluster::of_brokers(3).range_of_new("t", -1), None);

    let settings = [("default.replication.factor", "1"), ("offsets.topic.replication.factor", "5")];
    let mut cluster = Cluster::of_brokers(1).with_settings(&settings);
    assert_eq!(cluster.range_of_new("t", -1), None);
    assert_eq!(cluster.range_of_new(OFFSETS_TOPIC, -1), Some((1, 5)));
    let mut cluster = Cluster::of_brokers(1).created_with(Defaults::Unreplicated);
    assert_eq!(cluster.range_of_new("t", -1), None);
}

#[test]
fn added_partitions_grow_too_and_a_reassignment_fixes_the_factor_of_its_partition() {
    let mut cluster = Cluster::of_brokers(1);
    cluster.range_of_new("t", -1);
    for (partition_count, assignments) in [(2, Vec::new()), (3, vec![nodes(&[1])])] {
        let topics = vec![GrowTopic { name: "t".to_owned(), partition_count, assignments }];
        let request = CreatePartitions { topics, now: Timestamp(1), validate_only: false };
        cluster
            .commit(&cluster.image.decide_create_partitions(&request, 7, &cluster.policy).records);
    }
    cluster.reassign("t", Some(&[1])).unwrap();
    assert_eq!([0, 1, 2].map(|it| cluster.range("t", it)), [None, Some((1, 3)), None]);
}

#[test]
fn the_internal_topics_of_an_earlier_release_may_grow_once_the_feature_version_is_raised() {
    let mut cluster =
        Cluster::of_brokers(1).with_settings(&[("transaction.state.log.replication.factor", "1")]);
    cluster.commit(&level(5));
    let names = [OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, "t"];
    assert_eq!(names.map(|name| cluster.range_of_new(name, -1)), [None; 4]);
    assert_eq!(cluster.image.factor_ranges_after(&[], &cluster.policy), []);

    let ranges = cluster.image.factor_ranges_after(&level(6), &cluster.policy);
    cluster.commit(&[&level(6)[..], &ranges].concat());
    assert_eq!(names.map(|name| cluster.range(name, 0)), [Some((1, 3)), Some((1, 3)), None, None]);
    cluster.reassign(OFFSETS_TOPIC, Some(&[1])).unwrap();
    assert_eq!(cluster.image.factor_ranges_after(&level(6), &cluster.policy), []);
}

#[test]
fn a_topic_that_is_restored_on_too_few_brokers_may_grow_to_what_it_had_or_was_meant_to_have() {
    let mut source = Cluster::of_brokers(2);
    for (name, factor) in [("default", -1), ("two", 2), ("one", 1)] {
        source.range_of_new(name, factor);
    }
    let mut cluster = Cluster::new();
    let features = SupportedFeatures::known().with_next_level(HAS_BUCKET);
    let only = cluster.register(&RegisterNode { features, ..broker(1) }).unwrap().node_id;
    cluster.unfence(only);
    let (backup, records) = (BackupName { number: 1, random: 7 }, source.image.to_records());
    let request = Restore { source: ClusterId(uuid(9)), backup, records };
    cluster.commit(&cluster.image.decide_restore(&request, 1, &cluster.policy).unwrap().records);
    let ranges = ["default", "two", "one"].map(|name| cluster.range(name, 0));
    assert_eq!(ranges, [Some((1, 3)), Some((1, 2)), None]);
}
