//! `thalweg queue create`: the topics, then the configs, and last the group's positions.
//!
//! A queue exists once it has positions. So a run that was interrupted can be repeated, and a later one never moves a working queue.

use std::collections::BTreeMap;
use std::io::Write as _;

use thalweg_metadata_core::config::group_value;
use thalweg_metadata_core::config::queue::{
    BACKOFF_CONFIG, COPIES_CONFIG, LETTERS_CONFIG, TAKES_LETTERS_CONFIG, letter_topic_configs,
    queue_defaults,
};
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
    let scope = |topic: &TopicName| proto::ResetScope {
        topic: topic.to_string(),
        partitions: Vec::new(),
        offsets: Vec::new(),
    };
    let request = proto::ResetGroupOffsetsRequest {
        group_id: name.clone(),
        scopes: arguments.topics.iter().map(scope).collect(),
        to,
        dry_run: true,
        share_group: true,
        running: false,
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
    let flags = [
        ("share.delivery.count.limit", deliveries.map(|count| count.to_string())),
        ("share.record.lock.duration.ms", lock.as_ref().map(ms)),
        ("thalweg.share.order", order_by_key.then(|| "key".to_owned())),
        (BACKOFF_CONFIG, backoff.filter(|list| !list.is_empty())),
        (LETTERS_CONFIG, dead_letters.as_ref().map(ToString::to_string)),
        (COPIES_CONFIG, no_copies.then(|| "false".to_owned())),
    ];
    let mut configs = Configs::from(queue_defaults(name));
    for own in present.iter().filter(|it| it.source() == proto::ConfigSource::Group) {
        if let Some(value) = configs.get_mut(own.name.as_str()) {
            own.value().clone_into(value);
        }
    }
    for (name, given) in flags {
        if let Some(given) = given {
            group_value(name, &given).map_err(|invalid| Failure::Usage(invalid.to_string()))?;
            configs.insert(name, given);
        }
    }
    Ok(configs)
}

async fn create_topics(
    server: &Server,
    topics: &[TopicName],
    letters: &TopicName,
) -> Result<(), Failure> {
    let mut of_topics = Vec::new();
    for topic in topics {
        create_if_missing(server, new_topic(topic, None, None, Vec::new())).await?;
        of_topics.extend(configs(server, Resource::Topic(topic.clone())).await?);
    }
    let own = letter_topic_configs(of_topics.iter().map(|it| (it.name.as_str(), it.value())));
    let own = own.into_iter().map(|(name, value)| Config { name: name.into(), value }).collect();
    if create_if_missing(server, new_topic(letters, Some(1), None, own)).await? {
        Ok(())
    } else {
        set(server, &Resource::Topic(letters.clone()), [(TAKES_LETTERS_CONFIG, "true")], false)
            .await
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
