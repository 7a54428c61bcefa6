//! `KeyOrder` against a list of records with a flag each.

use proptest::prelude::*;

use super::finished::{CROWDED_BYTES, METADATA_BYTES_MAX};
use super::*;

const NOW: Moment = Moment(0);

fn push(window: &mut KeyOrder<()>, offset: i64, key: Option<&[u8]>) {
    window.push(&Arrival { offset: Offset(offset), key, size_bytes: 1, due: None }, ());
}

fn start_one(window: &mut KeyOrder<()>, now: Moment) -> Option<Ticket> {
    window.start(1, now).pop().map(|job| job.ticket)
}

#[derive(Debug, Clone)]
enum Step {
    Push,
    Start(usize),
    Finish(usize),
    Fail(usize, u64),
    /// A result arrives again, or from an earlier assignment.
    Stale(usize),
    Wait,
    Commit,
    /// The next owner begins at the last commit.
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => Just(Step::Push),
        6 => (1..4_usize).prop_map(Step::Start),
        5 => any::<usize>().prop_map(Step::Finish),
        2 => (any::<usize>(), 0..3_u64).prop_map(|(which, delay)| Step::Fail(which, delay)),
        1 => any::<usize>().prop_map(Step::Stale),
        1 => Just(Step::Wait),
        2 => Just(Step::Commit),
        1 => Just(Step::Restart),
    ]
}

struct Model {
    order: Order,
    log: Vec<(i64, Option<u8>)>,
    window: KeyOrder<()>,
    pushed: usize,
    finished: BTreeSet<i64>,
    due: BTreeMap<i64, Moment>,
    running: Vec<Vec<Ticket>>,
    stale: Vec<Ticket>,
    /// With what counts as finished after a restart from it.
    commit: (Offset, String, BTreeSet<i64>),
    now: Moment,
}

impl Model {
    /// Whether an earlier record of the same lane is unfinished, and not among `beside`.
    fn is_blocked(&self, offset: i64, beside: &[Ticket]) -> bool {
        let key = self.log.iter().find(|(one, _)| *one == offset).unwrap().1;
        self.log.iter().take_while(|(one, _)| *one < offset).any(|(earlier, other)| {
            let shares_lane = match self.order {
                Order::Partition => true,
                Order::Key => key.is_some() && key == *other,
                Order::Any => false,
            };
            shares_lane
                && !self.finished.contains(earlier)
                && beside.iter().all(|ticket| ticket.offset.0 != *earlier)
        })
    }

    fn may_run(&self, offset: i64, beside: &[Ticket]) -> bool {
        !self.finished.contains(&offset)
            && self.running.iter().flatten().all(|ticket| ticket.offset.0 != offset)
            && self.due.get(&offset).is_none_or(|due| *due <= self.now)
            && !self.is_blocked(offset, beside)
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Push => {
                if let Some((offset, key)) = self.log.get(self.pushed) {
                    push(&mut self.window, *offset, key.as_ref().map(std::slice::from_ref));
                    self.pushed += 1;
                }
            }
            Step::Start(count) => {
                let jobs = self.window.start(count, self.now);
                let tickets: Vec<_> = jobs.iter().map(|job| job.ticket).collect();
                let any_may_run =
                    self.log[..self.pushed].iter().any(|(one, _)| self.may_run(*one, &[]));
                assert_eq!(!tickets.is_empty(), any_may_run);
                assert!(tickets.len() <= count && tickets.is_sorted());
                assert!(tickets.iter().all(|ticket| self.may_run(ticket.offset.0, &tickets)));
                self.running.extend(any_may_run.then_some(tickets));
            }
            Step::Finish(which) => {
                for ticket in self.end_work(which) {
                    assert!(self.window.finish(ticket));
                    self.finished.insert(ticket.offset.0);
                    self.stale.push(ticket);
                }
            }
            Step::Fail(which, delay_ms) => {
                for ticket in self.end_work(which) {
                    let due = self.now.saturating_add_ms(delay_ms);
                    assert!(self.window.retry(ticket, 1, due).is_some());
                    self.due.insert(ticket.offset.0, due);
                }
            }
            Step::Stale(which) => {
                if let Some(&ticket) = self.stale.get(which % self.stale.len().max(1)) {
                    assert!(!self.window.finish(ticket));
                    assert!(self.window.retry(ticket, 1, self.now).is_none());
                }
            }
            Step::Wait => self.now.0 += 1,
            Step::Commit => self.commit(),
            Step::Restart => {
                let (offset, metadata, finished) = self.commit.clone();
                self.window =
                    KeyOrder::new(self.order, self.window.assignment + 1, offset, &metadata);
                self.stale.extend(self.running.drain(..).flatten());
                (self.pushed, self.finished) = (0, finished);
                self.due.clear();
            }
        }
    }

    fn end_work(&mut self, which: usize) -> Vec<Ticket> {
        match self.running.len() {
            0 => Vec::new(),
            count => self.running.swap_remove(which % count),
        }
    }

    fn commit(&mut self) {
        let (offset, metadata) = self.window.committable();
        let decoded = Finished::decode(offset, &metadata);
        for (one, _) in &self.log {
            assert_eq!(decoded.contains(Offset(*one)), self.finished.contains(one), "offset {one}");
        }
        self.commit = (offset, metadata, self.finished.clone());
    }
}

proptest! {
    #[test]
    fn exactly_the_first_of_each_lane_runs_and_exactly_the_finished_are_committed(
        order in prop::sample::select(vec![Order::Partition, Order::Key, Order::Any]),
        records in prop::collection::vec((1..4_i64, prop::option::weighted(0.8, 0..4_u8)), 1..30),
        steps in prop::collection::vec(step(), 0..200),
    ) {
        let place = |offset: &mut i64, (gap, key)| {
            *offset += gap;
            Some((*offset, key))
        };
        let mut model = Model {
            order,
            log: records.into_iter().scan(-1, place).collect(),
            window: KeyOrder::new(order, 1, Offset::ZERO, ""),
            pushed: 0,
            finished: BTreeSet::new(),
            due: BTreeMap::new(),
            running: Vec::new(),
            stale: Vec::new(),
            commit: Default::default(),
            now: NOW,
        };
        let ending = [Step::Push, Step::Wait, Step::Start(1), Step::Finish(0)];
        for step in steps.iter().chain(ending.iter().cycle().take(4 * 70)) {
            model.apply(step);
        }
        let end = Offset(model.log.last().unwrap().0 + 1);
        prop_assert_eq!(model.window.committable(), (end, String::new()));
        prop_assert_eq!(model.window.unfinished_bytes(), 0);
    }

    #[test]
    fn any_metadata_is_read_without_a_panic(text in "thalweg\\.1:A[A-Za-z0-9_-]{0,40}") {
        let finished = Finished::decode(Offset::ZERO, &text);
        prop_assert!(!finished.contains(Offset::ZERO));
    }
}

#[test]
fn metadata_has_a_fixed_form_and_counts_only_at_its_own_offset() {
    let mut window = KeyOrder::new(Order::Any, 1, Offset(10), "another client's");
    (10..17).for_each(|offset| push(&mut window, offset, None));
    for job in window.start(7, NOW).iter().filter(|job| job.ticket.offset.0 % 2 == 1) {
        window.finish(job.ticket);
    }
    let (offset, metadata) = window.committable();
    assert_eq!((offset, metadata.as_str()), (Offset(10), "thalweg.1:CgEBAQEBAQ"));
    assert!(Finished::decode(Offset(10), &metadata).contains(Offset(11)));
    assert_eq!(Finished::decode(Offset(8), &metadata).encode(), "");
}

#[test]
fn only_retries_run_while_the_metadata_is_nearly_full() {
    let mut window = KeyOrder::new(Order::Any, 1, Offset::ZERO, "");
    (0..10_000).for_each(|offset| push(&mut window, offset, None));
    let mut started = 0;
    while let Some(ticket) = start_one(&mut window, NOW) {
        started += 1;
        match ticket.offset.0 % 2 {
            0 => assert!(window.retry(ticket, 1, Moment(1)).is_some()),
            _ => assert!(window.finish(ticket)),
        }
    }
    assert!(window.committable().1.len().abs_diff(CROWDED_BYTES) < 20);
    while let Some(ticket) = start_one(&mut window, Moment(1)) {
        window.finish(ticket);
    }
    assert!(started < 3_000);
    assert_eq!(window.committable(), (Offset(10_000), String::new()));
}

#[test]
fn metadata_never_exceeds_the_brokers_limit() {
    let mut window = KeyOrder::new(Order::Any, 1, Offset::ZERO, "");
    (0..10_000).for_each(|offset| push(&mut window, offset, None));
    for job in window.start(10_000, NOW).iter().filter(|job| job.ticket.offset.0 % 2 == 1) {
        window.finish(job.ticket);
    }
    let (offset, metadata) = window.committable();
    assert!((4_000..=METADATA_BYTES_MAX).contains(&metadata.len()));
    let decoded = Finished::decode(offset, &metadata);
    assert!(decoded.contains(Offset(1)) && !decoded.contains(Offset(9_999)));
}

#[test]
fn an_unacknowledged_record_holds_up_its_key_but_not_its_partition() {
    for (order, goes_on) in [(Order::Partition, true), (Order::Key, false)] {
        let mut window = KeyOrder::new(order, 1, Offset::ZERO, "");
        (0..2).for_each(|offset| push(&mut window, offset, Some(b"k")));
        let first = start_one(&mut window, NOW).unwrap();
        window.pass(first);
        let second = start_one(&mut window, NOW);
        assert_eq!(second.is_some_and(|ticket| window.finish(ticket)), goes_on);
        assert_eq!(window.committable(), (Offset::ZERO, String::new()));
    }
}
