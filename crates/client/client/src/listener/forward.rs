//! Sending a failed record on, to a retry topic or the dead-letter topic. Its origin and the cause are in the headers of KIP-1191.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_types::{GroupId, TopicName};

use super::Retry;
use crate::admin::NewTopic;
use crate::cluster::{Cluster, wall_clock};
use crate::consumer::await_topics;
use crate::settings::invalid;
use crate::{Client, Error, ErrorCode, Producer, Record, Topic};

const TOPIC: &str = "__dlq.errors.topic";
const PARTITION: &str = "__dlq.errors.partition";
const OFFSET: &str = "__dlq.errors.offset";
const GROUP: &str = "__dlq.errors.group";
const DELIVERY_COUNT: &str = "__dlq.errors.delivery.count";
const MESSAGE: &str = "__dlq.errors.message";

/// A cause can be any text, and must not make the record too large.
const MESSAGE_BYTES_MAX: usize = 1_024;

pub(super) struct Forwarder {
    cluster: Cluster,
    producer: Producer,
    group: GroupId,
    /// Each with the delay of its records.
    retries: Vec<(Topic, Duration)>,
    pub(super) dead_letters: Option<Topic>,
}

impl Forwarder {
    /// Creates the topics that are missing. `None` if `retry` needs no topic.
    pub(super) async fn start(
        client: &Client,
        group: &GroupId,
        source: &TopicName,
        retry: &Retry,
    ) -> Result<Option<Self>, Error> {
        let mut retries = Vec::new();
        for (number, delay) in (1..).zip(&retry.delays).filter(|_| retry.has_topics()) {
            let name =
                TopicName::new(&format!("{source}-{group}-retry-{number}")).map_err(|error| {
                    invalid("cannot name a retry topic after the topic and the group")
                        .caused_by(error)
                })?;
            retries.push((Topic::from(name), *delay));
        }
        let dead_letters = retry.dead_letter.as_deref().map(Topic::new).transpose()?;
        let topics = || retries.iter().map(|(topic, _)| topic).chain(&dead_letters);
        let names: BTreeSet<TopicName> = topics().map(|topic| topic.name().clone()).collect();
        if names.contains(source) || names.len() < topics().count() {
            return Err(invalid("the dead-letter topic must not be one that the listener reads"));
        }
        if names.is_empty() {
            return Ok(None);
        }
        create_missing(client, &names).await?;
        // Any record that fitted the source topic must be sendable. The target's own size limit still applies.
        let producer = client
            .producer()
            .set("max.request.size", "33554432")?
            .set("buffer.memory", "67108864")?
            .set("linger.ms", "0")?
            .build()
            .await?;
        Ok(Some(Self {
            cluster: client.cluster.clone(),
            producer,
            group: group.clone(),
            retries,
            dead_letters,
        }))
    }

    pub(super) fn retry_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.retries.iter().map(|(topic, _)| topic.name())
    }

    pub(super) fn retry_topic(&self, index: usize) -> Option<&Topic> {
        self.retries.get(index).map(|(topic, _)| topic)
    }

    /// How often a record of a retry topic has failed before. 0 for other records.
    pub(super) fn earlier_failures(&self, record: &Record) -> usize {
        self.retry_topics()
            .position(|name| *name == record.partition.topic)
            .map_or(0, |index| index + 1)
    }

    /// How much longer a record of a retry topic has to wait.
    pub(super) fn remaining_delay(&self, record: &Record) -> Option<Duration> {
        let (_, delay) = self.retries.get(self.earlier_failures(record).checked_sub(1)?)?;
        let age_ms = u64::try_from(wall_clock().ms_since(record.timestamp)).unwrap_or(0);
        Some(delay.saturating_sub(Duration::from_millis(age_ms)))
    }

    /// Returns when the copy is acknowledged, or when it never can be.
    pub(super) async fn send(
        &self,
        target: &Topic,
        record: &Record,
        deliveries: usize,
        cause: &str,
    ) -> Result<(), Error> {
        let (index, offset) = (record.partition.partition.to_string(), record.offset.to_string());
        let deliveries = deliveries.to_string();
        let mut backoff = self.cluster.backoff();
        loop {
            let mut copy = target
                .encoded(record.key.as_deref(), record.value.as_deref())
                .headers_of(&record.headers);
            // A record from a retry topic already has the headers that name its origin.
            if self.earlier_failures(record) == 0 {
                copy = copy
                    .header(TOPIC, record.partition.topic.as_str())
                    .header(PARTITION, &index)
                    .header(OFFSET, &offset)
                    .header(GROUP, self.group.as_str());
            }
            let cause = &cause[..cause.floor_char_boundary(MESSAGE_BYTES_MAX)];
            let copy = copy.header(DELIVERY_COUNT, &deliveries).header(MESSAGE, cause);
            match async { self.producer.send(copy).await?.await }.await {
                Ok(_) => return Ok(()),
                Err(error) if error.retriable => {
                    tracing::warn!(%error, "cannot forward a failed record, trying again")
                }
                Err(error) => return Err(error),
            }
            backoff.wait().await;
        }
    }
}

/// Checks for the topics first, so that a user without permission to create topics can use existing ones.
async fn create_missing(client: &Client, names: &BTreeSet<TopicName>) -> Result<(), Error> {
    let cluster = &client.cluster;
    let _tracked: Vec<_> = names.iter().map(|name| cluster.track(name, false)).collect();
    let metadata = cluster.refresh().await?;
    for name in names.iter().filter(|name| metadata.topic(name.as_str()).is_none()) {
        match client.admin().create_topics(&[NewTopic::new(name.as_str())]).await.all() {
            Err(error) if error.code != Some(ErrorCode::TopicAlreadyExists) => {
                return Err(error.because(format_args!("cannot create topic {name}")));
            }
            _ => {}
        }
    }
    await_topics(cluster, names, false).await.map(drop)
}
