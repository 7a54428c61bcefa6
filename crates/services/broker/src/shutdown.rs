//! Controlled shutdown: first the leaderships move to other brokers, then the logs are closed (R12).
//!
//! ```text
//!  hand over: nothing is appended any more ─► what was appended is committed ─► the controller moves the leaderships, and says when
//!             every other broker knows ─► listeners closed ─► shut down: logs flushed, written out and marked as clean
//! ```
//!
//! The listeners still respond while the leaderships move. Producers get a definite refusal, with the new leader once there is one.

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::internal::controller::v1::AskTurnRequest;
use thalweg_rpc::Error;
use thalweg_storage::{LogDir, StorageError};
use tokio::time::{Instant, sleep, timeout_at};

use crate::blocking::spawn_blocking;
use crate::broker::Broker;
use crate::error::AckError;

/// How often to check whether producers still wait for an acknowledgement.
pub(crate) const DRAIN_INTERVAL: Duration = Duration::from_millis(2);

/// How long to wait for appended records to be committed. After that the leaderships move anyway.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(2);

/// The backoff between heartbeats that ask whether the broker may shut down.
const ASK_INTERVAL_FIRST: Duration = Duration::from_millis(2);
const ASK_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// If no controller responds for this long, the broker shuts down without confirmation. Longer than an election of controllers takes.
const SILENCE_TIME_MAX: Duration = Duration::from_secs(6);

/// The pause between two requests for the turn to stop, and the timeout of one. The timeout covers a controller's restart and an election.
const TURN_INTERVAL: Duration = Duration::from_millis(250);
const TURN_SILENCE_TIME_MAX: Duration = Duration::from_secs(15);

impl Broker {
    /// Resolves when an operator has asked, through the controller, for this broker to stop.
    pub async fn shutdown_requested(&self) {
        let mut requested = self.session.shutdown_requested();
        if requested.wait_for(|requested| *requested).await.is_err() {
            std::future::pending().await
        }
    }

    /// Resolves when the controller has unregistered this broker, which then has to start again to get a new session (R13).
    pub async fn unregistered(&self) {
        if self.session.unregistered().wait_for(|is_so| *is_so).await.is_err() {
            std::future::pending().await
        }
    }

    /// Goes on serving until the controller says that this broker can be spared, for at most `patience`. With `skips_turn`, it waits only
    /// for the moves of partitions that would take no writes without it.
    pub async fn wait_until_spared(&self, patience: Duration, skips_turn: bool) {
        let (began, mut told) = (Instant::now(), String::new());
        let reason = loop {
            let is_hurried = skips_turn && told.is_empty();
            let silence = if is_hurried { SILENCE_TIME_MAX } else { TURN_SILENCE_TIME_MAX };
            let controller = self.controller.within(silence);
            let request = AskTurnRequest {
                node_id: self.node_id.0,
                broker_epoch: self.broker_epoch.0,
                // The rest of the time is for the moves.
                is_overdue: began.elapsed() > patience / 4,
                skips_turn,
            };
            match timeout_at(began + patience, controller.ask_turn(request)).await {
                Ok(Ok(answer)) if answer.waits_for.is_empty() => return,
                Ok(Ok(answer)) if skips_turn && !answer.waits_for_moves => return,
                Ok(Ok(answer)) if answer.waits_for == told => {}
                Ok(Ok(answer)) => {
                    told = answer.waits_for;
                    tracing::info!(reason = %told, "broker waits for its turn to stop");
                }
                // The controllers are gone too, or are of a release without turns.
                Ok(Err(error)) => break error.to_string(),
                Err(_elapsed) => break told,
            }
            sleep(TURN_INTERVAL).await;
        };
        tracing::warn!(%reason, "broker stops without its turn");
    }

    /// Moves this broker's leaderships to other brokers. In a cluster, call it before closing the listeners. Returns whether the controller
    /// confirmed the shutdown within `patience`. If it did not, stopping looks like a crash to waiting clients.
    pub async fn hand_over(&self, patience: Duration) -> bool {
        let until = Instant::now() + patience;
        for partition in self.hosted.all() {
            partition.stop_appending();
        }
        let drained = until.min(Instant::now() + DRAIN_TIME_MAX);
        while Instant::now() < drained && self.hosted.all().iter().any(|it| it.has_waiters()) {
            sleep(DRAIN_INTERVAL).await;
        }
        self.session.want_shutdown(self.empty_disk(Instant::now() + patience / 2).await);
        let may_go = || async {
            let applied = *self.tasks.reconciled().borrow();
            self.session.heartbeat(applied).await.map(|answer| answer.may_shut_down)
        };
        let has_leave = ask_for_leave(may_go, until).await;
        self.replication.close();
        if !has_leave {
            tracing::warn!(
                "controller did not confirm the shutdown in time; broker is shutting down anyway"
            );
        }
        has_leave
    }

    /// Fails all waiters with an unknown outcome, and closes the logs cleanly. The listeners must be shut down first.
    pub async fn shutdown(&self) {
        self.stop_with(LogDir::shutdown).await;
    }

    /// Like [`shutdown`](Self::shutdown), for logs that are about to be deleted. It neither writes nor flushes them.
    pub async fn abandon(&self) {
        self.stop_with(|log_dir| {
            log_dir.stop_threads();
            Ok(())
        })
        .await;
    }

    async fn stop_with(&self, close: fn(&LogDir) -> Result<(), StorageError>) {
        self.backup_task.stop();
        self.schemas.stop();
        self.tasks.stop().await;
        for partition in self.hosted.all() {
            partition.retire(AckError::ShuttingDown);
        }
        let log_dir = Arc::clone(&self.log_dir);
        // Writing out the tails may take a while; it must not hold up the other services' shutdown.
        let closed = spawn_blocking(move || close(&log_dir)).await;
        match closed {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "cannot close the partition logs cleanly"),
            Err(error) => tracing::error!(%error, "task closing the partition logs failed"),
        }
    }
}

/// Asks until the controller agrees. Gives up at `until`, or after [`SILENCE_TIME_MAX`] without a response.
async fn ask_for_leave<A: Future<Output = Result<bool, Error>>>(
    mut ask: impl FnMut() -> A,
    until: Instant,
) -> bool {
    let mut interval = ASK_INTERVAL_FIRST;
    let mut silent_until = Instant::now() + SILENCE_TIME_MAX;
    loop {
        match timeout_at(until.min(silent_until), ask()).await {
            Ok(Ok(true)) => return true,
            Ok(Ok(false)) => silent_until = Instant::now() + SILENCE_TIME_MAX,
            Ok(Err(error)) => {
                tracing::debug!(%error, "controlled shutdown request to the controller failed");
            }
            Err(_elapsed) => return false,
        }
        if Instant::now() + interval >= until.min(silent_until) {
            return false;
        }
        sleep(interval).await;
        interval = (interval * 2).min(ASK_INTERVAL_MAX);
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::ErrorCode;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(20);

    fn gone() -> Error {
        Error::new(ErrorCode::NetworkException, "nobody is there")
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_told_to_wait_waits_for_leave() {
        let begun = Instant::now();
        let ask = || async { Ok(begun.elapsed() >= SILENCE_TIME_MAX * 2) };
        assert!(ask_for_leave(ask, begun + PATIENCE).await);
        assert!(begun.elapsed() < PATIENCE);
        assert!(!ask_for_leave(|| async { Ok(false) }, Instant::now() + PATIENCE).await);
    }

    #[tokio::test(start_paused = true)]
    async fn leave_of_controllers_that_are_gone_is_not_waited_for() {
        for is_refused in [true, false] {
            let begun = Instant::now();
            let ask =
                || async { if is_refused { Err(gone()) } else { std::future::pending().await } };
            assert!(!ask_for_leave(ask, begun + PATIENCE).await);
            assert!(begun.elapsed() <= SILENCE_TIME_MAX);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_election_of_controllers_is_waited_for() {
        let begun = Instant::now();
        let ask = || async {
            if begun.elapsed() < Duration::from_secs(4) { Err(gone()) } else { Ok(true) }
        };
        assert!(ask_for_leave(ask, begun + PATIENCE).await);
    }
}
