//! The client of the controller's internal gRPC service, with domain types instead of protobuf messages.
//!
//! Every call goes to the active controller ([`LeaderChannel`]) and is retried only where that is harmless. A refusal comes back as a typed
//! [`Error`], for the whole call or for one of its items.
//!
//! The session of a coordinator or gateway is in `session`. The stream that closes when a node dies is in `hold`, and `pings` tells a lost quorum from a cut.

mod administration;
mod clock;
mod heartbeat_log;
mod hold;
mod mirrors;
mod observer;
mod pings;
mod producer_ids;
mod remote_logs;
mod replicas;
mod roll_call;
mod security;
mod session;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_env::{Clock as _, ClusterClock};
use thalweg_login::Roster;
use thalweg_metadata_core::{
    ConfigTarget, DiskPast, Endpoint, Flush, HAS_BUCKET, HealthReport, NodeRole, Seen,
};
use thalweg_metadata_feed::{Feed, codec};
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::internal::controller::v1::controller_client;
use thalweg_rpc::{Dialer, Error, LeaderChannel, MESSAGE_BYTES_MAX};
use thalweg_types::{
    BrokerEpoch, ClusterId, DirId, ErrorCode, IncarnationId, LogIndex, NodeId, PartitionIndex,
    TopicId, TopicIdPartition, Uuid,
};
use tokio::sync::watch;

pub use heartbeat_log::HeartbeatLog;
pub use observer::ChangeObserver;
pub use pings::{Pinger, Pings};
pub use session::{NodeSession, SessionOptions, Standing};

/// Cheap to clone: clones share one connection.
#[derive(Debug, Clone)]
pub struct ControllerClient {
    client: controller_client::ControllerClient<LeaderChannel>,
    channel: LeaderChannel,
    dialer: Dialer,
    voters: watch::Sender<Vec<String>>,
    outlived: watch::Sender<Option<Error>>,
    observer: Option<Arc<dyn ChangeObserver>>,
    roster: Option<Roster>,
    producer_ids: Arc<producer_ids::Reserve>,
    clock: Option<Arc<ClusterClock>>,
    /// `None` leaves the time of a call to the channel.
    time_max: Option<Duration>,
}

/// A node's registration request.
#[derive(Debug, Clone)]
pub struct Registering {
    pub role: NodeRole,
    pub has_bucket: bool,
    pub dir_id: DirId,
    pub incarnation: IncarnationId,
    pub cluster_id: Option<ClusterId>,
    pub node_id: Option<NodeId>,
    /// See [`thalweg_metadata_core::RegisterNode`].
    pub accept_empty_dir: bool,
    /// The session that the clean-shutdown marker names.
    pub previous_broker_epoch: Option<BrokerEpoch>,
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    /// Replicas whose data cannot be trusted to be complete.
    pub suspect: BTreeSet<TopicIdPartition>,
    /// `None` without a disk.
    pub past: Option<DiskPast>,
    /// Of a broker that waits for a recovery.
    pub stock: Option<proto::Stock>,
}

/// A node's heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Beat {
    pub node_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    /// The node has applied the metadata up to this index.
    pub applied: LogIndex,
    /// Of the node's latest image.
    pub seen: Seen,
    pub health: HealthReport,
    /// The broker is stopping, and none of its files has a record.
    pub is_disk_empty: bool,
    /// The node wants to stop, so the controller moves its leaderships to other nodes (R12).
    pub want_shutdown: bool,
}

/// The controller's response to a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BeatAnswer {
    /// Also true if the node was fenced, and has not yet learnt what was reassigned in the meantime.
    pub fenced: bool,
    /// The node leads nothing any more and the other nodes know that, so it may stop.
    pub may_shut_down: bool,
    /// An operator has asked for it to stop.
    pub shutdown_requested: bool,
    /// Metadata log index at which this holds.
    pub index: LogIndex,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Registered {
    pub cluster_id: ClusterId,
    pub node_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    /// Its disk is from before its last session (R20).
    pub has_gone_back: bool,
}

impl Registered {
    /// Fails if the cluster is below this build's floor (ADR 77). Only a controller of release 0.1.0 registers a node there.
    pub async fn check_floor(self, feed: &Feed) -> Result<(), Error> {
        let image = feed.wait_for(LogIndex(self.broker_epoch.0.unsigned_abs())).await;
        if image.is_ok_and(|image| image.is_below_floor()) {
            let why = "the controllers run a release that is too old for this node; stop all nodes, copy their disks, and start them all with this release";
            return Err(Error::new(ErrorCode::UnsupportedVersion, why));
        }
        Ok(())
    }
}

/// The answer to a call about several items: one result each, in the order asked.
#[derive(Debug)]
pub struct Answer<T> {
    /// Metadata log index at which the answer holds.
    pub index: LogIndex,
    pub items: Vec<Result<T, Error>>,
}

/// A topic to be created. -1 in either count means the cluster's default.
#[derive(Debug, Clone)]
pub struct NewTopic {
    pub name: String,
    pub partition_count: i32,
    pub replication_factor: i16,
    /// Chosen replicas by partition; empty lets the controller place them.
    pub assignments: Vec<(PartitionIndex, Vec<NodeId>)>,
    pub configs: Vec<(String, Option<String>)>,
    /// A client only used the name, and did not ask for the topic.
    pub is_automatic: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Created {
    pub topic_id: TopicId,
    pub partition_count: i32,
    pub replication_factor: i16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicSelector {
    Name(String),
    Id(TopicId),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removed {
    pub name: String,
    pub topic_id: TopicId,
}

/// A topic to be given more partitions.
#[derive(Debug, Clone)]
pub struct NewPartitions {
    pub topic: String,
    /// Partitions in all, afterwards.
    pub count: i32,
    /// Chosen replicas of each new partition; `None` lets the controller place them.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

/// Changes of the configs of one owner; they happen all or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alteration {
    pub owner: ConfigTarget,
    /// By name of config.
    pub edits: Vec<(String, ConfigEdit)>,
    /// Whether configs that the edits do not name are reset to their defaults.
    pub replace: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigEdit {
    Set(String),
    /// Back to the default.
    Delete,
    /// Items to append to the list, as it is when the controller decides.
    Append(String),
    /// Items to be taken out of it.
    Subtract(String),
}

impl NewTopic {
    pub fn with_defaults(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            partition_count: -1,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: Vec::new(),
            is_automatic: false,
        }
    }
}

impl ControllerClient {
    /// Over a channel to the only controller, or to whichever of several is the active one.
    pub fn new(channel: impl Into<LeaderChannel>) -> Self {
        let channel: LeaderChannel = channel.into();
        let dialer = channel.dialer();
        let client = controller_client::ControllerClient::new(channel.clone());
        // New topics are answered with all of their configs, and one call may make thousands.
        let client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
        let (voters, outlived) = Default::default();
        Self {
            client,
            channel,
            dialer,
            voters,
            outlived,
            observer: None,
            roster: None,
            producer_ids: Arc::default(),
            clock: None,
            time_max: None,
        }
    }

    /// The addresses of the voters, as reported in heartbeat responses. Calls try these addresses automatically.
    pub fn voters(&self) -> watch::Receiver<Vec<String>> {
        self.voters.subscribe()
    }

    /// Resolves when a heartbeat is refused because the controllers went back in time (C6). An image never goes back, so the process must end.
    pub async fn outlived(&self) -> Error {
        let mut outlived = self.outlived.subscribe();
        let refusal = outlived.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        refusal.expect("the sender lives as long as this client")
    }

    /// A node reaches all other nodes as it reaches the controllers.
    pub fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    #[must_use]
    pub fn observed_by(self, observer: Arc<dyn ChangeObserver>) -> Self {
        Self { observer: Some(observer), ..self }
    }

    /// A client whose calls may each take this long, retries included. The controller learns the deadline too.
    #[must_use]
    pub fn within(&self, time_max: Duration) -> Self {
        Self { time_max: Some(time_max), ..self.clone() }
    }

    pub async fn register(&self, node: Registering) -> Result<Registered, Error> {
        let mut features = thalweg_metadata_feed::own_features();
        if node.has_bucket {
            features = features.with_next_level(HAS_BUCKET);
        }
        let request = proto::RegisterNodeRequest {
            role: codec::node_role_to_proto(node.role).into(),
            dir_id: codec::uuid_to_proto(node.dir_id.0),
            incarnation: codec::uuid_to_proto(node.incarnation.0),
            cluster_id: node.cluster_id.map(|id| codec::uuid_to_proto(id.0)),
            node_id: node.node_id.map(|id| id.0),
            accept_empty_dir: node.accept_empty_dir,
            previous_broker_epoch: node.previous_broker_epoch.map(|epoch| epoch.0),
            endpoints: node.endpoints.iter().map(codec::endpoint_to_proto).collect(),
            rack: node.rack,
            features: codec::features_to_proto(&features),
            suspect: node.suspect.iter().map(replicas::topic_id_partition).collect(),
            past: node.past.map(|past| proto::DiskPast {
                incarnations: past
                    .incarnations
                    .iter()
                    .map(|id| codec::uuid_to_proto(id.0))
                    .collect(),
                seen: Some(codec::seen_to_proto(past.seen)),
                follows: past.follows.map(|id| codec::uuid_to_proto(id.0)),
            }),
            stock: node.stock,
        };
        let set_clock = self.time_call();
        let answer = self.client.clone().register_node(self.timed(request)).await?.into_inner();
        set_clock(answer.time);
        Ok(Registered {
            cluster_id: ClusterId(uuid(&answer.cluster_id)?),
            node_id: NodeId(answer.node_id),
            broker_epoch: BrokerEpoch(answer.broker_epoch),
            has_gone_back: answer.has_gone_back,
        })
    }

    /// Tells the controller that this broker lives and what it has applied.
    pub async fn heartbeat(&self, beat: Beat) -> Result<BeatAnswer, Error> {
        let request = proto::HeartbeatRequest {
            node_id: beat.node_id.0,
            broker_epoch: beat.broker_epoch.0,
            applied_index: beat.applied.0,
            want_shutdown: beat.want_shutdown,
            disk_full: beat.health.disk_full,
            disk_wait_ms: beat.health.disk_wait_ms,
            flush: beat.health.flush.map(|Flush { ms, bytes }| proto::Flush { ms, bytes }),
            unreachable: beat.health.unreachable.iter().map(|id| id.0).collect(),
            log_dir_failed: beat.health.log_dir_failed,
            disk_empty: beat.is_disk_empty,
            seen: Some(codec::seen_to_proto(beat.seen)),
            clock_ms: self.clock.as_ref().map(|clock| clock.machine_now().0),
            disk_filling: beat.health.disk_filling,
        };
        let set_clock = self.time_call();
        let answer = self.client.clone().heartbeat(self.timed(request)).await.map_err(Error::from);
        let answer = answer.inspect_err(|error| {
            if error.code == ErrorCode::StaleControllerEpoch {
                self.outlived.send_replace(Some(error.clone()));
            }
        });
        let answer = answer?.into_inner();
        set_clock(answer.time);
        if *self.voters.borrow() != answer.voters {
            self.channel.learn(&answer.voters);
            self.voters.send_replace(answer.voters);
        }
        Ok(BeatAnswer {
            fenced: answer.fenced,
            may_shut_down: answer.may_shut_down,
            shutdown_requested: answer.shutdown_requested,
            index: LogIndex(answer.index),
        })
    }

    /// Asks whether a broker may stop now.
    pub async fn ask_turn(
        &self,
        request: proto::AskTurnRequest,
    ) -> Result<proto::AskTurnResponse, Error> {
        Ok(self.client.clone().ask_turn(self.timed(request)).await?.into_inner())
    }

    pub async fn create_topics(
        &self,
        topics: Vec<NewTopic>,
        validate_only: bool,
    ) -> Result<Answer<Created>, Error> {
        let topics = topics.into_iter().map(new_topic).collect();
        let request = proto::CreateTopicsRequest { topics, validate_only };
        let answer = self.client.clone().create_topics(self.timed(request)).await?.into_inner();
        let items = answer.topics.into_iter().map(|topic| match topic.error {
            Some(error) => Err(Error::from_detail(error)),
            None => Ok(Created {
                topic_id: TopicId(uuid(&topic.topic_id)?),
                partition_count: topic.partition_count,
                replication_factor: i16::try_from(topic.replication_factor).unwrap_or(i16::MAX),
            }),
        });
        Ok(Answer { index: LogIndex(answer.index), items: items.collect() })
    }

    pub async fn delete_topics(
        &self,
        topics: Vec<TopicSelector>,
    ) -> Result<Answer<Removed>, Error> {
        self.remove_topics(topics, false).await
    }

    /// With `now`, the topics are erased at once and cannot be restored. This also applies to topics that were deleted earlier.
    pub async fn remove_topics(
        &self,
        topics: Vec<TopicSelector>,
        now: bool,
    ) -> Result<Answer<Removed>, Error> {
        let topics = topics.into_iter().map(topic_reference).collect();
        let request = proto::DeleteTopicsRequest { topics, now };
        let answer = self.client.clone().delete_topics(self.timed(request)).await?.into_inner();
        let items = answer.topics.into_iter().map(|topic| match topic.error {
            Some(error) => Err(Error::from_detail(error)),
            None => Ok(Removed { name: topic.name, topic_id: TopicId(uuid(&topic.topic_id)?) }),
        });
        Ok(Answer { index: LogIndex(answer.index), items: items.collect() })
    }

    /// Restores a deleted topic under `name`.
    pub async fn restore_topic(&self, id: TopicId, name: String) -> Result<LogIndex, Error> {
        let request = proto::RestoreTopicRequest { topic_id: codec::uuid_to_proto(id.0), name };
        Ok(LogIndex(
            self.client.clone().restore_topic(self.timed(request)).await?.into_inner().index,
        ))
    }

    pub async fn create_partitions(
        &self,
        topics: Vec<NewPartitions>,
        validate_only: bool,
    ) -> Result<Answer<()>, Error> {
        let growth = |topic: NewPartitions| proto::TopicGrowth {
            name: topic.topic,
            partition_count: topic.count,
            assignments: topic
                .assignments
                .unwrap_or_default()
                .iter()
                .map(|replicas| assignment(PartitionIndex(0), replicas))
                .collect(),
        };
        let topics = topics.into_iter().map(growth).collect();
        let request = proto::CreatePartitionsRequest { topics, validate_only };
        let answer = self.client.clone().create_partitions(self.timed(request)).await?.into_inner();
        let items = answer.topics.into_iter().map(|topic| outcome(topic.error));
        Ok(Answer { index: LogIndex(answer.index), items: items.collect() })
    }

    pub async fn alter_configs(
        &self,
        alterations: Vec<Alteration>,
        validate_only: bool,
    ) -> Result<Answer<()>, Error> {
        let resources = alterations.into_iter().map(config_alteration).collect();
        let request = proto::AlterConfigsRequest { resources, validate_only };
        let answer = self.client.clone().alter_configs(self.timed(request)).await?.into_inner();
        let items = answer.resources.into_iter().map(|resource| outcome(resource.error));
        Ok(Answer { index: LogIndex(answer.index), items: items.collect() })
    }

    fn timed<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        if let Some(time_max) = self.time_max {
            request.set_timeout(time_max);
        }
        request
    }
}

fn outcome(error: Option<ErrorDetail>) -> Result<(), Error> {
    error.map_or(Ok(()), |error| Err(Error::from_detail(error)))
}

fn new_topic(topic: NewTopic) -> proto::NewTopic {
    proto::NewTopic {
        automatic: topic.is_automatic,
        name: topic.name,
        partition_count: topic.partition_count,
        replication_factor: i32::from(topic.replication_factor),
        assignments: topic
            .assignments
            .iter()
            .map(|(partition, replicas)| assignment(*partition, replicas))
            .collect(),
        configs: topic
            .configs
            .into_iter()
            .map(|(name, value)| proto::ConfigEntry { name, value })
            .collect(),
    }
}

fn assignment(partition: PartitionIndex, replicas: &[NodeId]) -> proto::Assignment {
    proto::Assignment {
        partition: partition.0,
        replicas: replicas.iter().map(|node| node.0).collect(),
    }
}

fn topic_reference(topic: TopicSelector) -> proto::TopicReference {
    use proto::topic_reference::Reference;
    let reference = match topic {
        TopicSelector::Name(name) => Reference::Name(name),
        TopicSelector::Id(id) => Reference::TopicId(codec::uuid_to_proto(id.0)),
    };
    proto::TopicReference { reference: Some(reference) }
}

fn config_alteration(alteration: Alteration) -> proto::ConfigAlteration {
    use proto::config_target::{Cluster, Target};
    let target = match alteration.owner {
        ConfigTarget::Topic(name) => Target::Topic(name),
        ConfigTarget::Group(group) => Target::Group(group.to_string()),
        ConfigTarget::Broker(id) => Target::Broker(id.0),
        ConfigTarget::Cluster => Target::Cluster(Cluster {}),
    };
    let changes = alteration.edits.into_iter().map(|(name, edit)| {
        let (edit, value) = match edit {
            ConfigEdit::Set(value) => (proto::ConfigEdit::Unspecified, Some(value)),
            ConfigEdit::Delete => (proto::ConfigEdit::Unspecified, None),
            ConfigEdit::Append(items) => (proto::ConfigEdit::Append, Some(items)),
            ConfigEdit::Subtract(items) => (proto::ConfigEdit::Subtract, Some(items)),
        };
        proto::ConfigChange { name, value, edit: edit.into() }
    });
    proto::ConfigAlteration {
        target: Some(proto::ConfigTarget { target: Some(target) }),
        changes: changes.collect(),
        replace: alteration.replace,
    }
}

fn uuid(bytes: &[u8]) -> Result<Uuid, Error> {
    match bytes.try_into() {
        Ok(bytes) => Ok(Uuid::from_bytes(bytes)),
        Err(_) => Err(Error::new(
            ErrorCode::UnknownServerError,
            format!("the controller sent an id of invalid length: {} bytes", bytes.len()),
        )),
    }
}
