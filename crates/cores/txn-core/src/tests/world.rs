//! A core with its log, its clock, its unfinished orders and everybody's answers.

use std::collections::BTreeMap;

use bytes::Bytes;

use thalweg_types::{
    CoordinatorEpoch, Moment, PartitionIndex, ProducerEpoch, ProducerId, Timestamp, TopicName,
    TopicPartition, TransactionProtocol, TransactionResult,
};

use crate::request::{Abort, AddPartitions, End, InitProducer};
use crate::{
    Effects, Event, MarkerOutcome, Now, Order, Producer, Record, Refusal, Request, Response, State,
    Token, Transaction, TransactionConfig, Transactions, WriteMarker, record,
};

/// The transactional id of most tests, and its timeout.
pub(super) const ID: &str = "id";
pub(super) const TIMEOUT_MS: u64 = 60_000;

const BLOCK_COUNT: i64 = 1_000;

#[derive(Debug, Clone)]
pub(super) struct World {
    pub(super) core: Transactions,
    pub(super) config: TransactionConfig,
    pub(super) now: Now,
    pub(super) log: Vec<(Bytes, Option<Bytes>)>,
    pub(super) answers: BTreeMap<Token, Response>,
    /// Ordered, and without a result yet.
    pub(super) markers: Vec<WriteMarker>,
    pub(super) wants_ids: bool,
    /// If not, orders of producer ids stay unanswered.
    pub(super) has_controller: bool,
    coordinator_epoch: i32,
    next_producer_id: i64,
    calls: u64,
}

impl World {
    pub(super) fn new() -> Self {
        Self::with_config(TransactionConfig::default())
    }

    pub(super) fn with_config(config: TransactionConfig) -> Self {
        let mut world = Self {
            core: Transactions::new(config.clone(), CoordinatorEpoch(0)),
            config,
            now: Now::assumed(Moment(1_000), Timestamp(1_000_000_000)),
            log: Vec::new(),
            answers: BTreeMap::new(),
            markers: Vec::new(),
            wants_ids: false,
            has_controller: true,
            coordinator_epoch: 0,
            next_producer_id: 100,
            calls: 0,
        };
        world.reload();
        world
    }

    /// A world whose producer has the given epoch and no transaction.
    pub(super) fn at_epoch(epoch: i16) -> (Self, Producer) {
        let mut world = Self::new();
        let producer = at(world.init(None).unwrap(), epoch);
        let transaction = Some(Transaction { producer, ..world.stored().clone() });
        world.log.push(record::encode(&Record { id: ID.into(), transaction }));
        world.reload();
        (world, producer)
    }

    /// Another coordinator takes over: nothing is left but the log.
    pub(super) fn reload(&mut self) {
        self.coordinator_epoch += 1;
        self.core = self.replayed();
        self.markers.clear();
        self.wants_ids = false;
        let effects = self.core.start(self.now);
        self.take(effects);
    }

    pub(super) fn replayed(&self) -> Transactions {
        let epoch = CoordinatorEpoch(self.coordinator_epoch);
        let mut core = Transactions::new(self.config.clone(), epoch);
        self.records(0).for_each(|record| core.replay(record));
        core
    }

    pub(super) fn records(&self, from: usize) -> impl Iterator<Item = Record> {
        let stored = self.log[from..].iter();
        stored.map(|(key, value)| record::decode(key, value.as_ref()).unwrap().unwrap())
    }

    fn take(&mut self, effects: Effects) {
        self.log.extend(effects.records.iter().map(record::encode));
        for (token, answer) in effects.answers {
            assert!(self.answers.insert(token, answer).is_none(), "answered twice: {token:?}");
        }
        for order in effects.orders {
            match order {
                Order::WriteMarker(order) => self.markers.push(order),
                Order::AllocateProducerIds => {
                    assert!(!std::mem::replace(&mut self.wants_ids, true), "one order at a time");
                }
            }
        }
        if self.has_controller {
            self.give_ids();
        }
    }

    pub(super) fn event(&mut self, event: Event) {
        let effects = self.core.handle_event(event, self.now);
        self.take(effects);
    }

    pub(super) fn give_ids(&mut self) {
        if std::mem::take(&mut self.wants_ids) {
            let first = ProducerId(self.next_producer_id);
            self.next_producer_id += BLOCK_COUNT;
            self.event(Event::ProducerIds { first, count: BLOCK_COUNT });
        }
    }

    pub(super) fn settle(&mut self, position: usize, outcome: MarkerOutcome) {
        let order = self.markers.remove(position);
        self.event(Event::Marker(order, outcome));
    }

    /// Commits the markers that are ordered now.
    pub(super) fn mark(&mut self) {
        for _ in 0..self.markers.len() {
            self.settle(0, MarkerOutcome::Committed);
        }
    }

    /// Time passes; deadlines are met when they come.
    pub(super) fn pass(&mut self, ms: u64) {
        let end = self.now.moment.saturating_add_ms(ms);
        while let Some(deadline) = self.core.next_deadline().filter(|at| *at <= end) {
            self.advance_to(deadline);
            let before = self.core.clone();
            let effects = self.core.handle_deadline(self.now);
            assert!(self.core != before, "a deadline that stays");
            self.take(effects);
        }
        self.advance_to(end);
    }

    fn advance_to(&mut self, moment: Moment) {
        let ms = moment.ms_since(self.now.moment);
        self.now.moment = self.now.moment.saturating_add_ms(ms);
        self.now = Now::assumed(self.now.moment, self.now.wall.saturating_add_ms(ms as i64));
    }

    // ---- Calls ----

    pub(super) fn call(&mut self, request: Request) -> Token {
        self.calls += 1;
        let token = Token(self.calls);
        let effects = self.core.handle(token, request, self.now);
        self.take(effects);
        token
    }

    pub(super) fn waits(&self, token: Token) -> bool {
        !self.answers.contains_key(&token)
    }

    pub(super) fn ask(&mut self, request: Request) -> Response {
        let token = self.call(request);
        self.answers.remove(&token).expect("answered at once")
    }

    /// The answer to InitProducerId or EndTxn.
    pub(super) fn granted(&mut self, token: Token) -> Result<Producer, Refusal> {
        match self.answers.remove(&token) {
            Some(Response::InitProducer(result) | Response::End(result)) => result,
            other => panic!("{other:?}"),
        }
    }

    /// The first refusal in the answer to AddPartitionsToTxn.
    pub(super) fn added(&mut self, token: Token) -> Result<(), Refusal> {
        match self.answers.remove(&token) {
            Some(Response::AddPartitions(results)) => results.into_iter().try_for_each(|it| it.1),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn init(&mut self, producer: Option<Producer>) -> Result<Producer, Refusal> {
        let token = self.call(init(ID, producer));
        self.granted(token)
    }

    pub(super) fn init_id(&mut self, id: &str) -> Result<Producer, Refusal> {
        let token = self.call(init(id, None));
        self.granted(token)
    }

    pub(super) fn add(&mut self, producer: Producer, partitions: &[i32]) -> Result<(), Refusal> {
        self.add_to(ID, producer, partitions)
    }

    pub(super) fn add_to(
        &mut self,
        id: &str,
        producer: Producer,
        partitions: &[i32],
    ) -> Result<(), Refusal> {
        let token = self.call(Request::AddPartitions(add(id, producer, partitions)));
        self.added(token)
    }

    pub(super) fn verify(&mut self, producer: Producer, partition: i32) -> Result<(), Refusal> {
        let verify = AddPartitions { verify_only: true, ..add(ID, producer, &[partition]) };
        let token = self.call(Request::AddPartitions(verify));
        self.added(token)
    }

    pub(super) fn end(
        &mut self,
        producer: Producer,
        protocol: TransactionProtocol,
        result: TransactionResult,
    ) -> Result<Producer, Refusal> {
        let token = self.call(end(ID, producer, protocol, result));
        self.granted(token)
    }

    pub(super) fn abort(&mut self, producer: Option<Producer>) -> Result<(), Refusal> {
        match self.ask(Request::Abort(Abort { id: ID.into(), producer })) {
            Response::Abort(result) => result,
            other => panic!("{other:?}"),
        }
    }

    /// A new producer with a transaction on partitions 0 and 1.
    pub(super) fn begin(&mut self) -> Producer {
        let producer = self.init(None).unwrap();
        self.add(producer, &[0, 1]).unwrap();
        producer
    }

    pub(super) fn stored(&self) -> &Transaction {
        self.core.get(&ID.into()).expect("the id is known")
    }

    pub(super) fn state(&self) -> State {
        self.stored().state
    }
}

pub(super) fn at(producer: Producer, epoch: i16) -> Producer {
    Producer { id: producer.id, epoch: ProducerEpoch(epoch) }
}

pub(super) fn partition(topic: &str, index: i32) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).unwrap(), partition: PartitionIndex(index) }
}

pub(super) fn init(id: &str, producer: Option<Producer>) -> Request {
    Request::InitProducer(InitProducer { id: id.into(), timeout_ms: TIMEOUT_MS as i32, producer })
}

pub(super) fn add(id: &str, producer: Producer, partitions: &[i32]) -> AddPartitions {
    AddPartitions {
        id: id.into(),
        producer,
        protocol: TransactionProtocol::V2,
        verify_only: false,
        partitions: partitions.iter().map(|index| partition("t", *index)).collect(),
    }
}

pub(super) fn end(
    id: &str,
    producer: Producer,
    protocol: TransactionProtocol,
    result: TransactionResult,
) -> Request {
    Request::End(End { id: id.into(), producer, protocol, result })
}
