//! Finds the changes of configs that would remove stored records.
//!
//! The gateway works out which topics would keep less, and only their leaders are asked to count. So a change that keeps more passes even
//! while a leader is missing. Defaults may come from a broker's own settings, so each partition is judged by those of its leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt as _};
use thalweg_access::Rights;
use thalweg_controller_client::{Alteration, ConfigEdit};
use thalweg_metadata_core::config::{Source, StaticConfigs};
use thalweg_metadata_core::{
    AlterConfigs, ConfigAlteration, ConfigChange, ConfigTarget, Image, Policy, Record, Topic,
    TopicConfig,
};
use thalweg_proto::admin::v1::DataLoss;
use thalweg_proto::internal::broker::v1::{CountLossesRequest, TightenedTopic, Tightening};
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Describe;
use thalweg_types::{ErrorCode, NodeId};

use super::backups::{ask, live_brokers};
use super::storage::ASKED_AT_ONCE;
use crate::call::Call;

/// The partitions of a broker that takes longer stay uncounted.
const COUNT_TIME_MAX: Duration = Duration::from_secs(10);

/// The endings of the configs, of topics and of brokers, that [`tightening`] depends on.
const KEEPING_CONFIGS: [&str; 5] = [
    "cleanup.policy",
    "min.compaction.lag.ms",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
];

/// Why an alteration is not made.
pub(super) struct Refusal {
    pub(super) error: Error,
    pub(super) data_loss: Option<DataLoss>,
}

/// What each topic would lose. A topic that loses nothing is left out.
type Losses = BTreeMap<String, DataLoss>;

/// The live brokers' settings.
type Settings = BTreeMap<NodeId, StaticConfigs>;

/// Whether the alteration names a config that decides which records are kept.
pub(super) fn may_remove_records(alteration: &Alteration) -> bool {
    let is_keeping = |name: &str| KEEPING_CONFIGS.iter().any(|ending| name.ends_with(ending));
    alteration.edits.iter().any(|(name, _)| is_keeping(name))
}

/// Refuses those of the valid `alterations` that would remove records. The results are in the same order.
pub(super) async fn check(
    call: &Call,
    rights: Rights<'_>,
    alterations: &[&Alteration],
) -> Vec<Result<(), Refusal>> {
    let (mut image, settings) = (Image::clone(&call.image()), settings(call).await);
    let mut results = Vec::from_iter(alterations.iter().map(|_| Ok(())));
    // Topics do not affect each other. A default is judged together with all that has passed before it, as it will be committed.
    let (topics, defaults): (Vec<_>, Vec<_>) = (0..alterations.len())
        .filter(|at| may_remove_records(alterations[*at]))
        .partition(|at| matches!(alterations[*at].owner, ConfigTarget::Topic(_)));
    for turn in [&topics[..]].into_iter().chain(defaults.chunks(1)) {
        let judging =
            turn.iter().map(|at| judge(call, rights, &image, &settings, alterations[*at]));
        let judged: Vec<_> =
            stream::iter(Vec::from_iter(judging)).buffered(ASKED_AT_ONCE).collect().await;
        for (at, judged) in turn.iter().zip(judged) {
            results[*at] = judged.map(|records| image = image.with(&records));
        }
    }
    results
}

async fn settings(call: &Call) -> Settings {
    let of_broker = |id| async move {
        let entries = call.shared.broker.describe_configs(ConfigTarget::Broker(id)).await.ok()?;
        let values = entries.into_iter().flat_map(|entry| entry.synonyms);
        let own = values.filter(|value| value.source == Source::StaticBroker);
        // Read-only configs describe the node, and need not be valid as settings.
        let keeping = own.filter(|value| value.name.starts_with("log."));
        Some((id, StaticConfigs::new(keeping.filter_map(|it| Some((it.name, it.value?)))).ok()?))
    };
    join_all(live_brokers(call).into_iter().map(of_broker)).await.into_iter().flatten().collect()
}

/// The facts of an alteration that removes nothing.
async fn judge(
    call: &Call,
    rights: Rights<'_>,
    before: &Image,
    settings: &Settings,
    alteration: &Alteration,
) -> Result<Vec<Record>, Refusal> {
    let records = facts(before, settings, alteration)?;
    let after = before.with(&records);
    let (calls, mut losses) = calls(before, &after, settings, &alteration.owner);
    if matches!(alteration.owner, ConfigTarget::Cluster | ConfigTarget::Broker(_)) {
        add_deleted(&mut losses, [before, &after], settings, &alteration.owner);
    }
    let counting = calls.into_iter().map(|(broker, topics)| count(call, broker, topics));
    for (topic, loss) in join_all(counting).await.into_iter().flatten() {
        add(&mut losses, &topic, loss);
    }
    if losses.is_empty() { Ok(records) } else { Err(refusal(&losses, rights)) }
}

fn facts(
    image: &Image,
    settings: &Settings,
    alteration: &Alteration,
) -> Result<Vec<Record>, Error> {
    let changes = alteration.edits.iter().cloned().map(|(name, edit)| match edit {
        ConfigEdit::Set(value) => ConfigChange::Set { name, value },
        ConfigEdit::Delete => ConfigChange::Delete { name },
        ConfigEdit::Append(items) => ConfigChange::Append { name, items },
        ConfigEdit::Subtract(items) => ConfigChange::Subtract { name, items },
    });
    let (target, changes, replace) =
        (alteration.owner.clone(), changes.collect(), alteration.replace);
    let resources = vec![ConfigAlteration { target, changes, replace }];
    let settings = settings.values().next().cloned().unwrap_or_default();
    let decision = image.decide_alter_configs(
        &AlterConfigs { resources, validate_only: false },
        &Policy { settings, ..Policy::default() },
    );
    match decision.response.into_iter().find_map(Result::err) {
        Some(error) => Err(Error::new(error.code(), error.to_string()).not_applied()),
        None => Ok(decision.records),
    }
}

/// What to ask each broker, and the partitions that would keep less but have no broker to ask.
fn calls(
    before: &Image,
    after: &Image,
    settings: &Settings,
    target: &ConfigTarget,
) -> (BTreeMap<NodeId, Vec<TightenedTopic>>, Losses) {
    let topics: Vec<_> = match target {
        ConfigTarget::Topic(name) => before.topic(name).into_iter().collect(),
        ConfigTarget::Broker(_) | ConfigTarget::Cluster => before.topics().collect(),
        ConfigTarget::Group(_) => Vec::new(),
    };
    let (mut calls, mut losses) = (BTreeMap::<_, Vec<_>>::new(), Losses::new());
    for topic in topics {
        for (broker, partitions) in by_broker(topic, target) {
            let own = broker.and_then(|id| settings.get(&id));
            // Another broker's settings stand in for those of a missing one. Without any, nothing is known.
            let tightening = own.or_else(|| settings.values().next()).map(|settings| {
                let [before, after] =
                    [before, after].map(|it| TopicConfig::resolve(it, topic.id, broker, settings));
                tightening(&before, &after)
            });
            match broker.filter(|_| own.is_some()) {
                _ if tightening == Some(Tightening::default()) => {}
                Some(broker) => {
                    let topic = topic.name.to_string();
                    let tightened = TightenedTopic { topic, partitions, tightening };
                    calls.entry(broker).or_default().push(tightened);
                }
                None => add(&mut losses, topic.name.as_str(), uncounted(&partitions)),
            }
        }
    }
    (calls, losses)
}

/// A topic in the trash loses nothing, but it would as soon as it is restored. No leader serves it, so it stays uncounted.
fn add_deleted(
    losses: &mut Losses,
    images: [&Image; 2],
    settings: &Settings,
    target: &ConfigTarget,
) {
    let broker = if let ConfigTarget::Broker(id) = target { Some(*id) } else { None };
    let own = broker.and_then(|id| settings.get(&id)).or_else(|| settings.values().next());
    let own = own.cloned().unwrap_or_default();
    let restoring = |(topic, _): (&Arc<Topic>, _)| Record::TopicRestored {
        topic_id: topic.id,
        name: topic.name.clone(),
        epochs: Vec::new(),
    };
    let restored = images.map(|it| it.with(&Vec::from_iter(it.trash().map(restoring))));
    for (topic, _) in images[0].trash() {
        let [before, after] =
            restored.each_ref().map(|it| TopicConfig::resolve(it, topic.id, broker, &own));
        if tightening(&before, &after) != Tightening::default() {
            let partitions = Vec::from_iter(by_broker(topic, target).into_values().flatten());
            add(losses, topic.name.as_str(), uncounted(&partitions));
        }
    }
}

/// The partitions that `target` affects, by the broker that counts them. One broker's configs affect all its replicas, because each may
/// come to lead.
fn by_broker(topic: &Topic, target: &ConfigTarget) -> BTreeMap<Option<NodeId>, Vec<i32>> {
    let mut brokers = BTreeMap::<_, Vec<_>>::new();
    for (index, partition) in &topic.partitions {
        let broker = match target {
            ConfigTarget::Broker(id) if partition.replicas.contains(id) => Some(*id),
            ConfigTarget::Broker(_) => continue,
            _ => partition.leader,
        };
        brokers.entry(broker).or_default().push(index.0);
    }
    brokers
}

/// The default if `after` keeps all that `before` does.
fn tightening(before: &TopicConfig, after: &TopicConfig) -> Tightening {
    fn lowered<T: Ord + Copy>([before, after]: [Option<T>; 2]) -> Option<T> {
        after.filter(|after| before.is_none_or(|before| *after < before))
    }
    let both = [before, after];
    let lag_ms = both.map(|it| it.cleanup_compact.then_some(it.min_compaction_lag_ms));
    Tightening {
        retention_ms: lowered(both.map(|it| it.retention_ms.filter(|_| it.cleanup_delete))),
        retention_bytes: lowered(both.map(|it| it.retention_bytes.filter(|_| it.cleanup_delete))),
        compacts: lowered(lag_ms).is_some(),
        drops_remote_log: before.remote_log.is_some() && after.remote_log.is_none(),
    }
}

async fn count(
    call: &Call,
    broker: NodeId,
    topics: Vec<TightenedTopic>,
) -> Vec<(String, DataLoss)> {
    let request = CountLossesRequest { topics: topics.clone() };
    let asking = ask(call, broker, COUNT_TIME_MAX, |mut client| async move {
        client.count_losses(request).await
    });
    let answer = asking.await.inspect_err(|error| {
        tracing::warn!(%broker, %error, "cannot count the records that a change of configs would remove");
    });
    let mut counted = answer.unwrap_or_default().topics.into_iter();
    let with_loss = |asked: TightenedTopic| {
        (asked.topic, counted.next().unwrap_or_else(|| uncounted(&asked.partitions)))
    };
    topics.into_iter().map(with_loss).collect()
}

fn uncounted(partitions: &[i32]) -> DataLoss {
    let uncounted_partition_count = u32::try_from(partitions.len()).unwrap_or(u32::MAX);
    DataLoss { record_count: 0, uncounted_partition_count }
}

fn add(losses: &mut Losses, topic: &str, loss: DataLoss) {
    if loss != DataLoss::default() {
        let known = losses.entry(topic.to_owned()).or_default();
        *known = sum(*known, &loss);
    }
}

fn sum(one: DataLoss, other: &DataLoss) -> DataLoss {
    DataLoss {
        record_count: one.record_count.saturating_add(other.record_count),
        uncounted_partition_count: one.uncounted_partition_count + other.uncounted_partition_count,
    }
}

fn refusal(losses: &Losses, rights: Rights<'_>) -> Refusal {
    let total = losses.values().fold(DataLoss::default(), sum);
    let visible = losses.iter().filter(|(topic, _)| rights.allows(Describe.on_topic(topic)));
    let topics = match (losses.len(), visible.max_by_key(|(_, loss)| loss.record_count)) {
        (1, Some((topic, _))) => format!("topic {topic}"),
        (count, Some((topic, _))) => format!("{count} topics, such as {topic}"),
        (count, None) => counted(count as u64, "topic"),
    };
    let records = counted(total.record_count, "record");
    let partitions = counted(total.uncounted_partition_count.into(), "partition");
    let what = match (total.record_count, total.uncounted_partition_count) {
        (_, 0) => format!("would remove up to {records} of {topics}"),
        (0, _) => {
            format!("may remove records of {topics}: no broker could count those of {partitions}")
        }
        _ => format!(
            "would remove up to {records} of {topics}, and no broker could count those of {partitions}"
        ),
    };
    let message = format!(
        "the change {what}; to accept that, set accept_data_loss (--accept-data-loss on the command line)"
    );
    let error = Error::new(ErrorCode::PolicyViolation, message).not_applied();
    Refusal { error, data_loss: Some(total) }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self { error, data_loss: None }
    }
}
