//! The controller's gRPC service. Each method decodes its request, asks for a decision and encodes the response.

mod balance;
mod features;
mod floor;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod hold;
mod log_starts;
mod lost_disks;
mod mirrors;
mod peers;
mod quorum;
mod recovery;
mod refused_topics;
mod remote_logs;
mod replicas;
mod roll_call;
mod security;
mod translate;
mod trash;
mod unclean;
mod watch;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use thalweg_env::{Clock, Random};
use thalweg_metadata_core::{
    ClockOwner, Decision, Error as Refusal, Heartbeat, Image, LostDisk, Policy, RegisterNode,
    Sender, Turns,
};
use thalweg_metadata_feed::Feed;
use thalweg_metadata_feed::codec::{stock_from_proto, time_to_proto};
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::internal::controller::v1::controller_server::Controller;
use thalweg_proto::mirror::v1 as mirror;
use thalweg_raft::{ChangeError, Leadership, Quorum};
use thalweg_rpc::Error as RpcError;
use thalweg_rpc::nodes::node_of;
use thalweg_rpc::{Dialer, LeaderHint};
use thalweg_types::{
    BrokerEpoch, ErrorCode, LeaderEpoch, LogIndex, NodeId, PartitionIndex, Timestamp, TopicId,
    TopicName, TopicPartition, Uuid,
};
use tokio::sync::watch as stop;
use tonic::{Request, Response, Status};

use crate::balancing::Balance;
use crate::brokers::Brokers;
use crate::error::{CallError, unreadable};
use crate::machine::AppliedState;
use crate::reach::Callers;
use crate::task::DecisionQueue;
use crate::time::Timekeeper;
use refused_topics::RefusedTopics;
use translate::ToDetail as _;

/// Kafka's name for the metadata log, used in leader hints.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// Implements `thalweg.internal.controller.v1.Controller`, and `thalweg.internal.raft.v1.Raft` for the other voters. Cheap to clone.
#[derive(Clone)]
pub struct Server {
    calls: DecisionQueue,
    quorum: Arc<Quorum>,
    state: AppliedState,
    random: Arc<dyn Random>,
    clock: Arc<dyn Clock>,
    time: Arc<Timekeeper>,
    dialer: Dialer,
    pub(crate) brokers: Brokers,
    callers: Callers,
    policy: Arc<Policy>,
    /// Brokers whose last heartbeat reported a full disk. Kept only in memory, because every heartbeat repeats it.
    full: Arc<Mutex<BTreeSet<NodeId>>>,
    /// Brokers whose last heartbeat reported a failed log directory.
    failed: Arc<Mutex<BTreeSet<NodeId>>>,
    pub(crate) balance: Arc<Balance>,
    /// The brokers' turns to shut down. Kept only in memory, because a turn lasts for seconds.
    turns: Arc<Mutex<Turns>>,
    stocks: recovery::Stocks,
    refused_topics: RefusedTopics,
    roll_calls: roll_call::RollCalls,
    mirrors: mirrors::Reports,
    /// Held while a voter is added or a feature version changes, because each checks the other.
    compatibility: Arc<tokio::sync::Mutex<()>>,
    /// The id of the next session stream.
    holds: Arc<AtomicU64>,
    /// False while this controller has no contact with its quorum, and its metadata may be stale.
    in_touch: stop::Receiver<bool>,
    /// Set at shutdown, to end the streams of watchers and sessions.
    stop: stop::Receiver<bool>,
}

/// The randomness, time, network and balancer that a [`Server`] uses.
pub(crate) struct ServerEnv {
    pub(crate) random: Arc<dyn Random>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) time: Arc<Timekeeper>,
    pub(crate) dialer: Dialer,
    pub(crate) brokers: Brokers,
    pub(crate) callers: Callers,
    pub(crate) balance: Arc<Balance>,
}

impl Server {
    pub(crate) fn new(
        calls: DecisionQueue,
        quorum: Arc<Quorum>,
        state: AppliedState,
        env: ServerEnv,
        policy: Arc<Policy>,
        in_touch: stop::Receiver<bool>,
        stop: stop::Receiver<bool>,
    ) -> Self {
        let ServerEnv { random, clock, time, dialer, brokers, callers, balance } = env;
        Self {
            calls,
            quorum,
            state,
            random,
            clock,
            time,
            dialer,
            brokers,
            callers,
            policy,
            full: Arc::default(),
            failed: Arc::default(),
            balance,
            turns: Arc::default(),
            stocks: recovery::Stocks::default(),
            refused_topics: RefusedTopics::default(),
            roll_calls: roll_call::RollCalls::default(),
            mirrors: mirrors::Reports::default(),
            compatibility: Arc::default(),
            holds: Arc::default(),
            in_touch,
            stop,
        }
    }

    pub(crate) fn feed(&self) -> Feed {
        self.state.feed.clone()
    }

    /// A period that is counted from here does not end early, even if the clocks have jumped back together.
    fn latest_time(&self) -> Timestamp {
        self.time
            .agree(&self.quorum)
            .map_or_else(|| self.clock.now(), |time| time.agreed().latest())
    }

    /// The policy for placing new partitions. Fails if every live broker has a full disk or a failed log directory.
    fn placement_policy(&self) -> Result<Policy, Status> {
        let image = self.state.feed.image();
        let live = image.live_brokers().map(|node| node.id);
        let (failed_brokers, sound): (Vec<_>, Vec<_>) =
            live.partition(|id| self.failed.lock().contains(id));
        if sound.is_empty() && !failed_brokers.is_empty() {
            return Err(self.status(CallError::NoLogDir));
        }
        if !sound.is_empty() && sound.iter().all(|id| self.full.lock().contains(id)) {
            return Err(self.status(CallError::NoRoom));
        }
        let mut avoided_brokers = self.balance.avoided_brokers();
        avoided_brokers.extend(self.full.lock().iter());
        Ok(Policy { failed_brokers, avoided_brokers, ..Policy::clone(&self.policy) })
    }

    fn status(&self, error: CallError) -> Status {
        self.with_hint(RpcError::from(error))
    }

    /// Adds the active controller's address to a `NotController` error, if this node follows one.
    fn with_hint(&self, error: RpcError) -> Status {
        let leader = match *self.quorum.leadership().borrow() {
            Leadership::Following { leader } if error.code == ErrorCode::NotController => leader,
            _ => return error.into(),
        };
        let Ok(topic) = TopicName::new(METADATA_TOPIC) else { return error.into() };
        let hint = LeaderHint {
            partition: TopicPartition { topic, partition: PartitionIndex(0) },
            node_id: leader,
            leader_epoch: LeaderEpoch::NONE,
            endpoint: self.quorum.endpoint_of(leader),
        };
        error.with_leader(hint).into()
    }

    /// Whether the node's current session was asked to stop.
    fn is_asked_to_stop(&self, node_id: NodeId, broker_epoch: BrokerEpoch) -> bool {
        let mut requests = self.balance.stop_requests.lock();
        let is_asked = requests.get(&node_id) == Some(&broker_epoch);
        if !is_asked {
            requests.remove(&node_id);
        }
        is_asked
    }

    /// Whether the controller is a voter or a learner.
    fn is_member(&self, voter_id: u64) -> bool {
        self.quorum.describe().members.iter().any(|known| known.member.node_id == voter_id)
    }

    fn new_topic_id(&self) -> TopicId {
        TopicId(Uuid::from_random_bits(self.random.next_u128()))
    }
}

#[tonic::async_trait]
impl Controller for Server {
    thalweg_rpc::unary! { self, request;
        hold_session(proto::HoldSessionRequest) -> hold::SessionStream
            = hold::start(self, sender_of(&request), request.get_ref()).await?;
        list_clients(admin::ListClientsRequest) -> admin::ListClientsResponse
            = roll_call::list(self, request.into_inner()).await?;
        ask_turn(proto::AskTurnRequest) -> proto::AskTurnResponse
            = balance::ask_turn(self, sender_of(&request), request.into_inner()).await?;
        create_mirrors(mirror::CreateMirrorsRequest) -> proto::CreateTopicsResponse
            = mirrors::create(self, request.into_inner()).await?;
        alter_mirrors(mirror::AlterMirrorsRequest) -> proto::AlterMirrorsResponse
            = mirrors::alter(self, request.into_inner()).await?;
        report_mirrors(mirror::ReportProgressRequest) -> mirror::ReportProgressResponse
            = mirrors::report(self, request.into_inner()).await?;
        restore_topic(proto::RestoreTopicRequest) -> proto::RestoreTopicResponse
            = trash::restore_topic(self, request.into_inner()).await?;
        alter_partitions(proto::AlterPartitionsRequest) -> proto::AlterPartitionsResponse
            = replicas::alter_partitions(self, sender_of(&request), request.into_inner()).await?;
        report_unfit_replicas(proto::ReportUnfitReplicasRequest) -> proto::ReportUnfitReplicasResponse
            = replicas::report_unfit(self, sender_of(&request), request.into_inner()).await?;
        reassign(proto::ReassignRequest) -> proto::ReassignResponse
            = replicas::reassign(self, request.into_inner()).await?;
        plan_moves(proto::PlanMovesRequest) -> proto::PlanMovesResponse
            = balance::plan_moves(self, request.into_inner()).await?;
        check_moves(proto::ReassignRequest) -> proto::ReassignResponse
            = balance::check_moves(self, request.into_inner()).await?;
        rebalance(admin::RebalanceRequest) -> proto::BalanceChanged
            = balance::rebalance(self, request.into_inner()).await?;
        decommission(admin::DecommissionRequest) -> proto::BalanceChanged
            = balance::decommission(self, request.into_inner()).await?;
        elect_preferred_leaders(proto::ElectPreferredLeadersRequest) -> proto::ElectPreferredLeadersResponse
            = replicas::elect_preferred(self, request.into_inner()).await?;
        elect_unclean_leaders(proto::ElectUncleanLeadersRequest) -> proto::ElectUncleanLeadersResponse
            = unclean::elect(self, request.into_inner()).await?;
        recover(admin::RecoverRequest) -> proto::RecoverResponse
            = recovery::recover(self, request.into_inner()).await?;
        alter_security(proto::AlterSecurityRequest) -> proto::AlterSecurityResponse
            = security::alter(self, request.into_inner()).await?;
        update_features(proto::UpdateFeaturesRequest) -> proto::UpdateFeaturesResponse
            = features::update(self, request.into_inner()).await?;
        move_log_starts(proto::MoveLogStartsRequest) -> proto::MoveLogStartsResponse
            = log_starts::move_log_starts(self, sender_of(&request), request.into_inner()).await?;
        change_archives(proto::ChangeArchivesRequest) -> proto::ChangeArchivesResponse
            = remote_logs::change_remote_logs(self, sender_of(&request), request.into_inner()).await?;
        change_backups(proto::ChangeBackupsRequest) -> proto::ChangeBackupsResponse
            = remote_logs::change_backups(self, request.into_inner()).await?;
        restore(proto::RestoreRequest) -> proto::RestoreResponse
            = remote_logs::restore(self, request.into_inner()).await?;
    }

    async fn register_node(
        &self,
        request: Request<proto::RegisterNodeRequest>,
    ) -> Result<Response<proto::RegisterNodeResponse>, Status> {
        let (sender, mut request) = (sender_of(&request), request.into_inner());
        let stock = request.stock.take();
        let request = RegisterNode { sender, ..translate::register_node(request)? };
        let stock = stock.map(|stock| stock_from_proto(request.clone(), stock)).transpose();
        let stock = stock.map_err(|error| unreadable(&error))?;
        let (role, dir_id, stocks) = (request.role, request.dir_id, self.stocks.clone());
        let decided = self.calls.decide_in_session(move |image, sessions, now| {
            sessions.check_registration(image, &request, now)?;
            stocks.check_registration(image, &request, stock, now)?;
            let decision = image.decide_register_node(&request)?;
            stocks.forget(request.dir_id);
            // A repeated registration changes nothing, so its session stays as it is.
            if !decision.records.is_empty() {
                sessions.expect(image, &request, now);
            }
            let response = (decision.response, image.predecessor(&request));
            Ok(Decision { records: decision.records, response })
        });
        let decided = decided.await;
        let image = self.state.feed.image();
        image.node_id_of(dir_id).inspect(|node_id| self.callers.note(&image, *node_id));
        let (index, (registered, predecessor)) = decided.map_err(|error| self.status(error))?;
        let registered = translate::registered(index, registered, self.time.agree(&self.quorum));
        let (node_id, broker_epoch) = (registered.node_id, registered.broker_epoch);
        tracing::info!(%node_id, %role, %broker_epoch, "node registration accepted");
        if registered.has_gone_back {
            tracing::warn!(
                %node_id,
                "broker's disk is older than its last session; none of its replicas may lead until \
                 it has caught up"
            );
        }
        if let Some(LostDisk { node_id: lost, address, replicas }) = predecessor {
            tracing::warn!(
                %node_id, %lost, %address, replicas,
                "broker with an empty log directory accepted at the address of a broker whose disk \
                 was lost; run `thalweg cluster decommission` to reassign the lost broker's \
                 replicas"
            );
        }
        Ok(Response::new(registered))
    }

    async fn heartbeat(
        &self,
        request: Request<proto::HeartbeatRequest>,
    ) -> Result<Response<proto::HeartbeatResponse>, Status> {
        let (sender, request) = (sender_of(&request), request.into_inner());
        let node_id = NodeId(request.node_id);
        let broker_epoch = BrokerEpoch(request.broker_epoch);
        let (heartbeat, mut health) =
            (translate::heartbeat(&request), translate::health(&request)?);
        self.upgrade().note_heartbeat(&self.state.feed.image(), &heartbeat);
        let (clock, heard_at) = (request.clock_ms.map(Timestamp), self.clock.moment());
        let clocks = clock.zip(self.time.clock.cluster_time());
        health.is_clock_wrong = clocks.is_some_and(|(clock, time)| clock.is_far_from(time.now));
        let seen = translate::seen(request.seen.as_ref())?;
        recovery::check_seen(self, seen).await.map_err(|error| self.status(error))?;
        let is_disk_empty = request.disk_empty && request.want_shutdown;
        let decided = self.calls.decide_in_session(move |image, sessions, now| {
            image.check_certificate(node_id, sender)?;
            let others_applied = sessions.others_applied(image, heartbeat.node_id);
            let heartbeat = Heartbeat { others_applied, ..heartbeat };
            let mut decision = image.decide_heartbeat(&heartbeat)?;
            let session = (heartbeat.node_id, heartbeat.broker_epoch);
            let may_rely = sessions.heard(image, session, heartbeat.applied, now);
            decision.response.fenced |= !may_rely;
            if decision.records.is_empty() {
                decision.records = sessions.judge_health(image, node_id, health, now);
            }
            if is_disk_empty {
                decision.records.extend(image.disk_emptied(node_id));
            }
            Ok(decision)
        });
        let decided = decided.await;
        self.callers.note(&self.state.feed.image(), node_id);
        let (index, answer) = decided.map_err(|error| self.status(error))?;
        // Trust these flags only now that the decision has checked the broker's epoch.
        for (brokers, is_one) in
            [(&self.full, request.disk_full), (&self.failed, request.log_dir_failed)]
        {
            if is_one {
                brokers.lock().insert(node_id);
            } else {
                brokers.lock().remove(&node_id);
            }
        }
        let waited_ms = self.clock.moment().ms_since(heard_at);
        let clock_ms = request.clock_ms.map(|ms| ms.saturating_add_unsigned(waited_ms));
        self.time.note(ClockOwner::Node(node_id), clock_ms);
        if request.disk_full || request.disk_filling {
            self.time.note_filling_disk();
        }
        if request.disk_full {
            trash::make_room(self, node_id).await;
        }
        Ok(Response::new(proto::HeartbeatResponse {
            fenced: answer.fenced,
            may_shut_down: answer.may_shut_down,
            index: index.0,
            shutdown_requested: self.is_asked_to_stop(node_id, broker_epoch),
            voters: quorum::voter_endpoints(self.quorum.describe()),
            time: Some(time_to_proto(self.time.agree(&self.quorum))),
        }))
    }

    type HoldSessionStream = hold::SessionStream;

    async fn report_clients(
        &self,
        request: Request<proto::ReportClientsRequest>,
    ) -> Result<Response<proto::ReportClientsResponse>, Status> {
        roll_call::report(self, sender_of(&request), request.into_inner())?;
        Ok(Response::new(proto::ReportClientsResponse {}))
    }

    async fn request_shutdown(
        &self,
        request: Request<proto::RequestShutdownRequest>,
    ) -> Result<Response<proto::RequestShutdownResponse>, Status> {
        let node_id = NodeId(request.into_inner().node_id);
        let session = move |image: &Image| {
            let node = image.node(node_id).ok_or(Refusal::UnknownNode(node_id))?;
            Ok(Decision { records: Vec::new(), response: (node.role, node.broker_epoch) })
        };
        let decided = self.calls.decide(session).await;
        let (_, (role, broker_epoch)) = decided.map_err(|error| self.status(error))?;
        if !role.keeps_data() {
            let message = format!("node {node_id} is a {role}, not a broker");
            return Err(thalweg_rpc::Error::invalid_request(message).not_applied().into());
        }
        self.balance.stop_requests.lock().insert(node_id, broker_epoch);
        tracing::info!(%node_id, "broker shutdown requested");
        Ok(Response::new(proto::RequestShutdownResponse { broker_epoch: broker_epoch.0 }))
    }

    async fn unregister_node(
        &self,
        request: Request<proto::UnregisterNodeRequest>,
    ) -> Result<Response<proto::UnregisterNodeResponse>, Status> {
        let proto::UnregisterNodeRequest { node_id, disk_gone } = request.into_inner();
        let decide = move |image: &Image| image.decide_unregister_node(NodeId(node_id), disk_gone);
        let (index, ()) = self.calls.decide(decide).await.map_err(|error| self.status(error))?;
        tracing::info!(%node_id, disk_gone, "node unregistered");
        Ok(Response::new(proto::UnregisterNodeResponse { index: index.0 }))
    }

    type WatchMetadataStream = watch::WatchStream;

    async fn watch_metadata(
        &self,
        request: Request<proto::WatchMetadataRequest>,
    ) -> Result<Response<watch::WatchStream>, Status> {
        let proto::WatchMetadataRequest { applied, seen } = request.into_inner();
        let from = LogIndex(applied.unwrap_or_default().index);
        if self.state.history.lock().is_behind(from) {
            // Another controller may have applied that index.
            return Err(self.with_hint(watch::ahead(from)));
        }
        let continued = self.state.feed.image().check_seen(translate::seen(seen.as_ref())?);
        if let Err(refusal) = continued {
            // This controller may be the one with a diverged history, so redirect the caller.
            let code = ErrorCode::NotController;
            return Err(self.with_hint(RpcError::new(code, refusal.to_string()).not_applied()));
        }
        if !*self.in_touch.borrow() {
            return Err(watch::no_quorum_contact().into());
        }
        let (in_touch, stop) = (self.in_touch.clone(), self.stop.clone());
        Ok(Response::new(watch::start(self.state.clone(), from, in_touch, stop)))
    }

    async fn create_topics(
        &self,
        request: Request<proto::CreateTopicsRequest>,
    ) -> Result<Response<proto::CreateTopicsResponse>, Status> {
        let policy = self.placement_policy()?;
        let proto::CreateTopicsRequest { topics, validate_only } = request.into_inner();
        let now = self.clock.moment();
        let held: Vec<_> = topics.iter().map(|it| self.refused_topics.answer(it, now)).collect();
        let topics = topics.into_iter().zip(&held).filter(|(_, answer)| answer.is_none());
        let topics: Vec<_> = topics.map(|(topic, _)| topic).collect();
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        let topics = translate::new_topics(topics, || self.new_topic_id())?;
        let seed = self.random.next_u64();
        let decided = self
            .calls
            .decide(move |image| {
                Ok(image.decide_create_topics(&topics, validate_only, seed, &policy))
            })
            .await;
        let (index, results) = decided.map_err(|error| self.status(error))?;
        for topic in results.iter().flatten().filter(|_| !validate_only) {
            let (partitions, replication_factor) =
                (topic.partition_count, topic.replication_factor);
            tracing::info!(topic = %topic.name, partitions, replication_factor, "topic created");
        }
        let decided: Vec<_> = names.into_iter().zip(results).map(translate::created).collect();
        if !validate_only {
            self.refused_topics.note(&decided, now);
        }
        let mut decided = decided.into_iter();
        let topics = held.into_iter().filter_map(|held| held.or_else(|| decided.next())).collect();
        Ok(Response::new(proto::CreateTopicsResponse { topics, index: index.0 }))
    }

    async fn delete_topics(
        &self,
        request: Request<proto::DeleteTopicsRequest>,
    ) -> Result<Response<proto::DeleteTopicsResponse>, Status> {
        let proto::DeleteTopicsRequest { topics, now } = request.into_inner();
        let asked = translate::topic_references(topics)?;
        let at = self.latest_time();
        let (topics, policy) = (asked.clone(), Arc::clone(&self.policy));
        let decided = self.calls.decide(move |image| {
            if now {
                Ok(image.decide_erase_topics(&topics, &policy))
            } else {
                Ok(image.decide_trash_topics(&topics, at, &policy))
            }
        });
        let decided = decided.await;
        let (index, results) = decided.map_err(|error| self.status(error))?;
        for topic in results.iter().flatten() {
            tracing::info!(topic = %topic.name, "topic deleted");
        }
        let topics = asked.into_iter().zip(results).map(translate::deleted).collect();
        Ok(Response::new(proto::DeleteTopicsResponse { topics, index: index.0 }))
    }

    async fn describe_mirrors(
        &self,
        _: Request<mirror::DescribeMirrorsRequest>,
    ) -> Result<Response<mirror::DescribeMirrorsResponse>, Status> {
        mirrors::describe(self).await.map(Response::new)
    }

    async fn create_partitions(
        &self,
        request: Request<proto::CreatePartitionsRequest>,
    ) -> Result<Response<proto::CreatePartitionsResponse>, Status> {
        let policy = self.placement_policy()?;
        let request = translate::create_partitions(request.into_inner(), self.latest_time());
        let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
        let seed = self.random.next_u64();
        let decided = self
            .calls
            .decide(move |image| Ok(image.decide_create_partitions(&request, seed, &policy)))
            .await;
        let (index, results) = decided.map_err(|error| self.status(error))?;
        let topics = names
            .into_iter()
            .zip(results)
            .map(|(name, result)| proto::GrownTopic { name, error: result.err().to_detail() })
            .collect();
        Ok(Response::new(proto::CreatePartitionsResponse { topics, index: index.0 }))
    }

    async fn describe_balance(
        &self,
        request: Request<admin::DescribeBalanceRequest>,
    ) -> Result<Response<admin::DescribeBalanceResponse>, Status> {
        let described = balance::describe(self, request.into_inner()).await;
        described.map(Response::new).map_err(|error| self.status(error))
    }

    async fn alter_configs(
        &self,
        request: Request<proto::AlterConfigsRequest>,
    ) -> Result<Response<proto::AlterConfigsResponse>, Status> {
        let request = translate::alter_configs(request.into_inner())?;
        let policy = Arc::clone(&self.policy);
        let decided =
            self.calls.decide(move |image| Ok(image.decide_alter_configs(&request, &policy))).await;
        let (index, results) = decided.map_err(|error| self.status(error))?;
        let resources = results
            .into_iter()
            .map(|result| proto::AlteredResource { error: result.err().to_detail() })
            .collect();
        Ok(Response::new(proto::AlterConfigsResponse { resources, index: index.0 }))
    }

    async fn allocate_producer_ids(
        &self,
        request: Request<proto::AllocateProducerIdsRequest>,
    ) -> Result<Response<proto::AllocateProducerIdsResponse>, Status> {
        let (sender, request) = (sender_of(&request), request.into_inner());
        let (node_id, epoch) = (NodeId(request.node_id), BrokerEpoch(request.broker_epoch));
        let decided = self
            .calls
            .decide(move |image| {
                image.check_certificate(node_id, sender)?;
                image.decide_allocate_producer_ids(node_id, epoch)
            })
            .await;
        let (_, block) = decided.map_err(|error| self.status(error))?;
        Ok(Response::new(proto::AllocateProducerIdsResponse {
            first_producer_id: block.first.0,
            count: block.count,
        }))
    }

    async fn describe_quorum(
        &self,
        _: Request<proto::DescribeQuorumRequest>,
    ) -> Result<Response<proto::DescribeQuorumResponse>, Status> {
        let state = self.quorum.describe();
        let now = self.clock.moment();
        let ahead = self.stocks.ahead(&self.state.feed.image(), now);
        Ok(Response::new(proto::DescribeQuorumResponse {
            brokers_ahead: ahead.into_iter().map(|node| node.0).collect(),
            time: Some(time_to_proto(self.time.agree(&self.quorum))),
            clocks: self.time.describe(&self.quorum),
            ..quorum::described(self.quorum.own().node_id, state, self.clock.machine_now())
        }))
    }

    async fn add_voter(
        &self,
        request: Request<proto::AddVoterRequest>,
    ) -> Result<Response<proto::AddVoterResponse>, Status> {
        let proto::AddVoterRequest { node_id, endpoint } = request.into_inner();
        if !self.is_member(node_id) {
            let is_free = move |image: &Image| {
                image.check_new_voter(node_id)?;
                Ok(Decision { records: Vec::new(), response: () })
            };
            self.calls.decide(is_free).await.map_err(|error| self.status(error))?;
        }
        let exclusive = Arc::clone(&self.compatibility).try_lock_owned();
        let exclusive = exclusive.map_err(|_| quorum::refused(ChangeError::UnderWay))?;
        features::check_new_voter(self, &endpoint).await?;
        let changing = self.quorum.clone();
        let add = async move {
            let _exclusive = exclusive;
            changing.add_voter(node_id, &endpoint).await
        };
        let added = run_to_completion(add).await;
        added.map_err(|error| self.with_hint(quorum::refused(error)))?;
        tracing::info!(node_id, "controller added to the quorum as a voter");
        Ok(Response::new(proto::AddVoterResponse {}))
    }

    async fn remove_voter(
        &self,
        request: Request<proto::RemoveVoterRequest>,
    ) -> Result<Response<proto::RemoveVoterResponse>, Status> {
        let node_id = request.into_inner().node_id;
        if self.is_member(node_id) {
            // Retire the id first, so that it cannot be reused if this controller dies between the two steps.
            let retire = move |image: &Image| Ok(image.decide_retire_voter(node_id));
            self.calls.decide(retire).await.map_err(|error| self.status(error))?;
        }
        let changing = self.quorum.clone();
        let removed = run_to_completion(async move { changing.remove_voter(node_id).await }).await;
        removed.map_err(|error| self.with_hint(quorum::refused(error)))?;
        tracing::info!(node_id, "controller removed from the quorum");
        Ok(Response::new(proto::RemoveVoterResponse {}))
    }

    async fn transfer_leadership(
        &self,
        request: Request<proto::TransferLeadershipRequest>,
    ) -> Result<Response<proto::TransferLeadershipResponse>, Status> {
        let target = request.into_inner().node_id;
        let transferred = self.quorum.transfer_leadership(target).await;
        transferred.map_err(|error| self.with_hint(quorum::refused(error)))?;
        Ok(Response::new(proto::TransferLeadershipResponse {}))
    }
}

/// The sender that the request's certificate proves. Every decision about a node's own session checks it first (S6).
fn sender_of<T>(request: &Request<T>) -> Option<Sender> {
    node_of(request).map(thalweg_metadata_feed::sender)
}

/// Runs a membership change in its own task, so that a caller that disconnects cannot leave it half done.
async fn run_to_completion(
    change: impl Future<Output = Result<(), ChangeError>> + Send + 'static,
) -> Result<(), ChangeError> {
    tokio::spawn(change)
        .await
        .unwrap_or_else(|error| Err(ChangeError::OutcomeUnknown { cause: error.to_string() }))
}
