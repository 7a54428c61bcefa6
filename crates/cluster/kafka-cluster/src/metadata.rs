//! Metadata and DescribeCluster: which nodes there are, and who leads what, as the image says.
//!
//! Every node a client may talk to is in the answer, and `controller_id` names one of them: clients send their admin calls there, and
//! every node accepts those. A topic that does not exist is created when both the client and the configuration allow it.

use std::collections::HashSet;
use std::sync::Arc;

use thalweg_controller_client::NewTopic;
use thalweg_kafka::messages::describe_cluster::DescribeClusterBroker;
use thalweg_kafka::messages::metadata::{
    MetadataRequestTopic, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use thalweg_kafka::messages::{
    DescribeClusterRequest, DescribeClusterResponse, MetadataRequest, MetadataResponse,
};
use thalweg_kafka::{KafkaString, Permit};
use thalweg_metadata_core::{Image, Partition, Topic, is_internal_topic};
use thalweg_types::{ErrorCode, NodeId, PartitionIndex, TopicId, TopicName};

use crate::{Call, Listed, Resource, View};

/// The endpoint type that a client asks DescribeCluster for: brokers are 1, controllers 2 (KIP-919).
const ENDPOINT_BROKERS: i8 = 1;

const REFUSED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

pub(crate) async fn metadata(call: &Call<'_>, request: MetadataRequest) -> MetadataResponse {
    let version = call.context.api_version;
    let topics = match request.topics {
        // Version 0 could not say "all" in any other way.
        Some(topics) if topics.is_empty() && version == 0 => None,
        topics => topics.map(each_once),
    };
    let forbidden = match &topics {
        Some(topics) if request.allow_auto_topic_creation && call.member.auto_create_topics() => {
            create_missing(call, topics).await
        }
        _ => HashSet::new(),
    };

    let image = call.member.image();
    let (view, permit) = (call.view(&image), &call.context.permit);
    let mut topics: Vec<_> = match topics {
        None => {
            let listed = image.topics().filter(|topic| permit.may_list(topic.name.as_str()));
            listed.map(|topic| describe(&view, topic)).collect()
        }
        Some(topics) => topics.iter().map(|one| answer(&view, permit, &forbidden, one)).collect(),
    };
    if version == 0 {
        topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(omit_offline_replicas);
    }
    let operations =
        Resource::Topic.authorized_operations(request.include_topic_authorized_operations);
    let allowed = topics.iter_mut().filter(|topic| topic.error_code != REFUSED.code());
    allowed.for_each(|topic| topic.topic_authorized_operations = operations);
    MetadataResponse {
        cluster_authorized_operations: Resource::Cluster
            .authorized_operations(request.include_cluster_authorized_operations),
        brokers: view.live_nodes().map(metadata_node).collect(),
        cluster_id: cluster_id(&image),
        controller_id: view.controller_id().0,
        topics,
        ..Default::default()
    }
}

pub(crate) fn describe_cluster(
    call: &Call<'_>,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    if request.endpoint_type != ENDPOINT_BROKERS {
        return DescribeClusterResponse {
            error_code: ErrorCode::MismatchedEndpointType.code(),
            error_message: Some("this listener describes brokers only".into()),
            endpoint_type: ENDPOINT_BROKERS,
            ..Default::default()
        };
    }
    let image = call.member.image();
    let view = call.view(&image);
    let brokers = view
        .nodes()
        .filter(|node| request.include_fenced_brokers || !node.fenced)
        .map(|node| DescribeClusterBroker {
            broker_id: node.id.0,
            host: (&*node.host).into(),
            port: i32::from(node.port),
            rack: node.rack.as_deref().map(KafkaString::from),
            is_fenced: node.fenced,
        })
        .collect();
    DescribeClusterResponse {
        endpoint_type: ENDPOINT_BROKERS,
        cluster_id: cluster_id(&image).unwrap_or_default(),
        controller_id: view.controller_id().0,
        brokers,
        cluster_authorized_operations: Resource::Cluster
            .authorized_operations(request.include_cluster_authorized_operations),
        ..Default::default()
    }
}

/// A client of version 0 looks every replica up among the response's brokers.
fn omit_offline_replicas(partition: &mut MetadataResponsePartition) {
    let offline = std::mem::take(&mut partition.offline_replicas);
    partition.replica_nodes.retain(|node| !offline.contains(node));
    partition.isr_nodes.retain(|node| !offline.contains(node));
    if !offline.is_empty() && partition.error_code == ErrorCode::None.code() {
        partition.error_code = ErrorCode::ReplicaNotAvailable.code();
    }
}

/// Removes duplicates, as Kafka does. Otherwise a request that repeats a large topic could get a response thousands of times its size.
fn each_once(mut wanted: Vec<MetadataRequestTopic>) -> Vec<MetadataRequestTopic> {
    let (mut ids, mut names) = (HashSet::new(), HashSet::new());
    wanted.retain(|topic| {
        if topic.topic_id.is_zero() {
            names.insert(topic.name.clone())
        } else {
            ids.insert(topic.topic_id)
        }
    });
    wanted
}

/// Creates the missing topics that are requested by a valid name. If creation fails, the response just reports the topic as unknown.
/// Returns the topics that the client may see but not create.
async fn create_missing(call: &Call<'_>, wanted: &[MetadataRequestTopic]) -> HashSet<String> {
    let (image, permit) = (call.member.image(), &call.context.permit);
    let (missing, forbidden): (Vec<TopicName>, Vec<TopicName>) = wanted
        .iter()
        .filter(|topic| topic.topic_id.is_zero())
        .filter_map(|topic| TopicName::new(topic.name.as_deref()?).ok())
        .filter(|name| !is_internal_topic(name) && image.topic(name.as_str()).is_none())
        .filter(|name| permit.may_list(name.as_str()))
        .partition(|name| permit.may_create(name.as_str()));
    let forbidden = forbidden.iter().map(TopicName::to_string).collect();
    if missing.is_empty() {
        return forbidden;
    }
    let topic = |name: &TopicName| NewTopic {
        is_automatic: true,
        ..NewTopic::with_defaults(name.as_str())
    };
    let topics = missing.iter().map(topic).collect();
    match call.member.controller().create_topics(topics, false).await {
        Ok(created) => call.member.served(created.index).await,
        Err(error) => {
            tracing::warn!(%error, ?missing, "failed to auto-create topics");
        }
    }
    forbidden
}

fn answer(
    view: &View<'_>,
    permit: &Permit,
    not_creatable: &HashSet<String>,
    wanted: &MetadataRequestTopic,
) -> MetadataResponseTopic {
    let image = view.image();
    let refused = |code: ErrorCode| MetadataResponseTopic {
        error_code: code.code(),
        name: wanted.name.clone(),
        topic_id: wanted.topic_id,
        ..Default::default()
    };
    if !wanted.topic_id.is_zero() {
        return match image.topic_by_id(TopicId(wanted.topic_id)) {
            Some(topic) if permit.may_describe(topic.name.as_str()) => describe(view, topic),
            Some(_) => refused(REFUSED),
            None => refused(ErrorCode::UnknownTopicId),
        };
    }
    let Some(name) = wanted.name.as_deref() else { return refused(ErrorCode::InvalidRequest) };
    match image.topic(name) {
        _ if !permit.may_describe(name) => refused(REFUSED),
        Some(topic) => describe(view, topic),
        None if not_creatable.contains(name) => refused(REFUSED),
        None if TopicName::new(name).is_err() => refused(ErrorCode::InvalidTopicException),
        None => refused(ErrorCode::UnknownTopicOrPartition),
    }
}

fn describe(view: &View<'_>, topic: &Arc<Topic>) -> MetadataResponseTopic {
    let partition = |(index, partition): (&PartitionIndex, &Partition)| {
        let leader = view.leader(topic.id, *index, partition);
        MetadataResponsePartition {
            error_code: match leader {
                Some(_) => ErrorCode::None.code(),
                None => ErrorCode::LeaderNotAvailable.code(),
            },
            partition_index: index.0,
            leader_id: leader.unwrap_or(NodeId::NONE).0,
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: node_numbers(&partition.replicas),
            isr_nodes: node_numbers(&partition.isr),
            offline_replicas: offline_replicas(view.image(), partition),
        }
    };
    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(KafkaString::from(&topic.name)),
        topic_id: topic.id.0,
        is_internal: is_internal_topic(&topic.name),
        partitions: topic.partitions.iter().map(partition).collect(),
        ..Default::default()
    }
}

pub(crate) fn offline_replicas(image: &Image, partition: &Partition) -> Vec<i32> {
    let offline = partition.replicas.iter().filter(|node| !image.is_live(**node));
    offline.map(|node| node.0).collect()
}

pub(crate) fn node_numbers(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}

fn metadata_node(node: &Listed<'_>) -> MetadataResponseBroker {
    MetadataResponseBroker {
        node_id: node.id.0,
        host: (&*node.host).into(),
        port: i32::from(node.port),
        rack: node.rack.as_deref().map(KafkaString::from),
    }
}

fn cluster_id(image: &Image) -> Option<KafkaString> {
    image.cluster_id().map(|id| KafkaString::from(id.to_string()))
}

#[cfg(test)]
mod tests {
    use thalweg_types::Uuid;

    use super::*;

    #[test]
    fn a_topic_is_answered_once_however_often_it_is_named() {
        let named =
            |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
        let [first, second] = [1, 2].map(|byte| Uuid::from_bytes([byte; 16]));
        let by_id = |topic_id, name: &str| MetadataRequestTopic { topic_id, ..named(name) };
        let nameless = MetadataRequestTopic::default();
        let wanted = vec![
            named("b"),
            by_id(first, "b"),
            named("a"),
            named("b"),
            // The name beside an id means nothing.
            by_id(first, "c"),
            by_id(second, "b"),
            nameless.clone(),
            nameless.clone(),
        ];
        let once = [named("b"), by_id(first, "b"), named("a"), by_id(second, "b"), nameless];
        assert_eq!(each_once(wanted), once);
    }
}
