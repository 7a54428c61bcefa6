//! From a fact to its manifest, pages, footers and blocks. Each is checked against what led to it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_log_core::ProducerStates;
use thalweg_tiered_storage_core::compaction::Loaded;
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::footer::{Block, Footer};
use thalweg_tiered_storage_core::format::{Address, FormatError};
use thalweg_tiered_storage_core::layout::{Kind, object_path};
use thalweg_tiered_storage_core::manifest::Manifest;
use thalweg_tiered_storage_core::page::Page;
use thalweg_types::{AgreedTime, ClusterId, ObjectId, Offset, RemoteLog, TopicIdPartition};

use crate::cache::{Key, Need};
use crate::compact::compute;
use crate::{TieredStorage, TieredStorageError};

/// A `.records` object whose footer is known.
pub(crate) struct Located {
    pub(crate) address: Address,
    pub(crate) footer: Arc<Footer>,
}

/// What a restored cluster takes over of a manifest's producer states. It may have given the producers' ids to others before its restore.
pub(crate) fn request_ids(manifest: &Manifest) -> ProducerStates {
    // The records are worth restoring without them.
    let mut states = manifest.producers().unwrap_or_default();
    states.forget_open_transactions();
    states.expire(AgreedTime::UNKNOWN, 0, Offset::MAX);
    states
}

impl TieredStorage {
    /// The producers at [`RemoteLog::next_offset`]. Checks the manifest against the fact (O4).
    ///
    /// There are none if the start has passed the end. Of another cluster than `own`, there are only [`request_ids`].
    pub async fn producers(
        &self,
        own: ClusterId,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
    ) -> Result<ProducerStates, TieredStorageError> {
        let manifest = self.manifest(id, remote_log, Need::Now).await?;
        match remote_log.manifest.filter(|_| remote_log.start <= remote_log.end) {
            Some(object) if object.cluster != own => Ok(request_ids(&manifest)),
            Some(object) => manifest.producers().map_err(unusable_manifest(id, object)),
            None => Ok(ProducerStates::default()),
        }
    }

    /// The objects with any of these offsets.
    pub(crate) async fn entries_in(
        &self,
        id: TopicIdPartition,
        manifest: &Manifest,
        offsets: &Range<Offset>,
    ) -> Result<Vec<Entry>, TieredStorageError> {
        let mut entries = Vec::new();
        for line in Entry::overlapping(&manifest.pages, offsets) {
            entries.extend(Entry::overlapping(&self.page(id, line, Need::Now).await?, offsets));
        }
        entries.extend(Entry::overlapping(&manifest.entries, offsets));
        Ok(entries)
    }

    /// The remote log's manifest, from the cache if possible.
    pub async fn manifest_of(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
    ) -> Result<Arc<Manifest>, TieredStorageError> {
        self.manifest(id, remote_log, Need::Now).await
    }

    /// Returns an empty manifest if the remote log has none.
    pub(crate) async fn manifest(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        need: Need,
    ) -> Result<Arc<Manifest>, TieredStorageError> {
        let Some(object) = remote_log.manifest else { return Ok(Arc::new(Manifest::EMPTY)) };
        let address = Address { id, object };
        let fetch = async {
            let manifest = self.noting(address, self.fetch_manifest(address).await)?;
            let bytes = manifest.memory_bytes();
            Ok((manifest, bytes))
        };
        // The fact does not say how large the manifest is. This estimate fits a very large remote log without producers.
        let bytes = 2 * self.0.sizes.page_entries * size_of::<Entry>();
        let manifest = self.0.cache.load(Key::Manifest(address), bytes, need, fetch).await?;
        manifest.check(remote_log).map_err(unusable_manifest(id, object))?;
        Ok(manifest)
    }

    /// The entries that a manifest's line stands for.
    pub(crate) async fn page(
        &self,
        id: TopicIdPartition,
        line: &Entry,
        need: Need,
    ) -> Result<Vec<Entry>, TieredStorageError> {
        let address = Address { id, object: line.object };
        let fetch = async {
            let page = self.noting(address, self.fetch_page(address).await)?;
            let bytes = size_of_val(page.entries.as_slice());
            Ok((page, bytes))
        };
        let page = self.0.cache.load(Key::Page(address), room_for(line), need, fetch).await?;
        let entries =
            page.entries_of(line).map_err(TieredStorageError::unusable(address, Kind::Page))?;
        Ok(entries.to_vec())
    }

    pub(crate) async fn footer(
        &self,
        id: TopicIdPartition,
        entry: &Entry,
        need: Need,
    ) -> Result<Located, TieredStorageError> {
        let address = Address { id, object: entry.object };
        let fetch = async {
            let path = object_path(id, entry.object, Kind::Records);
            let bytes = self.0.bucket.get_range(&path, entry.footer_positions()).await?;
            let footer = if bytes.len() < entry.index_bytes as usize {
                Err(FormatError::Truncated)
            } else {
                Footer::decode(id, entry, &bytes)
            };
            let footer = footer.map_err(TieredStorageError::unusable(address, Kind::Records))?;
            let bytes = footer.memory_bytes();
            Ok((footer, bytes))
        };
        let footer = self.0.cache.load(Key::Footer(address), room_for(entry), need, fetch).await;
        Ok(Located { address, footer: self.noting(address, footer)? })
    }

    /// The object that holds `offset`.
    pub(crate) async fn locate(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        offset: Offset,
        need: Need,
    ) -> Result<Located, TieredStorageError> {
        let manifest = self.manifest(id, remote_log, need).await?;
        let line = Entry::holding(&manifest.pages, offset);
        let mut entry = Entry::holding(&manifest.entries, offset);
        drop(manifest);
        if let Some(line) = line {
            entry = Entry::holding(&self.page(id, &line, need).await?, offset);
        }
        self.footer(id, &entry.ok_or(TieredStorageError::NotInRemoteLog { id, offset })?, need)
            .await
    }

    /// The bytes of adjacent blocks, not checked yet.
    pub(crate) async fn fetch_blocks(
        &self,
        address: Address,
        blocks: &[Block],
    ) -> Result<Bytes, TieredStorageError> {
        let Some((first, last)) = blocks.first().zip(blocks.last()) else {
            return Ok(Bytes::new());
        };
        let path = object_path(address.id, address.object, Kind::Records);
        Ok(self.0.bucket.get_range(&path, first.position..last.positions().end).await?)
    }

    /// Downloads and checks a whole object. It bypasses the cache, which is for consumers.
    pub(crate) async fn fetch_whole(
        &self,
        id: TopicIdPartition,
        entry: Entry,
    ) -> Result<Loaded, TieredStorageError> {
        self.0.fetch_pace.admit(usize::try_from(entry.bytes).unwrap_or(usize::MAX)).await;
        let path = object_path(id, entry.object, Kind::Records);
        let bytes = self.0.bucket.get(&path).await?;
        let checked = compute(id, move || Ok(Loaded::new(id, entry, bytes))).await?;
        checked.map_err(|cause| TieredStorageError::Unusable { path, cause })
    }

    pub(crate) async fn fetch_manifest(
        &self,
        address: Address,
    ) -> Result<Manifest, TieredStorageError> {
        let path = object_path(address.id, address.object, Kind::Manifest);
        let bytes = self.0.bucket.get(&path).await?;
        Manifest::decode(address, &bytes)
            .map_err(|cause| TieredStorageError::Unusable { path, cause })
    }

    pub(crate) async fn fetch_page(&self, address: Address) -> Result<Page, TieredStorageError> {
        let path = object_path(address.id, address.object, Kind::Page);
        let bytes = self.0.bucket.get(&path).await?;
        Page::decode(address, &bytes).map_err(|cause| TieredStorageError::Unusable { path, cause })
    }
}

pub(crate) fn unusable_manifest(
    id: TopicIdPartition,
    object: ObjectId,
) -> impl Fn(FormatError) -> TieredStorageError {
    TieredStorageError::unusable(Address { id, object }, Kind::Manifest)
}

/// A footer or a page takes a little more memory than it has bytes.
fn room_for(entry: &Entry) -> usize {
    entry.index_bytes as usize * 5 / 4
}
