//! When to back up and to sweep. Two brokers may both take themselves for the keeper for a moment, which does no harm: the controllers store
//! only the newest backup, and garbage stays garbage (O6).

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1 as proto;
use thalweg_types::{Backup, BackupStage};
use tokio::time::{Instant, sleep, timeout};

use crate::{Backups, Error, Found};

/// Before another attempt after a failed backup, unless the interval is shorter.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// A new keeper does not know when the last sweep was. If it waited a whole interval, frequent restarts would stop all sweeps.
const FIRST_SWEEP_AFTER: Duration = Duration::from_secs(600);
/// Of an operator's backup. It ends well within the longest gRPC call.
const OPERATOR_PATIENCE: Duration = Duration::from_secs(120);

impl Backups {
    /// Does the keeper's work whenever this broker is the keeper. Runs until it is dropped.
    pub async fn keep(&self) -> Infallible {
        let has_work = |image: &Image| {
            let is_in_use = image.archives().next().is_some() || image.backups().next().is_some();
            image.has_archives() && is_in_use && self.is_keeper(image)
        };
        loop {
            self.until(has_work).await;
            tokio::select! {
                // The change that ends its turn also wakes the work, which must not begin.
                biased;
                () = self.until(|image| !has_work(image)) => *self.found.lock() = Found::default(),
                never = self.back_up_regularly() => return never,
                never = self.sweep_regularly() => return never,
            }
        }
    }

    pub async fn create_backup(
        &self,
        _: proto::CreateBackupRequest,
    ) -> Result<proto::CreateBackupResponse, Error> {
        self.require_feature()?;
        // It queues first, or the regular backup could give way and take the turn again.
        let (_turn, ()) =
            tokio::join!(biased; self.turn.lock(), async { self.wanted.notify_waiters() });
        self.back_up(OPERATOR_PATIENCE).await
    }

    pub(crate) fn is_keeper(&self, image: &Image) -> bool {
        image.live_brokers().map(|node| node.id).min() == Some(self.parts.node_id)
    }

    async fn back_up_regularly(&self) -> Infallible {
        loop {
            self.wait(|| self.backup_due_in()).await;
            let wanted = pin!(self.wanted.notified());
            let turn = self.turn.lock().await;
            // An operator's backup may have had the turn.
            if !self.backup_due_in().is_zero() {
                continue;
            }
            let interval = millis(self.config().interval_ms);
            let has_failed = tokio::select! {
                taken = self.back_up(interval) => taken.is_err(),
                () = wanted => false,
            };
            drop(turn);
            if has_failed {
                sleep(RETRY_PAUSE.min(interval)).await;
            }
        }
    }

    fn backup_due_in(&self) -> Duration {
        let image = self.image();
        let Some(newest) = stored(&image).next_back() else { return Duration::ZERO };
        // A clock that was far ahead must not put the next backup off.
        let age_ms = self.parts.clock.now().0.abs_diff(newest.began_at.0);
        millis(self.config().interval_ms).saturating_sub(Duration::from_millis(age_ms))
    }

    async fn back_up(&self, patience: Duration) -> Result<proto::CreateBackupResponse, Error> {
        let taken = self.take(patience).await;
        let gaps = taken.as_ref().map_or_else(|it| vec![it.to_string()], |it| it.gaps.clone());
        match (&taken, gaps.first()) {
            (Err(error), _) => tracing::warn!(%error, "backup failed"),
            (Ok(_), Some(gap)) => tracing::warn!(gap, "backup is incomplete"),
            (Ok(_), None) => {}
        }
        self.found.lock().gaps = gaps;
        // Sweeps are hours apart, and the metric should show a hold sooner.
        if taken.is_ok()
            && let Err(error) = self.own_holds().await
        {
            tracing::warn!(%error, "cannot list the holds");
        }
        taken
    }

    async fn sweep_regularly(&self) -> Infallible {
        let mut pause_max = FIRST_SWEEP_AFTER;
        loop {
            let since = Instant::now();
            let pause = || millis(self.config().sweep_interval_ms).min(pause_max);
            self.wait(|| pause().saturating_sub(since.elapsed())).await;
            let swept = self.sweep().await;
            if let Some(problem) = swept.problems.first() {
                tracing::warn!(problem, "the sweep of the bucket left something out");
            }
            if let Some(path) = swept.missing.first() {
                tracing::error!(count = swept.missing_count, path, "objects are missing");
            }
            self.found.lock().swept = swept;
            pause_max = Duration::MAX;
        }
    }

    /// Waits until no time is `left`. That depends on configs, so it is asked again at each change of the metadata.
    async fn wait(&self, left: impl Fn() -> Duration) {
        let mut changes = self.parts.feed.changed();
        while let Some(left) = Some(left()).filter(|left| !left.is_zero()) {
            if let Ok(Err(_feed_ended)) = timeout(left, changes.changed()).await {
                std::future::pending::<()>().await;
            }
        }
    }

    pub(crate) async fn until(&self, mut holds: impl FnMut(&Image) -> bool) {
        let mut changes = self.parts.feed.changed();
        while !holds(&self.image()) {
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Since the newest complete backup began.
    pub(crate) fn recovery_point_age_ms(&self) -> Option<i64> {
        let began_at = newest_complete(&self.image())?.began_at;
        Some(self.parts.clock.now().ms_since(began_at).max(0))
    }
}

/// Oldest first.
pub(crate) fn stored(image: &Image) -> impl DoubleEndedIterator<Item = &Backup> {
    image.backups().filter(|it| matches!(it.stage, BackupStage::Stored { .. }))
}

pub(crate) fn newest_complete(image: &Image) -> Option<&Backup> {
    image.backups().rfind(|it| matches!(it.stage, BackupStage::Stored { is_complete: true, .. }))
}

fn millis(ms: i64) -> Duration {
    Duration::from_millis(ms.unsigned_abs())
}
