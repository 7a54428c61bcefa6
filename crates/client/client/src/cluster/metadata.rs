//! An immutable view of the cluster: its nodes, and the topics that this client uses.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_kafka_codec::messages::MetadataResponse;
use thalweg_kafka_codec::messages::metadata::MetadataResponseTopic;
use thalweg_types::{ErrorCode, LeaderEpoch, NodeId, TopicId, TopicName, TopicPartition};

use super::Address;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Metadata {
    pub(crate) cluster_id: Option<Arc<str>>,
    /// The node that takes administrative changes.
    pub(crate) controller: Option<NodeId>,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    /// Each tracked topic that has been asked for, or why the cluster does not describe it.
    pub(crate) topics: BTreeMap<TopicName, Result<Arc<TopicMetadata>, ErrorCode>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) address: Address,
    pub(crate) rack: Option<Arc<str>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TopicMetadata {
    /// Zero in clusters without topic ids.
    pub(crate) id: TopicId,
    pub(crate) is_internal: bool,
    /// By index. Never empty.
    pub(crate) partitions: Vec<PartitionMetadata>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartitionMetadata {
    pub(crate) leader: Option<NodeId>,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) replicas: Vec<NodeId>,
}

impl Metadata {
    pub(crate) fn topic(&self, name: &str) -> Option<&Arc<TopicMetadata>> {
        self.topics.get(name)?.as_ref().ok()
    }

    pub(crate) fn partition(&self, partition: &TopicPartition) -> Option<&PartitionMetadata> {
        let index = usize::try_from(partition.partition.0).ok()?;
        self.topic(partition.topic.as_str())?.partitions.get(index)
    }

    /// The view after `response`. A node may lag behind, so a partition keeps its leader if the response has an older epoch (KIP-320).
    pub(super) fn updated(&self, response: MetadataResponse) -> Self {
        let cluster_id = response.cluster_id.map(Arc::<str>::from);
        let is_same_cluster = cluster_id == self.cluster_id;
        let nodes = response.brokers.into_iter().filter_map(|node| {
            let address = Address::advertised(&node.host, node.port).ok()?;
            Some((NodeId(node.node_id), Node { address, rack: node.rack.map(Arc::from) }))
        });
        let topics = response.topics.into_iter().filter_map(|topic| {
            let name = TopicName::new(topic.name.as_deref()?).ok()?;
            let known = self.topic(name.as_str()).filter(|_| is_same_cluster);
            Some((name, TopicMetadata::read(topic, known)))
        });
        Self {
            controller: (response.controller_id >= 0).then_some(NodeId(response.controller_id)),
            nodes: nodes.collect(),
            topics: topics.collect(),
            cluster_id,
        }
    }

    /// The view with the leader that an error response named (KIP-951). `None` if the view would not change.
    pub(super) fn with_leader(
        &self,
        partition: &TopicPartition,
        leader: NodeId,
        leader_epoch: LeaderEpoch,
    ) -> Option<Self> {
        if !self.nodes.contains_key(&leader)
            || self.partition(partition)?.leader_epoch >= leader_epoch
        {
            return None;
        }
        let mut next = self.clone();
        let topic = Arc::make_mut(next.topics.get_mut(&partition.topic)?.as_mut().ok()?);
        let changed = topic.partitions.get_mut(usize::try_from(partition.partition.0).ok()?)?;
        (changed.leader, changed.leader_epoch) = (Some(leader), leader_epoch);
        Some(next)
    }
}

impl TopicMetadata {
    fn read(
        topic: MetadataResponseTopic,
        known: Option<&Arc<Self>>,
    ) -> Result<Arc<Self>, ErrorCode> {
        match ErrorCode::from_code(topic.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None if topic.partitions.is_empty() => {
                return Err(ErrorCode::LeaderNotAvailable);
            }
            ErrorCode::None => {}
            code => return Err(code),
        }
        let id = TopicId(topic.topic_id);
        let unknown =
            PartitionMetadata { leader: None, leader_epoch: LeaderEpoch::NONE, replicas: vec![] };
        // Without an id, a re-created topic cannot be distinguished from a stale view of the topic.
        let known = known.filter(|known| known.id == id && !id.is_zero());
        let mut partitions = known.map(|known| known.partitions.clone()).unwrap_or_default();
        partitions.resize(partitions.len().max(topic.partitions.len()), unknown);
        for new in topic.partitions {
            let index = usize::try_from(new.partition_index).ok();
            let Some(old) = index.and_then(|index| partitions.get_mut(index)) else { continue };
            let leader_epoch = LeaderEpoch(new.leader_epoch);
            if leader_epoch >= old.leader_epoch || leader_epoch == LeaderEpoch::NONE {
                *old = PartitionMetadata {
                    leader: (new.leader_id >= 0).then_some(NodeId(new.leader_id)),
                    leader_epoch,
                    replicas: new.replica_nodes.into_iter().map(NodeId).collect(),
                };
            }
        }
        Ok(Arc::new(Self { id, is_internal: topic.is_internal, partitions }))
    }
}

#[cfg(test)]
mod tests {
    use thalweg_kafka_codec::messages::metadata::MetadataResponsePartition;
    use thalweg_types::Uuid;

    use super::*;

    fn response(id: u8, leaders_and_epochs: &[(i32, i32)]) -> MetadataResponse {
        let partitions =
            (0..).zip(leaders_and_epochs).map(|(index, &(leader_id, leader_epoch))| {
                MetadataResponsePartition {
                    partition_index: index,
                    leader_id,
                    leader_epoch,
                    ..Default::default()
                }
            });
        let topic = MetadataResponseTopic {
            name: Some("t".into()),
            topic_id: Uuid::from_bytes([id; 16]),
            partitions: partitions.collect(),
            ..Default::default()
        };
        MetadataResponse { topics: vec![topic], ..Default::default() }
    }

    fn leaders(metadata: &Metadata) -> Vec<i32> {
        metadata.topic("t").unwrap().partitions.iter().map(|it| it.leader.unwrap().0).collect()
    }

    #[test]
    fn a_lagging_node_takes_back_neither_leaders_nor_partitions() {
        let known = Metadata::default().updated(response(1, &[(1, 5), (1, 5), (1, 0)]));
        assert_eq!(leaders(&known.updated(response(1, &[(2, 4), (2, 6)]))), [1, 2, 1]);
    }

    #[test]
    fn a_topic_that_was_created_again_starts_with_new_epochs() {
        let known = Metadata::default().updated(response(1, &[(1, 5), (1, 5)]));
        assert_eq!(leaders(&known.updated(response(2, &[(2, 0)]))), [2]);
    }
}
