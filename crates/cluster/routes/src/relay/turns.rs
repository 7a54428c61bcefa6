//! Forwards the offset commits of one connection for one group one at a time, in order.
//!
//! A consumer may commit again before the previous commit is answered, and the last commit must win. Without this queue, one call could
//! overtake another on the way to the coordinator, or while the coordinator is being looked up.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_kafka::KafkaString;
use tokio::sync::Notify;

/// Number of the connection, and the group.
type CommitLine = (u64, KafkaString);

#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The queue of waiting calls for each line. A call is notified when it reaches the front. Empty queues are removed.
    lines: Mutex<HashMap<CommitLine, VecDeque<Arc<Notify>>>>,
}

/// A place in a line. Dropping it leaves the line.
#[derive(Debug)]
pub(super) struct CommitTicket<'a> {
    turns: &'a Turns,
    line: CommitLine,
    called: Arc<Notify>,
}

impl Turns {
    /// Takes the last place.
    pub(super) fn join(&self, connection: u64, group: KafkaString) -> CommitTicket<'_> {
        let line = (connection, group);
        let called = Arc::new(Notify::new());
        let mut lines = self.lines.lock();
        let standing = lines.entry(line.clone()).or_default();
        if standing.is_empty() {
            called.notify_one();
        }
        standing.push_back(Arc::clone(&called));
        CommitTicket { turns: self, line, called }
    }
}

impl CommitTicket<'_> {
    /// Resolves once, when this call is first in its line.
    pub(super) async fn called(&self) {
        self.called.notified().await;
    }
}

impl Drop for CommitTicket<'_> {
    fn drop(&mut self) {
        let mut lines = self.turns.lines.lock();
        let Some(standing) = lines.get_mut(&self.line) else { return };
        let was_first = standing.front().is_some_and(|first| Arc::ptr_eq(first, &self.called));
        standing.retain(|one| !Arc::ptr_eq(one, &self.called));
        match standing.front() {
            Some(next) if was_first => next.notify_one(),
            Some(_) => {}
            None => drop(lines.remove(&self.line)),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn is_first(place: &CommitTicket<'_>) -> bool {
        place.called().now_or_never().is_some()
    }

    #[test]
    fn places_are_taken_in_order_and_whoever_leaves_lets_nobody_past_the_first() {
        let turns = Turns::default();
        let [first, second, third] = [(); 3].map(|()| turns.join(1, "g".into()));
        assert!(!is_first(&third) && !is_first(&second) && is_first(&first));
        drop(second);
        assert!(!is_first(&third));
        drop(first);
        assert!(is_first(&third));
        drop(third);
        assert!(turns.lines.lock().is_empty());
    }

    #[test]
    fn other_groups_and_connections_have_lines_of_their_own() {
        let turns = Turns::default();
        let _standing = turns.join(1, "g".into());
        assert!(is_first(&turns.join(1, "h".into())));
        assert!(is_first(&turns.join(2, "g".into())));
    }
}
