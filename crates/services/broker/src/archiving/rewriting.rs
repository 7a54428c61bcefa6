//! A leader's work on objects that its archive has already: merging and copying them, and what it is asked to do.

use std::sync::Arc;
use std::time::Duration;

use thalweg_tiered_storage::{Merging, Salvage, Terms, Tidying};
use thalweg_types::Archive;

use super::leading::Leadership;
use super::{Failure, PROOF_AGE_MAX, Tending, local, turn};
use crate::partition::{ArchiveView, Chore, Partition, View};

impl Tending {
    /// One group of objects, if any is small or lies in another cluster's folder. Compaction merges those of a compacted topic.
    pub(super) async fn tidy(
        &self,
        Leadership { epoch, names, tidying, .. }: &mut Leadership,
        partition: &Partition,
        ArchiveView { policy, .. }: &ArchiveView,
    ) -> Result<(), Failure> {
        let Some(archive) = partition.archive().filter(|it| tidying.is_due(it)) else {
            return Ok(());
        };
        let span_ms_max = policy.span_ms_max.unwrap_or(i64::MAX);
        let terms = Terms {
            restored: self.broker.feed.image().restoration().map(|_| names.cluster()),
            merging: (policy.is_copying && policy.compaction.is_none())
                .then_some(Merging { retention: policy.retention, span_ms_max }),
        };
        let (archives, _turn) = turn(&self.broker, &self.turns).await?;
        let proof = self.broker.prove_bucket(PROOF_AGE_MAX);
        match archives.tidy((partition.id(), &archive), names, terms, tidying, proof).await? {
            Some(next) => partition.commit_after(*epoch, &archive, next).await?,
            None if tidying.is_due(&archive) => partition.archive_changes.send_replace(()),
            None => {}
        }
        Ok(())
    }

    pub(super) async fn do_chore(
        &self,
        chore: Chore,
        leadership: &mut Leadership,
        partition: &Arc<Partition>,
        view: &ArchiveView,
        leader: &View,
    ) -> Result<(), Failure> {
        self.broker.prove_bucket(Duration::ZERO).await?;
        let Chore::Salvage { broken, accepts_loss } = chore else {
            leadership.retained = None;
            self.upload(leadership, partition, view, leader).await?;
            return self.erase(leadership, partition).await;
        };
        // A round of compaction goes by the objects' bounds, which may change now.
        leadership.rest();
        leadership.tidying = Tidying::default();
        let (archives, _turn) = turn(&self.broker, &self.turns).await?;
        let salvaged = archives.salvage(Salvage {
            id: partition.id(),
            archive: view.archive,
            names: &mut leadership.names,
            broken: &broken,
            accepts_loss,
            local: local(partition),
            now: self.broker.clock.now(),
        });
        if let Some(next) = salvaged.await? {
            partition.commit_after(leadership.epoch, &view.archive, next).await?;
        }
        Ok(())
    }

    /// Cuts the deleted records off the first object, and gives the objects of failed uploads to the sweep (O6).
    async fn erase(
        &self,
        Leadership { epoch, names, .. }: &mut Leadership,
        partition: &Partition,
    ) -> Result<(), Failure> {
        let Some(archive) = partition.archive() else { return Ok(()) };
        let (archives, _turn) = turn(&self.broker, &self.turns).await?;
        let trimmed = archives.trim(partition.id(), &archive, names).await?;
        let settled = Some(names.next_unused()).filter(|it| it.number > 0 && *it > archive.settled);
        let moved =
            settled.map(|settled| Archive { revision: archive.revision + 1, settled, ..archive });
        if let Some(next) = trimmed.or(moved) {
            partition.commit_after(*epoch, &archive, next).await?;
        }
        Ok(())
    }
}
