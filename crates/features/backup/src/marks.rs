//! O12: a *mark* is an empty object that names a broken one. It lies in the bucket, so that every broker and every restore knows of it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1 as proto;
use thalweg_tiered_storage::BrokenObject;
use thalweg_tiered_storage_core::layout::broken_folder;
use thalweg_types::{BackupName, ClusterId};
use tokio::time::Instant;

use crate::{Backups, Error, REQUESTS_AT_ONCE};

const LOSSES_MAX: usize = 1_000;

/// The marks of one cluster.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    pub(crate) objects: BTreeSet<BrokenObject>,
    pub(crate) backups: BTreeSet<BackupName>,
}

impl Marks {
    pub(crate) fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.backups.is_empty()
    }

    /// Counts the marks that affect records or backups, but are not among the `needed` ones.
    pub(crate) fn count_beyond(&self, needed: &[BrokenObject]) -> u64 {
        let is_older = |it: &&BrokenObject| it.start < it.end && needed.binary_search(it).is_err();
        (self.objects.iter().filter(is_older).count() + self.backups.len()) as u64
    }
}

impl Backups {
    pub(crate) async fn marks_of(&self, cluster: ClusterId) -> Result<Marks, Error> {
        let (mut listed, mut marks) =
            (self.bucket().list(&broken_folder(cluster)), Marks::default());
        while let Some(mark) = listed.try_next().await? {
            marks.objects.extend(BrokenObject::of_mark(&mark.name));
            let backup = mark.name.strip_prefix("backups/").and_then(|it| it.parse().ok());
            marks.backups.extend::<Option<BackupName>>(backup);
        }
        Ok(marks)
    }

    /// This cluster's marks, from a listing that is at most `age_max` old.
    pub(crate) async fn own_marks(&self, age_max: Duration) -> Result<Arc<Marks>, Error> {
        let asked = Instant::now();
        let mut last = self.marks.lock().await;
        if let Some((_, marks)) = last.as_ref().filter(|(began, _)| *began + age_max > asked) {
            return Ok(Arc::clone(marks));
        }
        let (began, marks) = (Instant::now(), Arc::new(self.marks_of(self.own_id()).await?));
        *last = Some((began, Arc::clone(&marks)));
        Ok(marks)
    }

    /// Leaves the marks of these objects, or removes them.
    pub(crate) async fn set_marks(
        &self,
        broken: Vec<BrokenObject>,
        is_set: bool,
    ) -> Result<(), Error> {
        let changes = stream::iter(broken).map(|it| async move {
            if is_set {
                let topic = self.image().topic_by_id(it.id.topic_id).map(|it| it.name.to_string());
                tracing::error!(
                    topic,
                    partition = it.id.partition.0,
                    start = it.start.0,
                    end = it.end.0,
                    path = it.path(),
                    "an object in the bucket is missing or damaged"
                );
            }
            self.set_mark(it.mark_name(), is_set).await
        });
        changes.buffer_unordered(REQUESTS_AT_ONCE).try_collect().await
    }

    pub(crate) async fn mark_backup(&self, name: BackupName, is_set: bool) -> Result<(), Error> {
        self.set_mark(format!("backups/{name}"), is_set).await
    }

    async fn set_mark(&self, name: String, is_set: bool) -> Result<(), Error> {
        let path = format!("{}/{name}", broken_folder(self.own_id()));
        if is_set {
            self.bucket().put(&path, Vec::new()).await?;
        } else {
            self.bucket().delete(&path).await?;
        }
        *self.marks.lock().await = None;
        Ok(())
    }

    /// The marked objects that the remote logs of `image` lead to, in their order.
    pub(crate) async fn needed(
        &self,
        image: &Image,
        marks: &Marks,
    ) -> Result<Vec<BrokenObject>, Error> {
        let mut needed = Vec::new();
        for broken in &marks.objects {
            let remote_log =
                image.partition_by_id(broken.id).and_then(|_| image.remote_log(broken.id));
            if let Some(remote_log) = remote_log
                && self.parts.tiered_storage.leads_to(remote_log, broken).await?
            {
                needed.push(*broken);
            }
        }
        Ok(needed)
    }
}

/// The records that clients of `image` lose through these objects, which must be sorted. Adjacent offsets are joined into one loss.
pub(crate) fn losses(image: &Image, broken: &[BrokenObject]) -> Vec<proto::Loss> {
    let loss = |it: &BrokenObject| {
        let lost = it.lost_from(image.remote_log(it.id)?.start)?;
        Some(proto::Loss {
            topic: image.topic_by_id(it.id.topic_id)?.name.to_string(),
            partition: it.id.partition.0,
            start_offset: lost.start.0,
            end_offset: lost.end.0,
            path: it.path(),
        })
    };
    let mut losses = Vec::from_iter(broken.iter().filter_map(loss));
    losses.dedup_by(|next, last| {
        let follows = (&next.topic, next.partition) == (&last.topic, last.partition)
            && next.start_offset <= last.end_offset;
        if follows {
            last.end_offset = last.end_offset.max(next.end_offset);
        }
        follows
    });
    losses.truncate(LOSSES_MAX);
    losses
}

/// Such as "offsets 100 to 199 of orders-0".
pub(crate) fn in_words(loss: &proto::Loss) -> String {
    let proto::Loss { topic, partition, start_offset, end_offset, .. } = loss;
    format!("offsets {start_offset} to {} of {topic}-{partition}", end_offset - 1)
}
