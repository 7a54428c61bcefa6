//! What a simulated coordinator hosts: a ledger, groups or transactions, each on a partition of its own.

use thalweg_coordinator_runtime::{Core, CorruptRecord, Effects, Now, Token};
use thalweg_group_core as group_core;
use thalweg_txn_core::{self as txn_core, Event, Order};
use thalweg_types::{CoordinatorEpoch, Moment, PartitionIndex};

use super::ledger::{self, Ledger};
use super::transactions;
use crate::groups::Hosted;
use crate::transactions::Setup;

/// Of one batch: few records of the ledger or of transactions.
const SMALL_BATCH_BYTES_MAX: usize = 300;
/// As much as the longest ids of groups and members leave a little room in.
const GROUPS_BATCH_BYTES_MAX: usize = 72 << 10;

pub(crate) enum Deciding {
    Ledger(Ledger),
    Groups(Box<Hosted>),
    Transactions(Box<transactions::Hosted>),
}

#[derive(Debug, Clone)]
pub(crate) enum Asking {
    Ledger(ledger::Ask),
    Groups(Box<group_core::Request>),
    Transactions(Box<txn_core::Request>),
}

#[derive(Debug, Clone)]
pub(crate) enum Telling {
    Ledger(ledger::Version),
    Groups(Box<group_core::Response>),
    Transactions(Box<txn_core::Response>),
}

pub(super) type Make = Box<dyn Fn() -> Deciding>;

type Decided = Effects<Telling, Order>;

/// How the core of a partition is made, and the largest batch it may need. `setup`: if it is the partition of transactions.
pub(super) fn of(
    partition: PartitionIndex,
    setup: Option<Setup>,
    epoch: CoordinatorEpoch,
) -> (Make, usize) {
    match (setup, partition) {
        (Some(setup), _) => {
            let make =
                move || Deciding::Transactions(Box::new(transactions::Hosted::new(&setup, epoch)));
            (Box::new(make), SMALL_BATCH_BYTES_MAX)
        }
        (None, super::GROUPS) => {
            (Box::new(|| Deciding::Groups(Box::default())), GROUPS_BATCH_BYTES_MAX)
        }
        (None, _) => (Box::new(|| Deciding::Ledger(Ledger::default())), SMALL_BATCH_BYTES_MAX),
    }
}

fn lifted<R, O>(effects: Effects<R, O>, tell: fn(R) -> Telling, order: fn(O) -> Order) -> Decided {
    let answers = effects.answers.into_iter().map(|(token, told)| (token, tell(told))).collect();
    let orders = effects.orders.into_iter().map(order).collect();
    Effects { records: effects.records, answers, orders }
}

fn of_ledger(effects: Effects<ledger::Version>) -> Decided {
    lifted(effects, Telling::Ledger, |never: !| never)
}

fn of_groups(effects: Effects<group_core::Response>) -> Decided {
    lifted(effects, |told| Telling::Groups(Box::new(told)), |never| never)
}

fn of_transactions(effects: Effects<txn_core::Response, Order>) -> Decided {
    lifted(effects, |told| Telling::Transactions(Box::new(told)), |order| order)
}

impl Core for Deciding {
    type Request = Asking;
    type Response = Telling;
    type Event = Event;
    type Order = Order;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        match self {
            Self::Ledger(ledger) => ledger.replay(key, value),
            Self::Groups(groups) => groups.replay(key, value),
            Self::Transactions(all) => all.replay(key, value),
        }
    }

    fn start(&mut self, now: Now) -> Decided {
        match self {
            Self::Ledger(ledger) => of_ledger(ledger.start(now)),
            Self::Groups(groups) => of_groups(groups.start(now)),
            Self::Transactions(all) => of_transactions(all.start(now)),
        }
    }

    fn handle(&mut self, token: Token, request: Asking, now: Now) -> Decided {
        match (self, request) {
            (Self::Ledger(ledger), Asking::Ledger(ask)) => {
                of_ledger(ledger.handle(token, ask, now))
            }
            (Self::Groups(groups), Asking::Groups(ask)) => {
                of_groups(groups.handle(token, *ask, now))
            }
            (Self::Transactions(all), Asking::Transactions(ask)) => {
                of_transactions(all.handle(token, *ask, now))
            }
            // Nobody asks another one's questions.
            _ => Effects::default(),
        }
    }

    fn handle_event(&mut self, event: Event, now: Now) -> Decided {
        match self {
            Self::Transactions(all) => of_transactions(all.handle_event(event, now)),
            // The others give no orders.
            Self::Ledger(_) | Self::Groups(_) => Effects::default(),
        }
    }

    fn handle_deadline(&mut self, now: Now) -> Decided {
        match self {
            Self::Ledger(ledger) => of_ledger(ledger.handle_deadline(now)),
            Self::Groups(groups) => of_groups(groups.handle_deadline(now)),
            Self::Transactions(all) => of_transactions(all.handle_deadline(now)),
        }
    }

    fn next_deadline(&self) -> Option<Moment> {
        match self {
            Self::Ledger(ledger) => ledger.next_deadline(),
            Self::Groups(groups) => groups.next_deadline(),
            Self::Transactions(all) => all.next_deadline(),
        }
    }

    fn cancel(&mut self, token: Token) {
        match self {
            Self::Ledger(ledger) => ledger.cancel(token),
            Self::Groups(groups) => groups.cancel(token),
            Self::Transactions(all) => all.cancel(token),
        }
    }

    fn must_be_current(request: &Asking) -> bool {
        match request {
            Asking::Ledger(ask) => Ledger::must_be_current(ask),
            Asking::Groups(ask) => Hosted::must_be_current(ask),
            Asking::Transactions(ask) => transactions::Hosted::must_be_current(ask),
        }
    }
}
