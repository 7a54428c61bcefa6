//! The calls that set a load up, in old versions that every broker answers. Each names at most one topic and one partition.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use thalweg_kafka::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use thalweg_kafka::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use thalweg_kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_kafka::messages::metadata::MetadataRequestTopic;
use thalweg_kafka::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, ListOffsetsRequest,
    ListOffsetsResponse, MetadataRequest, MetadataResponse,
};

use super::{Connection, TIMEOUT_MS, only};
use crate::error::Error;

const LIST_OFFSETS: i16 = 1;
const METADATA: i16 = 4;
const CREATE_TOPICS: i16 = 2;
const DELETE_TOPICS: i16 = 1;
const INCREMENTAL_ALTER_CONFIGS: i16 = 0;

const NOT_A_REPLICA: i32 = -1;
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;

/// The brokers by their ids, and the partitions of one topic.
#[derive(Debug, Default)]
pub(crate) struct Metadata {
    pub(crate) brokers: BTreeMap<i32, SocketAddr>,
    pub(crate) partitions: BTreeMap<i32, Replicas>,
}

#[derive(Debug)]
pub(crate) struct Replicas {
    pub(crate) leader: i32,
    pub(crate) in_sync_count: usize,
}

/// The owner of a config.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Resource<'a> {
    Group(&'a str),
    Cluster,
}

impl Metadata {
    pub(crate) fn leader(&self, partition: i32) -> Result<SocketAddr, Error> {
        let replicas = self.partitions.get(&partition);
        let address = replicas.and_then(|replicas| self.brokers.get(&replicas.leader));
        address.copied().ok_or(Error::Malformed("a leader is not among the brokers"))
    }
}

/// Asks one node for the brokers, which must advertise IP addresses, and for the partitions of `topic`.
pub(crate) fn metadata(address: SocketAddr, topic: Option<&str>) -> Result<Metadata, Error> {
    let topic =
        topic.map(|name| MetadataRequestTopic { name: Some(name.into()), ..Default::default() });
    let request = MetadataRequest {
        topics: Some(topic.into_iter().collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let answer: MetadataResponse = Connection::open(address)?.ask(METADATA, request)?;
    let mut metadata = Metadata::default();
    for broker in answer.brokers {
        let address = broker.host.parse().ok().zip(u16::try_from(broker.port).ok());
        let (host, port) =
            address.ok_or(Error::Malformed("a broker advertises no IP address and port"))?;
        metadata.brokers.insert(broker.node_id, SocketAddr::new(host, port));
    }
    for topic in answer.topics {
        Error::check(topic.error_code)?;
        for one in topic.partitions {
            Error::check(one.error_code)?;
            let replicas = Replicas { leader: one.leader_id, in_sync_count: one.isr_nodes.len() };
            metadata.partitions.insert(one.partition_index, replicas);
        }
    }
    Ok(metadata)
}

/// Makes a topic; one that exists already is an error.
pub(crate) fn create_topic(
    connection: &mut Connection,
    topic: &str,
    num_partitions: i32,
    replication_factor: i16,
    configs: &[(&str, &str)],
) -> Result<(), Error> {
    let config = |&(name, value): &(&str, &str)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    };
    let topics = vec![CreatableTopic {
        name: topic.into(),
        num_partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: configs.iter().map(config).collect(),
    }];
    let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
    let answer: CreateTopicsResponse = connection.ask(CREATE_TOPICS, request)?;
    Error::check(only(answer.topics)?.error_code)
}

pub(crate) fn delete_topic(address: SocketAddr, topic: &str) -> Result<(), Error> {
    let topic_names = vec![topic.into()];
    let request = DeleteTopicsRequest { topic_names, timeout_ms: TIMEOUT_MS, ..Default::default() };
    let answer: DeleteTopicsResponse = Connection::open(address)?.ask(DELETE_TOPICS, request)?;
    Error::check(only(answer.responses)?.error_code)
}

pub(crate) fn set_config(
    address: SocketAddr,
    resource: Resource<'_>,
    name: &str,
    value: &str,
) -> Result<(), Error> {
    let (resource_type, owner) = match resource {
        Resource::Cluster => (4, ""),
        Resource::Group(group) => (32, group),
    };
    let configs =
        vec![AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }];
    let resources =
        vec![AlterConfigsResource { resource_type, resource_name: owner.into(), configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let answer: IncrementalAlterConfigsResponse =
        Connection::open(address)?.ask(INCREMENTAL_ALTER_CONFIGS, request)?;
    Error::check(only(answer.responses)?.error_code)
}

pub(super) fn list_offset(
    connection: &mut Connection,
    topic: &str,
    partition_index: i32,
    timestamp: i64,
) -> Result<i64, Error> {
    let partitions =
        vec![ListOffsetsPartition { partition_index, timestamp, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.into(), partitions }];
    let request = ListOffsetsRequest { replica_id: NOT_A_REPLICA, topics, ..Default::default() };
    let answer: ListOffsetsResponse = connection.ask(LIST_OFFSETS, request)?;
    let listed = only(only(answer.topics)?.partitions)?;
    Error::check(listed.error_code).map(|()| listed.offset)
}
