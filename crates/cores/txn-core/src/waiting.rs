//! Calls that wait for the markers of the previous transaction, or for a producer id.
//!
//! Either takes about one round trip. A client that gets an error instead would back off for much longer.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{Moment, TransactionalId};

use crate::effects::Token;
use crate::refusal::Refusal;
use crate::request::Request;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Waiting {
    /// In the order of their arrival. No line is empty.
    lines: BTreeMap<TransactionalId, Vec<Waiter>>,
    ids: BTreeMap<Token, TransactionalId>,
    deadlines: BTreeSet<(Moment, Token)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Waiter {
    pub(crate) token: Token,
    pub(crate) request: Request,
    /// The answer if the call still waits at `until`.
    pub(crate) refusal: Refusal,
    pub(crate) until: Moment,
}

impl Waiting {
    pub(crate) fn push(&mut self, id: TransactionalId, waiter: Waiter) {
        self.ids.insert(waiter.token, id.clone());
        self.deadlines.insert((waiter.until, waiter.token));
        self.lines.entry(id).or_default().push(waiter);
    }

    /// Takes out all calls of one id, oldest first.
    pub(crate) fn take(&mut self, id: &TransactionalId) -> Vec<Waiter> {
        let line = self.lines.remove(id).unwrap_or_default();
        for waiter in &line {
            self.ids.remove(&waiter.token);
            self.deadlines.remove(&(waiter.until, waiter.token));
        }
        line
    }

    pub(crate) fn remove(&mut self, token: Token) -> Option<Waiter> {
        let id = self.ids.remove(&token)?;
        let line = self.lines.get_mut(&id)?;
        let waiter = line.remove(line.iter().position(|waiter| waiter.token == token)?);
        if line.is_empty() {
            self.lines.remove(&id);
        }
        self.deadlines.remove(&(waiter.until, token));
        Some(waiter)
    }

    /// Takes out a call that has waited long enough.
    pub(crate) fn take_due(&mut self, now: Moment) -> Option<Waiter> {
        let (_, token) = *self.deadlines.first().filter(|(until, _)| *until <= now)?;
        self.remove(token)
    }

    pub(crate) fn ids(&self) -> Vec<TransactionalId> {
        self.lines.keys().cloned().collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn next_due(&self) -> Option<Moment> {
        self.deadlines.first().map(|(until, _)| *until)
    }
}
