//! Requests of producers, brokers and operators: one structure per call, the same for every wire version.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_types::{
    GroupId, OFFSETS_TOPIC, ProducerId, TopicName, TopicPartition, TransactionProtocol,
    TransactionResult, TransactionalId, coordinator_partition,
};

use crate::transaction::Producer;

/// Every call that is decided here.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Request {
    InitProducer(InitProducer),
    AddPartitions(AddPartitions),
    End(End),
    Abort(Abort),
    Describe(Vec<TransactionalId>),
    List(List),
}

/// InitProducerId with a transactional id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InitProducer {
    pub id: TransactionalId,
    pub timeout_ms: i32,
    /// A running producer's current id and epoch (KIP-360). `None`: a new producer, which fences all earlier ones.
    pub producer: Option<Producer>,
}

/// AddPartitionsToTxn for one transaction, from a producer or from a partition's leader. Also AddOffsetsToTxn.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AddPartitions {
    pub id: TransactionalId,
    pub producer: Producer,
    /// Of the producer. Stored for operators; the call that ends the transaction brings its own.
    pub protocol: TransactionProtocol,
    /// Add nothing, and tell whether each partition belongs to the ongoing transaction.
    pub verify_only: bool,
    /// The caller has checked that they exist.
    pub partitions: Vec<TopicPartition>,
}

/// EndTxn.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct End {
    pub id: TransactionalId,
    pub producer: Producer,
    pub protocol: TransactionProtocol,
    pub result: TransactionResult,
}

/// An operator aborts an ongoing transaction and fences its producer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Abort {
    pub id: TransactionalId,
    /// Refuse unless the transaction has this id and epoch, so that a later one is not aborted by mistake.
    pub producer: Option<Producer>,
}

/// ListTransactions. An id must pass every filter; an empty filter passes all.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct List {
    /// Names of states, as Kafka spells them.
    pub states: Vec<Arc<str>>,
    /// Shared by all partitions without copying, because Flink lists every id that DescribeProducers returned.
    pub producer_ids: Arc<BTreeSet<ProducerId>>,
    /// Only ids whose last transaction began more than this long ago (KIP-994).
    pub duration_ms: Option<u64>,
    /// A regular expression that the whole id must match (KIP-1152).
    pub pattern: Option<Arc<str>>,
}

impl Request {
    /// The transactional id that the call is about; `None` for calls about several or all.
    pub fn id(&self) -> Option<&TransactionalId> {
        match self {
            Self::InitProducer(InitProducer { id, .. })
            | Self::AddPartitions(AddPartitions { id, .. })
            | Self::End(End { id, .. })
            | Self::Abort(Abort { id, .. }) => Some(id),
            Self::Describe(_) | Self::List(_) => None,
        }
    }

    /// Whether only a coordinator that has not been replaced may answer. Another one could vouch for a transaction that has ended (X2).
    pub fn must_be_current(&self) -> bool {
        !matches!(self, Self::List(_))
    }
}

impl AddPartitions {
    /// AddOffsetsToTxn: adds the group's partition of `__consumer_offsets`. `None` if that topic has no partitions.
    pub fn of_group(
        id: TransactionalId,
        producer: Producer,
        group: &GroupId,
        offsets_partitions: i32,
    ) -> Option<Self> {
        let partition = coordinator_partition(group.as_str(), offsets_partitions)?;
        let topic = TopicName::new(OFFSETS_TOPIC).expect("a valid name");
        let partitions = vec![TopicPartition { topic, partition }];
        // Producers of the second protocol leave this to the group's coordinator.
        Some(Self {
            id,
            producer,
            protocol: TransactionProtocol::V1,
            verify_only: false,
            partitions,
        })
    }
}
