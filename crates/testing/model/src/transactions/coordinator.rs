//! The coordinator: `txn-core`, and the last record of its log.

use std::collections::BTreeSet;

use thalweg_txn_core::{
    Effects, Event, MarkerOutcome, Now, Order, Producer, Record, Request, Response, State, Token,
    Transaction, TransactionConfig, Transactions, WriteMarker, record,
};
use thalweg_types::{
    CoordinatorEpoch, Marker, Moment, PartitionIndex, ProducerId, Timestamp, TopicName,
    TopicPartition, TransactionProtocol, TransactionalId,
};

pub(super) const FIRST_PRODUCER_ID: ProducerId = ProducerId(7);
pub(super) const TIMEOUT_MS: i32 = 10;

/// Producer ids of one coordinator. No scope uses them up.
const BLOCK_COUNT: i64 = 100;

#[derive(Debug, Clone, Hash)]
pub(super) struct Coordinator {
    core: Transactions,
    pub(super) epoch: CoordinatorEpoch,
    /// What the log says about the one id.
    pub(super) stored: Transaction,
    /// Markers that are ordered and have no result.
    pub(super) ordered: BTreeSet<(usize, Marker)>,
    now_ms: u64,
}

/// What leaves after one input.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// Each record, with the one before it.
    pub(super) changes: Vec<(Transaction, Transaction)>,
    pub(super) response: Option<Response>,
    pub(super) markers: Vec<(usize, Marker)>,
}

impl Coordinator {
    /// The producer has its id and epoch already.
    pub(super) fn new(producer: Producer) -> Self {
        let stored = Transaction {
            producer,
            previous: None,
            next_producer_id: None,
            timeout_ms: TIMEOUT_MS,
            state: State::Empty,
            partitions: BTreeSet::new(),
            protocol: TransactionProtocol::V1,
            abort_cause: None,
            updated_at: Timestamp(0),
            started_at: Timestamp::NONE,
        };
        let epoch = CoordinatorEpoch(0);
        let core = Transactions::new(config(), epoch);
        let mut coordinator = Self { core, epoch, stored, ordered: BTreeSet::new(), now_ms: 0 };
        coordinator.take_over();
        coordinator
    }

    /// The next coordinator knows only the log's bytes.
    pub(super) fn take_over(&mut self) -> Output {
        self.epoch.0 += 1;
        self.ordered.clear();
        self.core = Transactions::new(config(), self.epoch);
        let (key, value) =
            record::encode(&Record { id: id(), transaction: Some(self.stored.clone()) });
        let decoded = record::decode(&key, value.as_ref()).ok().flatten();
        self.core.replay(decoded.expect("a record that was just written"));
        self.run(Transactions::start)
    }

    pub(super) fn handle(&mut self, request: Request) -> Output {
        self.run(|core, now| core.handle(Token(0), request, now))
    }

    pub(super) fn handle_marked(
        &mut self,
        at: usize,
        marker: Marker,
        outcome: MarkerOutcome,
    ) -> Output {
        self.ordered.remove(&(at, marker));
        let order = WriteMarker { id: id(), partition: partition(at), marker };
        self.run(|core, now| core.handle_event(Event::Marker(order, outcome), now))
    }

    pub(super) fn time_out(&mut self) -> Output {
        self.now_ms += u64::from(TIMEOUT_MS.cast_unsigned());
        self.run(Transactions::handle_deadline)
    }

    fn run(&mut self, input: impl FnOnce(&mut Transactions, Now) -> Effects) -> Output {
        let now = Now::assumed(Moment(self.now_ms), Timestamp(self.now_ms.cast_signed()));
        let mut effects = input(&mut self.core, now);
        let response = effects.answers.pop().map(|(_, response)| response);
        let mut output = Output { response, ..Output::default() };
        for after in effects.records.into_iter().filter_map(|record| record.transaction) {
            output.changes.push((std::mem::replace(&mut self.stored, after.clone()), after));
        }
        for order in effects.orders {
            match order {
                Order::WriteMarker(order) => {
                    output.markers.push((order.partition.partition.0 as usize, order.marker));
                }
                // No call waits for them, so nothing follows.
                Order::AllocateProducerIds => {
                    let first = ProducerId(BLOCK_COUNT * i64::from(self.epoch.0));
                    self.core.handle_event(Event::ProducerIds { first, count: BLOCK_COUNT }, now);
                }
            }
        }
        self.ordered.extend(&output.markers);
        output
    }
}

/// A call that would wait is refused. It stays in the network, and so it is decided later all the same.
fn config() -> TransactionConfig {
    TransactionConfig { waiting_max: 0, stock_min: 1, ..TransactionConfig::default() }
}

pub(super) fn id() -> TransactionalId {
    "t".into()
}

pub(super) fn partition(at: usize) -> TopicPartition {
    let topic = TopicName::new("t").expect("a valid name");
    TopicPartition { topic, partition: PartitionIndex(at as i32) }
}
