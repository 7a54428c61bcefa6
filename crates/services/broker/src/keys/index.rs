//! The index of one replica, and the task that keeps its table up with the log, as a `read_committed` consumer would.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_client_core::Hidden;
use thalweg_record::{BatchError, Batches, DecompressLimits, records};
use thalweg_routes::{Bounds, Fetched, Wanted};
use thalweg_types::{IsolationLevel, LeaderEpoch, Offset};
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use super::recent::Recent;
use super::store::{KeyHash, Progress, Table, Version};
use crate::blocking::blocking;
use crate::fetch::{FetchCall, FetchPartition, Replicas, await_change, fetch_for_itself};
use crate::partition::{Partition, View};

const STEP_BYTES: usize = 1 << 20;
/// Records gather for so long, so that a busy topic costs few steps.
const GATHER_TIME: Duration = Duration::from_millis(100);
const ERROR_PAUSE: Duration = Duration::from_millis(500);
/// An idle index looks for dead entries this often.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);

pub(crate) struct Index {
    partition: Arc<Partition>,
    table: Table,
    pub(crate) progress: watch::Sender<Progress>,
    pub(crate) recent: Arc<tokio::sync::Mutex<Recent>>,
    /// Why the last step failed, if it did.
    pub(crate) obstacle: Mutex<Option<String>>,
    end: watch::Sender<Option<Fault>>,
}

/// Why an index is no longer used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// It is not wanted, or its log has lost records that it has followed.
    Outdated,
    Store,
}

impl Index {
    pub(super) fn new(partition: Arc<Partition>, table: Table) -> Arc<Self> {
        let (progress, end) = (watch::Sender::new(table.progress), watch::Sender::new(None));
        Arc::new(Self {
            partition,
            table,
            progress,
            recent: Arc::default(),
            obstacle: Mutex::default(),
            end,
        })
    }

    pub(crate) fn hash(&self, key: &[u8]) -> KeyHash {
        self.table.hash(key)
    }

    /// Waits for the disk.
    pub(crate) fn stored(&self, key: KeyHash) -> Result<Option<Version>, Fault> {
        self.table.get(key).map_err(|error| self.fail(&error))
    }

    /// Whether the log still has the records that the table was made of. If not, the index ends.
    pub(crate) fn check(&self, progress: Progress) -> Result<(), Fault> {
        let (offsets, epoch) = (self.partition.log().offsets(), self.epoch_before(progress.offset));
        let is_known = epoch != LeaderEpoch::NONE && progress.epoch != LeaderEpoch::NONE;
        if progress.offset > offsets.log_end() || (is_known && epoch != progress.epoch) {
            self.close();
        }
        self.end.borrow().map_or(Ok(()), Err)
    }

    pub(super) fn is_of(&self, partition: &Partition) -> bool {
        std::ptr::eq(&raw const *self.partition, partition) && self.end.borrow().is_none()
    }

    pub(super) fn has_damaged_store(&self) -> bool {
        *self.end.borrow() == Some(Fault::Store)
    }

    /// Whether records have been deleted since the first step.
    pub(super) fn may_know_deleted(&self) -> bool {
        let (progress, view) =
            (*self.progress.borrow(), self.partition.any_view(LeaderEpoch::NONE));
        progress.step > 0 && !view.is_ok_and(|view| deletions(&view) == progress.deletions[0])
    }

    pub(super) fn close(&self) {
        self.end.send_modify(|end| *end = end.or(Some(Fault::Outdated)));
    }

    fn fail(&self, error: &fjall::Error) -> Fault {
        // The keyspace of a closed index is deleted under its last users.
        if self.end.borrow().is_none() {
            tracing::warn!(partition = %self.partition.name(), %error, "the key index has failed; building it again");
            self.end.send_replace(Some(Fault::Store));
        }
        Fault::Store
    }

    fn epoch_before(&self, offset: Offset) -> LeaderEpoch {
        self.partition.log().inspect(|log| match offset > log.offsets().log_start() {
            true => log.epochs().ending_at(offset).epoch,
            false => LeaderEpoch::NONE,
        })
    }

    pub(super) async fn follow(self: Arc<Self>, steps: Arc<Semaphore>) {
        let mut end = self.end.subscribe();
        let following = async {
            while let Ok(pause) = self.step(&steps).await {
                if !pause.is_zero() {
                    sleep(pause).await;
                }
            }
        };
        tokio::select! {
            () = following => {}
            _ = end.wait_for(Option::is_some) => {}
        }
    }

    /// Returns the pause before the next.
    async fn step(self: &Arc<Self>, steps: &Semaphore) -> Result<Duration, Fault> {
        let before = *self.progress.borrow();
        let Ok(view) = self.partition.any_view(LeaderEpoch::NONE) else { return Ok(GATHER_TIME) };
        self.check(before)?;
        let mut call = read_from(&self.partition, before.offset.max(view.start), STEP_BYTES);
        (call.replicas.followers_too, call.bounds.isolation) =
            (true, IsolationLevel::ReadCommitted);
        if before.offset >= view.offsets.last_stable() && !self.is_sweep_due(before, &view) {
            call.bounds.max_wait = IDLE_TIME_MAX;
            await_change(&call, Offset::MAX).await;
            return Ok(GATHER_TIME);
        }
        let _turn = steps.acquire().await;
        let fetched = fetch_for_itself(&call).await;
        *self.obstacle.lock() = fetched.as_ref().err().map(ToString::to_string);
        let Ok(fetched) = fetched else { return Ok(ERROR_PAUSE) };
        let this = Arc::clone(self);
        let after = blocking(move || this.apply(before, &view, fetched)).await?;
        self.progress.send_replace(after);
        self.recent.lock().await.begin_at(after.offset);
        let is_behind = before.offset < after.offset && after.offset < view.offsets.last_stable();
        Ok(if is_behind { Duration::ZERO } else { GATHER_TIME })
    }

    /// A sweep reads the whole table, so it waits until much of that may be dead.
    fn is_sweep_due(&self, progress: Progress, view: &View) -> bool {
        let moved = usize::try_from(deletions(view) - progress.deletions[1]).unwrap_or(0);
        progress.step > 0 && moved > self.table.rough_len() / 2
    }

    /// Waits for the disk.
    fn apply(&self, before: Progress, view: &View, fetched: Fetched) -> Result<Progress, Fault> {
        let (erased_to, mut offset) = (fetched.erased_to, before.offset.max(view.start));
        let mut entries = BTreeMap::new();
        if let Err(error) = self.gather(fetched, &mut offset, &mut entries) {
            *self.obstacle.lock() =
                Some(format!("cannot read the batch at offset {offset}: {error}"));
        }
        let epoch = self.epoch_before(offset);
        // In a later epoch, the log might no longer be the one that was read.
        if !self.partition.any_view(LeaderEpoch::NONE).is_ok_and(|now| now.epoch == view.epoch) {
            return Ok(before);
        }
        let mut deletions = if before.step == 0 { [deletions(view); 2] } else { before.deletions };
        if self.is_sweep_due(before, view) {
            let is_dead = |it: Version| it.is_dead(view.start, view.erased_to);
            self.table.sweep(is_dead).map_err(|error| self.fail(&error))?;
            deletions[1] = self::deletions(view);
        } else if offset == before.offset {
            return Ok(before);
        }
        let doubted_to = before.doubted_to(erased_to);
        let after =
            Progress { step: before.step + 1, offset, epoch, erased_to, doubted_to, deletions };
        self.table.put(entries, after).map_err(|error| self.fail(&error))?;
        Ok(after)
    }

    /// Moves `offset` past each batch whose records are among the entries.
    fn gather(
        &self,
        fetched: Fetched,
        offset: &mut Offset,
        entries: &mut BTreeMap<KeyHash, Version>,
    ) -> Result<(), BatchError> {
        let hidden = Hidden::new(fetched.aborted);
        for batch in fetched.batches.iter().flat_map(|bytes| Batches::new(bytes)) {
            let (header, batch) = batch?;
            if !hidden.covers(&header) {
                entries.extend(self.versions(batch, *offset)?);
            }
            *offset = header.next_offset().max(*offset);
        }
        Ok(())
    }

    /// Those of a batch's records from an offset on that have a key.
    pub(super) fn versions(
        &self,
        batch: &[u8],
        from: Offset,
    ) -> Result<Vec<(KeyHash, Version)>, BatchError> {
        let mut versions = Vec::new();
        for record in &records(batch, &DecompressLimits::default())? {
            let record = record?;
            let key = record.key.filter(|_| record.offset >= from);
            versions.extend(key.map(|key| (self.hash(key), Version::of(&record))));
        }
        Ok(versions)
    }

    pub(super) fn partition(&self) -> &Partition {
        &self.partition
    }
}

/// A read of the leader's committed records that does not wait for more.
pub(crate) fn read_from(partition: &Arc<Partition>, offset: Offset, max_bytes: usize) -> FetchCall {
    let wanted = Wanted { offset, max_bytes, reader_epoch: LeaderEpoch::NONE };
    FetchCall {
        partitions: vec![FetchPartition { target: Ok(Arc::clone(partition)), wanted }],
        first: 0,
        bounds: Bounds {
            min_bytes: 1,
            max_bytes,
            max_wait: Duration::ZERO,
            isolation: IsolationLevel::ReadUncommitted,
        },
        replicas: Replicas::default(),
    }
}

/// It grows whenever records may have left the log together with their keys.
fn deletions(view: &View) -> i64 {
    view.start.0 + view.erased_to.0
}
