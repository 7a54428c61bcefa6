//! O12: whether the kept backups and the topics themselves still find their objects.
//!
//! ```text
//!  read the backups ─► for each partition: manifests, one listing, some or all objects ─► marks ─► repair
//! ```

mod inventory;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use thalweg_bucket::BucketError;
use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1 as proto;
use thalweg_record::HEADER_BYTES;
use thalweg_tiered_storage::BrokenObject;
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_types::{BackupName, ClusterId, RemoteLog, TopicIdPartition};
use tokio::time::Instant;

use crate::marks::{Marks, losses};
use crate::task::stored;
use crate::{Backups, Error, REQUESTS_AT_ONCE, shortened};
pub(crate) use inventory::{Inventory, Manifests};

/// The time for verification in one call. Repairs follow, and both must end within the longest gRPC call.
const PAGE_TIME: Duration = Duration::from_secs(20);
/// The facts of all backups are held in memory. Beyond this number, some backups are skipped at regular intervals.
const FACTS_MAX: usize = 500_000;
/// Further broken objects are marked when these are repaired or given up.
const MARKS_MAX: usize = 10_000;
/// An object counts for at least this much of a sample, which bounds its requests.
const SAMPLED_BYTES_MIN: u64 = 1 << 20;
/// How many objects are read between two checks of the deadline.
const OBJECTS_AT_ONCE: usize = 64;

const LOST_BACKUP_ADVICE: &str =
    "Put that object back, or wait until the backup expires (`thalweg.backup.keep.ms`)";

/// Which objects are read whole. All others are only looked for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Reading {
    Sample { bytes: u64 },
    All,
}

#[derive(Debug, Default)]
pub(crate) struct Verified {
    backup_count: u64,
    object_count: u64,
    read_bytes: u64,
    /// The clusters in whose folders objects were found.
    pub(crate) folders: BTreeSet<ClusterId>,
    pub(crate) problems: Vec<String>,
    /// The object to go on with.
    next: Option<BrokenObject>,
    mark_count: usize,
}

/// The facts of each partition, oldest first.
type Facts = BTreeMap<TopicIdPartition, Vec<RemoteLog>>;

impl Backups {
    pub async fn verify_backups(
        &self,
        request: proto::VerifyBackupsRequest,
    ) -> Result<proto::VerifyBackupsResponse, Error> {
        let proto::VerifyBackupsRequest { quick, accept_data_loss, page_token } = request;
        let from = (!page_token.is_empty()).then(|| BrokenObject::of_mark(&page_token));
        let from = from.map(|it| it.ok_or(Error::InvalidPageToken)).transpose()?;
        match self.check_claim().await {
            Err(Error::OtherBucket(_)) if accept_data_loss => {
                self.claim_bucket().await?;
                *self.claim_check.lock().await = None;
            }
            proven => proven?,
        }
        let reading = if quick { Reading::Sample { bytes: 0 } } else { Reading::All };
        let verified = self.verify(reading, Some((from, Instant::now() + PAGE_TIME))).await?;
        let Verified { backup_count, object_count, read_bytes, mut problems, next, .. } = verified;

        let (_, _, found) = self.standing().await?;
        let mut unrepaired = self.repair(false).await?;
        let (mut image, mut marks, mut left) = self.standing().await?;
        let (repaired_count, mut dropped) =
            (found.len().saturating_sub(left.len()) as u64, Vec::new());
        if accept_data_loss && next.is_none() && !left.is_empty() {
            unrepaired = self.repair(true).await?;
            let (before, mut gone) = (image, left);
            (image, marks, left) = self.standing().await?;
            gone.retain(|it| left.binary_search(it).is_err());
            dropped = losses(&before, &self.without_reuploaded(&image, gone).await?);
        }
        problems.extend(unrepaired.into_iter().filter(|_| !left.is_empty()));
        Ok(proto::VerifyBackupsResponse {
            backup_count,
            object_count,
            read_bytes,
            mended_count: repaired_count,
            losses: losses(&image, &left),
            dropped,
            older_broken_count: marks.count_beyond(&left),
            problems: shortened(problems),
            next_page_token: next.map(|it| it.mark_name()).unwrap_or_default(),
        })
    }

    /// Removes from the losses those offsets that a leader had on its disk, and has uploaded in place of the broken objects.
    async fn without_reuploaded(
        &self,
        image: &Image,
        mut gone: Vec<BrokenObject>,
    ) -> Result<Vec<BrokenObject>, Error> {
        for its in gone.chunk_by_mut(|one, other| one.id == other.id) {
            let Some(remote_log) = image.remote_log(its[0].id) else { continue };
            let listed = self.parts.tiered_storage.list_objects(its[0].id, remote_log).await?;
            let mut entries = listed.manifest.entries;
            // A hole is one batch without records.
            entries.retain(|entry| entry.bytes > HEADER_BYTES as u64);
            for broken in its {
                let next = entries.get(entries.partition_point(|it| it.end <= broken.start));
                broken.end = next.map_or(broken.end, |it| it.start.min(broken.end));
            }
        }
        Ok(gone)
    }

    /// The newest metadata, the marks, and those of them that the topics need.
    pub(crate) async fn standing(
        &self,
    ) -> Result<(Arc<Image>, Arc<Marks>, Vec<BrokenObject>), Error> {
        let marks = self.own_marks(Duration::ZERO).await?;
        let image =
            if marks.is_empty() { self.image() } else { self.parts.cluster.latest().await? };
        let needed = self.needed(&image, &marks).await?;
        self.found.lock().broken_count = needed.len();
        Ok((image, marks, needed))
    }

    /// Updates the marks. With a `page`, verification begins at the given object and stops at the given time.
    pub(crate) async fn verify(
        &self,
        mut reading: Reading,
        page: Option<(Option<BrokenObject>, Instant)>,
    ) -> Result<Verified, Error> {
        let _gc_lock = self.gc_lock.lock().await;
        self.check_claim().await?;
        let (image, marks) =
            (self.parts.cluster.latest().await?, self.marks_of(self.own_id()).await?);
        let mut verified = Verified::default();
        let facts = self.read_facts(&image, &marks, &mut verified).await?;
        // The marks may be a clone's, or of a backup that could not be read.
        let has_clone = self.own_holds().await?.contains(&self.own_id().to_string());
        let knows_all = !has_clone && verified.problems.is_empty();
        let unknown = marks.objects.iter().filter(|it| knows_all && !facts.contains_key(&it.id));
        self.set_marks(unknown.copied().collect(), false).await?;

        let from = page.and_then(|(from, _)| from);
        let mut facts = Vec::from_iter(facts);
        facts.retain(|(id, _)| from.is_none_or(|from| from.id <= *id));
        let (count, oldest) = (facts.len().max(1), stored(&image).next().map(|it| it.name));
        if page.is_none() {
            facts.rotate_left(self.draw_below(count));
        }
        let share = match reading {
            Reading::Sample { bytes } => {
                (bytes / SAMPLED_BYTES_MIN).div_ceil(count as u64) as usize
            }
            Reading::All => usize::MAX,
        };
        let marks = &marks;
        let inventories = stream::iter(facts).map(|(id, facts)| async move {
            (self.inventory(id, &facts, marks, Manifests::Needed).await, facts)
        });
        let mut inventories = inventories.buffered(REQUESTS_AT_ONCE);
        while let Some((inventory, facts)) =
            inventories.next().await.filter(|_| verified.next.is_none())
        {
            let outcome = async {
                let Inventory { id, present, mut broken, intact, folders } = inventory?;
                verified.folders.extend(folders);
                let is_left =
                    |it: &Entry| from.is_none_or(|from| (from.id, from.object) <= (id, it.object));
                let mut present = Vec::from_iter(present.into_values().filter(is_left));
                if page.is_none() {
                    let first = self.draw_below(present.len());
                    present.rotate_left(first);
                }
                let until = page.map(|(_, until)| until);
                let read =
                    self.read_some((id, &present), (&mut reading, share), until, &mut verified);
                broken.extend(read.await?);
                // A damaged manifest is harmless only while its objects are there to rebuild it. Without one, it no longer leads to that
                // object's mark, so it needs a mark of its own.
                if broken.iter().any(|it| it.start < it.end) {
                    broken.extend(self.inventory(id, &facts, marks, Manifests::All).await?.broken);
                }
                // Another backup task's garbage collection may have deleted what seems to be missing.
                if !broken.is_empty() && !self.keeps(oldest).await? {
                    return Err(Error::Overtaken);
                }
                let is_stale = |it: &&BrokenObject| {
                    it.id == id
                        && !broken.contains(it)
                        && (knows_all || intact.contains(&it.object))
                };
                self.set_marks(marks.objects.iter().filter(is_stale).copied().collect(), false)
                    .await?;
                let new = broken.difference(&marks.objects).take(MARKS_MAX - verified.mark_count);
                let new = Vec::from_iter(new.copied());
                verified.mark_count += new.len();
                self.set_marks(new, true).await
            };
            let outcome = outcome.await;
            verified.problems.extend(outcome.err().map(|error| error.to_string()));
        }
        Ok(verified)
    }

    /// Reads up to `share` of the objects, as far as the sample and the time allow. Returns the broken ones.
    async fn read_some(
        &self,
        (id, entries): (TopicIdPartition, &[Entry]),
        (reading, mut share): (&mut Reading, usize),
        until: Option<Instant>,
        verified: &mut Verified,
    ) -> Result<Vec<BrokenObject>, Error> {
        let mut broken = Vec::new();
        for chunk in entries.chunks(OBJECTS_AT_ONCE) {
            if verified.object_count > 0 && until.is_some_and(|until| until <= Instant::now()) {
                verified.next = Some(BrokenObject::records(id, &chunk[0]));
                break;
            }
            let chosen = Vec::from_iter(
                chunk.iter().copied().take(share).take_while(|it| reading.takes(it)),
            );
            share -= chosen.len();
            verified.object_count += chunk.len() as u64;
            verified.read_bytes += chosen.iter().map(|it| it.footer_positions().end).sum::<u64>();
            broken.extend(self.broken_among(id, chosen).await?);
        }
        Ok(broken)
    }

    /// The remote logs of the kept backups, and then those of `image`.
    async fn read_facts(
        &self,
        image: &Image,
        marks: &Marks,
        verified: &mut Verified,
    ) -> Result<Facts, Error> {
        let kept = Vec::from_iter(stored(image).map(|it| it.name));
        let step = (kept.len() * image.remote_logs().count()).div_ceil(FACTS_MAX).max(1);
        let is_read = |index: usize| index.is_multiple_of(step) || index + 1 == kept.len();
        let names = Vec::from_iter((0..kept.len()).filter(|it| is_read(*it)).map(|it| kept[it]));
        let mut facts = Facts::new();
        let mut add = |image: &Image| {
            let has_objects = |(id, it): &(_, &RemoteLog)| {
                it.manifest.is_some() && image.partition_by_id(*id).is_some()
            };
            for (id, remote_log) in image.remote_logs().filter(has_objects) {
                let its = facts.entry(id).or_default();
                its.extend((its.last() != Some(remote_log)).then_some(*remote_log));
            }
        };
        let reads =
            stream::iter(names).map(|it| async move { (it, self.read(self.own_id(), it).await) });
        let mut reads = reads.buffered(REQUESTS_AT_ONCE / 4);
        while let Some((name, read)) = reads.next().await {
            let is_damaged = matches!(read, Err(Error::Damaged { .. }));
            if is_damaged != marks.backups.contains(&name) && (is_damaged || read.is_ok()) {
                self.mark_backup(name, is_damaged).await?;
            }
            match read {
                Ok((_, body)) => add(&body.image),
                Err(
                    error @ (Error::Damaged { .. } | Error::Bucket(BucketError::NotFound { .. })),
                ) => {
                    verified.problems.push(format!("{error}. {LOST_BACKUP_ADVICE}"));
                }
                Err(error) => verified.problems.push(error.to_string()),
            }
            verified.backup_count += 1;
        }
        add(image);
        for name in Vec::from_iter(marks.backups.iter().filter(|it| kept.first() > Some(it))) {
            self.mark_backup(*name, false).await?;
        }
        Ok(facts)
    }

    async fn keeps(&self, backup: Option<BackupName>) -> Result<bool, Error> {
        let image = self.parts.cluster.latest().await?;
        Ok(backup.is_none_or(|name| image.backups().any(|it| it.name == name)))
    }

    fn draw_below(&self, count: usize) -> usize {
        self.parts.random.below(count.max(1) as u64) as usize
    }
}

impl Reading {
    fn takes(&mut self, entry: &Entry) -> bool {
        let Self::Sample { bytes } = self else { return true };
        std::mem::replace(bytes, bytes.saturating_sub(entry.bytes.max(SAMPLED_BYTES_MIN))) > 0
    }
}
