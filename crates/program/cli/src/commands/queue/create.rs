//! `thalweg queue create`: the topics, then the configs, and last the group's positions.
//!
//! A queue exists once it has positions. So a run that was interrupted can be repeated, and a later one never moves a working queue.

use std::collections::BTreeMap;
use std::io::Write as _;

use thalweg_metadata_core::config::group_value;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::config_change::Change;
use thalweg_types::{ErrorCode, TopicName};

use super::arguments::Create;
use super::configs;
use crate::arguments::values::{Config, Span};
use crate::client::{Failure, Server};
use crate::commands::config;
use crate::commands::config::arguments::Resource;
use crate::commands::group::{lag, names, reset};
use crate::commands::topic::{create_one, new_topic};
use crate::pipes::Stdout;

const LETTERS_CONFIG: &str = "errors.deadletterqueue.topic.name";
const TAKES_LETTERS: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

/// Room for a letter's own headers beside the largest record.
const LETTER_HEADER_BYTES: u64 = 64 << 10;

type Configs = BTreeMap<&'static str, String>;

pub(crate) async fn run(server: &Server, arguments: &Create) -> Result<(), Failure> {
    let (name, what) = (&arguments.name, format!("queue {}", names::shown(&arguments.name)));
    let to = Some(reset::target(arguments.from)?);
    if exists(server, name, &what).await? {
        if !arguments.if_not_exists {
            let advice = "change it with `thalweg config set group` or `thalweg group reset`";
            return Err(Failure::Incomplete(format!("{what} already exists; {advice}")));
        }
        writeln!(Stdout, "{what} already exists")?;
        return Ok(());
    }
    let group = Resource::Group(name.clone());
    let configs = wanted_configs(arguments, &configs(server, group.clone()).await?)?;
    let letters = TopicName::new(&configs[LETTERS_CONFIG]).ok();
    let letters =
        letters.filter(|letters| !arguments.topics.contains(letters)).ok_or_else(|| {
            Failure::Usage(format!(
                "{what} needs another topic for its dead letters: set --dead-letters"
            ))
        })?;
    let changes = || configs.iter().map(|(name, value)| (*name, value.as_str()));
    set(server, &group, changes(), true).await?;
    create_topics(server, &arguments.topics, &letters).await?;
    set(server, &group, changes(), false).await?;
    let scope =
        |topic: &TopicName| proto::ResetScope { topic: topic.to_string(), partitions: Vec::new() };
    let request = proto::ResetGroupOffsetsRequest {
        group_id: name.clone(),
        scopes: arguments.topics.iter().map(scope).collect(),
        to,
        dry_run: true,
        share_group: true,
    };
    // A trial first, because a queue with some of its positions would pass for a whole one.
    for dry_run in [true, false] {
        let request = proto::ResetGroupOffsetsRequest { dry_run, ..request.clone() };
        let rows = server.answer(server.admin().reset_group_offsets(request).await)?.partitions;
        if let Some(error) = rows.into_iter().find_map(|row| row.error) {
            return Err(Failure::refused(what, error));
        }
    }
    writeln!(Stdout, "created {what}")?;
    Ok(())
}

async fn exists(server: &Server, name: &str, what: &str) -> Result<bool, Failure> {
    let lag = lag::of(server, &[name.to_owned()], true).await?.pop().unwrap_or_default();
    match lag.error.clone().map(|error| Failure::refused(what, error)) {
        Some(failure) if failure.is(ErrorCode::GroupIdNotFound) => Ok(false),
        Some(failure) => Err(failure),
        None if lag.r#type() == proto::GroupType::Share => {
            Ok(lag.filtered() || !lag.partitions.is_empty())
        }
        None => Err(Failure::Incomplete(format!("{what}: a consumer group has that name"))),
    }
}

/// A flag goes before what the group has, and that before the default.
fn wanted_configs(
    arguments: &Create,
    present: &[proto::DescribedConfig],
) -> Result<Configs, Failure> {
    let Create { name, deliveries, backoff, lock, order_by_key, dead_letters, no_copies, .. } =
        arguments;
    let ms = |span: &Span| span.0.as_millis().to_string();
    let backoff = Some(backoff.iter().map(ms).collect::<Vec<_>>().join(","));
    let letters = format!("dlq.{name}");
    let choices = [
        ("share.auto.offset.reset", None, Some("earliest")),
        ("share.isolation.level", None, Some("read_committed")),
        ("share.delivery.count.limit", deliveries.map(|count| count.to_string()), None),
        ("share.record.lock.duration.ms", lock.as_ref().map(ms), None),
        ("thalweg.share.order", order_by_key.then(|| "key".to_owned()), None),
        (
            "thalweg.share.retry.backoff.ms",
            backoff.filter(|list| !list.is_empty()),
            Some("1000,10000,60000,300000"),
        ),
        (LETTERS_CONFIG, dead_letters.as_ref().map(ToString::to_string), Some(letters.as_str())),
        (
            "errors.deadletterqueue.copy.record.enable",
            no_copies.then(|| "false".to_owned()),
            Some("true"),
        ),
    ];
    let mut configs = Configs::new();
    for (name, given, default) in choices {
        if let Some(given) = &given {
            group_value(name, given).map_err(|invalid| Failure::Usage(invalid.to_string()))?;
        }
        let own =
            present.iter().find(|it| it.name == name && it.source() == proto::ConfigSource::Group);
        let other = own.map(proto::DescribedConfig::value).or(default).map(str::to_owned);
        configs.extend(given.or(other).map(|value| (name, value)));
    }
    Ok(configs)
}

/// A new topic for letters keeps them for ever, and takes the largest record of the others.
async fn create_topics(
    server: &Server,
    topics: &[TopicName],
    letters: &TopicName,
) -> Result<(), Failure> {
    let mut bytes_max = 0;
    for topic in topics {
        create_if_missing(server, new_topic(topic, None, None, Vec::new())).await?;
        let configs = configs(server, Resource::Topic(topic.clone())).await?;
        let limit = configs.iter().find(|it| it.name == "max.message.bytes");
        bytes_max = bytes_max.max(limit.and_then(|it| it.value().parse().ok()).unwrap_or(0));
    }
    let bytes_max = (bytes_max + LETTER_HEADER_BYTES).min(i32::MAX as u64).to_string();
    let own = [TAKES_LETTERS, ("retention.ms", "-1"), ("max.message.bytes", &bytes_max)];
    let own = own.map(|(name, value)| Config { name: name.into(), value: value.into() });
    if create_if_missing(server, new_topic(letters, Some(1), None, own.into())).await? {
        Ok(())
    } else {
        set(server, &Resource::Topic(letters.clone()), [TAKES_LETTERS], false).await
    }
}

/// Returns whether it was missing. It looks first, because only that case needs the right to create.
async fn create_if_missing(server: &Server, topic: proto::NewTopic) -> Result<bool, Failure> {
    let name = topic.name.clone();
    let is_new = match server.describe_topic(&name).await {
        Err(failure) if failure.is(ErrorCode::UnknownTopicOrPartition) => {
            create_one(server, topic, true).await?.is_some()
        }
        described => described.map(|_| false)?,
    };
    if is_new {
        writeln!(Stdout, "created topic {name}")?;
        server.describe_led_topic(&name).await?;
    }
    Ok(is_new)
}

async fn set<'a>(
    server: &Server,
    resource: &Resource,
    configs: impl IntoIterator<Item = (&'a str, &'a str)>,
    validate_only: bool,
) -> Result<(), Failure> {
    let changes = configs.into_iter().map(|(name, value)| (name.into(), Change::Set(value.into())));
    config::alter(server, resource, changes.collect(), validate_only).await
}
