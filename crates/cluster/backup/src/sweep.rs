//! Deletes old backups, and then the objects that no kept backup and no later manifest can lead to (O6).
//!
//! ```text
//!  holds ─► list backups ─► Forget ─► clone? ─► floor ─► delete old backups ─► holds again ─► each partition's folder
//! ```
//!
//! The order matters (O7). A restore leaves its hold before it looks at the floor. So either the sweep sees the hold, or the
//! restore has a backup that the sweep keeps.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use futures_util::TryStreamExt as _;
use futures_util::future::ready;
use thalweg_archive_core::layout::{object_path, parse_file_name, partition_folder};
use thalweg_archive_core::{layout, sweep};
use thalweg_metadata_core::{BackupChange, Image};
use thalweg_types::{
    Archive, Backup, BackupStage, ClusterId, ObjectId, ObjectName, TopicIdPartition,
};

use crate::holds::{has_namesake, is_of_clone};
use crate::keeper::{newest_complete, stored};
use crate::{Backups, Error, NAMED_MAX, REQUESTS_AT_ONCE};

/// So many fit one entry of the metadata log.
const FORGOTTEN_AT_ONCE: usize = 10_000;

/// What a sweep has found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Swept {
    pub(crate) missing_count: u64,
    pub(crate) missing: Vec<String>,
    pub(crate) problems: Vec<String>,
}

/// The objects of one partition that the oldest kept backup leads to, and that no listing has shown yet.
type Unseen = BTreeSet<(ObjectId, layout::Kind)>;

impl Backups {
    pub(crate) async fn sweep(&self) -> Swept {
        let mut swept = Swept::default();
        if let Err(error) = self.sweep_into(&mut swept).await {
            swept.fail(&error);
        }
        swept
    }

    async fn sweep_into(&self, swept: &mut Swept) -> Result<(), Error> {
        let Some(oldest) = self.retire_backups().await? else { return Ok(()) };
        let kept = self.read(self.own_id(), oldest.name).await?.1.image;
        let restoration = self.image().restoration();
        // An older backup does not know which of the source's objects this cluster needs.
        if restoration.is_some() && !kept.restoration().is_some_and(|it| it.is_finished) {
            return Ok(());
        }
        let mut adopted = None;
        if let Some(source) = restoration.filter(|it| it.is_adopted).map(|it| it.source) {
            match self.retire_source(source, &oldest).await {
                Ok(may_delete) => adopted = may_delete.then_some(source),
                Err(error) => swept.fail(&error),
            }
        }
        let mut emptied = Vec::new();
        let archives: Vec<_> = kept.archives().map(|(id, archive)| (id, *archive)).collect();
        for (id, archive) in archives {
            match self.sweep_partition(&kept, id, archive, adopted, swept).await {
                Ok(is_empty) if is_empty && kept.stored_topic(id.topic_id).is_none() => {
                    emptied.extend(self.image().archive(id).map(|_| id));
                }
                Ok(_) => {}
                Err(error) => swept.fail(&error),
            }
        }
        for ids in emptied.chunks(FORGOTTEN_AT_ONCE) {
            self.parts.cluster.change(BackupChange::ForgetArchives(ids.to_vec())).await?;
        }
        // Another keeper has given this backup up, and may have deleted what seems to be missing.
        if !self.image().backups().any(|it| it.name == oldest.name) {
            *swept = Swept::default();
        }
        Ok(())
    }

    /// Returns the oldest kept backup, or `None` if nothing more may be deleted.
    async fn retire_backups(&self) -> Result<Option<Backup>, Error> {
        if !sweep::may_delete(self.own_holds().await?.len()) {
            return Ok(None);
        }
        let (own, before) = (self.own_id(), self.image());
        let mut listed = self.shelved(own).await?;
        let below = self.first_kept(&before);
        let image = self.parts.cluster.change(BackupChange::Forget { below }).await?;
        let is_foreign = |name| is_of_clone(name, &image) || has_namesake(name, &before);
        if let Some(foreign) = listed.iter().find(|it| is_foreign(it.name)) {
            tracing::error!(
                backup = %foreign.name,
                "a clone of this cluster writes to the bucket; sweeps stop until the hold is released"
            );
            self.leave_hold(own).await?;
            return self.own_holds().await.map(|_| None);
        }
        let Some(oldest) = stored(&image).next().copied() else { return Ok(None) };
        listed.retain(|it| it.name.number < oldest.name.number);
        self.raise_floor(own, oldest.name.number).await?;
        self.delete_backups(listed).await?;
        if !sweep::may_delete(self.own_holds().await?.len()) {
            return Ok(None);
        }
        self.delete_floors(own, oldest.name.number).await?;
        Ok(Some(oldest))
    }

    /// The number of the oldest backup that is young enough, or the newest complete one, or the newest that is stored.
    fn first_kept(&self, image: &Image) -> u64 {
        let (now, keep_ms) = (self.parts.clock.now(), self.config().keep_ms);
        let young = image.backups().find(
            |it| matches!(it.stage, BackupStage::Stored { at, .. } if now.ms_since(at) <= keep_ms),
        );
        let kept = [young, newest_complete(image), stored(image).next_back()];
        kept.into_iter().flatten().map(|it| it.name.number).min().unwrap_or(0)
    }

    /// Deletes the backups of an adopted source. Returns whether its garbage may go too.
    async fn retire_source(&self, source: ClusterId, oldest: &Backup) -> Result<bool, Error> {
        let own = self.own_id().to_string();
        let is_free = |holds: Vec<String>| {
            sweep::may_delete(holds.iter().filter(|holder| **holder != own).count())
        };
        if !is_free(self.holds(source).await?) {
            return Ok(false);
        }
        let listed = self.shelved(source).await?;
        if let Some(newest) = listed.last()
            && self.read_head(*newest).await?.finished_at > oldest.began_at
        {
            return Err(Error::SourceRuns(source));
        }
        self.raise_floor(source, u64::MAX).await?;
        self.delete_backups(listed).await?;
        Ok(is_free(self.holds(source).await?))
    }

    /// Returns whether nothing is left of the partition, also in the folder of a source.
    async fn sweep_partition(
        &self,
        kept: &Image,
        id: TopicIdPartition,
        archive: Archive,
        adopted: Option<ClusterId>,
        swept: &mut Swept,
    ) -> Result<bool, Error> {
        let epoch = kept.partition_by_id(id).map(|partition| partition.leader_epoch);
        let mut unseen = match archive.manifest.filter(|_| epoch.is_some()) {
            Some(manifest) => Unseen::from_iter(self.parts.archives.reached(id, manifest).await?),
            None => Unseen::new(),
        };
        let own = self.own_id();
        let mut clusters: BTreeSet<_> = unseen.iter().map(|(object, _)| object.cluster).collect();
        clusters.extend(kept.restoration().map(|it| it.source).into_iter().chain([own]));
        let mut is_empty = true;
        for cluster in clusters {
            let settled = match cluster {
                _ if cluster == own => Some(sweep::settled(&archive, epoch)),
                // This cluster commits no new name in another's folder.
                _ if Some(cluster) == adopted => Some(ObjectName::MAX),
                _ => None,
            };
            is_empty &= self.sweep_folder(cluster, id, settled, &mut unseen).await?;
        }
        swept.missing_count += unseen.len() as u64;
        let named = unseen.into_iter().take(NAMED_MAX - swept.missing.len());
        swept.missing.extend(named.map(|(object, kind)| object_path(id, object, kind)));
        Ok(is_empty)
    }

    /// Without `settled`, it only looks. Returns whether the folder has none of our objects left.
    async fn sweep_folder(
        &self,
        cluster: ClusterId,
        id: TopicIdPartition,
        settled: Option<ObjectName>,
        unseen: &mut Unseen,
    ) -> Result<bool, Error> {
        let (mut is_empty, mut seen) = (true, Unseen::new());
        let garbage = self.bucket().list(&partition_folder(cluster, id)).try_filter_map(|listed| {
            let found = parse_file_name(&listed.name).and_then(|(name, kind)| {
                let object = ObjectId { cluster, name };
                // A listing may repeat a name, so `unseen` stays whole until it has ended.
                let is_reached = unseen.contains(&(object, kind));
                seen.extend(is_reached.then_some((object, kind)));
                let is_garbage = settled.is_some_and(|it| sweep::is_garbage(name, it, is_reached));
                is_empty &= is_garbage;
                is_garbage.then(|| (object_path(id, object, kind), listed.bytes))
            });
            ready(Ok(found))
        });
        let deletions = garbage.map_ok(|(path, bytes)| async move {
            self.bucket().delete(&path).await?;
            self.garbage_bytes.fetch_add(bytes, Ordering::Relaxed);
            Ok(())
        });
        deletions.try_buffer_unordered(REQUESTS_AT_ONCE).try_collect::<()>().await?;
        unseen.retain(|object| !seen.contains(object));
        Ok(is_empty)
    }
}

impl Swept {
    fn fail(&mut self, error: &Error) {
        self.problems.extend((self.problems.len() < NAMED_MAX).then(|| error.to_string()));
    }
}
