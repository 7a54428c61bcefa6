//! Keeping the metadata fresh: which topics are in use, and when the cluster is asked.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use thalweg_kafka_codec::messages::metadata::MetadataRequestTopic;
use thalweg_kafka_codec::messages::{MetadataRequest, MetadataResponse};
use thalweg_types::{ErrorCode, LeaderEpoch, NodeId, Outcome, TopicName, TopicPartition};
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use super::{Cluster, Connection, Metadata, Shared};
use crate::{Error, ErrorKind, Operation};

/// From this version, a client can ask about a topic without creating it.
const CREATION_OPTIONAL_FROM: i16 = 4;

/// Older brokers can report a stale leader epoch during a reassignment, and the leader refuses every fetch that names it (KAFKA-9212).
const EPOCHS_RELIABLE_FROM: i16 = 9;

#[derive(Default)]
pub(super) struct Refresh {
    interests: Arc<Interests>,
    wanted: Arc<Notify>,
    /// Requests begun so far.
    begun: AtomicU64,
    /// The number of the last request that ended, with its error. Locked during a request.
    last: tokio::sync::Mutex<(u64, Option<Error>)>,
    task: OnceLock<AbortHandle>,
}

/// How many guards exist for each interest.
type Interests = Mutex<BTreeMap<Interest, usize>>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Interest {
    All,
    Topic { name: TopicName, create: bool },
}

/// Keeps topics in the metadata until it is dropped.
#[derive(Debug)]
#[must_use]
pub(crate) struct Tracked {
    interests: Arc<Interests>,
    interest: Interest,
}

impl Cluster {
    /// Includes a topic in every later refresh. With `create`, the cluster may create it if it is missing.
    pub(crate) fn track(&self, name: &TopicName, create: bool) -> Tracked {
        self.add_interest(Interest::Topic { name: name.clone(), create })
    }

    /// Includes all topics in every later refresh.
    pub(crate) fn track_all(&self) -> Tracked {
        self.add_interest(Interest::All)
    }

    /// Returns metadata that was requested after this call began. Concurrent callers share one request.
    pub(crate) async fn refresh(&self) -> Result<Arc<Metadata>, Error> {
        let refresh = &self.0.refresh;
        let begun_before = refresh.begun.load(Ordering::SeqCst);
        let mut last = refresh.last.lock().await;
        if last.0 <= begun_before {
            let number = refresh.begun.fetch_add(1, Ordering::SeqCst) + 1;
            let failure = Box::pin(self.load()).await.err();
            *last = (number, failure.map(|error| error.with_outcome(Outcome::NotApplied)));
        }
        last.1.clone().map_or_else(|| Ok(self.metadata()), Err)
    }

    /// Requests a refresh in the background. It runs at most once every `retry.backoff.ms`, and is retried until it succeeds.
    pub(crate) fn refresh_soon(&self) {
        self.0.refresh.wanted.notify_one();
    }

    /// Adopts the leader that an error response named. Returns whether the metadata changed.
    pub(crate) fn learn_leader(
        &self,
        partition: &TopicPartition,
        leader: NodeId,
        leader_epoch: LeaderEpoch,
    ) -> bool {
        self.0.metadata.send_if_modified(|metadata| {
            let next = metadata.with_leader(partition, leader, leader_epoch);
            next.map(|next| *metadata = Arc::new(next)).is_some()
        })
    }

    pub(super) fn refresh_in_background(&self) {
        let task = tokio::spawn(keep_fresh(Arc::downgrade(&self.0)));
        self.0.refresh.task.get_or_init(|| task.abort_handle());
    }

    fn add_interest(&self, interest: Interest) -> Tracked {
        let interests = Arc::clone(&self.0.refresh.interests);
        *interests.lock().entry(interest.clone()).or_default() += 1;
        Tracked { interests, interest }
    }

    async fn load(&self) -> Result<(), Error> {
        let interests: Vec<_> = self.0.refresh.interests.lock().keys().cloned().collect();
        let mut connection = self.any().await?;
        let mut response = describe(&connection, &interests).await;
        if response.as_ref().is_err_and(|it| it.code == Some(ErrorCode::RebootstrapRequired)) {
            // The node no longer belongs to the cluster behind the bootstrap servers (KIP-1102).
            self.0.pool.retain(|_| false);
            connection = self.0.pool.any(Vec::new(), &self.0.bootstrap).await?;
            response = describe(&connection, &interests).await;
        }
        let response = response.map_err(|error| self.explain_missing_login(error))?;
        self.0.metadata.send_modify(|metadata| *metadata = Arc::new(metadata.updated(response)));

        let metadata = self.metadata();
        let coordinators = self.0.coordinators.lock();
        self.0.pool.retain(|address| {
            address == connection.address()
                || metadata.nodes.values().any(|node| node.address == *address)
                || coordinators.values().any(|(_, coordinator)| coordinator == address)
        });
        Ok(())
    }

    /// A listener with SASL answers ApiVersions, and closes the connection if the next request does not begin authentication.
    fn explain_missing_login(&self, error: Error) -> Error {
        let is_first = self.metadata().nodes.is_empty();
        if is_first && error.kind == ErrorKind::Network && !self.settings().protocol.has_sasl() {
            return error
                .because("if it requires a login, set security.protocol and sasl.username");
        }
        error
    }
}

async fn keep_fresh(shared: Weak<Shared>) {
    let Some((wanted, age_max, mut backoff)) = shared.upgrade().map(Cluster).map(|cluster| {
        let wanted = Arc::clone(&cluster.0.refresh.wanted);
        (wanted, cluster.settings().metadata_age_max, cluster.backoff())
    }) else {
        return;
    };
    loop {
        // Refresh in both cases: when a caller asks for it, and when the metadata is too old.
        let _ = tokio::time::timeout(age_max, wanted.notified()).await;
        let Some(cluster) = shared.upgrade().map(Cluster) else { return };
        match cluster.refresh().await {
            Ok(_) => backoff.reset(),
            Err(error) => {
                tracing::debug!(%error, "cannot refresh the metadata");
                wanted.notify_one();
            }
        }
        drop(cluster);
        backoff.wait().await;
    }
}

/// One request allows creation for all of its topics or for none, so missing topics that may be created get a second one.
async fn describe(connection: &Connection, all: &[Interest]) -> Result<MetadataResponse, Error> {
    let named = || {
        all.iter().filter_map(|interest| match interest {
            Interest::All => None,
            Interest::Topic { name, create } => Some((name, *create)),
        })
    };
    let mut names: Vec<_> = named().map(|(name, _)| name).collect();
    names.dedup();
    let wants_all = all.contains(&Interest::All);
    let mut response = ask(connection, (!wants_all).then_some(names), false).await?;

    for create in [true, false] {
        let codes: BTreeMap<_, _> =
            response.topics.iter().map(|topic| (topic.name.as_deref(), topic.error_code)).collect();
        let is_missing = |name: &TopicName| match codes.get(&Some(name.as_str())) {
            Some(code) => create && *code == ErrorCode::UnknownTopicOrPartition.code(),
            // A list of all topics does not say why one is absent.
            None => true,
        };
        let missing = named().filter(|(name, may)| *may == create && is_missing(name));
        let missing: Vec<_> = missing.map(|(name, _)| name).collect();
        if !missing.is_empty() {
            // Of two entries for a topic, the later one counts.
            response.topics.extend(ask(connection, Some(missing), create).await?.topics);
        }
    }
    Ok(response)
}

async fn ask(
    connection: &Connection,
    names: Option<Vec<&TopicName>>,
    create: bool,
) -> Result<MetadataResponse, Error> {
    let topic =
        |name: &TopicName| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let version = connection.version::<MetadataRequest>()?;
    let request = MetadataRequest {
        topics: names.map(|names| names.into_iter().map(topic).collect()),
        allow_auto_topic_creation: create || version < CREATION_OPTIONAL_FROM,
        ..Default::default()
    };
    let mut response = connection.call(request).await?;
    Error::check(Operation::Metadata, response.error_code, None)?;
    if response.brokers.is_empty() {
        let message = format!("{} knows no live node yet", connection.address());
        return Err(Error::new(Operation::Metadata, ErrorKind::Network, message));
    }
    if version < EPOCHS_RELIABLE_FROM {
        let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| partition.leader_epoch = LeaderEpoch::NONE.0);
    }
    Ok(response)
}

impl Drop for Refresh {
    fn drop(&mut self) {
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        let mut interests = self.interests.lock();
        match interests.get_mut(&self.interest) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = interests.remove(&self.interest),
        }
    }
}
