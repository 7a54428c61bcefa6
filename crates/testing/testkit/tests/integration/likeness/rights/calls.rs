//! One request for each row of the table of permissions. With enough rights, each is harmless to those after it.

use thalweg_kafka::messages::*;
use thalweg_kafka::{KafkaString, Request};
use thalweg_record::BatchBuilder;
use thalweg_testkit::wire::commit_request;
use thalweg_types::access::Operation::*;
use thalweg_types::access::Right;
use thalweg_types::{CompressionType, ProducerEpoch, ProducerId, Sequence, Timestamp, Uuid};

pub(super) const BY_ID: &str = " by id";

pub(super) const TOPIC: &str = "topic";
pub(super) const GROUP: &str = "group";
pub(super) const ID: &str = "transaction";

pub(super) struct Call {
    pub(super) needs: Vec<Right<'static>>,
    pub(super) version: i16,
    pub(super) variant: &'static str,
    pub(super) request: Request,
}

fn call(needs: &[Right<'static>], version: i16, request: impl Into<Request>) -> Call {
    Call { needs: needs.to_vec(), version, variant: "", request: request.into() }
}

impl Call {
    fn named(self, variant: &'static str) -> Self {
        Self { variant, ..self }
    }
}

pub(super) fn all(topic_id: Uuid) -> Vec<Call> {
    let parts = [
        records(topic_id),
        topics(topic_id),
        offsets(topic_id),
        groups(),
        share_groups(topic_id),
        streams_groups(),
        transactions(),
    ];
    let topics = vec![delete_topics::DeleteTopicState { name: None, topic_id }];
    let end = with!(DeleteTopicsRequest { topics, timeout_ms: 30_000 });
    let end = vec![call(&[Delete.on_topic(TOPIC)], 6, end).named(BY_ID)];
    parts.into_iter().chain([configs(), cluster(), security(), end]).flatten().collect()
}

pub(super) fn produce(topics: &[&str], topic_id: Uuid, id: Option<&str>) -> ProduceRequest {
    let topic = |name: &&str| {
        let mut batch = BatchBuilder::new(CompressionType::None);
        if id.is_some() {
            batch = batch.producer(ProducerId(999), ProducerEpoch(0), Sequence(0)).transactional();
        }
        batch.push(Timestamp(1), None, Some(b"value"), &[]).unwrap();
        let data = produce::PartitionProduceData { index: 0, records: batch.finish().ok() };
        produce::TopicProduceData { name: (*name).into(), topic_id, partition_data: vec![data] }
    };
    let topic_data = topics.iter().map(topic).collect();
    ProduceRequest {
        transactional_id: id.map(Into::into),
        acks: -1,
        timeout_ms: 30_000,
        topic_data,
    }
}

pub(super) fn fetch(topics: &[&str], topic_id: Uuid) -> FetchRequest {
    let partitions = vec![with!(fetch::FetchPartition { partition_max_bytes: 1_000 })];
    let topic = |name: &&str| fetch::FetchTopic {
        topic: (*name).into(),
        topic_id,
        partitions: partitions.clone(),
    };
    with!(FetchRequest { topics: topics.iter().map(topic).collect() })
}

pub(super) fn metadata(name: Option<&str>, topic_id: Uuid, creates: bool) -> MetadataRequest {
    let topic = metadata::MetadataRequestTopic { topic_id, name: name.map(Into::into) };
    with!(MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: creates })
}

pub(super) fn create(names: &[&str], validate_only: bool) -> CreateTopicsRequest {
    let topic = |name: &&str| {
        let (name, num_partitions, replication_factor) = ((*name).into(), 1, 1);
        with!(create_topics::CreatableTopic { name, num_partitions, replication_factor })
    };
    with!(CreateTopicsRequest { topics: names.iter().map(topic).collect(), validate_only })
}

/// `None` asks for all topics.
pub(super) fn fetch_offsets(
    groups: &[&str],
    topics: Option<&[&str]>,
    topic_id: Uuid,
) -> OffsetFetchRequest {
    let topic = |name: &&str| offset_fetch::OffsetFetchRequestTopics {
        name: (*name).into(),
        topic_id,
        partition_indexes: vec![0],
    };
    let group = |id: &&str| {
        let topics = topics.map(|topics| topics.iter().map(topic).collect());
        with!(offset_fetch::OffsetFetchRequestGroup { group_id: (*id).into(), topics })
    };
    with!(OffsetFetchRequest { groups: groups.iter().map(group).collect() })
}

pub(super) fn add_partitions(topics: &[&str], producer_id: i64) -> AddPartitionsToTxnRequest {
    let topic = |name: &&str| add_partitions_to_txn::AddPartitionsToTxnTopic {
        name: (*name).into(),
        partitions: vec![0],
    };
    with!(AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: ID.into(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_topics: topics.iter().map(topic).collect(),
    })
}

pub(super) fn init(id: Option<&str>) -> InitProducerIdRequest {
    let transactional_id = id.map(Into::into);
    with!(InitProducerIdRequest { transactional_id, transaction_timeout_ms: 600_000 })
}

fn name() -> KafkaString {
    TOPIC.into()
}

fn records(id: Uuid) -> Vec<Call> {
    let [write, read, describe, delete] =
        [Write, Read, Describe, Delete].map(|it| [it.on_topic(TOPIC)]);
    let partitions = vec![with!(list_offsets::ListOffsetsPartition { timestamp: -1 })];
    let listed = vec![list_offsets::ListOffsetsTopic { name: name(), partitions }];
    let partitions = vec![Default::default()];
    let epochs = vec![offset_for_leader_epoch::OffsetForLeaderTopic { topic: name(), partitions }];
    let partitions = vec![Default::default()];
    let deleted = vec![delete_records::DeleteRecordsTopic { name: name(), partitions }];
    let topics =
        vec![describe_producers::TopicRequest { name: name(), partition_indexes: vec![0] }];
    vec![
        call(&write, 12, produce(&[TOPIC], id, None)),
        call(&write, 13, produce(&[TOPIC], id, None)).named(BY_ID),
        call(&[Write.on_transactional_id(ID), write[0]], 11, produce(&[TOPIC], id, Some(ID))),
        call(&read, 12, fetch(&[TOPIC], id)),
        call(&read, 17, fetch(&[TOPIC], id)).named(BY_ID),
        call(&read, 0, DescribeProducersRequest { topics }),
        call(&describe, 9, with!(ListOffsetsRequest { replica_id: -1, topics: listed })),
        call(&describe, 4, with!(OffsetForLeaderEpochRequest { topics: epochs })),
        call(&delete, 2, DeleteRecordsRequest { topics: deleted, timeout_ms: 30_000 }),
    ]
}

fn topics(id: Uuid) -> Vec<Call> {
    let describe = [Describe.on_topic(TOPIC)];
    let topics = vec![describe_topic_partitions::TopicRequest { name: name() }];
    let grown = vec![create_partitions::CreatePartitionsTopic {
        name: name(),
        count: 2,
        assignments: None,
    }];
    let (topic_names, timeout_ms) = (vec!["doomed".into()], 30_000);
    vec![
        call(&describe, 12, metadata(Some(TOPIC), Uuid::ZERO, false)),
        call(&describe, 12, metadata(None, id, false)).named(BY_ID),
        call(&describe, 0, with!(DescribeTopicPartitionsRequest { topics })),
        call(
            &[Describe.on_topic("auto"), Create.on_topic("auto")],
            12,
            metadata(Some("auto"), Uuid::ZERO, true),
        )
        .named(" creating"),
        call(&[Create.on_topic("new"), DescribeConfigs.on_topic("new")], 7, create(&["new"], true)),
        call(
            &[Alter.on_topic(TOPIC)],
            3,
            CreatePartitionsRequest { topics: grown, timeout_ms, validate_only: true },
        ),
        call(
            &[Delete.on_topic("doomed")],
            5,
            with!(DeleteTopicsRequest { topic_names, timeout_ms }),
        ),
    ]
}

fn offsets(id: Uuid) -> Vec<Call> {
    let read = [Read.on_group(GROUP), Read.on_topic(TOPIC)];
    let describe = [Describe.on_group(GROUP), Describe.on_topic(TOPIC)];
    let mut commit = commit_request(GROUP, TOPIC, 0..1);
    commit.topics[0].topic_id = id;
    let topic = offset_fetch::OffsetFetchRequestTopic { name: name(), partition_indexes: vec![0] };
    let of_one = with!(OffsetFetchRequest { group_id: GROUP.into(), topics: Some(vec![topic]) });
    let partitions = vec![Default::default()];
    let topics = vec![offset_delete::OffsetDeleteRequestTopic { name: name(), partitions }];
    vec![
        call(&read, 9, commit.clone()),
        call(&read, 10, commit).named(BY_ID),
        call(&describe, 1, of_one.clone()),
        call(&describe, 7, of_one),
        call(&describe, 9, fetch_offsets(&[GROUP], Some(&[TOPIC]), id)),
        call(&describe, 10, fetch_offsets(&[GROUP], Some(&[TOPIC]), id)).named(BY_ID),
        call(
            &[Delete.on_group(GROUP), read[1]],
            0,
            OffsetDeleteRequest { group_id: GROUP.into(), topics },
        ),
    ]
}

fn groups() -> Vec<Call> {
    let [read, describe, delete] = [Read, Describe, Delete].map(|it| [it.on_group(GROUP)]);
    let id = || KafkaString::from(GROUP);
    let heartbeat = with!(ConsumerGroupHeartbeatRequest {
        group_id: id(),
        member_id: "nobody".into(),
        member_epoch: 5,
        subscribed_topic_names: Some(vec![name()]),
    });
    vec![
        call(&describe, 3, with!(FindCoordinatorRequest { key: id() })),
        call(&describe, 6, with!(FindCoordinatorRequest { coordinator_keys: vec![id()] })),
        call(&describe, 5, with!(DescribeGroupsRequest { groups: vec![id()] })),
        call(&describe, 6, with!(DescribeGroupsRequest { groups: vec![id()] })),
        call(&describe, 1, with!(ConsumerGroupDescribeRequest { group_ids: vec![id()] })),
        call(&read, 9, with!(JoinGroupRequest { group_id: id() })),
        call(&read, 3, with!(SyncGroupRequest { group_id: id() })),
        call(&read, 4, with!(HeartbeatRequest { group_id: id() })),
        call(&read, 2, with!(LeaveGroupRequest { group_id: id() })),
        call(&[read[0], Describe.on_topic(TOPIC)], 1, heartbeat),
        call(&delete, 2, DeleteGroupsRequest { groups_names: vec![id()] }),
    ]
}

fn streams_groups() -> Vec<Call> {
    use streams_group_heartbeat::{Subtopology, Topology};

    let id = || KafkaString::from("application");
    let [read, describe] = [Read, Describe].map(|it| it.on_group("application"));
    let part = with!(Subtopology { subtopology_id: "0".into(), source_topics: vec![name()] });
    // Only a member that joins may send a topology, so no group comes of this.
    let heartbeat = with!(StreamsGroupHeartbeatRequest {
        group_id: id(),
        member_id: "nobody".into(),
        member_epoch: 5,
        topology: Some(Topology { epoch: 0, subtopologies: vec![part] }),
    });
    vec![
        call(&[describe], 0, with!(StreamsGroupDescribeRequest { group_ids: vec![id()] })),
        call(&[read, Describe.on_topic(TOPIC)], 0, heartbeat),
    ]
}

fn share_groups(topic_id: Uuid) -> Vec<Call> {
    let id = || KafkaString::from("queue");
    let [read, describe, delete] = [Read, Describe, Delete].map(|it| it.on_group("queue"));
    let (reads, describes) = (Read.on_topic(TOPIC), Describe.on_topic(TOPIC));
    let heartbeat = with!(ShareGroupHeartbeatRequest {
        group_id: id(),
        member_id: "nobody".into(),
        member_epoch: 5,
        subscribed_topic_names: Some(vec![name()])
    });
    let topics = Some(vec![describe_share_group_offsets::AskedTopic {
        topic_name: name(),
        partitions: vec![0],
    }]);
    let groups = vec![describe_share_group_offsets::AskedGroup { group_id: id(), topics }];
    let altered = vec![alter_share_group_offsets::AskedTopic {
        topic_name: name(),
        partitions: vec![Default::default()],
    }];
    let deleted = vec![delete_share_group_offsets::AskedTopic { topic_name: name() }];
    let topics = vec![share_fetch::FetchTopic { topic_id, partitions: vec![Default::default()] }];
    let (group_id, member_id) = (Some(id()), Some(id()));
    let acknowledge = with!(ShareAcknowledgeRequest {
        group_id: group_id.clone(),
        member_id: Some(name()),
        share_session_epoch: 1
    });
    vec![
        call(&[read, describes], 1, heartbeat),
        call(&[describe], 1, with!(ShareGroupDescribeRequest { group_ids: vec![id()] })),
        call(&[describe, describes], 1, DescribeShareGroupOffsetsRequest { groups }),
        call(&[read, reads], 0, AlterShareGroupOffsetsRequest { group_id: id(), topics: altered }),
        call(
            &[delete, reads],
            0,
            DeleteShareGroupOffsetsRequest { group_id: id(), topics: deleted },
        ),
        call(
            &[read, reads],
            2,
            with!(ShareFetchRequest { group_id, member_id, max_records: 1, batch_size: 1, topics }),
        )
        .named(BY_ID),
        call(&[read], 2, acknowledge),
    ]
}

fn transactions() -> Vec<Call> {
    let (write, describe) = (Write.on_transactional_id(ID), Describe.on_transactional_id(ID));
    let (id, producer_id) = (|| KafkaString::from(ID), 999);
    let partitions = vec![Default::default()];
    let topics = vec![txn_offset_commit::TxnOffsetCommitRequestTopic { name: name(), partitions }];
    let commit = with!(TxnOffsetCommitRequest {
        transactional_id: id(),
        group_id: GROUP.into(),
        producer_id,
        topics
    });
    let add = with!(AddOffsetsToTxnRequest {
        transactional_id: id(),
        group_id: GROUP.into(),
        producer_id
    });
    vec![
        call(&[IdempotentWrite.on_cluster()], 4, init(None)),
        call(
            &[describe],
            6,
            with!(FindCoordinatorRequest { key_type: 1, coordinator_keys: vec![id()] }),
        )
        .named(" of a transaction"),
        call(&[describe], 0, DescribeTransactionsRequest { transactional_ids: vec![id()] }),
        call(&[write], 5, init(Some(ID))),
        call(&[write], 3, with!(EndTxnRequest { transactional_id: id(), producer_id })),
        call(&[write, Write.on_topic(TOPIC)], 3, add_partitions(&[TOPIC], producer_id)),
        call(&[write, Read.on_group(GROUP)], 3, add),
        call(&[write, Read.on_group(GROUP), Read.on_topic(TOPIC)], 3, commit),
    ]
}

fn configs() -> Vec<Call> {
    let kinds = [
        (" of a topic", 2, TOPIC, All.on_topic(TOPIC)),
        (" of a group", 32, GROUP, All.on_group(GROUP)),
        (" of all brokers", 4, "", All.on_cluster()),
    ];
    let of_kind = |(variant, resource_type, name, on): (_, i8, &str, Right<'static>)| {
        let [describe, alter] =
            [DescribeConfigs, AlterConfigs].map(|operation| [Right { operation, ..on }]);
        let (name, validate_only) = (KafkaString::from(name), true);
        let described = vec![with!(describe_configs::DescribeConfigsResource {
            resource_type,
            resource_name: name.clone()
        })];
        let replaced = vec![with!(alter_configs::AlterConfigsResource {
            resource_type,
            resource_name: name.clone()
        })];
        let resources = vec![with!(incremental_alter_configs::AlterConfigsResource {
            resource_type,
            resource_name: name
        })];
        [
            call(&describe, 4, with!(DescribeConfigsRequest { resources: described })),
            call(&alter, 2, AlterConfigsRequest { resources: replaced, validate_only }),
            call(&alter, 1, IncrementalAlterConfigsRequest { resources, validate_only }),
        ]
        .map(|call| call.named(variant))
    };
    kinds.into_iter().flat_map(of_kind).collect()
}

fn cluster() -> Vec<Call> {
    let (describe, alter) = ([Describe.on_cluster()], [Alter.on_cluster()]);
    let partitions = vec![Default::default()];
    let quorum =
        vec![describe_quorum::QuorumTopic { topic_name: "__cluster_metadata".into(), partitions }];
    let elected = Some(vec![elect_leaders::TopicPartitions { topic: name(), partitions: vec![0] }]);
    let election = with!(ElectLeadersRequest { topic_partitions: elected });
    let partitions = vec![Default::default()];
    let cancelled =
        vec![alter_partition_reassignments::ReassignableTopic { name: name(), partitions }];
    let topics =
        vec![alter_replica_log_dirs::AlterReplicaLogDirTopic { name: name(), partitions: vec![0] }];
    let dirs = vec![alter_replica_log_dirs::AlterReplicaLogDir { path: "/nowhere".into(), topics }];
    let feature_updates = vec![with!(update_features::FeatureUpdateKey {
        feature: "none".into(),
        max_version_level: 1
    })];
    vec![
        call(&[DescribeConfigs.on_cluster()], 1, ListConfigResourcesRequest::default()),
        call(&describe, 4, DescribeLogDirsRequest { topics: None }),
        call(&describe, 0, ListPartitionReassignmentsRequest::default()),
        call(&describe, 2, DescribeQuorumRequest { topics: quorum }),
        call(&alter, 0, election.clone()),
        call(&alter, 2, election),
        call(&alter, 0, with!(AlterPartitionReassignmentsRequest { topics: cancelled })),
        call(&alter, 2, AlterReplicaLogDirsRequest { dirs }),
        call(&alter, 2, with!(UpdateFeaturesRequest { feature_updates, validate_only: true })),
        call(&alter, 0, UnregisterBrokerRequest { broker_id: 99 }),
    ]
}

fn security() -> Vec<Call> {
    let (describe, alter) = ([Describe.on_cluster()], [Alter.on_cluster()]);
    let (bob, everywhere) = (|| KafkaString::from("User:bob"), || KafkaString::from("*"));
    let (resource_type, operation, permission_type) = (2, 3, 3);
    let rule = with!(create_acls::AclCreation {
        resource_type,
        resource_name: name(),
        principal: bob(),
        host: everywhere(),
        operation,
        permission_type
    });
    let filter = with!(delete_acls::DeleteAclsFilter {
        resource_type_filter: resource_type,
        principal_filter: Some(bob()),
        operation,
        permission_type
    });
    let described = with!(DescribeAclsRequest {
        resource_type_filter: resource_type,
        operation,
        permission_type
    });
    let users = Some(vec![describe_user_scram_credentials::UserName { name: "bob".into() }]);
    let deletions = vec![alter_user_scram_credentials::ScramCredentialDeletion {
        name: "bob".into(),
        mechanism: 1,
    }];
    let entity = vec![alter_client_quotas::AlteredEntity {
        entity_type: "user".into(),
        entity_name: Some("bob".into()),
    }];
    let entries = vec![with!(alter_client_quotas::QuotaAlteration { entity })];
    vec![
        call(&alter, 3, CreateAclsRequest { creations: vec![rule] }),
        call(&alter, 3, DeleteAclsRequest { filters: vec![filter] }),
        call(&alter, 0, with!(AlterUserScramCredentialsRequest { deletions })),
        call(&describe, 3, described),
        call(&describe, 0, DescribeUserScramCredentialsRequest { users }),
        call(&[DescribeConfigs.on_cluster()], 1, DescribeClientQuotasRequest::default()),
        call(
            &[AlterConfigs.on_cluster()],
            1,
            AlterClientQuotasRequest { entries, validate_only: true },
        ),
    ]
}
