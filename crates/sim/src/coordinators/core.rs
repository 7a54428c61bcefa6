//! What a simulated coordinator hosts: on one partition a ledger, on the other groups.

use std::convert::Infallible;

use thalweg_coordinator_runtime::{Core, CorruptRecord, Effects, Now, Token};
use thalweg_group_core as group_core;
use thalweg_types::{Moment, PartitionIndex};

use super::ledger::{self, Ledger};
use crate::groups::Hosted;

/// Of one batch: few of the ledger's records, and some of a group's.
const LEDGER_BATCH_BYTES_MAX: usize = 300;
/// As much as the longest ids of groups and members leave a little room in.
const GROUPS_BATCH_BYTES_MAX: usize = 72 << 10;

pub(crate) enum Deciding {
    Ledger(Ledger),
    Groups(Box<Hosted>),
}

#[derive(Debug, Clone)]
pub(crate) enum Asking {
    Ledger(ledger::Ask),
    Groups(Box<group_core::Request>),
}

#[derive(Debug, Clone)]
pub(crate) enum Telling {
    Ledger(ledger::Version),
    Groups(Box<group_core::Response>),
}

/// How the core of a partition is made, and the largest batch it may need.
pub(super) fn of(partition: PartitionIndex) -> (fn() -> Deciding, usize) {
    match partition {
        super::GROUPS => (|| Deciding::Groups(Box::default()), GROUPS_BATCH_BYTES_MAX),
        _ => (|| Deciding::Ledger(Ledger::default()), LEDGER_BATCH_BYTES_MAX),
    }
}

fn of_ledger(effects: Effects<ledger::Version>) -> Effects<Telling> {
    let answers = effects.answers.into_iter();
    let answers = answers.map(|(token, version)| (token, Telling::Ledger(version))).collect();
    Effects { records: effects.records, answers, orders: effects.orders }
}

fn of_groups(effects: Effects<group_core::Response>) -> Effects<Telling> {
    let answers = effects.answers.into_iter();
    let answers = answers.map(|(token, told)| (token, Telling::Groups(Box::new(told)))).collect();
    Effects { records: effects.records, answers, orders: effects.orders }
}

impl Core for Deciding {
    type Request = Asking;
    type Response = Telling;
    type Event = ();
    type Order = Infallible;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        match self {
            Self::Ledger(ledger) => ledger.replay(key, value),
            Self::Groups(groups) => groups.replay(key, value),
        }
    }

    fn start(&mut self, now: Now) -> Effects<Telling> {
        match self {
            Self::Ledger(ledger) => of_ledger(ledger.start(now)),
            Self::Groups(groups) => of_groups(groups.start(now)),
        }
    }

    fn handle(&mut self, token: Token, request: Asking, now: Now) -> Effects<Telling> {
        match (self, request) {
            (Self::Ledger(ledger), Asking::Ledger(ask)) => {
                of_ledger(ledger.handle(token, ask, now))
            }
            (Self::Groups(groups), Asking::Groups(ask)) => {
                of_groups(groups.handle(token, *ask, now))
            }
            // Nobody asks the other one's questions.
            (Self::Ledger(_), Asking::Groups(_)) | (Self::Groups(_), Asking::Ledger(_)) => {
                Effects::default()
            }
        }
    }

    fn handle_event(&mut self, (): (), now: Now) -> Effects<Telling> {
        match self {
            Self::Ledger(ledger) => of_ledger(ledger.handle_event((), now)),
            Self::Groups(groups) => of_groups(groups.handle_event((), now)),
        }
    }

    fn handle_deadline(&mut self, now: Now) -> Effects<Telling> {
        match self {
            Self::Ledger(ledger) => of_ledger(ledger.handle_deadline(now)),
            Self::Groups(groups) => of_groups(groups.handle_deadline(now)),
        }
    }

    fn next_deadline(&self) -> Option<Moment> {
        match self {
            Self::Ledger(ledger) => ledger.next_deadline(),
            Self::Groups(groups) => groups.next_deadline(),
        }
    }

    fn cancel(&mut self, token: Token) {
        match self {
            Self::Ledger(ledger) => ledger.cancel(token),
            Self::Groups(groups) => groups.cancel(token),
        }
    }

    fn must_be_current(request: &Asking) -> bool {
        match request {
            Asking::Ledger(ask) => Ledger::must_be_current(ask),
            Asking::Groups(ask) => Hosted::must_be_current(ask),
        }
    }
}
