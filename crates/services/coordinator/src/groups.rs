//! The [`Tenant`] of `__consumer_offsets`: adapts `group-core` to the runtime, and gives the groups their view of the cluster's topics.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use thalweg_coordinator_runtime::{
    Core, CorruptRecord, Effects, NoOrders, Now, Token, decode_record, encode_records,
};
use thalweg_group_core as core;
use thalweg_group_core::{Client, GroupCall, Groups, OwnTimes, TopicFacts, Topics, share, streams};
use thalweg_metadata_core::access::Mode;
use thalweg_metadata_core::config::{
    GroupConfig, StaticConfigs, TopicConfig, bookkeeping, reads_added_partitions, value_of_group,
};
use thalweg_metadata_core::{
    Image, Record as Fact, SHARE_TOPICS_LEVEL, THALWEG_VERSION, aliased_topic,
};
use thalweg_metadata_feed::{Change, Feed};
use thalweg_routes::ClientRef;
use thalweg_types::access::Operation::Describe;
use thalweg_types::{
    Caller, GroupId, Holder, LeaderEpoch, Moment, OFFSETS_TOPIC, TopicId, TopicIdPartition,
    TopicName, Uuid,
};

use crate::tenant::{Assignment, Tenant};

pub(crate) struct GroupTenant {
    pub(crate) config: core::GroupConfig,
    pub(crate) feed: Feed,
    pub(crate) settings: Arc<StaticConfigs>,
}

/// A call, before it has a token.
#[derive(Debug)]
pub(crate) struct Ask {
    pub(crate) client: ClientRef,
    /// Randomness for the load id of a share-partition, or the id of a member that may come without one.
    pub(crate) fresh: Uuid,
    pub(crate) request: core::Request,
}

/// Topics were created, have grown or were deleted, their ACLs have changed, a node's registration has ended, or a feature level has risen.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MetadataChanged;

pub(crate) struct Hosted {
    groups: Groups,
    feed: Feed,
    settings: Arc<StaticConfigs>,
    figures: Arc<Figures>,
    figures_due: Moment,
}

/// The metrics of one partition, which may be slightly out of date.
#[derive(Debug, Default)]
pub(crate) struct Figures {
    pub(crate) groups: AtomicU64,
    pub(crate) members: AtomicU64,
    pub(crate) offsets: AtomicU64,
    /// Since the partition was last loaded.
    pub(crate) rebalances: AtomicU64,
    /// Records decided since this node was given the partition.
    pub(crate) records: AtomicU64,
}

/// Counting visits every group of the partition, so it is done at this interval and not with every call.
const FIGURES_INTERVAL_MS: u64 = 2_000;

impl Tenant for GroupTenant {
    const TOPIC: &'static str = OFFSETS_TOPIC;

    type Core = Hosted;
    type Orders = NoOrders;
    type Figures = Figures;

    fn core(&self, _: Assignment, figures: Arc<Figures>) -> Hosted {
        let groups = Groups::new(self.config.clone());
        let (feed, settings) = (self.feed.clone(), Arc::clone(&self.settings));
        Hosted { groups, feed, settings, figures, figures_due: Moment(0) }
    }

    fn orders(&self, _: Assignment) -> NoOrders {
        NoOrders
    }

    fn event_for(change: &Change) -> Option<MetadataChanged> {
        concerns_groups(change).then_some(MetadataChanged)
    }
}

fn concerns_groups(change: &Change) -> bool {
    match change {
        Change::Replaced { .. } => true,
        Change::Applied { records, .. } => records.iter().any(|record| {
            matches!(
                record,
                Fact::TopicCreated { .. }
                    | Fact::PartitionRegistered { .. }
                    | Fact::TopicDeleted { .. }
                    | Fact::TopicTrashed { .. }
                    | Fact::TopicRestored { .. }
                    | Fact::Security(_)
                    | Fact::FeatureSet { .. }
                    | Fact::NodeRegistered(_)
                    | Fact::NodeUnregistered { .. }
            )
        }),
    }
}

impl Hosted {
    fn effects(&mut self, effects: core::Effects, now: Now) -> Effects<core::Response> {
        self.count(effects.records.len(), now);
        encode_records(effects, core::record::encode)
    }

    fn count(&mut self, records: usize, now: Now) {
        let figures = &self.figures;
        figures.records.fetch_add(records as u64, Ordering::Relaxed);
        if now.moment < self.figures_due {
            return;
        }
        self.figures_due = now.moment.saturating_add_ms(FIGURES_INTERVAL_MS);
        let counts = self.groups.counts();
        for (figure, count) in [
            (&figures.groups, counts.groups as u64),
            (&figures.members, counts.members as u64),
            (&figures.offsets, counts.offsets as u64),
            (&figures.rebalances, counts.rebalances),
        ] {
            figure.store(count, Ordering::Relaxed);
        }
    }
}

impl Core for Hosted {
    type Request = Ask;
    type Response = core::Response;
    type Event = MetadataChanged;
    type Order = !;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        if let Some(record) = decode_record(key, value, core::record::decode)? {
            self.groups.replay(record);
        }
        Ok(())
    }

    fn start(&mut self, now: Now) -> Effects<core::Response> {
        let effects = self.groups.start(&ImageTopics::of(&self.feed, &self.settings), now);
        self.effects(effects, now)
    }

    fn handle(&mut self, token: Token, ask: Ask, now: Now) -> Effects<core::Response> {
        let Ask { client: ClientRef { id, host, caller, claim }, fresh, request } = ask;
        let client = Client { id: id.into(), host: host.into(), claim };
        let call = GroupCall { token, client, fresh, request };
        let topics =
            ImageTopics { caller: Some(&caller), ..ImageTopics::of(&self.feed, &self.settings) };
        let effects = self.groups.handle(call, &topics, now);
        if !effects.records.is_empty() {
            tracing::debug!(
                principal = &*caller.identity.principal,
                listener = &*caller.listener,
                records = effects.records.len(),
                "request changed a group or its offsets"
            );
        }
        self.effects(effects, now)
    }

    fn handle_event(
        &mut self,
        MetadataChanged: MetadataChanged,
        now: Now,
    ) -> Effects<core::Response> {
        let effects =
            self.groups.handle_metadata(&ImageTopics::of(&self.feed, &self.settings), now);
        self.effects(effects, now)
    }

    fn handle_deadline(&mut self, now: Now) -> Effects<core::Response> {
        let effects =
            self.groups.handle_deadline(&ImageTopics::of(&self.feed, &self.settings), now);
        self.effects(effects, now)
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.groups.next_deadline()
    }

    fn cancel(&mut self, token: Token) {
        self.groups.cancel(token);
    }

    /// Members repeat their calls, so a slightly stale answer is corrected. One-off calls need a current answer.
    fn must_be_current(ask: &Ask) -> bool {
        match &ask.request {
            core::Request::Join(_)
            | core::Request::Sync(_)
            | core::Request::Heartbeat(_)
            | core::Request::ConsumerHeartbeat(_)
            | core::Request::StreamsHeartbeat(_)
            | core::Request::ListGroups(_) => false,
            core::Request::CommitInTransaction(commit) => commit.guard.is_some(),
            core::Request::Share(_, request) => !matches!(request, share::Request::Heartbeat(_)),
            core::Request::Leave(_)
            | core::Request::WriteMarker(_)
            | core::Request::CommitOffsets(_)
            | core::Request::FetchOffsets(_)
            | core::Request::DeleteOffsets(_)
            | core::Request::DescribeGroups(_)
            | core::Request::DeleteGroups(_)
            | core::Request::ShareDescribe(_)
            | core::Request::StreamsDescribe(_)
            | core::Request::ConsumerDescribe(_) => true,
        }
    }

    /// Most heartbeats only show that a member is alive, and change nothing else.
    fn is_light(ask: &Ask) -> bool {
        match &ask.request {
            core::Request::Heartbeat(_) => true,
            core::Request::ConsumerHeartbeat(heartbeat) => {
                heartbeat.member_epoch.0 > 0
                    && heartbeat.subscribed_names.is_none()
                    && heartbeat.subscribed_regex.is_none()
                    && heartbeat.owned.is_none()
            }
            core::Request::StreamsHeartbeat(heartbeat) => {
                heartbeat.member_epoch.0 > 0 && heartbeat.owned.is_none()
            }
            _ => false,
        }
    }
}

/// The topics of one image.
struct ImageTopics<'a> {
    image: Arc<Image>,
    settings: &'a StaticConfigs,
    /// Expressions match only the topics that this client may describe.
    caller: Option<&'a Caller>,
}

impl<'a> ImageTopics<'a> {
    fn of(feed: &Feed, settings: &'a StaticConfigs) -> Self {
        Self { image: feed.image(), settings, caller: None }
    }

    fn is_visible(&self, topic: &TopicName) -> bool {
        let may_describe = |Caller { identity, peer, .. }: &Caller| {
            let (host, right) =
                (peer.map(|it| it.ip().to_canonical()), Describe.on_topic(topic.as_str()));
            self.image.access().decide(identity, host, right).is_allowed()
        };
        !self.is_filtered() || self.caller.is_some_and(may_describe)
    }
}

impl Topics for ImageTopics<'_> {
    fn topic(&self, name: &str) -> Option<TopicFacts> {
        let topic = self.image.topic(name)?;
        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        Some(TopicFacts { id: topic.id, partitions })
    }

    fn name_of(&self, id: TopicId) -> Option<TopicName> {
        self.image.topic_by_id(id).map(|topic| topic.name.clone())
    }

    fn for_each_name(&self, visit: &mut dyn FnMut(&TopicName)) {
        for topic in self.image.topics().filter(|topic| self.is_visible(&topic.name)) {
            visit(&topic.name);
        }
    }

    fn retention_ms(&self, topic: TopicId) -> u64 {
        let config = TopicConfig::resolve(&self.image, topic, None, self.settings);
        config.retention_ms.filter(|_| config.cleanup_delete).map_or(u64::MAX, i64::unsigned_abs)
    }

    fn stores_share_topics(&self) -> bool {
        self.image.feature_level(THALWEG_VERSION) >= SHARE_TOPICS_LEVEL
    }

    fn stores_first_uses(&self) -> bool {
        true
    }

    fn reads_added_partitions(&self, group: &GroupId) -> bool {
        reads_added_partitions(&self.image, group)
    }

    fn is_bookkeeping(&self, group: &GroupId) -> bool {
        bookkeeping(&self.image, group.as_str()).is_some()
    }

    fn leader_epoch(&self, at: TopicIdPartition) -> Option<LeaderEpoch> {
        Some(self.image.topic_by_id(at.topic_id)?.partitions.get(&at.partition)?.leader_epoch)
    }

    fn renamed(&self) -> Option<&core::Renamed> {
        Some(self.image.renamed_topics())
    }

    fn aliased(&self, name: &TopicName) -> Option<TopicId> {
        aliased_topic(name.as_str()).filter(|_| self.image.topic(name.as_str()).is_none())
    }

    fn is_filtered(&self) -> bool {
        self.image.access().mode() == Mode::On
    }

    fn own_times(&self, group: &GroupId) -> OwnTimes {
        let GroupConfig { heartbeat_interval_ms, session_timeout_ms } =
            GroupConfig::of(&self.image, group);
        OwnTimes { heartbeat_interval_ms, session_timeout_ms }
    }

    fn share_times(&self, group: &GroupId) -> OwnTimes {
        let GroupConfig { heartbeat_interval_ms, session_timeout_ms } =
            GroupConfig::of_share_group(&self.image, group);
        OwnTimes { heartbeat_interval_ms, session_timeout_ms }
    }

    fn streams_config(&self, group: &GroupId) -> streams::Config {
        // The catalogue has a default for each, and accepts only numbers.
        let value = |name| value_of_group(&self.image, group, name).unwrap_or_default();
        let number = |name| value(name).trim().parse::<u64>().unwrap_or_default();
        let tags = value("streams.rack.aware.assignment.tags").split(',').map(str::trim);
        streams::Config {
            heartbeat_interval_ms: number("streams.heartbeat.interval.ms"),
            session_timeout_ms: number("streams.session.timeout.ms"),
            initial_rebalance_delay_ms: number("streams.initial.rebalance.delay.ms"),
            standby_replicas: usize::try_from(number("streams.num.standby.replicas")).unwrap_or(0),
            rack_aware_tags: tags.filter(|tag| !tag.is_empty()).map(Arc::from).collect(),
            task_offset_interval_ms: number("streams.task.offset.interval.ms"),
            acceptable_recovery_lag: number("streams.acceptable.recovery.lag"),
        }
    }

    /// A registration's epoch is its index in the metadata log, so an image that has come that far would show it.
    fn has_ended(&self, Holder { node, epoch }: Holder) -> bool {
        let is_known = u64::try_from(epoch.0).is_ok_and(|at| at <= self.image.position().index.0);
        is_known && self.image.node(node).is_none_or(|node| node.broker_epoch != epoch)
    }
}
