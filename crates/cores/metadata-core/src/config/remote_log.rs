//! The configs of tiered storage and backups, and Kafka's checks of them (KIP-405, KIP-950).

use thalweg_types::TopicId;

use super::describe::Resolver;
use super::topic::Values;
use super::{InvalidConfig, StaticConfigs};
use crate::features::HAS_BUCKET;
use crate::image::Image;
use crate::is_internal_topic;
use crate::record::NodeRole;

pub(crate) const REMOTE_STORAGE_CONFIG: &str = "remote.storage.enable";

/// `local.retention.*` has this value while it follows `retention.*`.
const AS_RETENTION: i64 = -2;

const RETENTIONS: [[&str; 2]; 2] =
    [["local.retention.ms", "retention.ms"], ["local.retention.bytes", "retention.bytes"]];

/// The configs of a topic that has a remote log. `None` sets no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TieringConfig {
    /// False with `remote.log.copy.disable`.
    pub is_copying: bool,
    pub local_retention_ms: Option<i64>,
    pub local_retention_bytes: Option<u64>,
}

/// When the backup task takes backups and collects garbage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupConfig {
    pub interval_ms: i64,
    pub keep_ms: i64,
    pub gc_interval_ms: i64,
}

impl TieringConfig {
    /// `None` if the topic is not tiered.
    pub(super) fn of(values: &Values<'_>) -> Option<Self> {
        (values.text(REMOTE_STORAGE_CONFIG) == "true").then(|| {
            let [ms, bytes] = RETENTIONS.map(|[local, total]| match values.number(local) {
                AS_RETENTION => values.number(total),
                limit => limit,
            });
            Self {
                is_copying: values.text("remote.log.copy.disable") == "false",
                local_retention_ms: (ms >= 0).then_some(ms),
                local_retention_bytes: u64::try_from(bytes).ok(),
            }
        })
    }
}

impl BackupConfig {
    pub fn resolve(image: &Image, settings: &StaticConfigs) -> Self {
        let values = Values(Resolver { image, topic: None, broker: None, settings });
        Self {
            interval_ms: values.number("thalweg.backup.interval.ms"),
            keep_ms: values.number("thalweg.backup.keep.ms"),
            gc_interval_ms: values.number("thalweg.sweep.interval.ms"),
        }
    }
}

/// Whether a new topic, whose configs `image` has, gets a remote log without asking for one.
pub(crate) fn is_tiered_by_default(
    image: &Image,
    topic: TopicId,
    settings: &StaticConfigs,
) -> bool {
    let of_brokers = Values(Resolver { image, topic: None, broker: None, settings });
    let values = Values(Resolver { image, topic: Some(topic), broker: None, settings });
    of_brokers.text("thalweg.remote.storage.default") == "true"
        && !values.0.is_configured(values.definition(REMOTE_STORAGE_CONFIG))
        && !is_internal(image, topic)
}

/// Checks a topic's configs as `altered` has them.
pub(crate) fn check_tiering(
    was_tiered: bool,
    altered: &Image,
    topic: TopicId,
    settings: &StaticConfigs,
) -> Result<(), InvalidConfig> {
    let values = Values(Resolver { image: altered, topic: Some(topic), broker: None, settings });
    let config = TieringConfig::of(&values);
    let is_stopped = config.map_or(was_tiered, |config| !config.is_copying);
    if is_stopped && values.text("cleanup.policy").contains("compact") {
        return Err(refusal(
            "a tiered topic is compacted in its remote log, so neither tiered storage nor its uploads can be switched off",
        ));
    }
    let Some(config) = config else {
        if was_tiered && values.text("remote.log.delete.on.disable") == "false" {
            return Err(refusal(
                "switching it off deletes the records that only the bucket has. To accept that, set \
                 remote.log.delete.on.disable=true too. To keep them, set remote.log.copy.disable=true instead",
            ));
        }
        return Ok(());
    };
    if !was_tiered {
        check_buckets(altered)?;
    }
    if is_internal(altered, topic) {
        return Err(refusal("internal topics cannot use tiered storage"));
    }
    RETENTIONS.into_iter().try_for_each(|[name, other]| {
        let (local, total) = (values.number(name), values.number(other));
        let allowed = match local {
            _ if local == AS_RETENTION || local == total => return Ok(()),
            _ if !config.is_copying => {
                format!("with remote.log.copy.disable it must be -2 or equal to {other}")
            }
            _ if total < 0 || (0..total).contains(&local) => return Ok(()),
            _ => format!("it must not be above {other} ({total})"),
        };
        Err(InvalidConfig::Value { name, value: local.to_string(), allowed })
    })
}

/// Any broker may come to lead or follow a tiered partition.
pub(crate) fn check_buckets(image: &Image) -> Result<(), InvalidConfig> {
    let mut brokers = image.nodes().filter(|node| node.role == NodeRole::Broker);
    match brokers.find(|broker| !broker.features.levels(HAS_BUCKET).contains(&1)) {
        Some(broker) => {
            Err(refusal(&format!("broker {} has no bucket: set its bucket.url", broker.id)))
        }
        None => Ok(()),
    }
}

fn is_internal(image: &Image, topic: TopicId) -> bool {
    image.topic_by_id(topic).is_some_and(|topic| is_internal_topic(&topic.name))
}

fn refusal(reason: &str) -> InvalidConfig {
    InvalidConfig::TieredStorage(reason.to_owned())
}
