//! The coordinator as a whole: started, asked, stopped.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_controller_client::{ControllerClient, NewTopic, NodeSession, Standing};
use thalweg_coordinator_runtime::Lease;
use thalweg_env::{Clock, Random};
use thalweg_group_core::request::ListGroups;
use thalweg_group_core::response::ListedGroups;
use thalweg_group_core::{GroupConfig, Request, Response};
use thalweg_metadata_core::StaticConfigs;
use thalweg_metadata_feed::Feed;
use thalweg_routes::{ClientRef, RoutedBrokers};
use thalweg_types::{ErrorCode, GroupId, Moment, NodeId, TopicId, Uuid};
use tokio::task::JoinHandle;

use crate::groups::{Ask, GroupTenant, OFFSETS_TOPIC};
use crate::kafka::refusal_of;
use crate::metrics::Snapshot;
use crate::shards::{Resources, Shards, Unserved};

/// How often the session is looked at while there is none.
const SESSION_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Longest wait for a group's partition to be loaded, and how often it is looked at: a start, or a first use.
const READY_WAIT_MAX: Duration = Duration::from_secs(10);
const READY_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// How long a consumer's first call is held while its partition loads: less than the shortest session.
const HOLD_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Default)]
pub struct CoordinatorOptions {
    /// Limits and times of groups.
    pub groups: GroupConfig,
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

/// Serves the groups of the partitions that its session's node was given, until it is stopped or dropped.
pub struct Coordinator {
    pub(crate) options: CoordinatorOptions,
    pub(crate) feed: Feed,
    pub(crate) controller: ControllerClient,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) brokers: Arc<RoutedBrokers>,
    pub(crate) groups: Arc<Shards<GroupTenant>>,
    session: Arc<NodeSession>,
    random: Arc<dyn Random>,
    follower: JoinHandle<()>,
}

impl Coordinator {
    /// Must be called within a tokio runtime, on which the partitions then run.
    pub fn start(parts: Parts) -> Arc<Self> {
        let session = Arc::clone(&parts.session);
        Self::start_with(parts, Arc::new(move || session.lease_until()))
    }

    pub(crate) fn start_with(parts: Parts, lease: Lease) -> Arc<Self> {
        let Parts { options, feed, controller, session, brokers, clock, random } = parts;
        let brokers = Arc::new(brokers);
        let resources = Arc::new(Resources {
            feed: feed.clone(),
            logs: Arc::clone(&brokers),
            clock: Arc::clone(&clock),
            random: Arc::clone(&random),
            lease,
        });
        let tenant = GroupTenant { config: options.groups.clone(), feed: feed.clone() };
        let groups = Arc::new(Shards::new(tenant, resources));
        let follower = tokio::spawn(Arc::clone(&groups).follow(session.standing()));
        Arc::new(Self {
            options,
            feed,
            controller,
            clock,
            brokers,
            groups,
            session,
            random,
            follower,
        })
    }

    /// Hands the partitions over to others and gives up those that nobody takes. The caller bounds the wait.
    pub async fn leave(&self) {
        self.session.leave().await;
        self.stop();
    }

    /// Gives everything up at once.
    pub fn stop(&self) {
        self.follower.abort();
        self.groups.clear();
    }

    /// Answers a Kafka call about groups on behalf of `client`; `None` for every other call.
    pub async fn answer(
        &self,
        client: &ClientRef,
        version: i16,
        request: thalweg_kafka::Request,
    ) -> Option<thalweg_kafka::Response> {
        crate::kafka::answer(self, client, version, request).await
    }

    /// Waits, within bounds, until the group is served here: the first time its topic is made.
    pub async fn ready(&self, group: &str) {
        if self.feed.image().topic(OFFSETS_TOPIC).is_none() {
            let topics = vec![NewTopic::with_defaults(OFFSETS_TOPIC)];
            if let Err(error) = self.controller.create_topics(topics, false).await {
                tracing::warn!(
                    %error, topic = OFFSETS_TOPIC,
                    "coordinator failed to create the offsets topic"
                );
            }
        }
        let served = async {
            while !self.groups.serves(group) {
                tokio::time::sleep(READY_CHECK_INTERVAL).await;
            }
        };
        if tokio::time::timeout(READY_WAIT_MAX, served).await.is_err() {
            tracing::debug!(
                group,
                "timed out waiting for this coordinator to start serving the group"
            );
        }
    }

    /// This node, as the cluster knows it; [`NodeId::NONE`] while it does not.
    pub fn node_id(&self) -> NodeId {
        match &*self.session.standing().borrow() {
            Standing::Held(registered) => registered.node_id,
            _ => NodeId::NONE,
        }
    }

    /// Waits until the session may have ended without this node having been told: the cluster may go on without it, and what it knows of
    /// the cluster may be out of date.
    pub(crate) async fn cut_off(&self) {
        loop {
            let now = Moment(self.clock.monotonic_ns() / 1_000_000);
            let pause = match self.session.lease_until() {
                Some(until) if until <= now => return,
                Some(until) => Duration::from_millis(until.ms_since(now)),
                // It registers, which is to be in touch, or it has left and tells clients where to go.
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
        if group.is_empty() && needs_name(&request) {
            return refused(ErrorCode::InvalidGroupId);
        }
        if is_first_call(&request) {
            self.hold_while_loading(group).await;
        }
        let ask = self.ask(client, request.clone());
        match self.groups.ask(group, ask).await {
            Ok(response) => response,
            Err(error) => refused(refusal_of(&request, error)),
        }
    }

    /// Clients back off for seconds when they hear of a load, which mostly takes a fraction of one.
    async fn hold_while_loading(&self, group: &str) {
        let deadline = tokio::time::Instant::now() + HOLD_MAX;
        while self.groups.is_about_to_serve(group, self.node_id())
            && tokio::time::Instant::now() < deadline
        {
            tokio::time::sleep(READY_CHECK_INTERVAL).await;
        }
    }

    /// Asks for several groups, each where it is: `make` makes the request for some of them. Answers come in no particular order.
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
            let request = make(groups);
            async move {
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

    /// The groups of all partitions that are this coordinator's.
    pub(crate) async fn list_groups(&self, client: &ClientRef, filter: ListGroups) -> ListedGroups {
        let asked = self.groups.partitions().into_iter().map(|partition| {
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
                // It went to another coordinator meanwhile, which lists its groups.
                Err(ErrorCode::NotCoordinator) | Ok(_) => {}
                Err(error) => listed.error = error,
            }
        }
        if listed.error != ErrorCode::None {
            listed.groups.clear();
        }
        listed
    }

    pub(crate) fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.feed.image().topic(name).map(|topic| topic.id)
    }

    fn ask(&self, client: &ClientRef, request: Request) -> Ask {
        // Every random number is a system call; a member that has an id needs none.
        let may_need_id = match &request {
            Request::Join(_) => true,
            Request::ConsumerHeartbeat(heartbeat) => heartbeat.member.is_empty(),
            _ => false,
        };
        let random = if may_need_id { self.random.next_u128() } else { 0 };
        Ask { client: client.clone(), fresh: Uuid::from_random_bits(random), request }
    }

    /// Figures of this moment.
    pub(crate) fn snapshot(&self) -> Snapshot {
        let counts = self.groups.counts();
        Snapshot {
            partitions: self.groups.count(),
            loading: self.groups.loading_count(),
            loads: counts.loads.load(Ordering::Relaxed),
            loads_failed: counts.loads_failed.load(Ordering::Relaxed),
            loaded_ms: counts.loaded_ms.load(Ordering::Relaxed),
            loaded_records: counts.loaded_records.load(Ordering::Relaxed),
            appends: counts.appends.load(Ordering::Relaxed),
            checks: counts.checks.load(Ordering::Relaxed),
            dropped: counts.dropped.load(Ordering::Relaxed),
            groups: self.groups.sum(|figures| &figures.groups),
            members: self.groups.sum(|figures| &figures.members),
            offsets: self.groups.sum(|figures| &figures.offsets),
            rebalances: self.groups.sum(|figures| &figures.rebalances),
            records: self.groups.sum(|figures| &figures.records),
        }
    }
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Whether a consumer needs the answer before it can read.
fn is_first_call(request: &Request) -> bool {
    match request {
        Request::Join(_) | Request::FetchOffsets(_) => true,
        Request::ConsumerHeartbeat(heartbeat) => heartbeat.member_epoch.0 == 0,
        _ => false,
    }
}

/// Consumers that assign their partitions themselves may commit and fetch under the empty name, which older clients do.
fn needs_name(request: &Request) -> bool {
    !matches!(request, Request::CommitOffsets(_) | Request::FetchOffsets(_))
}
