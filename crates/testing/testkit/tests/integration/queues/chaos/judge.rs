//! What the clients saw, and whether it keeps the promises.
//!
//! Only a confirmed verdict proves that its worker held the record from the delivery until then. So most rules are judged by those.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant, SystemTime};

use serde_json::Value;
use thalweg_proto::queue::v1::{self as proto, Verdict};
use thalweg_rpc::Error;

use super::{BACKOFF, DELIVERIES_MAX, GROUPS, KEYED, LOCK, TOPICS};

/// More copies of one letter than changes of leader can explain.
const LETTER_COPIES_MAX: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Good,
    /// Takes longer than a lock.
    Slow,
    /// Succeeds at its third delivery.
    Flaky,
    /// Is always released.
    Poison,
    Rejected,
    /// Its first delivery is never answered.
    Dropped,
    Aborted,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Job {
    pub(super) number: u64,
    pub(super) fate: Fate,
    pub(super) due_ms: u64,
}

/// A group, a topic, a partition and an offset.
type Spot = (String, String, i64, i64);

#[derive(Debug)]
struct Delivery {
    spot: Spot,
    key: Vec<u8>,
    job: Job,
    count: u32,
    /// It was granted between these two.
    since: Instant,
    at: Instant,
    at_ms: u64,
    said: Option<(Verdict, Instant)>,
    confirmed_at: Option<Instant>,
}

#[derive(Default)]
pub(super) struct History {
    /// The acknowledged jobs of the topics that keep every record.
    written: Vec<u64>,
    deliveries: Vec<Delivery>,
    /// A real client would give up at these.
    lasting_errors: Vec<Error>,
}

pub(super) fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as u64
}

impl History {
    pub(super) fn note(&mut self, error: Error) {
        self.lasting_errors.extend((!error.retriable).then_some(error));
    }

    pub(super) fn written(&mut self, topic: &str, number: u64) {
        self.written.extend(is_kept(topic).then_some(number));
    }

    /// Returns the delivery's place, how long its work takes, and its verdict.
    pub(super) fn delivered(
        &mut self,
        group: &str,
        delivery: &proto::Delivery,
        since: Instant,
    ) -> (usize, Duration, Option<Verdict>) {
        let record = delivery.record.clone().unwrap_or_default();
        let (job, count) =
            (Job::of(&String::from_utf8_lossy(record.value())), delivery.delivery_count);
        self.deliveries.push(Delivery {
            spot: (group.into(), delivery.topic.clone(), delivery.partition.into(), record.offset),
            key: record.key().into(),
            job,
            count,
            since,
            at: Instant::now(),
            at_ms: now_ms(),
            said: None,
            confirmed_at: None,
        });
        let verdict = match (job.fate, count) {
            (Fate::Dropped, 1) => None,
            (Fate::Poison, _) | (Fate::Flaky, ..3) => Some(Verdict::Release),
            (Fate::Rejected, _) => Some(Verdict::Reject),
            _ => Some(Verdict::Accept),
        };
        let time = if job.fate == Fate::Slow {
            LOCK * 3 / 2
        } else {
            Duration::from_millis(job.number % 200)
        };
        (self.deliveries.len() - 1, time, verdict)
    }

    pub(super) fn said(&mut self, place: usize, verdict: Verdict) {
        self.deliveries[place].said = Some((verdict, Instant::now()));
    }

    pub(super) fn confirmed(&mut self, place: usize) {
        self.deliveries[place].confirmed_at = Some(Instant::now());
    }

    /// `worked` has the kept topics when the groups had finished them, and `redriven` after all letters were sent back.
    pub(super) fn judge(&self, worked: &[Value], letters: &[Value], redriven: &[Value]) {
        assert!(self.lasting_errors.is_empty(), "{:?}", self.lasting_errors);
        let mut spots = BTreeMap::<Spot, (Vec<&Delivery>, Vec<&Value>)>::new();
        self.deliveries.iter().for_each(|it| spots.entry(it.spot.clone()).or_default().0.push(it));
        letters.iter().for_each(|it| spots.entry(spot_of(it)).or_default().1.push(it));
        for (spot, (deliveries, letters)) in &spots {
            let fault =
                fault_of_deliveries(deliveries).or_else(|| fault_of_letters(deliveries, letters));
            assert_eq!(fault, None, "{spot:?}: {deliveries:#?} {letters:?}");
        }
        let mut expected: BTreeMap<u64, usize> = self.written.iter().map(|it| (*it, 1)).collect();
        for (record, group) in worked.iter().flat_map(|it| GROUPS.map(|group| (it, group))) {
            let [partition, offset] =
                ["partition", "offset"].map(|it| record[it].as_i64().unwrap_or(-1));
            let spot = (group.to_owned(), text(&record["topic"]).to_owned(), partition, offset);
            let (job, (deliveries, letters)) =
                (Job::of(text(&record["value"])), &*spots.entry(spot).or_default());
            assert!(
                deliveries.iter().all(|it| it.job == job),
                "not the log's {record}: {deliveries:?}"
            );
            let is_accepted = deliveries.iter().any(|it| it.has_said(Verdict::Accept));
            assert!(
                is_accepted || !letters.is_empty(),
                "Q4: {group} has lost {record}: {deliveries:?}"
            );
            expected
                .entry(job.number)
                .and_modify(|count| *count += usize::from(!letters.is_empty()));
        }
        let mut stored = BTreeMap::new();
        redriven
            .iter()
            .for_each(|it| *stored.entry(Job::of(text(&it["value"])).number).or_default() += 1);
        for (number, count) in expected {
            assert_eq!(
                stored.get(&number),
                Some(&count),
                "job {number} once, and once for each letter"
            );
        }
        self.judge_order();
        let confirmed =
            |verdict| self.deliveries.iter().filter(|it| it.is_confirmed(verdict)).count();
        let counts = [Verdict::Accept, Verdict::Release, Verdict::Reject].map(confirmed);
        println!(
            "{} deliveries, {counts:?} accepted, released and rejected, {} letters",
            self.deliveries.len(),
            letters.len()
        );
        assert!(counts.iter().all(|count| *count > 0), "the run did too little to tell");
    }

    fn judge_order(&self) {
        let mut last = BTreeMap::<_, &Delivery>::new();
        for next in
            self.deliveries.iter().filter(|it| it.spot.0 == KEYED && it.confirmed_at.is_some())
        {
            if let Some(before) = last.insert((&next.spot.1, next.spot.2, &next.key), next) {
                let has_ended = before.said.is_some_and(|(_, at)| at <= next.at);
                assert!(
                    has_ended && before.spot.3 <= next.spot.3,
                    "Q3: {before:?} and then {next:?}"
                );
            }
        }
    }
}

fn fault_of_deliveries(all: &[&Delivery]) -> Option<&'static str> {
    let counts: BTreeSet<_> = all.iter().map(|it| it.count).collect();
    let is_final =
        |it: &Delivery| it.is_confirmed(Verdict::Accept) || it.is_confirmed(Verdict::Reject);
    let any_pair = |breaks: &dyn Fn(&Delivery, &Delivery) -> bool| {
        all.iter()
            .any(|one| all.iter().any(|other| !std::ptr::eq(*one, *other) && breaks(one, other)))
    };
    let is_later =
        |one: &Delivery, other: &Delivery| one.confirmed_at.is_some_and(|at| at < other.since);
    let is_too_soon = |one: &Delivery, other: &Delivery| {
        // Clocks count whole milliseconds.
        one.said.is_some_and(|(_, at)| {
            other.at + Duration::from_millis(2) < at + BACKOFF && other.at > at
        })
    };
    let faults = [
        (all.iter().any(|it| it.job.fate == Fate::Aborted), "an aborted job was delivered"),
        (any_pair(&|one, other| is_final(one) && is_final(other)), "Q1: it was finished twice"),
        (any_pair(&|one, other| is_final(one) && is_later(one, other)), "Q1: it came again"),
        (counts.iter().any(|count| !(1..=DELIVERIES_MAX).contains(count)), "Q5: beyond the limit"),
        (counts.len() < all.len() && all[0].spot.0 == KEYED, "Q5: a delivery was not counted"),
        (
            any_pair(&|one, other| is_later(one, other) && other.count <= one.count),
            "Q5: the count fell",
        ),
        (all.iter().any(|it| it.at_ms < it.job.due_ms), "Q6: it came before its time"),
        (
            any_pair(&|one, other| {
                one.is_confirmed(Verdict::Release)
                    && other.count > one.count
                    && is_too_soon(one, other)
            }),
            "Q6: it came before its backoff",
        ),
    ];
    faults.into_iter().find(|it| it.0).map(|it| it.1)
}

fn fault_of_letters(all: &[&Delivery], letters: &[&Value]) -> Option<&'static str> {
    let is_given_up = |it: &&Delivery| {
        it.is_confirmed(Verdict::Reject)
            || it.is_confirmed(Verdict::Release) && it.count == DELIVERIES_MAX
    };
    let Some(first) = letters.first() else {
        return all.iter().any(is_given_up).then_some("Q4: it has no letter");
    };
    let is_used_up = header(first, "delivery.count") == DELIVERIES_MAX.to_string();
    let is_other = |letter: &&Value| match letter["value"].as_str() {
        Some(copy) => all.iter().any(|it| it.job != Job::of(copy)),
        None => is_kept(header(letter, "topic")),
    };
    let faults = [
        (all.iter().any(|it| it.is_confirmed(Verdict::Accept)), "it was accepted and has a letter"),
        (
            !is_used_up && !all.iter().any(|it| it.has_said(Verdict::Reject)),
            "its letter has no reason",
        ),
        (letters.iter().any(is_other), "its letter has another job, or none"),
        (letters.len() > LETTER_COPIES_MAX, "its letter was written too often"),
    ];
    faults.into_iter().find(|it| it.0).map(|it| it.1)
}

fn is_kept(topic: &str) -> bool {
    TOPICS[..2].iter().any(|(name, _)| *name == topic)
}

fn spot_of(letter: &Value) -> Spot {
    let [partition, offset] =
        ["partition", "offset"].map(|it| header(letter, it).parse().expect("a number"));
    (header(letter, "group").into(), header(letter, "topic").into(), partition, offset)
}

fn header<'a>(letter: &'a Value, name: &str) -> &'a str {
    let (mut headers, name) =
        (letter["headers"].as_array().into_iter().flatten(), format!("__dlq.errors.{name}"));
    headers.find(|it| it["key"] == name).map_or("", |it| text(&it["value"]))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Delivery {
    fn has_said(&self, verdict: Verdict) -> bool {
        self.said.is_some_and(|(said, _)| said == verdict)
    }

    fn is_confirmed(&self, verdict: Verdict) -> bool {
        self.has_said(verdict) && self.confirmed_at.is_some()
    }
}

impl Job {
    fn of(value: &str) -> Self {
        use Fate::{Aborted, Dropped, Flaky, Good, Poison, Rejected, Slow};
        let numbers: Vec<u64> = value.split(' ').map(|it| it.parse().expect("a number")).collect();
        let fate = [Good, Slow, Flaky, Poison, Rejected, Dropped, Aborted][numbers[1] as usize];
        Self { number: numbers[0], fate, due_ms: numbers[2] }
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.number, self.fate as u8, self.due_ms)
    }
}
