//! The minimum compaction lag must not exceed the maximum, as in Kafka.

use super::{InvalidConfig, StaticConfigs, broker_config, topic_config, value_on};
use crate::image::Image;
use crate::record::{ConfigResource, Record};

const OF_TOPICS: [&str; 2] = ["min.compaction.lag.ms", "max.compaction.lag.ms"];
const OF_BROKERS: [&str; 2] =
    ["log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"];

/// Checks only if `records` set one of the two. Release 0.1.0 stored any pair, and that must not block other changes.
/// Removals among `records` must already be applied to `image`.
pub(crate) fn check_compaction_lags(
    image: &Image,
    resource: &ConfigResource,
    records: &[Record],
    settings: &StaticConfigs,
) -> Result<(), InvalidConfig> {
    let names = if matches!(resource, ConfigResource::Topic(_)) { OF_TOPICS } else { OF_BROKERS };
    let new_value = |wanted: &str| {
        records.iter().find_map(|record| match record {
            Record::ConfigSet { name, value, .. } if name == wanted => Some(value.clone()),
            _ => None,
        })
    };
    if names.iter().all(|name| new_value(name).is_none()) {
        return Ok(());
    }
    let lag_ms = |name: &str| {
        let definition = topic_config(name).or_else(|| broker_config(name))?;
        let value = new_value(name).or_else(|| value_on(image, resource, definition, settings))?;
        value.trim().parse::<u64>().ok()
    };
    let [name, other] = names;
    match names.map(lag_ms) {
        [Some(value), Some(limit)] if value > limit => {
            Err(InvalidConfig::Related { name, value, must: "at most", other, limit })
        }
        _ => Ok(()),
    }
}
