//! A line of calls that serves its newest and its oldest in turn.
//!
//! Calls that will stall and calls that will read look the same while they wait. In a plain queue, a new reader would wait until thousands
//! before it had each got memory, stalled and been ended.
//!
//! A call keeps its age for its whole life, so it is not the newest again when it returns. If age alone counted, the oldest and the newest
//! could return for ever and starve all between them. So every fourth turn is for the call that has gone longest without memory.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Poll, Waker};

use parking_lot::Mutex;

static NUMBERS: AtomicU64 = AtomicU64::new(0);

#[derive(Debug, Default)]
pub(super) struct CallLine(Mutex<State>);

/// One call's place in any line. It outlasts a wait that is given up.
#[derive(Debug, Default)]
pub(super) struct Ticket {
    /// Drawn when the call first waits.
    age: Option<u64>,
    /// Drawn when it first waits after it was served.
    pub(super) since: Option<u64>,
}

/// A call in the line. When it is dropped at the front, the next one gets there.
pub(super) struct CallTicket<'a> {
    line: &'a CallLine,
    age: u64,
    since: u64,
}

#[derive(Debug, Default)]
struct State {
    /// The age of the call at the front, which is in neither map.
    front: Option<u64>,
    by_age: BTreeMap<u64, (u64, Waker)>,
    ages_by_since: BTreeMap<u64, u64>,
    turn: u8,
}

impl CallLine {
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().front.is_none()
    }

    pub(super) async fn front(&self, ticket: &mut Ticket) -> CallTicket<'_> {
        let since = *ticket.since.get_or_insert_with(|| NUMBERS.fetch_add(1, Relaxed));
        let age = *ticket.age.get_or_insert(since);
        let place = CallTicket { line: self, age, since };
        poll_fn(|context| {
            let mut state = self.0.lock();
            if *state.front.get_or_insert(age) == age {
                return Poll::Ready(());
            }
            state.by_age.insert(age, (since, context.waker().clone()));
            state.ages_by_since.insert(since, age);
            Poll::Pending
        })
        .await;
        place
    }
}

impl Drop for CallTicket<'_> {
    fn drop(&mut self) {
        let mut state = self.line.0.lock();
        state.by_age.remove(&self.age);
        state.ages_by_since.remove(&self.since);
        if state.front != Some(self.age) {
            return;
        }
        state.turn = (state.turn + 1) % 4;
        state.front = match state.turn {
            0 => state.by_age.keys().next().copied(),
            2 => state.ages_by_since.values().next().copied(),
            _ => state.by_age.keys().next_back().copied(),
        };
        if let Some((since, waker)) = state.front.and_then(|age| state.by_age.remove(&age)) {
            state.ages_by_since.remove(&since);
            drop(state);
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// Five calls wait. `returns` tells whether one that was served joins the line again at once.
    fn order(turns: usize, gives_up: Option<usize>, returns: impl Fn(usize) -> bool) -> Vec<usize> {
        let line = &CallLine::default();
        let join = |number, mut ticket: Ticket| {
            let mut call = Box::pin(async move { (line.front(&mut ticket).await, ticket) });
            assert!((&mut call).now_or_never().is_none());
            (number, call)
        };
        let mut front = line.front(&mut Ticket::default()).now_or_never();
        let mut waiting: Vec<_> = (0..5).map(|number| join(number, Ticket::default())).collect();
        waiting.retain(|(number, _)| Some(*number) != gives_up);
        let (mut order, mut back) = (Vec::new(), None);
        while order.len() < turns {
            drop(front.take());
            waiting.extend(back.take().map(|(number, ticket)| join(number, ticket)));
            waiting.retain_mut(|(number, call)| {
                let Some((place, ticket)) = call.now_or_never() else { return true };
                back = returns(*number).then_some((*number, Ticket { since: None, ..ticket }));
                front = Some(place);
                order.push(*number);
                false
            });
        }
        drop((waiting, front));
        assert!(line.is_empty());
        order
    }

    #[test]
    fn the_newest_and_the_oldest_take_turns_and_those_that_gave_up_are_passed_over() {
        assert_eq!(order(4, Some(2), |_| false), [4, 0, 3, 1]);
    }

    #[test]
    fn a_call_that_returns_is_as_old_as_it_was() {
        assert_eq!(order(6, None, |number| number == 0), [4, 0, 3, 0, 2, 1]);
    }

    #[test]
    fn calls_that_keep_returning_starve_nobody() {
        let order = order(4 * 5, None, |_| true);
        assert!((0..5).all(|number| order.contains(&number)), "{order:?}");
    }
}
