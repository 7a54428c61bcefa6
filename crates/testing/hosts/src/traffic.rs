//! Producers and readers, over gRPC and over the Kafka protocol, on the same partitions. Everything they do is recorded for the checker.

mod kafka;
mod produce;
mod protocol;
mod read;
mod routed;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::try_join_all;
use parking_lot::{Mutex, MutexGuard};
use thalweg_testkit::history::{History, Outcome, Place};
use thalweg_types::{LeaderEpoch, Offset};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::brokers;
use crate::kafka::Bootstrap;
use crate::pace::LAST_TIME_MAX;
use crate::topics::{self, Topic};
use crate::trace::Trace;
use kafka::KafkaClient;
use produce::Producer;
use routed::Routed;

/// Producers and readers with this id or a higher one use the Kafka protocol.
const KAFKA_ID_MIN: u32 = 100;

/// What the clients of a run share.
#[derive(Debug, Clone, Default)]
pub(crate) struct Record {
    history: Arc<Mutex<History>>,
    /// Of the compacted topic, which loses records on purpose.
    compacted: Arc<Mutex<History>>,
    /// Of each batch that was read, by its base offset.
    epochs: Arc<Mutex<BTreeMap<(Place, Offset), LeaderEpoch>>>,
    /// What no history shows: an answer that should not be.
    wrong: Arc<Mutex<Vec<String>>>,
    /// Clients that have ended.
    ended: Arc<Mutex<u32>>,
    /// Everything was read again.
    is_read: Arc<Mutex<bool>>,
    pub(crate) trace: Trace,
}

impl Record {
    pub(crate) fn new(trace: Trace) -> Self {
        Self { trace, ..Self::default() }
    }

    pub(crate) fn history(&self) -> History {
        self.history.lock().clone()
    }

    pub(crate) fn first_wrong(&self) -> Option<String> {
        self.wrong.lock().first().cloned()
    }

    /// Whether so many clients have ended.
    pub(crate) fn is_quiet(&self, clients: u32) -> bool {
        *self.ended.lock() >= clients
    }

    pub(crate) fn client_ended(&self) {
        *self.ended.lock() += 1;
    }

    /// Records that were acknowledged over the Kafka protocol.
    pub(crate) fn kafka_acknowledged_count(&self) -> usize {
        let history = self.history.lock();
        let sends = history.sends.iter().filter(|send| send.value.producer >= KAFKA_ID_MIN);
        sends.filter(|send| matches!(send.outcome, Outcome::Acknowledged(_))).count()
    }

    pub(crate) fn is_read(&self) -> bool {
        *self.is_read.lock()
    }

    fn history_of(&self, topic: &str) -> MutexGuard<'_, History> {
        if topics::named(topic).is_compacted() {
            self.compacted.lock()
        } else {
            self.history.lock()
        }
    }

    fn wrong(&self, what: String) {
        self.trace.note(&what);
        self.wrong.lock().push(what);
    }
}

/// Runs client `number`, counted from 1: a producer and a reader for every topic over gRPC, and for one topic over the Kafka protocol. After
/// the faults, each of these partitions must accept one more record. It also writes the compacted topic, and reads old segments.
pub(crate) async fn work(number: u32, bootstrap: &Bootstrap, record: &Record) -> turmoil::Result {
    let (routed, kafka) = (Routed::start()?, || KafkaClient::new(bootstrap));
    let mut tasks = JoinSet::new();
    for (index, topic) in (0_u32..).zip(topics::ALL) {
        let id = number * 10 + index;
        tasks.spawn_local(Producer::new(id, routed.clone(), record).produce(topic));
        // One client reads from leaders, the other from the replica in its rack.
        let beside = 1 + u64::from(index) % brokers::BROKERS;
        let rack = if number == 1 { String::new() } else { brokers::name(beside) };
        tasks.spawn_local(read::follow(id, routed.in_rack(rack), topic, record.clone()));
    }
    let (kafka_id, kafka_topic) = (KAFKA_ID_MIN + number * 10, &topics::ALL[number as usize - 1]);
    tasks.spawn_local(Producer::new(kafka_id, kafka(), record).produce(kafka_topic));
    tasks.spawn_local(read::follow(kafka_id, kafka(), kafka_topic, record.clone()));
    let id = number * 10 + 8;
    tasks.spawn_local(Producer::new(id, routed.clone(), record).produce(topics::STATE));
    let beside = routed.in_rack(brokers::name(number.into()));
    if number == 1 {
        tasks.spawn_local(read::reread(id, beside, topics::STATE, record.clone()));
    } else {
        tasks.spawn_local(read::reread(id, kafka(), &topics::ALL[0], record.clone()));
    }
    while let Some(ended) = tasks.join_next().await {
        ended?;
    }
    record.trace.note(format_args!("client {number} has ended its work"));
    tokio::try_join!(
        Producer::new(number * 10 + 9, routed, record).produce_last(all_places().collect()),
        Producer::new(kafka_id + 9, kafka(), record).produce_last(kafka_topic.places()),
    )?;
    Ok(())
}

/// Reads every partition to its end over both protocols, after all producers have ended.
pub(crate) async fn read_all(bootstrap: &Bootstrap, record: &Record) -> turmoil::Result {
    let (routed, kafka) = (Routed::start()?, KafkaClient::new(bootstrap));
    let until = Instant::now() + LAST_TIME_MAX;
    let read = async |place: Place| {
        let (by_kafka, kafka_table) =
            read::drain("kafka-drain", &kafka, place.clone(), until, record).await?;
        let (drained, table) = read::drain("drain", &routed, place.clone(), until, record).await?;
        if topics::named(&place.topic).is_compacted() {
            let sends = &record.compacted.lock().sends;
            return kafka_table.check(&place, sends).and_then(|()| table.check(&place, sends));
        }
        // The second may have more: a batch whose outcome is unknown can still arrive.
        if !drained.seen.starts_with(&by_kafka.seen) {
            record.wrong(format!("{place} has different records over Kafka and gRPC"));
        }
        record.history.lock().drains.push(drained);
        Ok::<_, String>(())
    };
    try_join_all(all_places().chain(topics::STATE.places()).map(read)).await?;
    *record.is_read.lock() = true;
    Ok(())
}

fn all_places() -> impl Iterator<Item = Place> {
    topics::ALL.iter().flat_map(Topic::places)
}
