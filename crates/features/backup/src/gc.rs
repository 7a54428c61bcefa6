//! Deletes old backups, and then the objects that no kept backup and no later manifest can lead to (O6).
//!
//! ```text
//!  list backups ─► clone? ─► holds ─► Forget ─► floor ─► delete old backups ─► holds again ─► each partition's folder
//! ```
//!
//! The order matters (O7). A restore leaves its hold before it looks at the floor. So either garbage collection sees the hold, or the
//! restore has a backup that garbage collection keeps.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_metadata_core::{BackupChange, Image};
use thalweg_tiered_storage::TieredStorageError;
use thalweg_tiered_storage_core::gc;
use thalweg_tiered_storage_core::layout::{
    backups_folder, object_path, parse_file_name, partition_folder,
};
use thalweg_types::{Backup, BackupName, BackupStage, LeaderEpoch, RemoteLog, TopicIdPartition};

use crate::task::{newest_complete, stored};
use crate::{Backups, Error, REQUESTS_AT_ONCE, shortened};

/// This many ids fit into one entry of the metadata log.
const FORGOTTEN_AT_ONCE: usize = 10_000;

impl Backups {
    /// Deletes the backups that are too old or whose number is less than `below`, and then the garbage. Returns the problems, in words.
    pub(crate) async fn collect_garbage(&self, below: u64) -> Vec<String> {
        let (_gc_lock, mut problems) = (self.gc_lock.lock().await, Vec::new());
        let outcome = self.collect_garbage_into(below, &mut problems).await;
        shortened(problems.iter().chain(&outcome.err()).map(Error::to_string).collect())
    }

    async fn collect_garbage_into(
        &self,
        below: u64,
        problems: &mut Vec<Error>,
    ) -> Result<(), Error> {
        self.check_claim().await?;
        let Some(oldest) = self.retire_backups(below).await? else { return Ok(()) };
        let kept = self.read(self.own_id(), oldest.name).await?.1.image;
        // A restore that is repeated must still know which of its topics were deleted.
        let may_forget = self.image().restoration().is_none_or(|it| it.is_finished);
        let mut emptied = Vec::new();
        let remote_logs: Vec<_> =
            kept.remote_logs().map(|(id, remote_log)| (id, *remote_log)).collect();
        for (id, remote_log) in remote_logs {
            match self.collect_partition_garbage(&kept, id, remote_log).await {
                Ok(is_empty)
                    if is_empty && may_forget && kept.stored_topic(id.topic_id).is_none() =>
                {
                    emptied.extend(self.image().remote_log(id).map(|_| id));
                }
                Ok(_) => {}
                Err(error) => problems.push(error),
            }
        }
        for ids in emptied.chunks(FORGOTTEN_AT_ONCE) {
            self.parts.cluster.change(BackupChange::ForgetRemoteLogs(ids.to_vec())).await?;
        }
        // Another broker's backup task has given this backup up, and may have deleted the objects that could not be read.
        if !self.image().backups().any(|it| it.name == oldest.name) {
            problems.clear();
        }
        Ok(())
    }

    /// Returns the oldest kept backup, or `None` if nothing more may be deleted.
    async fn retire_backups(&self, below: u64) -> Result<Option<Backup>, Error> {
        let (own, mut listed) = (self.own_id(), self.look_for_clone().await?);
        if !gc::may_delete(self.own_holds().await?.len()) {
            return Ok(None);
        }
        let below = below.max(self.first_kept(&self.image()));
        let image = self.parts.cluster.change(BackupChange::Forget { below }).await?;
        let Some(oldest) = stored(&image).next().copied() else { return Ok(None) };
        let is_older = move |name: BackupName| name.number < oldest.name.number;
        listed.retain(|it| is_older(it.name));
        self.raise_floor(own, oldest.name.number).await?;
        self.delete_backups(listed).await?;
        let was_older = move |name: &str| name.parse().is_ok_and(is_older);
        self.bucket().delete_unfinished(&backups_folder(own), was_older).await?;
        if !gc::may_delete(self.own_holds().await?.len()) {
            return Ok(None);
        }
        self.delete_floors(own, oldest.name.number).await?;
        Ok(Some(oldest))
    }

    /// The number of the oldest backup that is young enough, or the newest complete one, or the newest that is stored.
    fn first_kept(&self, image: &Image) -> u64 {
        let (now, keep_ms) = (self.parts.clock.agreed(), self.config().keep_ms);
        let (mut young, mut age_ms) = (None, 0);
        for backup in image.backups().rev() {
            let BackupStage::Stored { at, .. } = backup.stage else { continue };
            // A backup from the future is at least as old as the next one (W4).
            if !now.is_future(at) {
                age_ms = now.ms_since(at);
            }
            if age_ms <= keep_ms {
                young = Some(backup);
            }
        }
        let kept = [young, newest_complete(image), stored(image).next_back()];
        kept.into_iter().flatten().map(|it| it.name.number).min().unwrap_or(0)
    }

    /// Returns whether nothing is left of the partition in this cluster's folder.
    async fn collect_partition_garbage(
        &self,
        kept: &Image,
        id: TopicIdPartition,
        remote_log: RemoteLog,
    ) -> Result<bool, Error> {
        // Nothing is committed while tiering is off, and turning it on raises the leader epoch.
        let is_off = i32::from(!kept.is_tiered(id.topic_id));
        let epoch = kept.partition_by_id(id).map(|it| LeaderEpoch(it.leader_epoch.0 + is_off));
        let remote_log =
            RemoteLog { manifest: remote_log.manifest.filter(|_| epoch.is_some()), ..remote_log };
        let object_list = self.parts.tiered_storage.list_objects(id, &remote_log).await?;
        if let Some(broken) = object_list.broken.first() {
            return Err(TieredStorageError::BrokenObject((*broken).into()).into());
        }
        let (own, reached) = (self.own_id(), BTreeSet::from_iter(object_list.reached()));
        let settled = gc::settled(&remote_log, epoch);
        let was_cut_off = move |name: &str| {
            parse_file_name(name).is_some_and(|(name, _)| gc::is_garbage(name, settled, false))
        };
        self.bucket().delete_unfinished(&partition_folder(own, id), was_cut_off).await?;
        let mut garbage = self.parts.tiered_storage.files(own, id).await?;
        let count = garbage.len();
        garbage.retain(|(file, _)| gc::is_garbage(file.0.name, settled, reached.contains(file)));
        let is_empty = garbage.len() == count;
        let deletions = stream::iter(garbage).map(|((object, kind), bytes)| async move {
            self.bucket().delete(&object_path(id, object, kind)).await?;
            self.garbage_bytes.fetch_add(bytes, Ordering::Relaxed);
            Ok::<_, Error>(())
        });
        deletions.buffer_unordered(REQUESTS_AT_ONCE).try_collect::<()>().await?;
        Ok(is_empty)
    }
}
