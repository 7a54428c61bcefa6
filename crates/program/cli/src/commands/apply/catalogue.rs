//! The configs that each kind of resource takes.

use thalweg_metadata_core::config::{
    Definition, InvalidConfig, broker_config, cluster_value, group_config, group_value,
    topic_config, topic_value,
};

pub(super) struct Catalogue {
    pub(super) find: fn(&str) -> Option<&'static Definition>,
    /// A config's value as the cluster stores it.
    pub(super) stored: fn(&str, &str) -> Result<String, InvalidConfig>,
}

pub(super) const OF_BROKERS: Catalogue = Catalogue { find: broker_config, stored: cluster_value };
pub(super) const OF_TOPICS: Catalogue = Catalogue { find: topic_config, stored: topic_value };
pub(super) const OF_GROUPS: Catalogue = Catalogue { find: group_config, stored: group_value };

/// Some configs are accepted only because Kafka's tools set them.
pub(super) fn why_without_effect(config: &Definition) -> Option<&'static str> {
    Some(config.doc.strip_prefix("No effect: ")?.trim_end_matches('.'))
}
