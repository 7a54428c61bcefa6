//! A line of calls that serves its oldest and its newest in turn.
//!
//! Calls that will stall and calls that will read look the same while they wait. In a plain queue, a new reader would wait until thousands
//! before it had each got memory, stalled and been ended. Serving the oldest too makes sure that nobody waits for ever.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

#[derive(Debug, Default)]
pub(super) struct Line(Arc<Mutex<State>>);

/// The place at the front, which passes on when it is dropped.
#[derive(Debug)]
pub(super) struct Front(Option<Arc<Mutex<State>>>);

#[derive(Debug, Default)]
struct State {
    is_taken: bool,
    waiting: VecDeque<oneshot::Sender<Front>>,
    was_newest: bool,
}

impl Line {
    pub(super) fn is_empty(&self) -> bool {
        !self.0.lock().is_taken
    }

    pub(super) async fn front(&self) -> Front {
        let (sender, called) = oneshot::channel();
        {
            let mut state = self.0.lock();
            if !std::mem::replace(&mut state.is_taken, true) {
                return Front(Some(Arc::clone(&self.0)));
            }
            // Calls that have given up are forgotten before the list would grow.
            if state.waiting.len() == state.waiting.capacity() {
                state.waiting.retain(|waiting| !waiting.is_closed());
            }
            state.waiting.push_back(sender);
        }
        called.await.expect("the line outlives those who wait in it")
    }
}

impl Drop for Front {
    fn drop(&mut self) {
        while let Some(line) = self.0.take() {
            let mut state = line.lock();
            state.was_newest = !state.was_newest;
            let next =
                if state.was_newest { state.waiting.pop_back() } else { state.waiting.pop_front() };
            state.is_taken = next.is_some();
            drop(state);
            if let Some(Err(mut refused)) = next.map(|next| next.send(Front(Some(line)))) {
                self.0 = refused.0.take();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn the_newest_and_the_oldest_take_turns_and_those_that_gave_up_are_passed_over() {
        let line = Line::default();
        let mut front = line.front().now_or_never();
        let mut waiting: Vec<_> = (0..5).map(|number| (number, Box::pin(line.front()))).collect();
        assert!(waiting.iter_mut().all(|(_, call)| call.now_or_never().is_none()));
        drop(waiting.remove(2));
        let mut order = Vec::new();
        while front.take().is_some() {
            waiting.retain_mut(|(number, call)| {
                let called = call.now_or_never().map(|place| front = Some(place));
                called.inspect(|()| order.push(*number)).is_none()
            });
        }
        assert_eq!((order, line.is_empty()), (vec![4, 0, 3, 1], true));
    }
}
