//! One pass of a leader: retention, new objects, pages, the manifest, and the fact that makes them count.
//!
//! A pass plans from the fact and the log alone. If it fails or is dropped, it leaves only garbage (O2), and the next begins again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use bytes::Bytes;
use thalweg_bucket::BucketError;
use thalweg_log_core::ProducerStates;
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::layout::{Kind, object_path};
use thalweg_tiered_storage_core::manifest::Manifest;
use thalweg_tiered_storage_core::retention::{Ages, Expiry, Retention};
use thalweg_tiered_storage_core::upload::{Names, Object, ObjectWriter, snapshot};
use thalweg_types::{AbortedRange, Offset, RemoteLog, Timestamp, TopicIdPartition};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::{JoinError, JoinSet};

use crate::cache::{Key, Need};
use crate::objects::{request_ids, unusable_manifest};
use crate::{TieredStorage, TieredStorageError};

/// The most objects in one pass. They are uploaded in parallel.
const OBJECTS_MAX: usize = 4;

/// One read of the log. Its checksums take a thread for about a millisecond.
const READ_BYTES_MAX: usize = 4 << 20;

/// What a leader knows at the beginning of a pass.
pub struct Pass<'a> {
    pub id: TopicIdPartition,
    pub remote_log: RemoteLog,
    pub names: &'a mut Names,
    pub source: Arc<dyn Source>,
    /// A batch boundary. The upload goes from [`RemoteLog::next_offset`] towards it.
    pub upload_to: Offset,
    /// Unless this is set, only full objects are uploaded.
    pub is_urgent: bool,
    /// The first upload of a log that may have been compacted. It goes all the way, and the remote log counts as cleaned up to its end (O10).
    pub is_whole: bool,
    pub retention: Retention,
    /// See [`Expiry::kept_from`].
    pub kept_from: Offset,
    /// The size of the local log beyond the remote log. It counts for `retention.bytes`, and shows whether one more object would be full.
    pub unuploaded_bytes: u64,
    pub ages: Ages,
}

/// The leader's log.
#[async_trait]
pub trait Source: Send + Sync {
    async fn read(&self, from: Offset, end: Offset, bytes_max: usize)
    -> Result<SourceRead, String>;
}

#[derive(Debug, Clone)]
pub struct SourceRead {
    /// Whole batches as stored, from the one that holds `from`. At least one.
    pub batches: Vec<Bytes>,
    /// The aborted transactions with records in these batches.
    pub aborted: Vec<AbortedRange>,
    /// No batch was appended later.
    pub appended_at: Timestamp,
}

impl TieredStorage {
    /// Returns the fact to propose, or `None` if nothing changes. In that case no request was made, provided that the manifest was cached.
    pub async fn advance(
        &self,
        mut pass: Pass<'_>,
    ) -> Result<Option<RemoteLog>, TieredStorageError> {
        let (id, before) = (pass.id, pass.remote_log);
        let previous = self.manifest(id, &before, Need::Now).await?;
        let bytes = previous.bytes().saturating_add(pass.unuploaded_bytes);
        let ages = pass.ages.within(&previous, before.start);
        let (retention, kept_from) = (pass.retention, pass.kept_from);
        let mut expiry = Expiry { retention, ages, kept_from, start: before.start, bytes };
        let is_expiring = previous.oldest().is_some_and(|oldest| expiry.drops(oldest));
        if !is_expiring && pass.upload_to <= before.next_offset() {
            return Ok(None);
        }
        let mut manifest = continued(previous, &before, pass.names);
        while is_expiring && let Some(line) = manifest.expire(&mut expiry) {
            if !manifest.expire_page(&self.page(id, &line, Need::Now).await?, &mut expiry) {
                break;
            }
        }
        if !Box::pin(self.upload(&mut pass, &mut manifest)).await? && !is_expiring {
            return Ok(None);
        }
        let cleaned_end = if pass.is_whole { manifest.end } else { before.cleaned_end };
        let next = RemoteLog { start: expiry.start, cleaned_end, ..before };
        self.write_manifest(id, next, pass.names, manifest).await.map(Some)
    }

    /// Adds objects to the bucket and to `manifest`, and says whether there were any.
    async fn upload(
        &self,
        pass: &mut Pass<'_>,
        manifest: &mut Manifest,
    ) -> Result<bool, TieredStorageError> {
        let object_bytes = self.0.sizes.object_bytes;
        let (mut from, mut left_bytes) = (pass.remote_log.next_offset(), pass.unuploaded_bytes);
        let mut producers = None;
        // Each PUT is a task, so it ends and frees its memory while this pass waits for more.
        let mut puts = JoinSet::new();
        while from < pass.upload_to {
            if puts.len() == OBJECTS_MAX {
                if !pass.is_whole {
                    break;
                }
                puts.join_next().await.map_or(Ok(()), |put| ended(put, pass.id, from))?;
            }
            if !pass.is_urgent && !puts.is_empty() && left_bytes < object_bytes as u64 {
                break;
            }
            let memory = self.upload_memory(1).await;
            let Some(object) = self.gather(pass, manifest.end, from).await? else { break };
            let producers = match &mut producers {
                Some(producers) => producers,
                none => none.insert(carried_producers(pass, manifest)?),
            };
            object.carry(producers, manifest.end, pass.ages.now.latest());
            manifest.entries.push(object.entry);
            (manifest.end, manifest.end_epoch) = (object.entry.end, object.end_epoch);
            (from, left_bytes) = (manifest.end, left_bytes.saturating_sub(object.entry.bytes));
            puts.spawn(self.clone().put(pass.id, object, memory));
        }
        while let Some(put) = puts.join_next().await {
            ended(put, pass.id, from)?;
        }
        let Some(producers) = producers else { return Ok(false) };
        let expiration_ms = self.0.producer_expiration_ms.load(Ordering::Relaxed);
        manifest.snapshot = snapshot(producers, manifest.end, pass.ages.now, expiration_ms);
        Ok(true)
    }

    /// Waits for the memory of `count` full objects.
    pub(crate) async fn upload_memory(&self, count: usize) -> OwnedSemaphorePermit {
        let bytes = u32::try_from(count * self.0.sizes.object_bytes).expect("less than 4 GiB");
        let memory = Arc::clone(&self.0.upload_memory).acquire_many_owned(bytes).await;
        memory.expect("the semaphore is never closed")
    }

    /// Reads one object from the log. `None` if it is not full and can wait.
    async fn gather(
        &self,
        pass: &mut Pass<'_>,
        floor: Offset,
        from: Offset,
    ) -> Result<Option<Object>, TieredStorageError> {
        let id = pass.id;
        let mut writer = ObjectWriter::new(self.0.sizes, floor, from, pass.upload_to);
        fill(&mut writer, id, &*pass.source, pass.upload_to).await?;
        if !writer.is_full() && !pass.is_urgent {
            return Ok(None);
        }
        Ok(writer.finish(Address { id, object: pass.names.take() }))
    }

    pub(crate) async fn put(
        self,
        id: TopicIdPartition,
        object: Object,
        mut memory: OwnedSemaphorePermit,
    ) -> Result<(), TieredStorageError> {
        let Object { entry, batches: mut parts, footer, .. } = object;
        let bytes = parts.iter().map(Bytes::len).sum();
        // Returns the unused memory, so that many small objects can be in flight at once.
        drop(memory.split(memory.num_permits().saturating_sub(bytes)));
        parts.push(footer);
        self.0.copy_pace.admit(bytes).await;
        Ok(self.0.bucket.put(&object_path(id, entry.object, Kind::Records), parts).await?)
    }

    /// Returns the revision after `before` that leads to `manifest`.
    pub(crate) async fn write_manifest(
        &self,
        id: TopicIdPartition,
        before: RemoteLog,
        names: &mut Names,
        mut manifest: Manifest,
    ) -> Result<RemoteLog, TieredStorageError> {
        let (bucket, cache) = (&self.0.bucket, &self.0.cache);
        while manifest.entries.len() > self.0.sizes.page_entries {
            let object = names.take();
            let page = manifest.turn_page(Address { id, object }, self.0.sizes.page_entries);
            bucket.put(&object_path(id, object, Kind::Page), vec![page]).await?;
        }
        let object = names.take();
        let remote_log = RemoteLog {
            revision: before.revision + 1,
            end: manifest.end,
            end_epoch: manifest.end_epoch,
            clean_to: manifest.clean_end,
            bytes: manifest.bytes(),
            manifest: Some(object),
            settled: names.next_unused(),
            ..before
        };
        manifest.check(&remote_log).map_err(unusable_manifest(id, object))?;
        let address = Address { id, object };
        bucket
            .put(&object_path(id, object, Kind::Manifest), vec![manifest.encode(address)])
            .await?;
        if let Some(object) = before.manifest {
            self.require_manifest(Address { id, object }).await?;
        }
        // The next pass needs this manifest. If the cache has no room, that pass reads it from the bucket.
        let bytes = manifest.memory_bytes();
        let written = std::future::ready(Ok((manifest, bytes)));
        let _ = cache.load(Key::Manifest(address), bytes, Need::Ahead, written).await;
        Ok(remote_log)
    }

    /// O4: if the previous manifest is missing, this broker has a different bucket from the one that holds the remote log.
    async fn require_manifest(&self, address: Address) -> Result<(), TieredStorageError> {
        let path = object_path(address.id, address.object, Kind::Manifest);
        if self.0.bucket.exists(&path).await? {
            return Ok(());
        }
        // With the manifest evicted, the next passes fail before they upload anything.
        self.0.cache.with(|state, _| state.contents.evict(Key::Manifest(address)));
        self.noting(address, Err(BucketError::NotFound { path }.into()))
    }
}

/// Gives the writer the log's batches below `end` until it wants no more.
pub(crate) async fn fill(
    writer: &mut ObjectWriter,
    id: TopicIdPartition,
    source: &dyn Source,
    end: Offset,
) -> Result<(), TieredStorageError> {
    while let Some((offset, bytes)) = writer.wanted() {
        let read = source.read(offset, end, bytes.min(READ_BYTES_MAX)).await;
        let read = read.map_err(|cause| TieredStorageError::Source { id, offset, cause })?;
        let pushed = writer.push(read.batches, read.aborted, read.appended_at);
        pushed.map_err(|cause| TieredStorageError::Upload { id, cause })?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// The manifest to build the next one from.
pub(crate) fn continued(
    previous: Arc<Manifest>,
    remote_log: &RemoteLog,
    names: &mut Names,
) -> Manifest {
    names.skip_to(remote_log.settled);
    let mut manifest = Arc::unwrap_or_clone(previous);
    if remote_log.manifest.is_some_and(|it| it.cluster != names.cluster()) {
        manifest.snapshot = request_ids(&manifest).snapshot(manifest.end).into();
    }
    manifest
}

fn ended(
    put: Result<Result<(), TieredStorageError>, JoinError>,
    id: TopicIdPartition,
    offset: Offset,
) -> Result<(), TieredStorageError> {
    put.map_err(|error| TieredStorageError::Source { id, offset, cause: error.to_string() })?
}

fn carried_producers(
    pass: &Pass<'_>,
    manifest: &Manifest,
) -> Result<ProducerStates, TieredStorageError> {
    let Some(object) = pass.remote_log.manifest else { return Ok(ProducerStates::default()) };
    manifest.producers().map_err(unusable_manifest(pass.id, object))
}
