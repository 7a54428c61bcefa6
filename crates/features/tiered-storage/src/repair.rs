//! Broken objects: noticing them, uploading them again from a local log, and going on without them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use thalweg_bucket::BucketError;
use thalweg_invariants::{Mutant, mutant};
use thalweg_record::BatchHeader;
use thalweg_tiered_storage_core::broken::BrokenObject;
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::layout::Kind;
use thalweg_tiered_storage_core::upload::{Names, ObjectWriter, Sizes};
use thalweg_types::{Offset, RemoteLog, Timestamp, TopicIdPartition};
use tokio::sync::Notify;

use crate::cache::Need;
use crate::compact::DOWNLOADS_MAX;
use crate::object_list::unless_broken;
use crate::objects::unusable_manifest;
use crate::upload::{continued, fill};
use crate::{Source, TieredStorage, TieredStorageError};

/// Suspects beyond this number are ignored until they fail again.
const SUSPECTS_MAX: usize = 64;

/// Objects whose reads have failed, and that nobody has examined yet.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    noted: Mutex<BTreeSet<Address>>,
    grown: Notify,
}

/// A replica's log, and the offsets at which it is certain to have the remote log's records.
#[derive(Clone)]
pub struct Local {
    pub source: Arc<dyn Source>,
    pub offsets: Range<Offset>,
}

/// The input for writing a new manifest that no longer references broken objects.
pub struct ManifestRepair<'a> {
    pub id: TopicIdPartition,
    pub remote_log: RemoteLog,
    pub names: &'a mut Names,
    pub broken: &'a [BrokenObject],
    /// Whether to give up the offsets that `local` cannot supply. Without this flag, no record is given up.
    pub accepts_loss: bool,
    pub local: Option<Local>,
    pub now: Timestamp,
}

impl TieredStorage {
    /// Waits for objects whose reads have failed. They need not be broken, because the bucket itself may have failed.
    pub async fn suspects(&self) -> BTreeSet<Address> {
        loop {
            let noted = std::mem::take(&mut *self.0.suspects.noted.lock());
            if !noted.is_empty() {
                return noted;
            }
            self.0.suspects.grown.notified().await;
        }
    }

    /// Passes on the outcome of a read, and notes its object if that may be broken.
    pub(crate) fn noting<T>(
        &self,
        address: Address,
        read: Result<T, TieredStorageError>,
    ) -> Result<T, TieredStorageError> {
        // A range past the end of a truncated object is refused like any bad request.
        let is_suspect = |error: &TieredStorageError| {
            error.is_broken()
                || matches!(error, TieredStorageError::Bucket(BucketError::Failed { .. }))
        };
        if read.as_ref().is_err_and(is_suspect) {
            let mut noted = self.0.suspects.noted.lock();
            if noted.len() < SUSPECTS_MAX {
                noted.insert(address);
            }
            self.0.suspects.grown.notify_one();
        }
        read
    }

    /// Reads the whole object, and checks every byte.
    pub async fn is_intact(
        &self,
        id: TopicIdPartition,
        entry: Entry,
    ) -> Result<bool, TieredStorageError> {
        let bytes = entry.bytes.min(self.0.sizes.object_bytes as u64);
        let _memory = self.0.examine_memory.acquire_many(bytes as u32).await;
        Ok(unless_broken(self.fetch_whole(id, entry).await)?.is_some())
    }

    /// O4: before a replica drops `offsets`, their objects must be in this broker's bucket, and none may be `marked` as broken.
    pub async fn confirm(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        offsets: Range<Offset>,
        marked: &BTreeSet<BrokenObject>,
    ) -> Result<(), TieredStorageError> {
        let Some(object) = remote_log.manifest else { return Ok(()) };
        let address = Address { id, object };
        let manifest = self.noting(address, self.fetch_manifest(address).await)?;
        manifest.check(remote_log).map_err(unusable_manifest(id, object))?;
        let entries = if mutant!(Mutant::M82) {
            Vec::new()
        } else {
            self.entries_in(id, &manifest, &offsets).await?
        };
        let looks = stream::iter(entries).map(|entry| async move {
            let broken = BrokenObject::records(id, &entry);
            let is_there = !marked.contains(&broken)
                && self.0.bucket.size(&broken.path()).await? == Some(entry.footer_positions().end);
            let found = is_there
                .then_some(())
                .ok_or_else(|| TieredStorageError::BrokenObject(broken.into()));
            self.noting(Address { id, object: entry.object }, found)
        });
        looks.buffered(DOWNLOADS_MAX).try_collect().await
    }

    /// Whether the remote log still needs the object.
    pub async fn leads_to(
        &self,
        remote_log: &RemoteLog,
        broken: &BrokenObject,
    ) -> Result<bool, TieredStorageError> {
        let BrokenObject { id, object, kind, .. } = *broken;
        if kind == Kind::Manifest {
            return Ok(remote_log.manifest == Some(object));
        }
        let found = async {
            Ok(match kind {
                Kind::Records => self.entry_of(remote_log, broken).await?.is_some(),
                _ => self
                    .manifest_of(id, remote_log)
                    .await?
                    .pages
                    .iter()
                    .any(|it| it.object == object),
            })
        };
        match unless_broken(found.await)? {
            Some(is_found) => Ok(is_found),
            None => Ok(self
                .list_objects(id, remote_log)
                .await?
                .reached()
                .any(|it| it == (object, kind))),
        }
    }

    /// Uploads the object again under its old name, which also repairs the backups that reference it. Returns false if the log cannot
    /// supply it.
    ///
    /// O2 still holds, because the name gets the same batches as before. That is impossible for a compacted object, whose batches differ
    /// from the log's.
    pub async fn upload_again(
        &self,
        remote_log: &RemoteLog,
        broken: &BrokenObject,
        local: &Local,
    ) -> Result<bool, TieredStorageError> {
        let BrokenObject { id, start, end, object, kind } = *broken;
        let has_all = local.offsets.start.max(remote_log.cleaned_end) <= start
            && end <= local.offsets.end
            && kind == Kind::Records;
        if !has_all {
            return Ok(false);
        }
        let Some(entry) = self.entry_of(remote_log, broken).await? else { return Ok(false) };
        let memory = self.upload_memory(1).await;
        let sizes =
            Sizes { object_bytes: usize::try_from(entry.bytes).unwrap_or(1), ..self.0.sizes };
        let mut writer = ObjectWriter::new(sizes, start, start, end);
        fill(&mut writer, id, &*local.source, end).await?;
        let is_same = |it: &Entry| Entry { appended_at: entry.appended_at, ..*it } == entry;
        let again = writer.finish(Address { id, object }).filter(|it| is_same(&it.entry));
        let Some(again) = again else { return Ok(false) };
        self.clone().put(id, again, memory).await.map(|()| true)
    }

    /// Returns the fact of a remote log that no longer leads to the broken objects, as far as that is possible. `None` if nothing changes.
    pub async fn repair_manifest(
        &self,
        mut repair: ManifestRepair<'_>,
    ) -> Result<Option<RemoteLog>, TieredStorageError> {
        let ManifestRepair { id, remote_log, broken, accepts_loss, now, .. } = repair;
        let object_list = self.list_objects(id, &remote_log).await?;
        let local = repair.local.as_ref().filter(|it| it.offsets.end >= remote_log.end);
        let local_from =
            local.map_or(Offset::MAX, |it| it.offsets.start.max(remote_log.cleaned_end));
        let may_go = |it: &BrokenObject| {
            let loses = it.lost_from(remote_log.start).is_some_and(|lost| lost.start < local_from);
            broken.contains(it) && (accepts_loss || !loses)
        };
        if let Some(unrepaired) = object_list.broken.iter().find(|it| !may_go(it)) {
            return Err(TieredStorageError::BrokenObject((*unrepaired).into()));
        }
        let mut manifest = continued(Arc::new(object_list.manifest), &remote_log, repair.names);
        let mut kept = std::mem::take(&mut manifest.entries);
        let count = kept.len();
        kept.retain(|entry| !may_go(&BrokenObject::records(id, entry)));
        if kept.len() == count && object_list.broken.is_empty() {
            return Ok(None);
        }
        kept.retain(|entry| entry.end > remote_log.start);
        let mut start = remote_log.start;
        for next in kept.into_iter().map(Some).chain([None]) {
            let last = manifest.entries.last().copied();
            let gap = last.map_or(start, |it| it.end)..next.map_or(remote_log.end, |it| it.start);
            if !gap.is_empty() {
                let from = local_from.clamp(gap.start, gap.end);
                match last {
                    Some(last) if last.end < from => {
                        manifest.entries.push(self.put_hole(&mut repair, &last, from).await?);
                    }
                    Some(_) => {}
                    None => start = from,
                }
                self.put_local(&mut repair, from..gap.end, &mut manifest.entries).await?;
            }
            // An entry that was rebuilt from a footer has no append time, and its timestamps alone could make it expire at once.
            let dated = |it: Entry| Entry { appended_at: now, ..it };
            manifest
                .entries
                .extend(next.map(|it| if it.appended_at.0 < 0 { dated(it) } else { it }));
        }
        // The previous manifest may be the very object that is lost.
        let before = RemoteLog {
            start,
            rewrite_count: remote_log.rewrite_count + 1,
            manifest: None,
            ..remote_log
        };
        self.write_manifest(id, before, repair.names, manifest).await.map(Some)
    }

    async fn entry_of(
        &self,
        remote_log: &RemoteLog,
        broken: &BrokenObject,
    ) -> Result<Option<Entry>, TieredStorageError> {
        let lost = broken.lost_from(remote_log.start).filter(|it| it.end <= remote_log.end);
        let Some(lost) = lost else { return Ok(None) };
        let manifest = self.manifest(broken.id, remote_log, Need::Now).await?;
        let first = lost.start..Offset(lost.start.0 + 1);
        let entries = self.entries_in(broken.id, &manifest, &first).await?;
        Ok(entries.into_iter().find(|entry| entry.object == broken.object))
    }

    /// An object without records for the offsets from `last` up to `end`. It expires with `last`.
    async fn put_hole(
        &self,
        repair: &mut ManifestRepair<'_>,
        last: &Entry,
        end: Offset,
    ) -> Result<Entry, TieredStorageError> {
        let id = repair.id;
        let mut writer = ObjectWriter::new(self.0.sizes, last.end, last.end, end);
        while let Some((from, _)) = writer.wanted() {
            let offsets = from..end.min(Offset(from.0.saturating_add(i32::MAX.into())));
            let hole = BatchHeader::hole(offsets, repair.remote_log.end_epoch);
            let parts = Vec::from_iter(hole.map(|it| Bytes::copy_from_slice(&it.to_bytes())));
            let pushed = writer.push(parts, Vec::new(), last.newest_timestamp());
            pushed.map_err(|cause| TieredStorageError::Upload { id, cause })?;
        }
        self.put_written(repair, writer, self.upload_memory(1).await).await
    }

    async fn put_local(
        &self,
        repair: &mut ManifestRepair<'_>,
        Range { start: mut from, end }: Range<Offset>,
        entries: &mut Vec<Entry>,
    ) -> Result<(), TieredStorageError> {
        while let Some(local) = repair.local.clone().filter(|_| from < end) {
            let memory = self.upload_memory(1).await;
            // The remote log's start may lie within a batch.
            let floor = entries.last().map_or(Offset::ZERO, |last| last.end);
            let mut writer = ObjectWriter::new(self.0.sizes, floor, from, end);
            fill(&mut writer, repair.id, &*local.source, end).await?;
            let entry = self.put_written(repair, writer, memory).await?;
            from = entry.end;
            entries.push(entry);
        }
        Ok(())
    }

    async fn put_written(
        &self,
        repair: &mut ManifestRepair<'_>,
        writer: ObjectWriter,
        memory: tokio::sync::OwnedSemaphorePermit,
    ) -> Result<Entry, TieredStorageError> {
        let object = writer.finish(Address { id: repair.id, object: repair.names.take() });
        let object = object.expect("the writer was given offsets");
        let entry = object.entry;
        self.clone().put(repair.id, object, memory).await.map(|()| entry)
    }
}
