//! Deciding, appending in a pipeline, and answering what is committed.
//!
//! ```text
//!   committed             sent                decided
//!       │   in flight       │   waiting          │
//!   ────┴───────────────────┴────────────────────┴──►  offsets
//! ```

use std::collections::VecDeque;

use bytes::Bytes;
use thalweg_types::{CoordinatorEpoch, LeaderEpoch, Moment, NodeId, Offset};

use super::batches::Batches;
use super::orders::Orders;
use super::{Failure, Limits, Ticket, take_ticket};
use crate::core::{Core, Effects, Now, Refusal, Token};
use crate::fence::Fence;
use crate::port::Condition;

pub(super) struct Serving<C: Core> {
    pub(super) core: C,
    pub(super) orders: Orders<C::Order>,
    leader_epoch: LeaderEpoch,
    /// The fence that took the partition over. Appending it again proves that this coordinator still owns the partition.
    fence: Fence,
    ends: Ends,
    waiting: Batches,
    /// Sent and not answered, oldest first.
    in_flight: VecDeque<InFlight>,
    /// Answers that wait for what was decided before them to be committed, in this order.
    parked: VecDeque<Parked<C::Response>>,
    /// Answers that wait for a check which is sent after they were asked for.
    questions: VecDeque<(Token, C::Response)>,
    check: Option<Check>,
    /// Since when the log owes an answer and has given none.
    silent_since: Option<Moment>,
}

/// What has to show that this coordinator is not replaced before an answer leaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Proof {
    /// Its lease does.
    Nothing,
    /// The log still ends where it should.
    Check,
    /// The log accepts one more record. A coordinator that has lost the controllers may find that the leader has lost them too. Such a
    /// leader confirms no log end, but an append that the followers accept is still proof.
    Append,
}

/// Positions in the log of this coordinator. Each is at or after the previous one.
#[derive(Debug, Clone, Copy)]
struct Ends {
    committed: Offset,
    sent: Offset,
    decided: Offset,
}

#[derive(Debug)]
struct InFlight {
    ticket: Ticket,
    end: Offset,
}

#[derive(Debug)]
struct Parked<R> {
    /// What has to be committed.
    end: Offset,
    token: Token,
    response: R,
}

#[derive(Debug)]
struct Check {
    ticket: Ticket,
    end: Offset,
    /// How many of the questions, from the front, were there when it was sent.
    questions: usize,
}

impl<C: Core> Serving<C> {
    /// Right after the fence, which is committed.
    pub(super) fn new(core: C, fence: Condition, node: NodeId) -> Self {
        let end = Offset(fence.expected_end.0 + 1);
        let Condition { leader_epoch, coordinator_epoch, chain, .. } = fence;
        Self {
            core,
            orders: Orders::new(),
            leader_epoch,
            fence: Fence { coordinator_epoch, node, chain },
            ends: Ends { committed: end, sent: end, decided: end },
            waiting: Batches::default(),
            in_flight: VecDeque::new(),
            parked: VecDeque::new(),
            questions: VecDeque::new(),
            check: None,
            silent_since: None,
        }
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting.bytes()
    }

    /// Takes what the core has decided. Returns the answers that may leave at once.
    pub(super) fn decide(
        &mut self,
        effects: Effects<C::Response, C::Order>,
        proof: Proof,
        now: Now,
        limits: &Limits,
    ) -> Result<Vec<(Token, C::Response)>, Failure> {
        let Effects { mut records, answers, orders } = effects;
        // A record that has not been sent yet serves as proof too.
        let has_unsent = !self.waiting.is_empty() || !records.is_empty();
        if proof == Proof::Append && !answers.is_empty() && !has_unsent {
            records.push(self.fence.record());
        }
        self.waiting.push(&records, now.wall, limits.batch_bytes_max).map_err(|error| Failure {
            why: format!("a record cannot be stored: {error}"),
            refusal: Refusal::TooLarge,
        })?;
        self.ends.decided = Offset(self.ends.decided.0 + records.len() as i64);
        self.orders.park(orders, self.ends.decided);
        let mut free = Vec::new();
        for (token, response) in answers {
            if proof == Proof::Check && self.waiting.is_empty() {
                self.questions.push_back((token, response));
            } else if self.ends.committed < self.ends.decided {
                // If proof is needed, some of the awaited records have not been sent yet, so their append provides it.
                self.parked.push_back(Parked { end: self.ends.decided, token, response });
            } else {
                free.push((token, response));
            }
        }
        if self.awaits_any() {
            self.silent_since.get_or_insert(now.moment);
        }
        Ok(free)
    }

    /// When to give up on a log that does not answer. While the lease holds, no other coordinator can have been given the partition, so
    /// callers have nowhere better to go.
    pub(super) fn gives_up_at(&self, lease_until: Moment, limits: &Limits) -> Option<Moment> {
        let since = self.silent_since?;
        Some(since.saturating_add_ms(limits.silence_ms_max).max(lease_until))
    }

    fn awaits_any(&self) -> bool {
        self.ends.committed < self.ends.decided || !self.questions.is_empty()
    }

    pub(super) fn awaits(&self, ticket: Ticket) -> bool {
        self.check.as_ref().is_some_and(|check| check.ticket == ticket)
            || self.in_flight.iter().any(|append| append.ticket == ticket)
    }

    /// An append or a check was accepted, and everything below its end is committed. Returns the answers that wait for no more.
    pub(super) fn handle_appended(
        &mut self,
        ticket: Ticket,
        now: Moment,
    ) -> Vec<(Token, C::Response)> {
        let mut answers = Vec::new();
        let end = match self.check.take_if(|check| check.ticket == ticket) {
            Some(check) => {
                answers.extend(self.questions.drain(..check.questions));
                Some(check.end)
            }
            None => self.in_flight.iter().find(|a| a.ticket == ticket).map(|append| append.end),
        };
        let Some(end) = end else { return answers };
        // An accepted append follows all earlier ones, so those are committed too, even if their responses have not arrived.
        while self.in_flight.front().is_some_and(|append| append.end <= end) {
            self.in_flight.pop_front();
        }
        self.ends.committed = self.ends.committed.max(end);
        while let Some(parked) = self.parked.pop_front_if(|first| first.end <= self.ends.committed)
        {
            answers.push((parked.token, parked.response));
        }
        self.silent_since = self.awaits_any().then_some(now);
        answers
    }

    /// The next order whose preceding records are all committed.
    pub(super) fn poll_order(&mut self, tickets: &mut u64) -> Option<(Ticket, C::Order)> {
        self.orders.start(self.ends.committed, tickets)
    }

    /// The next thing to send: a batch if there is room in the pipeline, or the check that questions wait for.
    pub(super) fn poll_append(
        &mut self,
        tickets: &mut u64,
        coordinator_epoch: CoordinatorEpoch,
        limits: &Limits,
    ) -> Option<(Ticket, Condition, Bytes)> {
        let condition = Condition {
            leader_epoch: self.leader_epoch,
            expected_end: self.ends.sent,
            coordinator_epoch,
            chain: self.fence.chain,
            opens_chain: false,
        };
        if self.check.is_none() && !self.questions.is_empty() {
            let ticket = take_ticket(tickets);
            let (end, questions) = (self.ends.sent, self.questions.len());
            self.check = Some(Check { ticket, end, questions });
            return Some((ticket, condition, Bytes::new()));
        }
        if self.in_flight.len() >= limits.appends_max {
            return None;
        }
        let (batch, records) = self.waiting.pop()?;
        let ticket = take_ticket(tickets);
        self.ends.sent = Offset(self.ends.sent.0 + records);
        self.in_flight.push_back(InFlight { ticket, end: self.ends.sent });
        Some((ticket, condition, batch))
    }
}
