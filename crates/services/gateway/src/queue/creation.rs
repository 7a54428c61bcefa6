//! Sets up a queue whose first worker finds no group, as `thalweg queue create` would, and with that worker's permissions.
//!
//! Every step can be repeated, so any number of workers can start at once. None of them sets a position, because that could move a queue in
//! which another one works already: the leaders take the first positions from the configs.

use std::sync::Arc;

use thalweg_metadata_core::config::queue::{
    COPIES_CONFIG, LETTERS_CONFIG, TAKES_LETTERS_CONFIG, letter_topic_configs, queue_defaults,
};
use thalweg_metadata_core::{ConfigResource, ConfigTarget, Image};
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::config_resource::Resource;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{CoordinatorKey, ErrorCode, GroupId, TopicName};

use crate::call::Call;
use crate::coordinators::{shown, unexpected};
use crate::shared::Shared;
use crate::{admin, groups};

/// Topics in the command that a refusal names. A queue reads further ones from their first record too.
const NAMED_TOPICS_MAX: usize = 8;

/// What the metadata lacks for a safe queue.
struct Missing {
    configs: Vec<(&'static str, String)>,
    /// The dead-letter topic, unless it takes dead letters already, or the group has chosen to keep none.
    letters: Option<String>,
}

/// Call it before a worker's first exchange, once its permissions to read are checked. A group that exists stays as it is.
pub(super) async fn create_if_missing(
    shared: &Arc<Shared>,
    context: &CallContext,
    group: &GroupId,
    topics: &[TopicName],
) -> Result<(), Error> {
    let missing = shared.feed.with_image(|image| Missing::of(image, group));
    let is_whole = missing.is_nothing();
    if !is_whole {
        shared.whole_queues.lock().remove(group);
    } else if shared.whole_queues.lock().contains(group) {
        return Ok(());
    }
    let call = Call { shared: Arc::clone(shared), context: context.clone() };
    // Boxed, so that the future of every other call stays small.
    let creating = Box::pin(async {
        if exists(&call, group).await? {
            return Ok(());
        }
        create(&call, group, topics, missing).await.map_err(|it| with_command(it, group, topics))
    });
    // Whatever became of the metadata, no record was acquired.
    creating.await.map_err(Error::not_applied)?;
    if is_whole {
        let (image, mut known) = (call.image(), shared.whole_queues.lock());
        // Deleted queues are forgotten before the set grows.
        if known.len() == known.capacity() {
            known.retain(|group| Missing::of(&image, group).is_nothing());
        }
        known.insert(group.clone());
    }
    Ok(())
}

impl Missing {
    fn of(image: &Image, group: &GroupId) -> Self {
        let resource = ConfigResource::Group(group.clone());
        let own = |name: &str| image.config(&resource, name);
        let mut configs = Vec::from(queue_defaults(group.as_str()));
        configs.retain(|(name, _)| own(name).is_none());
        let default = configs.iter().find(|(name, _)| *name == LETTERS_CONFIG);
        let letters = own(LETTERS_CONFIG).map(str::to_owned);
        let letters = letters.or_else(|| default.map(|(_, topic)| topic.clone()));
        let letters = letters.filter(|topic| !topic.is_empty());
        configs.retain(|(name, _)| *name != COPIES_CONFIG || letters.is_some());
        Self { configs, letters: letters.filter(|topic| !takes_letters(image, topic)) }
    }

    fn is_nothing(&self) -> bool {
        self.configs.is_empty() && self.letters.is_none()
    }
}

/// Whether a group of any type has the name. The leaders refuse a worker if it is no share group.
async fn exists(call: &Call, group: &GroupId) -> Result<bool, Error> {
    let is_found = |described: Result<proto::GroupDescription, Error>| match described {
        Err(error) if error.code == ErrorCode::GroupIdNotFound => Ok(false),
        described => described.map(|_| true),
    };
    Ok(is_found(groups::share::describe(call, group.as_str()).await)?
        || is_found(groups::describe::describe(call, group.as_str()).await)?)
}

async fn create(
    call: &Call,
    group: &GroupId,
    topics: &[TopicName],
    Missing { configs, letters }: Missing,
) -> Result<(), Error> {
    let is_read = |letters: &str| topics.iter().any(|topic| topic.as_str() == letters);
    if configs.iter().any(|(name, value)| *name == LETTERS_CONFIG && is_read(value)) {
        return Err(Error::invalid_request("a queue cannot read its own dead-letter topic"));
    }
    let resource = || Resource::Group(group.to_string());
    if let Some(letters) = letters {
        // A trial first, so that a worker which is refused leaves no topic behind.
        set(call, resource(), &configs, true).await?;
        create_letter_topic(call, letters, topics).await?;
    }
    // An operator may have set some meanwhile.
    let configs = Missing::of(&call.image(), group).configs;
    set(call, resource(), &configs, false).await?;
    // Another worker may have set the configs only just now, and a leader without them would start at the end.
    call.shared.broker.served(call.image().position().index).await;
    Ok(())
}

async fn create_letter_topic(call: &Call, name: String, topics: &[TopicName]) -> Result<(), Error> {
    if call.image().topic(&name).is_none() {
        let mut entries = Vec::new();
        for topic in topics {
            let target = ConfigTarget::Topic(topic.to_string());
            entries.extend(call.shared.broker.describe_configs(target).await?);
        }
        let of_topics = entries.iter().filter_map(|it| Some((it.name, it.value.as_deref()?)));
        let configs = letter_topic_configs(of_topics);
        let topic = proto::NewTopic {
            name: name.clone(),
            partition_count: 1,
            configs: configs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            ..Default::default()
        };
        let request = proto::CreateTopicsRequest { topics: vec![topic], validate_only: false };
        let mut answer = admin::create_topics(call, request).await?;
        match answer.topics.pop().ok_or_else(unexpected)?.error.map(Error::from_detail) {
            None => return Ok(()),
            Some(error) if error.code == ErrorCode::TopicAlreadyExists => {}
            Some(error) => return Err(error),
        }
    }
    if takes_letters(&call.image(), &name) {
        return Ok(());
    }
    set(call, Resource::Topic(name), &[(TAKES_LETTERS_CONFIG, "true".to_owned())], false).await
}

fn takes_letters(image: &Image, topic: &str) -> bool {
    let resource = image.topic(topic).map(|topic| ConfigResource::Topic(topic.id));
    resource.is_some_and(|it| image.config(&it, TAKES_LETTERS_CONFIG) == Some("true"))
}

async fn set(
    call: &Call,
    resource: Resource,
    configs: &[(&'static str, String)],
    validate_only: bool,
) -> Result<(), Error> {
    if configs.is_empty() {
        return Ok(());
    }
    let changes = Vec::from_iter(configs.iter().map(|(name, value)| proto::ConfigChange {
        name: (*name).to_owned(),
        change: Some(proto::config_change::Change::Set(value.clone())),
    }));
    let resource = Some(proto::ConfigResource { resource: Some(resource) });
    let alterations = vec![proto::ConfigAlteration { resource, changes }];
    let request = proto::AlterConfigsRequest { alterations, validate_only, ..Default::default() };
    let altered =
        admin::alter_configs(call, request).await?.resources.pop().ok_or_else(unexpected)?;
    altered.error.map_or(Ok(()), |error| Err(Error::from_detail(error)))
}

fn with_command(error: Error, group: &GroupId, topics: &[TopicName]) -> Error {
    let flags = topics.iter().take(NAMED_TOPICS_MAX).map(|topic| format!(" --topic {topic}"));
    let (flags, default) = (String::from_iter(flags), TopicName::new(&format!("dlq.{group}")));
    let command = match default {
        Ok(letters) if !topics.contains(&letters) => format!("{group}{flags}"),
        // The name may have characters that a shell would act on.
        _ => format!("GROUP{flags} --dead-letters dlq.TOPIC"),
    };
    let message = format!(
        "{} does not exist, and this worker cannot create it with its dead letters; create it with \
         `thalweg queue create {command}`: {}",
        shown(CoordinatorKey::Group(group.as_str())),
        error.message
    );
    Error { message, ..error }
}
