//! The token issuer's keys: read at intervals, and early when a token does not fit the known ones.

use std::sync::Arc;
use std::time::Duration;

use thalweg_auth::Failure;
use thalweg_auth::token::{Expectations, Keys, KeysError, TokenError};
use thalweg_env::Clock;
use thalweg_types::Identity;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

/// Reads are at least this far apart, so that forged tokens cannot flood the issuer.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);

/// With the pause, it leaves a client that waits for the keys some of its time to authenticate.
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
    reads_begun: u64,
    reads_ended: u64,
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
            state.send_modify(|state| state.reads_begun += 1);
            let late = |_| Err(format!("no answer within {READ_TIME_MAX:?}"));
            let json = timeout(READ_TIME_MAX, read()).await.unwrap_or_else(late);
            state.send_modify(|state| state.replace(json.and_then(|json| parse(&json))));
            if self.is_refresh_failing() {
                sleep(PAUSE_AFTER_FAILURE.min(interval)).await;
            } else {
                sleep(PAUSE.min(interval)).await;
                let _ = timeout(interval.saturating_sub(PAUSE), wanted.notified()).await;
            }
        }
    }

    pub fn is_refresh_failing(&self) -> bool {
        self.0.state.borrow().failure.is_some()
    }

    /// A token that no known key has signed is refused only after a read that began after the attempt: the issuer may have just changed its
    /// keys, with or without a new key id.
    pub(crate) async fn verify(&self, token: &str, clock: &dyn Clock) -> Result<Identity, Failure> {
        use TokenError::{Algorithm, Signature, UnknownKey};
        let Shared { expectations, state, wanted } = &*self.0;
        let known = state.borrow().clone();
        match expectations.verify(token, &known.keys, clock.now()) {
            Err(UnknownKey | Signature | Algorithm) => wanted.notify_one(),
            verdict => return Ok(verdict?),
        }
        let is_read = |now: &State| now.reads_ended > known.reads_begun || now.failure.is_some();
        // The sender is in `self`, so the wait cannot fail.
        let _ = state.subscribe().wait_for(is_read).await;
        let known = state.borrow().clone();
        match expectations.verify(token, &known.keys, clock.now()) {
            Err(UnknownKey | Signature | Algorithm) if known.failure.is_some() => Err(
                Failure::Unavailable("the token issuer's keys cannot be read from sasl.token.keys"),
            ),
            verdict => Ok(verdict?),
        }
    }
}

/// An empty key set means that the issuer has withdrawn all its keys.
fn parse(json: &str) -> Result<Keys, String> {
    match Keys::parse(json) {
        Err(KeysError::NoneUsable) => Ok(Keys::default()),
        keys => keys.map_err(|error| error.to_string()),
    }
}

impl State {
    fn replace(&mut self, read: Result<Keys, String>) {
        self.reads_ended += 1;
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
