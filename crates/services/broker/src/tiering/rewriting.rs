//! A leader's work on objects that are already uploaded: merging, copying, repairing and erasing.

use std::sync::Arc;
use std::time::Duration;

use thalweg_tiered_storage::{ManifestRepair, Merging, RewriteProgress, Terms};
use thalweg_types::RemoteLog;

use super::leading::Leadership;
use super::{CLAIM_CHECK_AGE_MAX, Failure, TieringTask, local, turn};
use crate::partition::{LeaderJob, Partition, TieringView, View};

impl TieringTask {
    /// Rewrites one group of objects, if any are small or in another cluster's folder. For a compacted topic, compaction does the merging.
    pub(super) async fn rewrite_next(
        &self,
        Leadership { epoch, names, rewrite_progress, .. }: &mut Leadership,
        partition: &Partition,
        TieringView { policy, .. }: &TieringView,
    ) -> Result<(), Failure> {
        let Some(remote_log) = partition.remote_log().filter(|it| rewrite_progress.is_due(it))
        else {
            return Ok(());
        };
        let span_ms_max = policy.span_ms_max.unwrap_or(i64::MAX);
        let terms = Terms {
            restored: self.broker.feed.image().restoration().map(|_| names.cluster()),
            merging: (policy.is_copying && policy.compaction.is_none())
                .then_some(Merging { retention: policy.retention, span_ms_max }),
        };
        let (tiered_storage, _turn) = turn(&self.broker, &self.turns).await?;
        let claim_check = self.broker.check_claim(CLAIM_CHECK_AGE_MAX);
        match tiered_storage
            .rewrite_next(
                (partition.id(), &remote_log),
                names,
                terms,
                rewrite_progress,
                claim_check,
            )
            .await?
        {
            Some(next) => partition.commit_after(*epoch, &remote_log, next).await?,
            None if rewrite_progress.is_due(&remote_log) => {
                partition.remote_log_changes.send_replace(())
            }
            None => {}
        }
        Ok(())
    }

    pub(super) async fn do_job(
        &self,
        job: LeaderJob,
        leadership: &mut Leadership,
        partition: &Arc<Partition>,
        view: &TieringView,
        leader: &View,
    ) -> Result<(), Failure> {
        self.broker.check_claim(Duration::ZERO).await?;
        let LeaderJob::ManifestRepair { broken, accepts_loss } = job else {
            leadership.retained = None;
            self.upload(leadership, partition, view, leader).await?;
            return self.erase(leadership, partition).await;
        };
        // A round of compaction goes by the objects' bounds, which may change now.
        leadership.rest();
        leadership.rewrite_progress = RewriteProgress::default();
        let (tiered_storage, _turn) = turn(&self.broker, &self.turns).await?;
        let repaired_log = tiered_storage.repair_manifest(ManifestRepair {
            id: partition.id(),
            remote_log: view.remote_log,
            names: &mut leadership.names,
            broken: &broken,
            accepts_loss,
            local: local(partition),
            now: self.broker.clock.now(),
        });
        if let Some(next) = repaired_log.await? {
            partition.commit_after(leadership.epoch, &view.remote_log, next).await?;
        }
        Ok(())
    }

    /// Cuts the deleted records off the first object, and leaves the objects of failed uploads to garbage collection (O6).
    async fn erase(
        &self,
        Leadership { epoch, names, .. }: &mut Leadership,
        partition: &Partition,
    ) -> Result<(), Failure> {
        let Some(remote_log) = partition.remote_log() else { return Ok(()) };
        let (tiered_storage, _turn) = turn(&self.broker, &self.turns).await?;
        let trimmed = tiered_storage.trim(partition.id(), &remote_log, names).await?;
        let settled =
            Some(names.next_unused()).filter(|it| it.number > 0 && *it > remote_log.settled);
        let moved = settled.map(|settled| RemoteLog {
            revision: remote_log.revision + 1,
            settled,
            ..remote_log
        });
        if let Some(next) = trimmed.or(moved) {
            partition.commit_after(*epoch, &remote_log, next).await?;
        }
        Ok(())
    }
}
