//! Creating, describing, growing and deleting topics.

use std::sync::atomic::{AtomicBool, Ordering};

use thalweg_kafka_codec::messages::create_partitions::CreatePartitionsTopic;
use thalweg_kafka_codec::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use thalweg_kafka_codec::messages::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use thalweg_kafka_codec::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest,
};
use thalweg_types::{ErrorCode, Uuid};

use super::items::{check, check_code, malformed, names, present, wire_names};
use super::rounds::{Effect, Target};
use super::{Admin, ConfigResource, Results};
use crate::Error;

/// From this version of CreateTopics, a broker puts in its defaults for missing counts (KIP-464).
const DEFAULTS_FROM: i16 = 4;

/// A topic to create. The cluster's defaults apply to what is not set.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct NewTopic {
    name: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    replicas: Vec<Vec<i32>>,
    configs: Vec<(String, String)>,
}

/// A topic as the cluster describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicDescription {
    /// Its name.
    pub name: String,
    /// Its id, as Kafka's tools print it. `None` in a cluster without topic ids.
    pub id: Option<String>,
    /// Whether the cluster itself writes it.
    pub is_internal: bool,
    /// By their index.
    pub partitions: Vec<PartitionDescription>,
}

/// A partition as the cluster describes it. The numbers in it are node ids.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionDescription {
    /// Its index in the topic.
    pub index: i32,
    /// `None` while it is offline.
    pub leader: Option<i32>,
    /// The preferred leader is first.
    pub replicas: Vec<i32>,
    /// The replicas that have every committed record.
    pub in_sync_replicas: Vec<i32>,
    /// The replicas whose node or disk is down.
    pub offline_replicas: Vec<i32>,
}

impl NewTopic {
    /// A topic with this name.
    pub fn new(name: &str) -> Self {
        let (replicas, configs) = Default::default();
        Self {
            name: name.to_owned(),
            partitions: None,
            replication_factor: None,
            replicas,
            configs,
        }
    }

    /// Sets the number of partitions.
    pub fn partitions(self, count: i32) -> Self {
        Self { partitions: Some(count), ..self }
    }

    /// Sets the number of replicas of each partition.
    pub fn replication_factor(self, count: i16) -> Self {
        Self { replication_factor: Some(count), ..self }
    }

    /// Places each partition on the given nodes. Use it instead of the two numbers.
    pub fn replicas(self, by_partition: Vec<Vec<i32>>) -> Self {
        Self { replicas: by_partition, ..self }
    }

    /// Sets a topic config, such as `retention.ms`.
    pub fn config(mut self, name: &str, value: &str) -> Self {
        self.configs.push((name.to_owned(), value.to_owned()));
        self
    }

    fn needs_defaults(&self) -> bool {
        self.replicas.is_empty() && (self.partitions.is_none() || self.replication_factor.is_none())
    }

    fn with_defaults(&self, (partitions, replication_factor): (i32, i16)) -> Self {
        self.clone()
            .partitions(self.partitions.unwrap_or(partitions))
            .replication_factor(self.replication_factor.unwrap_or(replication_factor))
    }

    fn on_the_wire(&self) -> CreatableTopic {
        let assignments = (0..).zip(self.replicas.clone());
        let configs = self.configs.iter().map(|(name, value)| CreatableTopicConfig {
            name: name.as_str().into(),
            value: Some(value.as_str().into()),
        });
        CreatableTopic {
            name: self.name.as_str().into(),
            num_partitions: self.partitions.unwrap_or(-1),
            replication_factor: self.replication_factor.unwrap_or(-1),
            assignments: assignments
                .map(|(partition_index, broker_ids)| CreatableReplicaAssignment {
                    partition_index,
                    broker_ids,
                })
                .collect(),
            configs: configs.collect(),
        }
    }
}

impl Admin {
    /// Creates topics. One that exists fails with the code `TopicAlreadyExists`.
    pub async fn create_topics(&self, topics: &[NewTopic]) -> Results<String> {
        self.create(topics, false).await
    }

    /// Reports what [`create_topics`](Self::create_topics) would, and creates nothing.
    pub async fn validate_topics(&self, topics: &[NewTopic]) -> Results<String> {
        self.create(topics, true).await
    }

    /// An old broker refuses a topic without counts. It then gets the topic again, with the counts from its own configs.
    async fn create(&self, topics: &[NewTopic], validate_only: bool) -> Results<String> {
        let is_old = AtomicBool::new(false);
        let mut results = self.ask_to_create(topics, validate_only, &is_old).await;
        let is_refused = |topic: &&NewTopic| {
            use ErrorCode::{InvalidPartitions, InvalidReplicationFactor};
            let code = results[&topic.name].as_ref().err().and_then(|error| error.code);
            topic.needs_defaults()
                && matches!(code, Some(InvalidPartitions | InvalidReplicationFactor))
        };
        let refused: Vec<_> = topics.iter().filter(is_refused).collect();
        if refused.is_empty() || !is_old.load(Ordering::Relaxed) {
            return results;
        }
        match Box::pin(self.default_counts()).await {
            Ok(counts) => {
                let whole: Vec<_> = refused.iter().map(|it| it.with_defaults(counts)).collect();
                results.0.extend(self.ask_to_create(&whole, validate_only, &is_old).await);
            }
            Err(error) => {
                let advice = "cannot read the broker's defaults, so give the topic's partitions \
                              and replication factor";
                let error = error.because(advice);
                results.0.extend(refused.iter().map(|it| (it.name.clone(), Err(error.clone()))));
            }
        }
        results
    }

    /// The partitions and the replication factor that the controller is configured with.
    async fn default_counts(&self) -> Result<(i32, i16), Error> {
        let cluster = self.describe_cluster().await?;
        let node = cluster.controller.or_else(|| cluster.nodes.first().map(|node| node.id));
        let broker = ConfigResource::Broker(node.ok_or_else(|| malformed("names no node"))?);
        let configs = self.describe_configs(std::slice::from_ref(&broker)).await.all()?;
        let value = |name: &str| configs[&broker].get(name)?.value.as_deref();
        let partitions = value("num.partitions").and_then(|it| it.parse().ok());
        let replicas = value("default.replication.factor").and_then(|it| it.parse().ok());
        partitions.zip(replicas).ok_or_else(|| malformed("lacks the default counts"))
    }

    async fn ask_to_create(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
        is_old: &AtomicBool,
    ) -> Results<String> {
        self.each(
            if validate_only { Effect::Read } else { Effect::Write },
            topics.iter().map(|topic| (topic.name.clone(), topic.on_the_wire())).collect(),
            |_| Target::Controller,
            |topics, version| {
                is_old.store(version < DEFAULTS_FROM, Ordering::Relaxed);
                CreateTopicsRequest {
                    topics: topics.iter().map(|(_, topic)| topic.clone()).collect(),
                    timeout_ms: self.server_timeout_ms(),
                    validate_only,
                }
            },
            |response, _| {
                let topics = response.topics.into_iter();
                Ok(topics
                    .map(|it| (it.name.to_string(), check(it.error_code, &it.error_message)))
                    .collect())
            },
        )
        .await
    }

    /// Deletes topics with all their records.
    pub async fn delete_topics(&self, topics: &[&str]) -> Results<String> {
        self.each(
            Effect::Write,
            names(topics),
            |_| Target::Controller,
            |topics, _| DeleteTopicsRequest {
                topic_names: wire_names(topics),
                timeout_ms: self.server_timeout_ms(),
                ..Default::default()
            },
            |response, _| {
                let topics = response.responses.into_iter().map(|it| {
                    (
                        it.name.unwrap_or_default().to_string(),
                        check(it.error_code, &it.error_message),
                    )
                });
                Ok(topics.collect())
            },
        )
        .await
    }

    /// Raises each topic to a total number of partitions. Keys then map to other partitions than before.
    pub async fn create_partitions(&self, totals: &[(&str, i32)]) -> Results<String> {
        self.each(
            Effect::Write,
            totals.iter().map(|(name, total)| ((*name).to_owned(), *total)).collect(),
            |_| Target::Controller,
            |totals, _| {
                let topics = totals.iter().map(|(name, count)| CreatePartitionsTopic {
                    name: name.as_str().into(),
                    count: *count,
                    assignments: None,
                });
                let timeout_ms = self.server_timeout_ms();
                CreatePartitionsRequest {
                    topics: topics.collect(),
                    timeout_ms,
                    validate_only: false,
                }
            },
            |response, _| {
                let topics = response.results.into_iter();
                Ok(topics
                    .map(|it| (it.name.to_string(), check(it.error_code, &it.error_message)))
                    .collect())
            },
        )
        .await
    }

    /// All topics that the user may see, internal ones included, by name.
    pub async fn list_topics(&self) -> Result<Vec<TopicDescription>, Error> {
        let request = |_| MetadataRequest { topics: None, ..Default::default() };
        self.one(Effect::Read, Target::Any, request, |response| {
            let mut topics: Vec<_> = response.topics.into_iter().map(described).collect();
            topics.sort_by(|one, other| one.name.cmp(&other.name));
            Ok(topics)
        })
        .await
    }

    /// The partitions of topics, with their leaders and replicas. It never creates a topic.
    pub async fn describe_topics(&self, topics: &[&str]) -> Results<String, TopicDescription> {
        let wanted = |name| MetadataRequestTopic { name: Some(name), topic_id: Uuid::ZERO };
        self.each(
            Effect::Read,
            names(topics),
            |_| Target::Any,
            |topics, _| MetadataRequest {
                topics: Some(wire_names(topics).into_iter().map(wanted).collect()),
                allow_auto_topic_creation: false,
                ..Default::default()
            },
            |response, _| {
                let topics = response.topics.into_iter().map(|topic| {
                    let (checked, topic) = (check_code(topic.error_code), described(topic));
                    (topic.name.clone(), checked.map(|()| topic))
                });
                Ok(topics.collect())
            },
        )
        .await
    }
}

fn described(mut topic: MetadataResponseTopic) -> TopicDescription {
    topic.partitions.sort_by_key(|partition| partition.partition_index);
    let partitions = topic.partitions.into_iter().map(|partition| PartitionDescription {
        index: partition.partition_index,
        leader: present(partition.leader_id),
        replicas: partition.replica_nodes,
        in_sync_replicas: partition.isr_nodes,
        offline_replicas: partition.offline_replicas,
    });
    TopicDescription {
        name: topic.name.unwrap_or_default().to_string(),
        id: (!topic.topic_id.is_zero()).then(|| topic.topic_id.to_string()),
        is_internal: topic.is_internal,
        partitions: partitions.collect(),
    }
}
