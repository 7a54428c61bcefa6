//! `thalweg bucket remove`, the only way in which a cluster deletes in another's folder (O7).
//!
//! The backups are deleted first, and then the holds are listed again. A restore writes its hold before it rechecks its backup, so one of
//! them sees the other.

use futures_util::TryStreamExt as _;
use thalweg_metadata_core::BackupChange;
use thalweg_proto::admin::v1 as proto;
use thalweg_tiered_storage_core::layout::claim_path;
use thalweg_types::{BackupName, ClusterId};

use crate::task::stored;
use crate::{Backups, Error, REQUESTS_AT_ONCE, parse_cluster_id};

/// A cluster with a backup of at most this age is probably still running. This is three default backup intervals.
const SIGN_OF_LIFE_MS: i64 = 900_000;

impl Backups {
    pub async fn remove_folder(
        &self,
        request: proto::RemoveFolderRequest,
    ) -> Result<proto::RemoveFolderResponse, Error> {
        let cluster = parse_cluster_id(&request.cluster_id)?;
        if cluster == self.own_id() {
            return Err(Error::RemovalOfItself);
        }
        let (clusters, mut held) = (self.clusters().await?, Vec::new());
        for other in clusters.iter().copied() {
            held.extend(self.has_hold(other, cluster).await?.then_some(other));
        }
        if !clusters.contains(&cluster) && held.is_empty() {
            return Err(Error::NoFolder(cluster));
        }
        self.require_unheld(cluster).await?;
        let dependent = self.backups_that_need(cluster).await?;
        let mut plan = self.plan_removal(cluster).await?;
        plan.own_backup_count = dependent.len() as u64;
        if !request.accept_data_loss {
            return Ok(plan);
        }
        if let Some(last) = dependent.last() {
            self.give_up_backups_to(*last, cluster).await?;
        }
        self.delete_backups(self.backup_objects(cluster).await?).await?;
        self.require_unheld(cluster).await?;
        // O11: without its claim, that cluster stops writing if it is still running.
        self.bucket().delete(&claim_path(cluster)).await?;
        let folder = cluster.to_string();
        self.bucket().delete_unfinished(&folder, |_| true).await?;
        let deletions = self.bucket().list(&folder).map_ok(|it| async move {
            self.bucket().delete(&format!("{cluster}/{}", it.name)).await
        });
        deletions.try_buffer_unordered(REQUESTS_AT_ONCE).try_collect::<()>().await?;
        if let Some(left) = self.bucket().list(&folder).try_next().await? {
            return Err(Error::NotRemoved(format!("{folder}/{}", left.name)));
        }
        for other in held {
            self.remove_hold(other, cluster).await?;
        }
        self.own_holds().await?;
        tracing::warn!(%cluster, "the folder of another cluster is removed from the bucket");
        Ok(proto::RemoveFolderResponse { removed: true, ..plan })
    }

    async fn require_unheld(&self, held: ClusterId) -> Result<(), Error> {
        let harmless = [held.to_string(), self.own_id().to_string()];
        match self.holds(held).await?.into_iter().find(|holder| !harmless.contains(holder)) {
            Some(holder) => Err(Error::Held { held, holder }),
            None => Ok(()),
        }
    }

    async fn plan_removal(&self, cluster: ClusterId) -> Result<proto::RemoveFolderResponse, Error> {
        let backup_objects = self.backup_objects(cluster).await?;
        let mut plan = proto::RemoveFolderResponse {
            backup_count: backup_objects.len() as u64,
            ..Default::default()
        };
        let mut objects = self.bucket().list(&cluster.to_string());
        while let Some(object) = objects.try_next().await? {
            plan.object_count += 1;
            plan.size_bytes += object.bytes;
        }
        let Some(newest) = backup_objects.last() else { return Ok(plan) };
        let row = self.row(*newest, &self.marks_of(cluster).await?).await?;
        if self.parts.clock.now().0 - row.finished_ms < SIGN_OF_LIFE_MS {
            let warning = "It has written a backup lately. If it still runs, it loses all records \
                           that are not on its disks.";
            plan.warnings.push(warning.to_owned());
        }
        if let Some(taken) = self.image().restoration().filter(|it| it.source == cluster)
            && taken.backup != newest.name
        {
            plan.warnings.push(format!(
                "This cluster was restored from its backup {}, and lacks the records of later ones.",
                taken.backup.number
            ));
        }
        plan.newest_backup = Some(row);
        Ok(plan)
    }

    /// This cluster's backups that lead into the folder, oldest first. Fails if its topics still do.
    async fn backups_that_need(&self, cluster: ClusterId) -> Result<Vec<BackupName>, Error> {
        // Garbage collection would delete backups that this function has yet to read.
        let _gc_lock = self.gc_lock.lock().await;
        let image = self.parts.cluster.latest().await?;
        let Some(restoration) = image.restoration() else { return Ok(Vec::new()) };
        if !restoration.is_finished || self.foreign_folders(&image).await?.contains(&cluster) {
            return Err(Error::StillNeeded(cluster));
        }
        // Later backups never need more of another folder than earlier ones, so a binary search works.
        let mut names = Vec::from_iter(stored(&image).map(|it| it.name));
        let mut needing = 0;
        while needing < names.len() {
            let middle = needing.midpoint(names.len());
            let backup = self.read(self.own_id(), names[middle]).await?.1.image;
            let is_earlier = backup.restoration().is_none_or(|it| !it.is_finished);
            if is_earlier || self.foreign_folders(&backup).await?.contains(&cluster) {
                needing = middle + 1;
            } else {
                names.truncate(middle);
            }
        }
        Ok(names)
    }

    /// Takes a new backup first, since the newest complete one always stays.
    async fn give_up_backups_to(&self, last: BackupName, needed: ClusterId) -> Result<(), Error> {
        self.create_backup(proto::CreateBackupRequest {}).await?;
        let _gc_lock = self.gc_lock.lock().await;
        let below = last.number + 1;
        let before = self.image();
        let image = self.parts.cluster.change(BackupChange::Forget { below }).await?;
        if image.backups().any(|it| it.name == last) {
            return Err(Error::StillNeeded(needed));
        }
        let mut listed = self.backup_objects(self.own_id()).await?;
        listed
            .retain(|it| it.name.number < below && before.backups().any(|own| own.name == it.name));
        self.delete_backups(listed).await
    }
}
