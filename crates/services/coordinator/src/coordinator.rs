//! The [`Coordinator`]: starts and stops it, and routes each request to the partition of its group or transactional id.

mod calls;
mod cores;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use thalweg_controller_client::{ControllerClient, NewTopic, NodeSession, Standing};
use thalweg_coordinator_runtime::LeaseEnd;
use thalweg_env::{Clock, Random};
use thalweg_group_core::request::{FetchOffsets, ListGroups, TopicPartitions, TopicRef};
use thalweg_group_core::response::ListedGroups;
use thalweg_group_core::{GroupConfig, Request, Response, share};
use thalweg_metadata_core::StaticConfigs;
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use thalweg_routes::{ClientRef, RoutedBrokers, RoutedCoordinators, RoutedVerifier};
use thalweg_txn_core::TransactionConfig;
use thalweg_types::{
    CoordinatorKey, ErrorCode, GroupId, NodeId, OFFSETS_TOPIC, TopicPartition, Uuid,
};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::groups::{Ask, GroupTenant};
use crate::shards::{LOAD_CHECK_INTERVAL, Resources, Shards, Unserved};
use crate::transactions::{Outside, Totals, TransactionTenant};
use calls::refusal_of;

/// How often to check the session's lease while there is no lease.
const SESSION_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Longest wait for a partition to be loaded: at a start, or a first use.
const READY_WAIT_MAX: Duration = Duration::from_secs(10);

/// Longest wait for an internal topic to be created and to appear in this node's metadata.
const CREATION_TIME_MAX: Duration = Duration::from_secs(5);

/// Longest wait for this node's metadata to become as new as the controller's.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Default)]
pub struct CoordinatorOptions {
    /// Limits and times of groups.
    pub groups: GroupConfig,
    /// Limits and times of transactions.
    pub transactions: TransactionConfig,
    /// Whether asking for the metadata of a topic may create it.
    pub auto_create_topics: bool,
    /// The settings, under the names of Kafka's broker configs.
    pub static_configs: StaticConfigs,
}

/// What a coordinator is made of.
pub struct Parts {
    pub options: CoordinatorOptions,
    pub feed: Feed,
    pub controller: ControllerClient,
    pub session: Arc<NodeSession>,
    pub brokers: RoutedBrokers,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
}

/// Serves the groups and transactions of the partitions that its session's node was given, until it is stopped or dropped.
pub struct Coordinator {
    pub(crate) options: CoordinatorOptions,
    pub(crate) feed: Feed,
    pub(crate) controller: ControllerClient,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) brokers: Arc<RoutedBrokers>,
    pub(crate) groups: Arc<Shards<GroupTenant>>,
    pub(crate) transactions: Arc<Shards<TransactionTenant>>,
    pub(crate) totals: Arc<Totals>,
    /// For transactions that other nodes coordinate.
    verifier: RoutedVerifier,
    session: Arc<NodeSession>,
    random: Arc<dyn Random>,
    followers: [JoinHandle<()>; 2],
}

impl Coordinator {
    /// Must be called within a tokio runtime, on which the partitions then run.
    pub fn start(parts: Parts) -> Arc<Self> {
        let session = Arc::clone(&parts.session);
        Self::start_with(parts, Arc::new(move || session.lease_until()))
    }

    pub(crate) fn start_with(parts: Parts, lease: LeaseEnd) -> Arc<Self> {
        let Parts { options, feed, controller, session, brokers, clock, random } = parts;
        let brokers = Arc::new(brokers);
        let resources = Arc::new(Resources {
            feed: feed.clone(),
            logs: Arc::clone(&brokers),
            clock: Arc::clone(&clock),
            random: Arc::clone(&random),
            lease,
            counts: Arc::default(),
        });
        let tenant = GroupTenant {
            config: options.groups.clone(),
            feed: feed.clone(),
            settings: Arc::new(options.static_configs.clone()),
        };
        let groups = Arc::new(Shards::new(tenant, Arc::clone(&resources)));
        let coordinators = Arc::new(RoutedCoordinators::new(feed.clone(), controller.clone()));
        let outside = Arc::new(Outside {
            feed: feed.clone(),
            brokers: Arc::clone(&brokers),
            groups: Arc::clone(&groups),
            coordinators: Arc::clone(&coordinators),
            controller: controller.clone(),
            standing: session.standing(),
            warned_at: parking_lot::Mutex::default(),
        });
        let (config, totals) = (options.transactions.clone(), Arc::<Totals>::default());
        let tenant = TransactionTenant { config, outside, totals: Arc::clone(&totals) };
        let transactions = Arc::new(Shards::new(tenant, resources));
        let followers = [
            tokio::spawn(essential(
                "the task that loads groups",
                Arc::clone(&groups).follow(session.standing()),
            )),
            tokio::spawn(essential(
                "the task that loads transactions",
                Arc::clone(&transactions).follow(session.standing()),
            )),
        ];
        Arc::new(Self {
            options,
            feed,
            controller,
            clock,
            brokers,
            groups,
            transactions,
            totals,
            verifier: RoutedVerifier::new(coordinators),
            session,
            random,
            followers,
        })
    }

    /// Hands the partitions over to other coordinators, and stops those that none takes. The caller bounds the wait.
    pub async fn leave(&self) {
        self.session.leave().await;
        self.stop();
    }

    /// Stops serving all partitions at once.
    pub fn stop(&self) {
        self.followers.iter().for_each(JoinHandle::abort);
        self.transactions.clear();
        self.groups.clear();
    }

    /// Answers a Kafka call about groups or transactions on behalf of `client`; `None` for every other call.
    #[inline(never)]
    pub fn answer<'a>(
        &'a self,
        client: &'a ClientRef,
        version: i16,
        request: thalweg_kafka::Request,
    ) -> BoxFuture<'a, Option<thalweg_kafka::Response>> {
        Box::pin(calls::answer(self, client, version, request))
    }

    /// For the only coordinator of a process: waits, within bounds, until it serves the key. The first time, its topic is made.
    pub async fn ready(&self, key: CoordinatorKey<'_>) {
        self.make_topic(key.topic()).await;
        let serves = || match key {
            CoordinatorKey::Group(group) => self.groups.serves(group),
            CoordinatorKey::Transaction(id) => self.transactions.serves(id),
        };
        let served = async {
            while !serves() {
                tokio::time::sleep(LOAD_CHECK_INTERVAL).await;
            }
        };
        if timeout(READY_WAIT_MAX, served).await.is_err() {
            tracing::debug!(%key, "timed out waiting for this coordinator to start serving");
        }
    }

    /// Creates an internal topic if it is missing. If that fails, the metadata still lacks it afterwards.
    pub(crate) async fn make_topic(&self, topic: &str) {
        if self.feed.image().topic(topic).is_some() {
            return;
        }
        let creating = async {
            let topics = vec![NewTopic::with_defaults(topic)];
            match self.controller.create_topics(topics, false).await {
                Ok(answer) => drop(self.feed.wait_for(answer.index).await),
                Err(error) => tracing::warn!(%error, topic, "failed to create an internal topic"),
            }
        };
        // Boxed: the caller's future stays small, for all the times that the topic exists.
        if timeout(CREATION_TIME_MAX, Box::pin(creating)).await.is_err() {
            tracing::warn!(topic, "timed out creating an internal topic");
        }
    }

    /// This node's id, or [`NodeId::NONE`] while it is not registered.
    pub fn node_id(&self) -> NodeId {
        match &*self.session.standing().borrow() {
            Standing::Held(registered) => registered.node_id,
            _ => NodeId::NONE,
        }
    }

    /// Resolves when the lease has expired, unless there is no quorum. The controller may then have ended the session without this node's
    /// knowledge, and this node's metadata may be out of date.
    pub(crate) async fn cut_off(&self) {
        let is_without_quorum = self.session.without_quorum();
        loop {
            let now = self.clock.moment();
            let pause = match self.session.lease_until() {
                Some(_) if is_without_quorum() => SESSION_CHECK_INTERVAL,
                Some(until) if until <= now => return,
                Some(until) => Duration::from_millis(until.ms_since(now)),
                // The node is registering, which counts as being in contact, or it has left and only redirects clients.
                None => SESSION_CHECK_INTERVAL,
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Asks for one group.
    pub(crate) async fn ask_group(
        &self,
        client: &ClientRef,
        group: &str,
        request: Request,
    ) -> Response {
        let refused = |error| Response::refused(&request, error);
        match &request {
            // Members retry their commits, but tools that set offsets may not, so those commits wait for the partition to load.
            Request::CommitOffsets(commit) if commit.member.is_empty() => {
                self.groups.hold_in_order(group, || self.node_id()).await;
            }
            request if is_first_call(request) => {
                self.groups.hold_while_loading(group, || self.node_id()).await;
            }
            _ => {}
        }
        // The partition may have been added a moment ago. "No offset" would then make the client skip its first records.
        if let Request::FetchOffsets(fetch) = &request
            && self.lacks_partition(fetch)
            && Box::pin(self.catch_up()).await.is_none()
        {
            return refused(ErrorCode::CoordinatorLoadInProgress);
        }
        let ask = self.ask(client, request.clone());
        match self.groups.ask(group, ask).await {
            Ok(response) => response,
            Err(error) => refused(refusal_of(&request, error)),
        }
    }

    /// Whether the answer depends on a partition that a known topic does not have in this node's metadata.
    fn lacks_partition(&self, fetch: &FetchOffsets) -> bool {
        let image = self.feed.image();
        let lacks = |asked: &TopicPartitions| {
            let topic = match &asked.topic {
                TopicRef::Name(name) => image.topic(name),
                TopicRef::Id(id) => image.topic_by_id(*id),
            };
            topic.is_some_and(|it| asked.partitions.iter().any(|at| at.0 >= it.partition_count()))
        };
        !fetch.asks_for_marks() && fetch.topics.iter().flatten().any(lacks)
    }

    /// Waits for all metadata that the controller has committed by now. A call that changes nothing tells how much that is.
    async fn catch_up(&self) -> Option<()> {
        if self.session.without_quorum()() {
            return Some(());
        }
        let caught_up = async {
            let index = self.controller.create_topics(Vec::new(), true).await.ok()?.index;
            self.feed.expect(index);
            self.feed.wait_for(index).await.ok().map(drop)
        };
        timeout(CATCH_UP_TIME_MAX, caught_up).await.ok()?
    }

    /// Asks the partitions of several groups. `make` builds the request for one partition's groups. The responses are unordered.
    pub(crate) async fn ask_groups(
        &self,
        client: &ClientRef,
        groups: Vec<GroupId>,
        make: impl Fn(Vec<GroupId>) -> Request,
    ) -> Vec<Response> {
        let mut by_partition = std::collections::BTreeMap::<_, Vec<GroupId>>::new();
        for group in groups {
            by_partition.entry(self.groups.partition_of(group.as_str())).or_default().push(group);
        }
        let answers = by_partition.into_iter().map(|(partition, groups)| {
            let first = groups[0].clone();
            let request = make(groups);
            async move {
                self.groups.hold_while_loading(first.as_str(), || self.node_id()).await;
                let Some(partition) = partition else {
                    return Response::refused(&request, ErrorCode::CoordinatorNotAvailable);
                };
                let ask = self.ask(client, request.clone());
                let answer = self.groups.ask_partition(partition, ask).await;
                answer.unwrap_or_else(|why| Response::refused(&request, refusal_of(&request, why)))
            }
        });
        join_all(answers).await
    }

    /// The groups of all partitions that the metadata gives to this node. Fails unless each of them answers, because tools take a group that
    /// is not listed for one that does not exist.
    pub(crate) async fn list_groups(&self, client: &ClientRef, filter: ListGroups) -> ListedGroups {
        self.list_groups_of(self.node_id(), client, filter).await
    }

    async fn list_groups_of(
        &self,
        node: NodeId,
        client: &ClientRef,
        filter: ListGroups,
    ) -> ListedGroups {
        // Clients retry after this code.
        let later = ErrorCode::CoordinatorLoadInProgress;
        if node == NodeId::NONE {
            // It has lost its session, and the metadata may still show its partitions under its former id.
            return ListedGroups { error: later, groups: Vec::new() };
        }
        let asked = self.groups.assigned(node).into_iter().map(|partition| {
            let ask = self.ask(client, Request::ListGroups(filter.clone()));
            self.groups.ask_partition(partition, ask)
        });
        let mut listed = ListedGroups { error: ErrorCode::None, groups: Vec::new() };
        for answer in join_all(asked).await {
            match answer.map_err(Unserved::code) {
                Ok(Response::ListGroups(some)) if some.error == ErrorCode::None => {
                    listed.groups.extend(some.groups);
                }
                Ok(Response::ListGroups(refused)) => listed.error = refused.error,
                // A partition also says so when this node has only lost its lease. No other coordinator lists its groups then.
                Err(ErrorCode::NotCoordinator) | Ok(_) => listed.error = later,
                Err(error) => listed.error = error,
            }
        }
        if listed.error != ErrorCode::None {
            listed.groups.clear();
        }
        listed
    }

    /// The partition that stores a group; `None` before the topic exists.
    pub(crate) fn offsets_partition(&self, group: &str) -> Option<TopicPartition> {
        let topic = self.feed.image().topic(OFFSETS_TOPIC)?.name.clone();
        Some(TopicPartition { topic, partition: self.groups.partition_of(group)? })
    }

    fn ask(&self, client: &ClientRef, request: Request) -> Ask {
        // Every random number is a system call; a member that has an id needs none.
        let may_need_id = match &request {
            Request::Join(_)
            | Request::Share(_, share::Request::Load { .. } | share::Request::AlterOffsets(_)) => {
                true
            }
            Request::ConsumerHeartbeat(heartbeat) => heartbeat.member.is_empty(),
            _ => false,
        };
        let random = if may_need_id { self.random.next_u128() } else { 0 };
        Ask { client: client.clone(), fresh: Uuid::from_random_bits(random), request }
    }
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Whether the call should wait for its partition to load: a consumer is blocked on it, or it comes from a tool that may not retry.
fn is_first_call(request: &Request) -> bool {
    match request {
        Request::Join(_) | Request::FetchOffsets(_) | Request::CommitInTransaction(_) => true,
        Request::ConsumerHeartbeat(heartbeat) => heartbeat.member_epoch.0 == 0,
        Request::Share(_, share::Request::Heartbeat(heartbeat)) => heartbeat.member_epoch.0 == 0,
        Request::DeleteOffsets(_) | Request::Share(..) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NODE, coordinator, image};

    #[tokio::test]
    async fn groups_that_cannot_be_asked_fail_the_list() {
        let (coordinator, client) = (coordinator(image()), ClientRef::of_node("c"));
        // Its partition now answers NOT_COORDINATOR, as it does without a lease.
        coordinator.groups.clear();
        for node in [NODE, NodeId::NONE] {
            let listed = coordinator.list_groups_of(node, &client, ListGroups::default()).await;
            assert_eq!(listed.error, ErrorCode::CoordinatorLoadInProgress, "{node}");
        }
        let other = coordinator.list_groups_of(NodeId(8), &client, ListGroups::default()).await;
        assert_eq!(other.error, ErrorCode::None, "it has no partition");
    }
}
