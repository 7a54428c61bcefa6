//! The metrics of transactions, which the cores publish for scraping.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use thalweg_txn_core as core;
use thalweg_txn_core::{Counts, Transactions};
use thalweg_types::Moment;

/// Counting looks at every id of the partition, so it is not done with every call.
const INTERVAL_MS: u64 = 500;

/// The metrics of one partition, which may be slightly out of date.
#[derive(Debug, Default)]
pub(crate) struct Figures {
    pub(crate) ids: AtomicU64,
    pub(crate) ongoing: AtomicU64,
    pub(crate) ending: AtomicU64,
    pub(crate) markers: AtomicU64,
    pub(crate) waiting_calls: AtomicU64,
    /// Of the oldest unfinished transaction, in milliseconds since 1970; 0 if there is none.
    pub(crate) oldest_started_at: AtomicU64,
}

/// What all partitions have decided since the process began.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    pub(crate) commits: AtomicU64,
    pub(crate) aborts: AtomicU64,
    pub(crate) timeouts: AtomicU64,
    pub(crate) failed_markers: AtomicU64,
    pub(crate) expired_ids: AtomicU64,
    pub(crate) replaced_ids: AtomicU64,
}

/// Publishes the counts of one core: at intervals while it changes, and once more after the last change.
pub(super) struct Publisher {
    figures: Arc<Figures>,
    totals: Arc<Totals>,
    /// The part of the core's totals that `totals` includes.
    added: core::Totals,
    pause_until: Moment,
    is_stale: bool,
}

impl Publisher {
    pub(super) fn new(figures: Arc<Figures>, totals: Arc<Totals>) -> Self {
        let added = core::Totals::default();
        Self { figures, totals, added, pause_until: Moment(0), is_stale: false }
    }

    pub(super) fn note_change(&mut self, transactions: &Transactions, now: Moment) {
        self.is_stale = now < self.pause_until;
        if !self.is_stale {
            self.pause_until = now.saturating_add_ms(INTERVAL_MS);
            self.publish(transactions.counts());
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.is_stale.then_some(self.pause_until)
    }

    /// The core is gone: only its totals remain.
    pub(super) fn withdraw(&mut self, transactions: &Transactions) {
        self.publish(Counts { totals: transactions.counts().totals, ..Counts::default() });
    }

    fn publish(&mut self, counts: Counts) {
        let (figures, totals) = (&self.figures, &self.totals);
        let oldest = counts.oldest_started_at.map_or(0, |at| at.0.max(1).unsigned_abs());
        for (figure, count) in [
            (&figures.ids, counts.ids as u64),
            (&figures.ongoing, counts.ongoing as u64),
            (&figures.ending, counts.ending as u64),
            (&figures.markers, counts.markers as u64),
            (&figures.waiting_calls, counts.waiting_calls as u64),
            (&figures.oldest_started_at, oldest),
        ] {
            figure.store(count, Ordering::Relaxed);
        }
        let (now, before) = (counts.totals, std::mem::replace(&mut self.added, counts.totals));
        for (total, more) in [
            (&totals.commits, now.commits - before.commits),
            (&totals.aborts, now.aborts - before.aborts),
            (&totals.timeouts, now.timeouts - before.timeouts),
            (&totals.failed_markers, now.failed_markers - before.failed_markers),
            (&totals.expired_ids, now.expired_ids - before.expired_ids),
            (&totals.replaced_ids, now.replaced_ids - before.replaced_ids),
        ] {
            total.fetch_add(more, Ordering::Relaxed);
        }
    }
}
