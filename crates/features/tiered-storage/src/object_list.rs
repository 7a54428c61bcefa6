//! Lists all objects that a fact references, bypassing the cache.
//!
//! Objects of records describe themselves, so a lost manifest or page loses no record. Its list is rebuilt from the newest manifest before
//! it, and from the footers of the objects that were written since. Only the producers' states and the progress of compaction are gone.

use std::cmp::Reverse;
use std::ops::Range;

use futures_util::future::ready;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_invariants::{Mutant, mutant};
use thalweg_tiered_storage_core::broken::BrokenObject;
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::footer::Footer;
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::layout::{Kind, object_path, parse_file_name, partition_folder};
use thalweg_tiered_storage_core::manifest::Manifest;
use thalweg_tiered_storage_core::rebuild::{Chain, chain};
use thalweg_types::{ClusterId, ObjectId, Offset, RemoteLog, TopicIdPartition};

use crate::compact::DOWNLOADS_MAX;
use crate::objects::unusable_manifest;
use crate::{TieredStorage, TieredStorageError};

/// How many earlier manifests are tried. One of them may be unreadable too, or come from a pass that was never committed.
const BASES_MAX: usize = 3;
/// How much of an object's end is read to find its footer. Nearly every footer fits.
const TAIL_BYTES: u64 = 64 << 10;

/// The objects of one remote log.
#[derive(Debug)]
pub struct ObjectList {
    /// A manifest without pages. It lists every known object of records, and has gaps at the offsets that `broken` names.
    pub manifest: Manifest,
    /// The manifest and its pages, readable or not.
    pub indexes: Vec<(ObjectId, Kind)>,
    /// The manifest and pages that are not readable. Objects of records are not checked.
    pub broken: Vec<BrokenObject>,
}

/// A file of a partition, and its size.
pub type File = ((ObjectId, Kind), u64);

impl ObjectList {
    pub fn reached(&self) -> impl Iterator<Item = (ObjectId, Kind)> {
        let records = self.manifest.entries.iter().map(|entry| (entry.object, Kind::Records));
        self.indexes.iter().copied().chain(records)
    }

    fn take_rebuilt(&mut self, Address { id, object }: Address, kind: Kind, chain: Chain) {
        let Chain { entries, mut gaps } = chain;
        self.manifest.entries.extend(entries);
        gaps.extend(gaps.is_empty().then_some(Offset::ZERO..Offset::ZERO));
        let broken = |Range { start, end }| BrokenObject { id, start, end, object, kind };
        self.broken.extend(gaps.into_iter().map(broken));
    }
}

impl TieredStorage {
    /// Lists the objects of a remote log. A broken manifest or page is not an error, but a failure of the bucket is.
    pub async fn list_objects(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
    ) -> Result<ObjectList, TieredStorageError> {
        let manifest =
            Manifest { end: remote_log.end, end_epoch: remote_log.end_epoch, ..Manifest::EMPTY };
        let mut object_list = ObjectList { manifest, indexes: Vec::new(), broken: Vec::new() };
        let Some(object) = remote_log.manifest else { return Ok(object_list) };
        let address = Address { id, object };
        object_list.indexes.push((object, Kind::Manifest));
        let Some(manifest) = unless_broken(self.fetch_manifest(address).await)? else {
            let rebuilt = self.rebuild_manifest(address, remote_log).await?;
            object_list.take_rebuilt(address, Kind::Manifest, rebuilt);
            return Ok(object_list);
        };
        manifest.check(remote_log).map_err(unusable_manifest(id, object))?;
        let Manifest { pages, entries, .. } = &manifest;
        let mut read = stream::iter(pages.clone())
            .map(|line| async move { (self.fetch_entries(id, &line).await, line) })
            .buffered(DOWNLOADS_MAX);
        while let Some((listed, line)) = read.next().await {
            object_list.indexes.push((line.object, Kind::Page));
            if let Some(listed) = unless_broken(listed)? {
                object_list.manifest.entries.extend(listed);
                continue;
            }
            let address = Address { id, object: line.object };
            let files = self.files_before(address).await?;
            let offsets = line.start.max(remote_log.start.min(line.end))..line.end;
            let rebuilt = self.rebuild(id, &files, Vec::new(), offsets, line.bytes).await?;
            object_list.take_rebuilt(address, Kind::Page, rebuilt);
        }
        object_list.manifest.entries.extend(entries);
        let entries = object_list.manifest.entries;
        object_list.manifest =
            Manifest { pages: Vec::new(), oldest_paged: None, entries, ..manifest };
        Ok(object_list)
    }

    /// The files of a partition in one cluster's folder, in any order.
    pub async fn files(
        &self,
        cluster: ClusterId,
        id: TopicIdPartition,
    ) -> Result<Vec<File>, TieredStorageError> {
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
    ) -> Result<Vec<Entry>, TieredStorageError> {
        let address = Address { id, object: line.object };
        let page = self.fetch_page(address).await?;
        Ok(page
            .entries_of(line)
            .map_err(TieredStorageError::unusable(address, Kind::Page))?
            .to_vec())
    }

    /// The files that were written before `lost`, newest first. An epoch has one leader, so a file of the same epoch with another random
    /// part is a clone's.
    async fn files_before(&self, lost: Address) -> Result<Vec<File>, TieredStorageError> {
        let (mut files, of) = (self.files(lost.object.cluster, lost.id).await?, lost.object.name);
        files.retain(|((it, _), _)| it.name < of && !mutant!(Mutant::M85));
        files.retain(|((it, _), _)| it.name.epoch < of.epoch || it.name.random == of.random);
        files.sort_unstable_by_key(|(file, _)| Reverse(*file));
        Ok(files)
    }

    async fn rebuild_manifest(
        &self,
        lost: Address,
        remote_log: &RemoteLog,
    ) -> Result<Chain, TieredStorageError> {
        let (id, files) = (lost.id, self.files_before(lost).await?);
        let offsets = remote_log.start.min(remote_log.end)..remote_log.end;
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
                self.rebuild(id, &files[..at], known, offsets.clone(), remote_log.bytes).await?;
            if rebuilt.gaps.is_empty() {
                return Ok(rebuilt);
            }
            best = best.filter(|best| lacking(best) <= lacking(&rebuilt)).or(Some(rebuilt));
        }
        Ok(best.unwrap_or_default())
    }

    /// The entries of a manifest and of its pages.
    async fn all_of(&self, address: Address) -> Result<Vec<Entry>, TieredStorageError> {
        let (manifest, mut entries) = (self.fetch_manifest(address).await?, Vec::new());
        for line in &manifest.pages {
            entries.extend(self.fetch_entries(address.id, line).await?);
        }
        entries.extend(manifest.entries);
        Ok(entries)
    }

    /// Reads the footers of `files` until they complete the list, together with the older `known` entries.
    async fn rebuild(
        &self,
        id: TopicIdPartition,
        files: &[File],
        known: Vec<Entry>,
        offsets: Range<Offset>,
        bytes: u64,
    ) -> Result<Chain, TieredStorageError> {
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
    async fn describe(
        &self,
        address: Address,
        size: u64,
    ) -> Result<Option<Entry>, TieredStorageError> {
        let path = object_path(address.id, address.object, Kind::Records);
        let mut starts = vec![size.saturating_sub(TAIL_BYTES), 0];
        starts.dedup();
        for start in starts.into_iter().filter(|_| size > 0) {
            let tail = self.0.bucket.get_range(&path, start..size).await;
            let Some(tail) = unless_broken(tail.map_err(TieredStorageError::from))? else { break };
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
pub(crate) fn unless_broken<T>(
    read: Result<T, TieredStorageError>,
) -> Result<Option<T>, TieredStorageError> {
    match read {
        Err(error) if error.is_broken() => Ok(None),
        other => other.map(Some),
    }
}
