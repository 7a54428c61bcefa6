//! Names of the entities that facts are about, as keys of the quorum's key-value store.
//!
//! Byte order of keys is an order in which their facts can be applied: an entity sorts behind everything it refers to.
//!
//! ```text
//!  1                              the cluster
//!  2 dir_id[16]                   a disk's node id
//!  3 node_id[4]                   a node's registration
//!  4 topic_id[16]                 a topic
//!  5 topic_id[16] partition[4]    a partition
//!  6 kind[1] id[0|4|16] name      a config entry: kind 0 cluster, 1 broker, 2 topic
//!  6 3 length[4] id name           a config entry of a group
//!  7                              the next producer id
//!  8 topic_id[16] partition[4]    the coordinator of a partition of an internal topic
//!  9 name                         the level of a feature
//! 10 voter_id[8]                  a controller's id that is not used again
//! 11 ...                          security: see `access/fact.rs`
//! 12                              the lineage
//! 13 topic_id[16] partition[4]    a partition's remote log
//! 14 number[8]                    a backup
//! 15                              the backup that the cluster was filled from
//! 16 topic_id[16]                 that a topic is or was in the trash
//! 17 topic_id[16]                 a topic's mirror
//! 18 ...                          the owner of something mirrored: see `mirror/owners.rs`
//! 19 topic_id[16] partition[4]    a partition's committed log start
//! ```

use thalweg_types::{DirId, NodeId, TopicId, TopicIdPartition};

use crate::access::SecurityKey;
use crate::mirror::Owned;
use crate::record::ConfigResource;

/// One entity of the metadata.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Cluster,
    NodeId(DirId),
    Node(NodeId),
    Topic(TopicId),
    Partition(TopicIdPartition),
    Config(ConfigResource, String),
    ProducerIds,
    Coordinator(TopicIdPartition),
    Feature(String),
    RetiredVoter(u64),
    Security(SecurityKey),
    Lineage,
    RemoteLog(TopicIdPartition),
    Backup(u64),
    Restoration,
    Trash(TopicId),
    Mirror(TopicId),
    Owner(String, Owned),
    LogStart(TopicIdPartition),
}

impl Key {
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(24);
        match self {
            Self::Cluster => bytes.push(1),
            Self::NodeId(dir_id) => {
                bytes.push(2);
                bytes.extend(dir_id.0.as_bytes());
            }
            Self::Node(node_id) => {
                bytes.push(3);
                bytes.extend(node_id.0.to_be_bytes());
            }
            Self::Topic(topic_id) => {
                bytes.push(4);
                bytes.extend(topic_id.0.as_bytes());
            }
            Self::Partition(id) => {
                bytes.push(5);
                push_partition(&mut bytes, id);
            }
            Self::Config(resource, name) => {
                bytes.push(6);
                push_resource(&mut bytes, resource);
                bytes.extend(name.as_bytes());
            }
            Self::ProducerIds => bytes.push(7),
            Self::Lineage => bytes.push(12),
            Self::RemoteLog(id) => {
                bytes.push(13);
                push_partition(&mut bytes, id);
            }
            Self::Backup(number) => {
                bytes.push(14);
                bytes.extend(number.to_be_bytes());
            }
            Self::Restoration => bytes.push(15),
            Self::Trash(topic_id) => {
                bytes.push(16);
                bytes.extend(topic_id.0.as_bytes());
            }
            Self::Mirror(topic_id) => {
                bytes.push(17);
                bytes.extend(topic_id.0.as_bytes());
            }
            Self::Owner(source, owned) => {
                bytes.push(18);
                owned.push_key(source, &mut bytes);
            }
            Self::LogStart(id) => {
                bytes.push(19);
                push_partition(&mut bytes, id);
            }
            Self::Coordinator(id) => {
                bytes.push(8);
                push_partition(&mut bytes, id);
            }
            Self::RetiredVoter(voter_id) => {
                bytes.push(10);
                bytes.extend(voter_id.to_be_bytes());
            }
            Self::Feature(name) => {
                bytes.push(9);
                bytes.extend(name.as_bytes());
            }
            Self::Security(key) => {
                bytes.push(11);
                key.push_to(&mut bytes);
            }
        }
        bytes
    }
}

fn push_partition(bytes: &mut Vec<u8>, id: &TopicIdPartition) {
    bytes.extend(id.topic_id.0.as_bytes());
    bytes.extend(id.partition.0.to_be_bytes());
}

fn push_resource(bytes: &mut Vec<u8>, resource: &ConfigResource) {
    match resource {
        ConfigResource::Cluster => bytes.push(0),
        ConfigResource::Broker(node_id) => {
            bytes.push(1);
            bytes.extend(node_id.0.to_be_bytes());
        }
        ConfigResource::Topic(topic_id) => {
            bytes.push(2);
            bytes.extend(topic_id.0.as_bytes());
        }
        ConfigResource::Group(group) => {
            bytes.push(3);
            let length = u32::try_from(group.as_str().len()).unwrap_or(u32::MAX);
            bytes.extend(length.to_be_bytes());
            bytes.extend(group.as_str().as_bytes());
        }
    }
}
