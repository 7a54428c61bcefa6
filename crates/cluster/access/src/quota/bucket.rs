//! Tracks one entity's use of one quota in a single atomic number, with the generic cell rate algorithm.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thalweg_metadata_core::access::{Quota, QuotaEntity, QuotaKind};

/// An idle client saves up at most one second of its rate.
const BURST_NS: u64 = 1_000_000_000;

/// Any debt above this is forgiven: one large request under a tiny quota must not shut a client out for days.
const OWED_NS_MAX: u64 = 3600 * BURST_NS;

/// Under a default quota, clients make a bucket for each id that they invent. Beyond this, buckets without a client are dropped with
/// their debts.
const BUCKETS_MAX: usize = 50_000;

/// Fewer buckets are not worth a search for idle ones.
const SWEPT_FROM: usize = 1024;

#[derive(Debug)]
pub(super) struct Bucket {
    /// Units a second.
    rate: f64,
    /// When the rate will have paid for everything charged so far.
    paid_at_ns: AtomicU64,
}

#[derive(Debug, Default)]
pub(super) struct Buckets {
    by_entity: HashMap<(QuotaKind, QuotaEntity), Arc<Bucket>>,
    kept_by_last_sweep: usize,
}

impl Bucket {
    pub(super) fn rate(&self) -> f64 {
        self.rate
    }

    pub(super) fn paid_at_ns(&self) -> u64 {
        self.paid_at_ns.load(Ordering::Relaxed)
    }

    /// What would be owed after a charge.
    pub(super) fn owed_after(&self, amount: f64, now_ns: u64) -> Duration {
        owed(self.later(self.paid_at_ns(), amount, now_ns), now_ns)
    }

    /// Returns [`Self::paid_at_ns`] before and after.
    pub(super) fn charge(&self, amount: f64, now_ns: u64) -> (u64, u64) {
        let later = |paid_at_ns| self.later(paid_at_ns, amount, now_ns);
        let update = |paid_at_ns| Some(later(paid_at_ns));
        let (Ok(before) | Err(before)) =
            self.paid_at_ns.try_update(Ordering::Relaxed, Ordering::Relaxed, update);
        (before, later(before))
    }

    fn later(&self, paid_at_ns: u64, amount: f64, now_ns: u64) -> u64 {
        // The cast saturates.
        let cost_ns = (amount * 1e9 / self.rate) as u64;
        paid_at_ns.max(now_ns).saturating_add(cost_ns).min(now_ns + BURST_NS + OWED_NS_MAX)
    }
}

/// How long to wait until a debt that is paid off at `paid_at_ns` no longer blocks the client.
pub(super) fn owed(paid_at_ns: u64, now_ns: u64) -> Duration {
    Duration::from_nanos(paid_at_ns.saturating_sub(now_ns + BURST_NS))
}

impl Buckets {
    /// A changed rate starts without a debt, so that raising a quota helps at once.
    pub(super) fn get(&mut self, kind: QuotaKind, quota: Quota, now_ns: u64) -> Arc<Bucket> {
        if self.by_entity.len() >= SWEPT_FROM.max(2 * self.kept_by_last_sweep) {
            self.sweep(now_ns);
        }
        let rate = quota.rate.get();
        let new = || Arc::new(Bucket { rate, paid_at_ns: AtomicU64::new(0) });
        let bucket = self.by_entity.entry((kind, quota.shared_by)).or_insert_with(new);
        if bucket.rate != rate {
            *bucket = new();
        }
        Arc::clone(bucket)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.by_entity.len()
    }

    fn sweep(&mut self, now_ns: u64) {
        let has_room = self.by_entity.len() < BUCKETS_MAX;
        self.by_entity.retain(|_, bucket| {
            let is_unpaid = bucket.paid_at_ns() > now_ns;
            Arc::strong_count(bucket) > 1 || is_unpaid && has_room
        });
        self.kept_by_last_sweep = self.by_entity.len();
    }
}
