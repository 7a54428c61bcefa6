//! From facts to messages.

use thalweg_metadata_core::{
    ConfigResource, Defaults, Degradation, Endpoint, LeaderRecovery, NodeRole, Partition, Record,
    Registration, SupportedFeatures,
};
use thalweg_proto::internal::metadata::v1::{self as proto, record::Fact};
use thalweg_types::{Durability, NodeId};

use super::{lineage_to_proto, remote_logs, security, uuid_to_proto};

pub fn record_to_proto(record: &Record) -> proto::Record {
    let fact = match record {
        Record::ClusterCreated { cluster_id, defaults } => {
            Fact::ClusterCreated(proto::ClusterCreated {
                cluster_id: uuid_to_proto(cluster_id.0),
                replicated: *defaults >= Defaults::Replicated,
                balanced: *defaults >= Defaults::Balanced,
            })
        }
        Record::NodeIdAllocated { dir_id, node_id } => {
            let dir_id = uuid_to_proto(dir_id.0);
            Fact::NodeIdAllocated(proto::NodeIdAllocated { dir_id, node_id: node_id.0 })
        }
        Record::NodeRegistered(registration) => Fact::NodeRegistered(registered(registration)),
        Record::NodeUnfenced { node_id } => {
            Fact::NodeUnfenced(proto::NodeUnfenced { node_id: node_id.0 })
        }
        Record::NodeFenced { node_id } => {
            Fact::NodeFenced(proto::NodeFenced { node_id: node_id.0 })
        }
        Record::NodeShuttingDown { node_id } => {
            Fact::NodeShuttingDown(proto::NodeShuttingDown { node_id: node_id.0 })
        }
        Record::BrokerDegraded { node_id, cause } => {
            let cause = degradation(*cause).into();
            Fact::BrokerDegraded(proto::BrokerDegraded { node_id: node_id.0, cause })
        }
        Record::NodeUnregistered { node_id } => {
            Fact::NodeUnregistered(proto::NodeUnregistered { node_id: node_id.0 })
        }
        Record::TopicCreated { topic_id, name } => Fact::TopicCreated(proto::TopicCreated {
            topic_id: uuid_to_proto(topic_id.0),
            name: name.as_str().to_owned(),
        }),
        Record::PartitionRegistered { topic_id, partition, state } => {
            Fact::PartitionRegistered(proto::PartitionRegistered {
                topic_id: uuid_to_proto(topic_id.0),
                partition: partition.0,
                state: Some(partition_to_proto(state)),
            })
        }
        Record::PartitionChanged { topic_id, partition, state } => {
            Fact::PartitionChanged(proto::PartitionChanged {
                topic_id: uuid_to_proto(topic_id.0),
                partition: partition.0,
                state: Some(partition_to_proto(state)),
            })
        }
        Record::LogStartMoved { id, log_start } => {
            Fact::LogStartMoved(super::log_starts::fact_to_proto(*id, *log_start))
        }
        Record::CoordinatorAssigned { topic_id, partition, node, epoch } => {
            Fact::CoordinatorAssigned(proto::CoordinatorAssigned {
                topic_id: uuid_to_proto(topic_id.0),
                partition: partition.0,
                node_id: node.map(|node| node.0),
                coordinator_epoch: epoch.0,
            })
        }
        Record::TopicTrashed { topic_id, name, at } => Fact::TopicTrashed(proto::TopicTrashed {
            topic_id: uuid_to_proto(topic_id.0),
            name: name.to_string(),
            at: at.0,
        }),
        Record::TopicRestored { topic_id, name, epochs } => {
            Fact::TopicRestored(proto::TopicRestored {
                topic_id: uuid_to_proto(topic_id.0),
                name: name.to_string(),
                epochs: epochs.iter().map(|epoch| epoch.0).collect(),
            })
        }
        Record::TopicDeleted { topic_id } => {
            Fact::TopicDeleted(proto::TopicDeleted { topic_id: uuid_to_proto(topic_id.0) })
        }
        Record::ConfigSet { resource, name, value } => Fact::ConfigSet(proto::ConfigSet {
            resource: Some(config_resource(resource)),
            name: name.clone(),
            value: value.clone(),
        }),
        Record::ConfigRemoved { resource, name } => Fact::ConfigRemoved(proto::ConfigRemoved {
            resource: Some(config_resource(resource)),
            name: name.clone(),
        }),
        Record::Security(fact) => Fact::Security(security::fact_to_proto(fact)),
        Record::LineageSet(lineage) => Fact::LineageSet(lineage_to_proto(lineage)),
        Record::RemoteLogChanged { id, remote_log } => {
            Fact::ArchiveChanged(remote_logs::remote_log_to_proto(*id, remote_log))
        }
        Record::RemoteLogRemoved { id } => Fact::ArchiveRemoved(remote_logs::id_to_proto(*id)),
        Record::BackupChanged(backup) => Fact::BackupChanged(remote_logs::backup_to_proto(backup)),
        Record::BackupRemoved { number } => Fact::BackupRemoved(*number),
        Record::RestorationChanged(it) => {
            Fact::RestorationChanged(remote_logs::restoration_to_proto(it))
        }
        Record::OwnerChanged(it) => Fact::OwnerChanged(super::mirrors::ownership_to_proto(it)),
        Record::MirrorChanged { topic_id, mirror } => Fact::MirrorChanged(proto::MirrorChanged {
            topic_id: uuid_to_proto(topic_id.0),
            link: Some(super::mirrors::link_to_proto(mirror)),
        }),
        Record::VoterRetired { voter_id } => {
            Fact::VoterRetired(proto::VoterRetired { voter_id: *voter_id })
        }
        Record::FeatureSet { name, level } => {
            Fact::FeatureSet(proto::FeatureSet { name: name.clone(), level: i32::from(*level) })
        }
        Record::ProducerIdsAllocated { next_producer_id } => {
            Fact::ProducerIdsAllocated(proto::ProducerIdsAllocated {
                next_producer_id: next_producer_id.0,
            })
        }
    };
    proto::Record { fact: Some(fact) }
}

fn registered(registration: &Registration) -> proto::NodeRegistered {
    proto::NodeRegistered {
        node_id: registration.node_id.0,
        role: node_role_to_proto(registration.role).into(),
        dir_id: uuid_to_proto(registration.dir_id.0),
        incarnation: uuid_to_proto(registration.incarnation.0),
        broker_epoch: registration.broker_epoch.map(|epoch| epoch.0),
        endpoints: registration.endpoints.iter().map(endpoint_to_proto).collect(),
        rack: registration.rack.clone(),
        features: features_to_proto(&registration.features),
        fingerprint: registration.fingerprint.map(|it| it.0.to_vec().into()).unwrap_or_default(),
        fenced: registration.fenced,
        shutting_down_at: registration.shutting_down_at.map(|index| index.0),
        degraded: degradation(registration.degraded).into(),
    }
}

fn degradation(cause: Option<Degradation>) -> proto::Degradation {
    match cause {
        None => proto::Degradation::Unspecified,
        Some(Degradation::DiskFull) => proto::Degradation::DiskFull,
        Some(Degradation::DiskHangs) => proto::Degradation::DiskHangs,
        Some(Degradation::DiskSlow) => proto::Degradation::DiskSlow,
        Some(Degradation::DiskDead) => proto::Degradation::DiskDead,
        Some(Degradation::ClockWrong) => proto::Degradation::ClockWrong,
        Some(Degradation::CutOff) => proto::Degradation::CutOff,
    }
}

pub fn features_to_proto(features: &SupportedFeatures) -> Vec<proto::SupportedFeature> {
    let messages = features.iter().map(|(name, levels)| proto::SupportedFeature {
        name: name.to_owned(),
        level_min: (*levels.start()).into(),
        level_max: (*levels.end()).into(),
    });
    messages.collect()
}

pub fn node_role_to_proto(role: NodeRole) -> proto::NodeRole {
    match role {
        NodeRole::Broker => proto::NodeRole::Broker,
        NodeRole::Coordinator => proto::NodeRole::Coordinator,
        NodeRole::Gateway => proto::NodeRole::Gateway,
    }
}

pub fn endpoint_to_proto(endpoint: &Endpoint) -> proto::Endpoint {
    proto::Endpoint {
        listener: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: u32::from(endpoint.port),
    }
}

/// One partition's registration, whole.
pub fn partition_to_proto(state: &Partition) -> proto::Partition {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|id| id.0).collect();
    let durability = match state.durability {
        Durability::Fsync => proto::Durability::Fsync,
        Durability::Replicated => proto::Durability::Replicated,
    };
    let recovery = match state.recovery {
        LeaderRecovery::Recovered => proto::LeaderRecovery::Recovered,
        LeaderRecovery::Recovering => proto::LeaderRecovery::Recovering,
    };
    proto::Partition {
        replicas: ids(&state.replicas),
        adding: ids(&state.adding),
        removing: ids(&state.removing),
        isr: ids(&state.isr),
        elr: ids(&state.elr),
        leader: state.leader.map(|id| id.0),
        leader_epoch: state.leader_epoch.0,
        partition_epoch: state.partition_epoch.0,
        min_isr: state.min_isr,
        durability: durability.into(),
        recovery: recovery.into(),
        unclean_epoch: state.unclean_epoch.map(|epoch| epoch.0),
        unproven: ids(&state.unproven),
        added_at_ms: state.added_at.map(|time| time.0),
        factor_range: state
            .factor_range
            .map(|it| proto::FactorRange { min: it.min.into(), max: it.max.into() }),
    }
}

fn config_resource(resource: &ConfigResource) -> proto::ConfigResource {
    use proto::config_resource::{Cluster, Resource};
    let resource = match resource {
        ConfigResource::Cluster => Resource::Cluster(Cluster {}),
        ConfigResource::Broker(id) => Resource::Broker(id.0),
        ConfigResource::Topic(id) => Resource::Topic(uuid_to_proto(id.0)),
        ConfigResource::Group(group) => Resource::Group(group.to_string()),
    };
    proto::ConfigResource { resource: Some(resource) }
}
