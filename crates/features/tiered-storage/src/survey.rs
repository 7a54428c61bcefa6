//! Everything that a fact leads to, read past the cache.
//!
//! Objects of records describe themselves, so a lost manifest or page loses no record. Its list is rebuilt from the newest manifest before
//! it, and from the footers of the objects that were written since. Only the producers' states and the progress of compaction are gone.

use std::cmp::Reverse;
use std::ops::Range;

use futures_util::future::ready;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_invariants::{Mutant, mutant};
use thalweg_tiered_storage_core::broken::Broken;
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::footer::Footer;
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::layout::{Kind, object_path, parse_file_name, partition_folder};
use thalweg_tiered_storage_core::manifest::Manifest;
use thalweg_tiered_storage_core::rebuild::{Chain, chain};
use thalweg_types::{Archive, ClusterId, ObjectId, Offset, TopicIdPartition};

use crate::compact::DOWNLOADS_MAX;
use crate::objects::unusable_manifest;
use crate::{ArchiveError, Archives};

/// Earlier manifests that are tried. One may be unreadable too, or of a pass that was never committed.
const BASES_MAX: usize = 3;
/// Nearly every footer fits.
const TAIL_BYTES: u64 = 64 << 10;

/// One archive.
#[derive(Debug)]
pub struct Survey {
    /// Without pages: it lists every object of records that is known, and has gaps where `broken` names offsets.
    pub manifest: Manifest,
    /// The manifest and its pages, readable or not.
    pub indexes: Vec<(ObjectId, Kind)>,
    /// Those of them that are not. The objects of records are not looked at.
    pub broken: Vec<Broken>,
}

/// A file of a partition, and its size.
pub type File = ((ObjectId, Kind), u64);

impl Survey {
    pub fn reached(&self) -> impl Iterator<Item = (ObjectId, Kind)> {
        let records = self.manifest.entries.iter().map(|entry| (entry.object, Kind::Records));
        self.indexes.iter().copied().chain(records)
    }

    fn take_rebuilt(&mut self, Address { id, object }: Address, kind: Kind, chain: Chain) {
        let Chain { entries, mut gaps } = chain;
        self.manifest.entries.extend(entries);
        gaps.extend(gaps.is_empty().then_some(Offset::ZERO..Offset::ZERO));
        let broken = |Range { start, end }| Broken { id, start, end, object, kind };
        self.broken.extend(gaps.into_iter().map(broken));
    }
}

impl Archives {
    /// Fails only if the bucket does.
    pub async fn survey(
        &self,
        id: TopicIdPartition,
        archive: &Archive,
    ) -> Result<Survey, ArchiveError> {
        let manifest =
            Manifest { end: archive.end, end_epoch: archive.end_epoch, ..Manifest::EMPTY };
        let mut survey = Survey { manifest, indexes: Vec::new(), broken: Vec::new() };
        let Some(object) = archive.manifest else { return Ok(survey) };
        let address = Address { id, object };
        survey.indexes.push((object, Kind::Manifest));
        let Some(manifest) = unless_broken(self.fetch_manifest(address).await)? else {
            let rebuilt = self.rebuild_manifest(address, archive).await?;
            survey.take_rebuilt(address, Kind::Manifest, rebuilt);
            return Ok(survey);
        };
        manifest.check(archive).map_err(unusable_manifest(id, object))?;
        let Manifest { pages, entries, .. } = &manifest;
        let mut read = stream::iter(pages.clone())
            .map(|line| async move { (self.fetch_entries(id, &line).await, line) })
            .buffered(DOWNLOADS_MAX);
        while let Some((listed, line)) = read.next().await {
            survey.indexes.push((line.object, Kind::Page));
            if let Some(listed) = unless_broken(listed)? {
                survey.manifest.entries.extend(listed);
                continue;
            }
            let address = Address { id, object: line.object };
            let files = self.files_before(address).await?;
            let offsets = line.start.max(archive.start.min(line.end))..line.end;
            let rebuilt = self.rebuild(id, &files, Vec::new(), offsets, line.bytes).await?;
            survey.take_rebuilt(address, Kind::Page, rebuilt);
        }
        survey.manifest.entries.extend(entries);
        let entries = survey.manifest.entries;
        survey.manifest = Manifest { pages: Vec::new(), oldest_paged: None, entries, ..manifest };
        Ok(survey)
    }

    /// The files of a partition in one cluster's folder, in any order.
    pub async fn files(
        &self,
        cluster: ClusterId,
        id: TopicIdPartition,
    ) -> Result<Vec<File>, ArchiveError> {
        let ours = self.0.bucket.list(&partition_folder(cluster, id)).try_filter_map(|listed| {
            let file = |(name, kind)| ((ObjectId { cluster, name }, kind), listed.bytes);
            ready(Ok(parse_file_name(&listed.name).map(file)))
        });
        Ok(ours.try_collect().await?)
    }

    async fn fetch_entries(
        &self,
        id: TopicIdPartition,
        line: &Entry,
    ) -> Result<Vec<Entry>, ArchiveError> {
        let address = Address { id, object: line.object };
        let page = self.fetch_page(address).await?;
        Ok(page.entries_of(line).map_err(ArchiveError::unusable(address, Kind::Page))?.to_vec())
    }

    /// The newest first. An epoch has one leader, so a file of the same epoch with another random part is a clone's.
    async fn files_before(&self, lost: Address) -> Result<Vec<File>, ArchiveError> {
        let (mut files, of) = (self.files(lost.object.cluster, lost.id).await?, lost.object.name);
        files.retain(|((it, _), _)| it.name < of && !mutant!(Mutant::M85));
        files.retain(|((it, _), _)| it.name.epoch < of.epoch || it.name.random == of.random);
        files.sort_unstable_by_key(|(file, _)| Reverse(*file));
        Ok(files)
    }

    async fn rebuild_manifest(
        &self,
        lost: Address,
        archive: &Archive,
    ) -> Result<Chain, ArchiveError> {
        let (id, files) = (lost.id, self.files_before(lost).await?);
        let offsets = archive.start.min(archive.end)..archive.end;
        let bases = (0..files.len()).filter(|at| files[*at].0.1 == Kind::Manifest).take(BASES_MAX);
        let mut best = None::<Chain>;
        for at in Vec::from_iter(bases).into_iter().chain([files.len()]) {
            let known = match files.get(at) {
                Some(&((object, _), _)) => {
                    unless_broken(self.all_of(Address { id, object }).await)?
                }
                None => Some(Vec::new()),
            };
            let Some(known) = known else { continue };
            let rebuilt =
                self.rebuild(id, &files[..at], known, offsets.clone(), archive.bytes).await?;
            if rebuilt.gaps.is_empty() {
                return Ok(rebuilt);
            }
            best = best.filter(|best| lacking(best) <= lacking(&rebuilt)).or(Some(rebuilt));
        }
        Ok(best.unwrap_or_default())
    }

    /// The entries of a manifest and of its pages.
    async fn all_of(&self, address: Address) -> Result<Vec<Entry>, ArchiveError> {
        let (manifest, mut entries) = (self.fetch_manifest(address).await?, Vec::new());
        for line in &manifest.pages {
            entries.extend(self.fetch_entries(address.id, line).await?);
        }
        entries.extend(manifest.entries);
        Ok(entries)
    }

    /// Reads the footers of `files` until they and the `known` entries, which are older, make the list.
    async fn rebuild(
        &self,
        id: TopicIdPartition,
        files: &[File],
        known: Vec<Entry>,
        offsets: Range<Offset>,
        bytes: u64,
    ) -> Result<Chain, ArchiveError> {
        let records = Vec::from_iter(files.iter().copied().filter(|it| it.0.1 == Kind::Records));
        let mut described = stream::iter(records)
            .map(|((object, _), size)| self.describe(Address { id, object }, size))
            .buffered(DOWNLOADS_MAX);
        let mut found = Vec::new();
        while let Some(entry) = described.try_next().await? {
            found.extend(entry);
            if found.len().is_power_of_two() && known.is_empty() {
                let rebuilt = chain(&found, offsets.clone(), bytes);
                if rebuilt.gaps.is_empty() {
                    return Ok(rebuilt);
                }
            }
        }
        found.extend(known);
        Ok(chain(&found, offsets, bytes))
    }

    /// `None` for an object that is broken.
    async fn describe(&self, address: Address, size: u64) -> Result<Option<Entry>, ArchiveError> {
        let path = object_path(address.id, address.object, Kind::Records);
        let mut starts = vec![size.saturating_sub(TAIL_BYTES), 0];
        starts.dedup();
        for start in starts.into_iter().filter(|_| size > 0) {
            let tail = self.0.bucket.get_range(&path, start..size).await;
            let Some(tail) = unless_broken(tail.map_err(ArchiveError::from))? else { break };
            if let Some(entry) = Footer::find_entry(address, &tail) {
                return Ok(Some(entry).filter(|entry| entry.footer_positions().end == size));
            }
        }
        Ok(None)
    }
}

fn lacking(chain: &Chain) -> i64 {
    chain.gaps.iter().map(|gap| gap.end.records_since(gap.start)).sum()
}

/// `None` if an object is missing or damaged.
pub(crate) fn unless_broken<T>(read: Result<T, ArchiveError>) -> Result<Option<T>, ArchiveError> {
    match read {
        Err(error) if error.is_broken() => Ok(None),
        other => other.map(Some),
    }
}
