//! Readers: some follow while others write and ask where logs end; in the end one reads everything there is.

use std::sync::Arc;
use std::time::Duration;

use thalweg_record::{Batches, DecompressLimits, records};
use thalweg_routes::{
    Bounds, BrokerPort, FetchCall, FetchPartition, Fetched, FetchedPartition, OffsetQuery,
    RoutedBrokers, Wanted,
};
use thalweg_testkit::history::{End, Place, Reading, Seen, Value};
use thalweg_types::{ErrorCode, IsolationLevel, LeaderEpoch, Offset};
use tokio::time::{Instant, timeout};

use super::{Record, is_over, name_of, pause_between};

/// Of one answer.
const BYTES_MAX: usize = 64 << 10;

/// How long an answer may wait for records.
const WAIT_MAX: Duration = Duration::from_millis(400);

/// After which nobody waits for an answer any more.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);

/// One reader's place in one partition.
struct Position {
    place: Place,
    next: i64,
    seen: Vec<Seen>,
}

/// A reader that reads while others write.
pub(super) struct Follower {
    pub(super) reader: String,
    /// Where it is; empty to read from leaders.
    pub(super) rack: String,
    pub(super) places: Vec<Place>,
}

impl Follower {
    /// Reads until faults are over, and asks now and then where the logs end.
    pub(super) async fn follow(self, brokers: Arc<RoutedBrokers>, record: Record) {
        let Self { reader, rack, places } = self;
        let mut positions: Vec<_> = places.into_iter().map(Position::new).collect();
        while !is_over() {
            if !fetch((&reader, &rack), &brokers, &mut positions, &record).await {
                pause_between(50, 150).await;
            }
            let drawn = thalweg_env::simulation::entropy();
            if drawn.is_multiple_of(8) {
                let at = (drawn >> 32) % positions.len() as u64;
                ask_for_end(&brokers, &positions[at as usize].place, &record).await;
            }
            pause_between(1, 20).await;
        }
        let mut history = record.history.lock();
        let readings = positions
            .into_iter()
            .map(|position| Reading { consumer: reader.clone(), seen: position.seen });
        history.readings.extend(readings);
    }
}

/// Where the log ends, if anybody says so.
async fn ask_for_end(brokers: &RoutedBrokers, place: &Place, record: &Record) -> Option<i64> {
    let (topic, partition) = name_of(place);
    let begun = Record::now();
    let asking =
        brokers.list_offset(topic, partition, OffsetQuery::Latest, IsolationLevel::ReadUncommitted);
    let Ok(Ok(Some(end))) = timeout(ANSWER_TIME_MAX, asking).await else { return None };
    let offset = end.offset.0;
    record.trace.note(format_args!("{place} ends at {offset}"));
    record.history.lock().ends.push(End { place: place.clone(), begun, offset });
    Some(offset)
}

/// Reads everything there is, when nobody writes any more.
pub(crate) async fn drain(
    brokers: &RoutedBrokers,
    place: Place,
    until: Instant,
    record: &Record,
) -> Result<(), String> {
    let mut end = None;
    let mut positions = [Position::new(place)];
    while Instant::now() < until {
        if end.is_none() {
            end = ask_for_end(brokers, &positions[0].place, record).await;
        }
        fetch(("drain", ""), brokers, &mut positions, record).await;
        let [position] = &mut positions;
        if end.is_some_and(|end| position.next >= end) {
            let seen = std::mem::take(&mut position.seen);
            let reading = Reading { consumer: "drain".to_owned(), seen };
            record.history.lock().drains.push(reading);
            return Ok(());
        }
        pause_between(10, 50).await;
    }
    let [Position { place, next, .. }] = &positions;
    Err(format!("V1: {place} cannot be read to its end {end:?}, only to {next}"))
}

/// Says whether every partition gave an answer.
async fn fetch(
    (reader, rack): (&str, &str),
    brokers: &RoutedBrokers,
    positions: &mut [Position],
    record: &Record,
) -> bool {
    let call = FetchCall {
        partitions: positions.iter().map(Position::wanted).collect(),
        bounds: Bounds {
            min_bytes: 1,
            max_bytes: BYTES_MAX,
            max_wait: WAIT_MAX,
            isolation: IsolationLevel::ReadUncommitted,
        },
        rack: rack.to_owned(),
    };
    let Ok(Ok(answers)) = timeout(ANSWER_TIME_MAX, brokers.fetch(call)).await else {
        return false;
    };
    let mut is_whole = true;
    for (position, FetchedPartition { result, .. }) in positions.iter_mut().zip(answers) {
        match result {
            Ok(fetched) => position.take(reader, &fetched, record),
            Err(error) => {
                is_whole = false;
                let Position { place, next, .. } = position;
                let what = format!("{reader}: {place} at {next}: {:?}", error.code);
                if error.code == ErrorCode::OffsetOutOfRange {
                    record.wrong(format!("I9: {what}"));
                } else {
                    record.trace.note(what);
                }
            }
        }
    }
    is_whole
}

impl Position {
    fn new(place: Place) -> Self {
        Self { place, next: 0, seen: Vec::new() }
    }

    fn wanted(&self) -> FetchPartition {
        let (topic, partition) = name_of(&self.place);
        FetchPartition {
            topic,
            partition,
            wanted: Wanted {
                offset: Offset(self.next),
                max_bytes: BYTES_MAX,
                reader_epoch: LeaderEpoch::NONE,
            },
        }
    }

    fn take(&mut self, reader: &str, fetched: &Fetched, record: &Record) {
        let before = self.next;
        for bytes in &fetched.batches {
            for batch in Batches::new(bytes) {
                let read = batch.and_then(|(_, batch)| self.take_batch(batch));
                if let Err(error) = read {
                    let Self { place, next, .. } = self;
                    record.wrong(format!("{reader}: {place} at {next} is damaged: {error}"));
                    return;
                }
            }
        }
        if self.next > before {
            record.trace.note(format_args!("{reader}: {} up to {}", self.place, self.next));
        }
    }

    fn take_batch(&mut self, batch: &[u8]) -> Result<(), thalweg_record::BatchError> {
        for found in records(batch, &DecompressLimits::default())?.iter() {
            let found = found?;
            // A batch is given whole, from its first record on.
            if found.offset.0 < self.next {
                continue;
            }
            self.next = found.offset.0 + 1;
            let value = found.value.and_then(Value::from_bytes);
            self.seen.push(Seen { place: self.place.clone(), offset: found.offset.0, value });
        }
        Ok(())
    }
}
