//! A producer against naive leaders, over connections that lose answers and deliver requests late, twice or never.
//!
//! The leader is as lenient as Kafka's: it takes any sequence from a producer that it does not know, and remembers five batches.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use proptest::prelude::*;
use thalweg_record::{DecompressLimits, records, verify_crc};
use thalweg_types::TopicPartition;

use super::*;

const PARTITIONS: usize = 2;
const MEMORY_BYTES: usize = 3000;

#[derive(Debug, Clone)]
enum Step {
    Append {
        partition: Option<usize>,
        bytes: usize,
    },
    Lend(usize),
    GiveBack,
    Send(usize),
    /// A node handles the next request of its connection.
    Serve(usize, Fault),
    Receive(usize),
    /// The connection breaks. Its unhandled requests may still arrive.
    Break(usize),
    /// The next request of a broken connection arrives.
    Haunt(usize),
    MoveLeader(usize),
    Resume(usize),
    Wait(u64),
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    None,
    Busy,
    TimeoutAfterAppend,
}

#[derive(Default)]
struct Log {
    values: Vec<u32>,
    /// Epoch, first sequence, next sequence and offset of the last batches.
    remembered: VecDeque<(i16, i32, i32, usize)>,
}

struct Attempt {
    flight: Flight,
    bytes: Bytes,
    answer: Option<Answer<&'static str>>,
}

struct Promise {
    batch: u32,
    position: u32,
    partition: usize,
    made: Moment,
    /// How often its partition had been resumed.
    resumed: u32,
}

struct World {
    rules: Rules,
    producer: Accumulator<u32, &'static str>,
    memory: Memory,
    topic: TopicKey,
    now: Moment,
    leaders: [usize; PARTITIONS],
    logs: [Log; PARTITIONS],
    connections: [VecDeque<Attempt>; 2],
    ghosts: Vec<VecDeque<(usize, Bytes)>>,
    loan: Option<(usize, u32, Loan)>,
    resumed: [u32; PARTITIONS],
    batch_count: u32,
    /// By the record's value.
    promises: Vec<Promise>,
    results: BTreeMap<u32, (Result<Stored, Outcome>, Moment)>,
}

impl Log {
    fn append(&mut self, batch: &[u8], rules: &Rules) -> Answer<&'static str> {
        let header = BatchHeader::parse(batch).unwrap();
        verify_crc(batch, &header).unwrap();
        let stored = |offset| {
            Answer::Appended(Stored { base_offset: Some(Offset(offset as i64)), append_time: None })
        };
        let records = records(batch, &DecompressLimits::default()).unwrap();
        let values: Vec<&[u8]> = records.iter().map(|it| it.unwrap().value.unwrap()).collect();
        if values.iter().any(|value| value.len() % 23 == 0) {
            return Answer::Refused("invalid record", Outcome::NotApplied);
        }
        let (epoch, first) = (header.producer_epoch.0, header.base_sequence.0);
        if rules.guarantee != Guarantee::Plain {
            if let Some(known) = self.remembered.iter().find(|it| (it.0, it.1) == (epoch, first)) {
                return stored(known.3);
            }
            match self.remembered.back() {
                None => {}
                Some(last) if epoch == last.0 && first == last.2 => {}
                Some(last) if epoch > last.0 && first == 0 => self.remembered.clear(),
                Some(_) => return Answer::OutOfSequence("out of order"),
            }
        }
        let offset = self.values.len();
        self.values.extend(values.iter().map(|it| u32::from_be_bytes(*it.first_chunk().unwrap())));
        self.remembered.push_back((epoch, first, first + header.record_count, offset));
        if self.remembered.len() > IDEMPOTENT_IN_FLIGHT_MAX {
            self.remembered.pop_front();
        }
        stored(offset)
    }
}

impl World {
    fn new(rules: Rules) -> Self {
        let memory = Memory::new(MEMORY_BYTES, rules.batch_bytes, || ());
        let mut producer = Accumulator::new(rules.clone(), memory.clone(), 0);
        producer.set_identity(IDENTITY);
        let topic = producer.set_leaders(&name(), [Some(NodeId(0)); PARTITIONS].into_iter());
        Self {
            rules,
            producer,
            memory,
            topic,
            now: Moment(0),
            leaders: [0; PARTITIONS],
            logs: Default::default(),
            connections: Default::default(),
            ghosts: Vec::new(),
            loan: None,
            resumed: [0; PARTITIONS],
            batch_count: 0,
            promises: Vec::new(),
            results: BTreeMap::new(),
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Append { partition, bytes } => self.append(partition, bytes),
            Step::Lend(partition) => self.lend(partition),
            Step::GiveBack => self.give_back(),
            Step::Send(node) => self.send(node),
            Step::Serve(node, fault) => self.serve(node, fault),
            Step::Receive(node) => {
                if let Some(it) = self.connections[node].pop_front_if(|it| it.answer.is_some()) {
                    self.producer.answer(it.flight, it.answer.unwrap(), self.now);
                }
            }
            Step::Break(node) => self.break_connection(node),
            Step::Haunt(choice) => {
                let count = self.ghosts.len().max(1);
                let ghost = self.ghosts.get_mut(choice % count).and_then(VecDeque::pop_front);
                if let Some((partition, bytes)) = ghost {
                    self.logs[partition].append(&bytes, &self.rules);
                }
            }
            Step::MoveLeader(partition) => {
                self.leaders[partition] ^= 1;
                let leaders = self.leaders.map(|node| Some(NodeId(node as i32)));
                self.producer.set_leaders(&name(), leaders.into_iter());
            }
            Step::Resume(partition) => self.resume_if_failed(partition),
            Step::Wait(ms) => self.wait(ms),
        }
        self.collect();
    }

    fn append(&mut self, partition: Option<usize>, bytes: usize) {
        let mut value = (self.promises.len() as u32).to_be_bytes().to_vec();
        value.resize(bytes, 0);
        let mut lent = self.loan.as_mut().filter(|loan| Some(loan.0) == partition);
        let pushed = lent.as_mut().and_then(|it| Some((it.1, it.2.push(&entry(&value))?, it.0)));
        let (batch, position, partition) = match pushed {
            Some(pushed) => pushed,
            None => {
                // A record without a key may land behind the loan.
                if lent.is_some() || partition.is_none() {
                    self.give_back();
                }
                let ticket = |_: &TopicPartition| {
                    self.batch_count += 1;
                    self.batch_count
                };
                let index = partition.map(|it| PartitionIndex(it as i32));
                match self.producer.append(self.topic, index, &entry(&value), || self.now, ticket) {
                    Ok(it) => (*it.ticket, it.position, it.partition.0 as usize),
                    Err(_) => return,
                }
            }
        };
        let resumed = self.resumed[partition];
        self.promises.push(Promise { batch, position, partition, made: self.now, resumed });
    }

    fn lend(&mut self, partition: usize) {
        self.give_back();
        let last = self.promises.iter().rfind(|promise| promise.partition == partition);
        let loan = self.producer.lend(self.topic, PartitionIndex(partition as i32));
        self.loan = loan.map(|loan| (partition, last.unwrap().batch, loan));
    }

    fn give_back(&mut self) {
        if let Some((_, _, loan)) = self.loan.take() {
            self.producer.give_back(loan);
        }
    }

    fn resume_if_failed(&mut self, partition: usize) {
        let failed = |it: &Promise| self.results.get(&it.batch).is_some_and(|it| it.0.is_err());
        let resumed = self.resumed[partition];
        if self
            .promises
            .iter()
            .any(|it| (it.partition, it.resumed) == (partition, resumed) && failed(it))
        {
            self.resume(partition);
        }
    }

    fn resume(&mut self, partition: usize) {
        self.give_back();
        self.resumed[partition] += 1;
        let partition = PartitionIndex(partition as i32);
        self.producer.resume(&TopicPartition { topic: name(), partition });
    }

    fn send(&mut self, node: usize) {
        for mut flight in self.producer.drain(NodeId(node as i32), self.now) {
            let bytes = flight.bytes(&mut BytesMut::new()).unwrap();
            self.connections[node].push_back(Attempt { flight, bytes, answer: None });
        }
    }

    fn serve(&mut self, node: usize, fault: Fault) {
        let Some(attempt) = self.connections[node].iter_mut().find(|it| it.answer.is_none()) else {
            return;
        };
        let partition = attempt.flight.partition.partition.0 as usize;
        let mut append = || self.logs[partition].append(&attempt.bytes, &self.rules);
        attempt.answer = Some(match fault {
            _ if self.leaders[partition] != node => {
                Answer::Retry("not leader", Outcome::NotApplied)
            }
            Fault::Busy => Answer::Retry("too few replicas", Outcome::NotApplied),
            Fault::None => append(),
            Fault::TimeoutAfterAppend => {
                append();
                Answer::Retry("timed out", Outcome::Unknown)
            }
        });
    }

    fn break_connection(&mut self, node: usize) {
        let mut ghosts = VecDeque::new();
        for Attempt { flight, bytes, answer } in std::mem::take(&mut self.connections[node]) {
            if answer.is_none() {
                ghosts.push_back((flight.partition.partition.0 as usize, bytes.to_vec().into()));
            }
            self.producer.answer(flight, Answer::Retry("broken", Outcome::Unknown), self.now);
        }
        self.ghosts.push(ghosts);
        self.ghosts.retain(|ghosts| !ghosts.is_empty());
    }

    /// Wakes only when the producer asks for it, as its driver does.
    fn wait(&mut self, ms: u64) {
        let end = self.now.saturating_add_ms(ms);
        while let Some(deadline) = self.producer.next_deadline(self.now).filter(|it| *it <= end) {
            self.now = deadline;
            self.producer.expire(self.now);
            self.collect();
        }
        self.now = end;
    }

    fn collect(&mut self) {
        let mut ended = Vec::new();
        self.producer.take_ended(&mut ended);
        for Ended { ticket, result, .. } in ended {
            let result = result.map_err(|(_, outcome)| outcome);
            assert!(self.results.insert(ticket, (result, self.now)).is_none(), "ended twice");
        }
        assert!(self.memory.used_bytes() <= MEMORY_BYTES);
    }

    /// Without further faults, everything ends, and every partition takes new records.
    fn heal(&mut self) {
        self.give_back();
        self.settle();
        for partition in 0..PARTITIONS {
            self.resume(partition);
            let before = self.promises.len();
            self.append(Some(partition), 10);
            self.settle();
            assert!(self.results[&self.promises[before].batch].0.is_ok(), "stuck after the faults");
        }
        for _ in 0..self.ghosts.iter().map(VecDeque::len).sum() {
            self.ghosts.retain(|ghosts| !ghosts.is_empty());
            self.step(Step::Haunt(0));
        }
    }

    fn settle(&mut self) {
        while self.producer.tickets().next().is_some() || self.producer.is_in_flight() {
            for node in 0..2 {
                for step in [Step::Send(node), Step::Serve(node, Fault::None), Step::Receive(node)]
                {
                    self.step(step);
                }
            }
            self.wait(2);
        }
    }

    fn judge(&self) {
        assert_eq!(self.memory.used_bytes(), 0);
        let mut failed = BTreeMap::new();
        for (value, promise) in (0..).zip(&self.promises) {
            let (result, at) = self.results[&promise.batch];
            let log = &self.logs[promise.partition].values;
            assert!(at.ms_since(promise.made) <= self.rules.delivery_timeout_ms, "{value} is late");
            match result {
                Ok(stored) => {
                    let offset = stored.base_offset.unwrap().0 as usize + promise.position as usize;
                    assert_eq!(log[offset], value);
                }
                Err(Outcome::NotApplied) => assert!(!log.contains(&value), "{value} was applied"),
                Err(Outcome::Unknown) => {}
            }
            if self.rules.holds && self.rules.guarantee != Guarantee::Plain {
                let has_hole = failed.entry((promise.partition, promise.resumed)).or_insert(false);
                assert!(!(*has_hole && result.is_ok()), "{value} passed a missing record");
                *has_hole |= !log.contains(&value);
            }
        }
        if self.rules.guarantee != Guarantee::Plain {
            for log in &self.logs {
                assert!(log.values.is_sorted_by(|a, b| a < b), "{:?}", log.values);
            }
        }
    }
}

fn name() -> TopicName {
    TopicName::new("t").unwrap()
}

fn step() -> impl Strategy<Value = Step> {
    // One strategy for all kinds, because a union of many is slow in debug builds.
    (0..100_u32, 0..2_usize, 4..330_usize).prop_map(|(kind, which, number)| match kind {
        0..25 => Step::Append { partition: Some(which), bytes: number },
        25..28 => Step::Append { partition: None, bytes: number },
        28 => Step::Lend(which),
        29..31 => Step::GiveBack,
        31..53 => Step::Send(usize::from(kind > 48)),
        53..67 => Step::Serve(usize::from(kind > 63), Fault::None),
        67 => Step::Serve(which, Fault::Busy),
        68 => Step::Serve(which, Fault::TimeoutAfterAppend),
        69..83 => Step::Receive(usize::from(kind > 79)),
        83..85 => Step::Break(which),
        85..88 => Step::Haunt(number),
        88 if number < 100 => Step::MoveLeader(which),
        88..91 => Step::Resume(which),
        91 => Step::Wait(number as u64),
        _ => Step::Wait(number as u64 / 16),
    })
}

proptest! {
    #[test]
    fn records_end_once_in_time_truthfully_and_in_order(
        steps in prop::collection::vec(step(), 100..400),
        is_idempotent in prop::bool::weighted(0.9),
        holds in prop::bool::weighted(0.3),
        retries_max in prop::sample::select(&[1, u32::MAX, u32::MAX][..]),
    ) {
        let mut world = World::new(Rules {
            guarantee: if is_idempotent { Guarantee::Idempotent } else { Guarantee::Plain },
            batch_bytes: 400,
            linger_ms: 2,
            delivery_timeout_ms: 300,
            retries_max,
            holds,
            ..rules()
        });
        steps.into_iter().for_each(|step| world.step(step));
        world.heal();
        world.judge();
    }
}
