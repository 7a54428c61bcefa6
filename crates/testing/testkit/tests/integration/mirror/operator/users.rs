//! The users' programs, and a judge who knows only what they did and saw. It has no exception for any state of the mirror.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_testkit::{Client, Operator as _, Server, finish};

use crate::mirror::kafka_source::inspector::{Inspector, Isolation};
use crate::mirror::kafka_source::writers::Background;
use Side::{Here, Kafka};

pub(super) const ORDERS: &str = "orders";
pub(super) const INVOICES: &str = "invoices";
pub(super) const CLICKS: &str = "clicks";
pub(super) const SCRATCH: &str = "scratch";

/// Writes an invoice for each order.
pub(super) const BILLING: &str = "billing";
/// Reads a topic of each file.
pub(super) const AUDIT: &str = "audit";
/// Never leaves Kafka.
pub(super) const NIGHTLY: &str = "nightly";

type Name = &'static str;
type Values = BTreeSet<String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Kafka,
    Here,
}

pub(super) struct Users {
    producers: BTreeMap<Name, Background<()>>,
    sides: [Inspector; 2],
    writer: Writer,
    topics: BTreeMap<Name, Topic>,
    groups: BTreeMap<(Name, Name), Group>,
    /// It was deleted here, and must stay so.
    is_scratch_deleted: bool,
    /// How many invoices an order may have beyond the first, because a forced return has announced that, or an old instance wrote them.
    repeats: BTreeMap<String, usize>,
    /// The orders that an old instance has billed again. Only Kafka may have those invoices, until it owns the topic again.
    billed_again: Vec<String>,
}

#[derive(Clone)]
struct Writer {
    program: PathBuf,
    addresses: [String; 2],
    acknowledged: Arc<Mutex<BTreeMap<Name, Vec<String>>>>,
}

struct Topic {
    home: Side,
    /// While it is Kafka's own: Kafka's end less the number of acknowledged records.
    surplus: Option<i64>,
    /// While it is promoted without a way back: what Kafka has.
    left: Option<Values>,
    /// What Kafka's retention has taken, and what was announced to be lost.
    expired: Values,
    lost: Values,
    /// What Thalweg was seen to have.
    history: Values,
    /// On each side, if somebody has set it there.
    retention: [Option<&'static str>; 2],
}

struct Group {
    place: Side,
    /// Its offset on Kafka, while it is there.
    left_at: Option<i64>,
    done: Values,
}

impl Side {
    pub(super) fn other(self) -> Self {
        if self == Here { Kafka } else { Here }
    }
}

impl Writer {
    /// Without a value, it makes a new one. The lock is held, so that the judge never sees a record before it is counted.
    fn write(&self, side: Side, topic: Name, value: Option<&str>) {
        let mut all = self.acknowledged.lock();
        let values = all.entry(topic).or_default();
        let value = value.map_or_else(|| format!("{topic} {}", values.len()), str::to_owned);
        let mut command = Command::new(&self.program);
        finish(
            command.args(["produce", topic, "--kafka", &self.addresses[side as usize]]),
            value.as_bytes(),
        )
        .expect_success();
        values.push(value);
    }
}

impl Users {
    pub(super) fn start(java: Client, addresses: [String; 2], server: &Server) -> Self {
        let sides = addresses.each_ref().map(|it| Inspector::start(java, it));
        let writer = Writer {
            program: server.command_of("").get_program().into(),
            addresses,
            acknowledged: Arc::default(),
        };
        let (producers, topics, groups, is_scratch_deleted, repeats, billed_again) =
            Default::default();
        let mut users = Self {
            producers,
            sides,
            writer,
            topics,
            groups,
            is_scratch_deleted,
            repeats,
            billed_again,
        };
        users.on(Kafka).ask("create scratch 1");
        for name in [ORDERS, INVOICES, CLICKS] {
            users.on(Kafka).ask(&format!("create {name} 1 retention.ms=86400000"));
            users.writer.write(Kafka, name, None);
            let (left, expired, lost, history) = Default::default();
            users.topics.insert(
                name,
                Topic {
                    home: Kafka,
                    surplus: None,
                    expired,
                    lost,
                    history,
                    left,
                    retention: [Some("86400000"), None],
                },
            );
            users.move_topics(&[name], Kafka);
        }
        for key @ (group, topic) in
            [(BILLING, ORDERS), (AUDIT, ORDERS), (AUDIT, CLICKS), (NIGHTLY, ORDERS)]
        {
            users.commit(Kafka, group, topic, 0);
            users.groups.insert(key, Group { place: Kafka, left_at: Some(0), done: Values::new() });
        }
        users
    }

    pub(super) fn home(&self, topic: Name) -> Side {
        self.topics[topic].home
    }

    pub(super) fn place(&self, group: Name, topic: Name) -> Side {
        self.groups[&(group, topic)].place
    }

    pub(super) fn is_further_here(&mut self, group: Name, topic: Name) -> bool {
        self.committed(Here, group, topic) > self.committed(Kafka, group, topic)
    }

    /// Each group does up to `count` records where it runs.
    pub(super) fn work(&mut self, count: usize) {
        for (key @ (name, topic), side) in
            Vec::from_iter(self.groups.iter().map(|(key, it)| (*key, it.place)))
        {
            let from = self
                .committed(side, name, topic)
                .unwrap_or_else(|| panic!("{name} has no offset in {side:?}"));
            let due = Vec::from_iter(
                self.read(side, topic).into_iter().filter(|it| it.0 >= from).take(count),
            );
            let Some(next) = due.last().map(|it| it.0 + 1) else { continue };
            due.iter()
                .filter(|_| name == BILLING)
                .for_each(|it| self.writer.write(side, INVOICES, Some(&it.1)));
            self.commit(side, name, topic, next);
            let group = self.groups.get_mut(&key).unwrap();
            assert!(
                group.left_at.is_none_or(|it| it == from),
                "{name} was moved on Kafka, to {from}"
            );
            group.left_at = (side == Kafka).then_some(next);
            group.done.extend(due.into_iter().map(|it| it.1));
        }
    }

    pub(super) fn try_nightly_here(&mut self) {
        let (_, end) = self.on(Here).bounds(ORDERS, 0).unwrap();
        self.commit(Here, NIGHTLY, ORDERS, end);
    }

    pub(super) fn forget_nightly_here(&mut self) {
        // It may be gone already.
        self.on(Here).attempt("forget nightly").ok();
    }

    pub(super) fn reset_nightly(&mut self) {
        self.commit(Kafka, NIGHTLY, ORDERS, 0);
        self.groups.insert(
            (NIGHTLY, ORDERS),
            Group { place: Kafka, left_at: Some(0), done: Values::new() },
        );
    }

    pub(super) fn write_astray(&mut self, topic: Name) {
        self.writer.write(Kafka, topic, None);
        if self.topics[topic].left.is_some() {
            self.leave_kafka(&[topic]);
        }
    }

    pub(super) fn bill_again_on_kafka(&mut self) {
        self.work(usize::MAX);
        let (_, order) = self.read(Kafka, ORDERS).swap_remove(0);
        self.writer.write(Kafka, INVOICES, Some(&order));
        self.billed_again.push(order);
        if self.topics[INVOICES].left.is_some() {
            self.leave_kafka(&[INVOICES]);
        }
    }

    pub(super) fn write_once_more(&mut self) {
        [ORDERS, CLICKS].into_iter().for_each(|it| self.writer.write(self.home(it), it, None));
        self.work(2);
    }

    /// The team now keeps its clicks for ever, and Kafka's shorter retention takes what the group there is past.
    pub(super) fn keep_history_only_here(&mut self) {
        self.on(Here).ask("configure clicks retention.ms -1");
        self.on(Kafka).ask("configure clicks retention.ms 3600000");
        let start = self.committed(Kafka, AUDIT, CLICKS).unwrap();
        let expired = self.read(Kafka, CLICKS).into_iter().filter(|it| it.0 < start);
        self.on(Kafka).ask(&format!("trim clicks 0 {start}"));
        let topic = self.topics.get_mut(CLICKS).unwrap();
        topic.retention = [Some("3600000"), Some("-1")];
        topic.expired.extend(expired.map(|it| it.1));
    }

    pub(super) fn delete_scratch(&mut self, side: Side) {
        self.is_scratch_deleted |= self.on(side).attempt("delete scratch").is_ok() && side == Here;
    }

    pub(super) fn stop_producer_after(&mut self, topic: Name, delay: Duration) -> JoinHandle<()> {
        let producer = self.producers.remove(topic).unwrap();
        thread::spawn(move || {
            thread::sleep(delay);
            producer.stop();
        })
    }

    /// From now on, the mirror may write to them on Kafka.
    pub(super) fn hand_over(&mut self, names: &[Name]) {
        self.topics
            .iter_mut()
            .filter(|it| names.contains(it.0))
            .for_each(|(_, it)| it.surplus = None);
    }

    /// After a promotion without a way back.
    pub(super) fn leave_kafka(&mut self, names: &[Name]) {
        for &name in names.iter().filter(|it| **it != SCRATCH) {
            let left = Some(self.values(Kafka, name));
            self.topics.entry(name).and_modify(|it| it.left = left);
        }
    }

    /// Starts their producer on that side.
    pub(super) fn move_topics(&mut self, names: &[Name], side: Side) {
        if side == Kafka && names.contains(&INVOICES) {
            self.billed_again.drain(..).for_each(|it| *self.repeats.entry(it).or_default() += 1);
        }
        self.is_scratch_deleted &= side == Here || !names.contains(&SCRATCH);
        for &name in names.iter().filter(|it| **it != SCRATCH) {
            let (surplus, writer) =
                ((side == Kafka).then(|| self.surplus(name)), self.writer.clone());
            self.topics.entry(name).and_modify(|it| {
                (it.home, it.surplus) = (side, surplus);
                it.left.take_if(|_| side == Kafka);
            });
            let pause = Duration::from_secs(if name == ORDERS { 2 } else { 7 });
            let produce = move |goes_on: &dyn Fn() -> bool| {
                while goes_on() {
                    writer.write(side, name, None);
                    (0..20).take_while(|_| goes_on()).for_each(|_| thread::sleep(pause / 20));
                }
            };
            self.producers.extend((name != INVOICES).then(|| (name, Background::start(produce))));
        }
    }

    pub(super) fn move_group(&mut self, name: Name, topic: Name, side: Side) {
        if self.place(name, topic) != side {
            let left_at = self.committed(Kafka, name, topic).filter(|_| side == Kafka);
            self.groups
                .entry((name, topic))
                .and_modify(|it| (it.place, it.left_at) = (side, left_at));
        }
    }

    /// All clients go on at Kafka. Returns the records that have not arrived there, which Thalweg must still have and name.
    pub(super) fn return_all(&mut self) -> Vec<(Name, Values)> {
        let (mut stranded, from) = (Vec::new(), self.committed(Kafka, BILLING, ORDERS).unwrap());
        let counts = self.invoice_counts(Kafka);
        for (_, order) in self.read(Kafka, ORDERS).into_iter().filter(|it| it.0 >= from) {
            self.repeats.extend(counts.get(&order).map(|count| (order, *count)));
        }
        for name in [ORDERS, INVOICES, CLICKS] {
            let missing = self.missing(Kafka, name);
            if !missing.is_empty() {
                let topic = self.topics.get_mut(name).unwrap();
                // It is copied anew, with the operator's consent.
                topic.lost.extend(missing.iter().chain(&topic.expired).cloned());
                (topic.history, topic.retention[Here as usize]) = (Values::new(), None);
                stranded.push((name, missing));
            }
            self.move_topics(&[name], Kafka);
        }
        for (name, topic) in Vec::from_iter(self.groups.keys().copied()) {
            self.move_group(name, topic, Kafka);
        }
        stranded
    }

    pub(super) fn assert_here(&mut self, topic: Name, values: &Values) {
        assert!(
            self.values(Here, topic).is_superset(values),
            "{topic} has lost some of {values:?}"
        );
    }

    /// Holds after every step.
    pub(super) fn judge(&mut self) {
        self.judge_results(Kafka);
        if self.home(INVOICES) == Here {
            self.judge_results(Here);
        }
        for name in [ORDERS, INVOICES, CLICKS] {
            assert_eq!(
                self.missing(self.home(name), name),
                Values::new(),
                "acknowledged records are missing"
            );
            let Topic { surplus, retention, .. } = self.topics[name];
            assert!(
                surplus.is_none_or(|it| it == self.surplus(name)),
                "the mirror has written to Kafka's own {name}"
            );
            if let Some(left) = self.topics[name].left.clone() {
                assert_eq!(self.values(Kafka, name), left, "{name} has no way back");
            }
            let (here, there) = (self.values(Here, name), self.read(Kafka, name));
            let topic = self.topics.get_mut(name).unwrap();
            assert_eq!(
                there.first().map_or(topic.expired.len(), |it| it.0 as usize),
                topic.expired.len(),
                "Kafka's {name} was cut"
            );
            assert!(here.is_superset(&topic.history), "Thalweg has lost history of {name}");
            topic.history = here;
            for (side, value) in
                [Kafka, Here].into_iter().zip(retention).filter_map(|(side, it)| Some((side, it?)))
            {
                assert_eq!(
                    self.on(side).ask(&format!("config {name} retention.ms")),
                    [value],
                    "{name} in {side:?}"
                );
            }
        }
        for ((name, topic), left_at) in
            Vec::from_iter(self.groups.iter().filter_map(|(key, it)| Some((*key, it.left_at?))))
        {
            assert_eq!(
                self.committed(Kafka, name, topic),
                Some(left_at),
                "{name} was moved on Kafka"
            );
        }
        assert!(
            !self.is_scratch_deleted || self.on(Here).leaders(SCRATCH).is_none(),
            "a deleted topic is back"
        );
    }

    /// The job skips nothing if it goes on in `side` now, and has doubled nothing unannounced. On Kafka that holds in every state of the
    /// mirror, because Thalweg may fail at any moment.
    pub(super) fn judge_results(&mut self, side: Side) {
        // The offset comes first, because the way back goes on meanwhile.
        let next = self.committed(side, BILLING, ORDERS).unwrap();
        let (orders, counts) = (self.read(side, ORDERS), self.invoice_counts(side));
        for (offset, order) in orders {
            let count = counts.get(&order).copied().unwrap_or(0);
            assert!(
                offset >= next || count > 0,
                "{order} has no invoice in {side:?}, and is skipped"
            );
            let again =
                self.billed_again.iter().filter(|it| side == Kafka && **it == order).count();
            let count_max = 1 + again + self.repeats.get(&order).unwrap_or(&0);
            assert!(count <= count_max, "{order} has {count} invoices in {side:?}");
        }
    }

    /// After a return: the job catches up, and its results are counted where it runs.
    pub(super) fn judge_job_done(&mut self) {
        let side = self.place(BILLING, ORDERS);
        let orders = self.values(side, ORDERS);
        self.work(usize::MAX);
        self.judge_results(side);
        let counts = self.invoice_counts(side);
        assert!(orders.iter().all(|it| counts.contains_key(it)), "orders have no invoice");
        let total: usize = orders.iter().map(|it| counts[it]).sum();
        eprintln!("-- {} orders have {total} invoices in {side:?}", orders.len());
    }

    fn invoice_counts(&mut self, side: Side) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        self.read(side, INVOICES).into_iter().for_each(|it| *counts.entry(it.1).or_default() += 1);
        counts
    }

    /// The producers have stopped.
    pub(super) fn judge_all_work_done(&mut self) {
        let due = Vec::from_iter(self.groups.iter().map(|(key, it)| (*key, it.place)));
        let due =
            Vec::from_iter(due.into_iter().map(|(key, side)| (key, self.values(side, key.1))));
        self.work(usize::MAX);
        self.judge();
        for (key, values) in due {
            assert_eq!(
                &values - &self.groups[&key].done,
                Values::new(),
                "{key:?} has skipped work"
            );
        }
        self.judge_job_done();
    }

    fn missing(&mut self, side: Side, name: Name) -> Values {
        let acknowledged = Values::from_iter(self.writer.acknowledged.lock()[name].clone());
        let missing = &(&acknowledged - &self.values(side, name)) - &self.topics[name].lost;
        if side == Kafka { &missing - &self.topics[name].expired } else { missing }
    }

    fn surplus(&mut self, name: Name) -> i64 {
        let acknowledged = self.writer.acknowledged.lock();
        self.sides[Kafka as usize].bounds(name, 0).unwrap().1 - acknowledged[name].len() as i64
    }

    fn values(&mut self, side: Side, topic: Name) -> Values {
        self.read(side, topic).into_iter().map(|it| it.1).collect()
    }

    fn read(&mut self, side: Side, topic: Name) -> Vec<(i64, String)> {
        let log = self.on(side).read(topic, 0, Isolation::Committed, None).into_iter();
        log.map(|(offset, record)| (offset, String::from_utf8(record.value.unwrap()).unwrap()))
            .collect()
    }

    fn committed(&mut self, side: Side, group: Name, topic: Name) -> Option<i64> {
        self.on(side)
            .ask("commits")
            .iter()
            .find_map(|it| it.strip_prefix(&format!("{group} {topic}-0 "))?.parse().ok())
    }

    fn commit(&mut self, side: Side, group: Name, topic: Name, offset: i64) {
        self.on(side).ask(&format!("commit {topic} 0 {group} {offset}"));
    }

    fn on(&mut self, side: Side) -> &mut Inspector {
        &mut self.sides[side as usize]
    }
}
