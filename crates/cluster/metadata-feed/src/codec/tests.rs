//! Every fact survives the way through bytes; bytes that are no fact are refused.

use thalweg_metadata_core::{
    ConfigResource, Defaults, Degradation, Endpoint, LeaderRecovery, Lineage, NodeRole, Partition,
    Registration, Restoration, Seen, SupportedFeatures, Tenure,
};
use thalweg_types::{
    Backup, BackupName, BackupStage, BrokerEpoch, ClusterId, CoordinatorEpoch, DirId, Durability,
    IncarnationId, LeaderEpoch, LogIndex, NodeId, ObjectId, ObjectName, Offset, PartitionEpoch,
    PartitionIndex, ProducerId, RemoteLog, Timestamp, TopicId, TopicIdPartition, TopicName,
};

use super::*;

mod security;

fn uuid(byte: u8) -> Uuid {
    Uuid::from_bytes([byte; 16])
}

fn partition() -> Partition {
    Partition {
        replicas: vec![NodeId(1), NodeId(2), NodeId(3)],
        adding: vec![NodeId(3)],
        removing: vec![NodeId(2)],
        isr: vec![NodeId(1)],
        elr: vec![NodeId(2)],
        leader: Some(NodeId(1)),
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(9),
        min_isr: 2,
        durability: Durability::Replicated,
        recovery: LeaderRecovery::Recovering,
        unclean_epoch: Some(LeaderEpoch(3)),
        unproven: vec![NodeId(1), NodeId(3)],
        added_at: Some(thalweg_types::Timestamp(7)),
        factor_range: Some(thalweg_metadata_core::FactorRange { min: 1, max: 3 }),
    }
}

fn registration() -> Registration {
    Registration {
        node_id: NodeId(7),
        role: NodeRole::Gateway,
        dir_id: DirId(uuid(1)),
        incarnation: IncarnationId(uuid(2)),
        broker_epoch: None,
        endpoints: vec![Endpoint {
            listener: Endpoint::KAFKA.to_owned(),
            host: "broker-7".to_owned(),
            port: 9092,
        }],
        rack: Some("r1".to_owned()),
        features: SupportedFeatures::known(),
        fingerprint: None,
        fenced: true,
        shutting_down_at: None,
        degraded: Some(Degradation::DiskSlow),
    }
}

fn one_of_each() -> Vec<Record> {
    let topic_id = TopicId(uuid(3));
    let name = "retention.ms".to_owned();
    let registered_before = Registration {
        broker_epoch: Some(BrokerEpoch(0)),
        rack: None,
        fingerprint: Some(thalweg_metadata_core::Fingerprint([5; 32])),
        shutting_down_at: Some(LogIndex(8)),
        ..registration()
    };
    let (id, cluster) =
        (TopicIdPartition { topic_id, partition: PartitionIndex(2) }, ClusterId(uuid(8)));
    let remote_log = RemoteLog {
        revision: 1,
        start: Offset(2),
        end: Offset(3),
        end_epoch: LeaderEpoch(4),
        cleaned_end: Offset(1),
        clean_to: Offset(10),
        erased_to: Offset(11),
        rewrite_count: 9,
        bytes: 5,
        manifest: Some(ObjectId {
            cluster,
            name: ObjectName { epoch: LeaderEpoch(6), number: 7, random: 8 },
        }),
        settled: ObjectName::MAX,
    };
    let backup_name = BackupName { number: 1, random: 2 };
    let backup =
        |stage| Record::BackupChanged(Backup { name: backup_name, began_at: Timestamp(3), stage });
    let leaderless = Partition { leader: None, unclean_epoch: None, ..partition() };
    [
        Record::ClusterCreated { cluster_id: ClusterId(uuid(9)), defaults: Defaults::Unreplicated },
        Record::ClusterCreated { cluster_id: ClusterId(uuid(9)), defaults: Defaults::Replicated },
        Record::ClusterCreated { cluster_id: ClusterId(uuid(9)), defaults: Defaults::Balanced },
        Record::NodeIdAllocated { dir_id: DirId(uuid(1)), node_id: NodeId(7) },
        Record::NodeRegistered(registration()),
        Record::NodeRegistered(registered_before),
        Record::NodeUnfenced { node_id: NodeId(7) },
        Record::NodeFenced { node_id: NodeId(7) },
        Record::NodeShuttingDown { node_id: NodeId(7) },
        Record::BrokerDegraded { node_id: NodeId(7), cause: Some(Degradation::CutOff) },
        Record::BrokerDegraded { node_id: NodeId(7), cause: None },
        Record::NodeUnregistered { node_id: NodeId(7) },
        Record::TopicCreated { topic_id, name: TopicName::new("orders").unwrap() },
        Record::PartitionRegistered { topic_id, partition: PartitionIndex(0), state: partition() },
        Record::PartitionChanged { topic_id, partition: PartitionIndex(5), state: leaderless },
        Record::CoordinatorAssigned {
            topic_id,
            partition: PartitionIndex(3),
            node: Some(NodeId(8)),
            epoch: CoordinatorEpoch(2),
        },
        Record::CoordinatorAssigned {
            topic_id,
            partition: PartitionIndex(3),
            node: None,
            epoch: CoordinatorEpoch(3),
        },
        Record::TopicDeleted { topic_id },
        Record::ConfigSet {
            resource: ConfigResource::Topic(topic_id),
            name: name.clone(),
            value: "5".to_owned(),
        },
        Record::ConfigSet {
            resource: ConfigResource::Cluster,
            name: name.clone(),
            value: String::new(),
        },
        Record::ConfigRemoved { resource: ConfigResource::Broker(NodeId(0)), name },
        Record::RemoteLogChanged { id, remote_log: RemoteLog::NONE },
        Record::RemoteLogChanged { id, remote_log },
        Record::RemoteLogRemoved { id },
        Record::LogStartMoved { id, log_start: thalweg_types::Offset(50) },
        backup(BackupStage::Begun),
        backup(BackupStage::Uploading),
        backup(BackupStage::Stored { at: Timestamp(0), is_complete: true }),
        Record::BackupRemoved { number: 0 },
        Record::RestorationChanged(Restoration {
            source: cluster,
            backup: backup_name,
            is_finished: true,
            is_adopted: false,
        }),
        Record::VoterRetired { voter_id: 3 },
        Record::OwnerChanged(thalweg_metadata_core::Ownership {
            source: "east".into(),
            owned: thalweg_metadata_core::Owned::Group {
                id: "billing".into(),
                topic: "orders".parse().unwrap(),
            },
            owner: Some(thalweg_metadata_core::Owner::Here),
        }),
        Record::MirrorChanged {
            topic_id,
            mirror: thalweg_metadata_core::Mirror {
                source: thalweg_metadata_core::MirrorSource {
                    cluster_id: "kafka".into(),
                    topic_id,
                },
                state: thalweg_metadata_core::MirrorState::Demoted,
                source_ends: [(thalweg_types::PartitionIndex(2), thalweg_types::Offset(7))].into(),
                followed_configs: Some([("retention.ms".into(), "-1".into())].into()),
                keeps_history: true,
                epoch: 3,
                writes_back: true,
                is_forced: false,
                since: thalweg_types::Timestamp(7),
                current_at: thalweg_types::Timestamp(6),
                recovery_point: Some(thalweg_types::Timestamp(5)),
                halts: [(
                    thalweg_metadata_core::HaltCause::Stale,
                    thalweg_metadata_core::Halt {
                        partitions: [thalweg_types::PartitionIndex(2)].into(),
                        reason: "why".into(),
                    },
                )]
                .into(),
            },
        },
        Record::TopicTrashed {
            topic_id,
            name: "old".parse().unwrap(),
            at: thalweg_types::Timestamp(7),
        },
        Record::TopicRestored {
            topic_id,
            name: "new".parse().unwrap(),
            epochs: vec![LeaderEpoch(3), LeaderEpoch(1)],
        },
        Record::LineageSet(Lineage {
            tenures: vec![
                Tenure { id: Uuid::from_bytes([1; 16]), first: Some(LogIndex(4)) },
                Tenure { id: Uuid::from_bytes([2; 16]), first: None },
            ],
            recoveries: 1,
            compared: vec![(NodeId(3), Seen { index: LogIndex(9), ..Seen::default() })],
        }),
        Record::FeatureSet { name: "group.version".to_owned(), level: 1 },
        Record::FeatureSet { name: "group.version".to_owned(), level: 0 },
        Record::ProducerIdsAllocated { next_producer_id: ProducerId(2000) },
    ]
    .into_iter()
    .chain(security::one_of_each())
    .collect()
}

#[test]
fn every_fact_survives_the_way_through_bytes() {
    for record in one_of_each() {
        assert_eq!(decode_record(encode_record(&record)), Ok(record));
    }
}

#[test]
fn a_fact_cut_short_or_unknown_is_refused() {
    assert_eq!(decode_record(Bytes::new()), Err(DecodeError::Missing { field: "fact" }));
    // Field 99, which no fact of this build has.
    let unknown = decode_record(Bytes::from_static(&[0x9a, 0x06, 0x00]));
    assert_eq!(unknown, Err(DecodeError::Missing { field: "fact" }));
    for record in one_of_each() {
        let whole = encode_record(&record);
        for length in 0..whole.len() {
            assert_ne!(decode_record(whole.slice(..length)), Ok(record.clone()), "{length}");
        }
    }
}

#[test]
fn an_identity_of_another_length_is_refused() {
    let message = proto::Record {
        fact: Some(proto::record::Fact::ClusterCreated(proto::ClusterCreated {
            cluster_id: Bytes::from_static(&[1; 15]),
            replicated: true,
            balanced: true,
        })),
    };
    let refused = DecodeError::Invalid { field: "cluster_id", value: "15 bytes".to_owned() };
    assert_eq!(record_from_proto(message), Err(refused));
}

#[test]
fn impossible_ranges_of_levels_are_refused() {
    for (level_min, level_max) in [(-1, 1), (2, 1), (0, 32_768)] {
        let feature = proto::SupportedFeature { name: "a".to_owned(), level_min, level_max };
        assert!(features_from_proto(&[feature]).is_err(), "{level_min} to {level_max}");
    }
}
