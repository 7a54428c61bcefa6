//! Whether a call may make its next response: its quota, its client and the gateway's memory must all have room (ADR 57).

use std::sync::Arc;

use thalweg_access::Account;
use thalweg_metadata_core::access::QuotaKind::ConsumerBytes;
use thalweg_rpc::unsent::Outlet;
use tokio::sync::Notify;
use tonic::Request;

use crate::throttle;

/// Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ResponseRoom {
    pub(crate) outlet: Outlet,
    /// Every stream has one, because it may outlive the time without quotas.
    pub(crate) account: Option<Arc<Account>>,
    accepted: Arc<Notify>,
}

impl ResponseRoom {
    pub(crate) fn of<T>(request: &Request<T>) -> Self {
        let extensions = request.extensions();
        let outlet = extensions.get::<Outlet>().cloned().unwrap_or_default();
        Self { outlet, account: extensions.get().cloned(), accepted: Arc::default() }
    }

    /// Lets a stream's headers go before its first response. From then on, gRPC does not retry an error.
    pub(crate) fn accept(&self) {
        self.accepted.notify_one();
    }

    pub(crate) async fn accepted(&self) {
        self.accepted.notified().await;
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
