//! The controller: the real decisions, committed at once; and what brokers see of them, one registration after the other.
//!
//! That a quorum stands behind it is left out: what is decided here is committed. Its answers and its metadata are late as long as the
//! checker likes, which is what a change of controllers amounts to for a partition.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use thalweg_invariants::EPOCHS;
use thalweg_metadata_core::{
    AlterConfigs, Candidate, ConfigAlteration, ConfigChange, ConfigTarget, CreateTopic, DiskPast,
    ElectUnclean, Endpoint, Heartbeat, Image, Partition, PartitionReference, Policy, Position,
    Reassign, Record, RegisterNode, samples,
};
use thalweg_replication_core as core;
use thalweg_replication_metadata::{alteration, peers, registration};
use thalweg_types::{
    BrokerEpoch, ClusterId, DirId, Durability, IncarnationId, LeaderEpoch, LogIndex, NodeId,
    PartitionIndex, TopicId, TopicIdPartition, Uuid,
};

use crate::broker::Health;

const TOPIC: &str = "t";

#[derive(Debug, Clone)]
pub(crate) struct Controller {
    pub(crate) image: Image,
    /// What brokers have yet to learn, oldest first, each with its index in the metadata log.
    views: Vec<Arc<View>>,
    policy: Arc<Policy>,
}

/// The metadata as of one entry, as far as replicas look at it.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct View {
    pub(crate) index: u64,
    pub(crate) partition: core::Partition,
    pub(crate) peers: Vec<core::Peer>,
    /// In sync or eligible.
    pub(crate) candidates: Vec<NodeId>,
}

impl Hash for Controller {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.image.position().index.0.hash(state);
        self.partition().hash(state);
        for node in self.image.nodes() {
            (node.id, node.broker_epoch, node.fenced, node.shutting_down_at).hash(state);
        }
        self.views.hash(state);
    }
}

fn uuid(number: u128) -> Uuid {
    Uuid::from_bytes((number + (1 << 100)).to_be_bytes())
}

/// The identity of a node's disk.
pub(crate) fn dir_id(node: NodeId) -> DirId {
    DirId(uuid(u128::from(node.0.unsigned_abs())))
}

pub(crate) fn partition_id() -> TopicIdPartition {
    TopicIdPartition { topic_id: TopicId(uuid(7000)), partition: PartitionIndex(0) }
}

impl Controller {
    /// Of a new cluster without brokers.
    pub(crate) fn new() -> Self {
        let policy = Arc::new(Policy::default());
        let mut controller = Self { image: Image::default(), views: Vec::new(), policy };
        let decision = controller.image.decide_activate(ClusterId(uuid(0)), &controller.policy);
        controller.commit(&decision.records);
        controller
    }

    pub(crate) fn create_topic(
        &mut self,
        replicas: &[NodeId],
        durability: Durability,
        min_isr: u32,
    ) {
        let durability = &durability.to_string();
        let topic = CreateTopic {
            name: TOPIC.to_owned(),
            partition_count: -1,
            replication_factor: -1,
            assignments: BTreeMap::from([(PartitionIndex(0), replicas.to_vec())]),
            configs: vec![
                ("thalweg.durability".to_owned(), Some(durability.to_owned())),
                ("min.insync.replicas".to_owned(), Some(min_isr.to_string())),
            ],
            new_topic_id: partition_id().topic_id,
        };
        let decision = self.image.decide_create_topics(&[topic], false, 1, &self.policy);
        self.commit(&decision.records);
    }

    pub(crate) fn partition(&self) -> &Partition {
        self.image.partition_by_id(partition_id()).expect("the topic is created at the beginning")
    }

    pub(crate) fn index(&self) -> u64 {
        self.image.position().index.0
    }

    /// The first registration after the entry `applied`.
    pub(crate) fn view_after(&self, applied: u64) -> Option<&Arc<View>> {
        self.views.iter().find(|view| view.index > applied)
    }

    /// Everybody has learned what is up to here.
    pub(crate) fn forget_views_to(&mut self, index: u64) {
        self.views.retain(|view| view.index > index);
    }

    pub(crate) fn has_views_to(&self, index: u64) -> bool {
        self.views.first().is_some_and(|view| view.index <= index)
    }

    fn commit(&mut self, records: &[Record]) {
        if records.is_empty() {
            return;
        }
        let before = self.image.partition_by_id(partition_id()).cloned();
        let index = LogIndex(self.index() + 1);
        let position = Position { index, ..self.image.position() };
        for record in records {
            self.image.apply(position, record);
        }
        if let Some(after) = self.image.partition_by_id(partition_id()) {
            if let Some(before) = before.filter(|before| before != after) {
                thalweg_invariants::check!(
                    EPOCHS,
                    after.partition_epoch > before.partition_epoch
                        && after.leader_epoch >= before.leader_epoch,
                    "{before:?} became {after:?}"
                );
            }
            let peers = peers(&self.image, after);
            let candidates = after.isr.iter().chain(&after.elr).copied().collect();
            let partition = registration(after);
            let view = View { index: index.0, partition, peers, candidates };
            self.views.push(Arc::new(view));
        }
    }

    // ---- What brokers ask ----

    /// A process begins, after no clean shutdown; its session.
    pub(crate) fn register(&mut self, node: NodeId, health: Health) -> BrokerEpoch {
        let follows = self.image.last_incarnation(dir_id(node));
        let incarnations = follows.filter(|_| health != Health::Restored).into_iter().collect();
        let incarnation = u128::from(self.index());
        let request = RegisterNode {
            endpoints: vec![Endpoint {
                listener: Endpoint::INTERNAL.to_owned(),
                host: "broker".to_owned(),
                port: 1,
            }],
            past: Some(DiskPast { incarnations, follows, ..DiskPast::default() }),
            suspect: (health == Health::Damaged).then(partition_id).into_iter().collect(),
            ..samples::register_node(dir_id(node), IncarnationId(uuid(100 + incarnation)))
        };
        let decision = self.image.decide_register_node(&request).expect("a good registration");
        self.commit(&decision.records);
        self.image.node(node).map_or(BrokerEpoch::NONE, |node| node.broker_epoch)
    }

    /// A broker is alive and has applied its registration.
    pub(crate) fn heartbeat(&mut self, node_id: NodeId, broker_epoch: BrokerEpoch, applied: u64) {
        let request = Heartbeat {
            node_id,
            broker_epoch,
            applied: LogIndex(applied),
            want_shutdown: false,
            others_applied: None,
        };
        if let Ok(decision) = self.image.decide_heartbeat(&request) {
            self.commit(&decision.records);
        }
    }

    pub(crate) fn alter(&mut self, proposal: &core::Proposal) -> core::AlterOutcome {
        let request = alteration(partition_id(), proposal);
        let mut decision = self.image.decide_alter_partitions(&[request], &self.policy);
        self.commit(&decision.records);
        match decision.response.pop() {
            Some(Ok(state)) => core::AlterOutcome::Committed(registration(&state)),
            Some(Err(error)) => core::AlterOutcome::Refused(error.code()),
            None => core::AlterOutcome::Lost,
        }
    }

    // ---- What it finds or is told ----

    pub(crate) fn fence(&mut self, node: NodeId) {
        if let Ok(decision) = self.image.decide_fence(node) {
            self.commit(&decision.records);
        }
    }

    pub(crate) fn elect_preferred(&mut self) {
        let partition =
            PartitionReference { topic: TOPIC.to_owned(), partition: PartitionIndex(0) };
        let decision = self.image.decide_elect_preferred(&[partition]);
        self.commit(&decision.records);
    }

    pub(crate) fn set_min_isr(&mut self, min_isr: u32) {
        self.configure("min.insync.replicas", &min_isr.to_string());
    }

    pub(crate) fn set_durability(&mut self, durability: Durability) {
        self.configure("thalweg.durability", &durability.to_string());
    }

    /// To none: the reassignment under way is cancelled.
    pub(crate) fn reassign(&mut self, target: &[i32]) {
        let target: Vec<_> = target.iter().copied().map(NodeId).collect();
        let request = Reassign {
            topic: TOPIC.to_owned(),
            partition: PartitionIndex(0),
            target: (!target.is_empty()).then_some(target),
        };
        let decision = self.image.decide_reassign(&[request], &self.policy);
        self.commit(&decision.records);
    }

    /// The epoch of the election, if there was one.
    pub(crate) fn elect_uncleanly(&mut self, candidates: Vec<Candidate>) -> Option<LeaderEpoch> {
        let partition =
            PartitionReference { topic: TOPIC.to_owned(), partition: PartitionIndex(0) };
        let partition_epoch = self.partition().partition_epoch;
        let request = ElectUnclean { partition, partition_epoch, candidates };
        let decision = self.image.decide_elect_unclean(&request).ok()?;
        self.commit(&decision.records);
        Some(decision.response.leader_epoch)
    }

    /// A broker has found its replica damaged.
    pub(crate) fn unfit(&mut self, node: NodeId, broker_epoch: BrokerEpoch) {
        let replicas = std::iter::once(partition_id()).collect();
        if let Ok(decision) = self.image.decide_replicas_unfit(node, broker_epoch, &replicas) {
            self.commit(&decision.records);
        }
    }

    fn configure(&mut self, name: &str, value: &str) {
        let (name, value) = (name.to_owned(), value.to_owned());
        let request = AlterConfigs {
            resources: vec![ConfigAlteration {
                target: ConfigTarget::Topic(TOPIC.to_owned()),
                changes: vec![ConfigChange::Set { name, value }],
                replace: false,
            }],
            validate_only: false,
        };
        let decision = self.image.decide_alter_configs(&request, &self.policy);
        self.commit(&decision.records);
    }
}
