//! Clients take every node that they reach for a Kafka broker: brokers, coordinators and gateways each answer like one.

use std::time::{Duration, Instant};

use bytes::Bytes;
use thalweg_kafka::ApiKey;
use thalweg_kafka::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use thalweg_kafka::messages::describe_configs::DescribeConfigsResource;
use thalweg_kafka::messages::fetch::{FetchPartition, FetchTopic};
use thalweg_kafka::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use thalweg_kafka::messages::join_group::JoinGroupRequestProtocol;
use thalweg_kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_kafka::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use thalweg_kafka::messages::{
    ApiVersionsRequest, ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DescribeClusterRequest, DescribeClusterResponse, DescribeConfigsRequest,
    DescribeConfigsResponse, DescribeLogDirsRequest, DescribeLogDirsResponse, FetchRequest,
    FetchResponse, FindCoordinatorRequest, FindCoordinatorResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, JoinGroupRequest, JoinGroupResponse, ListGroupsRequest,
    ListGroupsResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
    OffsetCommitRequest, OffsetCommitResponse, ProduceRequest, ProduceResponse,
};
use thalweg_record::BatchBuilder;
use thalweg_testkit::network::Party;
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Client, Cluster, Library, Server, Shape, assert_in_time, finish};
use thalweg_types::{CompressionType, ErrorCode, Timestamp};

use crate::hostile::words::produce_request;

const NO_DELAY: (&str, &str) = ("coordinator.groups.initial_rebalance_delay_ms", "0");

struct Node {
    id: i32,
    role: &'static str,
    connection: Connection,
}

#[tokio::test]
async fn every_node_answers_like_a_broker() {
    let shape = Shape::new(1, 1, 1)
        .coordinators(1)
        .with(NO_DELAY.0, NO_DELAY.1)
        .with("broker.offsets_topic_partitions", "1");
    let Some(mut cluster) = Cluster::start("every node answers", &shape) else { return };
    let mut broker = Node::at(&cluster, Party::Broker(1), "broker").await;
    let mut coordinator = Node::at(&cluster, Party::Coordinator(1), "coordinator").await;
    let mut gateway = Node::at(&cluster, Party::Gateway(1), "gateway").await;
    assert_eq!(first_commit(&mut broker.connection).await, 0);
    assert_eq!(first_join(&mut broker.connection).await, 0);

    for (node, log_dirs) in [(&mut broker, 1), (&mut coordinator, 0), (&mut gateway, 1)] {
        assert_eq!(node.share().await, (2, log_dirs), "{}", node.role);
        assert_eq!(node.shown().await, [node.id], "{}", node.role);
        node.sees_its_earlier_requests().await;
    }
    assert_eq!(coordinator.id, broker.id, "a coordinator's clients are shown the brokers");
    for node in [&mut broker, &mut gateway] {
        assert_eq!(node.config("process.roles").await, node.role);
        assert_eq!(node.config("group.initial.rebalance.delay.ms").await, "0");
        assert!(node.config("advertised.listeners").await.starts_with("PLAINTEXT://127."));
        node.finds_a_coordinator_behind_a_waiting_fetch().await;
        node.names_bad_records().await;
    }
    let registered = gateway.config("node.id").await;
    coordinator.places_no_replica_on(registered.parse().expect("a number")).await;
    let refused = finish(&mut cluster.command(&["cluster", "shutdown-broker", &registered]), b"");
    assert!(refused.stderr.contains("is a gateway, not a broker"), "{refused:?}");
    if let Some(client) = Client::find(Library::Librdkafka, "a transaction through a gateway") {
        let mut transact =
            client.command(cluster.gateway_bootstrap(), "transact", &["t", "broker"]);
        assert_eq!(
            finish(&mut transact, b"send broker 0 a\ncommit\n").expect_success(),
            "committed\n"
        );
    }
    cluster.terminate(Party::Broker(1));
    assert_gone_broker_is_named(&cluster, broker.id);
}

/// A topic is still described, and a plan of moves does not pass over the broker in silence.
fn assert_gone_broker_is_named(cluster: &Cluster, id: i32) {
    let run = |arguments| finish(&mut cluster.command(arguments), b"");
    let is_named = (0..100).any(|_| {
        std::thread::sleep(Duration::from_millis(100));
        run(&["cluster", "rebalance"]).stderr.contains(&format!("broker {id} is offline and holds"))
    });
    assert!(is_named);
    assert!(run(&["topic", "describe", "broker"]).expect_success().contains("none"));
}

#[tokio::test]
async fn the_first_calls_of_a_new_server_are_accepted() {
    let Some(server) = Server::start_with("the first join", &[NO_DELAY]) else { return };
    let mut connection = Connection::open(server.kafka(), "first").await.expect("the node answers");
    // The server holds a first call for ten seconds at most, which a starved machine can exceed.
    let begun = Instant::now();
    let codes = [first_commit(&mut connection).await, first_join(&mut connection).await];
    let is_late = begun.elapsed() > Duration::from_secs(10);
    let retriable = [ErrorCode::NotCoordinator, ErrorCode::CoordinatorLoadInProgress];
    for code in codes {
        assert!(
            code == 0 || is_late && retriable.map(ErrorCode::code).contains(&code),
            "{codes:?}"
        );
    }
}

#[tokio::test]
async fn a_log_level_takes_effect_at_once() {
    let Some(mut server) = Server::start("a log level") else { return };
    let mut connection =
        Connection::open(server.kafka(), "levels").await.expect("the node answers");
    let configs = vec![AlterableConfig {
        name: "thalweg".into(),
        config_operation: 0,
        value: Some("DEBUG".into()),
    }];
    let resources =
        vec![AlterConfigsResource { resource_type: 8, resource_name: "1".into(), configs }];
    assert!(!server.whole_log().contains("DEBUG"));
    let _: IncrementalAlterConfigsResponse = connection
        .call(1, IncrementalAlterConfigsRequest { resources, validate_only: false })
        .await
        .expect("the node answers");
    server.terminate();
    assert!(server.whole_log().contains("DEBUG"));
}

/// The error code of a tool's commit that follows the search for the coordinator at once.
async fn first_commit(connection: &mut Connection) -> i16 {
    create(connection, "read", Vec::new()).await;
    let request = FindCoordinatorRequest { key: "tool".into(), ..Default::default() };
    let _: FindCoordinatorResponse = connection.call(3, request).await.expect("the node answers");
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let topics =
        vec![OffsetCommitRequestTopic { name: "read".into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: "tool".into(), topics, ..Default::default() };
    let answer: OffsetCommitResponse = connection.call(8, request).await.expect("the node answers");
    answer.topics[0].partitions[0].error_code
}

async fn create(connection: &mut Connection, name: &str, configs: Vec<CreatableTopicConfig>) {
    let (num_partitions, replication_factor) = (1, 1);
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor,
        configs,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let answer: CreateTopicsResponse = connection.call(7, request).await.expect("the node answers");
    assert_eq!(answer.topics[0].error_code, 0);
}

/// The error code of a join that follows the search for the coordinator at once.
async fn first_join(connection: &mut Connection) -> i16 {
    let request = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
    let _: FindCoordinatorResponse = connection.call(3, request).await.expect("the node answers");
    let request = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "test".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "only".into(), metadata: Bytes::new() }],
        ..Default::default()
    };
    connection.call::<_, JoinGroupResponse>(3, request).await.expect("the node answers").error_code
}

impl Node {
    async fn at(cluster: &Cluster, party: Party, role: &'static str) -> Self {
        let mut connection =
            Connection::open(cluster.kafka_itself(party), role).await.expect("the node answers");
        let versions: ApiVersionsResponse =
            connection.call(2, ApiVersionsRequest::default()).await.expect("the node answers");
        assert_eq!(versions.api_keys.len(), ApiKey::ALL.len(), "{role}");
        for _ in 0..200 {
            let metadata: MetadataResponse =
                connection.call(12, MetadataRequest::default()).await.expect("the node answers");
            if metadata.controller_id >= 0 {
                return Self { id: metadata.controller_id, role, connection };
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("the {role} does not list itself");
    }

    /// How many groups and log directories it lists.
    async fn share(&mut self) -> (usize, usize) {
        let groups: ListGroupsResponse =
            self.connection.call(4, ListGroupsRequest::default()).await.expect("the node answers");
        let dirs: DescribeLogDirsResponse = self
            .connection
            .call(4, DescribeLogDirsRequest::default())
            .await
            .expect("the node answers");
        assert_eq!((groups.error_code, dirs.error_code), (0, 0));
        (groups.groups.len(), dirs.results.len())
    }

    /// The nodes in its Metadata.
    async fn shown(&mut self) -> Vec<i32> {
        let metadata: MetadataResponse =
            self.connection.call(12, MetadataRequest::default()).await.expect("the node answers");
        metadata.brokers.iter().map(|node| node.node_id).collect()
    }

    async fn names_bad_records(&mut self) {
        let topic = format!("compacted-{}", self.role);
        let compact =
            CreatableTopicConfig { name: "cleanup.policy".into(), value: Some("compact".into()) };
        create(&mut self.connection, &topic, vec![compact]).await;
        let mut batch = BatchBuilder::new(CompressionType::Lz4);
        for key in [Some(&b"key"[..]), None, Some(b"key"), None] {
            batch.push(Timestamp(1), key, None, &[]).expect("it fits");
        }
        let request = produce_request(&topic, &[&batch.finish().expect("it has records")]);
        let answer: ProduceResponse =
            self.connection.call(9, request).await.expect("the node answers");
        let refused = &answer.responses[0].partition_responses[0];
        let named: Vec<_> = refused.record_errors.iter().map(|it| it.batch_index).collect();
        assert_eq!((refused.error_code, named), (ErrorCode::InvalidRecord.code(), vec![1, 3]));
    }

    async fn config(&mut self, name: &str) -> String {
        let resource = DescribeConfigsResource {
            resource_type: 4,
            resource_name: self.id.to_string().into(),
            configuration_keys: Some(vec![name.into()]),
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let answer: DescribeConfigsResponse =
            self.connection.call(4, request).await.expect("the node answers");
        answer.results[0].configs[0].value.as_ref().expect("it succeeds").to_string()
    }

    /// Creates a topic, writes to it and asks for its end, all before it reads the first answer.
    async fn sees_its_earlier_requests(&mut self) {
        let Self { role, connection, .. } = self;
        let name = || (*role).into();
        let topics = vec![CreatableTopic {
            name: name(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        }];
        connection
            .send(7, CreateTopicsRequest { topics, ..Default::default() })
            .await
            .expect("the node answers");
        let mut batch = BatchBuilder::new(CompressionType::None);
        batch.push(Timestamp(1), None, Some(b"value"), &[]).expect("it succeeds");
        let partition_data = vec![PartitionProduceData {
            index: 0,
            records: Some(batch.finish().expect("it succeeds")),
        }];
        let topic_data =
            vec![TopicProduceData { name: name(), partition_data, ..Default::default() }];
        connection
            .send(
                9,
                ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() },
            )
            .await
            .expect("the node answers");
        let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: name(), partitions }];
        connection
            .send(7, ListOffsetsRequest { replica_id: -1, topics, ..Default::default() })
            .await
            .expect("the node answers");

        let _: CreateTopicsResponse = connection.receive(7).await.expect("the node answers");
        let produced: ProduceResponse = connection.receive(9).await.expect("the node answers");
        let listed: ListOffsetsResponse = connection.receive(7).await.expect("the node answers");
        let seen = (
            produced.responses[0].partition_responses[0].error_code,
            listed.topics[0].partitions[0].offset,
        );
        let not_leader = (ErrorCode::NotLeaderOrFollower.code(), -1);
        assert_eq!(seen, if *role == "coordinator" { not_leader } else { (0, 1) }, "{role}");
    }

    async fn finds_a_coordinator_behind_a_waiting_fetch(&mut self) {
        let Self { role, connection, .. } = self;
        let partitions = vec![FetchPartition {
            fetch_offset: 1,
            partition_max_bytes: 1_000,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic: (*role).into(), partitions, ..Default::default() }];
        let fetch =
            FetchRequest { max_wait_ms: 20_000, min_bytes: 1, topics, ..Default::default() };
        let began = Instant::now();
        connection.send(12, fetch.clone()).await.expect("it is sent");
        connection.send(3, FindCoordinatorRequest::default()).await.expect("it is sent");
        let fetched: FetchResponse = connection.receive(12).await.expect("the node answers");
        let _: FindCoordinatorResponse = connection.receive(3).await.expect("the node answers");
        assert_eq!(fetched.responses[0].partitions[0].high_watermark, 1, "{role}");
        assert_in_time!(began.elapsed() < Duration::from_secs(10), "the {role} held a fetch");

        let began = Instant::now();
        let _: FetchResponse = connection
            .call(12, FetchRequest { max_wait_ms: 300, ..fetch })
            .await
            .expect("the node answers");
        assert!(
            began.elapsed() >= Duration::from_millis(250),
            "{role}: the next fetch waits again"
        );
    }

    async fn places_no_replica_on(&mut self, other: i32) {
        let broker = self.id;
        let described: DescribeClusterResponse = self
            .connection
            .call(1, DescribeClusterRequest::default())
            .await
            .expect("the node answers");
        let brokers: Vec<_> = described.brokers.iter().map(|broker| broker.broker_id).collect();
        assert_eq!((brokers, described.controller_id), (vec![broker], broker));
        let assignments =
            vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![other] }];
        let topics = vec![CreatableTopic {
            name: "placed".into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments,
            ..Default::default()
        }];
        let answer: CreateTopicsResponse = self
            .connection
            .call(7, CreateTopicsRequest { topics, ..Default::default() })
            .await
            .expect("the node answers");
        let message = answer.topics[0].error_message.as_ref().expect("it succeeds");
        assert!(message.ends_with(&format!("the brokers are {broker}")), "{message}");
    }
}
