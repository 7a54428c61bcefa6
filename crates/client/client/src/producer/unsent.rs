//! Tracks failed records that were not yet reported to the program, so that none is lost silently.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use thalweg_types::Outcome;

use super::delivery::Ticket;
use crate::Error;

/// Failed batches whose deliveries may yet be awaited. Older ones are only counted.
const RECENT_MAX: usize = 1024;

/// The records that a producer gave up. The delivery of each says so, too.
#[derive(Debug, Clone, thiserror::Error)]
#[error(
    "{record_count} records were not delivered ({unknown_count} of them may be): {first_error}"
)]
#[non_exhaustive]
pub struct Unsent {
    /// All records that failed.
    pub record_count: u64,
    /// Those among them that may have been applied all the same.
    pub unknown_count: u64,
    /// Why the first of them failed.
    pub first_error: Error,
}

#[derive(Default)]
pub(super) struct Failures {
    recent: VecDeque<Arc<Ticket>>,
    older: Option<Unsent>,
}

impl Failures {
    pub(super) fn add(&mut self, failed: Arc<Ticket>) {
        if self.recent.len() == RECENT_MAX
            && let Some(oldest) = self.recent.pop_front()
            && !oldest.is_reported.load(Ordering::Relaxed)
        {
            count(&mut self.older, &oldest);
        }
        self.recent.push_back(failed);
    }

    /// The failures among `awaited`, and all that were not reported before.
    pub(super) fn report(&mut self, awaited: &[Arc<Ticket>]) -> Result<(), Unsent> {
        let mut failed: Vec<_> = awaited.iter().filter(|ticket| has_failed(ticket)).collect();
        let first = failed.first().copied();
        failed.sort_unstable_by_key(|ticket| Arc::as_ptr(ticket));
        let mut unsent = self.older.take();
        for ticket in self.recent.drain(..) {
            let is_awaited =
                failed.binary_search_by_key(&Arc::as_ptr(&ticket), |it| Arc::as_ptr(it)).is_ok();
            if is_awaited || !ticket.is_reported.load(Ordering::Relaxed) {
                count(&mut unsent, &ticket);
            }
        }
        // A concurrent flush has taken the list, but this one must fail as well.
        if let (None, Some(first)) = (&unsent, first) {
            count(&mut unsent, first);
        }
        unsent.map_or(Ok(()), Err)
    }
}

fn has_failed(ticket: &Ticket) -> bool {
    ticket.result.get().is_some_and(|(result, _)| result.is_err())
}

fn count(unsent: &mut Option<Unsent>, ticket: &Ticket) {
    let Some((Err(error), record_count)) = ticket.result.get() else { return };
    let unsent = unsent.get_or_insert_with(|| Unsent {
        record_count: 0,
        unknown_count: 0,
        first_error: error.clone(),
    });
    unsent.record_count += u64::from(*record_count);
    if error.outcome == Outcome::Unknown {
        unsent.unknown_count += u64::from(*record_count);
    }
}
