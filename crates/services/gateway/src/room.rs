//! Whether a call may make its next response: its quota, its client and the gateway's memory must all have room (ADR 57).

use std::sync::Arc;

use thalweg_access::Account;
use thalweg_metadata_core::access::QuotaKind::ConsumerBytes;
use thalweg_rpc::unsent::{Budget, Outlet};
use tokio::sync::Semaphore;
use tonic::Request;

use crate::throttle;

/// While memory is short, so many slow readers fetch their backlog at a time. A fast reader's fetch waits behind no more than these.
const SLOW_FETCHES_MAX: usize = 4;

/// The most that one acquisition of a queue's records is expected to bring, and what a worker's first one is.
pub(crate) const ACQUISITION_BYTES_MAX: usize = 1 << 20;

/// What all readers of a gateway share.
#[derive(Debug)]
pub(crate) struct Budgets {
    pub(crate) unsent: Budget,
    /// Records that were fetched, and wait for their client to take more.
    pub(crate) read_ahead: Budget,
    pub(crate) slow_fetches: Arc<Semaphore>,
    /// One permit for each byte that the leaders are expected to send for a queue's workers. They send whole batches.
    pub(crate) acquisitions: Semaphore,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Room {
    pub(crate) outlet: Outlet,
    /// Every stream has one, because it may outlive the time without quotas.
    pub(crate) account: Option<Arc<Account>>,
}

impl Budgets {
    pub(crate) fn new(unsent_bytes_max: usize) -> Self {
        Self {
            unsent: Budget::new(unsent_bytes_max),
            read_ahead: Budget::new(unsent_bytes_max / 2),
            slow_fetches: Arc::new(Semaphore::new(SLOW_FETCHES_MAX)),
            acquisitions: Semaphore::new((unsent_bytes_max / 2).max(ACQUISITION_BYTES_MAX)),
        }
    }
}

impl Room {
    pub(crate) fn of<T>(request: &Request<T>) -> Self {
        let extensions = request.extensions();
        let outlet = extensions.get::<Outlet>().cloned().unwrap_or_default();
        Self { outlet, account: extensions.get().cloned() }
    }

    /// Whether a stream may make its next message now.
    pub(crate) fn is_ready(&self) -> bool {
        self.outlet.is_ready(self.has_quota())
            && self.account.as_ref().is_none_or(|it| it.owed(ConsumerBytes).is_zero())
    }

    /// Waits until [`Self::is_ready`].
    pub(crate) async fn ready(&self) {
        while !self.is_ready() {
            if let Some(account) = &self.account {
                throttle::turn(account, ConsumerBytes).await;
            }
            self.outlet.ready(self.has_quota()).await;
        }
    }

    /// A message is charged as it leaves, so under a quota the next one cannot be made before that.
    fn has_quota(&self) -> bool {
        self.account.as_ref().is_some_and(|account| account.rate(ConsumerBytes).is_some())
    }
}
