//! The shared connection to each address, and the pauses between attempts to open one.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Address, Backoff, Connection, Dialer, random};
use crate::Error;
use crate::settings::ClientSettings;

/// While one address does not answer, the next is tried after this time (as in RFC 8305).
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

pub(super) struct Pool {
    dialer: Arc<Dialer>,
    slots: Mutex<HashMap<Address, Arc<Slot>>>,
}

struct Slot {
    shared: Mutex<Option<Connection>>,
    /// Locked during an attempt.
    attempts: tokio::sync::Mutex<Attempts>,
}

struct Attempts {
    backoff: Backoff,
    /// Of the last attempt.
    failure: Option<Failure>,
}

struct Failure {
    error: Error,
    at: Instant,
    retry_at: Instant,
}

impl Pool {
    pub(super) fn new(dialer: Dialer) -> Self {
        Self { dialer: Arc::new(dialer), slots: Mutex::default() }
    }

    pub(super) async fn shared(&self, address: Address) -> Result<Connection, Error> {
        let (slot, asked) = (self.slot(&address), Instant::now());
        if let Some(connection) = slot.open() {
            return Ok(connection);
        }
        let mut attempts = slot.attempts.lock().await;
        if let Some(connection) = slot.open() {
            return Ok(connection);
        }
        let connection = attempts.dial(&self.dialer, &address, asked).await?;
        *slot.shared.lock() = Some(connection.clone());
        Ok(connection)
    }

    pub(super) async fn dedicated(&self, address: Address) -> Result<Connection, Error> {
        let (slot, asked) = (self.slot(&address), Instant::now());
        slot.attempts.lock().await.dial(&self.dialer, &address, asked).await
    }

    /// An open connection to one of `nodes`, or else the first of `nodes` and `bootstrap` that opens.
    pub(super) async fn any(
        &self,
        mut nodes: Vec<Address>,
        bootstrap: &[Address],
    ) -> Result<Connection, Error> {
        if !nodes.is_empty() {
            let first = random() as usize % nodes.len();
            nodes.rotate_left(first);
        }
        if let Some(open) = nodes.iter().find_map(|address| self.slot(address).open()) {
            return Ok(open);
        }
        let others: Vec<_> = bootstrap.iter().filter(|it| !nodes.contains(it)).cloned().collect();
        let mut untried = nodes.into_iter().chain(others);
        let mut trying = FuturesUnordered::new();
        let mut worst: Option<Error> = None;
        loop {
            if let Some(address) = untried.next() {
                trying.push(self.shared(address));
            }
            match tokio::time::timeout(NEXT_ADDRESS_AFTER, trying.next()).await {
                Ok(Some(Ok(connection))) => return Ok(connection),
                // An authentication failure is a more useful error than a node that is down.
                Ok(Some(Err(error))) => {
                    worst = worst.filter(|worst| !worst.retriable).or(Some(error));
                }
                Ok(None) => return Err(worst.expect("there is at least one bootstrap server")),
                Err(_) => {}
            }
        }
    }

    /// Closes the shared connections to all other addresses, once their calls have ended.
    pub(super) fn retain(&self, keep: impl Fn(&Address) -> bool) {
        self.slots.lock().retain(|address, _| keep(address));
    }

    pub(super) fn settings(&self) -> &ClientSettings {
        &self.dialer.settings
    }

    fn slot(&self, address: &Address) -> Arc<Slot> {
        let settings = self.settings();
        let mut slots = self.slots.lock();
        Arc::clone(slots.entry(address.clone()).or_insert_with(|| {
            let backoff = Backoff::new(settings.reconnect_backoff, settings.reconnect_backoff_max);
            let attempts = Attempts { backoff, failure: None }.into();
            Arc::new(Slot { shared: Mutex::new(None), attempts })
        }))
    }
}

impl Slot {
    fn open(&self) -> Option<Connection> {
        self.shared.lock().as_ref().filter(|connection| !connection.is_closed()).cloned()
    }
}

impl Attempts {
    async fn dial(
        &mut self,
        dialer: &Arc<Dialer>,
        address: &Address,
        asked: Instant,
    ) -> Result<Connection, Error> {
        match &self.failure {
            // The caller waited for that attempt. It does not wait for a second one.
            Some(failure) if failure.at > asked => return Err(failure.error.clone()),
            Some(failure) => tokio::time::sleep_until(failure.retry_at).await,
            None => {}
        }
        let result = dialer.dial(address).await;
        self.failure = result.as_ref().err().map(|error| {
            tracing::debug!(%error, "cannot connect");
            let at = Instant::now();
            Failure { error: error.clone(), at, retry_at: at + self.backoff.next_pause() }
        });
        if result.is_ok() {
            self.backoff.reset();
        }
        result
    }
}
