//! Transactions, in both versions of the protocol (KIP-98, KIP-890).
//!
//! ```text
//!        ┌───────────────────────────┬──────────────────────────────┬─► Fenced
//!        │ replaced                  │ replaced                     │ replaced
//!  Ending(Commit) ─ refused ─► Ending(Abort) ─ in version 1 ─► NeedsEpoch
//!        │ done                      │ done                         │ done
//!        └───────────────────────────┴──────────────────────────────┴─► Ready
//! ```
//!
//! A step that fails in another way stays pending, and the next `begin` retries it.
//!
//! Apache Kafka aborts an open transaction at any InitProducerId, before it looks at the caller's epoch. So a producer that was replaced
//! would fence its successor with that call. It is made only right after the answer to an abort has shown that the epoch still holds.

use std::sync::Arc;

use thalweg_client_core::producer::Cause;
use thalweg_types::TransactionProtocol::{self, V1, V2};
use thalweg_types::TransactionResult::{self, Abort, Commit};
use thalweg_types::{ErrorCode, Outcome};
use tokio::runtime::Handle;
use tokio::sync::OwnedMutexGuard;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::admit::{closed, doomed};
use super::coordinator::CoordinatorSession;
use super::shared::OpenTransaction;
use super::unsent::Failures;
use super::{Burst, Delivery, Scope, Shared};
use crate::{Error, ErrorKind, Operation, Outgoing, Progress};

/// Records and offsets that take effect together or not at all. Dropping it aborts it in the background.
///
/// If a record fails after `send` has accepted it, or `add_offsets` fails, the transaction can only be aborted, and `commit` does that.
///
/// A transaction that outlasts `transaction.timeout.ms` fails with [`ErrorKind::Aborted`]. In version 1 of the protocol, Apache Kafka
/// reports a timeout in the same way as a newer producer, so the kind is [`ErrorKind::Fenced`] there.
#[derive(derive_more::Debug)]
#[must_use = "a transaction is aborted unless it is committed"]
#[debug("Transaction {{ protocol: {protocol:?}, .. }}")]
pub struct Transaction<'a> {
    shared: &'a Arc<Shared>,
    protocol: TransactionProtocol,
    /// `None` once the end has begun.
    turn: Option<OwnedMutexGuard<()>>,
    runtime: Handle,
}

/// The step that the producer must still take at the coordinator before the next transaction.
#[derive(Debug, Clone)]
pub(super) enum Phase {
    Ready,
    Ending(TransactionProtocol, TransactionResult),
    NeedsEpoch,
    Fenced(Error),
}

impl<'a> Transaction<'a> {
    pub(super) async fn begin(shared: &'a Arc<Shared>) -> Result<Self, Error> {
        if shared.settings.transactional_id.is_none() {
            return Err(error(ErrorKind::InvalidState, "the producer has no transactional.id"));
        }
        let turn = Arc::clone(&shared.turn).lock_owned();
        let turn = tokio::time::timeout(shared.settings.block_max, turn).await.map_err(|_| {
            error(ErrorKind::TimedOut, "the previous transaction has not ended within max.block.ms")
        })?;
        let protocol = shared.open_transaction().await.map_err(|error| {
            error.during(Operation::Transaction).with_outcome(Outcome::NotApplied)
        })?;
        Ok(Self { shared, protocol, turn: Some(turn), runtime: Handle::current() })
    }

    /// As [`Producer::send`](crate::Producer::send). A delivery says that the record is in the log, not that it is committed.
    ///
    /// # Errors
    /// The same, and [`ErrorKind::Aborted`] if the transaction has failed.
    pub fn send<K: 'static, V: 'static>(
        &self,
        record: Outgoing<'_, K, V>,
    ) -> impl Future<Output = Result<Delivery, Error>> {
        self.shared.send(record, Scope::Transaction)
    }

    /// As [`Producer::burst`](crate::Producer::burst).
    pub fn burst(&self) -> Burst<'_> {
        Burst::new(self.shared, Scope::Transaction)
    }

    /// Commits a consumer's offsets with this transaction. The group refuses them if the consumer has lost its place in it.
    ///
    /// # Errors
    /// If a coordinator refuses or does not answer, or a topic was created again after `progress` was made. The transaction can then only
    /// be aborted, as it can if this future is dropped.
    pub async fn add_offsets(&self, progress: &Progress) -> Result<(), Error> {
        if progress.is_empty() {
            return Ok(());
        }
        let session = self.shared.session.lock().await;
        if let Some(open) = &mut self.shared.state.lock().transaction {
            open.failure.as_ref().map_or(Ok(()), |failure| Err(doomed(Some(failure))))?;
            open.is_used = true;
        }
        let mut unless_done = Doom {
            shared: self.shared,
            error: Some(error(ErrorKind::InvalidState, "add_offsets was cancelled")),
        };
        let result = self.shared.commit_offsets(session.identity, self.protocol, progress);
        let result = Box::pin(result).await;
        unless_done.error = result.clone().err();
        result
    }

    /// Waits for all records, then commits. Dropping the future only stops waiting.
    ///
    /// # Errors
    /// With the outcome "not applied", the transaction is aborted, and the program may run it again unless the kind is
    /// [`ErrorKind::Fenced`]. With an unknown outcome, it may be committed; the next `begin` ends it.
    pub async fn commit(mut self) -> Result<(), Error> {
        joined(self.end(Commit)).await
    }

    /// Gives up the records that are not acknowledged yet, and aborts.
    ///
    /// # Errors
    /// If the producer is fenced, or the coordinator does not answer. The transaction never commits either way.
    pub async fn abort(mut self) -> Result<(), Error> {
        joined(self.end(Abort)).await
    }

    /// Runs in a task of its own, so that the end is not left half done.
    fn end(&mut self, result: TransactionResult) -> JoinHandle<Result<(), Error>> {
        if result == Abort {
            self.shared.doom(error(ErrorKind::Aborted, "the transaction was aborted"));
        }
        let (shared, protocol, turn) = (Arc::clone(self.shared), self.protocol, self.turn.take());
        self.runtime.spawn(async move {
            let ended = shared.close_transaction(protocol, result).await;
            drop(turn);
            ended.map_err(|error| error.during(Operation::Transaction))
        })
    }
}

impl Shared {
    /// The open transaction can only be aborted from now on.
    pub(super) fn doom(&self, failure: Error) {
        let mut state = self.state.lock();
        state.accumulator.doom(&Cause::Error(failure.clone()));
        if let Some(open) = &mut state.transaction {
            open.failure.get_or_insert(failure);
        }
        self.work.notify_one();
    }

    async fn open_transaction(&self) -> Result<TransactionProtocol, Error> {
        let mut session = self.session.lock().await;
        let mut refusal = None;
        self.settle(&mut session, &mut refusal).await?;
        if let Some(refusal) = refusal {
            tracing::warn!(%refusal, "the last transaction, whose outcome was unknown, was refused");
        }
        let protocol = self.transaction_protocol().await?;
        // A new epoch fences requests of the other protocol that are still under way.
        if session.protocol.replace(protocol).is_some_and(|last| last != protocol) {
            session.phase = Phase::Ending(protocol, Abort);
            self.settle(&mut session, &mut None).await?;
        }
        session.begun = Instant::now();
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(closed());
        }
        state.accumulator.begin_transaction(protocol == V1);
        state.transaction = Some(OpenTransaction { protocol, is_used: false, failure: None });
        Ok(protocol)
    }

    async fn close_transaction(
        &self,
        protocol: TransactionProtocol,
        wanted: TransactionResult,
    ) -> Result<(), Error> {
        // A failure is also in the open transaction, and this call reports it.
        let _ = self.flush().await;
        let mut session = self.session.lock().await;
        let open = {
            let mut state = self.state.lock();
            state.failures = Failures::default();
            state.transaction.take()
        };
        let (is_used, failure) = open.map_or((false, None), |open| (open.is_used, open.failure));
        let result = if failure.is_some() { Abort } else { wanted };
        match &failure {
            Some(failure) if is_replaced(failure) && !self.may_have_timed_out(&session) => {
                session.phase = Phase::fenced(failure.clone());
            }
            _ if is_used => session.phase = Phase::Ending(protocol, result),
            _ => {}
        }
        let mut refusal = None;
        let settled = self.settle(&mut session, &mut refusal).await;
        if wanted == Abort {
            return settled;
        }
        let outcome = refusal.as_ref().map_or(Outcome::NotApplied, |refusal| refusal.outcome);
        match (failure.or(refusal), settled) {
            // The commit is still pending, so it may yet happen.
            (None, settled) => settled.map_err(|error| error.with_outcome(Outcome::Unknown)),
            (Some(_), Err(fenced)) if fenced.kind == ErrorKind::Fenced => {
                Err(fenced.with_outcome(outcome))
            }
            (Some(cause), _) => {
                let error = error(ErrorKind::Aborted, "the transaction could not be committed");
                Err(error.caused_by(cause).with_outcome(outcome))
            }
        }
    }

    /// Takes the pending steps. If the coordinator refuses a commit, `refusal` gets the error.
    async fn settle(
        &self,
        session: &mut CoordinatorSession,
        refusal: &mut Option<Error>,
    ) -> Result<(), Error> {
        loop {
            session.phase = match session.phase.clone() {
                Phase::Ready => return Ok(()),
                Phase::Fenced(error) => return Err(error),
                Phase::Ending(protocol, Commit) => self.commit(session, protocol, refusal).await?,
                Phase::Ending(protocol, Abort) => self.abort(session, protocol).await?,
                Phase::NeedsEpoch => match self.init(session).await {
                    Ok(()) => Phase::Ready,
                    Err(error) if is_replaced(&error) => Phase::fenced(error),
                    Err(error) => return Err(error),
                },
            };
        }
    }

    async fn commit(
        &self,
        session: &mut CoordinatorSession,
        protocol: TransactionProtocol,
        refusal: &mut Option<Error>,
    ) -> Result<Phase, Error> {
        self.await_answers().await;
        let error = match self.end_transaction(session, protocol, Commit).await {
            Ok(()) => return Ok(Phase::Ready),
            Err(error) if error.retriable => return Err(error),
            Err(error) => refusal.insert(error),
        };
        // Apache Kafka can return this between a successor's abort and its new epoch. An abort would take that epoch from the successor.
        let was_ended = protocol == V2 && error.code == Some(ErrorCode::InvalidTxnState);
        if (was_ended || is_replaced(error)) && !self.may_have_timed_out(session) {
            return Ok(Phase::fenced(error.clone()));
        }
        Ok(Phase::Ending(protocol, Abort))
    }

    async fn abort(
        &self,
        session: &mut CoordinatorSession,
        protocol: TransactionProtocol,
    ) -> Result<Phase, Error> {
        self.await_answers().await;
        let mut aborted = self.end_transaction(session, protocol, Abort).await;
        if aborted.is_ok() && protocol == V1 {
            // Repeating the abort waits for the markers. InitProducerId would wait too, but would not notice a successor meanwhile.
            aborted = self.end_transaction(session, protocol, Abort).await;
        }
        match aborted {
            Ok(()) if protocol == V2 => Ok(Phase::Ready),
            // Such an abort leaves the epoch as it is, but sequences may have gaps, or a timeout may have raised it (KIP-588).
            Ok(()) => Ok(Phase::NeedsEpoch),
            // The epoch is right, and there is nothing to abort.
            Err(error) if error.code == Some(ErrorCode::InvalidTxnState) => Ok(Phase::NeedsEpoch),
            Err(error) if is_replaced(&error) => Ok(Phase::fenced(error)),
            Err(error) => Err(error),
        }
    }

    /// A timeout raises the epoch too, and is reported with the same codes as a successor. The answer to an abort tells them apart.
    fn may_have_timed_out(&self, session: &CoordinatorSession) -> bool {
        session.begun.elapsed() >= self.settings.transaction_timeout
    }

    /// On old brokers, a batch that arrives after its abort would begin a transaction that nobody ends. `request.timeout.ms` bounds this.
    async fn await_answers(&self) {
        loop {
            let answered = self.answered.notified();
            let is_done = {
                let state = self.state.lock();
                state.is_sender_gone || !state.accumulator.is_in_flight()
            };
            if is_done {
                return;
            }
            answered.await;
        }
    }
}

impl Phase {
    fn fenced(refusal: Error) -> Self {
        let message =
            "the producer has lost its transactional.id to a newer one, or to a time limit";
        let outcome = refusal.outcome;
        Self::Fenced(error(ErrorKind::Fenced, message).caused_by(refusal).with_outcome(outcome))
    }
}

/// The transactional id has another epoch or producer id now. An expired id counts, because a successor may have had it meanwhile.
fn is_replaced(error: &Error) -> bool {
    use ErrorCode::{InvalidProducerEpoch, InvalidProducerIdMapping, ProducerFenced};
    matches!(error.code, Some(ProducerFenced | InvalidProducerEpoch | InvalidProducerIdMapping))
}

/// If this is dropped with an error, the transaction can only be aborted.
struct Doom<'a> {
    shared: &'a Shared,
    error: Option<Error>,
}

impl Drop for Doom<'_> {
    fn drop(&mut self) {
        if let Some(error) = self.error.take() {
            self.shared.doom(error);
        }
    }
}

async fn joined(ending: JoinHandle<Result<(), Error>>) -> Result<(), Error> {
    ending.await.unwrap_or_else(|cause| {
        let error = error(ErrorKind::Closed, "the transaction's end was interrupted");
        Err(error.caused_by(cause).with_outcome(Outcome::Unknown))
    })
}

fn error(kind: ErrorKind, message: &str) -> Error {
    Error::new(Operation::Transaction, kind, message)
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if self.turn.is_some() {
            // After a failure the abort stays pending, and the next `begin` reports it.
            drop(self.end(Abort));
        }
    }
}
