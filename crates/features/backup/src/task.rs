//! The backup task decides when to back up, collect garbage and verify. Two brokers may run it at once for a moment. That is harmless,
//! because the controllers store only the newest backup, and garbage stays garbage (O6).

use std::pin::pin;
use std::time::Duration;

use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1 as proto;
use thalweg_types::{Backup, BackupStage, RemoteLog};
use tokio::time::{Instant, sleep, timeout};

use crate::verify::Reading;
use crate::{Backups, Error, Found, shortened};

/// The pause after a failed backup, unless the interval is shorter.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// A broker that takes over does not know when garbage was last collected. If it waited a whole interval, frequent restarts would prevent
/// all collection.
const FIRST_GC_AFTER: Duration = Duration::from_secs(600);
/// How long a backup that an operator asked for waits for uploads. It ends well within the longest gRPC call.
const OPERATOR_PATIENCE: Duration = Duration::from_secs(120);
/// How long a restored cluster postpones its first backup while it copies objects, and the longest time between two checks.
const COPIES_WAIT_MAX: Duration = Duration::from_secs(300);
const COPIES_PAUSE_MIN: Duration = Duration::from_millis(200);
/// What a verification reads whole, for each second since the last: 1 GiB in six hours.
const SAMPLE_BYTES_PER_SECOND: u64 = (1 << 30) / 21_600;
const SAMPLE_BYTES_MIN: u64 = 32 << 20;

impl Backups {
    /// Examines the objects that this broker cannot read, and runs the backup task whenever this is the live broker with the lowest id.
    /// Runs until it is dropped.
    pub async fn run(&self) -> ! {
        tokio::select! {
            never = Box::pin(self.watch()) => never,
            never = Box::pin(self.keep_in_turns()) => never,
        }
    }

    async fn keep_in_turns(&self) -> ! {
        let has_work = |image: &Image| image.uses_bucket() && self.takes_backups(image);
        loop {
            self.until(has_work).await;
            tokio::select! {
                // The metadata change that ends this broker's turn also wakes the work, which must not start then.
                biased;
                () = self.until(|image| !has_work(image)) => *self.found.lock() = Found::default(),
                never = self.back_up_regularly() => return never,
                never = self.collect_garbage_regularly() => return never,
            }
        }
    }

    pub async fn create_backup(
        &self,
        _: proto::CreateBackupRequest,
    ) -> Result<proto::CreateBackupResponse, Error> {
        // The operator's backup queues for the lock first. Otherwise the regular backup could give way and take the lock again.
        let (_turn, ()) =
            tokio::join!(biased; self.turn.lock(), async { self.wanted.notify_waiters() });
        self.back_up(OPERATOR_PATIENCE).await
    }

    pub(crate) fn takes_backups(&self, image: &Image) -> bool {
        image.live_brokers().map(|node| node.id).min() == Some(self.parts.node_id)
    }

    /// Waits for the copying after a restore. If the first backup needs no other folder, the holds can be released at once instead of after
    /// a day.
    async fn await_copies(&self) {
        let (since, own) = (Instant::now(), self.own_id());
        let copied = async {
            let is_own = |(_, it): (_, &RemoteLog)| it.manifest.is_none_or(|it| it.cluster == own);
            let is_finished = |image: &Image| image.restoration().is_some_and(|it| it.is_finished);
            self.until(|image| is_finished(image) && image.remote_logs().all(is_own)).await;
            while !self.foreign_folders(&self.image()).await.is_ok_and(|it| it.is_empty()) {
                sleep(since.elapsed().max(COPIES_PAUSE_MIN)).await;
            }
        };
        let wait_max = || millis(self.config().interval_ms).min(COPIES_WAIT_MAX);
        tokio::select! {
            () = copied => {}
            () = self.wait(|| wait_max().saturating_sub(since.elapsed())) => {}
        }
    }

    async fn back_up_regularly(&self) -> ! {
        if self.image().restoration().is_some() && stored(&self.image()).next().is_none() {
            self.await_copies().await;
        }
        loop {
            self.wait(|| self.backup_due_in()).await;
            let wanted = pin!(self.wanted.notified());
            let turn = self.turn.lock().await;
            // An operator's backup may have run in the meantime.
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
        let image = self.image();
        if image.restoration().is_some() && stored(&image).count() == 1 {
            self.gc_wanted.notify_one();
        }
        // Garbage collection runs hours apart, and the metric should show a hold sooner.
        if taken.is_ok()
            && let Err(error) = self.own_holds().await
        {
            tracing::warn!(%error, "cannot list the holds");
        }
        taken
    }

    async fn collect_garbage_regularly(&self) -> ! {
        let mut pause_max = FIRST_GC_AFTER;
        loop {
            let since = Instant::now();
            let pause = || millis(self.config().gc_interval_ms).min(pause_max);
            tokio::select! {
                () = self.wait(|| pause().saturating_sub(since.elapsed())) => {}
                () = self.gc_wanted.notified() => {}
            }
            let problems = self.collect_garbage_and_verify().await;
            if let Some(problem) = problems.first() {
                tracing::warn!(
                    problem,
                    "garbage collection or verification of the bucket was incomplete"
                );
            }
            self.found.lock().problems = problems;
            pause_max = Duration::MAX;
        }
    }

    /// Returns what went wrong, in words.
    pub(crate) async fn collect_garbage_and_verify(&self) -> Vec<String> {
        let mut problems = self.collect_garbage(0).await;
        let seconds = self.config().gc_interval_ms.unsigned_abs() / 1_000;
        let bytes = seconds.saturating_mul(SAMPLE_BYTES_PER_SECOND).max(SAMPLE_BYTES_MIN);
        let verified = async {
            let verified = self.verify(Reading::Sample { bytes }, None).await?;
            self.update_holds(&verified).await?;
            let unrepaired = self.repair(false).await?;
            self.standing().await?;
            Ok::<_, Error>([verified.problems, unrepaired].concat())
        };
        problems.extend(verified.await.unwrap_or_else(|error| vec![error.to_string()]));
        problems.dedup();
        shortened(problems)
    }

    /// Waits until `left` returns zero. Its result depends on configs, so it is called again after each metadata change.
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

    /// The time since the newest complete backup began.
    pub(crate) fn recovery_point_age_ms(&self) -> Option<i64> {
        let began_at = newest_complete(&self.image())?.began_at;
        Some(self.parts.clock.now().ms_since(began_at).max(0))
    }
}

/// The backups that are stored in the bucket, oldest first.
pub(crate) fn stored(image: &Image) -> impl DoubleEndedIterator<Item = &Backup> {
    image.backups().filter(|it| matches!(it.stage, BackupStage::Stored { .. }))
}

pub(crate) fn newest_complete(image: &Image) -> Option<&Backup> {
    image.backups().rfind(|it| matches!(it.stage, BackupStage::Stored { is_complete: true, .. }))
}

fn millis(ms: i64) -> Duration {
    Duration::from_millis(ms.unsigned_abs())
}
