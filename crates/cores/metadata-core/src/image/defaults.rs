//! The defaults that depend on when a cluster was created. An upgrade changes none of them (ADR 38).
//!
//! A default replication factor may be more than the cluster has brokers for. The partition then remembers it in a [`FactorRange`].

use super::Image;
use crate::features::{FACTOR_RANGE_LEVEL, THALWEG_VERSION};
use crate::record::NodeRole;

/// With three replicas, a partition takes writes while one broker is down, and has each record on two disks even then.
pub(crate) const REPLICATION_FACTOR: i16 = 3;

/// What a cluster does where no setting says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Defaults {
    /// A topic has one replica, and leaders stay where a failover has put them. Releases up to 0.3.0 created such clusters.
    #[default]
    Unreplicated,
    /// A topic has up to three replicas, and leadership returns to the preferred leaders.
    Replicated,
    /// The controller also moves replicas by itself, and consumers may read in their rack. Releases after 0.4.0 create such clusters.
    Balanced,
}

/// The bounds within which a partition's replication factor follows the number of brokers (BAL10).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct FactorRange {
    /// The factor that it began with, or 1 for the audit log. A decommission may lower the factor to this again.
    pub min: u16,
    /// The factor that it was meant to have. It is above `min`.
    pub max: u16,
}

impl Image {
    /// The default of `default.replication.factor`.
    pub(crate) fn default_replication_factor(&self) -> i16 {
        self.within_brokers(self.full_replication_factor())
    }

    /// The same with enough brokers.
    pub(crate) fn full_replication_factor(&self) -> i16 {
        match self.defaults {
            Defaults::Unreplicated => 1,
            Defaults::Replicated | Defaults::Balanced => REPLICATION_FACTOR,
        }
    }

    /// The range of a partition that has `min` replicas, and was meant to have `max`.
    pub(crate) fn factor_range(&self, min: usize, max: usize) -> Option<FactorRange> {
        let range = FactorRange { min: min.try_into().ok()?, max: max.try_into().ok()? };
        (min < max && self.feature_level(THALWEG_VERSION) >= FACTOR_RANGE_LEVEL).then_some(range)
    }

    /// The default of `auto.leader.rebalance.enable`.
    pub(crate) fn returns_leaders_by_default(&self) -> bool {
        self.defaults >= Defaults::Replicated
    }

    /// The default of `controller.balance.replicas`.
    pub(crate) fn balances_by_default(&self) -> bool {
        self.defaults >= Defaults::Balanced
    }

    /// Whether the default of `replica.selector.class` is the selector that goes by racks.
    pub(crate) fn reads_by_rack_by_default(&self) -> bool {
        self.defaults >= Defaults::Balanced
    }

    /// Lowers a replication factor that nobody has asked for to the number of brokers that can take a replica.
    ///
    /// A replicated cluster counts a broker that is down. Otherwise a topic that is created during a restart would begin with too few replicas.
    pub(crate) fn within_brokers(&self, replication_factor: i16) -> i16 {
        let brokers = self.nodes().filter(|node| {
            node.role == NodeRole::Broker
                && !self.is_cordoned(node.id)
                && (node.is_live() || self.defaults >= Defaults::Replicated)
        });
        replication_factor.min(i16::try_from(brokers.count()).unwrap_or(i16::MAX)).max(1)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::NodeId;

    use super::*;
    use crate::config::{BrokerConfig, StaticConfigs};

    #[test]
    fn only_new_clusters_read_by_rack_without_a_selector() {
        let reads_by_rack = |defaults| {
            let image = Image { defaults, ..Image::default() };
            BrokerConfig::resolve(&image, NodeId(1), &StaticConfigs::default()).reads_by_rack
        };
        let ages = [Defaults::Unreplicated, Defaults::Replicated, Defaults::Balanced];
        assert_eq!(ages.map(reads_by_rack), [false, false, true]);
    }
}
