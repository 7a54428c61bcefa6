//! Simulated transactions: producers of both protocols, readers of committed records, and who judges them.
//!
//! | file | what |
//! |---|---|
//! | `clients.rs` | the producers of a run, and what befalls them |
//! | `producer.rs` | one process of a producer: its calls, retries and recoveries |
//! | `work.rs` | what it writes: a queue, a bank's transfers, or a copy of what it reads |
//! | `readers.rs` | `read_committed` consumers, and a reader of stable offsets |
//! | `history.rs` | the checker, which knows only what clients asked and saw |
//! | `judge.rs` | the oracle, which follows all committed logs (T1 to T8) |
//! | `lateness.rs` | the late messages that the first protocol cannot survive |
//!
//! Brokers take part in `broker/transactions.rs`, and coordinators in `coordinators/outside.rs`.

mod clients;
mod history;
mod judge;
mod lateness;
mod producer;
mod readers;
mod work;

use thalweg_txn_core::request::AddPartitions;
use thalweg_txn_core::{Producer, Request};
use thalweg_types::{
    GroupId, PartitionIndex, TopicName, TopicPartition, TransactionProtocol, TransactionalId,
};

use crate::coordinators::{self, GROUPS};
pub(crate) use clients::Clients;
pub(crate) use history::History;
pub(crate) use judge::Judge;
pub(crate) use lateness::Lateness;
pub(crate) use producer::Life;
pub(crate) use work::Work;

pub(crate) const STATE_TOPIC: &str = "__transaction_state";

/// Topics that transactions write to. Each has one partition.
pub(crate) const TOPICS: usize = 3;

/// The transactions of a run.
#[derive(Debug, Clone)]
pub(crate) struct Setup {
    /// One transactional id each.
    pub(crate) producers: Vec<(TransactionProtocol, Work)>,
    pub(crate) timeout_ms: i32,
    pub(crate) id_expiration_ms: u64,
    /// The ids have a past, and only so many epochs are left of their producer ids.
    pub(crate) epochs_left: Option<i16>,
    /// Each process stops after so many transactions.
    pub(crate) transactions_max: u64,
    /// Producers abort for no reason, also while their batches are under way.
    pub(crate) aborts_at_will: bool,
}

/// A transactional id, by its place in [`Setup::producers`], and the protocol of its producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) number: usize,
    pub(crate) protocol: TransactionProtocol,
}

/// What was seen of transactions in a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct TransactionCounts {
    /// Decisions in the coordinator's log.
    pub commits: u64,
    pub aborts: u64,
    /// Of the aborts.
    pub timeouts: u64,
    /// Of the commits.
    pub first_protocol_commits: u64,
    /// Transactions that used up the epochs of their producer id.
    pub exhausted_ids: u64,
    /// Producers that learned that another one has their transactional id.
    pub fenced: u64,
    /// Batches and offsets whose guard was gone when the coordinator's yes came.
    pub lost_guards: u64,
    /// Markers that were refused because a later transaction was open, or a later coordinator had written one.
    pub refused_markers: u64,
    /// Offset fetches that were refused because offsets were pending.
    pub unstable_fetches: u64,
    /// Inputs whose output was read exactly once.
    pub outputs: u64,
    /// Anomalies that clients saw.
    pub aborted_reads: u64,
    pub precommitted_reads: u64,
    pub torn: u64,
    /// Banks whose total changed, and producers whose outputs are not those of their inputs.
    pub wrong_totals: u64,
}

impl Owner {
    pub(crate) fn id(self) -> TransactionalId {
        id_of(self.number)
    }

    /// What a partition's leader or a group's coordinator asks before it takes a transaction's first write (X2).
    pub(crate) fn verification(self, producer: Producer, partition: TopicPartition) -> Request {
        Request::AddPartitions(AddPartitions {
            id: self.id(),
            producer,
            protocol: self.protocol,
            verify_only: self.protocol == TransactionProtocol::V1,
            partitions: vec![partition],
        })
    }
}

impl TransactionCounts {
    pub(crate) fn add(&mut self, more: &Self) {
        self.commits += more.commits;
        self.aborts += more.aborts;
        self.timeouts += more.timeouts;
        self.first_protocol_commits += more.first_protocol_commits;
        self.exhausted_ids += more.exhausted_ids;
        self.fenced += more.fenced;
        self.lost_guards += more.lost_guards;
        self.refused_markers += more.refused_markers;
        self.unstable_fetches += more.unstable_fetches;
        self.outputs += more.outputs;
        self.aborted_reads += more.aborted_reads;
        self.precommitted_reads += more.precommitted_reads;
        self.torn += more.torn;
        self.wrong_totals += more.wrong_totals;
    }
}

pub(crate) fn id_of(number: usize) -> TransactionalId {
    format!("producer-{number}").as_str().into()
}

/// The one partition of `__transaction_state`.
pub(crate) fn state_partition() -> TopicPartition {
    named(STATE_TOPIC, PartitionIndex(0))
}

/// Where the offsets of all producers' group are.
pub(crate) fn offsets_partition() -> TopicPartition {
    named(coordinators::TOPIC, GROUPS)
}

fn data_partition(topic: usize) -> TopicPartition {
    named(&format!("topic-{topic}"), PartitionIndex(0))
}

/// Each copying producer commits its position as the partition with its own number.
fn group() -> GroupId {
    "copies".into()
}

fn named(topic: &str, partition: PartitionIndex) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).expect("a valid name"), partition }
}
