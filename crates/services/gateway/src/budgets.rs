//! The memory that all calls of a gateway share (ADR 57). The node derives the sizes from its limit.

use std::sync::Arc;

use thalweg_rpc::Error;
use thalweg_rpc::unsent::{Budget, Share};
use thalweg_types::ErrorCode;
use tokio::sync::Semaphore;

use crate::options::GatewayOptions;

/// While memory is short, so many slow readers fetch their backlog at a time. A fast reader's fetch waits behind no more than these.
const SLOW_FETCHES_MAX: usize = 4;

/// The most that one acquisition of a queue's records is expected to bring, and what a worker's first one is.
pub(crate) const ACQUISITION_BYTES_MAX: usize = 1 << 20;

/// An idle `Read` was measured at 15.4 KiB, and 1 KiB for each partition.
const CALL_BYTES: usize = 16 << 10;
const PARTITION_BYTES: usize = 1 << 10;

#[derive(Debug)]
pub(crate) struct Budgets {
    pub(crate) unsent: Budget,
    /// Records that were fetched, and wait for their client to take more.
    pub(crate) read_ahead: Budget,
    /// What calls hold for themselves and their partitions, even while they are idle.
    pub(crate) calls: Budget,
    pub(crate) slow_fetches: Arc<Semaphore>,
    /// One permit for each byte that the leaders are expected to send for a queue's workers. They send whole batches.
    pub(crate) acquisitions: Semaphore,
}

impl Budgets {
    pub(crate) fn new(options: &GatewayOptions) -> Self {
        let fetched_bytes_max = options.fetched_bytes_max.unwrap_or(options.unsent_bytes_max / 2);
        Self {
            unsent: Budget::new(options.unsent_bytes_max),
            read_ahead: Budget::new(fetched_bytes_max),
            calls: options.calls.clone(),
            slow_fetches: Arc::new(Semaphore::new(SLOW_FETCHES_MAX)),
            acquisitions: Semaphore::new(fetched_bytes_max.max(ACQUISITION_BYTES_MAX)),
        }
    }

    /// Counts a stream until its first message has named its partitions.
    pub(crate) fn hold_unstarted(&self, user: &Arc<str>) -> Result<Option<Share>, Error> {
        let mut held = None;
        self.hold_partitions(&mut held, user, 0).map(|()| held)
    }

    /// Counts a call that is about to have `count` partitions in all. After a refusal, `held` counts what it did before.
    pub(crate) fn hold_partitions(
        &self,
        held: &mut Option<Share>,
        user: &Arc<str>,
        count: usize,
    ) -> Result<(), Error> {
        let bytes = count.saturating_mul(PARTITION_BYTES).saturating_add(CALL_BYTES);
        if held.get_or_insert_with(|| self.calls.share(user)).try_resize(bytes) {
            return Ok(());
        }
        let message = format!(
            "the gateway is busy: its memory for calls and their partitions ({} KiB) has no room \
             for this call's {} KiB; close other streams or connections, read fewer partitions in \
             each, or give the gateway more memory",
            self.calls.figures().bytes_max >> 10,
            bytes >> 10,
        );
        Err(Error::new(ErrorCode::ThrottlingQuotaExceeded, message).not_applied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budgets(calls_bytes_max: usize) -> Budgets {
        Budgets::new(&GatewayOptions {
            calls: crate::calls_budget(calls_bytes_max),
            ..GatewayOptions::default()
        })
    }

    #[test]
    fn a_refused_call_keeps_what_it_had_and_others_get_what_it_gives_back() {
        let (budgets, user) = (budgets(16 << 20), "a".into());
        let (mut first, mut second) = (None, None);
        budgets.hold_partitions(&mut first, &user, 10_000).unwrap();
        let before = budgets.calls.figures().bytes;
        for count in [20_000, usize::MAX] {
            assert!(budgets.hold_partitions(&mut first, &user, count).unwrap_err().retriable);
        }
        assert!(budgets.hold_partitions(&mut second, &user, 10_000).is_err());
        assert_eq!(budgets.calls.figures().bytes, before);
        budgets.hold_partitions(&mut first, &user, 1).unwrap();
        budgets.hold_partitions(&mut second, &user, 10_000).unwrap();
        drop((first, second));
        assert_eq!(budgets.calls.figures().bytes, 0);
    }

    /// The node's test makes sure that a gateway with 1 GiB has this much.
    #[test]
    fn one_user_can_open_all_streams_on_eight_partitions_within_410_mib() {
        let (budgets, user) = (budgets(410 << 20), "a".into());
        let mut calls: Vec<_> = (0..16_384).map(|_| None).collect();
        calls.iter_mut().for_each(|held| budgets.hold_partitions(held, &user, 8).unwrap());
        budgets.hold_partitions(&mut None, &"b".into(), 10_000).unwrap();
    }
}
