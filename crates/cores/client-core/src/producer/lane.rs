//! All batches of one partition, in order: those in the window, then those that wait, of which the last may be open.

use std::collections::VecDeque;

use thalweg_types::{Moment, NodeId, Outcome, TopicPartition};

use super::batch::{Content, Draft};
use super::window::{Sendable, Window};
use super::{Answer, Cause, Ended, Flight, LaneKey, Rules};

#[derive(Debug)]
pub(super) struct Lane<T, E> {
    pub(super) partition: TopicPartition,
    pub(super) leader: Option<NodeId>,
    pub(super) window: Window<Batch<T>>,
    pub(super) waiting: VecDeque<Batch<T>>,
    /// The size of the last batch, which the next one probably reaches too.
    pub(super) expected_bytes: usize,
    pub(super) is_held: bool,
    /// The coordinator knows that the open transaction writes here.
    pub(super) is_enlisted: bool,
    /// The lane is in the accumulator's list of lanes with batches.
    pub(super) is_active: bool,
    /// Where the attempts in flight went.
    target: Option<NodeId>,
    retry: Option<Retry<E>>,
}

/// The failed attempts since the last success.
#[derive(Debug)]
struct Retry<E> {
    last_error: E,
    backoff_ms: u64,
    at: Moment,
}

#[derive(Debug)]
pub(super) struct Batch<T> {
    /// Rises in the order of opening, over all lanes.
    pub(super) id: u64,
    pub(super) opened: Moment,
    pub(super) ticket: T,
    /// `None` while it is lent or in flight.
    pub(super) content: Option<Content>,
    pub(super) record_count: u32,
    /// It does not linger.
    pub(super) is_due: bool,
}

impl<T, E: Clone> Lane<T, E> {
    pub(super) fn new(partition: TopicPartition) -> Self {
        Self {
            partition,
            leader: None,
            window: Window::new(),
            waiting: VecDeque::new(),
            expected_bytes: 0,
            is_held: false,
            is_enlisted: false,
            is_active: false,
            target: None,
            retry: None,
        }
    }

    /// A new leader is tried at once.
    pub(super) fn set_leader(&mut self, leader: Option<NodeId>) {
        if let Some(retry) = self.retry.as_mut().filter(|_| leader != self.leader) {
            retry.at = Moment(0);
        }
        self.leader = leader;
    }

    /// The last batch, if it takes records.
    #[inline]
    pub(super) fn open_draft(&mut self) -> Option<&mut Draft> {
        match &mut self.waiting.back_mut()?.content {
            Some(Content::Draft(draft)) => Some(draft),
            _ => None,
        }
    }

    /// The batch that may be sent to the leader now.
    pub(super) fn ready(&self, rules: &Rules, now: Moment) -> Option<(Sendable, &Batch<T>)> {
        let is_elsewhere = self.target != self.leader && self.window.is_in_flight();
        if is_elsewhere || self.retry.as_ref().is_some_and(|retry| retry.at > now) {
            return None;
        }
        let turn = self.window.turn(rules, now);
        let batch = match turn {
            Sendable::Nothing => None,
            Sendable::Again(at) => self.window.batches().find(|it| it.0 == at).map(|it| it.1),
            Sendable::New => self.waiting.front().filter(|batch| {
                batch.content.is_some() && (batch.is_due || batch.lingers_until(rules) <= now)
            }),
        };
        Some((turn, batch?))
    }

    pub(super) fn send(&mut self, key: LaneKey, turn: Sendable) -> Option<Flight> {
        let position = match turn {
            Sendable::Nothing => return None,
            Sendable::Again(position) => position,
            Sendable::New => {
                let batch = self.waiting.pop_front()?;
                if self.waiting.is_empty() {
                    self.expected_bytes = batch.size_bytes();
                }
                self.window.enter(batch.id, batch.record_count, batch)
            }
        };
        self.target = self.leader;
        let sent = self.window.send(position);
        let content = sent.batch.as_mut().and_then(|batch| batch.content.take());
        let partition = self.partition.clone();
        Some(Flight { partition, lane: key, id: sent.id, numbers: sent.numbers, content })
    }

    /// Gives the batch if the answer ends it.
    pub(super) fn answer(
        &mut self,
        rules: &Rules,
        flight: Flight,
        answer: Answer<E>,
        now: Moment,
    ) -> Option<Ended<T, E>> {
        let position = self.window.position(flight.id)?;
        let (error, outcome, may_retry) = match answer {
            Answer::Appended(stored) => {
                self.retry = None;
                return Some(self.window.succeed(position, now)?.end(Ok(stored)));
            }
            Answer::Retry(error, outcome) => (error, outcome, true),
            Answer::Refused(error, outcome) => (error, outcome, false),
            Answer::OutOfSequence(error) => {
                (error, Outcome::NotApplied, self.window.reject_numbers(rules, position))
            }
        };
        let is_first_failure = position == 0 || self.retry.is_none();
        let sent = self.window.fail(position, outcome);
        if let Some(batch) = &mut sent.batch
            && may_retry
            && flight.content.is_some()
            && sent.attempts <= rules.retries_max
        {
            batch.content = flight.content;
            // Only the first failure starts a backoff, because the errors of later batches follow from it.
            if is_first_failure {
                self.back_off(rules, error, now);
            }
            return None;
        }
        let (batch, outcome) = self.window.give_up(position)?;
        Some(batch.end(Err((Cause::Error(error), outcome))))
    }

    /// Gives up the oldest batch if its time has passed.
    pub(super) fn expire(&mut self, rules: &Rules, now: Moment) -> Option<(u64, Ended<T, E>)> {
        let id = self.oldest().filter(|batch| batch.expires_at(rules) <= now)?.id;
        let last_error = self.retry.as_ref().map(|retry| retry.last_error.clone());
        Some((id, self.give_up_first(id, Cause::Expired { last_error, leader: self.leader })?))
    }

    /// Gives up the first batch whose id is at least `id_min`.
    pub(super) fn give_up_first(&mut self, id_min: u64, cause: Cause<E>) -> Option<Ended<T, E>> {
        let sent = self.window.batches().find(|(_, batch)| batch.id >= id_min).map(|it| it.0);
        let (batch, outcome) = match sent {
            Some(position) => self.window.give_up(position)?,
            None => {
                let position = self.waiting.iter().position(|batch| batch.id >= id_min)?;
                (self.waiting.remove(position)?, Outcome::NotApplied)
            }
        };
        Some(batch.end(Err((cause, outcome))))
    }

    /// The next time after `now` at which the lane changes by itself.
    pub(super) fn next_deadline(&self, rules: &Rules, now: Moment) -> Option<Moment> {
        let lingering = self.waiting.front().filter(|batch| !batch.is_due);
        let pauses = [
            lingering.map(|batch| batch.lingers_until(rules)),
            self.retry.as_ref().map(|it| it.at),
        ];
        let expiry = self.oldest()?.expires_at(rules);
        pauses.into_iter().flatten().filter(|at| *at > now).chain([expiry]).min()
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = &Batch<T>> {
        self.window.batches().map(|(_, batch)| batch).chain(&self.waiting)
    }

    pub(super) fn oldest(&self) -> Option<&Batch<T>> {
        self.batches().next()
    }

    pub(super) fn len(&self) -> usize {
        self.window.len() + self.waiting.len()
    }

    fn back_off(&mut self, rules: &Rules, last_error: E, now: Moment) {
        let doubled = self.retry.as_ref().map(|retry| retry.backoff_ms.saturating_mul(2));
        let backoff_ms = doubled.unwrap_or(0).min(rules.retry_backoff_ms_max);
        let backoff_ms = backoff_ms.max(rules.retry_backoff_ms).max(1);
        let at = if self.target == self.leader { now.saturating_add_ms(backoff_ms) } else { now };
        self.retry = Some(Retry { last_error, backoff_ms, at });
    }
}

impl<T> Batch<T> {
    pub(super) fn size_bytes(&self) -> usize {
        self.content.as_ref().map_or(0, Content::size_bytes)
    }

    fn lingers_until(&self, rules: &Rules) -> Moment {
        self.opened.saturating_add_ms(rules.linger_ms)
    }

    fn expires_at(&self, rules: &Rules) -> Moment {
        self.opened.saturating_add_ms(rules.delivery_timeout_ms)
    }

    fn end<E>(self, result: Result<super::Stored, (Cause<E>, Outcome)>) -> Ended<T, E> {
        Ended { ticket: self.ticket, record_count: self.record_count, result }
    }
}
