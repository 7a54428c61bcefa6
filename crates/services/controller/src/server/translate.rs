//! Converts between messages and the metadata core's requests and responses.

use bytes::Bytes;
use thalweg_metadata_core::config::Entry;
use thalweg_metadata_core::{
    AlterConfigs, ConfigAlteration, ConfigChange, ConfigTarget, CreatePartitions, CreateTopic,
    CreatedTopic, DiskPast, Error as Refusal, FeatureUpdate, Flush, GrowTopic, HealthReport,
    Heartbeat, ItemResult, RegisterNode, Registered, RemovedTopic, Seen, TopicReference,
};
use thalweg_metadata_feed::DecodeError;
use thalweg_metadata_feed::codec::{
    endpoint_from_proto, features_from_proto, node_role_from_proto, seen_from_proto, time_to_proto,
    uuid_from_proto, uuid_to_proto,
};
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::internal::metadata::v1 as metadata;
use thalweg_rpc::Error as RpcError;
use thalweg_types::{
    BrokerEpoch, ClusterId, ClusterTime, DirId, ErrorCode, IncarnationId, LogIndex, NodeId,
    PartitionIndex, Timestamp, TopicId, TopicIdPartition,
};
use tonic::Status;

use crate::error::{refused, unreadable};

/// Most items in one request. None of our clients sends more, and each item needs a result.
const ITEMS_MAX: usize = 10_000;

// ---- Nodes ----------------------------------------------------------------------------------------------------------------------

pub(super) fn register_node(request: proto::RegisterNodeRequest) -> Result<RegisterNode, Status> {
    let read = || {
        let cluster_id = request.cluster_id.as_deref();
        let suspect = request.suspect.iter().map(|replica| {
            Ok(TopicIdPartition {
                topic_id: TopicId(uuid_from_proto("topic_id", &replica.topic_id)?),
                partition: PartitionIndex(replica.partition),
            })
        });
        Ok(RegisterNode {
            role: node_role_from_proto(request.role)?,
            dir_id: DirId(uuid_from_proto("dir_id", &request.dir_id)?),
            incarnation: IncarnationId(uuid_from_proto("incarnation", &request.incarnation)?),
            cluster_id: cluster_id
                .map(|id| uuid_from_proto("cluster_id", id).map(ClusterId))
                .transpose()?,
            node_id: request.node_id.map(NodeId),
            accept_empty_dir: request.accept_empty_dir,
            previous_broker_epoch: request.previous_broker_epoch.map(BrokerEpoch),
            endpoints: request
                .endpoints
                .iter()
                .cloned()
                .map(endpoint_from_proto)
                .collect::<Result<_, _>>()?,
            rack: request.rack.clone(),
            features: features_from_proto(&request.features)?,
            sender: None,
            suspect: suspect.collect::<Result<_, _>>()?,
            past: request.past.as_ref().map(disk_past).transpose()?,
        })
    };
    check_count(request.suspect.len())?;
    check_count(request.features.len())?;
    check_count(request.endpoints.len())?;
    check_count(request.past.as_ref().map_or(0, |past| past.incarnations.len()))?;
    read().map_err(|error| unreadable(&error).into())
}

fn disk_past(past: &proto::DiskPast) -> Result<DiskPast, DecodeError> {
    let incarnation = |id: &Bytes| uuid_from_proto("incarnation", id).map(IncarnationId);
    Ok(DiskPast {
        incarnations: past.incarnations.iter().map(incarnation).collect::<Result<_, _>>()?,
        follows: past.follows.as_ref().map(incarnation).transpose()?,
        seen: past.seen.as_ref().map(seen_from_proto).transpose()?.unwrap_or_default(),
    })
}

/// A node that has seen nothing passes the check.
pub(super) fn seen(seen: Option<&metadata::Seen>) -> Result<Seen, Status> {
    let seen = seen.map(seen_from_proto).transpose().map_err(|error| unreadable(&error))?;
    Ok(seen.unwrap_or_default())
}

pub(super) fn registered(
    index: LogIndex,
    registered: Registered,
    time: Option<ClusterTime>,
) -> proto::RegisterNodeResponse {
    proto::RegisterNodeResponse {
        time: Some(time_to_proto(time)),
        cluster_id: uuid_to_proto(registered.cluster_id.0),
        node_id: registered.node_id.0,
        has_gone_back: registered.has_gone_back,
        broker_epoch: match registered.broker_epoch {
            Some(epoch) => epoch.0,
            None => i64::try_from(index.0).unwrap_or(i64::MAX),
        },
    }
}

pub(super) fn heartbeat(request: &proto::HeartbeatRequest) -> Heartbeat {
    Heartbeat {
        node_id: NodeId(request.node_id),
        broker_epoch: BrokerEpoch(request.broker_epoch),
        applied: LogIndex(request.applied_index),
        want_shutdown: request.want_shutdown,
        others_applied: None,
    }
}

pub(super) fn health(request: &proto::HeartbeatRequest) -> Result<HealthReport, Status> {
    check_count(request.unreachable.len())?;
    Ok(HealthReport {
        is_clock_wrong: false,
        disk_filling: request.disk_filling,
        disk_full: request.disk_full,
        log_dir_failed: request.log_dir_failed,
        disk_wait_ms: request.disk_wait_ms,
        flush: request.flush.map(|proto::Flush { ms, bytes }| Flush { ms, bytes }),
        unreachable: request.unreachable.iter().copied().map(NodeId).collect(),
    })
}

// ---- Topics ---------------------------------------------------------------------------------------------------------------------

pub(super) fn new_topics(
    topics: Vec<proto::NewTopic>,
    new_topic_id: impl Fn() -> TopicId,
) -> Result<Vec<CreateTopic>, Status> {
    check_count(topics.len())?;
    topics.into_iter().map(|topic| new_topic(topic, new_topic_id())).collect()
}

fn new_topic(topic: proto::NewTopic, new_topic_id: TopicId) -> Result<CreateTopic, Status> {
    let mut assignments = std::collections::BTreeMap::new();
    for assignment in topic.assignments {
        let partition = PartitionIndex(assignment.partition);
        if assignments.insert(partition, node_ids(assignment.replicas)).is_some() {
            let message = format!("topic {:?} assigns partition {partition} twice", topic.name);
            let code = ErrorCode::InvalidReplicaAssignment;
            return Err(RpcError::new(code, message).not_applied().into());
        }
    }
    Ok(CreateTopic {
        partition_count: topic.partition_count,
        // A factor that does not fit an `i16` becomes one that the core refuses.
        replication_factor: i16::try_from(topic.replication_factor).unwrap_or(i16::MIN),
        assignments,
        configs: topic.configs.into_iter().map(|entry| (entry.name, entry.value)).collect(),
        name: topic.name,
        new_topic_id,
    })
}

pub(super) fn created((name, result): (String, ItemResult<CreatedTopic>)) -> proto::CreatedTopic {
    match result {
        Ok(topic) => proto::CreatedTopic {
            name,
            topic_id: uuid_to_proto(topic.topic_id.0),
            partition_count: topic.partition_count,
            replication_factor: i32::from(topic.replication_factor),
            configs: topic.configs.into_iter().map(described).collect(),
            error: None,
        },
        Err(refusal) => {
            proto::CreatedTopic { name, error: refusal.to_detail(), ..Default::default() }
        }
    }
}

fn described(entry: Entry) -> proto::DescribedConfig {
    proto::DescribedConfig {
        name: entry.name.to_owned(),
        value: entry.value,
        source: i32::from(entry.source.wire_code()),
        read_only: entry.read_only,
    }
}

pub(super) fn topic_references(
    topics: Vec<proto::TopicReference>,
) -> Result<Vec<TopicReference>, Status> {
    use proto::topic_reference::Reference;
    check_count(topics.len())?;
    topics
        .into_iter()
        .map(|topic| match topic.reference {
            Some(Reference::Name(name)) => Ok(TopicReference::Name(name)),
            Some(Reference::TopicId(id)) => uuid_from_proto("topic_id", &id)
                .map(|id| TopicReference::Id(TopicId(id)))
                .map_err(|error| unreadable(&error).into()),
            None => Err(missing("a topic to delete needs a name or an id")),
        })
        .collect()
}

pub(super) fn deleted(
    (asked, result): (TopicReference, ItemResult<RemovedTopic>),
) -> proto::DeletedTopic {
    match (result, asked) {
        (Ok(topic), _) => proto::DeletedTopic {
            name: topic.name.to_string(),
            topic_id: uuid_to_proto(topic.topic_id.0),
            error: None,
        },
        (Err(refusal), TopicReference::Name(name)) => {
            proto::DeletedTopic { name, error: refusal.to_detail(), ..Default::default() }
        }
        (Err(refusal), TopicReference::Id(id)) => proto::DeletedTopic {
            topic_id: uuid_to_proto(id.0),
            error: refusal.to_detail(),
            ..Default::default()
        },
    }
}

pub(super) fn create_partitions(
    request: proto::CreatePartitionsRequest,
    now: Timestamp,
) -> CreatePartitions {
    let topics = request.topics.into_iter().map(|topic| GrowTopic {
        name: topic.name,
        partition_count: topic.partition_count,
        assignments: topic
            .assignments
            .into_iter()
            .map(|assignment| node_ids(assignment.replicas))
            .collect(),
    });
    CreatePartitions { topics: topics.collect(), now, validate_only: request.validate_only }
}

// ---- Configs --------------------------------------------------------------------------------------------------------------------

pub(super) fn alter_configs(request: proto::AlterConfigsRequest) -> Result<AlterConfigs, Status> {
    use proto::config_target::Target;
    check_count(request.resources.len())?;
    let resources = request.resources.into_iter().map(|alteration| {
        let target = match alteration.target.and_then(|target| target.target) {
            Some(Target::Cluster(_)) => ConfigTarget::Cluster,
            Some(Target::Broker(id)) => ConfigTarget::Broker(NodeId(id)),
            Some(Target::Topic(name)) => ConfigTarget::Topic(name),
            Some(Target::Group(group)) => ConfigTarget::Group(group.into()),
            None => return Err(missing("a config change needs a target")),
        };
        let changes =
            alteration.changes.into_iter().map(config_change).collect::<Result<_, _>>()?;
        Ok(ConfigAlteration { target, changes, replace: alteration.replace })
    });
    Ok(AlterConfigs {
        resources: resources.collect::<Result<_, _>>()?,
        validate_only: request.validate_only,
    })
}

fn config_change(change: proto::ConfigChange) -> Result<ConfigChange, Status> {
    use proto::ConfigEdit;
    let name = change.name;
    let Ok(edit) = ConfigEdit::try_from(change.edit) else {
        return Err(RpcError::invalid_request("unknown kind of config edit").not_applied().into());
    };
    match (edit, change.value) {
        (ConfigEdit::Unspecified, Some(value)) => Ok(ConfigChange::Set { name, value }),
        (ConfigEdit::Unspecified, None) => Ok(ConfigChange::Delete { name }),
        (ConfigEdit::Append, Some(items)) => Ok(ConfigChange::Append { name, items }),
        (ConfigEdit::Subtract, Some(items)) => Ok(ConfigChange::Subtract { name, items }),
        (ConfigEdit::Append | ConfigEdit::Subtract, None) => {
            Err(missing("appending to or subtracting from a list config needs a value"))
        }
    }
}

pub(super) fn feature_updates(
    updates: Vec<proto::FeatureUpdate>,
) -> Result<Vec<FeatureUpdate>, Status> {
    check_count(updates.len())?;
    let update = |update: proto::FeatureUpdate| {
        let level = i16::try_from(update.level).map_err(|_| {
            let message =
                format!("level {} of feature {:?} is out of range", update.level, update.name);
            Status::from(RpcError::new(ErrorCode::InvalidUpdateVersion, message).not_applied())
        })?;
        Ok(FeatureUpdate { name: update.name, level, may_lower: update.downgrade })
    };
    updates.into_iter().map(update).collect()
}

// ---- Parts ----------------------------------------------------------------------------------------------------------------------

/// Encodes the refusal of one item for a response.
pub(super) trait ToDetail {
    fn to_detail(&self) -> Option<ErrorDetail>;
}

impl ToDetail for Refusal {
    fn to_detail(&self) -> Option<ErrorDetail> {
        Some(refused(self).to_detail())
    }
}

impl ToDetail for Option<Refusal> {
    fn to_detail(&self) -> Option<ErrorDetail> {
        self.as_ref().and_then(ToDetail::to_detail)
    }
}

pub(super) fn node_ids(ids: Vec<i32>) -> Vec<NodeId> {
    ids.into_iter().map(NodeId).collect()
}

pub(super) fn missing(what: &str) -> Status {
    RpcError::invalid_request(what).not_applied().into()
}

pub(super) fn check_count(items: usize) -> Result<(), Status> {
    if items > ITEMS_MAX {
        let message = format!("too many items in the request: {items}, the limit is {ITEMS_MAX}");
        return Err(RpcError::invalid_request(message).not_applied().into());
    }
    Ok(())
}
