//! Every authentication attempt is counted, logged and passed to an observer.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::Mutex;
use thalweg_auth::Failure;
use thalweg_types::{Caller, Identity};

use crate::LogLimit;

/// A finished authentication attempt. It holds nothing secret.
#[derive(Debug, Clone, Copy)]
pub struct Attempt<'a> {
    /// The connection as it was before the attempt.
    pub caller: &'a Caller,
    /// A SASL mechanism, `Basic`, `Bearer`, `certificate`, or `none` if the client used none of these.
    pub method: &'static str,
    /// The name that came with a password, but only if such a user exists.
    pub user: Option<&'a str>,
    pub outcome: Result<&'a Identity, &'a Failure>,
}

/// Receives attempts on the threads that serve clients, so it must not block.
pub trait Observer: Send + Sync + 'static {
    fn observe(&self, attempt: Attempt<'_>);
}

/// Counts since the start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Figures {
    /// By method, and by `accepted`, `refused` or `unavailable`.
    pub attempts: BTreeMap<(&'static str, &'static str), u64>,
    /// Connections closed because too many had not authenticated.
    pub strangers_refused: u64,
    /// Connections and streams ended because their session had expired.
    pub sessions_expired: u64,
}

#[derive(Default)]
pub(crate) struct Attempts {
    pub(crate) figures: Mutex<Figures>,
    pub(crate) observer: OnceLock<Arc<dyn Observer>>,
    log_limit: LogLimit,
}

impl Attempts {
    pub(crate) fn report(&self, attempt: Attempt<'_>) {
        let Attempt { caller, method, user, outcome } = attempt;
        let result = match outcome {
            Ok(_) => "accepted",
            Err(Failure::Unavailable(_)) => "unavailable",
            Err(_) => "refused",
        };
        *self.figures.lock().attempts.entry((method, result)).or_default() += 1;
        let (listener, peer) = (&*caller.listener, caller.peer.map(tracing::field::display));
        match outcome {
            Ok(Identity { principal, .. }) => {
                tracing::debug!(listener, peer, method, principal = &**principal, "logged in");
            }
            Err(reason) => {
                if let Some(suppressed) = self.log_limit.admit(Instant::now()) {
                    tracing::warn!(listener, peer, method, user, suppressed, %reason, "login failed");
                }
            }
        }
        if let Some(observer) = self.observer.get() {
            observer.observe(attempt);
        }
    }
}
