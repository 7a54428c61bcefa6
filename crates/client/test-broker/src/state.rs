//! Everything that the cluster knows. It changes under one lock and never waits, so a transaction ends in the call that ends it.

mod clock;
mod groups;
mod log;
mod topics;
mod transactions;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use thalweg_txn_core::{TransactionConfig, Transactions};
use thalweg_types::{CoordinatorEpoch, GroupId, NodeId, ProducerId};
use tokio::time::Instant;

use self::clock::Clock;
use self::groups::HostedGroups;
pub(crate) use self::groups::own_client;
pub use self::log::StoredRecord;
pub(crate) use self::log::{Appended, Log};
pub(crate) use self::topics::{Topic, TopicKey, Topics};
use crate::options::Options;

/// An error code and its message.
pub(crate) type Refused = (thalweg_types::ErrorCode, String);

pub(crate) struct State {
    pub(crate) clock: Clock,
    pub(crate) nodes: BTreeMap<NodeId, NodeState>,
    /// Of all groups and transactions.
    pub(crate) coordinator: NodeId,
    pub(crate) topics: Topics,
    /// By group and name.
    pub(crate) group_configs: BTreeMap<GroupId, BTreeMap<String, String>>,
    groups: HostedGroups,
    transactions: Transactions,
    /// The source of tokens, topic ids and member ids. Runs are repeatable, because nothing is random.
    last_number: u64,
    next_producer_id: i64,
}

#[derive(Debug, Default)]
pub(crate) struct NodeState {
    pub(crate) is_stopped: bool,
    /// Bound when a test first asks for the cluster's address.
    pub(crate) socket: Option<SocketAddr>,
}

impl State {
    pub(crate) fn new(options: &Options) -> Self {
        let mut state = Self {
            clock: Clock::start(),
            nodes: (1..=options.nodes).map(|id| (NodeId(id), NodeState::default())).collect(),
            coordinator: NodeId(1),
            topics: Topics::default(),
            group_configs: BTreeMap::new(),
            groups: HostedGroups::new(options),
            transactions: Transactions::new(TransactionConfig::default(), CoordinatorEpoch(0)),
            last_number: 0,
            next_producer_id: 0,
        };
        state.start_groups();
        state.start_transactions();
        state
    }

    pub(crate) fn handle_deadline(&mut self) {
        self.handle_group_deadline();
        self.handle_transaction_deadline();
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let deadlines = self.groups.next_deadline().into_iter();
        deadlines.chain(self.transactions.next_deadline()).min().map(|at| self.clock.instant(at))
    }

    /// Allocates `count` unused producer ids, and returns the first.
    pub(crate) fn take_producer_ids(&mut self, count: i64) -> ProducerId {
        self.next_producer_id += count;
        ProducerId(self.next_producer_id - count)
    }

    pub(crate) fn running_nodes(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, node)| !node.is_stopped).map(|(id, _)| *id).collect()
    }

    /// The next running node in a circle. It is `node` itself if no other one runs.
    pub(crate) fn node_after(&self, node: NodeId) -> NodeId {
        let running = self.running_nodes();
        running.iter().find(|id| **id > node).or_else(|| running.first()).copied().unwrap_or(node)
    }

    /// Gives the partitions and the coordination of stopped nodes to running ones.
    pub(crate) fn replace_stopped_nodes(&mut self) {
        let stopped = self.nodes.iter().filter(|(_, node)| node.is_stopped);
        let moves: Vec<_> = stopped.map(|(id, _)| (*id, self.node_after(*id))).collect();
        for (stopped, successor) in moves {
            if self.coordinator == stopped {
                self.coordinator = successor;
            }
            for log in self.topics.logs_mut().filter(|log| log.leader() == stopped) {
                log.elect(successor);
            }
        }
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}
