//! Spares a reader of very many partitions the walk over all of them for each record.
//!
//! A partition at its end *rests*: the reader leaves it out of its fetches, and the partition's watch tells the reader when that should
//! end. For example, a record in one of 1,000 partitions ends the fetch under way, and the next fetch names only that partition and the one
//! that had the last record.
//!
//! All rests end together after a second. So a revoked permission or a silent follower is noticed as in any other fetch, and an idle reader
//! has no resting partitions at all.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::inbox::Inbox;
use crate::calls::FetchedPartition;

/// The end of a rest costs a round trip to the broker. A walk over fewer partitions is cheaper than that.
const PARTITIONS_MIN: usize = 200;

const TIME_MAX: Duration = Duration::from_secs(1);

/// It is not zero, because only a waiting fetch passes over a silent broker.
const BRIEF_WAIT: Duration = Duration::from_millis(1);

/// One reader's resting partitions. `T` is whatever the reader needs to fetch one of them again.
#[derive(Debug)]
pub struct Resting<T> {
    /// Hears from the watches, with the time at which all rests end.
    period: Option<(Arc<Inbox>, Instant)>,
    /// By the numbers under which the watches know them.
    partitions: Vec<Option<T>>,
    /// Rests have ended since the last fetch returned. Nothing may interrupt the next one, or a busy topic would let none finish.
    is_hurried: bool,
    /// The last fetch's partitions may rest.
    is_open: bool,
}

impl<T> Default for Resting<T> {
    fn default() -> Self {
        Self { period: None, partitions: Vec::new(), is_hurried: false, is_open: false }
    }
}

impl<T> Resting<T> {
    /// Ends the rests that are over, and returns those partitions. Call it before each fetch.
    pub fn take_due(&mut self) -> Vec<T> {
        let Some((inbox, until)) = &self.period else { return Vec::new() };
        if *until <= Instant::now() {
            return self.take_all();
        }
        let numbers = inbox.take().into_iter().map(|(number, _)| number);
        let due: Vec<_> = numbers.filter_map(|it| self.partitions.get_mut(it)?.take()).collect();
        self.is_hurried |= !due.is_empty();
        due
    }

    /// Ends all rests.
    pub fn take_all(&mut self) -> Vec<T> {
        self.is_hurried |= self.period.take().is_some();
        std::mem::take(&mut self.partitions).into_iter().flatten().collect()
    }

    /// How long the next fetch may wait for records.
    pub fn max_wait(&self, wanted: Duration) -> Duration {
        if self.is_hurried { wanted.min(BRIEF_WAIT) } else { wanted }
    }

    /// Resolves when the next fetch should be given up, because a rest is over.
    pub fn interruption(&self) -> impl Future<Output = ()> + use<T> {
        let period = self.period.clone().filter(|_| !self.is_hurried);
        async move {
            match period {
                Some((inbox, until)) => drop(timeout_at(until, inbox.wait_for_event()).await),
                None => std::future::pending().await,
            }
        }
    }

    /// A fetch has returned. Its empty partitions may rest if it has brought records, so that the reader always has one to fetch.
    pub fn note(&mut self, fetched: &[FetchedPartition], min_bytes: usize) {
        let has_records =
            || fetched.iter().flat_map(|it| &it.result).any(|it| !it.batches.is_empty());
        self.is_hurried = false;
        // A fetch that waits for more bytes would begin its wait anew with each interruption.
        self.is_open = (self.period.is_some() || fetched.len() >= PARTITIONS_MIN)
            && min_bytes == 1
            && has_records();
    }

    /// Lets a partition of that fetch rest, or gives it back.
    pub fn add(&mut self, partition: T, fetched: &FetchedPartition) -> Result<(), T> {
        let watch = fetched.origin.as_ref().and_then(|origin| origin.watch.as_ref());
        let (true, Some((session, watched)), Ok(offsets)) = (self.is_open, watch, &fetched.result)
        else {
            return Err(partition);
        };
        let begin = || (Inbox::without_records(), Instant::now() + TIME_MAX);
        let (inbox, _) = self.period.get_or_insert_with(begin);
        if !session.rest(watched, offsets, (inbox, self.partitions.len())) {
            return Err(partition);
        }
        self.partitions.push(Some(partition));
        Ok(())
    }
}
