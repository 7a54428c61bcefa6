//! O7: a *deletion hold* is an empty object in a cluster's folder, named after another cluster that needs the objects there.
//!
//! A restored cluster copies those objects into its own folder, and gives its holds up when no kept backup leads to them any more.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_invariants::{Mutant, mutant};
use thalweg_metadata_core::{BackupChange, Image};
use thalweg_proto::admin::v1 as proto;
use thalweg_tiered_storage_core::layout::holds_folder;
use thalweg_types::ClusterId;

use crate::catalogue::{self, BackupObject};
use crate::verify::Verified;
use crate::{Backups, Error, REQUESTS_AT_ONCE, parse_cluster_id, shortened};

impl Backups {
    /// An adopted source is dead, so holds on it are released here too.
    pub async fn release_hold(
        &self,
        request: proto::ReleaseHoldRequest,
    ) -> Result<proto::ReleaseHoldResponse, Error> {
        let (holder, own) = (parse_cluster_id(&request.cluster_id)?, self.own_id());
        let adopted = self.image().restoration().filter(|it| it.is_adopted && holder != own);
        let mut found = Vec::new();
        for held in [Some(own), adopted.map(|it| it.source)].into_iter().flatten() {
            found.extend(self.has_hold(held, holder).await?.then_some(held));
        }
        // If the holder is a known cluster, it has already released its hold, which is not an error.
        if found.is_empty() && (holder == own || !self.clusters().await?.contains(&holder)) {
            return Err(Error::NoHold(holder));
        }
        if holder == own {
            self.give_up_clone(request.accept_data_loss).await?;
        } else if !found.is_empty() && !request.accept_data_loss {
            let backups = self.backups_in_words(&self.backup_objects(holder).await?).await;
            return Err(Error::ReleaseLoses(format!(
                "cluster {holder} has not finished copying what it was restored from. Garbage collection could \
                 then delete records that it needs if it still runs, and that its backups need \
                 ({backups})"
            )));
        }
        for held in found {
            self.remove_hold(held, holder).await?;
        }
        self.own_holds().await?;
        Ok(proto::ReleaseHoldResponse {})
    }

    /// Deletes the other copies' backups. Otherwise the next garbage collection would detect the clone again.
    async fn give_up_clone(&self, accepts_loss: bool) -> Result<(), Error> {
        let mut listed = self.backup_objects(self.own_id()).await?;
        let image = self.parts.cluster.latest().await?;
        listed.retain(|it| image.backups().all(|known| known.name != it.name));
        if !listed.is_empty() && !accepts_loss && !mutant!(Mutant::M79) {
            return Err(Error::ReleaseLoses(format!(
                "it would delete the backups of another copy of this cluster ({}), and then the \
                 records that only they have. If this cluster runs on older disks, those are your \
                 newest records, and `thalweg cluster restore` brings them back in a new cluster",
                self.backups_in_words(&listed).await
            )));
        }
        self.delete_backups(listed).await?;
        // The clone's floor may be above all backups of this cluster.
        self.delete_floors(self.own_id(), u64::MAX).await
    }

    async fn backups_in_words(&self, listed: &[BackupObject]) -> String {
        let Some(newest) = listed.last() else { return "it has none".to_owned() };
        let ids =
            shortened(listed.iter().rev().map(|it| catalogue::id(it.name)).collect()).join(", ");
        match self.read_head(*newest).await {
            Ok(head) => format!("{ids}; the newest began {}", self.ago(head.began_at)),
            Err(_) => ids,
        }
    }

    pub async fn adopt_source(
        &self,
        request: proto::AdoptSourceRequest,
    ) -> Result<proto::AdoptSourceResponse, Error> {
        let source = parse_cluster_id(&request.cluster_id)?;
        if !self.image().restoration().is_some_and(|it| it.source == source && it.is_finished) {
            return Err(Error::NotSource(source));
        }
        self.parts.cluster.change(BackupChange::Adopt).await?;
        if mutant!(Mutant::M86) {
            self.delete_backups(self.backup_objects(source).await?).await?;
        }
        Ok(proto::AdoptSourceResponse {})
    }

    /// Writes a hold in each other folder in which verification found needed objects. Releases the rest only if verification was complete.
    pub(crate) async fn update_holds(&self, verified: &Verified) -> Result<(), Error> {
        let Some(restoration) = self.image().restoration() else { return Ok(()) };
        // A cluster that holds this folder may have backups that the verification does not know.
        let knows_all = restoration.is_finished
            && verified.problems.is_empty()
            && self.own_holds().await?.is_empty();
        let own = self.own_id();
        for cluster in Vec::from_iter(self.clusters().await?.into_iter().filter(|it| *it != own)) {
            match (verified.folders.contains(&cluster), self.has_hold(cluster, own).await?) {
                (true, false) if !mutant!(Mutant::M81) => self.leave_hold(cluster).await?,
                (false, true) if knows_all => {
                    self.remove_hold(cluster, own).await?;
                    tracing::info!(%cluster, "this cluster no longer needs that one's folder");
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The other clusters in whose folders the remote logs of `image` have records.
    pub(crate) async fn foreign_folders(
        &self,
        image: &Image,
    ) -> Result<BTreeSet<ClusterId>, Error> {
        let remote_logs =
            image.remote_logs().filter(|(id, _)| image.partition_by_id(*id).is_some());
        let object_lists = stream::iter(Vec::from_iter(remote_logs.map(|(id, it)| (id, *it)))).map(
            |(id, remote_log)| async move {
                let mut object_list =
                    self.parts.tiered_storage.list_objects(id, &remote_log).await?;
                object_list.manifest.entries.retain(|entry| entry.end > remote_log.start);
                Ok::<_, Error>(BTreeSet::from_iter(object_list.reached().map(|(it, _)| it.cluster)))
            },
        );
        let folders: Vec<_> = object_lists.buffered(REQUESTS_AT_ONCE).try_collect().await?;
        Ok(folders.into_iter().flatten().filter(|it| *it != self.own_id()).collect())
    }

    pub(crate) async fn leave_hold(&self, held: ClusterId) -> Result<(), Error> {
        Ok(self.bucket().put(&path(held, self.own_id()), Vec::new()).await?)
    }

    pub(crate) async fn remove_hold(
        &self,
        held: ClusterId,
        holder: ClusterId,
    ) -> Result<(), Error> {
        Ok(self.bucket().delete(&path(held, holder)).await?)
    }

    pub(crate) async fn has_hold(&self, held: ClusterId, holder: ClusterId) -> Result<bool, Error> {
        Ok(self.bucket().exists(&path(held, holder)).await?)
    }

    /// Any object in the folder counts, whatever its name.
    pub(crate) async fn holds(&self, held: ClusterId) -> Result<Vec<String>, Error> {
        let names = self.bucket().list(&holds_folder(held)).map_ok(|listed| listed.name);
        let mut names: Vec<_> = names.try_collect().await?;
        names.sort_unstable();
        Ok(names)
    }

    pub(crate) async fn own_holds(&self) -> Result<Vec<String>, Error> {
        let holds = self.holds(self.own_id()).await?;
        self.found.lock().hold_count = holds.len();
        Ok(holds)
    }
}

fn path(held: ClusterId, holder: ClusterId) -> String {
    format!("{}/{holder}", holds_folder(held))
}
