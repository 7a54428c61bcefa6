//! Transactions at a broker: batches are verified with their coordinator (X2), and markers end them (X4, X5).
//!
//! ```text
//!  batch ─► its transaction is open in the log? ── yes ──────────────────────────────────────► appended
//!                 │ no                                                                            ▲
//!                 └─► guard noted, batch waits in its producer's line ─► coordinator asked ─► guard still there?
//!                                                                              ▲                  │ no: a marker came
//!                                                                              └──────────────────┘
//! ```
//!
//! So a transaction costs one verification for each of its partitions. While a batch waits, that producer's later batches for the partition
//! line up behind it, and all others pass. [`Broker::submit`] returns as soon as a batch has its place, so callers never hold anything that
//! others need while a coordinator is slow.

mod markers;
mod producers;
mod verification;

use bytes::BytesMut;
use thalweg_routes::Transaction;
use thalweg_types::{Acks, TopicName};

use crate::append::{Submitted, Waiting};
use crate::broker::Broker;
use crate::error::{AppendError, TransactionError};
use crate::partition::{Condition, Offered, Partition, TransactionalBatch};

/// The longest string in Kafka's protocol. A longer id could not be sent to its coordinator.
const ID_BYTES_MAX: usize = i16::MAX as usize;

impl Broker {
    /// Appends a transactional batch, or puts it in its producer's line.
    pub(crate) async fn submit_transactional(
        &self,
        partition: &Partition,
        batch: BytesMut,
        acks: Acks,
        condition: Option<&Condition>,
        transaction: &Transaction,
    ) -> Result<Submitted, AppendError> {
        check_transactions(&partition.name().topic)?;
        self.check_author(partition, acks, condition)?;
        check_request(transaction, acks)?;
        let batch = TransactionalBatch {
            checked: self.check_batch(partition, batch)?,
            condition: condition.copied(),
            transaction: transaction.clone(),
        };
        let _permit = self.admission.enter().await?;
        Ok(match partition.offer(batch, &self.line_budget)? {
            Offered::Appended(pending) => Submitted::Appended(pending),
            Offered::Lined { result, question } => {
                if let Some(question) = question {
                    verification::start(self, partition, question);
                }
                Submitted::Waiting(Waiting(result))
            }
        })
    }
}

/// Whether the topic may hold transactions. Coordinators keep theirs as ordinary records, so internal topics have none.
fn check_transactions(topic: &TopicName) -> Result<(), AppendError> {
    if topic.is_internal() {
        return Err(AppendError::InternalTopic(topic.to_string()));
    }
    Ok(())
}

fn check_request(transaction: &Transaction, acks: Acks) -> Result<(), TransactionError> {
    match transaction.id.as_str().len() {
        0 => Err(TransactionError::MissingId),
        bytes if bytes > ID_BYTES_MAX => {
            Err(TransactionError::LongId { bytes, bytes_max: ID_BYTES_MAX })
        }
        // X8: otherwise a commit could cover records that the next leader lacks.
        _ if acks != Acks::All => Err(TransactionError::WeakAcks),
        _ => Ok(()),
    }
}
