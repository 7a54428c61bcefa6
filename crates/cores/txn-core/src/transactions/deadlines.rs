//! Deadlines: transactions time out (X8), failed markers are retried, idle ids expire and calls stop waiting.

use thalweg_types::coordination::FINISH_ID_PREFIX;
use thalweg_types::{Moment, TransactionalId};

use super::{Step, Transactions};
use crate::effects::Now;
use crate::response::Response;
use crate::transaction::{AbortCause, State, Transaction};

/// Ids of each kind that one step looks at. The rest stay due, and calls are served in between.
const DUE_IDS_MAX: usize = 1_000;

/// A subscriber's id ends with its member, and a gateway that still needs it asks for it again.
const FINISH_ID_EXPIRATION_MS: u64 = 5 * 60_000;

impl Transactions {
    pub(super) fn meet_deadlines(&mut self, step: &mut Step) {
        let now = step.now.moment;
        for _ in 0..DUE_IDS_MAX {
            let Some(id) = self.table.open_due_by(now) else { break };
            self.meet_open(step, &id);
        }
        for _ in 0..DUE_IDS_MAX {
            let Some(id) = self.table.idle_due_by(now) else { break };
            self.totals.expired_ids += 1;
            self.forget(step, id);
        }
        while let Some(waiter) = self.waiting.take_due(now) {
            let response = Response::of_refusal(&waiter.request, &waiter.refusal);
            step.effects.answers.push((waiter.token, response));
        }
    }

    fn meet_open(&mut self, step: &mut Step, id: &TransactionalId) {
        let Some(ongoing) = self.get(id).filter(|it| it.state == State::Ongoing) else {
            self.table.set_due(id, None);
            return self.order_unsent(step, id);
        };
        // A producer that timed out is slow rather than replaced, so it may still ask for the next epoch.
        match self.abort_by(step, id, AbortCause::Timeout, Some(ongoing.producer)) {
            Ok(()) => self.totals.timeouts += 1,
            // The epochs are used up, and no producer id is in stock yet.
            Err(_) => self.table.set_due(id, Some(self.retry_at(step.now))),
        }
    }

    /// The deadline that follows from the stored times.
    pub(super) fn due_of(
        &self,
        id: &TransactionalId,
        transaction: &Transaction,
        now: Now,
    ) -> Option<Moment> {
        let mut expiration_ms = self.config.id_expiration_ms;
        if id.as_str().starts_with(FINISH_ID_PREFIX) {
            expiration_ms = expiration_ms.min(FINISH_ID_EXPIRATION_MS);
        }
        match transaction.state {
            State::Ongoing => {
                let timeout_ms = u64::try_from(transaction.timeout_ms).unwrap_or(0);
                Some(after(now.wall.ms_since(transaction.started_at), timeout_ms, now))
            }
            State::Prepare(_) => None,
            State::Empty | State::Complete(_) => {
                Some(after(now.agreed.ms_since(transaction.updated_at), expiration_ms, now))
            }
        }
    }
}

/// The end of a span of which `passed_ms` are over. Another node's clock may have been ahead, so it is never more than `span_ms` from now.
fn after(passed_ms: i64, span_ms: u64, now: Now) -> Moment {
    let passed_ms = u64::try_from(passed_ms).unwrap_or(0);
    now.moment.saturating_add_ms(span_ms.saturating_sub(passed_ms))
}
