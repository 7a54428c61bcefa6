//! Making a consumer: its settings, and what it reads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_client_core::Pattern;
use thalweg_client_core::membership::Subscription;
use thalweg_types::{ErrorCode, GroupId, PartitionIndex, TopicName, TopicPartition};
use tokio::time::Instant;

use super::coordinator::group_id;
use super::settings::ConsumerSettings;
use super::shared::{RunningConsumer, Source};
use super::{Consumer, Control, GapListener, Rebalance, RebalanceListener};
use crate::cluster::{Cluster, Tracked};
use crate::settings::Table as _;
use crate::{Client, Error, ErrorKind, Gap, Operation, Position};

/// A topic that was created a moment ago is not known to every node yet. After this long, it counts as missing.
const NEW_TOPIC_WAIT: Duration = Duration::from_secs(3);

/// The settings of a [`Consumer`]. Call one of [`topics`](Self::topics), [`matching`](Self::matching) and
/// [`partitions`](Self::partitions), then [`build`](Self::build).
#[derive(Clone, derive_more::Debug)]
#[must_use]
#[debug("ConsumerBuilder {{ group: {group:?}, settings: {settings:?}, .. }}")]
pub struct ConsumerBuilder {
    cluster: Cluster,
    group: Option<String>,
    settings: ConsumerSettings,
    wishes: Vec<Wish>,
    listener: Option<RebalanceListener>,
    gap_listener: Option<GapListener>,
}

#[derive(Debug, Clone)]
enum Wish {
    Topics(Vec<String>),
    Matching(String),
    Partitions(Vec<(TopicPartition, Position)>),
}

impl Client {
    /// Begins a consumer that commits its offsets in `group`.
    pub fn consumer(&self, group: &str) -> ConsumerBuilder {
        ConsumerBuilder { group: Some(group.to_owned()), ..self.reader() }
    }

    /// Begins a consumer without a group. It commits nothing.
    pub fn reader(&self) -> ConsumerBuilder {
        ConsumerBuilder {
            cluster: self.cluster.clone(),
            group: None,
            settings: ConsumerSettings::default(),
            wishes: Vec::new(),
            listener: None,
            gap_listener: None,
        }
    }
}

impl ConsumerBuilder {
    /// Changes one setting, by its name in Kafka.
    ///
    /// # Errors
    /// If the name is unknown or the value is malformed.
    pub fn set(mut self, name: &str, value: &str) -> Result<Self, Error> {
        self.settings.set(name, value)?;
        Ok(self)
    }

    /// Joins the group, which shares the partitions of these topics among its members.
    /// Without a group, it reads all partitions that the topics have now, from where `auto.offset.reset` says.
    pub fn topics(mut self, names: &[&str]) -> Self {
        self.wishes.push(Wish::Topics(names.iter().map(|name| (*name).to_owned()).collect()));
        self
    }

    /// Joins the group for all topics whose whole name matches a regular expression, also those that are created later.
    ///
    /// A pattern can match `__audit`, but it matches Kafka's own internal topics only with the consumer protocol. With the classic
    /// protocol, new topics and partitions are found within `metadata.max.age.ms`.
    pub fn matching(mut self, pattern: &str) -> Self {
        self.wishes.push(Wish::Matching(pattern.to_owned()));
        self
    }

    /// Reads these partitions without joining the group. The group still keeps the offsets.
    pub fn partitions(mut self, from: &[(TopicPartition, Position)]) -> Self {
        self.wishes.push(Wish::Partitions(from.to_vec()));
        self
    }

    /// Calls `listener` at every change of a group member's partitions. It runs inside a poll, which waits for it.
    pub fn on_rebalance<F, R>(mut self, listener: F) -> Self
    where
        F: Fn(Rebalance, Control) -> R + Send + Sync + 'static,
        R: Future<Output = ()> + Send + 'static,
    {
        self.listener = Some(Arc::new(move |change, control| Box::pin(listener(change, control))));
        self
    }

    /// Calls `listener` when records were deleted or replaced under a partition's position, or its topic was created again. It runs
    /// inside a poll, before that poll returns any record from after the gap.
    pub fn on_gap(
        mut self,
        listener: impl Fn(&TopicPartition, Gap) + Send + Sync + 'static,
    ) -> Self {
        self.gap_listener = Some(Arc::new(listener));
        self
    }

    /// Checks the topics and starts the consumer. It joins its group in the background.
    ///
    /// # Errors
    /// If the settings contradict each other, or if a topic or partition does not exist or may not be described.
    pub async fn build(self) -> Result<Consumer, Error> {
        let group = self.group.as_deref().map(group_id).transpose()?;
        let [wish] = self.wishes.as_slice() else {
            return Err(invalid("a consumer needs exactly one of topics, matching and partitions"));
        };
        let names = wish.names()?;
        let _tracked = await_topics(&self.cluster, &names, self.settings.creates_topics).await?;
        let source = self.source(wish, names, group.clone())?;
        let session = RunningConsumer::start(self.cluster, self.settings, group, source);
        Ok(Consumer {
            control: Control { shared: Arc::clone(&session) },
            session,
            listener: self.listener,
            gap_listener: self.gap_listener,
            rebalancing: Mutex::new(None),
            last_count: 0,
        })
    }

    fn source(
        &self,
        wish: &Wish,
        names: BTreeSet<TopicName>,
        group: Option<GroupId>,
    ) -> Result<Source, Error> {
        let metadata = self.cluster.metadata();
        let member = |group, subscription| {
            let terms = self.settings.terms(self.cluster.settings(), group, subscription)?;
            Ok(Source::Group {
                terms: Box::new(terms),
                is_polled: true,
                from_start: BTreeSet::new(),
            })
        };
        match (wish, group) {
            (Wish::Topics(_), Some(group)) => member(group, Subscription::Topics(names)),
            (Wish::Matching(text), Some(group)) => {
                let pattern = Pattern::new(text)
                    .map_err(|error| invalid("invalid pattern").caused_by(error))?;
                member(group, Subscription::Matching(text.clone(), pattern))
            }
            (Wish::Matching(_), None) => Err(invalid("a pattern needs a group")),
            (Wish::Topics(_), None) => {
                let partitions = names.iter().flat_map(|topic| {
                    let count =
                        metadata.topic(topic.as_str()).map_or(0, |topic| topic.partitions.len());
                    (0..).take(count).map(|index| TopicPartition {
                        topic: topic.clone(),
                        partition: PartitionIndex(index),
                    })
                });
                Ok(Source::Partitions(
                    partitions.map(|partition| (partition, Position::Committed)).collect(),
                ))
            }
            (Wish::Partitions(from), _) => {
                for (partition, position) in from {
                    super::control::check(partition, *position)?;
                    if metadata.partition(partition).is_none() {
                        let unknown =
                            Error::refused(Operation::Metadata, ErrorCode::UnknownTopicOrPartition);
                        return Err(unknown.at(partition.clone()));
                    }
                }
                Ok(Source::Partitions(from.clone()))
            }
        }
    }
}

impl Wish {
    fn names(&self) -> Result<BTreeSet<TopicName>, Error> {
        let names: BTreeSet<_> = match self {
            Self::Matching(_) => return Ok(BTreeSet::new()),
            Self::Topics(names) => {
                names.iter().map(|name| TopicName::new(name)).collect::<Result<_, _>>()?
            }
            Self::Partitions(from) => {
                from.iter().map(|(partition, _)| partition.topic.clone()).collect()
            }
        };
        if names.is_empty() {
            return Err(invalid("the list of topics or partitions is empty"));
        }
        Ok(names)
    }
}

/// Waits until the metadata describes all of `names`. They stay in it while the guards live.
pub(crate) async fn await_topics(
    cluster: &Cluster,
    names: &BTreeSet<TopicName>,
    creates: bool,
) -> Result<Vec<Tracked>, Error> {
    let tracked = names.iter().map(|name| cluster.track(name, creates)).collect();
    let (began, mut backoff) = (Instant::now(), cluster.backoff());
    loop {
        let described = cluster.refresh().await.and_then(|metadata| {
            names.iter().try_for_each(|name| {
                let code = match metadata.topics.get(name) {
                    Some(Ok(_)) => return Ok(()),
                    Some(Err(code)) => *code,
                    None => ErrorCode::UnknownTopicOrPartition,
                };
                Err(Error::refused(Operation::Metadata, code).because(format_args!("topic {name}")))
            })
        });
        let Err(error) = described else { return Ok(tracked) };
        let is_unknown = error.kind == ErrorKind::UnknownTopic;
        let patience = if is_unknown { NEW_TOPIC_WAIT } else { cluster.settings().api_timeout };
        if !error.retriable || began.elapsed() >= patience {
            return Err(error);
        }
        backoff.wait().await;
    }
}

fn invalid(message: &str) -> Error {
    Error::new(Operation::Configure, ErrorKind::InvalidArgument, message)
}
