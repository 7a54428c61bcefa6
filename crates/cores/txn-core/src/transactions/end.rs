//! The end of a transaction: by its producer, or by the coordinator. The Prepare record is the decision (X3).
//!
//! Every end raises the epoch (X1), except an EndTxn of the first protocol. That protocol cannot tell a late EndTxn from the next one.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::TransactionProtocol::{V1, V2};
use thalweg_types::TransactionResult::{self, Commit};
use thalweg_types::TransactionalId;

use super::{Step, Transactions};
use crate::refusal::Refusal;
use crate::request::{Abort, End};
use crate::transaction::{AbortCause, Producer, State, Transaction};

impl Transactions {
    pub(super) fn end(&mut self, step: &mut Step, end: &End) -> Result<Producer, Refusal> {
        let known = self.get(&end.id).ok_or(Refusal::UnknownProducer)?;
        if let Some(answer) = repeated(known, end) {
            return answer;
        }
        let is_late = known.state == State::Ongoing && known.producer == end.producer.raised();
        if !(is_late && mutant!(Mutant::M15)) {
            self.of_current(&end.id, end.producer)?;
        }
        let transaction = Transaction { abort_cause: None, ..known.clone() };
        let previous = Some(transaction.producer);
        let decided = match (transaction.state, end.protocol, end.result) {
            (State::Ongoing, V1, result) => {
                Transaction { state: State::Prepare(result), protocol: V1, ..transaction }
            }
            (State::Ongoing, V2, result) => self.raise(transaction, result, previous)?,
            // The call is about the next transaction, whose first partition may be waiting too.
            (State::Prepare(_), V2, _) => return Err(Refusal::StillEnding),
            // The producer does not know whether a batch is on its way. The new epoch fences it.
            (State::Empty | State::Complete(_), V2, TransactionResult::Abort) => Transaction {
                producer: self.successor(transaction.producer)?,
                previous,
                state: State::Complete(TransactionResult::Abort),
                protocol: V2,
                started_at: step.now.wall,
                ..transaction
            },
            (state, ..) => return Err(Refusal::InvalidState(state)),
        };
        Ok(self.decide_end(step, &end.id, decided))
    }

    pub(super) fn abort(&mut self, step: &mut Step, abort: &Abort) -> Result<(), Refusal> {
        let transaction = self.get(&abort.id).ok_or(Refusal::NotFound)?;
        let current = transaction.current();
        let follows = |seen: Producer| {
            if seen.is_exhausted() {
                current.id != seen.id && current == Producer::first(current.id)
            } else {
                current == seen.raised()
            }
        };
        if transaction.abort_cause == Some(AbortCause::Operator)
            && abort.producer.is_none_or(follows)
        {
            return Ok(());
        }
        if transaction.state != State::Ongoing {
            return Err(Refusal::InvalidState(transaction.state));
        }
        self.of_current(&abort.id, abort.producer.unwrap_or(current))?;
        self.abort_by(step, &abort.id, AbortCause::Operator, None)
    }

    /// Aborts an ongoing transaction without its producer, which can get the next epoch only if it is named as `previous`.
    pub(super) fn abort_by(
        &mut self,
        step: &mut Step,
        id: &TransactionalId,
        cause: AbortCause,
        previous: Option<Producer>,
    ) -> Result<(), Refusal> {
        let ongoing = self.get(id).ok_or(Refusal::NotFound)?.clone();
        let decided = self.raise(ongoing, TransactionResult::Abort, previous)?;
        self.decide_end(step, id, Transaction { abort_cause: Some(cause), ..decided });
        Ok(())
    }

    /// The Prepare state of an end that raises the epoch. If the markers take the last epoch, the next producer id is decided with it, so
    /// that every later coordinator gives the same answer.
    fn raise(
        &mut self,
        ongoing: Transaction,
        result: TransactionResult,
        previous: Option<Producer>,
    ) -> Result<Transaction, Refusal> {
        let next = self.successor(ongoing.producer)?;
        Ok(Transaction {
            producer: ongoing.producer.raised(),
            previous,
            next_producer_id: ongoing.producer.is_exhausted().then_some(next.id),
            state: State::Prepare(result),
            protocol: V2,
            ..ongoing
        })
    }

    /// Stores the decision and orders its markers. Returns the id and epoch that the producer continues with.
    fn decide_end(
        &mut self,
        step: &mut Step,
        id: &TransactionalId,
        decided: Transaction,
    ) -> Producer {
        match decided.state.result() {
            Some(Commit) => self.totals.commits += 1,
            _ => self.totals.aborts += 1,
        }
        let next = decided.current();
        self.store(step, id, decided);
        self.order_markers(step, id);
        next
    }
}

/// The answer to an EndTxn for a transaction that has already ended, also while its markers are on their way.
fn repeated(transaction: &Transaction, end: &End) -> Option<Result<Producer, Refusal>> {
    let result = transaction.state.result()?;
    let is_about_it = match transaction.protocol {
        V1 => end.protocol == V1 && end.producer == transaction.producer,
        V2 => transaction.previous == Some(end.producer),
    };
    is_about_it.then(|| match transaction.abort_cause {
        _ if end.result == result => Ok(transaction.current()),
        Some(cause) => Err(Refusal::Aborted(cause)),
        None => Err(Refusal::InvalidState(transaction.state)),
    })
}
