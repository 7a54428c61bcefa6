//! Offsets by time. Entries and blocks have their largest timestamps, so a search reads one page, one footer and one block. It reads
//! another of each if the remote log's start hides the record that it expected.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::footer::Block;
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::layout::Kind;
use thalweg_tiered_storage_core::retention::Ages;
use thalweg_tiered_storage_core::time::{self, Timed};
use thalweg_types::{Offset, RemoteLog, Timestamp, TopicIdPartition};

use crate::cache::{Key, Need};
use crate::{TieredStorage, TieredStorageError};

impl TieredStorage {
    /// The first record from the remote log's start on whose timestamp is `at` or later.
    pub async fn offset_for_timestamp(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        at: Timestamp,
    ) -> Result<Option<Timed>, TieredStorageError> {
        if !remote_log.has_records() {
            return Ok(None);
        }
        let manifest = self.manifest(id, remote_log, Need::Now).await?;
        for line in manifest.pages.iter().filter(|line| may_hold(line, remote_log.start, at)) {
            let entries = self.page(id, line, Need::Now).await?;
            if let Some(found) = self.search(id, &entries, remote_log.start, at).await? {
                return Ok(Some(found));
            }
        }
        self.search(id, &manifest.entries, remote_log.start, at).await
    }

    /// The first record with the largest timestamp from the remote log's start on. `None` if no record has one.
    pub async fn max_timestamp(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
    ) -> Result<Option<Timed>, TieredStorageError> {
        if !remote_log.has_records() {
            return Ok(None);
        }
        let (manifest, start) = (self.manifest(id, remote_log, Need::Now).await?, remote_log.start);
        let mut largest = Timestamp::NONE;
        let line = split(&manifest.pages, start, &mut largest);
        let mut entry = split(&manifest.entries, start, &mut largest);
        // The page or object that contains the start is read only if it could have a larger timestamp.
        if let Some(line) = line.filter(|line| line.max_timestamp > largest) {
            entry = split(&self.page(id, &line, Need::Now).await?, start, &mut largest);
        }
        if let Some(entry) = entry.filter(|entry| entry.max_timestamp > largest) {
            let located = self.footer(id, &entry, Need::Now).await?;
            for block in located.footer.blocks_from(start).iter().rev() {
                largest = largest.max(if block.start < start && block.max_timestamp > largest {
                    time::largest_from(&self.block(located.address, block).await?, start)
                } else {
                    block.max_timestamp
                });
            }
        }
        match largest {
            Timestamp::NONE => Ok(None),
            largest => self.offset_for_timestamp(id, remote_log, largest).await,
        }
    }

    /// The end of the oldest objects that are older than `ms`, or the remote log's start if there are none.
    pub async fn end_of_older(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        ms: i64,
        ages: Ages,
    ) -> Result<Offset, TieredStorageError> {
        let (manifest, start) = (self.manifest(id, remote_log, Need::Now).await?, remote_log.start);
        let ages = ages.within(&manifest, start);
        let is_kept = |entry: &&Entry| entry.end > start && ages.age_ms(entry) <= ms;
        let Some(line) = manifest.lines().find(is_kept) else { return Ok(manifest.end) };
        let entries = self.entries_in(id, &manifest, &(line.start..line.end)).await?;
        Ok(entries.iter().find(is_kept).map_or(line.end, |entry| entry.start).max(start))
    }

    async fn search(
        &self,
        id: TopicIdPartition,
        entries: &[Entry],
        start: Offset,
        at: Timestamp,
    ) -> Result<Option<Timed>, TieredStorageError> {
        for entry in entries.iter().filter(|entry| may_hold(entry, start, at)) {
            let located = self.footer(id, entry, Need::Now).await?;
            let blocks = located.footer.blocks_from(start);
            for block in blocks.iter().filter(|block| block.max_timestamp >= at) {
                let bytes = self.block(located.address, block).await?;
                if let Some(found) = time::first_from(&bytes, start, at) {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    pub(crate) async fn block(
        &self,
        address: Address,
        block: &Block,
    ) -> Result<Arc<Bytes>, TieredStorageError> {
        let fetch = async {
            let bytes = self.fetch_blocks(address, &[*block]).await?;
            block.check(&bytes).map_err(TieredStorageError::unusable(address, Kind::Records))?;
            Ok((bytes, block.bytes))
        };
        self.0.cache.load(Key::Block(address, block.position), block.bytes, Need::Now, fetch).await
    }
}

fn may_hold(entry: &Entry, start: Offset, at: Timestamp) -> bool {
    entry.end > start && entry.max_timestamp >= at
}

/// Raises `largest` with the entries from `start` on, and returns the entry that `start` falls inside.
fn split(entries: &[Entry], start: Offset, largest: &mut Timestamp) -> Option<Entry> {
    let whole = entries.iter().filter(|entry| entry.start >= start);
    *largest = whole.fold(*largest, |largest, entry| largest.max(entry.max_timestamp));
    Entry::holding(entries, start).filter(|entry| entry.start < start)
}
