//! The task of one line: it asks the coordinator, then appends or refuses the line's batches in their order.
//!
//! It is a task of its own because a line must move whether or not its producers still wait. While it waits for the coordinator it keeps
//! neither the partition nor the log directory alive.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use thalweg_log_core::Guard;
use thalweg_routes::Verifier;
use thalweg_rpc::Error;
use thalweg_types::{ProducerId, TopicPartition};
use tokio::time::Instant;

use crate::admission::Admission;
use crate::broker::Broker;
use crate::error::{AppendError, TransactionError};
use crate::metrics::Metrics;
use crate::partition::{LineStep, Partition, VerificationRequest};

/// Most verifications for one batch. A repeat means that a marker of its producer, or a new leader epoch, came during the previous one.
const QUESTIONS_MAX: u32 = 4;

struct LineTask {
    partition: Weak<Partition>,
    at: TopicPartition,
    producer: ProducerId,
    admission: Weak<Admission>,
    verifier: Arc<dyn Verifier>,
    metrics: Metrics,
    /// False once the line was found empty. The producer's next line belongs to another task.
    owns_line: bool,
}

/// A verification request on its way to the coordinator.
struct PendingVerification {
    question: VerificationRequest,
    answer: BoxFuture<'static, Result<(), Error>>,
    since: Instant,
}

/// Asks at once, so that the verifications of one produce request share a call, and leaves the rest to a task.
pub(super) fn start(broker: &Broker, partition: &Partition, question: VerificationRequest) {
    let task = LineTask {
        partition: partition.downgrade(),
        at: partition.name(),
        producer: question.producer_id,
        admission: Arc::downgrade(&broker.admission),
        verifier: Arc::clone(&broker.verifier),
        metrics: broker.metrics.clone(),
        owns_line: true,
    };
    let asked = task.ask(question);
    tokio::spawn(task.run(asked));
}

impl LineTask {
    fn ask(&self, question: VerificationRequest) -> PendingVerification {
        let VerificationRequest { transaction, producer_id, producer_epoch, .. } = &question;
        let (id, at) = (transaction.id.clone(), self.at.clone());
        let since = Instant::now();
        let answer =
            self.verifier.verify(id, *producer_id, *producer_epoch, at, transaction.protocol);
        PendingVerification { question, answer, since }
    }

    async fn run(mut self, mut asked: PendingVerification) -> Option<()> {
        let mut question_count = 1;
        loop {
            let PendingVerification { question, answer, since } = asked;
            let answer = answer.await;
            self.metrics.transactions.verified(answer.as_ref().err(), since.elapsed());
            let verified = match answer {
                Ok(()) => Some(question.guard),
                Err(error) => {
                    self.refuse(&question, &TransactionError::unverified(&error))?;
                    None
                }
            };
            let (mut next, has_moved) = self.advance(verified).await?;
            question_count = if has_moved || verified.is_none() { 1 } else { question_count + 1 };
            if question_count > QUESTIONS_MAX {
                self.refuse(&next, &TransactionError::Overtaken)?;
                (next, _) = self.advance(None).await?;
                question_count = 1;
            }
            asked = self.ask(next);
        }
    }

    /// Appends batches until one needs a verification. Also returns whether any batch has left the line. `None`: the line has ended.
    async fn advance(&mut self, verified: Option<Guard>) -> Option<(VerificationRequest, bool)> {
        let (partition, admission) = (self.partition.upgrade()?, self.admission.upgrade()?);
        let mut has_moved = false;
        while partition.keep_line(self.producer) {
            let (permit, room) = match admission.enter().await {
                Ok(permit) => (Some(permit), Ok(())),
                Err(error) => (None, Err(error)),
            };
            let step = partition.advance_line(self.producer, verified, room);
            drop(permit);
            match step {
                LineStep::Ask(question) => return Some((question, has_moved)),
                LineStep::Left(results) => {
                    has_moved = true;
                    for (ticket, result) in results {
                        self.metrics.count_append(
                            &partition,
                            result.as_ref(),
                            ticket.batch_bytes(),
                        );
                        ticket.answer(result);
                    }
                }
            }
            // A producer may keep its line filled for a long time.
            tokio::task::coop::consume_budget().await;
        }
        self.owns_line = false;
        None
    }

    /// Refuses every waiting batch of the question's transaction, so that none goes before the first (KAFKA-14920).
    fn refuse(&self, question: &VerificationRequest, error: &TransactionError) -> Option<()> {
        let partition = self.partition.upgrade()?;
        for ticket in partition.take_batches_of(question) {
            self.metrics.count_append(&partition, Err(&error.clone().into()), ticket.batch_bytes());
            ticket.answer(Err(AppendError::from(error.clone())));
        }
        Some(())
    }
}

impl Drop for LineTask {
    /// If its runtime ends first, the line must end too: later batches would wait in it indefinitely.
    fn drop(&mut self) {
        if self.owns_line
            && let Some(partition) = self.partition.upgrade()
        {
            partition.drop_line(self.producer);
        }
    }
}
