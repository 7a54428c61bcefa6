//! Brings the brokers' answers to one fetch.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thalweg_rpc::Error;
use thalweg_types::Offset;
use tokio::sync::Notify;

use crate::fetched::Fetched;

pub(super) type Answer = Result<Fetched, Error>;

/// Ends the wait for one partition.
#[derive(Debug)]
pub(super) enum Event {
    /// The broker's answer from this offset on.
    Answered(Offset, Answer),
    /// The partition has moved, or its records are kept now.
    AskAgain,
}

/// Holds at most one event for each partition, with its index in the call.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    events: Mutex<Vec<(usize, Event)>>,
    pub(super) filled: Notify,
    /// Its reader may be away for long, so records go to the kept ones, which have a budget.
    takes_no_records: bool,
}

/// The fetches that wait for one event. A fetch that has ended need not remove itself.
#[derive(Debug, Default)]
pub(super) struct Waiters(Vec<(Weak<Inbox>, usize)>);

impl Inbox {
    /// Every event in it is [`Event::AskAgain`].
    pub(super) fn without_records() -> Arc<Self> {
        Arc::new(Self { takes_no_records: true, ..Self::default() })
    }

    pub(super) async fn wait_for_event(&self) {
        while self.events.lock().is_empty() {
            self.filled.notified().await;
        }
    }

    pub(super) fn put(&self, events: impl IntoIterator<Item = (usize, Event)>) {
        self.events.lock().extend(events);
        self.filled.notify_one();
    }

    pub(super) fn take(&self) -> Vec<(usize, Event)> {
        std::mem::take(&mut self.events.lock())
    }
}

impl Waiters {
    pub(super) fn add(&mut self, inbox: &Arc<Inbox>, index: usize) {
        if self.0.len() == self.0.capacity() {
            self.prune();
            // This leaves enough room that pruning takes constant time on average.
            self.0.reserve(self.0.len());
        }
        self.0.push((Arc::downgrade(inbox), index));
    }

    /// Forgets the fetches that have ended, and returns whether any is left.
    pub(super) fn prune(&mut self) -> bool {
        self.0.retain(|(inbox, _)| inbox.strong_count() > 0);
        !self.0.is_empty()
    }

    /// Whether one of them will look for the records among the kept ones.
    pub(super) fn needs_kept(&self) -> bool {
        self.0.iter().any(|(inbox, _)| inbox.upgrade().is_some_and(|it| it.takes_no_records))
    }

    pub(super) fn wake(self, event: impl Fn() -> Event) {
        for (inbox, index) in self.0 {
            if let Some(inbox) = inbox.upgrade() {
                inbox
                    .put([(index, if inbox.takes_no_records { Event::AskAgain } else { event() })]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fetches_that_have_ended_take_no_room() {
        let (mut waiters, lasting) = (Waiters::default(), Arc::default());
        waiters.add(&lasting, 7);
        (0..1_000).for_each(|_| waiters.add(&Arc::default(), 0));
        assert!(waiters.0.capacity() < 10);
        waiters.wake(|| Event::AskAgain);
        assert!(matches!(lasting.take()[..], [(7, Event::AskAgain)]));
    }
}
