//! The cluster itself: its nodes, its feature versions and its controller quorum.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use thalweg_kafka_codec::messages::describe_quorum::{QuorumPartition, QuorumTopic, ReplicaState};
use thalweg_kafka_codec::messages::update_features::FeatureUpdateKey;
use thalweg_kafka_codec::messages::{
    ApiVersionsRequest, DescribeQuorumRequest, MetadataRequest, UnregisterBrokerRequest,
    UpdateFeaturesRequest,
};
use thalweg_types::{Offset, Timestamp};

use super::items::{check, check_code, malformed, present, text};
use super::rounds::{Effect, Target};
use super::{Admin, Results};
use crate::Error;

/// The name under which the metadata log is asked for.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The cluster as its clients see it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterDescription {
    /// The cluster's id.
    pub id: Option<String>,
    /// The node that takes administrative changes. It need not be the active controller.
    pub controller: Option<i32>,
    /// The live nodes, by id.
    pub nodes: Vec<NodeDescription>,
}

/// A node, with its address on the listener that this client uses.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeDescription {
    /// Its id.
    pub id: i32,
    /// Its host name or IP address.
    pub host: String,
    /// Its port.
    pub port: i32,
    /// Its rack, if it has one.
    pub rack: Option<String>,
}

/// One feature of the cluster (KIP-584).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Feature {
    /// The feature versions that the answering node supports.
    pub supported: RangeInclusive<i16>,
    /// The cluster's feature version; 0 is off.
    pub level: i16,
}

/// A feature's new level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FeatureChange {
    /// Raises it.
    Upgrade(i16),
    /// Lowers it, unless metadata would be lost.
    Downgrade(i16),
    /// Lowers it, even if metadata is lost.
    UnsafeDowngrade(i16),
}

/// The state of the controllers' log.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Quorum {
    /// The id of the active controller.
    pub leader: i32,
    /// Its epoch.
    pub leader_epoch: i32,
    /// The end of what is committed.
    pub high_watermark: Offset,
    /// The controllers that vote.
    pub voters: Vec<QuorumMember>,
    /// The nodes that only follow the log.
    pub observers: Vec<QuorumMember>,
}

/// One copy of the controllers' log.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuorumMember {
    /// The id of its node.
    pub id: i32,
    /// `None` if the leader does not know it.
    pub log_end_offset: Option<Offset>,
    /// When it last had the whole log. `None` if the leader does not know.
    pub caught_up_at: Option<Timestamp>,
}

impl Admin {
    /// The cluster's id and its live nodes.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, Error> {
        let request = |_| MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        self.one(Effect::Read, Target::Any, request, |mut response| {
            check_code(response.error_code)?;
            response.brokers.sort_by_key(|node| node.node_id);
            let nodes = response.brokers.into_iter().map(|node| NodeDescription {
                id: node.node_id,
                host: node.host.to_string(),
                port: node.port,
                rack: text(node.rack),
            });
            let (id, controller) = (text(response.cluster_id), present(response.controller_id));
            Ok(ClusterDescription { id, controller, nodes: nodes.collect() })
        })
        .await
    }

    /// The features by name, such as `transaction.version`.
    pub async fn describe_features(&self) -> Result<BTreeMap<String, Feature>, Error> {
        let request = |_| ApiVersionsRequest {
            client_software_name: env!("CARGO_PKG_NAME").into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        self.one(Effect::Read, Target::Controller, request, |response| {
            check_code(response.error_code)?;
            let features = response.supported_features.iter().map(|feature| {
                let finalized =
                    response.finalized_features.iter().find(|it| it.name == feature.name);
                let level = finalized.map_or(0, |it| it.max_version_level);
                let supported = feature.min_version..=feature.max_version;
                (feature.name.to_string(), Feature { supported, level })
            });
            Ok(features.collect())
        })
        .await
    }

    /// Changes feature versions. Clusters from Kafka 4.0 on apply all changes or none.
    pub async fn update_features(&self, changes: &[(&str, FeatureChange)]) -> Results<String> {
        self.each(
            Effect::Write,
            changes.iter().map(|(name, change)| ((*name).to_owned(), *change)).collect(),
            |_| Target::Controller,
            |changes, version| UpdateFeaturesRequest {
                timeout_ms: self.server_timeout_ms(),
                feature_updates: changes
                    .iter()
                    .map(|(name, it)| update(name, *it, version))
                    .collect(),
                validate_only: false,
            },
            |response, changes| {
                check(response.error_code, &response.error_message)?;
                // Later versions have no results: without an error, all were applied.
                let results = changes.iter().map(|(name, _)| {
                    let result = response.results.iter().find(|it| it.feature == name.as_str());
                    (
                        name.clone(),
                        result.map_or(Ok(()), |it| check(it.error_code, &it.error_message)),
                    )
                });
                Ok(results.collect())
            },
        )
        .await
    }

    /// The leader and the members of the controller quorum.
    pub async fn describe_quorum(&self) -> Result<Quorum, Error> {
        let request = |_| {
            let partitions = vec![QuorumPartition { partition_index: 0 }];
            DescribeQuorumRequest {
                topics: vec![QuorumTopic { topic_name: METADATA_TOPIC.into(), partitions }],
            }
        };
        self.one(Effect::Read, Target::Controller, request, |response| {
            check(response.error_code, &response.error_message)?;
            let log = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let log = log.ok_or_else(|| malformed("leaves the metadata log out"))?;
            check(log.error_code, &log.error_message)?;
            Ok(Quorum {
                leader: log.leader_id,
                leader_epoch: log.leader_epoch,
                high_watermark: Offset(log.high_watermark),
                voters: log.current_voters.iter().map(member).collect(),
                observers: log.observers.iter().map(member).collect(),
            })
        })
        .await
    }

    /// Removes a broker that will not return from the cluster's metadata.
    pub async fn unregister_broker(&self, node: i32) -> Result<(), Error> {
        let request = |_| UnregisterBrokerRequest { broker_id: node };
        self.one(Effect::Write, Target::Controller, request, |it| {
            check(it.error_code, &it.error_message)
        })
        .await
    }
}

fn update(name: &str, change: FeatureChange, version: i16) -> FeatureUpdateKey {
    let (upgrade_type, max_version_level) = match change {
        FeatureChange::Upgrade(level) => (1, level),
        FeatureChange::Downgrade(level) => (2, level),
        FeatureChange::UnsafeDowngrade(level) => (3, level),
    };
    let key = FeatureUpdateKey { feature: name.into(), max_version_level, ..Default::default() };
    match version {
        0 => FeatureUpdateKey { allow_downgrade: upgrade_type > 1, ..key },
        _ => FeatureUpdateKey { upgrade_type, ..key },
    }
}

fn member(replica: &ReplicaState) -> QuorumMember {
    QuorumMember {
        id: replica.replica_id,
        log_end_offset: present(replica.log_end_offset).map(Offset),
        caught_up_at: present(replica.last_caught_up_timestamp).map(Timestamp),
    }
}
