//! Records that are written and read by either protocol, and their form for the checker.

pub(crate) mod read;
pub(crate) mod write;

use std::fmt;

use bytes::Bytes;
use thalweg_checker::history::{History, Outcome, Place, Reading, Seen, Send, Value};
use thalweg_checker::{Kind, Verdict};
use thalweg_client::Topic;

use crate::report::Violations;
use crate::run::Run;
use crate::step::{Fault, Problem};
use write::Writer;

/// What a check writes to one partition.
const SAMPLE_COUNT: u64 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Protocol {
    #[display("gRPC")]
    Grpc,
    Kafka,
}

/// A record that was read.
#[derive(Debug, Clone)]
pub(crate) struct Fetched {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) value: Bytes,
}

/// A few records that one partition has acknowledged.
pub(crate) struct Sample {
    place: Place,
    pub(crate) sends: Vec<Send>,
}

impl Protocol {
    pub(crate) fn other(self) -> Self {
        match self {
            Self::Grpc => Self::Kafka,
            Self::Kafka => Self::Grpc,
        }
    }
}

impl Sample {
    pub(crate) async fn write(
        run: &Run<'_>,
        protocol: Protocol,
        service: &str,
        place: &Place,
    ) -> Result<Self, Problem> {
        let values: Vec<_> = (0..SAMPLE_COUNT).map(|number| value(place, number)).collect();
        let bytes: Vec<Bytes> = values.iter().map(|value| value.to_bytes().into()).collect();
        let offsets = Writer::open(run, protocol).await?.write(run, service, place, &bytes).await?;
        // They were sent together, so their times say nothing about their order.
        let (begun, ended) = Default::default();
        let send =
            |(value, offset)| Send { value, begun, ended, outcome: Outcome::Acknowledged(offset) };
        Ok(Self {
            place: place.clone(),
            sends: values.into_iter().zip(offsets).map(send).collect(),
        })
    }

    /// Fails unless `fetched` is exactly what was written.
    pub(crate) fn expect(&self, service: &str, fetched: &[Fetched]) -> Result<(), Problem> {
        let drains = vec![reading("the reader", &self.place, fetched)];
        let history = History { sends: self.sends.clone(), drains, ..History::default() };
        expect_sound(service, &thalweg_checker::check(&history))
    }
}

/// The record with this number among those for one partition, which has one writer.
pub(crate) fn value(place: &Place, number: u64) -> Value {
    Value { place: place.clone(), producer: 0, number }
}

pub(crate) fn reading(consumer: &str, place: &Place, fetched: &[Fetched]) -> Reading {
    let seen = fetched.iter().map(|record| Seen {
        place: place.clone(),
        offset: record.offset,
        value: Value::from_bytes(&record.value),
    });
    Reading { consumer: consumer.to_owned(), seen: seen.collect() }
}

pub(crate) fn expect_sound(service: &str, verdict: &Verdict) -> Result<(), Problem> {
    let Some(first) = verdict.violations.first() else { return Ok(()) };
    let mut violations = Violations::default();
    violations.add(verdict);
    Err(Problem::of(service, format!("{violations}, such as {first}")))
}

/// The topic as the Kafka client names it.
pub(crate) fn topic(name: &str) -> Result<Topic, Fault> {
    Topic::new(name).map_err(|error| Fault::wrong(error.to_string()))
}

impl Violations {
    pub(crate) fn add(&mut self, verdict: &Verdict) {
        for violation in &verdict.violations {
            *match violation.kind {
                Kind::Lost => &mut self.lost,
                Kind::Duplicate => &mut self.doubled,
                Kind::SendOrder | Kind::RealTimeOrder | Kind::PollBack => &mut self.reordered,
                _ => &mut self.other,
            } += 1;
        }
    }
}

impl fmt::Display for Violations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { lost, doubled, reordered, other } = self;
        let counts = [
            (lost, "lost"),
            (doubled, "doubled"),
            (reordered, "reordered"),
            (other, "otherwise wrong"),
        ];
        let found = counts.iter().filter(|(count, _)| **count > 0);
        let found: Vec<_> = found.map(|(count, what)| format!("{count} {what}")).collect();
        write!(f, "records are wrong: {}", found.join(", "))
    }
}

impl From<thalweg_client::Record> for Fetched {
    fn from(record: thalweg_client::Record) -> Self {
        let value = record.value.unwrap_or_default();
        Self { offset: record.offset.0, leader_epoch: record.leader_epoch.0, value }
    }
}

impl From<thalweg_proto::consumer::v1::Record> for Fetched {
    fn from(record: thalweg_proto::consumer::v1::Record) -> Self {
        let value = record.value.unwrap_or_default();
        Self { offset: record.offset, leader_epoch: record.leader_epoch, value }
    }
}
