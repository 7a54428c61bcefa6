//! The events that are not written yet. No I/O, and time is an argument.
//!
//! The first of several equal events is queued at once. Repeats within the same time window are counted, and queued as one event when the
//! window ends. If a flood of different events fills the window or the queue, further events are dropped and counted. Changes have reserved
//! room, so that an unauthenticated client's failed attempts cannot push them out. A client can cheaply cause refusals, or ask for changes
//! under ever new names that a prefix ACL allows. So each principal gets only a share of the window for these events. Otherwise any user
//! could make retention delete the whole log within minutes.

use std::collections::{HashMap, VecDeque};

use thalweg_types::Timestamp;

use crate::event::{Event, Kind};
use crate::record::Counted;

pub(crate) const WINDOW_NS: u64 = 10_000_000_000;

/// Of the different events in one window. This also limits how fast clients can make retention delete older records.
const WINDOW_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Most distinct refusals of one principal in a window, and likewise failed authentications. Further ones lose their details and merge.
const REFUSALS_MAX: usize = 50;

/// The same limit for changes that a permission allowed. Tools create or delete many topics at once.
const ALLOWED_MAX: usize = 1_000;

const QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The part of the queue that only changes and the cluster's history may use.
const CHANGES_RESERVE_BYTES: usize = 512 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    queue: VecDeque<Counted>,
    queue_bytes: usize,
    window: Option<Window>,
    /// Dropped since the last record that says so.
    unreported: Tally,
    lost_count: u64,
    is_in_use: bool,
}

#[derive(Debug)]
struct Window {
    end_ns: u64,
    /// The repeats of each event that was queued.
    repeats: HashMap<Event, Tally>,
    /// The different events of each kind and principal, for the kinds that have a share.
    shares_used: HashMap<(String, String), usize>,
    bytes: usize,
}

/// How often something happened, and when first.
#[derive(Debug, Default)]
struct Tally(Option<(Timestamp, u64)>);

impl Backlog {
    /// Returns false if the event was only counted, so that there is nothing new to write.
    pub(crate) fn merge(&mut self, event: Event, time: Timestamp, now_ns: u64) -> bool {
        let has_ended = self.end_window(now_ns);
        let window = self.window.get_or_insert_with(|| Window {
            end_ns: now_ns.saturating_add(WINDOW_NS),
            repeats: HashMap::new(),
            shares_used: HashMap::new(),
            bytes: 0,
        });
        let event = window.within_share(event);
        if let Some(repeats) = window.repeats.get_mut(&event) {
            repeats.add(time, 1);
            return has_ended;
        }
        if window.bytes + event.size_bytes() <= WINDOW_BYTES_MAX {
            window.bytes += event.size_bytes();
            window.repeats.insert(event.clone(), Tally::default());
        } else if !event.is(Kind::Change) {
            self.lose(time, 1);
            return has_ended;
        } else if event.right().is_none() {
            // This event exceeded its principal's share and lost its details, so there is at most one such entry for each principal.
            window.repeats.insert(event.clone(), Tally::default());
        }
        self.push(Counted { time, count: 1, event });
        true
    }

    /// Queues without merging.
    pub(crate) fn push(&mut self, counted: Counted) {
        let is_history = counted.event.is(Kind::Cluster) || counted.event.is(Kind::Outage);
        self.is_in_use |= !is_history;
        let reserve =
            if is_history || counted.event.is(Kind::Change) { 0 } else { CHANGES_RESERVE_BYTES };
        let bytes = self.queue_bytes + counted.event.size_bytes();
        if bytes + reserve > QUEUE_BYTES_MAX {
            return self.lose(counted.time, counted.count);
        }
        self.queue_bytes = bytes;
        self.queue.push_back(counted);
    }

    /// Queues the repeats of a window that is over by `now_ns`, and says whether there was one.
    pub(crate) fn end_window(&mut self, now_ns: u64) -> bool {
        let Some(window) = self.window.take_if(|window| window.end_ns <= now_ns) else {
            return false;
        };
        let repeats = window.repeats.into_iter().filter_map(|(event, tally)| tally.of(event));
        let mut repeats: Vec<_> = repeats.collect();
        repeats.sort_by_key(|counted| counted.time);
        repeats.into_iter().for_each(|counted| self.push(counted));
        true
    }

    /// The next record. Losses are reported once the queue is empty.
    pub(crate) fn pop(&mut self) -> Option<Counted> {
        match self.queue.pop_front() {
            Some(counted) => {
                self.queue_bytes -= counted.event.size_bytes();
                Some(counted)
            }
            None => std::mem::take(&mut self.unreported).of(Event::new(Kind::Lost)),
        }
    }

    pub(crate) fn window_end_ns(&self) -> Option<u64> {
        self.window.as_ref().map(|window| window.end_ns)
    }

    /// Whether there has been any event of a client.
    pub(crate) fn is_in_use(&self) -> bool {
        self.is_in_use
    }

    pub(crate) fn queue_bytes(&self) -> usize {
        self.queue_bytes
    }

    /// Since the process started.
    pub(crate) fn lost_count(&self) -> u64 {
        self.lost_count
    }

    fn lose(&mut self, time: Timestamp, count: u64) {
        self.unreported.add(time, count);
        self.lost_count += count;
    }
}

impl Window {
    fn within_share(&mut self, event: Event) -> Event {
        let Some(share) = share_of(&event).filter(|_| !self.repeats.contains_key(&event)) else {
            return event;
        };
        if self.bytes + event.size_bytes() > WINDOW_BYTES_MAX && !event.is(Kind::Change) {
            // It is dropped, and must not take memory here either.
            return event;
        }
        let used =
            self.shares_used.entry((event.kind.clone(), event.principal.clone())).or_default();
        if *used < share {
            *used += 1;
            return event;
        }
        let bare = Event { kind: event.kind, principal: event.principal, ..Event::default() };
        bare.with_detail("too many different ones to record each")
    }
}

fn share_of(event: &Event) -> Option<usize> {
    if event.is(Kind::Refused) || event.is(Kind::LoginFailed) {
        Some(REFUSALS_MAX)
    } else {
        event.is(Kind::Change).then_some(ALLOWED_MAX)
    }
}

impl Tally {
    fn add(&mut self, time: Timestamp, count: u64) {
        self.0.get_or_insert((time, 0)).1 += count;
    }

    fn of(self, event: Event) -> Option<Counted> {
        self.0.map(|(time, count)| Counted { time, count, event })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::iter::from_fn;

    use proptest::prelude::*;
    use thalweg_types::access::Operation;

    use super::*;

    fn event(kind: Kind, number: usize) -> Event {
        Event::new(kind).doing(&number.to_string()).with_detail(&"x".repeat(1000))
    }

    fn drain(backlog: &mut Backlog) -> Vec<Counted> {
        from_fn(|| backlog.pop()).collect()
    }

    #[test]
    fn the_first_event_is_written_at_once_and_its_repeats_as_one() {
        let mut backlog = Backlog::default();
        let news = (0..1000).filter(|n| backlog.merge(event(Kind::Login, 0), Timestamp(*n), 5));
        assert_eq!(news.count(), 1);
        let counts = |backlog: &mut Backlog| -> Vec<_> {
            drain(backlog).iter().map(|one| (one.time.0, one.count)).collect()
        };
        assert!(!backlog.end_window(WINDOW_NS + 4));
        assert_eq!(counts(&mut backlog), [(0, 1)]);
        assert!(backlog.end_window(WINDOW_NS + 5));
        assert_eq!(counts(&mut backlog), [(1, 999)]);
        assert_eq!(backlog.window_end_ns(), None);
    }

    #[test]
    fn a_flood_is_bounded_and_counted_and_leaves_room_for_changes() {
        let mut backlog = Backlog::default();
        for number in 0..20_000 {
            backlog.merge(event(Kind::Login, number), Timestamp(0), 0);
        }
        backlog.merge(event(Kind::Change, 0), Timestamp(0), 0);
        let remembered = backlog.window.as_ref().unwrap().repeats.len();
        assert!(remembered * 1000 < WINDOW_BYTES_MAX, "{remembered}");

        let records = drain(&mut backlog);
        let [logins @ .., change, lost] = records.as_slice() else { panic!() };
        assert!((2_000..4_000).contains(&logins.len()), "{}", logins.len());
        assert!(change.event.is(Kind::Change) && lost.event.is(Kind::Lost));
        assert_eq!([lost.count, backlog.lost_count()], [20_000 - logins.len() as u64; 2]);
        assert_eq!(backlog.queue_bytes(), 0);
    }

    #[test]
    fn one_principals_refusals_stay_few_and_are_all_counted() {
        let mut backlog = Backlog::default();
        let by =
            |user: &str, number| Event { principal: user.into(), ..event(Kind::Refused, number) };
        for number in 0..20_000 {
            backlog.merge(by("noisy", number), Timestamp(0), 0);
        }
        backlog.merge(by("quiet", 7), Timestamp(0), 0);
        backlog.end_window(WINDOW_NS);

        let (noisy, quiet): (Vec<_>, Vec<_>) =
            drain(&mut backlog).into_iter().partition(|one| one.event.principal == "noisy");
        assert_eq!(noisy.len(), REFUSALS_MAX + 2);
        assert_eq!(noisy.iter().map(|one| one.count).sum::<u64>(), 20_000);
        assert_eq!(quiet.into_iter().map(|one| one.event).collect::<Vec<_>>(), [by("quiet", 7)]);
    }

    #[test]
    fn allowed_requests_leave_room_for_changes_and_failed_logins_for_refusals() {
        let mut backlog = Backlog::default();
        for number in 0..20_000 {
            let name = number.to_string();
            for kind in [Kind::Change, Kind::LoginFailed] {
                let event = Event::new(kind).needing(Operation::Create.on_topic(&name));
                backlog.merge(event, Timestamp(0), 0);
            }
        }
        let (refused, change) = (event(Kind::Refused, 1), event(Kind::Change, 2));
        backlog.merge(refused.clone(), Timestamp(0), 0);
        backlog.push(Counted { time: Timestamp(0), count: 1, event: change.clone() });

        let events: Vec<_> = drain(&mut backlog).into_iter().map(|one| one.event).collect();
        assert_eq!(events[ALLOWED_MAX + 1 + REFUSALS_MAX + 1..], [refused, change]);
    }

    proptest! {
        #[test]
        fn every_event_is_counted_once_in_at_most_two_records_a_window(
            steps in prop::collection::vec((0..4_usize, 0..WINDOW_NS / 4, any::<bool>()), 0..100),
        ) {
            let (mut backlog, mut now_ns, mut records) = (Backlog::default(), 0, Vec::new());
            let mut expected = BTreeMap::new();
            for (number, pause_ns, is_writing) in steps {
                now_ns += pause_ns;
                backlog.merge(event(Kind::Refused, number), Timestamp(0), now_ns);
                *expected.entry(number.to_string()).or_insert(0) += 1;
                records.extend(is_writing.then(|| backlog.pop()).flatten());
            }
            backlog.end_window(u64::MAX);
            records.extend(drain(&mut backlog));
            for (action, count) in expected {
                let own = || records.iter().filter(|one| one.event.action == action);
                prop_assert_eq!(own().map(|one| one.count).sum::<u64>(), count);
                prop_assert!(own().count() as u64 <= 2 * (now_ns / WINDOW_NS + 1));
            }
        }
    }
}
