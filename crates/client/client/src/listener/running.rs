//! A running listener: stopping it, pausing it, and its metrics.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::Outcome;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::work::Plan;
use crate::{Error, ErrorKind, Operation};

/// How long work may go on when its partition is revoked, or when the listener stops by itself.
pub(super) const DRAIN: Duration = Duration::from_secs(10);

/// A quarter of the time allowed for a stop is reserved for committing and leaving, up to this limit.
const FAREWELL_MAX: Duration = Duration::from_secs(5);

/// A listener at work. Dropping it stops the listener in the background.
#[derive(derive_more::Debug)]
#[must_use]
#[debug("Running {{ group: {:?}, figures: {:?} }}", self.plan.group, self.figures())]
pub struct Running {
    plan: Arc<Plan>,
    members: Vec<JoinHandle<()>>,
}

/// What a listener has done so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Figures {
    /// Records that are finished, including those that went to a retry or dead-letter topic.
    pub finished: u64,
    /// Attempts that failed or panicked.
    pub failures: u64,
    /// Records that went to the dead-letter topic.
    pub dead_letters: u64,
    /// Attempts that were cancelled because their time was up or their partition was lost. Their records will run again.
    pub cancelled: u64,
    /// How often a partition has had a [`Gap`](crate::Gap). Each is also logged as a warning.
    pub gaps: u64,
}

/// The state that the user's handle and the members share.
#[derive(Default)]
pub(super) struct Board {
    pub(super) orders: watch::Sender<Orders>,
    figures: Mutex<Figures>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Orders {
    pub(super) is_paused: bool,
    /// Start nothing more, and cancel what still runs at this time.
    pub(super) stop_by: Option<Instant>,
    failure: Option<Error>,
}

impl Running {
    pub(super) fn new(plan: Arc<Plan>, members: Vec<JoinHandle<()>>) -> Self {
        Self { plan, members }
    }

    /// Starts no more work, lets running work end, commits and leaves the group. Work that would outlast `within` is cancelled.
    ///
    /// # Errors
    /// The error that had stopped the listener before, or that of the last commit.
    pub async fn stop(mut self, within: Duration) -> Result<Figures, Error> {
        self.plan.board.stop(within - (within / 4).min(FAREWELL_MAX));
        let members = futures_util::future::try_join_all(&mut self.members);
        let ended = timeout(within, members).await;
        if let Some(failure) = self.plan.board.orders.borrow().failure.clone() {
            return Err(failure);
        }
        let error = match ended {
            Ok(Ok(_)) => return Ok(self.figures()),
            Ok(Err(panic)) => {
                Error::new(Operation::Commit, ErrorKind::Closed, "a member has ended")
                    .caused_by(panic)
            }
            Err(_) => Error::new(
                Operation::Commit,
                ErrorKind::TimedOut,
                format!("the listener did not stop within {within:?}"),
            ),
        };
        Err(error.with_outcome(Outcome::Unknown))
    }

    /// Waits until the listener stops by itself, and says why: a record was given up without a dead-letter topic, or the cluster refused it.
    pub async fn failed(&self) -> Error {
        let mut orders = self.plan.board.orders.subscribe();
        loop {
            if let Some(failure) = orders.borrow_and_update().failure.clone() {
                return failure;
            }
            // The plan holds the sender, so the channel stays open.
            let _ = orders.changed().await;
        }
    }

    /// Starts no more work until [`resume`](Self::resume). The members stay in the group, and the pause outlasts rebalances.
    pub fn pause(&self) {
        self.plan.board.orders.send_modify(|orders| orders.is_paused = true);
    }

    /// Ends a pause.
    pub fn resume(&self) {
        self.plan.board.orders.send_modify(|orders| orders.is_paused = false);
    }

    /// The sums over all members.
    pub fn figures(&self) -> Figures {
        *self.plan.board.figures.lock()
    }
}

impl Board {
    pub(super) fn count(&self, change: impl FnOnce(&mut Figures)) {
        change(&mut self.figures.lock());
    }

    /// Stops all members. The first failure is the one that the user gets.
    pub(super) fn fail(&self, error: Error) {
        tracing::error!(%error, "listener stops");
        self.orders.send_modify(|orders| _ = orders.failure.get_or_insert(error));
        self.stop(DRAIN);
    }

    /// Logs an error, and stops the listener if waiting will not fix it.
    pub(super) fn judge(&self, error: Error) {
        use ErrorKind as Kind;
        match error.kind {
            Kind::Authentication | Kind::Authorization | Kind::Unsupported | Kind::NoPosition => {
                self.fail(error)
            }
            _ => tracing::warn!(%error, "listener goes on after an error"),
        }
    }

    fn stop(&self, drain: Duration) {
        // A year is as good as never, and cannot overflow.
        let by = Instant::now() + drain.min(Duration::from_secs(365 * 24 * 3_600));
        self.orders.send_modify(|orders| _ = orders.stop_by.get_or_insert(by));
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.plan.board.stop(DRAIN);
    }
}
