//! How topics inherit defaults from the cluster-wide broker configs.

use thalweg_metadata_core::config::{topic_config, topic_configs};

use super::Configs;
use super::loss::TIERING;
use super::plan::Difference;

/// Unlike the other defaults, it is written into a topic, and only into a new one.
pub(super) const TIERING_DEFAULT: &str = "thalweg.remote.storage.default";

/// The cluster-wide broker config that sets the default of a topic config, in the same unit.
pub(super) fn name_for(topic_config_name: &str) -> Option<&'static str> {
    Some(topic_config(topic_config_name)?.synonyms.first()?.name)
}

/// The values that a new topic inherits from these changes to cluster-wide broker configs, under the names of topic configs.
pub(super) fn inherited(changes: &[Difference<String, String>]) -> Configs {
    let configs = topic_configs().iter().filter_map(|config| {
        let default = if config.name == TIERING { TIERING_DEFAULT } else { name_for(config.name)? };
        let change = changes.iter().find(|change| change.key == default)?;
        Some((config.name.to_owned(), change.to.as_deref().or(config.default)?.to_owned()))
    });
    configs.collect()
}
