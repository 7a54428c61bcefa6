//! What was written to one partition and read from it. Consecutive records share an entry, so memory grows with writes and not with records.

use std::time::Duration;

use bytes::Bytes;
use thalweg_checker::Verdict;
use thalweg_checker::history::{History, Outcome, Place, Reading, Seen, Send, Value};

use crate::records::{self, Fetched};
use crate::step::Problem;

/// Times count from the start of the load.
#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) place: Place,
    /// In the order of the records' numbers, which have no gaps.
    writes: Vec<Write>,
    pub(super) acknowledged: u64,
    pub(super) failed: u64,
    /// The offset after the last acknowledged record.
    pub(super) end: i64,
    pub(super) write_failure: Option<Problem>,
    /// The beginning of the first write since the last acknowledgement.
    pub(super) waiting_since: Option<Duration>,
    /// Its length, and when it began.
    pub(super) longest_pause: (Duration, Duration),
    /// The longest pause that an acknowledgement has ended since this was last taken.
    pub(super) recent_pause: Duration,
    pub(super) follower: Follower,
}

#[derive(Debug)]
struct Write {
    count: u64,
    /// `None` if it was not acknowledged.
    base_offset: Option<i64>,
    begun: Duration,
    ended: Duration,
}

/// What the consumer that follows the partition has read.
#[derive(Debug, Default)]
pub(super) struct Follower {
    /// Each first record, with the number of records that continue it.
    spans: Vec<(Seen, u64)>,
    pub(super) count: u64,
    /// The offset after the last record.
    pub(super) position: Option<i64>,
    /// Why it has read nothing since then.
    pub(super) failure: Option<String>,
}

impl Ledger {
    pub(super) fn new(place: Place) -> Self {
        Self {
            place,
            writes: Vec::new(),
            acknowledged: 0,
            failed: 0,
            end: 0,
            write_failure: None,
            waiting_since: None,
            longest_pause: Default::default(),
            recent_pause: Duration::ZERO,
            follower: Follower::default(),
        }
    }

    /// The next values to write. The write must be acknowledged or fail before the next one begins.
    pub(super) fn begin(&mut self, count: u64, now: Duration) -> Vec<Bytes> {
        self.waiting_since.get_or_insert(now);
        let numbers = (self.acknowledged + self.failed..).take(count as usize);
        numbers.map(|number| records::value(&self.place, number).to_bytes().into()).collect()
    }

    pub(super) fn acknowledge(&mut self, offsets: &[i64], begun: Duration, ended: Duration) {
        for run in offsets.chunk_by(|before, after| before + 1 == *after) {
            let count = run.len() as u64;
            self.writes.push(Write { count, base_offset: Some(run[0]), begun, ended });
            self.acknowledged += count;
            self.end = self.end.max(run[0] + count.cast_signed());
        }
        self.recent_pause = self.recent_pause.max(self.note_pause(ended));
        self.waiting_since = None;
    }

    pub(super) fn fail(&mut self, count: u64, why: Problem, begun: Duration, ended: Duration) {
        self.writes.push(Write { count, base_offset: None, begun, ended });
        self.failed += count;
        self.write_failure = Some(why);
        self.note_pause(ended);
    }

    pub(super) fn follow(&mut self, record: &Fetched) {
        let value = Value::from_bytes(&record.value);
        let seen = Seen { place: self.place.clone(), offset: record.offset, value };
        let follower = &mut self.follower;
        match follower.spans.last_mut() {
            Some((first, count)) if continued(first, *count) == seen => *count += 1,
            _ => follower.spans.push((seen, 1)),
        }
        follower.count += 1;
        (follower.position, follower.failure) = (Some(record.offset + 1), None);
    }

    /// `stored` is all that the partition holds in the end.
    pub(super) fn judge(&self, stored: &[Fetched]) -> Verdict {
        let records =
            self.writes.iter().flat_map(|write| (0..write.count).map(move |n| (write, n)));
        let sends = (0..).zip(records).map(|(number, (write, index))| Send {
            value: records::value(&self.place, number),
            begun: write.begun,
            ended: write.ended,
            outcome: write.base_offset.map_or(Outcome::Unknown, |base_offset| {
                Outcome::Acknowledged(base_offset + index.cast_signed())
            }),
        });
        let spans = self.follower.spans.iter();
        let seen = spans.flat_map(|(first, count)| (0..*count).map(move |n| continued(first, n)));
        thalweg_checker::check(&History {
            sends: sends.collect(),
            readings: vec![Reading { consumer: "the consumer".to_owned(), seen: seen.collect() }],
            drains: vec![records::reading("the last reader", &self.place, stored)],
            ends: Vec::new(),
        })
    }

    fn note_pause(&mut self, now: Duration) -> Duration {
        let since = self.waiting_since.unwrap_or(now);
        self.longest_pause = self.longest_pause.max((now - since, since));
        now - since
    }
}

/// The record that stands `distance` after `first` if nothing is wrong.
fn continued(first: &Seen, distance: u64) -> Seen {
    let mut seen = first.clone();
    seen.offset += distance.cast_signed();
    seen.value.iter_mut().for_each(|value| value.number += distance);
    seen
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Violations;

    fn place() -> Place {
        Place { topic: "load".to_owned(), partition: 0 }
    }

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// A log that holds the records with these numbers.
    fn log(numbers: &[u64]) -> Vec<Fetched> {
        let record = |(offset, number): (i64, &u64)| {
            let value = records::value(&place(), *number).to_bytes().into();
            Fetched { offset, leader_epoch: 0, value }
        };
        (0..).zip(numbers).map(record).collect()
    }

    /// Record 2 fails, and the others are acknowledged at these offsets.
    fn ledger(offsets: [i64; 4]) -> Ledger {
        let mut ledger = Ledger::new(place());
        ledger.begin(2, at(0));
        ledger.acknowledge(&offsets[..2], at(0), at(1));
        ledger.begin(1, at(2));
        ledger.fail(1, Problem::of("broker", "no leader"), at(2), at(5));
        assert_eq!(ledger.begin(2, at(6))[0], log(&[3])[0].value);
        ledger.acknowledge(&offsets[2..], at(6), at(7));
        ledger
    }

    fn violations(offsets: [i64; 4], followed: &[u64], stored: &[u64]) -> [usize; 3] {
        let (mut ledger, mut found) = (ledger(offsets), Violations::default());
        log(followed).iter().for_each(|record| ledger.follow(record));
        found.add(&ledger.judge(&log(stored)));
        assert_eq!(found.other, 0);
        [found.lost, found.doubled, found.reordered]
    }

    #[test]
    fn a_failed_write_may_be_stored_or_not() {
        assert_eq!(violations([0, 1, 2, 3], &[0, 1, 3, 4], &[0, 1, 3, 4]), [0, 0, 0]);
        assert_eq!(violations([0, 1, 3, 4], &[0, 1, 2], &[0, 1, 2, 3, 4]), [0, 0, 0]);
    }

    #[test]
    fn lost_doubled_and_reordered_records_are_counted() {
        assert_eq!(violations([0, 1, 2, 3], &[], &[0, 1]), [2, 0, 0]);
        assert_eq!(violations([0, 1, 2, 3], &[], &[0, 1, 3, 4, 4]), [0, 1, 0]);
        assert_eq!(violations([0, 1, 3, 2], &[], &[0, 1, 4, 3]), [0, 0, 1]);
    }

    #[test]
    fn a_record_that_only_the_consumer_has_seen_is_lost_too() {
        assert_eq!(violations([0, 1, 2, 3], &[0, 1, 3, 4, 2], &[0, 1, 3, 4]), [1, 0, 0]);
    }

    #[test]
    fn a_pause_lasts_through_failed_writes() {
        assert_eq!(ledger([0, 1, 2, 3]).longest_pause, (at(5), at(2)));
    }

    #[test]
    fn consecutive_records_take_one_entry() {
        let mut ledger = ledger([0, 1, 2, 3]);
        log(&[0, 1, 3, 4]).iter().for_each(|record| ledger.follow(record));
        assert_eq!((ledger.writes.len(), ledger.follower.spans.len()), (3, 2));
    }
}
