//! A leader replaces a group of objects with one object that has the same records, one group in each step. `tiered-storage-core` chooses
//! the groups.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use thalweg_tiered_storage_core::compaction::Loaded;
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::manifest::Manifest;
use thalweg_tiered_storage_core::merge::{self, Terms};
use thalweg_tiered_storage_core::upload::Names;
use thalweg_types::{Offset, RemoteLog, TopicIdPartition};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::cache::Need;
use crate::compact::compute;
use crate::upload::continued;
use crate::{TieredStorage, TieredStorageError};

/// How long to wait before a broken object that was skipped is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(600);

/// How far a leader has gone through its remote log.
#[derive(Debug, Default)]
pub struct RewriteProgress {
    /// Nothing is to be done below this offset.
    from: Offset,
    /// Nothing is to be done at all while the remote log has this revision.
    done: Option<u64>,
    retry_at: Option<Instant>,
}

/// Objects to replace, and the entries of their page unless the manifest itself lists them.
struct Group<'a> {
    id: TopicIdPartition,
    remote_log: &'a RemoteLog,
    manifest: Arc<Manifest>,
    entries: Vec<Entry>,
    page: Option<Vec<Entry>>,
}

type Held = (Vec<Loaded>, OwnedSemaphorePermit);

impl RewriteProgress {
    /// Whether [`TieredStorage::rewrite_next`] may find work.
    pub fn is_due(&mut self, remote_log: &RemoteLog) -> bool {
        if self.retry_at.is_some_and(|at| at <= Instant::now()) {
            *self = Self::default();
        }
        remote_log.manifest.is_some() && self.done != Some(remote_log.revision)
    }
}

impl TieredStorage {
    /// Merges or copies the next group. Returns the fact to propose, if it has changed anything.
    ///
    /// `before_writing` is awaited only if there is work, and may forbid it.
    pub async fn rewrite_next<E: From<TieredStorageError>>(
        &self,
        (id, remote_log): (TopicIdPartition, &RemoteLog),
        names: &mut Names,
        terms: Terms,
        rewrite_progress: &mut RewriteProgress,
        before_writing: impl Future<Output = Result<(), E>>,
    ) -> Result<Option<RemoteLog>, E> {
        let manifest = self.manifest(id, remote_log, Need::Now).await?;
        let group = self.next_to_tidy(id, remote_log, &manifest, terms, rewrite_progress).await?;
        let is_foreign = remote_log.manifest.is_some_and(|it| terms.is_foreign(it.cluster));
        if group.is_none() && !is_foreign {
            rewrite_progress.done = Some(remote_log.revision);
            return Ok(None);
        }
        before_writing.await?;
        let Some(group) = group else {
            let manifest = continued(manifest, remote_log, names);
            return Ok(Some(self.write_manifest(id, *remote_log, names, manifest).await?));
        };
        let first_end = group.entries.first().map_or(remote_log.end, |first| first.end);
        match self.load_group(&group).await {
            Ok(loaded) => {
                if let Some(next) = self.rewrite(group, loaded, names).await? {
                    return Ok(Some(next));
                }
            }
            Err(error) if error.is_broken() => {
                rewrite_progress.retry_at.get_or_insert_with(|| Instant::now() + RETRY_PAUSE);
            }
            Err(error) => return Err(error.into()),
        }
        rewrite_progress.from = first_end;
        Ok(None)
    }

    /// Rewrites the object that the remote log's start cuts through, without the deleted records. `None` if it has none.
    pub async fn trim(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        names: &mut Names,
    ) -> Result<Option<RemoteLog>, TieredStorageError> {
        let manifest = self.manifest(id, remote_log, Need::Now).await?;
        let page = match Entry::holding(&manifest.pages, remote_log.start) {
            Some(line) => Some(self.page(id, &line, Need::Now).await?),
            None => None,
        };
        let cut = Entry::holding(page.as_ref().unwrap_or(&manifest.entries), remote_log.start);
        let Some(cut) = cut.filter(|it| it.start < remote_log.start) else { return Ok(None) };
        let group = Group { id, remote_log, manifest, entries: vec![cut], page };
        let loaded = self.load_group(&group).await?;
        self.rewrite(group, loaded, names).await
    }

    async fn next_to_tidy<'a>(
        &self,
        id: TopicIdPartition,
        remote_log: &'a RemoteLog,
        manifest: &Arc<Manifest>,
        terms: Terms,
        rewrite_progress: &mut RewriteProgress,
    ) -> Result<Option<Group<'a>>, TieredStorageError> {
        let (sizes, left) =
            (self.0.sizes, rewrite_progress.from.max(remote_log.start)..Offset::MAX);
        let find = |list: &[Entry], is_page: bool| {
            let entries = terms.next_group(Entry::overlapping(list, &left), is_page, sizes)?;
            let (manifest, page) = (Arc::clone(manifest), is_page.then(|| list.to_vec()));
            Some(Group { id, remote_log, manifest, entries: entries.to_vec(), page })
        };
        for line in Entry::overlapping(&manifest.pages, &left) {
            if terms.may_concern(line, sizes)
                && let Some(group) = find(&self.page(id, line, Need::Aside).await?, true)
            {
                return Ok(Some(group));
            }
            rewrite_progress.from = line.end;
        }
        Ok(find(&manifest.entries, false))
    }

    /// Loads the group's objects up to the first broken one, and reserves their memory. Fails if the very first is broken.
    async fn load_group(&self, group: &Group<'_>) -> Result<Held, TieredStorageError> {
        let memory = self.upload_memory(1).await;
        let (mut loads, mut loaded) = (self.loads(group.id, &group.entries), Vec::new());
        while let Some(next) = loads.next().await {
            match next {
                Ok(next) => loaded.push(next),
                Err(error) if error.is_broken() && !loaded.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        Ok((loaded, memory))
    }

    /// `None` if nothing would change.
    async fn rewrite(
        &self,
        Group { id, remote_log, manifest, page, .. }: Group<'_>,
        (loaded, memory): Held,
        names: &mut Names,
    ) -> Result<Option<RemoteLog>, TieredStorageError> {
        let mut manifest = continued(manifest, remote_log, names);
        let (start, sizes, address) =
            (remote_log.start, self.0.sizes, Address { id, object: names.take() });
        let joined = compute(id, move || merge::join(&loaded, start, sizes, address)).await?;
        let Some(object) = joined else { return Ok(None) };
        let entry = object.entry;
        self.clone().put(id, object, memory).await?;
        self.replace(id, entry, page, &mut manifest, names).await?;
        Ok(Some(self.write_manifest(id, *remote_log, names, manifest).await?))
    }
}
