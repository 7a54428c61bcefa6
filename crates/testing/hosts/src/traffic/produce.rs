//! Producers: batches of a few records, several under way at a time, for every in-sync replica.
//!
//! An idempotent producer whose batch got no good answer takes a new identity, as it must where it does not know what became of its numbers;
//! what was sent goes unrepeated, so that every record has one outcome.

use std::time::Duration;

use bytes::BytesMut;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use thalweg_record::BatchBuilder;
use thalweg_rpc::Error;
use thalweg_testkit::history::{Outcome as Reported, Place, Send, Value};
use thalweg_types::{
    CompressionType, ErrorCode, Outcome, ProducerEpoch, ProducerId, Sequence, Timestamp,
};
use tokio::time::{Instant, timeout};

use super::Record;
use super::protocol::Protocol;
use crate::clock::WALL_MS;
use crate::pace::{self, LAST_TIME_MAX, is_over, pause_between};
use crate::table;
use crate::topics::{self, Topic};

/// Batches of a producer without an answer, for one partition.
const UNDER_WAY: u64 = 3;

/// Records of a batch, at most.
const RECORDS_MAX: u64 = 4;

/// How long a producer waits for an answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) struct Producer<P> {
    id: u32,
    brokers: P,
    record: Record,
}

/// The way of one producer to one partition.
struct Lane<'a, P> {
    producer: &'a Producer<P>,
    place: &'a Place,
    /// Of the next record.
    number: u64,
    is_idempotent: bool,
    identity: Option<Identity>,
}

struct Identity {
    id: ProducerId,
    epoch: ProducerEpoch,
    next: i32,
}

impl<P: Protocol> Producer<P> {
    pub(super) fn new(id: u32, brokers: P, record: &Record) -> Self {
        Self { id, brokers, record: record.clone() }
    }

    /// Sends to all partitions of the topic, until faults are over and everything is answered.
    pub(super) async fn produce(self, topic: &Topic) {
        let (places, is_idempotent) = (topic.places(), topic.is_idempotent);
        let lanes = places.iter().map(|place| {
            let producer = &self;
            Lane { producer, place, number: 0, is_idempotent, identity: None }
        });
        futures_util::future::join_all(lanes.map(Lane::run)).await;
    }

    /// Gets one record acknowledged in each partition, after the faults.
    pub(super) async fn produce_last(self, places: Vec<Place>) -> Result<(), String> {
        let until = Instant::now() + LAST_TIME_MAX;
        let all = places.iter().map(|place| self.until_acknowledged(place, until));
        futures_util::future::try_join_all(all).await.map(drop)
    }

    /// Sends single records until one is acknowledged.
    async fn until_acknowledged(&self, place: &Place, until: Instant) -> Result<(), String> {
        let mut lane =
            Lane { producer: self, place, number: 0, is_idempotent: false, identity: None };
        while Instant::now() < until {
            let batch = lane.batch(1)?;
            if lane.send(batch, 1).await {
                return Ok(());
            }
            pause_between(100, 300).await;
        }
        Err(format!("V1: {place} takes no record though everything has healed"))
    }

    async fn call(&self, place: &Place, batch: BytesMut) -> Result<i64, Error> {
        match timeout(ANSWER_TIME_MAX, self.brokers.produce(place, batch)).await {
            Ok(answer) => answer,
            Err(_) => Err(Error::timed_out(ANSWER_TIME_MAX).outcome_unknown()),
        }
    }
}

impl<'a, P: Protocol> Lane<'a, P> {
    async fn run(mut self) {
        while !is_over() {
            let mut under_way = FuturesOrdered::new();
            let mut is_well = self.identify().await;
            while is_well && !is_over() {
                let records = 1 + thalweg_env::simulation::entropy() % RECORDS_MAX;
                let Ok(batch) = self.batch(records) else { return };
                under_way.push_back(self.send(batch, records));
                if under_way.len() as u64 >= UNDER_WAY {
                    is_well = under_way.next().await.unwrap_or(true);
                }
                pause_between(20, 240).await;
            }
            while under_way.next().await.is_some() {}
            self.identity = None;
            pause_between(50, 200).await;
        }
    }

    /// Says whether it has an identity, or needs none.
    async fn identify(&mut self) -> bool {
        if !self.is_idempotent {
            return true;
        }
        let asked = timeout(ANSWER_TIME_MAX, self.producer.brokers.init_producer()).await;
        let Ok(Some((id, epoch))) = asked else { return false };
        self.identity = Some(Identity { id, epoch, next: 0 });
        true
    }

    /// The next batch, of so many records.
    fn batch(&mut self, records: u64) -> Result<BytesMut, String> {
        let mut builder = BatchBuilder::new(CompressionType::None);
        if let Some(identity) = &mut self.identity {
            builder = builder.producer(identity.id, identity.epoch, Sequence(identity.next));
            identity.next += i32::try_from(records).unwrap_or(0);
        }
        let now = i64::try_from(pace::now().as_millis()).unwrap_or(0);
        for _ in 0..records {
            let value = self.value(self.number);
            let key =
                topics::named(&self.place.topic).is_compacted().then(|| table::key_of(&value));
            let bytes = (key.is_none() || !table::is_tombstone(&value)).then(|| value.to_bytes());
            self.number += 1;
            builder
                .push(
                    Timestamp(WALL_MS + now),
                    key.as_deref().map(str::as_bytes),
                    bytes.as_deref(),
                    &[],
                )
                .map_err(|error| error.to_string())?;
        }
        builder.finish().map_err(|error| error.to_string())
    }

    fn value(&self, number: u64) -> Value {
        Value { place: self.place.clone(), producer: self.producer.id, number }
    }

    /// Sends the batch that was just made, at the first poll, and writes down what became of it. Says whether it is there.
    fn send(&self, batch: BytesMut, records: u64) -> impl Future<Output = bool> + use<'a, P> {
        let (producer, place) = (self.producer, self.place);
        let first = self.number - records;
        let values: Vec<_> = (first..self.number).map(|number| self.value(number)).collect();
        async move {
            let begun = pace::now();
            let answer = producer.call(place, batch).await;
            let ended = pace::now();
            let reported = reported(&answer);
            let what = format!("{place}: {}'s {first}", producer.id);
            match &answer {
                Ok(at) => producer.record.trace.note(format_args!("{what} at {at}")),
                Err(error) => {
                    producer
                        .record
                        .trace
                        .note(format_args!("{what}: {:?} {reported:?}", error.code));
                }
            }
            if matches!(answer, Err(Error { code: ErrorCode::CorruptMessage, .. })) {
                producer.record.wrong(format!("{what} was damaged on its way"));
            }
            let mut history = producer.record.history_of(&place.topic);
            for (position, value) in (0..).zip(values) {
                let outcome = match reported {
                    Reported::Acknowledged(base) => Reported::Acknowledged(base + position),
                    other => other,
                };
                history.sends.push(Send { value, begun, ended, outcome });
            }
            answer.is_ok()
        }
    }
}

fn reported(answer: &Result<i64, Error>) -> Reported {
    match answer {
        Ok(base_offset) => Reported::Acknowledged(*base_offset),
        Err(error) if error.outcome == Outcome::NotApplied => Reported::Failed,
        Err(_) => Reported::Unknown,
    }
}
