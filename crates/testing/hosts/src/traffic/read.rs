//! Readers: some follow while others write and ask where logs end; in the end one reads everything there is.

use std::time::Duration;

use bytes::Bytes;
use thalweg_record::{BatchHeader, Batches, DecompressLimits, records, verify_crc};
use thalweg_testkit::history::{End, Place, Reading, Seen, Value};
use thalweg_types::ErrorCode;
use tokio::time::{Instant, timeout};

use super::Record;
use super::protocol::Protocol;
use crate::pace::{self, is_over, pause_between};
use crate::table::Table;
use crate::topics::{self, Topic};

/// How long a reader waits for an answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);

/// Enough to cross the ended segments of most logs.
const REREAD_FETCHES_MAX: usize = 6;

/// One reader's place in one partition.
struct Position {
    place: Place,
    next: i64,
    seen: Vec<Seen>,
    table: Table,
}

/// Reads a topic until the faults are over, and sometimes asks where a log ends.
pub(super) async fn follow(id: u32, brokers: impl Protocol, topic: &Topic, record: Record) {
    let reader = format!("reader-{id}");
    let mut positions: Vec<_> = topic.places().into_iter().map(Position::new).collect();
    while !is_over() {
        if !fetch(&reader, &brokers, &mut positions, &record).await {
            pause_between(50, 150).await;
        }
        let drawn = thalweg_env::simulation::entropy();
        if drawn.is_multiple_of(8) {
            let at = (drawn >> 32) % positions.len() as u64;
            ask_for_end(&brokers, &positions[at as usize].place, &record).await;
        }
        pause_between(1, 20).await;
    }
    let mut history = record.history_of(topic.name);
    let readings = positions
        .into_iter()
        .map(|position| Reading { consumer: reader.clone(), seen: position.seen });
    history.readings.extend(readings);
}

/// Reads a topic from its start again and again, so that compacted and damaged segments are read too.
pub(super) async fn reread(id: u32, brokers: impl Protocol, topic: &Topic, record: Record) {
    let reader = format!("rereader-{id}");
    let progress = |positions: &[Position]| positions.iter().map(|it| it.next).sum::<i64>();
    while !is_over() {
        let mut positions: Vec<_> = topic.places().into_iter().map(Position::new).collect();
        for _ in 0..REREAD_FETCHES_MAX {
            let before = progress(&positions);
            fetch(&reader, &brokers, &mut positions, &record).await;
            if progress(&positions) == before || is_over() {
                break;
            }
        }
        pause_between(500, 1_500).await;
    }
}

/// Where the log ends, if anybody says so.
async fn ask_for_end(brokers: &impl Protocol, place: &Place, record: &Record) -> Option<i64> {
    let begun = pace::now();
    let offset = timeout(ANSWER_TIME_MAX, brokers.latest_offset(place)).await.ok()??;
    record.trace.note(format_args!("{place} ends at {offset}"));
    record.history_of(&place.topic).ends.push(End { place: place.clone(), begun, offset });
    Some(offset)
}

/// Reads everything there is, when nobody writes any more.
pub(super) async fn drain(
    reader: &str,
    brokers: &impl Protocol,
    place: Place,
    until: Instant,
    record: &Record,
) -> Result<(Reading, Table), String> {
    let mut end = None;
    let mut positions = [Position::new(place)];
    while Instant::now() < until {
        if end.is_none() {
            end = ask_for_end(brokers, &positions[0].place, record).await;
        }
        fetch(reader, brokers, &mut positions, record).await;
        let [position] = &mut positions;
        if end.is_some_and(|end| position.next >= end) {
            let seen = std::mem::take(&mut position.seen);
            return Ok((
                Reading { consumer: reader.to_owned(), seen },
                std::mem::take(&mut position.table),
            ));
        }
        pause_between(10, 50).await;
    }
    let [Position { place, next, .. }] = &positions;
    Err(format!("V1: {reader} cannot read {place} to its end {end:?}, only to {next}"))
}

/// Says whether every partition gave an answer.
async fn fetch(
    reader: &str,
    brokers: &impl Protocol,
    positions: &mut [Position],
    record: &Record,
) -> bool {
    let wanted: Vec<_> = positions.iter().map(|one| (&one.place, one.next)).collect();
    let Ok(answers) = timeout(ANSWER_TIME_MAX, brokers.fetch(&wanted)).await else {
        return false;
    };
    let mut is_whole = true;
    for (position, result) in positions.iter_mut().zip(answers) {
        match result {
            Ok(fetched) => position.take(reader, &fetched, record),
            Err(code) => {
                is_whole = false;
                let Position { place, next, .. } = position;
                let what = format!("{reader}: {place} at {next}: {code:?}");
                if code == ErrorCode::OffsetOutOfRange {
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
        Self { place, next: 0, seen: Vec::new(), table: Table::default() }
    }

    fn take(&mut self, reader: &str, fetched: &[Bytes], record: &Record) {
        let before = self.next;
        for bytes in fetched {
            for batch in Batches::new(bytes) {
                let read = batch.and_then(|(header, batch)| {
                    verify_crc(batch, &header)?;
                    self.check_header(reader, &header, record);
                    self.take_batch(batch)
                });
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

    /// No checksum covers the base offset and the leader epoch, so they are compared with earlier reads (D2).
    fn check_header(&self, reader: &str, header: &BatchHeader, record: &Record) {
        let (place, base_offset, epoch) = (&self.place, header.base_offset, header.leader_epoch);
        let first_read = *record.epochs.lock().entry((place.clone(), base_offset)).or_insert(epoch);
        let is_next = header.last_offset().0 >= self.next
            && (base_offset.0 <= self.next || topics::named(&place.topic).is_compacted());
        if header.is_empty() || epoch != first_read || !is_next {
            record.wrong(format!(
                "{reader}: {place} at {} returns a wrong batch: {header:?}",
                self.next
            ));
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
            self.table.apply(&found);
            let value = found.value.and_then(Value::from_bytes);
            self.seen.push(Seen { place: self.place.clone(), offset: found.offset.0, value });
        }
        Ok(())
    }
}
