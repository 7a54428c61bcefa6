//! The answers: one variant per call, with refusals inside.

use std::sync::Arc;

use thalweg_types::{ErrorCode, ProducerId, Timestamp, TopicPartition, TransactionalId};

use crate::refusal::Refusal;
use crate::request::Request;
use crate::transaction::{AbortCause, Producer, State};

/// The answer to the [`Request`] of the same name.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Response {
    InitProducer(Result<Producer, Refusal>),
    /// In the order of the request. Partitions are added all or none; a verification judges each by itself.
    AddPartitions(Vec<(TopicPartition, Result<(), Refusal>)>),
    /// The id and epoch of the next transaction. Only the second protocol sends them to the producer.
    End(Result<Producer, Refusal>),
    /// The abort is decided. Its markers follow.
    Abort(Result<(), Refusal>),
    /// Each id once, in the order of their names.
    Describe(Vec<(TransactionalId, Result<Described, Refusal>)>),
    List(Result<Listed, Refusal>),
}

/// DescribeTransactions: one id.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Described {
    pub producer: Producer,
    pub state: State,
    pub timeout_ms: i32,
    /// Of the last transaction; [`Timestamp::NONE`] in [`State::Empty`].
    pub started_at: Timestamp,
    /// Sorted. While the transaction ends, those whose marker is not committed yet.
    pub partitions: Vec<TopicPartition>,
    pub abort_cause: Option<AbortCause>,
}

/// ListTransactions.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Listed {
    /// Names in the filter that are no state. They match nothing.
    pub unknown_states: Vec<Arc<str>>,
    /// In the order of their ids.
    pub transactions: Vec<ListedTransaction>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ListedTransaction {
    pub id: TransactionalId,
    pub producer_id: ProducerId,
    pub state: State,
}

impl Response {
    /// The answer of a shell that does not ask the core, because it is loading or not in charge.
    pub fn refused(request: &Request, error: ErrorCode) -> Self {
        Self::of_refusal(request, &Refusal::NotServed(error))
    }

    pub(crate) fn of_refusal(request: &Request, refusal: &Refusal) -> Self {
        match request {
            Request::InitProducer(_) => Self::InitProducer(Err(refusal.clone())),
            Request::AddPartitions(add) => {
                let refused =
                    |partition: &TopicPartition| (partition.clone(), Err(refusal.clone()));
                Self::AddPartitions(add.partitions.iter().map(refused).collect())
            }
            Request::End(_) => Self::End(Err(refusal.clone())),
            Request::Abort(_) => Self::Abort(Err(refusal.clone())),
            Request::Describe(ids) => {
                Self::Describe(ids.iter().map(|id| (id.clone(), Err(refusal.clone()))).collect())
            }
            Request::List(_) => Self::List(Err(refusal.clone())),
        }
    }
}
