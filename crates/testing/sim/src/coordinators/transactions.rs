//! `txn-core` as simulated coordinators host it.

use std::collections::BTreeSet;

use thalweg_coordinator_runtime::{Core, CorruptRecord, Now, Token, decode_record, encode_records};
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

type Effects = thalweg_coordinator_runtime::Effects<Response, Order>;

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
    encode_records(effects, core::record::encode)
}

impl Core for Hosted {
    type Request = Request;
    type Response = Response;
    type Event = Event;
    type Order = Order;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        if let Some(record) = decode_record(key, value, core::record::decode)? {
            self.0.replay(record);
        }
        Ok(())
    }

    fn start(&mut self, now: Now) -> Effects {
        effects(self.0.start(now))
    }

    fn handle(&mut self, token: Token, request: Request, now: Now) -> Effects {
        effects(self.0.handle(token, request, now))
    }

    fn handle_event(&mut self, event: Event, now: Now) -> Effects {
        effects(self.0.handle_event(event, now))
    }

    fn handle_deadline(&mut self, now: Now) -> Effects {
        effects(self.0.handle_deadline(now))
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.0.next_deadline()
    }

    fn cancel(&mut self, token: Token) {
        self.0.cancel(token);
    }

    fn must_be_current(request: &Request) -> bool {
        request.must_be_current()
    }
}
