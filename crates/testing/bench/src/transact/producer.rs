//! A transactional producer of protocol 2 (KIP-890). It sends what the Java client sends: one Produce to each leader, then EndTxn.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use thalweg_kafka::messages::{
    EndTxnRequest, EndTxnResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, ProduceResponse,
};
use thalweg_record::BatchBuilder;
use thalweg_types::{CompressionType, ErrorCode, ProducerEpoch, ProducerId, Sequence};

use crate::batches::{self, Noise};
use crate::error::Error;
use crate::kafka::{self, Connection};

const PRODUCE: i16 = 12;
const END_TXN: i16 = 5;
const INIT_PRODUCER_ID: i16 = 5;
const FIND_COORDINATOR: i16 = 3;

const TRANSACTION_KEY: i8 = 1;
const TIMEOUT_MS: i32 = 60_000;
const VALUE_BYTES: usize = 100;

/// Real clients wait 20 to 100 ms before they repeat a request. That would be measured instead of the server.
const BACKOFF: Duration = Duration::from_millis(1);
/// For a coordinator that is still loading.
pub(super) const START_BACKOFF: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) struct Producer {
    name: KafkaString,
    topic: KafkaString,
    id: ProducerId,
    epoch: ProducerEpoch,
    coordinator: Connection,
    /// Each with the partitions that it leads.
    leaders: Vec<(Connection, Vec<i32>)>,
    value: [u8; VALUE_BYTES],
}

impl Producer {
    /// Starts a new life of the transactional id with this number.
    pub(super) fn open(address: SocketAddr, number: u32, topic: &str) -> Result<Self, Error> {
        let name = KafkaString::from(format!("bench-{number}").as_str());
        let (coordinator, started) = repeat(START_BACKOFF, || start(address, &name))?;
        let metadata = kafka::metadata(address, Some(topic))?;
        let mut led = BTreeMap::<_, Vec<_>>::new();
        for &partition in metadata.partitions.keys() {
            led.entry(metadata.leader(partition)?).or_default().push(partition);
        }
        let connect = |(leader, partitions)| Ok((Connection::open(leader)?, partitions));
        let leaders = led.into_iter().map(connect).collect::<Result<_, Error>>()?;
        let mut value = [0; VALUE_BYTES];
        Noise::new().fill(&mut value);
        let (id, epoch) = (ProducerId(started.producer_id), ProducerEpoch(started.producer_epoch));
        Ok(Self { name, topic: topic.into(), id, epoch, coordinator, leaders, value })
    }

    /// Writes one batch to every partition, and ends the transaction.
    pub(super) fn transact(&mut self, records: u32, commit: bool) -> Result<(), Error> {
        let batch = BatchBuilder::new(CompressionType::None);
        // Every transaction has a new epoch, and so starts at sequence 0.
        let mut batch = batch.producer(self.id, self.epoch, Sequence(0)).transactional();
        let now = batches::now();
        (0..records).try_for_each(|_| batch.push(now, None, Some(&self.value), &[]))?;
        let batch = batch.finish()?;
        // A repeated batch that was stored before is recognised by its sequence.
        repeat(BACKOFF, || self.produce(&batch))?;
        repeat(BACKOFF, || self.end(commit))
    }

    fn produce(&mut self, batch: &[u8]) -> Result<(), Error> {
        for (leader, partitions) in &mut self.leaders {
            let data = |&index| PartitionProduceData { index, records: Some(batch.into()) };
            let topic = TopicProduceData {
                name: self.topic.clone(),
                partition_data: partitions.iter().map(data).collect(),
                ..Default::default()
            };
            let request = ProduceRequest {
                transactional_id: Some(self.name.clone()),
                acks: -1,
                timeout_ms: TIMEOUT_MS,
                topic_data: vec![topic],
            };
            leader.send_message(PRODUCE, request)?;
        }
        let mut outcome = Ok(());
        for (leader, _) in &mut self.leaders {
            let answer: ProduceResponse = leader.receive_message(PRODUCE)?;
            let mut partitions =
                answer.responses.iter().flat_map(|topic| &topic.partition_responses);
            outcome =
                outcome.and_then(|()| partitions.try_for_each(|one| Error::check(one.error_code)));
        }
        outcome
    }

    fn end(&mut self, committed: bool) -> Result<(), Error> {
        let request = EndTxnRequest {
            transactional_id: self.name.clone(),
            producer_id: self.id.0,
            producer_epoch: self.epoch.0,
            committed,
        };
        let answer: EndTxnResponse = self.coordinator.ask(END_TXN, request)?;
        Error::check(answer.error_code)?;
        let next = (ProducerId(answer.producer_id), ProducerEpoch(answer.producer_epoch));
        if next == (self.id, self.epoch) {
            return Err(Error::Malformed(
                "EndTxn did not raise the epoch; is transaction.version 2?",
            ));
        }
        (self.id, self.epoch) = next;
        Ok(())
    }
}

pub(super) fn find_coordinator(
    address: SocketAddr,
    key: &KafkaString,
    key_type: i8,
) -> Result<Connection, Error> {
    let find = FindCoordinatorRequest { key: key.clone(), key_type, ..Default::default() };
    let found: FindCoordinatorResponse = Connection::open(address)?.ask(FIND_COORDINATOR, find)?;
    Error::check(found.error_code)?;
    let address = format!("{}:{}", &*found.host, found.port).parse();
    Connection::open(
        address.map_err(|_| Error::Malformed("a coordinator advertises no IP address and port"))?,
    )
}

fn start(
    address: SocketAddr,
    name: &KafkaString,
) -> Result<(Connection, InitProducerIdResponse), Error> {
    let mut coordinator = find_coordinator(address, name, TRANSACTION_KEY)?;
    let request = InitProducerIdRequest {
        transactional_id: Some(name.clone()),
        transaction_timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    let started: InitProducerIdResponse = coordinator.ask(INIT_PRODUCER_ID, request)?;
    Error::check(started.error_code)?;
    Ok((coordinator, started))
}

/// Repeats `attempt` while the server refuses it for the moment.
pub(super) fn repeat<T>(
    backoff: Duration,
    mut attempt: impl FnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    let begun = Instant::now();
    let may_pass = |code| {
        let known = ErrorCode::from_code(code);
        known.is_some_and(|code| code.is_retriable() || code == ErrorCode::ConcurrentTransactions)
    };
    loop {
        match attempt() {
            Err(Error::Broker(code)) if may_pass(code) && begun.elapsed() < PATIENCE => {
                std::thread::sleep(backoff);
            }
            outcome => return outcome,
        }
    }
}
