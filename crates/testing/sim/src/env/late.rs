//! Messages that come late: at random, or because a script has trapped them.

use super::{Env, Event};
use crate::message::{Host, Message};

/// Keeps the messages of one kind, or copies of them, until a script releases them.
#[derive(Clone, Copy)]
pub(crate) struct Trap {
    /// By receiver and content.
    catches: fn(Host, &Message) -> bool,
    keeps_only_copies: bool,
}

impl Trap {
    pub(crate) fn holding(catches: fn(Host, &Message) -> bool) -> Self {
        Self { catches, keeps_only_copies: false }
    }

    pub(crate) fn copying(catches: fn(Host, &Message) -> bool) -> Self {
        Self { catches, keeps_only_copies: true }
    }
}

impl Env {
    // ---- At random ----

    /// Now and then, makes a copy of the message arrive late. Returns whether it did.
    pub(crate) fn stray(&mut self, from: Host, to: Host, message: &Message) -> bool {
        let Some(delay) = self.network.stray_delay() else { return false };
        self.stats.repeats += 1;
        self.after(delay, Event::Deliver { from, to, message: message.clone() });
        true
    }

    /// Sends the message, or now and then only a late copy.
    pub(crate) fn send_or_delay(&mut self, from: Host, to: Host, message: Message) {
        if !self.stray(from, to, &message) {
            self.send(from, to, message);
        }
    }

    /// Whether the call is lost because the first transaction protocol could not survive its arrival.
    pub(crate) fn is_too_late(&self, call: u64) -> bool {
        self.lateness.is_too_late(&self.history, &self.judge, call)
    }

    // ---- By a script ----

    pub(crate) fn set_trap(&mut self, trap: Trap) {
        self.fault(|| "some messages are trapped".to_owned());
        self.trap = Some(trap);
    }

    /// Traps no more, and keeps what it has.
    pub(crate) fn close_trap(&mut self) {
        self.trap = None;
    }

    pub(crate) fn has_trapped(&self) -> bool {
        !self.trapped.is_empty()
    }

    pub(crate) fn release_trapped(&mut self) {
        self.close_trap();
        for event in std::mem::take(&mut self.trapped) {
            self.note(|| format!("released: {event:?}"));
            self.at(self.now, event);
        }
    }

    /// The arrival, unless it is trapped.
    pub(super) fn pass_trap(&mut self, event: Event) -> Option<Event> {
        if let (Some(trap), Event::Deliver { from, to, message }) = (self.trap, &event)
            && (trap.catches)(*to, message)
        {
            self.trapped.push(Event::Deliver { from: *from, to: *to, message: message.clone() });
            return trap.keeps_only_copies.then_some(event);
        }
        Some(event)
    }
}
