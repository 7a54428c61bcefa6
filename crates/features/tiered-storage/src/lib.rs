//! Partitions' remote logs in a bucket: uploads, and reads through one cache.
//!
//! `tiered-storage-core` has the formats and the rules. This crate moves the bytes, within the limits of one broker.
//!
//! ```text
//!  upload.rs       a leader's pass: retention, objects, the manifest, the fact to propose
//!  compact.rs      a round of compaction, one group of objects at a time
//!  rewrite.rs      a leader merges small objects, copies those of other clusters, and cuts off deleted records
//!  object_list.rs  all objects that a fact references, even if a manifest or a page is lost
//!  repair.rs       finding broken objects, uploading them again, and going on without them
//!  read.rs         reads that never wait, and the loads behind them
//!  time.rs         offsets by time
//!  epochs.rs       where a leader epoch ends
//!  objects.rs      manifest -> page -> footer -> blocks, each checked on arrival
//!  cache.rs        the memory for all that is read
//! ```
//!
//! O8: anything that cannot be read or fails its check gives a [`TieredStorageError`]. No read skips it.

mod cache;
mod compact;
mod epochs;
mod error;
mod object_list;
mod objects;
mod pace;
mod read;
mod repair;
mod rewrite;
#[cfg(test)]
mod tests;
mod time;
mod upload;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use prometheus_client::registry::Registry;
use thalweg_bucket::Bucket;
use thalweg_log_core::LogConfig;
pub use thalweg_tiered_storage_core::broken::BrokenObject;
pub use thalweg_tiered_storage_core::merge::{Merging, Terms};
pub use thalweg_tiered_storage_core::retention::Retention;
pub use thalweg_tiered_storage_core::run::Slice;
pub use thalweg_tiered_storage_core::time::Timed;
pub use thalweg_tiered_storage_core::upload::{Names, Sizes};
use tokio::sync::Semaphore;

use cache::Cache;
pub use compact::{Compacted, Compaction, CompactionTerms};
pub use error::TieredStorageError;
pub use object_list::{File, ObjectList};
use pace::Pace;
use repair::Suspects;
pub use repair::{Local, ManifestRepair};
pub use rewrite::RewriteProgress;
pub use upload::{Pass, Source, SourceRead};

/// The uploads of a broker hold the memory of this many full objects: 256 MiB.
const UPLOAD_OBJECTS_MAX: usize = 8;

/// Objects that are read only to be checked hold the memory of this many full objects.
const EXAMINED_OBJECTS_MAX: usize = 2;

/// One broker's access to all remote logs. Clones share the cache and the limits.
#[derive(Debug, Clone)]
pub struct TieredStorage(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    bucket: Bucket,
    sizes: Sizes,
    cache: Arc<Cache>,
    /// In bytes.
    upload_memory: Arc<Semaphore>,
    examine_memory: Semaphore,
    suspects: Suspects,
    copy_pace: Pace,
    fetch_pace: Pace,
    producer_expiration_ms: AtomicI64,
}

impl TieredStorage {
    pub fn new(bucket: Bucket, cache_bytes: usize) -> Self {
        Self::with_sizes(bucket, cache_bytes, Sizes::default())
    }

    /// For tests, which want many objects and pages from few records.
    pub fn with_sizes(bucket: Bucket, cache_bytes: usize, sizes: Sizes) -> Self {
        Self(Arc::new(Shared {
            bucket,
            sizes,
            cache: Arc::new(Cache::new(cache_bytes)),
            upload_memory: Arc::new(Semaphore::new(UPLOAD_OBJECTS_MAX * sizes.object_bytes)),
            examine_memory: Semaphore::new(EXAMINED_OBJECTS_MAX * sizes.object_bytes),
            suspects: Suspects::default(),
            copy_pace: Pace::new(),
            fetch_pace: Pace::new(),
            producer_expiration_ms: LogConfig::default().producer_id_expiration_ms.into(),
        }))
    }

    pub fn bucket(&self) -> &Bucket {
        &self.0.bucket
    }

    pub fn register(&self, registry: &mut Registry) {
        self.0.cache.register(registry);
    }

    /// The memory of the cache now, with that of the loads in flight.
    pub fn cache_bytes(&self) -> usize {
        self.0.cache.bytes()
    }

    /// Limits the batches that are uploaded and downloaded. `u64::MAX` sets no limit.
    pub fn set_rates(&self, copy_bytes_per_second: u64, fetch_bytes_per_second: u64) {
        self.0.copy_pace.set(copy_bytes_per_second);
        self.0.fetch_pace.set(fetch_bytes_per_second);
    }

    /// `producer.id.expiration.ms`, for the producers in manifests. It counts from a batch's upload.
    pub fn set_producer_expiration_ms(&self, ms: i64) {
        self.0.producer_expiration_ms.store(ms, Ordering::Relaxed);
    }
}
