//! One partition of a fetch: what has been found, and what it waits for.

use thalweg_kafka::fetch::Wanted;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Offset};

use crate::brokers::fetch::inbox::Event;
use crate::brokers::fetch::kept::{Arrivals, Kept};
use crate::brokers::fetch::route::Route;
use crate::brokers::fetch::session::Watched;
use crate::errors;
use crate::fetched::Fetched;
use crate::target::Target;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// It is to be routed, and then read or watched.
    Due,
    /// The broker answers the read of this number at once.
    Reading(u64),
    /// The broker has more records than it has sent.
    Behind,
    /// Those records have been asked for, by this read or by an earlier fetch. They may have to come from the bucket.
    Loading(Option<u64>),
    Watching,
    /// It has an error that may pass, and is due again after a pause.
    Unrouted,
    /// Nothing more will be found, which ends the wait.
    Final,
}

pub(super) struct Part {
    pub(super) target: Target,
    pub(super) wanted: Wanted,
    pub(super) stage: Stage,
    pub(super) route: Option<Route>,
    /// A follower could not answer.
    pub(super) needs_leader: bool,
    /// The records from `wanted.offset` up to `next`, and their size.
    pub(super) found: Fetched,
    pub(super) next: Offset,
    pub(super) bytes: usize,
    pub(super) arrivals: Arrivals,
    /// A broker has accepted the offset, and the offsets in `found` are its own.
    pub(super) is_confirmed: bool,
    pub(super) error: Option<Box<Error>>,
}

impl Part {
    pub(super) fn new(target: Target, wanted: Wanted) -> Self {
        Self {
            target,
            wanted,
            stage: Stage::Due,
            route: None,
            needs_leader: false,
            found: Fetched::NOTHING,
            next: wanted.offset,
            bytes: 0,
            arrivals: Arrivals::default(),
            is_confirmed: false,
            error: None,
        }
    }

    /// Otherwise it asks the leader for offsets alone, and takes no kept records.
    pub(super) fn wants_records(&self) -> bool {
        self.wanted.max_bytes > 0
    }

    pub(super) fn is_at_follower(&self) -> bool {
        self.route.as_ref().is_some_and(|route| route.is_follower)
    }

    pub(super) fn is_at_end(&self) -> bool {
        let end = |route: &Route| self.found.readable_end(route.placement.log.isolation());
        self.route.as_ref().is_some_and(|route| end(route) <= self.next)
    }

    pub(super) fn watched(&self, route: &Route) -> Watched {
        Watched {
            placement: route.placement,
            at: self.target.at.clone(),
            reader_epoch: self.wanted.reader_epoch,
            is_follower: route.is_follower,
        }
    }

    pub(super) fn room_bytes(&self) -> usize {
        self.wanted.max_bytes.saturating_sub(self.bytes)
    }

    /// Takes a route, and the records that are kept for it.
    pub(super) fn follow(&mut self, route: Route, kept: &Kept) {
        let log = route.placement.log;
        if self.route.replace(route).is_some_and(|old| old.placement.log != log) {
            self.forget();
        }
        while self.room_bytes() > 0
            && let Some((fetched, arrivals)) = kept.take((log, self.next))
        {
            self.add(fetched);
            self.arrivals.append(arrivals);
        }
    }

    pub(super) fn take(&mut self, event: Event, waits: bool) {
        self.stage = Stage::Due;
        match event {
            Event::AskAgain => self.is_confirmed = false,
            // The records in hand have been deleted. Asking for them gives the right error.
            Event::Answered(_, Ok(fetched))
                if self.bytes > 0 && fetched.log_start_offset > self.wanted.offset =>
            {
                self.forget();
            }
            Event::Answered(from, Ok(fetched)) => {
                // Without a fetch stream, a broker sends a first batch in any case.
                let is_wanted = from == self.next && self.wants_records();
                self.confirm(if is_wanted { fetched } else { fetched.offsets() });
                if waits && self.wants_records() {
                    return;
                }
                // A follower learns of a commit after the producer does, and this reader will not wait for that.
                if self.is_at_follower() && self.is_at_end() {
                    self.needs_leader = true;
                } else {
                    self.stage = Stage::Final;
                }
            }
            // Only the leader can tell whether the reader's request is really wrong.
            Event::Answered(_, Err(_)) if self.is_at_follower() => {
                (self.needs_leader, self.is_confirmed) = (true, false);
            }
            // The error may concern only an offset that the reader has not asked for.
            Event::Answered(_, Err(_)) if self.bytes > 0 && self.is_confirmed => {
                self.stage = Stage::Final;
            }
            Event::Answered(from, Err(_)) if from != self.wanted.offset => self.forget(),
            Event::Answered(_, Err(error)) => {
                let may_pass = waits && errors::is_read_elsewhere(&error);
                self.fail(error, may_pass);
            }
        }
    }

    pub(super) fn confirm(&mut self, fetched: Fetched) {
        (self.is_confirmed, self.error) = (true, None);
        let (has_records, bytes) = (!fetched.batches.is_empty(), fetched.size_bytes());
        self.add(fetched);
        if has_records {
            self.arrivals.add(self.next, bytes);
        }
    }

    pub(super) fn fail(&mut self, mut error: Error, may_pass: bool) {
        if error.code == ErrorCode::UnknownTopicId && self.target.topic_id.is_none() {
            error = errors::unknown_partition(&self.target.at);
        }
        self.forget();
        self.error = Some(Box::new(error));
        self.stage = if may_pass { Stage::Unrouted } else { Stage::Final };
    }

    fn add(&mut self, fetched: Fetched) {
        self.bytes += fetched.size_bytes();
        self.next = fetched.end_offset().unwrap_or(self.next);
        self.found.append(fetched);
    }

    fn forget(&mut self) {
        (self.found, self.next) = (Fetched::NOTHING, self.wanted.offset);
        (self.bytes, self.arrivals, self.is_confirmed) = (0, Arrivals::default(), false);
    }
}
