//! The work on remote logs: a task for each tiered partition.
//!
//! Each step plans from the fact and the log alone, so no failure leaves a state to get stuck in. A step that fails is repeated.

mod compacting;
mod leading;
mod rewriting;
mod source;

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use thalweg_backup::Backups;
use thalweg_env::Clock;
use thalweg_log_core::ProducerStates;
use thalweg_metadata_feed::Feed;
use thalweg_panics::critical;
use thalweg_tiered_storage::TieredStorage;
use thalweg_tiered_storage_core::replica::LocalRetention;
use thalweg_types::{ClusterId, LeaderEpoch, Offset};
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub(crate) use self::leading::bytes_between;
use crate::blocking::blocking;
use crate::disk_usage::room;
use crate::error::NO_BUCKET;
use crate::metrics::TieringMetrics;
use crate::metrics::stall::Stall;
use crate::partition::{Partition, PartitionHub, TieringView};
use compacting::ROUNDS_MAX;
use leading::Leadership;
pub(crate) use source::local;

/// Time between two looks at a partition whose remote log has not changed.
const STEP_INTERVAL: Duration = Duration::from_secs(1);

/// O11: a leader that already has a manifest may rely on a claim check of this age, because it also looks for that manifest before it
/// commits.
const CLAIM_CHECK_AGE_MAX: Duration = Duration::from_secs(60);

/// Partitions that use the bucket at a time, apart from their readers. A backup makes all of them upload at once.
const AT_WORK_MAX: usize = 64;

/// What the tasks of one broker share.
#[derive(Debug)]
pub(crate) struct Tiering {
    pub(crate) hub: Arc<PartitionHub>,
    pub(crate) feed: Feed,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) log_dir: PathBuf,
    pub(crate) disk_low: watch::Receiver<bool>,
    pub(crate) retention_interval: Duration,
    /// The random part of this process's object names.
    pub(crate) random: u64,
    pub(crate) metrics: TieringMetrics,
}

/// One partition's task.
struct TieringTask {
    broker: Arc<Tiering>,
    turns: Arc<Semaphore>,
    rounds: Arc<Semaphore>,
    leadership: Option<Leadership>,
    /// When the active segment of a compacted topic was last ended.
    rolled_at: Option<Instant>,
}

/// Why a step failed, for the log.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Starts a task for each partition that becomes tiered. Those tasks end when this one does.
pub(crate) async fn run_tasks(broker: Tiering) {
    let (broker, turns) = (Arc::new(broker), Arc::new(Semaphore::new(AT_WORK_MAX)));
    let (rounds, mut tasks) = (Arc::new(Semaphore::new(ROUNDS_MAX)), JoinSet::new());
    loop {
        for partition in broker.hub.awaiting_tiering_task.take().await {
            let (broker, turns) = (Arc::clone(&broker), Arc::clone(&turns));
            let rounds = Arc::clone(&rounds);
            let task = TieringTask { broker, turns, rounds, leadership: None, rolled_at: None };
            tasks.spawn(critical("a partition's tiering task", task.run(partition)));
        }
        while tasks.try_join_next().is_some() {}
    }
}

impl TieringTask {
    async fn run(mut self, partition: Weak<Partition>) {
        let Some(partition) = partition.upgrade() else { return };
        let mut changes = partition.remote_log_changes.subscribe();
        let (mut stall, id) = (None, partition.id());
        while let Some(view) = partition.tiering_view() {
            let outcome = self.step(&partition, &view).await;
            stall = self.follow_stall(&partition, stall, outcome).await;
            self.broker.metrics.note_stall(id, stall.clone());
            if stall.is_some() {
                tokio::time::sleep(STEP_INTERVAL).await;
            } else {
                let _ = tokio::time::timeout(STEP_INTERVAL, changes.changed()).await;
            }
        }
        self.broker.metrics.forget(id);
    }

    /// Logs when steps begin to fail, and when they work again.
    async fn follow_stall(
        &self,
        partition: &Partition,
        stall: Option<Stall>,
        outcome: Result<(), Failure>,
    ) -> Option<Stall> {
        let name = partition.name();
        let Err(error) = outcome else {
            stall.inspect(|_| tracing::info!(partition = %name, "tiering has resumed"));
            return None;
        };
        let cause = format!("{name}: {error}");
        if let Some(stall) = stall {
            return Some(Stall { cause, ..stall });
        }
        tracing::warn!(partition = %name, %error, "tiering failed; will retry");
        let usable_bytes = usable_bytes(self.broker.log_dir.clone()).await;
        Some(Stall { since: self.broker.clock.now(), usable_bytes, cause })
    }

    async fn step(
        &mut self,
        partition: &Arc<Partition>,
        view: &TieringView,
    ) -> Result<(), Failure> {
        let leader = partition.view(LeaderEpoch::NONE).ok().filter(|leader| leader.is_current());
        if leader.is_none() {
            // A round that has lost its leader must give its memory back.
            self.leadership.iter_mut().for_each(Leadership::rest);
            self.broker.metrics.note_waiting(partition.id(), None);
            partition.handle_remote_compaction(None);
            while partition.take_leader_job().is_some() {}
        }
        if view.awaits_restart {
            return self.restart(partition, view).await;
        }
        // Every step is tried even if an earlier one fails, because on a full disk any of them may free space.
        let local = self.roll(partition, view).await.and(self.drop_uploaded(partition, view).await);
        match leader {
            Some(leader) => self.lead(partition, view, &leader).await.and(local),
            None => local,
        }
    }

    /// Restarts the local log at the end of the remote log, for a new replica or one that has diverged (O5).
    async fn restart(&self, partition: &Arc<Partition>, view: &TieringView) -> Result<(), Failure> {
        let remote_log = view.remote_log;
        let producers = if remote_log.has_records() {
            let (tiered_storage, _turn) = turn(&self.broker, &self.turns).await?;
            let (own, backups) = (self.broker.cluster_id()?, self.broker.backups().await?);
            if let Some(leftover) = source::leftover(partition.log()) {
                backups.rescue(partition.id(), &remote_log, leftover).await?;
            }
            match tiered_storage.producers(own, partition.id(), &remote_log).await {
                // The producers' states are lost with the manifest, and only a leader can write the next one.
                Err(error)
                    if error.is_broken() && backups.has_lost_manifest(&remote_log).await? =>
                {
                    ProducerStates::default()
                }
                read => read?,
            }
        } else {
            ProducerStates::default()
        };
        let partition = Arc::clone(partition);
        Ok(blocking(move || partition.restart_at_remote_end(&remote_log, producers)).await?)
    }

    /// Applies local retention, on every replica. What the remote log has compacted goes too.
    async fn drop_uploaded(
        &self,
        partition: &Arc<Partition>,
        view: &TieringView,
    ) -> Result<(), Failure> {
        let (remote_log, log, now) =
            (&view.remote_log, partition.log(), self.broker.clock.agreed_for_disks());
        let limit = if remote_log.has_records() { remote_log.end } else { remote_log.start };
        let retained =
            log.inspect(|log| self.local_retention(view).start(log.segments(), limit, now));
        let wanted = retained.max(remote_log.cleaned_end);
        let confirmed = log.offsets().log_start().max(remote_log.start).max(view.read_end);
        if wanted > confirmed {
            let _turn = turn(&self.broker, &self.turns).await?;
            self.broker
                .backups()
                .await?
                .confirm(partition.id(), remote_log, confirmed..wanted)
                .await?;
            partition.handle_confirmed(wanted);
        }
        let before = log.offsets().log_start();
        if wanted.max(remote_log.start) > before {
            partition.drop_uploaded(wanted.max(remote_log.start));
        }
        if log.offsets().log_start() > before {
            let partition = Arc::clone(partition);
            // The log of a tiered topic has no retention by age.
            blocking(move || partition.apply_retention(Offset::ZERO)).await?;
        }
        Ok(())
    }

    /// A disk that runs low keeps nothing that the bucket can have.
    fn local_retention(&self, view: &TieringView) -> LocalRetention {
        if *self.broker.disk_low.borrow() {
            LocalRetention { ms: None, bytes: Some(0) }
        } else {
            view.policy.local
        }
    }
}

impl Tiering {
    /// Waits while the broker is starting.
    async fn backups(&self) -> Result<Arc<Backups>, Failure> {
        self.hub.tiered_storage.as_ref().ok_or(NO_BUCKET)?;
        let mut connected = self.hub.backups.subscribe();
        let backups = connected.wait_for(|it| it.strong_count() > 0).await?.upgrade();
        Ok(backups.ok_or("the broker is stopping")?)
    }

    /// O11: checks that this broker has the cluster's bucket.
    async fn check_claim(&self, age_max: Duration) -> Result<(), Failure> {
        Ok(self.backups().await?.check_claim_within(age_max).await?)
    }

    fn cluster_id(&self) -> Result<ClusterId, Failure> {
        Ok(self.feed.image().cluster_id().ok_or("the cluster has no id yet")?)
    }
}

/// Waits for a turn at the bucket.
async fn turn<'a>(
    broker: &'a Tiering,
    turns: &'a Semaphore,
) -> Result<(&'a TieredStorage, SemaphorePermit<'a>), Failure> {
    Ok((broker.hub.tiered_storage.as_ref().ok_or(NO_BUCKET)?, turns.acquire().await?))
}

pub(crate) async fn usable_bytes(log_dir: PathBuf) -> Option<i64> {
    blocking(move || room(&log_dir)).await.map(|(_, usable)| usable)
}
