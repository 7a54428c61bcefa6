//! Nodes: registration, heartbeats, fencing (R13, R20, and the controller's side of R12).

use std::collections::BTreeSet;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{
    BrokerEpoch, ClusterId, DirId, Durability, IncarnationId, LogIndex, NodeId, TopicIdPartition,
    Uuid,
};

use super::{Decision, Policy};
use crate::config::DISK_LOST_CONFIG;
use crate::error::Error;
use crate::features::{SupportedFeatures, THALWEG_VERSION};
use crate::image::{Defaults, Image, Node};
use crate::lineage::{Descent, Seen};
use crate::record::{ConfigResource, Endpoint, NodeRole, Record, Registration};
use crate::sender::Sender;

/// Longest host name or rack that is accepted, in bytes.
const NAME_BYTES_MAX: usize = 255;

/// A node begins an uptime session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterNode {
    pub role: NodeRole,
    /// Identity of its storage directory.
    pub dir_id: DirId,
    /// Identifies this run of the node's process.
    pub incarnation: IncarnationId,
    /// What `storage.meta` says; `None` on an empty disk.
    pub cluster_id: Option<ClusterId>,
    /// What `storage.meta` says; `None` on an empty disk.
    pub node_id: Option<NodeId>,
    /// An operator has confirmed that this empty disk may replace a lost one.
    pub accept_empty_dir: bool,
    /// The session that the clean-shutdown marker names; `None` without a marker.
    pub previous_broker_epoch: Option<BrokerEpoch>,
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    pub features: SupportedFeatures,
    /// `None` without TLS.
    pub sender: Option<Sender>,
    /// Replicas whose data on this disk cannot be trusted to be complete.
    pub suspect: BTreeSet<TopicIdPartition>,
    /// `None` from a node without a disk.
    pub past: Option<DiskPast>,
}

/// The history on a broker's disk, which shows whether the disk or the controllers were restored to an older state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiskPast {
    /// The latest processes that ran on it. Each was written down before it asked to be registered.
    pub incarnations: Vec<IncarnationId>,
    pub seen: Seen,
    /// The node's last process according to the metadata that this one has received.
    pub follows: Option<IncarnationId>,
}

/// A broker whose disk is missing: a node with a new disk has registered at its address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostDisk {
    pub node_id: NodeId,
    /// Where the broker was reached.
    pub address: String,
    /// How many partitions have a replica on it.
    pub replicas: usize,
}

/// The node's identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Registered {
    pub node_id: NodeId,
    pub cluster_id: ClusterId,
    /// `None`: the log index at which the decision's facts are committed.
    pub broker_epoch: Option<BrokerEpoch>,
    /// Its disk has missed a session, so none of its replicas stays eligible (R20).
    pub has_gone_back: bool,
}

/// A node is alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    pub node_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    /// Last metadata log entry it has applied.
    pub applied: LogIndex,
    /// The node wants to stop, so its leaderships should move.
    pub want_shutdown: bool,
    /// Metadata log entry that every other live broker has applied; `None` when there is no other.
    pub others_applied: Option<LogIndex>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeartbeatAnswer {
    pub fenced: bool,
    /// It leads nothing any more and may stop.
    pub may_shut_down: bool,
}

impl Image {
    /// [`Self::decide_activate`], in a new tenure. `random` is its id, and that of a new cluster.
    pub fn decide_begin_tenure(&self, random: Uuid, policy: &Policy) -> Decision<ClusterId> {
        let mut decision = self.decide_activate(ClusterId(random), policy);
        let records = &mut decision.records;
        let tenure = Record::LineageSet(self.lineage().continued_by(random));
        if self.cluster_id().is_none() {
            records.push(tenure);
            return decision;
        }
        records.extend(self.producer_ids_scattered(random));
        records.insert(0, tenure);
        decision
    }

    /// The first decision of an active controller: makes the cluster if there is none, and brings partitions in line with the settings
    /// it was started with. `new_cluster_id` is used at most once in a cluster's life.
    pub fn decide_activate(
        &self,
        new_cluster_id: ClusterId,
        policy: &Policy,
    ) -> Decision<ClusterId> {
        match self.cluster_id() {
            Some(cluster_id) => {
                let mut records = self.partitions_following_configs(policy);
                // Assigns the partitions that date from before coordinators were assigned.
                records.extend(self.coordinators_settled());
                records.extend(self.first_security(policy));
                Decision { records, response: cluster_id }
            }
            None => {
                let defaults = Defaults::Balanced;
                let mut records =
                    vec![Record::ClusterCreated { cluster_id: new_cluster_id, defaults }];
                records.extend(Self::first_features());
                records.extend(self.first_security(policy));
                Decision { records, response: new_cluster_id }
            }
        }
    }

    /// The broker that had the address at which a new disk is registering, if it still has replicas. Its disk was lost or is not mounted.
    pub fn predecessor(&self, request: &RegisterNode) -> Option<LostDisk> {
        if request.role != NodeRole::Broker || self.node_id_of(request.dir_id).is_some() {
            return None;
        }
        self.brokers().find_map(|node| {
            // The address for other nodes may be one that is handed out again, as a pod's is.
            let is_there = |endpoint: &&Endpoint| {
                endpoint.listener != Endpoint::INTERNAL && request.endpoints.contains(endpoint)
            };
            let endpoint = node.endpoints.iter().find(is_there)?;
            let replicas = self.stored_topics().flat_map(|topic| topic.partitions.values());
            let replicas = replicas.filter(|state| state.replicas.contains(&node.id)).count();
            let address = format!("{}:{}", endpoint.host, endpoint.port);
            (replicas > 0).then_some(LostDisk { node_id: node.id, address, replicas })
        })
    }

    /// Registers a node, new or returning. It starts fenced and out of every in-sync set; the disk decides which node it is.
    ///
    /// Registration is idempotent: a repeated or delayed request from the same process gets its existing registration.
    pub fn decide_register_node(
        &self,
        request: &RegisterNode,
    ) -> Result<Decision<Registered>, Error> {
        let cluster_id = self.check_applicant(request)?;
        let seen = request.past.as_ref().map(|past| past.seen);
        if seen.is_some_and(|seen| self.descent(request.node_id, seen) == Descent::Ahead) {
            return Err(Error::DiskAhead);
        }
        let mut records = Vec::new();
        let node_id = match self.node_id_of(request.dir_id) {
            Some(node_id) => {
                self.check_returning(request, node_id)?;
                let known = self.node(node_id).filter(|_| !mutant!(Mutant::M33));
                if let Some(node) = known.filter(|node| node.incarnation == request.incarnation) {
                    let broker_epoch = Some(node.broker_epoch);
                    let has_gone_back = false;
                    let response = Registered { node_id, cluster_id, broker_epoch, has_gone_back };
                    return Ok(Decision { records: Vec::new(), response });
                }
                self.check_not_late(request, node_id)?;
                records.extend(self.partitions_left_by(request, node_id));
                node_id
            }
            None => {
                let node_id = self.new_node_id(request)?;
                self.check_predecessor(request)?;
                records.push(Record::NodeIdAllocated { dir_id: request.dir_id, node_id });
                node_id
            }
        };
        // The operator's confirmation covers one new disk. It is also removed if the old disk comes back.
        let lost = self.predecessor(request).map(|lost| lost.node_id);
        records.extend(lost.and_then(|lost| self.disk_emptied(lost)));
        let vouched = lost.unwrap_or(node_id);
        if self.is_disk_lost(vouched) {
            let (resource, name) = (ConfigResource::Broker(vouched), DISK_LOST_CONFIG.to_owned());
            records.push(Record::ConfigRemoved { resource, name });
        }
        records.push(Record::NodeRegistered(request.as_node(node_id)));
        let records = self.with_coordinators(records);
        let has_gone_back = self.has_gone_back(request, node_id);
        let response = Registered { node_id, cluster_id, broker_epoch: None, has_gone_back };
        Ok(Decision { records, response })
    }

    /// Refuses a node that cannot belong to this cluster, whatever its past.
    pub fn check_applicant(&self, request: &RegisterNode) -> Result<ClusterId, Error> {
        let cluster_id = self.cluster_id().ok_or(Error::NoCluster)?;
        if let Some(given) = request.cluster_id.filter(|given| *given != cluster_id) {
            return Err(Error::ForeignCluster { given, own: cluster_id });
        }
        request.check()?;
        self.check_build(&request.features)?;
        Ok(cluster_id)
    }

    /// R20: whether the disk is from before the node's last session. A session under a release up to 0.2.0 left only the marker of its end.
    pub(super) fn has_gone_back(&self, request: &RegisterNode, node_id: NodeId) -> bool {
        let Some((last, past)) = self.node(node_id).zip(request.past.as_ref()) else {
            return false;
        };
        let has_missed = if *last.features.levels(THALWEG_VERSION).end() >= 2 {
            !past.incarnations.contains(&last.incarnation)
        } else {
            request.previous_broker_epoch.is_some_and(|epoch| epoch < last.broker_epoch)
        };
        has_missed && !mutant!(Mutant::M47)
    }

    /// Unfences a node that has applied its own registration; takes leadership from one that wants to stop.
    pub fn decide_heartbeat(
        &self,
        request: &Heartbeat,
    ) -> Result<Decision<HeartbeatAnswer>, Error> {
        let node = self.registered(request.node_id, request.broker_epoch)?;
        if request.want_shutdown {
            return Ok(self.shut_down(node, request.others_applied));
        }
        let registered_at = u64::try_from(request.broker_epoch.0).unwrap_or(0);
        let may_be_live = node.fenced && node.shutting_down_at.is_none();
        let unfence = may_be_live && request.applied.0 >= registered_at;
        let mut records = Vec::new();
        if unfence {
            records.push(Record::NodeUnfenced { node_id: node.id });
            records.extend(self.partitions_with(node.id));
        }
        let records = self.with_coordinators(records);
        let response = HeartbeatAnswer { fenced: node.fenced && !unfence, may_shut_down: false };
        Ok(Decision { records, response })
    }

    /// R12: removes the node as leader, in-sync replica and coordinator. It may stop once every other live broker has applied those
    /// changes.
    fn shut_down(
        &self,
        node: &Node,
        others_applied: Option<LogIndex>,
    ) -> Decision<HeartbeatAnswer> {
        let mut records = Vec::new();
        if !node.fenced && node.shutting_down_at.is_none() {
            records.push(Record::NodeShuttingDown { node_id: node.id });
            records.extend(self.partitions_without(node.id));
        }
        let others_know = match (others_applied, node.shutting_down_at) {
            (None, _) => true,
            (Some(applied), Some(at)) => applied >= at,
            (Some(_), None) => false,
        };
        let may_shut_down = node.fenced || others_know;
        if may_shut_down {
            records.extend(self.session_over(node));
        }
        let records = self.with_coordinators(records);
        let response = HeartbeatAnswer { fenced: may_shut_down, may_shut_down };
        Decision { records, response }
    }

    /// A replica's data may be incomplete, as its own broker found: it is neither in sync nor eligible until it has caught up again.
    pub fn decide_replicas_unfit(
        &self,
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        replicas: &BTreeSet<TopicIdPartition>,
    ) -> Result<Decision<()>, Error> {
        self.registered(node_id, broker_epoch)?;
        let records = self.partitions_abandoned_by(node_id, replicas, false);
        Ok(Decision { records, response: () })
    }

    /// The same for replicas that their broker will discard and copy again. A new leader epoch makes the leader forget their progress.
    /// Otherwise it could add an emptied replica to the in-sync ones on the strength of an old report.
    pub fn decide_replicas_discarded(
        &self,
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        replicas: &BTreeSet<TopicIdPartition>,
    ) -> Result<Decision<()>, Error> {
        self.registered(node_id, broker_epoch)?;
        Ok(Decision {
            records: self.partitions_abandoned_by(node_id, replicas, true),
            response: (),
        })
    }

    /// Unregisters a node that is gone. Its replicas stay assigned to it. A broker stays known as departed, unless its disk is gone too.
    pub fn decide_unregister_node(
        &self,
        node_id: NodeId,
        is_disk_gone: bool,
    ) -> Result<Decision<()>, Error> {
        if self.is_live(node_id) {
            return Err(Error::NodeIsLive(node_id));
        }
        if self.node(node_id).is_none() && !(is_disk_gone && self.has_allocated(node_id)) {
            return Err(Error::UnknownNode(node_id));
        }
        let records = self.with_coordinators(self.unregistration(node_id, is_disk_gone));
        Ok(Decision { records, response: () })
    }

    pub(super) fn has_allocated(&self, id: NodeId) -> bool {
        (1..self.next_node_id().0).contains(&id.0)
    }

    /// Fences a node whose heartbeats have stopped. Its flushed data remains, so it stays eligible where it was in sync. A node that keeps
    /// no data is unregistered at once.
    pub fn decide_fence(&self, node_id: NodeId) -> Result<Decision<()>, Error> {
        let node = self.node(node_id).ok_or(Error::UnknownNode(node_id))?;
        let mut records: Vec<_> = self.session_over(node).into_iter().collect();
        if !node.fenced {
            records.extend(self.partitions_without(node.id));
        }
        Ok(Decision { records: self.with_coordinators(records), response: () })
    }

    /// Refuses a request whose broker epoch is not that of the node's current session.
    pub fn check_session(&self, id: NodeId, epoch: BrokerEpoch) -> Result<(), Error> {
        self.registered(id, epoch).map(|_| ())
    }

    /// The node, if this is its present session.
    pub(super) fn registered(&self, id: NodeId, epoch: BrokerEpoch) -> Result<&Node, Error> {
        let node = self.node(id).ok_or(Error::UnknownNode(id))?;
        if node.broker_epoch != epoch {
            let current = node.broker_epoch;
            return Err(Error::StaleBrokerEpoch { node_id: id, given: epoch, current });
        }
        Ok(node)
    }

    /// The fact that ends a node's session: a node with data is fenced, and any other is unregistered.
    fn session_over(&self, node: &Node) -> Option<Record> {
        let node_id = node.id;
        match node.role.keeps_data() {
            true if node.fenced => None,
            true => Some(Record::NodeFenced { node_id }),
            false => Some(Record::NodeUnregistered { node_id }),
        }
    }

    fn check_returning(&self, request: &RegisterNode, node_id: NodeId) -> Result<(), Error> {
        let refuse = |reason| Err(Error::InvalidRegistration(reason));
        if let Some(given) = request.node_id.filter(|given| *given != node_id) {
            return refuse(format!(
                "the log directory claims node id {given}, but is registered to node {node_id}"
            ));
        }
        match self.node(node_id) {
            Some(node) if node.role != request.role => refuse(format!(
                "node {node_id} is registered as {}, not as {}",
                node.role, request.role
            )),
            Some(node) if node.dir_id != request.dir_id => {
                refuse(format!("node id {node_id} went back to another disk in a recovery"))
            }
            Some(_) => self.check_certificate(node_id, request.sender),
            // An operator has unregistered it, so it may come with a new key.
            None => Ok(()),
        }
    }

    /// Refuses a delayed request from an earlier process. Like a restored disk it lacks the last session, but it must not cost the node its
    /// eligibility. Only a process that is still running can have seen that session in the metadata.
    fn check_not_late(&self, request: &RegisterNode, node_id: NodeId) -> Result<(), Error> {
        let follows = request.past.as_ref().and_then(|past| past.follows);
        let has_heard = follows == self.node(node_id).map(|last| last.incarnation);
        if self.has_gone_back(request, node_id) && !has_heard {
            Err(Error::LateRegistration(node_id))
        } else {
            Ok(())
        }
    }

    /// R13.1: only an operator can know whether a disk is lost for good.
    fn check_predecessor(&self, request: &RegisterNode) -> Result<(), Error> {
        match self.predecessor(request) {
            // The previous process's session has not expired yet.
            Some(lost) if self.is_live(lost.node_id) => Err(Error::SessionHeld(lost.node_id)),
            Some(lost) if !request.accept_empty_dir && !self.is_disk_lost(lost.node_id) => {
                Err(Error::DiskMissing(lost))
            }
            _ => Ok(()),
        }
    }

    fn is_disk_lost(&self, id: NodeId) -> bool {
        self.config(&ConfigResource::Broker(id), DISK_LOST_CONFIG) == Some("true")
    }

    fn new_node_id(&self, request: &RegisterNode) -> Result<NodeId, Error> {
        if let Some(given) = request.node_id {
            return Err(Error::InvalidRegistration(format!(
                "the log directory claims node id {given}, but its directory id {} is unknown to \
                 this cluster",
                request.dir_id
            )));
        }
        match self.next_node_id() {
            NodeId(i32::MAX) => Err(Error::NodeIdsExhausted),
            node_id => Ok(node_id),
        }
    }

    /// R13.4: the last session is over, so the node leaves every in-sync set. It stays eligible where what it acknowledged must still be
    /// on its disk: with `fsync` always, otherwise after a clean shutdown, and where there is no other replica that could know better.
    /// A disk that went back in time stays eligible nowhere (R20).
    fn partitions_left_by(&self, request: &RegisterNode, node_id: NodeId) -> Vec<Record> {
        let last_session = self.node(node_id).map(|node| node.broker_epoch);
        let clean = last_session.is_some() && request.previous_broker_epoch == last_session;
        let is_current = !self.has_gone_back(request, node_id);
        self.changes(|topic_id, partition, state| {
            if !state.replicas.contains(&node_id) {
                return None;
            }
            let flushed =
                state.durability == Durability::Fsync && !state.unproven.contains(&node_id);
            let proven = clean || flushed || mutant!(Mutant::M12);
            let suspect = request.suspect.contains(&TopicIdPartition { topic_id, partition });
            let is_intact = is_current && (!suspect || mutant!(Mutant::M30));
            let alone = (is_intact && !proven).then(|| state.held_only_by(node_id)).flatten();
            let stays_eligible = is_intact && (proven || alone.is_some());
            let mut next = alone.unwrap_or_else(|| state.clone());
            next.remove_from_isr(node_id, stays_eligible);
            next.elect(|id| id != node_id && self.is_live(id));
            Some(next)
        })
    }
}

impl RegisterNode {
    pub(crate) fn as_node(&self, node_id: NodeId) -> Registration {
        Registration {
            node_id,
            role: self.role,
            dir_id: self.dir_id,
            incarnation: self.incarnation,
            broker_epoch: None,
            endpoints: self.endpoints.clone(),
            rack: self.rack.clone(),
            features: self.features.clone(),
            fingerprint: self.sender.map(|sender| sender.fingerprint),
            fenced: true,
            shutting_down_at: None,
            degraded: None,
        }
    }

    fn check(&self) -> Result<(), Error> {
        let refuse = |reason: &str| Err(Error::InvalidRegistration(reason.to_owned()));
        let named = |text: &str| !text.is_empty() && text.len() <= NAME_BYTES_MAX;
        if self.dir_id.is_zero() || self.incarnation.is_zero() {
            return refuse("directory id and incarnation id are required");
        }
        if self.sender.is_some_and(|sender| sender.role != Some(self.role)) {
            return refuse("the node's certificate is for another role");
        }
        if self.endpoints.iter().any(|e| !named(&e.host) || !named(&e.listener) || e.port == 0) {
            return refuse("an endpoint needs a listener name, a host and a port");
        }
        let listeners: BTreeSet<_> = self.endpoints.iter().map(|e| &e.listener).collect();
        if listeners.len() != self.endpoints.len() {
            return refuse("two endpoints have the same listener name");
        }
        if self.features.iter().any(|(name, _)| !named(name)) {
            return refuse("a feature name must be 1 to 255 bytes long");
        }
        if self.rack.as_ref().is_some_and(|rack| !named(rack)) {
            return refuse("the rack name must be 1 to 255 bytes long");
        }
        Ok(())
    }
}
