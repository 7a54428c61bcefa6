//! Read-only admin calls, each answered from one consistent metadata image.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_access::Rights;
use thalweg_metadata_core::{
    ConfigResource, Image, Node, NodeRole, Partition, Topic, is_internal_topic,
};
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::{Describe, DescribeConfigs};
use thalweg_types::{ErrorCode, NodeId, PartitionIndex, RemoteLog, TopicIdPartition};

use super::TOPICS_MAX;
use super::page::Page;
use crate::call::Call;
use crate::convert;
use crate::rights::keep_visible;
use crate::shared::unknown_topic;

/// Timeout for describing the quorum. It is short because the rest of the response does not depend on the result.
const QUESTION_TIME_MAX: Duration = Duration::from_secs(2);

/// The numbers of leaders, replicas and out-of-sync replicas on one node.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Shares {
    leaders: u32,
    replicas: u32,
    out_of_sync: u32,
}

pub(super) async fn list_topics(
    call: &Call,
    request: proto::ListTopicsRequest,
) -> Result<proto::ListTopicsResponse, Error> {
    let (image, rights) = (&call.image(), call.rights()?);
    let page = Page::new(request.page_size, request.page_token)?;
    let mut all = Vec::from_iter(image.topics());
    all.retain(|topic| request.include_internal || !is_internal_topic(&topic.name));
    let filtered = keep_visible(&mut all, |it| rights.allows(Describe.on_topic(it.name.as_str())));
    let (topics, next_page_token) = page.cut(all, |topic| topic.name.as_str());
    let topics = topics.into_iter().map(|topic| listing(topic)).collect();
    Ok(proto::ListTopicsResponse { topics, next_page_token, filtered: Some(filtered) })
}

pub(super) async fn describe_topics(
    call: &Call,
    request: proto::DescribeTopicsRequest,
) -> Result<proto::DescribeTopicsResponse, Error> {
    let (image, rights) = (&call.image(), call.rights()?);
    let count = request.names.len() + request.topic_ids.len();
    convert::some_but_at_most("names and topic_ids", count, TOPICS_MAX)?;
    let described = |name: &str, id: &str, found: Result<&Arc<Topic>, Error>| match found {
        Ok(topic) => description(image, rights, topic),
        Err(error) => proto::TopicDescription {
            name: name.to_owned(),
            topic_id: id.to_owned(),
            error: Some(error.to_detail()),
            ..Default::default()
        },
    };
    let by_name =
        request.names.iter().map(|it| described(it, "", topic_by_name(image, rights, it)));
    let by_id =
        request.topic_ids.iter().map(|it| described("", it, topic_by_id(image, rights, it)));
    Ok(proto::DescribeTopicsResponse { topics: by_name.chain(by_id).collect() })
}

pub(super) async fn describe_cluster(
    call: &Call,
    _: proto::DescribeClusterRequest,
) -> Result<proto::DescribeClusterResponse, Error> {
    let quorum = call.controller_within(QUESTION_TIME_MAX).describe_quorum().await;
    let quorum = quorum
        .inspect_err(|error| tracing::debug!(%error, "failed to describe the controller quorum"));
    let image = &call.image();
    let (health, shares) = count_partitions(image);
    let share = |node: &Node| shares.get(&node.id).copied().unwrap_or_default();
    let nodes = image
        .nodes()
        .map(|node| described_node(node, share(node), image.is_cordoned(node.id)))
        .collect();
    Ok(proto::DescribeClusterResponse {
        cluster_id: image.cluster_id().map(|id| id.to_string()).unwrap_or_default(),
        controller_id: quorum.ok().and_then(|quorum| quorum.leader_id),
        nodes,
        metadata_index: image.position().index.0,
        partitions: Some(health),
        departed: image
            .departed_brokers()
            .map(|it| proto::DepartedBroker { node_id: it.id.0, address: it.address })
            .collect(),
    })
}

/// Counts partitions for the whole cluster and for each node. Deleted topics that can be restored count only in the nodes' numbers.
pub(crate) fn count_partitions(
    image: &Image,
) -> (proto::PartitionHealth, BTreeMap<NodeId, Shares>) {
    let mut health = proto::PartitionHealth::default();
    let mut shares: BTreeMap<NodeId, Shares> = BTreeMap::new();
    for partition in image.topics().flat_map(|topic| topic.partitions.values()) {
        let in_sync = partition.isr.len();
        health.total += 1;
        health.without_leader += u32::from(partition.leader.is_none());
        health.below_minimum += u32::from(in_sync < partition.min_isr as usize);
        health.under_replicated += u32::from(partition.is_under_replicated());
        health.reassigning += u32::from(partition.is_reassigning());
        let preferred = partition.replicas.first().copied();
        health.not_led_by_preferred += u32::from(partition.leader != preferred);
    }
    for partition in image.stored_topics().flat_map(|topic| topic.partitions.values()) {
        if let Some(leader) = partition.leader {
            shares.entry(leader).or_default().leaders += 1;
        }
        for replica in &partition.replicas {
            shares.entry(*replica).or_default().replicas += 1;
        }
        for replica in partition.out_of_sync() {
            shares.entry(replica).or_default().out_of_sync += 1;
        }
    }
    (health, shares)
}

fn topic_by_name<'a>(
    image: &'a Image,
    rights: Rights<'_>,
    name: &str,
) -> Result<&'a Arc<Topic>, Error> {
    rights.check(Describe.on_topic(name))?;
    let name = convert::topic_name(name)?;
    image.topic(name.as_str()).ok_or_else(|| unknown_topic(&name))
}

fn topic_by_id<'a>(
    image: &'a Image,
    rights: Rights<'_>,
    text: &str,
) -> Result<&'a Arc<Topic>, Error> {
    let id = convert::topic_id(text)?;
    rights.check_topic_id(Describe, id)?;
    image
        .topic_by_id(id)
        .ok_or_else(|| Error::new(ErrorCode::UnknownTopicId, format!("there is no topic {id}")))
}

fn listing(topic: &Topic) -> proto::TopicListing {
    proto::TopicListing {
        name: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        partition_count: topic.partition_count().unsigned_abs(),
        replication_factor: topic.replication_factor().unsigned_abs().into(),
        internal: is_internal_topic(&topic.name),
        follows_broker_count: topic.factor_range().is_some(),
    }
}

fn description(image: &Image, rights: Rights<'_>, topic: &Topic) -> proto::TopicDescription {
    let resource = ConfigResource::Topic(topic.id);
    let has_configs = rights.allows(DescribeConfigs.on_topic(topic.name.as_str()));
    let configs = image.configs(&resource).filter(|_| has_configs);
    let remote_log = |partition| {
        let remote_log = image.remote_log(TopicIdPartition { topic_id: topic.id, partition });
        image.is_tiered(topic.id).then(|| *remote_log.unwrap_or(&RemoteLog::NONE))
    };
    proto::TopicDescription {
        name: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        internal: is_internal_topic(&topic.name),
        partitions: topic
            .partitions
            .iter()
            .map(|(index, partition)| described_partition(*index, partition, remote_log(*index)))
            .collect(),
        configs: configs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        error: None,
    }
}

fn described_partition(
    index: PartitionIndex,
    partition: &Partition,
    remote_log: Option<RemoteLog>,
) -> proto::PartitionDescription {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    proto::PartitionDescription {
        partition: index.0,
        leader: partition.leader.unwrap_or(NodeId::NONE).0,
        leader_epoch: partition.leader_epoch.0,
        partition_epoch: partition.partition_epoch.0,
        replicas: ids(&partition.replicas),
        in_sync_replicas: ids(&partition.isr),
        eligible_leader_replicas: ids(&partition.elr),
        adding_replicas: ids(&partition.adding),
        removing_replicas: ids(&partition.removing),
        archive: remote_log
            .map(|it| proto::ArchiveDescription { end_offset: it.end.0, size_bytes: it.bytes }),
    }
}

fn described_node(node: &Node, share: Shares, cordoned: bool) -> proto::Node {
    proto::Node {
        node_id: node.id.0,
        role: match node.role {
            NodeRole::Broker => "broker",
            NodeRole::Coordinator => "coordinator",
            NodeRole::Gateway => "gateway",
        }
        .to_owned(),
        endpoints: node
            .endpoints
            .iter()
            .map(|endpoint| proto::Endpoint {
                listener: endpoint.listener.clone(),
                host: endpoint.host.clone(),
                port: endpoint.port.into(),
            })
            .collect(),
        fenced: node.fenced,
        shutting_down: node.shutting_down_at.is_some(),
        rack: node.rack.clone().unwrap_or_default(),
        broker_epoch: node.broker_epoch.0,
        leader_count: share.leaders,
        replica_count: share.replicas,
        out_of_sync_count: share.out_of_sync,
        cordoned,
        degraded: node.degraded.filter(|_| node.is_live()).map_or("", |it| it.name()).to_owned(),
    }
}
