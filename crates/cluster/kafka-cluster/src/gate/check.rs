//! Building blocks for the checks in `table`: checking permissions, and removing forbidden items from a request.

use std::cell::Cell;

use thalweg_access::{Refusal, Rights};
use thalweg_kafka::{KafkaString, Reason, Refused, Reply, Response};
use thalweg_types::access::{Operation, Right};
use thalweg_types::{TopicId, Uuid};

/// Refusals of one response that carry a message. A message is many times the size of the item that it refuses.
const MESSAGES_MAX: usize = 1_000;

/// How to proceed with a request that is not refused as a whole.
#[derive(Debug)]
pub(super) enum Ruling {
    Pass,
    /// The backend checks the topics itself.
    PassWithPermit,
    /// The forbidden items were taken out. This is the response to them.
    PassRest(Box<Response>),
    /// Nothing is left for the backend.
    Answer(Box<Reply>),
    /// No listener offers the call, or this form of it (S2).
    NoRow,
}

/// The check of one request.
pub(super) struct Check<'a> {
    pub(super) rights: Rights<'a>,
    pub(super) version: i16,
    messages_left: Cell<usize>,
}

impl<'a> Check<'a> {
    pub(super) fn new(rights: Rights<'a>, version: i16) -> Self {
        Self { rights, version, messages_left: Cell::new(MESSAGES_MAX) }
    }

    /// For a call that needs one permission, whatever the request contains.
    pub(super) fn whole(&self, right: Right<'_>) -> Result<Ruling, Refusal> {
        self.rights.check(right).map(|()| Ruling::Pass)
    }

    /// For a call that names topics by id from version `ids_since` on.
    pub(super) fn topic(
        &self,
        operation: Operation,
        (name, id): (&str, Uuid),
        ids_since: i16,
    ) -> Result<(), Refusal> {
        if self.version >= ids_since {
            self.rights.check_topic_id(operation, TopicId(id))
        } else {
            self.rights.check(operation.on_topic(name))
        }
    }

    pub(super) fn message(&self, refusal: &Refusal) -> Option<KafkaString> {
        self.messages_left.set(self.messages_left.get().checked_sub(1)?);
        Some(refusal.message.as_str().into())
    }

    /// The refusal of a request or of an item, as the schema describes it.
    pub(super) fn refuse<T, R: Refused<T>>(&self, asked: &T, refusal: &Refusal) -> R {
        let message = &|| self.message(refusal);
        R::refused(asked, &Reason { code: refusal.code, version: self.version, message })
    }

    /// Takes out the items that `check` refuses, and returns the answer to each. Allocates nothing if there are none.
    pub(super) fn take_refused<T, R: Refused<T>>(
        &self,
        items: &mut Vec<T>,
        check: impl Fn(&T) -> Result<(), Refusal>,
    ) -> Vec<R> {
        let mut refused = Vec::new();
        items.retain(|item| {
            check(item).map_err(|why| refused.push(self.refuse(item, &why))).is_ok()
        });
        refused
    }

    /// [`Self::take_refused`] for a request that is one list of items.
    pub(super) fn sift<T, R: Refused<T>, A: Into<Response>>(
        &self,
        items: &mut Vec<T>,
        check: impl Fn(&T) -> Result<(), Refusal>,
        respond: impl FnOnce(Vec<R>) -> A,
    ) -> Ruling {
        let refused = self.take_refused(items, check);
        match (refused.is_empty(), items.is_empty()) {
            (true, _) => Ruling::Pass,
            (false, true) => Ruling::Answer(Box::new(Reply::from(respond(refused)))),
            (false, false) => Ruling::PassRest(Box::new(respond(refused).into())),
        }
    }
}
