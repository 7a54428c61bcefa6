//! Asks a transaction's coordinator whether a partition belongs to it, before the partition stores anything of it (X2).
//!
//! Questions about one transaction that are asked together, as those of one produce request are, share one AddPartitionsToTxn call and so
//! one append at the coordinator. Different transactions never share a call: a question waits at the coordinator until the markers of its
//! producer's previous transaction are written, and a call is only as fast as its slowest question.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_kafka::Response;
use thalweg_kafka::messages::add_partitions_to_txn::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use thalweg_kafka::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use thalweg_rpc::Error;
use thalweg_types::{
    CoordinatorKey, ErrorCode, ProducerEpoch, ProducerId, TopicPartition, TransactionProtocol,
    TransactionalId,
};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::port::{ClientRef, CoordinatorPort};

/// The version of AddPartitionsToTxn between nodes.
const VERSION: i16 = 5;

/// Longest wait for an answer. The coordinator holds a question for 5 s at most, and looking for it takes 3 s.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(9);

/// Questions that share a call. Bounds its size to about 1 MiB.
const QUESTIONS_PER_CALL_MAX: usize = 4_096;

/// The coordinators of transactions, as a partition that is about to store something sees them.
pub trait Verifier: fmt::Debug + Send + Sync + 'static {
    /// Succeeds if the coordinator has committed that `at` belongs to the producer's open transaction. With protocol 2 it adds the
    /// partition if necessary. The question is on its way when the call returns, which must be within a tokio runtime; the future ends in
    /// bounded time and may be dropped.
    ///
    /// Every error is *not applied*, because it is about the batch that waits. A `retriable` one means that no answer could be had yet. The
    /// others carry the coordinator's code, such as PRODUCER_FENCED, INVALID_PRODUCER_ID_MAPPING or TRANSACTION_ABORTABLE.
    fn verify(
        &self,
        id: TransactionalId,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        at: TopicPartition,
        protocol: TransactionProtocol,
    ) -> BoxFuture<'static, Result<(), Error>>;
}

/// A [`Verifier`] that asks through a [`CoordinatorPort`].
#[derive(derive_more::Debug)]
#[debug("RoutedVerifier")]
pub struct RoutedVerifier(Arc<Shared>);

struct Shared {
    coordinators: Arc<dyn CoordinatorPort>,
    client: ClientRef,
    /// Questions whose call has not started yet. Each entry has a task that is about to take it.
    unsent: Mutex<HashMap<Transaction, Vec<Question>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Transaction {
    id: TransactionalId,
    producer_id: ProducerId,
    producer_epoch: ProducerEpoch,
    protocol: TransactionProtocol,
}

struct Question {
    at: TopicPartition,
    answer: oneshot::Sender<Result<(), Error>>,
}

impl RoutedVerifier {
    pub fn new(coordinators: Arc<dyn CoordinatorPort>) -> Self {
        let client = ClientRef::of_node("verifier");
        Self(Arc::new(Shared { coordinators, client, unsent: Mutex::default() }))
    }
}

impl Verifier for RoutedVerifier {
    fn verify(
        &self,
        id: TransactionalId,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        at: TopicPartition,
        protocol: TransactionProtocol,
    ) -> BoxFuture<'static, Result<(), Error>> {
        let transaction = Transaction { id, producer_id, producer_epoch, protocol };
        let (answer, answered) = oneshot::channel();
        let question = Question { at, answer };
        let first = match self.0.unsent.lock().entry(transaction) {
            Entry::Occupied(mut gathering) => {
                gathering.get_mut().push(question);
                None
            }
            Entry::Vacant(vacant) => Some(vacant.insert_entry(vec![question]).key().clone()),
        };
        if let Some(transaction) = first {
            tokio::spawn(Gathering { shared: Arc::clone(&self.0), of: Some(transaction) }.send());
        }
        let stopped = || unanswered("the node is shutting down");
        answered.map(move |answer| answer.unwrap_or_else(|_| Err(stopped()))).boxed()
    }
}

/// Owns one entry of `unsent`. If its runtime ends before it runs, it removes the entry, or later questions would never be sent.
struct Gathering {
    shared: Arc<Shared>,
    of: Option<Transaction>,
}

impl Gathering {
    async fn send(mut self) {
        let Some((transaction, mut questions)) = self.take() else { return };
        // Sorted, so that the request names each topic once.
        questions.sort_by(|one, other| one.at.cmp(&other.at));
        while !questions.is_empty() {
            let rest = questions.split_off(questions.len().min(QUESTIONS_PER_CALL_MAX));
            self.shared.ask(&transaction, std::mem::replace(&mut questions, rest)).await;
        }
    }

    fn take(&mut self) -> Option<(Transaction, Vec<Question>)> {
        let transaction = self.of.take()?;
        self.shared.unsent.lock().remove_entry(&transaction)
    }
}

impl Drop for Gathering {
    fn drop(&mut self) {
        self.take();
    }
}

impl Shared {
    async fn ask(&self, transaction: &Transaction, questions: Vec<Question>) {
        let key = CoordinatorKey::Transaction(transaction.id.as_str());
        let request = request(transaction, &questions).into();
        let asking = self.coordinators.call(key, self.client.clone(), request, VERSION);
        let response = match timeout(ANSWER_TIME_MAX, asking).await {
            Ok(Ok(Response::AddPartitionsToTxn(response))) => Ok(response),
            Ok(Ok(_)) => Err(unanswered("the coordinator answered another call")),
            Ok(Err(error)) if error.code == ErrorCode::TransactionalIdAuthorizationFailed => {
                Err(error)
            }
            Ok(Err(error)) => Err(unanswered(&error.message)),
            Err(_) => Err(unanswered("the coordinator did not answer in time")),
        };
        let codes = response.as_ref().map(codes).map_err(Error::clone);
        for Question { at, answer } in questions {
            let verdict = codes.as_ref().map_err(Error::clone).and_then(|(whole, each)| {
                let own = each.get(&(at.topic.as_str(), at.partition.0));
                verdict(transaction, &at, whole.or(own.copied()))
            });
            // The batch may have stopped waiting.
            let _ = answer.send(verdict);
        }
    }
}

fn request(transaction: &Transaction, questions: &[Question]) -> AddPartitionsToTxnRequest {
    let by_topic = questions.chunk_by(|one, other| one.at.topic == other.at.topic);
    let topics = by_topic.map(|of_topic| {
        let mut partitions: Vec<_> = of_topic.iter().map(|one| one.at.partition.0).collect();
        partitions.dedup();
        AddPartitionsToTxnTopic { name: of_topic[0].at.topic.as_str().into(), partitions }
    });
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: transaction.id.shared().into(),
        producer_id: transaction.producer_id.0,
        producer_epoch: transaction.producer_epoch.0,
        verify_only: transaction.protocol == TransactionProtocol::V1,
        topics: topics.collect(),
    };
    AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }
}

/// The error of the call as a whole, if it has one, and the code of each partition.
fn codes(response: &AddPartitionsToTxnResponse) -> (Option<i16>, HashMap<(&str, i32), i16>) {
    let topics = response.results_by_transaction.iter().flat_map(|one| &one.topic_results);
    let each = topics.flat_map(|topic| {
        let partitions = topic.results_by_partition.iter();
        partitions.map(|one| ((topic.name.as_str(), one.partition_index), one.partition_error_code))
    });
    (Some(response.error_code).filter(|code| *code != 0), each.collect())
}

fn verdict(transaction: &Transaction, at: &TopicPartition, code: Option<i16>) -> Result<(), Error> {
    let Transaction { id, producer_id, producer_epoch, .. } = transaction;
    let code = code.ok_or_else(|| unanswered("the coordinator's answer omits the partition"))?;
    let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    let why = match code {
        ErrorCode::None => return Ok(()),
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
            format!("epoch {producer_epoch} is over: a timeout or a newer producer has ended it")
        }
        ErrorCode::InvalidProducerIdMapping => {
            format!("producer id {producer_id} does not belong to it, or it has expired")
        }
        ErrorCode::TransactionAbortable | ErrorCode::InvalidTxnState => {
            format!("{at} is not part of an open transaction")
        }
        ErrorCode::ConcurrentTransactions => "its previous transaction is still ending".to_owned(),
        _ => format!("its coordinator answered {code}"),
    };
    let error = Error::new(code, format!("transactional id {id:?}: {why}")).not_applied();
    // The coordinator may not have heard of a new partition yet.
    Err(Error { retriable: error.retriable || code == ErrorCode::OperationNotAttempted, ..error })
}

fn unanswered(why: &str) -> Error {
    let message = format!("cannot verify the transaction: {why}");
    Error::new(ErrorCode::CoordinatorNotAvailable, message).not_applied()
}

#[cfg(test)]
mod tests;
