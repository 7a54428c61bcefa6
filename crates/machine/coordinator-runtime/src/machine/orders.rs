//! The orders of one core, from the decision to the result.

use std::collections::{BTreeSet, VecDeque};

use thalweg_types::Offset;

use super::{Ticket, take_ticket};

pub(super) struct Orders<O> {
    /// Oldest first, each with the log end that must be committed before it starts.
    parked: VecDeque<(Offset, O)>,
    running: BTreeSet<Ticket>,
}

impl<O> Orders<O> {
    pub(super) fn new() -> Self {
        Self { parked: VecDeque::new(), running: BTreeSet::new() }
    }

    pub(super) fn park(&mut self, orders: Vec<O>, decided: Offset) {
        self.parked.extend(orders.into_iter().map(|order| (decided, order)));
    }

    /// Takes the oldest order if it may start.
    pub(super) fn start(&mut self, committed: Offset, tickets: &mut u64) -> Option<(Ticket, O)> {
        let (_, order) = self.parked.pop_front_if(|(end, _)| *end <= committed)?;
        let ticket = take_ticket(tickets);
        self.running.insert(ticket);
        Some((ticket, order))
    }

    /// Returns false if the ticket belongs to an earlier core or has finished already.
    pub(super) fn finish(&mut self, ticket: Ticket) -> bool {
        self.running.remove(&ticket)
    }

    pub(super) fn unfinished_count(&self) -> usize {
        self.parked.len() + self.running.len()
    }
}
