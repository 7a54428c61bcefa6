//! `txn-core` as simulated coordinators host it.

use std::collections::BTreeSet;

use bytes::Bytes;
use thalweg_coordinator_runtime as runtime;
use thalweg_coordinator_runtime::{Core, CorruptRecord, KeyValue};
use thalweg_txn_core as core;
use thalweg_txn_core::{
    EPOCH_MAX, Event, Order, Producer, Record, Request, Response, State, Transaction,
    TransactionConfig, Transactions,
};
use thalweg_types::{
    CoordinatorEpoch, Moment, ProducerEpoch, ProducerId, Timestamp, TransactionProtocol,
};

use crate::transactions::{Setup, id_of};

/// Producer ids with a past begin here, far from those that the controller gives out.
const FIRST_OLD_ID: i64 = 1 << 40;

pub(crate) struct Hosted(Transactions);

type Effects = runtime::Effects<Response, Order>;

impl Hosted {
    pub(super) fn new(setup: &Setup, epoch: CoordinatorEpoch) -> Self {
        let config = TransactionConfig {
            id_expiration_ms: setup.id_expiration_ms,
            wait_ms_max: 500,
            ..TransactionConfig::default()
        };
        let mut core = Transactions::new(config, epoch);
        // As if the log began with these records.
        if let Some(left) = setup.epochs_left {
            for owner in 0..setup.producers.len() {
                core.replay(past(owner, ProducerEpoch(EPOCH_MAX.0 - left)));
            }
        }
        Self(core)
    }
}

fn past(owner: usize, epoch: ProducerEpoch) -> Record {
    let transaction = Transaction {
        producer: Producer { id: ProducerId(FIRST_OLD_ID + owner as i64), epoch },
        previous: None,
        next_producer_id: None,
        timeout_ms: 1,
        state: State::Empty,
        partitions: BTreeSet::new(),
        protocol: TransactionProtocol::V1,
        abort_cause: None,
        updated_at: Timestamp(0),
        started_at: Timestamp::NONE,
    };
    Record { id: id_of(owner), transaction: Some(transaction) }
}

fn effects(effects: core::Effects) -> Effects {
    let stored = |record: &Record| {
        let (key, value) = core::record::encode(record);
        KeyValue { key, value }
    };
    let answers = effects.answers.into_iter();
    Effects {
        records: effects.records.iter().map(stored).collect(),
        answers: answers.map(|(token, answer)| (runtime::Token(token.0), answer)).collect(),
        orders: effects.orders,
    }
}

fn now(now: runtime::Now) -> core::Now {
    core::Now { moment: now.moment, wall: now.wall }
}

impl Core for Hosted {
    type Request = Request;
    type Response = Response;
    type Event = Event;
    type Order = Order;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        let value = value.map(Bytes::copy_from_slice);
        let record = core::record::decode(&Bytes::copy_from_slice(key), value.as_ref());
        if let Some(record) = record.map_err(|error| CorruptRecord(error.to_string()))? {
            self.0.replay(record);
        }
        Ok(())
    }

    fn start(&mut self, at: runtime::Now) -> Effects {
        effects(self.0.start(now(at)))
    }

    fn handle(&mut self, token: runtime::Token, request: Request, at: runtime::Now) -> Effects {
        effects(self.0.handle(core::Token(token.0), request, now(at)))
    }

    fn handle_event(&mut self, event: Event, at: runtime::Now) -> Effects {
        effects(self.0.handle_event(event, now(at)))
    }

    fn handle_deadline(&mut self, at: runtime::Now) -> Effects {
        effects(self.0.handle_deadline(now(at)))
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.0.next_deadline()
    }

    fn cancel(&mut self, token: runtime::Token) {
        self.0.cancel(core::Token(token.0));
    }

    fn must_be_current(request: &Request) -> bool {
        request.must_be_current()
    }
}
