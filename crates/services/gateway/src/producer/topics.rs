//! Looks up the partition count and the batch size limit of a request's topic. Creates the topic first if the request asks for that.

use std::time::Duration;

use thalweg_controller_client::NewTopic;
use thalweg_metadata_core::{ConfigResource, ConfigTarget, is_reserved_topic};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{ErrorCode, TopicName};

use super::order::Order;
use crate::shared::Shared;

/// Timeout for creating a topic during a produce request.
const CREATE_TIME_MAX: Duration = Duration::from_secs(15);

const BATCH_LIMIT: &str = "max.message.bytes";
const BATCH_LIMIT_OF_BROKERS: &str = "message.max.bytes";
pub(super) const BATCH_LIMIT_DEFAULT: usize = 1_048_588;

/// Partitions of the topic (at least 1), and whether it was created just now.
pub(super) async fn partition_count(
    shared: &Shared,
    order: &Order,
    context: &CallContext,
) -> Result<(u32, bool), Error> {
    if is_reserved_topic(order.topic.as_str()) {
        return Err(super::order::internal_topic(&order.topic));
    }
    let (count, is_new) = match shared.partition_count(&order.topic) {
        Ok(count) => (count, false),
        Err(_) if order.create_topic => {
            shared.rights(context)?.check_creation(order.topic.as_str())?;
            // Boxed, so that the future of every other request stays small.
            Box::pin(create(shared, &order.topic, context)).await?;
            (shared.partition_count(&order.topic)?, true)
        }
        Err(unknown) => return Err(unknown),
    };
    match order.partition {
        Some(partition) if u32::try_from(partition.0).is_ok_and(|index| index >= count) => {
            let message = format!(
                "topic {} has no partition {partition}: it has {count} partitions",
                order.topic
            );
            Err(Error::new(ErrorCode::UnknownTopicOrPartition, message))
        }
        _ => Ok((count, is_new)),
    }
}

/// The topic's limit on a batch, unless the brokers' settings files have another.
pub(super) fn likely_batch_limit(shared: &Shared, topic: &TopicName) -> usize {
    configured_batch_limit(shared, topic).unwrap_or(BATCH_LIMIT_DEFAULT)
}

/// The topic's limit on a batch, if it is below `bytes`. Fails if the brokers must be asked and do not answer.
pub(super) async fn batch_limit_below(
    shared: &Shared,
    topic: &TopicName,
    bytes: usize,
) -> Result<Option<usize>, Error> {
    let configured = configured_batch_limit(shared, topic);
    let mut limit = configured.unwrap_or(BATCH_LIMIT_DEFAULT);
    if bytes > limit && configured.is_none() {
        // The brokers' settings files may allow more, and a batch that they take stays whole.
        let target = ConfigTarget::Topic(topic.to_string());
        let entries = shared.broker.describe_configs(target).await?;
        let entry = entries.into_iter().find(|entry| entry.name == BATCH_LIMIT);
        limit = entry.and_then(|entry| entry.value?.parse().ok()).unwrap_or(limit);
    }
    Ok((bytes > limit).then_some(limit))
}

fn configured_batch_limit(shared: &Shared, topic: &TopicName) -> Option<usize> {
    shared.feed.with_image(|image| {
        let own =
            image.config(&ConfigResource::Topic(image.topic(topic.as_str())?.id), BATCH_LIMIT);
        own.or_else(|| image.config(&ConfigResource::Cluster, BATCH_LIMIT_OF_BROKERS))?.parse().ok()
    })
}

async fn create(shared: &Shared, topic: &TopicName, context: &CallContext) -> Result<(), Error> {
    let topic = NewTopic { is_automatic: true, ..NewTopic::with_defaults(topic.as_str()) };
    let controller = shared.controller_for(context, CREATE_TIME_MAX);
    let answer = controller.create_topics(vec![topic], false).await?;
    match answer.items.into_iter().next() {
        // Another request may have created the topic first, which is not an error.
        Some(Err(error)) if error.code != ErrorCode::TopicAlreadyExists => return Err(error),
        _ => shared.see(answer.index, context.deadline).await,
    }
    Ok(())
}
