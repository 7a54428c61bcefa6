//! Reads that never wait, and the tasks that load for them.
//!
//! A hit needs only its run. A miss starts one task, which goes from the manifest to the blocks and then wakes the reader. A reader that
//! continues gets ranges read ahead, within its share: all readers together have half of the cache.

use std::sync::Arc;

use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::footer::Block;
use thalweg_tiered_storage_core::layout::Kind;
use thalweg_tiered_storage_core::run::{Run, Slice};
use thalweg_types::{Moment, ObjectId, Offset, RemoteLog, TopicIdPartition};
use tokio::sync::Notify;

use crate::cache::{Claim, Class, Found, History, Key, Need, State, downcast};
use crate::objects::Located;
use crate::{TieredStorage, TieredStorageError};

/// This many small objects count as one range that is read ahead.
const OBJECTS_PER_RANGE: usize = 8;

/// One remote log, as a reader's fact describes it.
#[derive(Clone)]
struct Reading {
    tiered_storage: TieredStorage,
    id: TopicIdPartition,
    remote_log: RemoteLog,
    manifest: ObjectId,
    history: History,
}

/// What a read decides under the lock, and does after it.
struct Plan {
    run: Option<Arc<Run>>,
    /// The bytes to load for a miss, unless its load is under way.
    load_bytes: Option<usize>,
    ahead: Option<Ahead>,
}

#[derive(Clone, Copy)]
struct Ahead {
    from: Offset,
    range_count: usize,
    range_bytes: usize,
    bytes_max: usize,
}

/// Ends a miss and wakes its readers, also if its task is dropped.
struct Miss {
    reading: Reading,
    from: Offset,
    error: Option<TieredStorageError>,
}

impl TieredStorage {
    /// Whole batches from the one that holds `from`, which must lie in the remote log. Empty batches are left out. Never waits.
    ///
    /// `None` is "nothing yet": a load is under way that outlives the caller, and notifies `waker` when it ends. If it has failed, the
    /// next read gets its error. Must be called within a runtime.
    pub fn read(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        from: Offset,
        bytes_max: usize,
        at_least_one: bool,
        waker: &Arc<Notify>,
    ) -> Result<Option<Slice>, TieredStorageError> {
        let manifest =
            remote_log.manifest.filter(|_| (remote_log.start..remote_log.end).contains(&from));
        let manifest = manifest.ok_or(TieredStorageError::NotInRemoteLog { id, offset: from })?;
        let history = History::new(id, manifest, remote_log.rewrite_count);
        let reading = Reading {
            tiered_storage: self.clone(),
            id,
            remote_log: *remote_log,
            manifest,
            history,
        };
        let cache = &self.0.cache;
        let takes = at_least_one || bytes_max > 0;
        let plan =
            cache.with(|state, now| reading.plan(state, from, bytes_max, takes, waker, now))?;
        if let Some(ahead) = plan.ahead {
            // An error is ignored here, because the reader gets it when it reaches that offset.
            tokio::spawn(reading.clone().read_ahead(ahead));
        }
        if let Some(bytes) = plan.load_bytes {
            cache.misses.inc();
            tokio::spawn(Miss { reading, from, error: None }.load(bytes));
        }
        Ok(plan.run.map(|run| {
            cache.hits.inc();
            run.slice(from, remote_log.end, bytes_max, at_least_one)
        }))
    }
}

impl Reading {
    /// `takes` is false for a fetch that has no room left, and will come again.
    fn plan(
        &self,
        state: &mut State,
        from: Offset,
        bytes_max: usize,
        takes: bool,
        waker: &Arc<Notify>,
        now: Moment,
    ) -> Result<Plan, TieredStorageError> {
        let State { contents, readers, waits } = state;
        let (shared, key) = (&self.tiered_storage.0, |end| Key::Run(self.history, end));
        let placed = contents.run_at(self.history, from);
        let (offsets, item) = placed.map_or((None, None), |it| (Some(it.offsets), it.item));
        let mut run = item.map(downcast::<Run>);
        let step = readers.step(self.history, from, offsets.as_ref(), now);
        let share = shared.cache.bytes_max / 2 / readers.count().max(1);
        let range_bytes = (share / 2).min(shared.sizes.range_bytes).max(1);

        if let Some(end) = step.passed {
            contents.rank_unless_awaited(key(end), Class::Idle, now);
        }
        let mut ahead = None;
        if let Some(offsets) = offsets {
            if run.take_if(|run| run.lacks(self.remote_log.end).is_some()).is_some() {
                contents.evict(key(offsets.end));
            } else if run.is_some() && takes {
                contents.rank(key(offsets.end), Class::Unread, now);
            }
            // Farther runs count as used earlier, so they are evicted first.
            let mut end = offsets.end;
            for distance in 1..=step.depth as u64 {
                let Some(next) = contents.run_at(self.history, end) else { break };
                end = next.offsets.end;
                let used = Moment(now.0.saturating_sub(distance));
                contents.rank_unless_awaited(key(end), Class::Unread, used);
            }
            let is_due = step.is_due && step.depth > 0 && offsets.end < self.remote_log.end;
            let (range_count, bytes_max) = (step.depth, share.saturating_sub(range_bytes));
            ahead =
                is_due.then_some(Ahead { from: offsets.end, range_count, range_bytes, bytes_max });
        }
        let must_load =
            run.is_none() && waits.join((self.history, from), self.manifest, waker, now)?;
        let bytes = if step.depth > 0 { range_bytes } else { range_bytes.min(bytes_max) };
        Ok(Plan { run, load_bytes: must_load.then_some(bytes), ahead })
    }

    /// Returns when the run that holds `from` is in the cache, and is kept there for its reader.
    async fn load(&self, from: Offset, bytes: usize) -> Result<(), TieredStorageError> {
        let cache = &self.tiered_storage.0.cache;
        let join = |state: &mut State, now| {
            let key =
                Key::Run(self.history, state.contents.run_at(self.history, from)?.offsets.end);
            state.contents.rank(key, Class::Awaited, now);
            state.contents.find(key, now)
        };
        loop {
            match cache.with(join) {
                Some(Found::Loading(loading)) => {
                    if let Some(outcome) = loading.outcome().await {
                        return outcome.map(drop);
                    }
                }
                Some(_) => return Ok(()),
                None => {
                    let located = self.locate(from, Need::Now).await?;
                    if let Some((claim, blocks)) = self.claim(&located, from, bytes, Need::Now)? {
                        return self.clone().fill(claim, located, blocks).await;
                    }
                }
            }
        }
    }

    /// Starts the loads that are missing, side by side. Ends at the first that has no room.
    async fn read_ahead(self, mut ahead: Ahead) -> Result<(), TieredStorageError> {
        let cache = &self.tiered_storage.0.cache;
        let (mut shares, mut has_footers) = (ahead.range_count * OBJECTS_PER_RANGE, false);
        while shares > 0 && ahead.from < self.remote_log.end {
            let from = ahead.from;
            let (end, bytes) = match cache.with(|it, _| it.contents.run_at(self.history, from)) {
                Some(run) => (run.offsets.end, run.bytes),
                None if ahead.bytes_max < ahead.range_bytes => break,
                None => {
                    if !std::mem::replace(&mut has_footers, true) {
                        self.load_footers(from, shares, ahead.range_bytes).await?;
                    }
                    let located = self.locate(from, Need::Ahead).await?;
                    let first = located.footer.blocks_from(from).first();
                    if first.is_none_or(|first| first.bytes > ahead.bytes_max) {
                        break;
                    }
                    let claimed = self.claim(&located, from, ahead.range_bytes, Need::Ahead)?;
                    let Some((claim, blocks)) = claimed else { continue };
                    let reached = (blocks.last().map_or(from, |it| it.end), bytes_of(&blocks));
                    tokio::spawn(self.clone().fill(claim, located, blocks));
                    reached
                }
            };
            ahead.from = end;
            shares = shares.saturating_sub(shares_of(bytes as u64, ahead.range_bytes));
            ahead.bytes_max = ahead.bytes_max.saturating_sub(bytes);
        }
        Ok(())
    }

    /// Loads the footers of the next objects in parallel. Otherwise each small object would cost a round trip.
    async fn load_footers(
        &self,
        from: Offset,
        mut shares: usize,
        range_bytes: usize,
    ) -> Result<(), TieredStorageError> {
        let manifest = self.tiered_storage.manifest(self.id, &self.remote_log, Need::Ahead).await?;
        let page = match Entry::holding(&manifest.pages, from) {
            Some(line) => Some(self.tiered_storage.page(self.id, &line, Need::Ahead).await?),
            None => None,
        };
        let list = page.as_ref().unwrap_or(&manifest.entries);
        for &entry in Entry::overlapping(list, &(from..Offset::MAX)) {
            let (tiered_storage, id) = (self.tiered_storage.clone(), self.id);
            tokio::spawn(
                async move { tiered_storage.footer(id, &entry, Need::Ahead).await.map(drop) },
            );
            shares = shares.saturating_sub(shares_of(entry.bytes, range_bytes));
            if shares == 0 {
                break;
            }
        }
        Ok(())
    }

    async fn locate(&self, offset: Offset, need: Need) -> Result<Located, TieredStorageError> {
        self.tiered_storage.locate(self.id, &self.remote_log, offset, need).await
    }

    /// Claims the block that holds `from`, and the next ones up to `bytes_max` or the next run. `None` if another task was first.
    fn claim(
        &self,
        located: &Located,
        from: Offset,
        bytes_max: usize,
        need: Need,
    ) -> Result<Option<(Claim, Vec<Block>)>, TieredStorageError> {
        let cache = &self.tiered_storage.0.cache;
        let blocks = located.footer.blocks_from(from);
        let first = blocks
            .first()
            .ok_or(TieredStorageError::NotInRemoteLog { id: self.id, offset: from })?;
        let claimed = cache.with(|state, now| {
            let next = state.contents.run_from(self.history, from);
            let limit =
                Some(next.map_or(Offset::MAX, |it| it.offsets.start)).filter(|it| from < *it)?;
            let fits = |it: &Block| {
                it.end <= limit && it.positions().end - first.position <= bytes_max as u64
            };
            let blocks = &blocks[..blocks.partition_point(fits).max(1)];
            let key = Key::Run(self.history, blocks.last()?.end.min(limit));
            Some((cache.claim(state, key, first.start, bytes_of(blocks), need, now), blocks))
        });
        match claimed {
            Some((Found::Claimed(claim), blocks)) => Ok(Some((claim, blocks.to_vec()))),
            Some(_) => Err(TieredStorageError::Busy),
            None => Ok(None),
        }
    }

    async fn fill(
        self,
        claim: Claim,
        located: Located,
        blocks: Vec<Block>,
    ) -> Result<(), TieredStorageError> {
        self.tiered_storage.0.fetch_pace.admit(bytes_of(&blocks)).await;
        let fetch = async {
            let mut run = self.fetch(&located, &blocks).await?;
            while let Some(from) = run.lacks(self.remote_log.end) {
                let next = self.locate(from, Need::Aside).await?;
                let block = next.footer.blocks_from(from).get(..1);
                let block = block
                    .ok_or(TieredStorageError::NotInRemoteLog { id: self.id, offset: from })?;
                run.follow_with(&self.fetch(&next, block).await?);
            }
            let bytes = run.memory_bytes();
            Ok((run, bytes))
        };
        claim.fill(Box::pin(fetch)).await.map(drop)
    }

    async fn fetch(&self, located: &Located, blocks: &[Block]) -> Result<Run, TieredStorageError> {
        let run =
            self.tiered_storage.fetch_blocks(located.address, blocks).await.and_then(|bytes| {
                Run::new(blocks, &located.footer.aborted, bytes)
                    .map_err(TieredStorageError::unusable(located.address, Kind::Records))
            });
        self.tiered_storage.noting(located.address, run)
    }
}

/// How many shares of a reader's read-ahead `bytes` use up. A whole range uses [`OBJECTS_PER_RANGE`].
fn shares_of(bytes: u64, range_bytes: usize) -> usize {
    let shares = bytes.saturating_mul(OBJECTS_PER_RANGE as u64).div_ceil(range_bytes as u64);
    usize::try_from(shares).unwrap_or(usize::MAX).max(1)
}

fn bytes_of(blocks: &[Block]) -> usize {
    blocks.iter().map(|block| block.bytes).sum()
}

impl Miss {
    async fn load(mut self, bytes: usize) {
        self.error = self.reading.load(self.from, bytes).await.err();
    }
}

impl Drop for Miss {
    fn drop(&mut self) {
        let Reading { tiered_storage, history, manifest, .. } = &self.reading;
        let (place, error) = ((*history, self.from), self.error.take());
        let wakers =
            tiered_storage.0.cache.with(|it, now| it.waits.end(place, *manifest, error, now));
        wakers.iter().filter_map(|waker| waker.upgrade()).for_each(|waker| waker.notify_one());
    }
}
