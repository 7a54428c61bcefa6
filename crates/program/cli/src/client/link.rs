//! The Rust client of `produce` and `consume`, connected in one of two ways.
//!
//! ```text
//!   --kafka       client ─── Kafka protocol ───────────────► any cluster
//!   --bootstrap   client ─── pipe ───► bridge ─── gRPC ────► a gateway
//! ```

mod bridge;
pub(crate) mod direct;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_client::admin::NewTopic;
use thalweg_client::{Client, ErrorKind};
use thalweg_proto::admin::v1::TopicDescription;
use thalweg_proto::security::v1::ExplainRequest;
use thalweg_rpc::Error;
use thalweg_types::access::{Operation, ResourceType};
use thalweg_types::{ErrorCode, PartitionIndex, TopicName, TopicPartition};

use self::bridge::History;
pub(crate) use self::bridge::{Bridge, Writing};
use super::{Failure, Server};
use crate::arguments::Kafka;
use crate::arguments::values::{Bootstrap, TopicPattern};
use crate::commands::topic;

/// What a pattern misses if the caller's permissions filter the list of topics.
pub(crate) const UNMATCHED: &str = "topics, which are not read even if the pattern matches them";

/// How many partitions each topic has.
pub(crate) type PartitionCounts = BTreeMap<TopicName, usize>;

pub(crate) type Partitions = BTreeSet<TopicPartition>;

/// Whether each partition of a topic has a leader, by index.
type Leaders = Vec<bool>;

/// A client, and topics that exist.
pub(crate) struct Link {
    pub(crate) client: Client,
    pub(crate) topics: PartitionCounts,
    /// The partitions that had no leader when the link was opened.
    pub(crate) leaderless: Partitions,
    /// `None` with `--kafka`.
    pub(crate) bridge: Option<Arc<Bridge>>,
}

/// What a command wants from its link.
pub(crate) struct Purpose<'a> {
    pub(crate) client_id: &'a str,
    pub(crate) topics: &'a [TopicName],
    /// Stands for the topics that match it now, instead of `topics`.
    pub(crate) pattern: Option<&'a TopicPattern>,
    pub(crate) creates_topic: bool,
    /// `None` for a command that only reads.
    pub(crate) writing: Option<Writing>,
}

impl Link {
    pub(crate) async fn open(
        bootstrap: &Bootstrap,
        kafka: &Kafka,
        purpose: Purpose<'_>,
    ) -> Result<Self, Failure> {
        match &kafka.addresses {
            Some(addresses) => {
                let builder = direct::builder(addresses, kafka.mechanism.as_deref(), bootstrap)?;
                Self::directly(
                    builder.set("client.id", purpose.client_id)?.connect().await?,
                    purpose,
                )
                .await
            }
            None => Self::through_gateway(Server::at(bootstrap)?, purpose).await,
        }
    }

    async fn directly(client: Client, purpose: Purpose<'_>) -> Result<Self, Failure> {
        let names = match purpose.pattern {
            Some(pattern) => {
                let listed = client.admin().list_topics().await?.into_iter();
                matching(
                    pattern,
                    listed.filter(|topic| !topic.is_internal).map(|topic| topic.name),
                )?
            }
            None => purpose.topics.to_vec(),
        };
        let (mut topics, mut leaderless) = (PartitionCounts::new(), Partitions::new());
        for name in names {
            let leaders = leaders_directly(&client, &name, purpose.creates_topic).await?;
            leaderless.extend(without_leader(&name, &leaders));
            topics.insert(name, leaders.len());
        }
        Ok(Self { client, topics, leaderless, bridge: None })
    }

    async fn through_gateway(mut server: Server, purpose: Purpose<'_>) -> Result<Self, Failure> {
        // A gateway lists a connection under the client id of its last call.
        server.clients.0.client_id = purpose.client_id.parse().ok();
        let names = match purpose.pattern {
            Some(pattern) => {
                let (listed, view) = topic::listed(&server, false).await?;
                server.tell_gap(view, UNMATCHED);
                matching(pattern, listed.into_iter().map(|it| it.name))?
            }
            None => purpose.topics.to_vec(),
        };
        let (mut topics, mut leaderless) = (PartitionCounts::new(), Partitions::new());
        let mut topic_ids = BTreeMap::new();
        for name in names {
            let described = describe_through_gateway(&server, &name, &purpose).await?;
            let leaders = leaders_of(&described);
            topic_ids.insert(described.name, described.topic_id);
            leaderless.extend(without_leader(&name, &leaders));
            topics.insert(name, leaders.len());
        }
        let bridge = Bridge::new(server, topics.clone(), History::new(topic_ids), purpose.writing);
        Ok(Self { client: bridge.connect().await?, topics, leaderless, bridge: Some(bridge) })
    }

    /// Those of `partitions` that have no leader now.
    pub(crate) async fn still_leaderless(
        &self,
        partitions: &Partitions,
    ) -> Result<Partitions, Failure> {
        let mut found = Partitions::new();
        for name in partitions.iter().map(|at| &at.topic).collect::<BTreeSet<_>>() {
            let leaders = self.leaders(name).await?;
            found.extend(without_leader(name, &leaders).filter(|at| partitions.contains(at)));
        }
        Ok(found)
    }

    /// As they are now. From here on, the client also knows the partitions that have been added.
    pub(crate) async fn leaders(&self, name: &TopicName) -> Result<Leaders, Failure> {
        let Some(bridge) = &self.bridge else {
            return leaders_directly(&self.client, name, false).await;
        };
        let leaders = leaders_of(&bridge.server.describe_topic(name.as_str()).await?);
        bridge.topics.lock().entry(name.clone()).and_modify(|it| *it = leaders.len().max(*it));
        Ok(leaders)
    }

    /// Of all its topics together.
    pub(crate) fn partition_count(&self) -> usize {
        self.topics.values().sum()
    }

    /// Runs `work` until it ends, or until the gateway fails a call for good. Work that can go on without waiting comes first, so that
    /// records read before the failure are still written.
    pub(crate) async fn run<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let Some(bridge) = &self.bridge else { return work.await };
        tokio::select! {
            biased;
            result = work => result,
            failure = bridge.failed() => Err(failure),
        }
    }
}

fn matching(
    pattern: &TopicPattern,
    names: impl Iterator<Item = String>,
) -> Result<Vec<TopicName>, Failure> {
    let names = names.filter_map(|name| TopicName::new(&name).ok());
    let matching: Vec<_> = names.filter(|name| pattern.compiled.matches(name)).collect();
    if matching.is_empty() {
        Err(Failure::Incomplete(format!("no topic's whole name matches {}", pattern.text)))
    } else {
        Ok(matching)
    }
}

fn without_leader(topic: &TopicName, leaders: &[bool]) -> impl Iterator<Item = TopicPartition> {
    let indexes = (0..).zip(leaders).filter(|(_, has_leader)| !**has_leader);
    indexes
        .map(|(index, _)| TopicPartition { topic: topic.clone(), partition: PartitionIndex(index) })
}

fn leaders_of(topic: &TopicDescription) -> Leaders {
    topic.partitions.iter().map(|partition| partition.leader >= 0).collect()
}

async fn leaders_directly(
    client: &Client,
    topic: &TopicName,
    creates_topic: bool,
) -> Result<Leaders, Failure> {
    let (admin, name) = (client.admin(), topic.as_str());
    let described = match admin.describe_topics(&[name]).await.all() {
        Err(error) if creates_topic && error.kind == ErrorKind::UnknownTopic => {
            match admin.create_topics(&[NewTopic::new(name)]).await.all() {
                Err(error) if error.code != Some(ErrorCode::TopicAlreadyExists) => Err(error),
                _ => admin.describe_topics(&[name]).await.all(),
            }
        }
        other => other,
    };
    let described =
        described.map_err(|error| Failure::of_client(format!("topic {name}"), error))?;
    Ok(described.values().flat_map(|it| &it.partitions).map(|it| it.leader.is_some()).collect())
}

async fn describe_through_gateway(
    server: &Server,
    name: &TopicName,
    purpose: &Purpose<'_>,
) -> Result<TopicDescription, Failure> {
    // A reader begins with the partitions that have a leader.
    let described = match purpose.writing {
        Some(_) => server.describe_led_topic(name.as_str()).await,
        None => server.describe_topic(name.as_str()).await,
    };
    let described = match described {
        Err(failure) if purpose.creates_topic && failure.is(ErrorCode::UnknownTopicOrPartition) => {
            topic::create_one(server, topic::new_topic(name, None, None, Vec::new()), true).await?;
            server.describe_led_topic(name.as_str()).await?
        }
        Err(failure) if failure.is(ErrorCode::TopicAuthorizationFailed) => {
            return Err(missing_right(server, name, purpose).await.unwrap_or(failure));
        }
        other => other?,
    };
    match described.partitions.len() {
        0 => Err(Failure::Protocol(format!("topic {name} has no partitions"))),
        _ => Ok(described),
    }
}

/// The error if the caller lacks Read or Write. A topic lookup needs only Describe, so its error would name too few permissions.
async fn missing_right(
    server: &Server,
    topic: &TopicName,
    purpose: &Purpose<'_>,
) -> Option<Failure> {
    let operation = if purpose.writing.is_some() { Operation::Write } else { Operation::Read };
    let request = ExplainRequest {
        operation: operation.code().into(),
        resource_type: ResourceType::Topic.code().into(),
        name: topic.to_string(),
        ..ExplainRequest::default()
    };
    let answer = server.security().explain(request).await.ok()?.into_inner();
    let error = Error::new(ErrorCode::TopicAuthorizationFailed, answer.reason).not_applied();
    (!answer.allowed).then(|| Failure::Refused { what: format!("topic {topic}"), error })
}
