//! Single rules by example. `model` tries them all together.

use bytes::BytesMut;
use thalweg_record::BatchHeader;
use thalweg_types::{Moment, PartitionIndex, TopicName};

use super::*;

mod model;

const NODE: NodeId = NodeId(1);
const IDENTITY: Identity = Identity { id: ProducerId(7), epoch: ProducerEpoch(0) };

fn rules() -> Rules {
    Rules {
        guarantee: Guarantee::Idempotent,
        batch_bytes: 4096,
        request_bytes_max: 1 << 20,
        compression: CompressionType::None,
        compression_level: None,
        linger_ms: 0,
        delivery_timeout_ms: 1000,
        retries_max: u32::MAX,
        retry_backoff_ms: 10,
        retry_backoff_ms_max: 40,
        in_flight_max: IDEMPOTENT_IN_FLIGHT_MAX,
        availability_timeout_ms: 0,
        holds: false,
    }
}

fn entry(value: &[u8]) -> Entry<'_> {
    Entry { timestamp: Timestamp(1), key: None, value: Some(value), headers: &[] }
}

struct Bench {
    producer: Accumulator<(), &'static str>,
    memory: Memory,
    topic: TopicKey,
    now: Moment,
}

impl Bench {
    fn new(rules: Rules, partition_count: usize) -> Self {
        let memory = Memory::new(1 << 20, rules.batch_bytes, || ());
        let mut producer = Accumulator::new(rules, memory.clone(), 0);
        producer.set_identity(IDENTITY);
        let leaders = vec![Some(NODE); partition_count].into_iter();
        let topic = producer.set_leaders(&TopicName::new("t").unwrap(), leaders);
        Self { producer, memory, topic, now: Moment(0) }
    }

    fn append(&mut self, partition: Option<i32>, bytes: usize) -> Result<i32, Refusal> {
        let (partition, now, value) = (partition.map(PartitionIndex), self.now, vec![0; bytes]);
        let appended =
            self.producer.append(self.topic, partition, &entry(&value), || now, |_| ())?;
        Ok(appended.partition.0)
    }

    fn drain(&mut self) -> Vec<Flight> {
        self.producer.drain(NODE, self.now)
    }

    /// Appends a record to partition 0 and sends what is ready.
    fn send(&mut self) -> Option<Flight> {
        self.append(Some(0), 10).unwrap();
        self.drain().pop()
    }

    fn answer(&mut self, mut flight: Flight, answer: Answer<&'static str>) -> (i64, i16, i32) {
        let header = BatchHeader::parse(&flight.bytes(&mut BytesMut::new()).unwrap()).unwrap();
        self.producer.answer(flight, answer, self.now);
        self.now = self.now.saturating_add_ms(50);
        (header.producer_id.0, header.producer_epoch.0, header.base_sequence.0)
    }

    fn acknowledge(&mut self, flight: Flight) -> (i64, i16, i32) {
        self.answer(flight, Answer::Appended(Stored::default()))
    }
}

#[test]
fn the_first_batch_goes_alone_and_then_five_at_a_time() {
    let mut bench = Bench::new(rules(), 1);
    let first = bench.send().unwrap();
    assert!(bench.send().is_none());
    bench.acknowledge(first);
    let flights: Vec<_> = (0..7).filter_map(|_| bench.send()).collect();
    assert_eq!(flights.len(), 5);
}

#[test]
fn batches_behind_a_refused_one_go_on_in_the_next_epoch() {
    let mut bench = Bench::new(rules(), 1);
    let first = bench.send().unwrap();
    bench.acknowledge(first);
    let (second, third) = (bench.send().unwrap(), bench.send().unwrap());

    bench.answer(second, Answer::Refused("too large", Outcome::NotApplied));
    assert!(bench.drain().is_empty());
    assert_eq!(bench.answer(third, Answer::Retry("connection lost", Outcome::Unknown)), (7, 0, 2));

    let again = bench.drain().pop().unwrap();
    assert_eq!(bench.acknowledge(again), (7, 1, 0));
}

#[test]
fn nothing_goes_again_until_all_attempts_are_answered() {
    let mut bench = Bench::new(rules(), 1);
    let first = bench.send().unwrap();
    bench.acknowledge(first);
    let [second, third, fourth] = [(); 3].map(|()| bench.send().unwrap());

    bench.answer(second, Answer::Retry("timed out", Outcome::Unknown));
    bench.acknowledge(third);
    assert!(bench.drain().is_empty());
    bench.acknowledge(fourth);

    let again = bench.drain().pop().unwrap();
    assert_eq!(bench.acknowledge(again), (7, 0, 1));
}

#[test]
fn a_batch_that_may_be_applied_fails_rather_than_get_new_numbers() {
    let mut bench = Bench::new(rules(), 1);
    let first = bench.send().unwrap();
    bench.answer(first, Answer::Retry("connection lost", Outcome::Unknown));
    let again = bench.drain().pop().unwrap();
    bench.answer(again, Answer::OutOfSequence("unknown producer"));

    let mut ended = Vec::new();
    bench.producer.take_ended(&mut ended);
    assert!(matches!(ended[..], [Ended { result: Err((_, Outcome::Unknown)), .. }]));
}

#[test]
fn a_partition_whose_epochs_are_used_up_waits_for_a_new_id() {
    let mut bench = Bench::new(rules(), 1);
    bench.producer.set_identity(Identity { epoch: ProducerEpoch(i16::MAX - 1), ..IDENTITY });
    let first = bench.send().unwrap();
    bench.answer(first, Answer::Refused("too large", Outcome::NotApplied));

    assert!(bench.send().is_none() && bench.producer.needs_identity());
    bench.producer.set_identity(Identity { id: ProducerId(8), ..IDENTITY });
    let next = bench.drain().pop().unwrap();
    assert_eq!(bench.acknowledge(next), (8, 0, 0));
}

#[test]
fn a_transaction_waits_for_enlisting_and_never_raises_its_own_epoch() {
    let mut bench = Bench::new(Rules { guarantee: Guarantee::Transactional, ..rules() }, 2);
    bench.producer.begin_transaction(true);
    assert!(bench.send().is_none());
    let partition = bench.producer.unenlisted().next().unwrap().clone();
    bench.producer.enlist(&partition);
    let first = bench.drain().pop().unwrap();

    bench.answer(first, Answer::OutOfSequence("out of order"));
    assert_eq!(bench.append(Some(1), 10), Err(Refusal::Doomed));
    bench.producer.begin_transaction(false);
    assert!(bench.send().is_none());
    bench.producer.set_identity(Identity { epoch: ProducerEpoch(1), ..IDENTITY });
    let next = bench.drain().pop().unwrap();
    assert_eq!(bench.acknowledge(next), (7, 1, 0));
}

#[test]
fn a_thousand_open_batches_take_what_they_hold() {
    let mut bench = Bench::new(Rules { batch_bytes: 65536, ..rules() }, 1000);
    for partition in 0..1000 {
        bench.append(Some(partition), 100).unwrap();
    }
    assert_eq!(bench.memory.used_bytes(), 1000 * 512);
}

#[test]
fn memory_returns_with_the_last_handle_to_the_bytes() {
    let mut bench = Bench::new(rules(), 1);
    let mut flight = bench.send().unwrap();
    let in_a_socket = flight.bytes(&mut BytesMut::new()).unwrap();
    bench.acknowledge(flight);
    assert_eq!(bench.memory.used_bytes(), 512);
    drop(in_a_socket);
    assert_eq!(bench.memory.used_bytes(), 0);
}

#[test]
fn a_batch_lingers_until_it_is_full_or_its_time_has_passed() {
    let mut bench = Bench::new(Rules { linger_ms: 5, guarantee: Guarantee::Plain, ..rules() }, 1);
    bench.append(Some(0), 3000).unwrap();
    assert!(bench.drain().is_empty());
    bench.append(Some(0), 3000).unwrap();
    assert_eq!((bench.drain().len(), bench.drain().len()), (1, 0));
    assert_eq!(bench.producer.next_deadline(bench.now), Some(Moment(5)));
    bench.now = Moment(5);
    assert_eq!(bench.drain().len(), 1);
}

#[test]
fn records_without_a_key_fill_whole_batches_and_avoid_a_slow_leader() {
    let mut bench = Bench::new(Rules { availability_timeout_ms: 100, ..rules() }, 3);
    bench.append(Some(1), 10).unwrap();
    bench.now = Moment(101);
    let partitions: Vec<_> = (0..60).map(|_| bench.append(None, 1200).unwrap()).collect();
    assert!(partitions.chunks(3).all(|batch| batch == [batch[0]; 3]), "{partitions:?}");
    assert!(partitions.contains(&0) && partitions.contains(&2) && !partitions.contains(&1));
}
