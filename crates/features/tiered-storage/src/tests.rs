//! A remote log in a bucket in memory, beside its twin: a log that keeps every batch.

mod bounds;
mod compaction;
mod log;
mod merging;
mod twin;

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use thalweg_bucket::{Bucket, Fault, Faults};
use thalweg_log_core::compaction::{MapLimits, Mapping};
use thalweg_tiered_storage_core::layout::object_path;
use thalweg_tiered_storage_core::retention::Ages;
use thalweg_types::{
    AgreedTime, ClusterId, LeaderEpoch, Offset, PartitionIndex, RemoteLog, Timestamp, TopicId,
    TopicIdPartition, Uuid,
};
use tokio::sync::Notify;

use crate::{
    Compacted, Compaction, CompactionTerms, Merging, Names, Pass, Retention, RewriteProgress,
    Sizes, Slice, Terms, TieredStorage, TieredStorageError,
};
use log::{Log, Read};

const ID: TopicIdPartition =
    TopicIdPartition { topic_id: TopicId(Uuid::from_bytes([1; 16])), partition: PartitionIndex(0) };
const CLUSTER: ClusterId = ClusterId(Uuid::from_bytes([2; 16]));

/// A few batches make a block, and a few objects a page.
const SIZES: Sizes =
    Sizes { object_bytes: 1_500, block_bytes: 300, range_bytes: 700, page_entries: 3 };
const CACHE_BYTES: usize = 32 << 10;
const DELETE_RETENTION_MS: i64 = 1_000;

/// A partition's leader. Each fact that it proposes is committed.
struct Leader {
    random: StdRng,
    faults: Faults,
    tiered_storage: TieredStorage,
    names: Names,
    remote_log: RemoteLog,
    log: Log,
    retention: Retention,
    now: Timestamp,
    round: Option<Compaction>,
}

impl Leader {
    fn new(seed: u64) -> Self {
        let (bucket, faults) = Bucket::in_memory();
        Self {
            random: StdRng::seed_from_u64(seed),
            faults,
            tiered_storage: TieredStorage::with_sizes(bucket, CACHE_BYTES, SIZES),
            names: Names::new(CLUSTER, LeaderEpoch(0), 7),
            remote_log: RemoteLog::NONE,
            log: Log::default(),
            retention: Retention::default(),
            now: Timestamp(0),
            round: None,
        }
    }

    fn append(&mut self, count: usize) {
        (0..count).for_each(|_| self.log.append(&mut self.random));
    }

    /// Another broker leads, with an empty cache.
    fn fail_over(&mut self) {
        self.log.epoch.0 += 1;
        self.names = Names::new(self.names.cluster(), self.log.epoch, 7);
        let (bucket, shared) = (self.tiered_storage.bucket().clone(), &self.tiered_storage.0);
        self.tiered_storage =
            TieredStorage::with_sizes(bucket, shared.cache.bytes_max, shared.sizes);
        self.round = None;
    }

    fn draw_fault(&mut self) {
        let faults = [Fault::Hang, Fault::Refuse, Fault::LoseAnswers, Fault::FlipBits];
        self.faults.set(faults.get(self.random.random_range(0..40)).copied());
    }

    async fn upload(&mut self) -> Result<(), TieredStorageError> {
        let pass = Pass {
            id: ID,
            remote_log: self.remote_log,
            names: &mut self.names,
            source: Arc::new(self.log.tail(self.remote_log.next_offset())),
            upload_to: self.log.last_stable(),
            is_urgent: true,
            is_whole: false,
            retention: self.retention,
            kept_from: Offset::MAX,
            unuploaded_bytes: 0,
            ages: Ages::assumed(self.now),
        };
        let next = self.tiered_storage.advance(pass).await?;
        self.commit(next);
        Ok(())
    }

    async fn upload_all(&mut self) {
        self.faults.set(None);
        self.log.end_transactions(&mut self.random);
        while self.remote_log.next_offset() < self.log.last_stable() {
            self.upload().await.unwrap();
        }
    }

    /// Merges, and copies what other clusters wrote, until all is done.
    async fn rewrite_next(&mut self) -> Result<(), TieredStorageError> {
        let merging = Some(Merging { retention: self.retention, span_ms_max: i64::MAX });
        let terms = Terms { restored: Some(self.names.cluster()), merging };
        let mut rewrite_progress = RewriteProgress::default();
        while rewrite_progress.is_due(&self.remote_log) {
            let (place, allowed) =
                ((ID, &self.remote_log), std::future::ready(Ok::<_, TieredStorageError>(())));
            let next = self
                .tiered_storage
                .rewrite_next(place, &mut self.names, terms, &mut rewrite_progress, allowed)
                .await?;
            self.commit(next);
        }
        Ok(())
    }

    /// One step of a round, which begins if none runs.
    async fn compact(&mut self, map_bytes: usize) -> Result<(), TieredStorageError> {
        let manifest = self.tiered_storage.manifest_of(ID, &self.remote_log).await?;
        let round = self.round.take().unwrap_or_else(|| {
            let limits = MapLimits { bytes_max: map_bytes, ..MapLimits::default() };
            let mapping = Mapping::new(
                manifest.clean_end.max(self.remote_log.start),
                limits,
                self.random.random(),
            );
            let terms =
                CompactionTerms { delete_retention_ms: DELETE_RETENTION_MS, span_ms_max: None };
            Compaction::new(ID, mapping, self.remote_log.end, terms)
        });
        let step = self.tiered_storage.compact(
            round,
            &self.remote_log,
            &mut self.names,
            AgreedTime::assumed(self.now),
        );
        let Compacted { compaction, remote_log } = step.await?;
        self.round = Some(compaction).filter(|round| !round.is_done());
        self.commit(remote_log);
        Ok(())
    }

    async fn compact_all(&mut self) {
        self.round = None;
        self.compact(1 << 20).await.unwrap();
        while self.round.is_some() {
            self.compact(0).await.unwrap();
        }
    }

    /// Checks what the controller would, and that no later fact can lead to a name that garbage collection may delete (O6).
    fn commit(&mut self, next: Option<RemoteLog>) {
        let (before, Some(next)) = (self.remote_log, next) else { return };
        assert_eq!(next.revision, before.revision + 1);
        assert!(next.start >= before.start && next.end >= before.end);
        assert!((before.cleaned_end..=next.end).contains(&next.cleaned_end));
        assert!((before.settled..next.settled).contains(&next.manifest.unwrap().name));
        self.remote_log = next;
    }

    /// Deletes every object that the fact does not lead to.
    async fn collect_garbage(&self) {
        use futures_util::TryStreamExt as _;
        let object_list = self.tiered_storage.list_objects(ID, &self.remote_log).await.ok();
        let Some(object_list) = object_list.filter(|it| it.broken.is_empty()) else { return };
        let reached: Vec<_> =
            object_list.reached().map(|(it, kind)| object_path(ID, it, kind)).collect();
        let listed: Vec<_> =
            self.tiered_storage.bucket().list("").try_collect().await.unwrap_or_default();
        for garbage in listed.iter().filter(|it| !reached.contains(&it.name)) {
            let _ = self.tiered_storage.bucket().delete(&garbage.name).await;
        }
    }

    async fn fetch(&self, from: Offset, bytes_max: usize) -> Result<Slice, TieredStorageError> {
        let waker = Arc::new(Notify::new());
        loop {
            match self.tiered_storage.read(ID, &self.remote_log, from, bytes_max, true, &waker)? {
                Some(slice) => return Ok(slice),
                None => waker.notified().await,
            }
        }
    }

    /// What a reader of committed records gets from the remote log. It repeats a fetch that reports an earlier failure.
    async fn read(&self, mut from: Offset, bytes_max: usize) -> Vec<Read> {
        let (mut all, mut failures) = (Vec::new(), 0);
        while from < self.remote_log.end {
            let Ok(slice) = self.fetch(from, bytes_max).await else {
                failures += 1;
                assert!(failures < 20, "offset {from} cannot be read");
                tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                continue;
            };
            all.extend(log::committed(&slice.batches, &slice.aborted, from));
            assert!(slice.next_offset > from);
            from = slice.next_offset;
        }
        all
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("THALWEG_TIERED_SEEDS").map_or(12, |count| count.parse().unwrap())
}
