//! The sent and unfinished batches of one partition: their sequence numbers, and when each may be retried.
//!
//! 1. A batch is numbered when it is first sent, and goes again with the same numbers.
//! 2. A leader that knows nothing of a producer takes any sequence as a start. So a batch goes alone until a recent success shows
//!    that the leader knows the producer.
//! 3. After a failed attempt, nothing is sent until all attempts are answered. Then all go again, in order.
//! 4. A batch that ends without success leaves a gap in the sequence. The partition then goes on in the next epoch, which also
//!    fences copies that are still under way. Only a batch that was certainly not applied gets new numbers. Any other goes again with
//!    its old ones, and fails with an unknown outcome if the leader refuses them.

use std::collections::VecDeque;

use thalweg_types::{Moment, Outcome, ProducerEpoch, Sequence};

use super::{Guarantee, Identity, Numbers, Rules};

/// A leader forgets an idle producer: by default after a day, but operators shorten that.
const LEADER_REMEMBERS_MS: u64 = 30_000;

#[derive(Debug)]
pub(super) struct Window<B> {
    /// Oldest first.
    sent: VecDeque<Sent<B>>,
    /// Batches that have entered so far.
    entered: usize,
    /// The numbers of the next batch. `None` without idempotence, or while the partition has no identity.
    next: Option<Numbers>,
    /// The last success, unless a failure followed it.
    confirmed_at: Option<Moment>,
    /// An attempt has failed, and others may still be unanswered.
    is_draining: bool,
    has_gap: bool,
}

#[derive(Debug)]
pub(super) struct Sent<B> {
    pub(super) id: u64,
    /// `None` if it was given up while in flight.
    pub(super) batch: Option<B>,
    pub(super) attempts: u32,
    pub(super) numbers: Option<Numbers>,
    record_count: u32,
    /// The value of `entered` before it.
    turn: usize,
    is_in_flight: bool,
    fate: Fate,
}

/// What is known about the answered attempts of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    NotApplied,
    MaybeApplied,
    /// A batch before it is missing for good, so no leader accepts it with these numbers.
    Void,
}

/// What may be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sendable {
    Nothing,
    /// The batch at this position.
    Again(usize),
    New,
}

impl<B> Window<B> {
    pub(super) fn new() -> Self {
        Self {
            sent: VecDeque::new(),
            entered: 0,
            next: None,
            confirmed_at: None,
            is_draining: false,
            has_gap: false,
        }
    }

    pub(super) fn turn(&self, rules: &Rules, now: Moment) -> Sendable {
        let is_known = rules.guarantee == Guarantee::Plain
            || self.confirmed_at.is_some_and(|at| now.ms_since(at) < LEADER_REMEMBERS_MS);
        if self.is_in_flight() && (self.is_draining || self.has_gap || !is_known) {
            return Sendable::Nothing;
        }
        if let Some(position) = self.sent.iter().position(|sent| !sent.is_in_flight) {
            return Sendable::Again(position);
        }
        // Counted from the oldest, which the leader must still remember if it goes again.
        let span = self.sent.front().map_or(0, |oldest| self.entered - oldest.turn);
        if span < rules.in_flight_max { Sendable::New } else { Sendable::Nothing }
    }

    /// Makes sure that the next batch can be numbered: closes a gap, or takes over the producer's identity. If the epochs are used
    /// up, `producer` is cleared, and the caller must get a new id.
    pub(super) fn prepare(&mut self, rules: &Rules, producer: &mut Option<Identity>) -> bool {
        let oldest = self.sent.front().map(|oldest| oldest.fate);
        match rules.guarantee {
            Guarantee::Plain => return true,
            Guarantee::Transactional if self.has_gap => return false,
            _ if !self.has_gap || oldest == Some(Fate::MaybeApplied) => {}
            _ => {
                let old = self.next.map(|next| next.identity);
                let raised = old.and_then(|old| {
                    // Brokers keep the highest epoch for fencing.
                    let epoch = old.epoch.0.checked_add(1).filter(|epoch| *epoch < i16::MAX)?;
                    Some(Identity { id: old.id, epoch: ProducerEpoch(epoch) })
                });
                producer.take_if(|it| raised.is_none() && old.is_some_and(|old| old.id == it.id));
                self.restart(raised);
            }
        }
        if self.next.is_none() {
            self.restart(*producer);
        }
        self.next.is_some()
    }

    /// Goes on at sequence 0. Nothing may be in flight or possibly applied.
    pub(super) fn restart(&mut self, identity: Option<Identity>) {
        self.next = identity.map(|identity| Numbers { identity, sequence: Sequence::ZERO });
        (self.confirmed_at, self.has_gap) = (None, false);
        for sent in &mut self.sent {
            (sent.numbers, sent.fate) = (None, Fate::NotApplied);
        }
    }

    /// Adds a batch and gives its position.
    pub(super) fn enter(&mut self, id: u64, record_count: u32, batch: B) -> usize {
        self.sent.push_back(Sent {
            id,
            batch: Some(batch),
            attempts: 0,
            numbers: None,
            record_count,
            turn: self.entered,
            is_in_flight: false,
            fate: Fate::NotApplied,
        });
        self.entered += 1;
        self.sent.len() - 1
    }

    pub(super) fn send(&mut self, position: usize) -> &mut Sent<B> {
        self.is_draining = false;
        let sent = &mut self.sent[position];
        if let (None, Some(next)) = (sent.numbers, &mut self.next) {
            sent.numbers = Some(*next);
            next.sequence = next.sequence.advanced_by(sent.record_count.cast_signed());
        }
        sent.is_in_flight = true;
        sent.attempts = sent.attempts.saturating_add(1);
        sent
    }

    pub(super) fn succeed(&mut self, position: usize, now: Moment) -> Option<B> {
        self.confirmed_at = Some(now);
        self.sent.remove(position)?.batch
    }

    /// An attempt has failed. The batch stays, to go again or to be given up.
    pub(super) fn fail(&mut self, position: usize, outcome: Outcome) -> &mut Sent<B> {
        (self.is_draining, self.confirmed_at) = (true, None);
        let sent = &mut self.sent[position];
        sent.is_in_flight = false;
        if outcome == Outcome::Unknown && sent.fate == Fate::NotApplied {
            sent.fate = Fate::MaybeApplied;
        }
        sent
    }

    /// The leader expects other numbers. Returns whether the batch can go again.
    pub(super) fn reject_numbers(&mut self, rules: &Rules, position: usize) -> bool {
        // If an earlier batch has not succeeded, the rejection only follows from that.
        if position > 0 {
            return true;
        }
        self.has_gap = true;
        rules.guarantee == Guarantee::Idempotent && self.sent[0].fate != Fate::MaybeApplied
    }

    /// Takes a batch out without success. If it is in flight, its place stays until the answer comes.
    pub(super) fn give_up(&mut self, position: usize) -> Option<(B, Outcome)> {
        let sent = &mut self.sent[position];
        let outcome = match (sent.fate, sent.is_in_flight) {
            (Fate::Void, _) | (Fate::NotApplied, false) => Outcome::NotApplied,
            _ => Outcome::Unknown,
        };
        let batch = sent.batch.take();
        if !sent.is_in_flight {
            let is_numbered = sent.numbers.is_some();
            self.sent.remove(position);
            self.has_gap |= is_numbered;
            if is_numbered && outcome == Outcome::NotApplied {
                self.sent.range_mut(position..).for_each(|later| later.fate = Fate::Void);
            }
        }
        Some((batch?, outcome))
    }

    pub(super) fn position(&self, id: u64) -> Option<usize> {
        self.sent.iter().position(|sent| sent.id == id)
    }

    /// The batches that have not been given up, with their positions.
    pub(super) fn batches(&self) -> impl Iterator<Item = (usize, &B)> {
        self.sent.iter().enumerate().filter_map(|(at, sent)| Some((at, sent.batch.as_ref()?)))
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.sent.iter().any(|sent| sent.is_in_flight)
    }

    pub(super) fn len(&self) -> usize {
        self.sent.len()
    }
}
