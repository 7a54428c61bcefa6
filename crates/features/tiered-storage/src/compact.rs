//! A leader's round of compaction. It takes one group of objects at a time, so that uploads go on between its steps.
//!
//! A step that replaces objects ends in a fact. The round must be dropped unless that fact is committed.

use std::ops::Range;
use std::sync::Arc;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_log_core::compaction::{Mapping, Round, State};
use thalweg_tiered_storage_core::compaction::{self as rules, Loaded};
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::layout::{Kind, object_path};
use thalweg_tiered_storage_core::manifest::Manifest;
use thalweg_tiered_storage_core::upload::{Names, UploadError};
use thalweg_types::{AgreedTime, Offset, RemoteLog, TopicIdPartition};
use tokio::task::spawn_blocking;

use crate::cache::Need;
use crate::upload::continued;
use crate::{TieredStorage, TieredStorageError};

/// Objects of a group that are downloaded side by side.
pub(crate) const DOWNLOADS_MAX: usize = 16;

/// A round in progress.
#[derive(Debug)]
pub struct Compaction {
    id: TopicIdPartition,
    terms: CompactionTerms,
    stage: Stage,
    /// The offsets that this stage has yet to go through.
    left: Range<Offset>,
    /// The size of the objects that were mapped.
    pub mapped_bytes: u64,
    /// The size of the objects that were filtered, before and after.
    pub bytes_before: u64,
    pub bytes_after: u64,
    /// Records without a key. They are kept.
    pub keyless_count: u64,
}

#[derive(Debug, Clone, Copy)]
pub struct CompactionTerms {
    pub delete_retention_ms: i64,
    /// The largest difference in age between objects that are joined.
    pub span_ms_max: Option<i64>,
}

/// The result of one step.
#[derive(Debug)]
pub struct Compacted {
    pub compaction: Compaction,
    /// The fact to propose.
    pub remote_log: Option<RemoteLog>,
}

#[derive(Debug)]
enum Stage {
    Mapping(Box<Mapping>),
    Filtering(Box<Round>),
    Done,
}

/// The next objects, and the list that they are in.
struct Group {
    entries: Vec<Entry>,
    /// The entries of their page. `None` if the manifest itself lists them.
    page: Option<Vec<Entry>>,
}

impl Compaction {
    /// `mapping` begins at the first dirty offset, and goes up to `end` if its memory allows.
    pub fn new(
        id: TopicIdPartition,
        mapping: Mapping,
        end: Offset,
        terms: CompactionTerms,
    ) -> Self {
        Self {
            id,
            terms,
            left: mapping.end()..end,
            stage: Stage::Mapping(Box::new(mapping)),
            mapped_bytes: 0,
            bytes_before: 0,
            bytes_after: 0,
            keyless_count: 0,
        }
    }

    pub fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }
}

impl TieredStorage {
    /// One step of a round. `remote_log` is the newest fact, which uploads and retention may have changed since the last step.
    pub async fn compact(
        &self,
        mut compaction: Compaction,
        remote_log: &RemoteLog,
        names: &mut Names,
        now: AgreedTime,
    ) -> Result<Compacted, TieredStorageError> {
        let manifest = self.manifest(compaction.id, remote_log, Need::Now).await?;
        let next = match std::mem::replace(&mut compaction.stage, Stage::Done) {
            Stage::Mapping(mapping) => {
                self.map(&mut compaction, mapping, remote_log, &manifest, now).await?;
                None
            }
            Stage::Filtering(round) => {
                Box::pin(self.filter(&mut compaction, round, remote_log, manifest, names)).await?
            }
            Stage::Done => None,
        };
        Ok(Compacted { compaction, remote_log: next })
    }

    async fn map(
        &self,
        compaction: &mut Compaction,
        mut mapping: Box<Mapping>,
        remote_log: &RemoteLog,
        manifest: &Manifest,
        now: AgreedTime,
    ) -> Result<(), TieredStorageError> {
        let (id, end, remote_log) = (compaction.id, compaction.left.end, *remote_log);
        let Group { entries, .. } = self.next_group(compaction, manifest).await?;
        let _memory = self.upload_memory(1).await;
        let group = self.load(id, &entries).await?;
        let retention_ms = compaction.terms.delete_retention_ms;
        compaction.mapped_bytes += bytes_of(&entries);
        (compaction.left, compaction.stage) = compute(id, move || {
            if !group.is_empty() && rules::map(&mut mapping, &group, end, remote_log.end)? {
                return Ok((mapping.end()..end, Stage::Mapping(mapping)));
            }
            let last_record = Offset(remote_log.end.0 - 1);
            let mut round =
                mapping.into_sole_round(now, remote_log.start, retention_ms, last_record);
            round.allow_erasure(Some(Offset::MAX));
            Ok((Offset::ZERO..round.end(), Stage::Filtering(Box::new(round))))
        })
        .await?;
        Ok(())
    }

    async fn filter(
        &self,
        compaction: &mut Compaction,
        mut round: Box<Round>,
        remote_log: &RemoteLog,
        previous: Arc<Manifest>,
        names: &mut Names,
    ) -> Result<Option<RemoteLog>, TieredStorageError> {
        let Group { entries, page } = self.next_group(compaction, &previous).await?;
        let mut manifest = continued(previous, remote_log, names);
        let (id, sizes) = (compaction.id, self.0.sizes);
        let memory = self.upload_memory(2).await;
        let (group, address) =
            (self.load(id, &entries).await?, Address { id, object: names.take() });
        let rewrite = move || Ok((rules::rewrite(&mut round, &group, sizes, address)?, round));
        let (object, round) = compute(id, rewrite).await?;
        let replacement = object.as_ref().map(|object| object.entry);
        if let Some(object) = object {
            let entry = object.entry;
            self.clone().put(id, object, memory).await?;
            self.replace(id, entry, page, &mut manifest, names).await?;
        }

        let filtered_to = entries.last().map_or_else(|| round.end(), |last| last.end);
        let (clean_end, tombstone) = (manifest.clean_end, manifest.tombstone);
        let state =
            round.state_after(State { clean_end, tombstone, ..State::default() }, filtered_to);
        (manifest.clean_end, manifest.tombstone) = (state.clean_end, state.tombstone);
        compaction.left.start = filtered_to;
        compaction.bytes_before += bytes_of(&entries);
        compaction.bytes_after += replacement.map_or_else(|| bytes_of(&entries), |it| it.bytes);
        compaction.keyless_count = round.keyless_count();
        if !compaction.left.is_empty() {
            compaction.stage = Stage::Filtering(round);
        }
        let has_progress = (state.clean_end, state.tombstone) != (clean_end, tombstone);
        if replacement.is_none() && !(compaction.is_done() && has_progress) {
            return Ok(None);
        }
        let next = RemoteLog {
            cleaned_end: remote_log.cleaned_end.max(state.clean_end),
            erased_to: remote_log.erased_to.max(state.marks.erased_to),
            rewrite_count: remote_log.rewrite_count + u64::from(replacement.is_some()),
            ..*remote_log
        };
        self.write_manifest(id, next, names, manifest).await.map(Some)
    }

    /// Lists `entry` in the place of its group.
    pub(crate) async fn replace(
        &self,
        id: TopicIdPartition,
        entry: Entry,
        page: Option<Vec<Entry>>,
        manifest: &mut Manifest,
        names: &mut Names,
    ) -> Result<(), TieredStorageError> {
        let Some(mut entries) = page else {
            entry.replace_in(&mut manifest.entries);
            return Ok(());
        };
        entry.replace_in(&mut entries);
        let object = names.take();
        let bytes = manifest.replace_page(Address { id, object }, entries);
        Ok(self.0.bucket.put(&object_path(id, object, Kind::Page), vec![bytes]).await?)
    }

    async fn next_group(
        &self,
        compaction: &Compaction,
        manifest: &Manifest,
    ) -> Result<Group, TieredStorageError> {
        let Compaction { id, left, terms, .. } = compaction;
        let page = match manifest.pages.iter().find(|line| line.end > left.start) {
            Some(line) => Some(self.page(*id, line, Need::Now).await?),
            None => None,
        };
        let (list, bytes_max) =
            (page.as_ref().unwrap_or(&manifest.entries), self.0.sizes.object_bytes);
        let entries = rules::next_group(list, left.clone(), bytes_max as u64, terms.span_ms_max);
        Ok(Group { entries: entries.to_vec(), page })
    }

    async fn load(
        &self,
        id: TopicIdPartition,
        entries: &[Entry],
    ) -> Result<Vec<Loaded>, TieredStorageError> {
        self.loads(id, entries).try_collect().await
    }

    /// The whole objects, in their order.
    pub(crate) fn loads(
        &self,
        id: TopicIdPartition,
        entries: &[Entry],
    ) -> BoxStream<'_, Result<Loaded, TieredStorageError>> {
        let loads = stream::iter(entries.to_vec()).map(move |entry| async move {
            self.noting(Address { id, object: entry.object }, self.fetch_whole(id, entry).await)
        });
        loads.buffered(DOWNLOADS_MAX).boxed()
    }
}

/// Runs `work` on a blocking thread, because a group takes up to a second of CPU time.
pub(crate) async fn compute<T: Send + 'static>(
    id: TopicIdPartition,
    work: impl FnOnce() -> Result<T, UploadError> + Send + 'static,
) -> Result<T, TieredStorageError> {
    let failed = |cause: String| TieredStorageError::Compaction { id, cause };
    let done = if thalweg_env::simulation::is_on() {
        work()
    } else {
        spawn_blocking(work).await.map_err(|error| failed(error.to_string()))?
    };
    done.map_err(|error| failed(error.to_string()))
}

fn bytes_of(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| entry.bytes).sum()
}
