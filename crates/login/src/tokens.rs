//! The token issuer's keys: read at intervals, and early when a token names one that is not known.

use std::sync::Arc;
use std::time::Duration;

use thalweg_auth::Failure;
use thalweg_auth::token::{Expectations, Keys, TokenError};
use thalweg_env::Clock;
use thalweg_types::Identity;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

/// Reads are at least this far apart, so that forged tokens cannot flood the issuer.
const PAUSE: Duration = Duration::from_secs(10);

/// Leaves a client that waits for the keys half of its time to log in.
const READ_TIME_MAX: Duration = Duration::from_secs(5);

/// Verifies tokens while [`Self::watch`] runs. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Tokens(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    expectations: Expectations,
    state: watch::Sender<State>,
    wanted: Notify,
}

#[derive(Debug, Clone, Default)]
struct State {
    keys: Arc<Keys>,
    /// Why the last read failed. The same reason is logged once.
    failure: Option<String>,
    /// A read has just ended, and no other can begin yet.
    is_pausing: bool,
}

impl Tokens {
    pub fn new(expectations: Expectations) -> Self {
        let (state, wanted) = (watch::Sender::default(), Notify::new());
        Self(Arc::new(Shared { expectations, state, wanted }))
    }

    /// Keeps the keys up to date until it is dropped. `read` returns a JSON Web Key Set, or the reason why it cannot. After a failure
    /// the previous keys stay in use.
    pub async fn watch<F>(self, interval: Duration, read: impl Fn() -> F)
    where
        F: Future<Output = Result<String, String>>,
    {
        let Shared { state, wanted, .. } = &*self.0;
        loop {
            let late = |_| Err(format!("no answer within {READ_TIME_MAX:?}"));
            let json = timeout(READ_TIME_MAX, read()).await.unwrap_or_else(late);
            let keys = json.and_then(|json| Keys::parse(&json).map_err(|error| error.to_string()));
            state.send_modify(|state| state.replace(keys));
            sleep(PAUSE.min(interval)).await;
            state.send_modify(|state| state.is_pausing = false);
            if !self.is_refresh_failing() {
                let _ = timeout(interval.saturating_sub(PAUSE), wanted.notified()).await;
            }
        }
    }

    pub fn is_refresh_failing(&self) -> bool {
        self.0.state.borrow().failure.is_some()
    }

    pub(crate) async fn verify(&self, token: &str, clock: &dyn Clock) -> Result<Identity, Failure> {
        let Shared { expectations, state, wanted } = &*self.0;
        let mut known = state.borrow().clone();
        let mut verdict = expectations.verify(token, &known.keys, clock.now());
        if verdict == Err(TokenError::UnknownKey) && !known.is_pausing {
            wanted.notify_one();
            let mut changes = state.subscribe();
            let is_read = |now: &State| now.is_pausing || !Arc::ptr_eq(&now.keys, &known.keys);
            // The sender is in `self`, so the wait cannot fail.
            let _ = changes.wait_for(is_read).await;
            known = state.borrow().clone();
            verdict = expectations.verify(token, &known.keys, clock.now());
        }
        match verdict {
            Err(TokenError::UnknownKey) if known.failure.is_some() => {
                Err(Failure::Unavailable("the token issuer's keys cannot be read"))
            }
            verdict => Ok(verdict?),
        }
    }
}

impl State {
    fn replace(&mut self, read: Result<Keys, String>) {
        self.is_pausing = true;
        match read {
            Ok(keys) => {
                if self.failure.take().is_some() || self.keys.count() != keys.count() {
                    tracing::info!(count = keys.count(), "token keys loaded");
                }
                self.keys = Arc::new(keys);
            }
            Err(reason) => {
                if self.failure.as_ref() != Some(&reason) {
                    tracing::error!(
                        reason,
                        "cannot read sasl.token.keys; keeping the previous keys"
                    );
                }
                self.failure = Some(reason);
            }
        }
    }
}
