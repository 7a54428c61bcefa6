//! Where things are: Metadata, DescribeCluster and FindCoordinator.

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::describe_cluster::DescribeClusterBroker;
use thalweg_kafka::messages::find_coordinator::Coordinator;
use thalweg_kafka::messages::metadata::{
    MetadataRequestTopic, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use thalweg_kafka::messages::{
    DescribeClusterResponse, FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest,
    MetadataResponse,
};
use thalweg_log_core::LogConfig;
use thalweg_types::NodeId;

use super::Asked;
use crate::network::{PIPE_PORT, Way, pipe_host};
use crate::state::{State, Topic, TopicKey};

const CLUSTER_ID: &str = "thalweg-test-broker-00";

/// First version of FindCoordinator for several keys (KIP-699).
const MANY_KEYS_SINCE: i16 = 4;

impl Asked<'_> {
    pub(super) fn metadata(self, state: &mut State, request: MetadataRequest) -> MetadataResponse {
        let nodes = state.running_nodes();
        // Version 0 has no null, and asks for all topics with an empty list.
        let wanted = request.topics.filter(|list| !list.is_empty() || self.context.api_version > 0);
        let may_create =
            request.allow_auto_topic_creation && self.node.shared.options.creates_topics;
        let topics = match wanted {
            None => state.topics.iter().map(|topic| described(topic, &nodes)).collect(),
            Some(wanted) => {
                wanted.into_iter().map(|one| self.topic(state, one, may_create)).collect()
            }
        };
        let brokers = nodes.iter().map(|id| {
            let (host, port) = self.endpoint(state, *id);
            MetadataResponseBroker { node_id: id.0, host, port, rack: None }
        });
        MetadataResponse {
            brokers: brokers.collect(),
            cluster_id: Some(CLUSTER_ID.into()),
            controller_id: self.node.id.0,
            topics,
            ..Default::default()
        }
    }

    fn topic(
        self,
        state: &mut State,
        wanted: MetadataRequestTopic,
        may_create: bool,
    ) -> MetadataResponseTopic {
        let nodes = state.running_nodes();
        let key = TopicKey::of(wanted.name.as_deref().unwrap_or_default(), wanted.topic_id);
        let created = match key {
            TopicKey::Name(name) if may_create && state.topics.get(key).is_err() => {
                let partitions = self.node.shared.options.partitions;
                let created = state.create_topic(name, partitions, LogConfig::default());
                created.map(drop).map_err(|(code, _)| code)
            }
            _ => Ok(()),
        };
        let found =
            created.and_then(|()| state.topics.get(key).map(|topic| described(topic, &nodes)));
        found.unwrap_or_else(|code| MetadataResponseTopic {
            error_code: code.code(),
            name: Some(wanted.name.unwrap_or_default()),
            topic_id: wanted.topic_id,
            ..Default::default()
        })
    }

    pub(super) fn describe_cluster(self, state: &State) -> DescribeClusterResponse {
        let brokers = state.running_nodes().into_iter().map(|id| {
            let (host, port) = self.endpoint(state, id);
            DescribeClusterBroker { broker_id: id.0, host, port, ..Default::default() }
        });
        DescribeClusterResponse {
            cluster_id: CLUSTER_ID.into(),
            controller_id: self.node.id.0,
            brokers: brokers.collect(),
            ..Default::default()
        }
    }

    pub(super) fn find_coordinator(
        self,
        state: &State,
        request: FindCoordinatorRequest,
    ) -> FindCoordinatorResponse {
        let (node_id, (host, port)) =
            (state.coordinator.0, self.endpoint(state, state.coordinator));
        if self.context.api_version < MANY_KEYS_SINCE {
            return FindCoordinatorResponse { node_id, host, port, ..Default::default() };
        }
        let coordinators = request.coordinator_keys.into_iter().map(|key| Coordinator {
            key,
            node_id,
            host: host.clone(),
            port,
            error_code: 0,
            error_message: None,
        });
        FindCoordinatorResponse { coordinators: coordinators.collect(), ..Default::default() }
    }

    /// The host and port of a node, for the transport (pipe or socket) that this client uses.
    fn endpoint(self, state: &State, node: NodeId) -> (KafkaString, i32) {
        match state.nodes[&node].socket.filter(|_| self.node.way == Way::Socket) {
            Some(address) => (address.ip().to_string().into(), address.port().into()),
            None => (pipe_host(node).into(), PIPE_PORT.into()),
        }
    }
}

/// Every running node counts as an in-sync replica.
fn described(topic: &Topic, nodes: &[NodeId]) -> MetadataResponseTopic {
    let replicas: Vec<_> = nodes.iter().map(|id| id.0).collect();
    let partitions = topic.logs.iter().zip(0..).map(|(log, index)| MetadataResponsePartition {
        partition_index: index,
        leader_id: log.leader().0,
        leader_epoch: log.rules().leader_epoch().0,
        replica_nodes: replicas.clone(),
        isr_nodes: replicas.clone(),
        ..Default::default()
    });
    MetadataResponseTopic {
        name: Some((&topic.name).into()),
        topic_id: topic.id.0,
        partitions: partitions.collect(),
        ..Default::default()
    }
}
