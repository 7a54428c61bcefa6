//! The parts of an image: positions, nodes, topics.

use thalweg_types::{BrokerEpoch, ControllerEpoch, LogIndex, TopicIdPartition};

use super::{FactorRange, Node, Partition, Position, Topic};
use crate::key::Key;
use crate::record::{Endpoint, Registration};

impl Position {
    /// Before the first entry.
    pub const START: Self = Self { index: LogIndex::ZERO, controller_epoch: ControllerEpoch(0) };
}

impl Node {
    pub(super) fn registered(registration: &Registration, index: LogIndex) -> Self {
        let Registration { node_id, role, dir_id, incarnation, .. } = *registration;
        let at = BrokerEpoch(i64::try_from(index.0).unwrap_or(i64::MAX));
        Self {
            id: node_id,
            role,
            dir_id,
            incarnation,
            broker_epoch: registration.broker_epoch.unwrap_or(at),
            endpoints: registration.endpoints.clone(),
            rack: registration.rack.clone(),
            features: registration.features.clone(),
            fingerprint: registration.fingerprint,
            fenced: registration.fenced,
            shutting_down_at: registration.shutting_down_at,
            degraded: registration.degraded,
        }
    }

    pub(crate) fn registration(&self) -> Registration {
        Registration {
            node_id: self.id,
            role: self.role,
            dir_id: self.dir_id,
            incarnation: self.incarnation,
            broker_epoch: Some(self.broker_epoch),
            endpoints: self.endpoints.clone(),
            rack: self.rack.clone(),
            features: self.features.clone(),
            fingerprint: self.fingerprint,
            fenced: self.fenced,
            shutting_down_at: self.shutting_down_at,
            degraded: self.degraded,
        }
    }

    /// Whether it may lead and be in sync.
    pub fn is_live(&self) -> bool {
        !self.fenced && self.shutting_down_at.is_none()
    }

    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener)
    }
}

impl Topic {
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).unwrap_or(i32::MAX)
    }

    /// That of the first partition, which new partitions get too.
    pub fn replication_factor(&self) -> i16 {
        let replicas = self.partitions.values().next().map_or(0, Partition::replication_factor);
        i16::try_from(replicas).unwrap_or(i16::MAX)
    }

    /// That of the first partition, likewise.
    pub fn factor_range(&self) -> Option<FactorRange> {
        self.partitions.values().next()?.factor_range
    }

    pub(super) fn partition_keys(&self) -> impl Iterator<Item = Key> {
        let topic_id = self.id;
        self.partitions.keys().map(move |partition| {
            Key::Partition(TopicIdPartition { topic_id, partition: *partition })
        })
    }
}
