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
use thalweg_tiered_storage_core::broken::Broken;
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::layout::Kind;
use thalweg_tiered_storage_core::upload::{Names, ObjectWriter, Sizes};
use thalweg_types::{Archive, Offset, Timestamp, TopicIdPartition};
use tokio::sync::Notify;

use crate::cache::Need;
use crate::compact::DOWNLOADS_MAX;
use crate::objects::unusable_manifest;
use crate::survey::unless_broken;
use crate::upload::{continued, fill};
use crate::{ArchiveError, Archives, Source};

/// Further ones are noted when they fail again.
const SUSPECTS_MAX: usize = 64;

/// Objects whose reads have failed, and that nobody has examined yet.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    noted: Mutex<BTreeSet<Address>>,
    grown: Notify,
}

/// A replica's log, and the offsets at which it surely has the archive's records.
#[derive(Clone)]
pub struct Local {
    pub source: Arc<dyn Source>,
    pub offsets: Range<Offset>,
}

/// What is known before an archive is written anew around its broken objects.
pub struct Salvage<'a> {
    pub id: TopicIdPartition,
    pub archive: Archive,
    pub names: &'a mut Names,
    pub broken: &'a [Broken],
    /// Offsets of those objects that `local` lacks are given up. Without this, no record is.
    pub accepts_loss: bool,
    pub local: Option<Local>,
    pub now: Timestamp,
}

impl Archives {
    /// Waits for objects that could not be read. The cause may have been the bucket's, and not theirs.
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
        read: Result<T, ArchiveError>,
    ) -> Result<T, ArchiveError> {
        // A range past the end of a truncated object is refused like any bad request.
        let is_suspect = |error: &ArchiveError| {
            error.is_broken() || matches!(error, ArchiveError::Bucket(BucketError::Failed { .. }))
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
    ) -> Result<bool, ArchiveError> {
        let bytes = entry.bytes.min(self.0.sizes.object_bytes as u64);
        let _memory = self.0.examine_memory.acquire_many(bytes as u32).await;
        Ok(unless_broken(self.fetch_whole(id, entry).await)?.is_some())
    }

    /// O4: before a replica drops `offsets`, their objects must be in this broker's bucket, and none may be `marked` as broken.
    pub async fn confirm(
        &self,
        id: TopicIdPartition,
        archive: &Archive,
        offsets: Range<Offset>,
        marked: &BTreeSet<Broken>,
    ) -> Result<(), ArchiveError> {
        let Some(object) = archive.manifest else { return Ok(()) };
        let address = Address { id, object };
        let manifest = self.noting(address, self.fetch_manifest(address).await)?;
        manifest.check(archive).map_err(unusable_manifest(id, object))?;
        let entries = match mutant!(Mutant::M82) {
            true => Vec::new(),
            false => self.entries_in(id, &manifest, &offsets).await?,
        };
        let looks = stream::iter(entries).map(|entry| async move {
            let broken = Broken::records(id, &entry);
            let is_there = !marked.contains(&broken)
                && self.0.bucket.size(&broken.path()).await? == Some(entry.footer_positions().end);
            let found = is_there.then_some(()).ok_or_else(|| ArchiveError::Broken(broken.into()));
            self.noting(Address { id, object: entry.object }, found)
        });
        looks.buffered(DOWNLOADS_MAX).try_collect().await
    }

    /// Whether the archive still needs the object.
    pub async fn leads_to(&self, archive: &Archive, broken: &Broken) -> Result<bool, ArchiveError> {
        let Broken { id, object, kind, .. } = *broken;
        if kind == Kind::Manifest {
            return Ok(archive.manifest == Some(object));
        }
        let found = async {
            Ok(match kind {
                Kind::Records => self.entry_of(archive, broken).await?.is_some(),
                _ => {
                    self.manifest_of(id, archive).await?.pages.iter().any(|it| it.object == object)
                }
            })
        };
        match unless_broken(found.await)? {
            Some(is_found) => Ok(is_found),
            None => Ok(self.survey(id, archive).await?.reached().any(|it| it == (object, kind))),
        }
    }

    /// Puts the object under its own name again, which also mends the backups that lead to it. False if the log cannot supply it.
    ///
    /// O2 holds, because the name gets the batches that it had. A compacted object has others than the log.
    pub async fn upload_again(
        &self,
        archive: &Archive,
        broken: &Broken,
        local: &Local,
    ) -> Result<bool, ArchiveError> {
        let Broken { id, start, end, object, kind } = *broken;
        let has_all = local.offsets.start.max(archive.cleaned_end) <= start
            && end <= local.offsets.end
            && kind == Kind::Records;
        if !has_all {
            return Ok(false);
        }
        let Some(entry) = self.entry_of(archive, broken).await? else { return Ok(false) };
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

    /// Returns the fact of an archive that no longer leads to the broken objects, as far as that is possible. `None` if nothing changes.
    pub async fn salvage(&self, mut salvage: Salvage<'_>) -> Result<Option<Archive>, ArchiveError> {
        let Salvage { id, archive, broken, accepts_loss, now, .. } = salvage;
        let survey = self.survey(id, &archive).await?;
        let local = salvage.local.as_ref().filter(|it| it.offsets.end >= archive.end);
        let local_from = local.map_or(Offset::MAX, |it| it.offsets.start.max(archive.cleaned_end));
        let may_go = |it: &Broken| {
            let loses = it.lost_from(archive.start).is_some_and(|lost| lost.start < local_from);
            broken.contains(it) && (accepts_loss || !loses)
        };
        if let Some(unmended) = survey.broken.iter().find(|it| !may_go(it)) {
            return Err(ArchiveError::Broken((*unmended).into()));
        }
        let mut manifest = continued(Arc::new(survey.manifest), &archive, salvage.names);
        let mut kept = std::mem::take(&mut manifest.entries);
        let count = kept.len();
        kept.retain(|entry| !may_go(&Broken::records(id, entry)));
        if kept.len() == count && survey.broken.is_empty() {
            return Ok(None);
        }
        kept.retain(|entry| entry.end > archive.start);
        let mut start = archive.start;
        for next in kept.into_iter().map(Some).chain([None]) {
            let last = manifest.entries.last().copied();
            let gap = last.map_or(start, |it| it.end)..next.map_or(archive.end, |it| it.start);
            if !gap.is_empty() {
                let from = local_from.clamp(gap.start, gap.end);
                match last {
                    Some(last) if last.end < from => {
                        manifest.entries.push(self.put_hole(&mut salvage, &last, from).await?);
                    }
                    Some(_) => {}
                    None => start = from,
                }
                self.put_local(&mut salvage, from..gap.end, &mut manifest.entries).await?;
            }
            // Without any time, an object that was found by its footer would expire at once.
            let dated = |it: Entry| Entry { appended_at: now, ..it };
            manifest
                .entries
                .extend(next.map(|it| if it.appended_at.0 < 0 { dated(it) } else { it }));
        }
        // The manifest before this one may be what is lost.
        let before =
            Archive { start, rewrite_count: archive.rewrite_count + 1, manifest: None, ..archive };
        self.write_manifest(id, before, salvage.names, manifest).await.map(Some)
    }

    async fn entry_of(
        &self,
        archive: &Archive,
        broken: &Broken,
    ) -> Result<Option<Entry>, ArchiveError> {
        let lost = broken.lost_from(archive.start).filter(|it| it.end <= archive.end);
        let Some(lost) = lost else { return Ok(None) };
        let manifest = self.manifest(broken.id, archive, Need::Now).await?;
        let first = lost.start..Offset(lost.start.0 + 1);
        let entries = self.entries_in(broken.id, &manifest, &first).await?;
        Ok(entries.into_iter().find(|entry| entry.object == broken.object))
    }

    /// An object without records for the offsets from `last` up to `end`. It expires with `last`.
    async fn put_hole(
        &self,
        salvage: &mut Salvage<'_>,
        last: &Entry,
        end: Offset,
    ) -> Result<Entry, ArchiveError> {
        let id = salvage.id;
        let mut writer = ObjectWriter::new(self.0.sizes, last.end, last.end, end);
        while let Some((from, _)) = writer.wanted() {
            let offsets = from..end.min(Offset(from.0.saturating_add(i32::MAX.into())));
            let hole = BatchHeader::hole(offsets, salvage.archive.end_epoch);
            let parts = Vec::from_iter(hole.map(|it| Bytes::copy_from_slice(&it.to_bytes())));
            let pushed = writer.push(parts, Vec::new(), last.newest_timestamp());
            pushed.map_err(|cause| ArchiveError::Upload { id, cause })?;
        }
        self.put_written(salvage, writer, self.upload_memory(1).await).await
    }

    async fn put_local(
        &self,
        salvage: &mut Salvage<'_>,
        Range { start: mut from, end }: Range<Offset>,
        entries: &mut Vec<Entry>,
    ) -> Result<(), ArchiveError> {
        while let Some(local) = salvage.local.clone().filter(|_| from < end) {
            let memory = self.upload_memory(1).await;
            // The archive's start may lie within a batch.
            let floor = entries.last().map_or(Offset::ZERO, |last| last.end);
            let mut writer = ObjectWriter::new(self.0.sizes, floor, from, end);
            fill(&mut writer, salvage.id, &*local.source, end).await?;
            let entry = self.put_written(salvage, writer, memory).await?;
            from = entry.end;
            entries.push(entry);
        }
        Ok(())
    }

    async fn put_written(
        &self,
        salvage: &mut Salvage<'_>,
        writer: ObjectWriter,
        memory: tokio::sync::OwnedSemaphorePermit,
    ) -> Result<Entry, ArchiveError> {
        let object = writer.finish(Address { id: salvage.id, object: salvage.names.take() });
        let object = object.expect("the writer was given offsets");
        let entry = object.entry;
        self.clone().put(salvage.id, object, memory).await.map(|()| entry)
    }
}
