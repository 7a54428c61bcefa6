//! Takes one backup. Anything that cannot be read in time becomes a *gap*, and a backup with a gap is incomplete (O9).

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use thalweg_bucket::READ_BYTES_MAX;
use thalweg_invariants::{Mutant, mutant};
use thalweg_metadata_core::{BackupChange, ConfigResource, Image};
use thalweg_proto::admin::v1 as proto;
use thalweg_types::{
    BackupName, Offset, PartitionIndex, RemoteLog, TopicId, TopicIdPartition, TopicPartition,
};
use tokio::time::{Instant, timeout_at};

use crate::cluster::{Group, GroupOffset, LOG_START, patiently};
use crate::format::{self, Body, Head};
use crate::marks::{in_words, losses};
use crate::{Backups, Error, catalogue, shortened};

/// Each step gets this long even if the interval is shorter, or if the steps before it have used it up.
const STEP_TIME_MIN: Duration = Duration::from_secs(10);
/// Calls to coordinators or leaders that are under way.
const CALLS_AT_ONCE: usize = 64;
/// The cause of a gap that waiting does not close.
pub(crate) const PAUSED: &str = "remote.log.copy.disable keeps them from being uploaded";

/// The offset that a remote log must reach.
struct Target {
    id: TopicIdPartition,
    name: TopicPartition,
    high_watermark: Offset,
}

impl Backups {
    /// Waits for the remote logs until `patience` has passed.
    pub(crate) async fn take(
        &self,
        patience: Duration,
    ) -> Result<proto::CreateBackupResponse, Error> {
        let (cluster, start) = (&self.parts.cluster, Instant::now());
        let step_end = || Instant::now() + STEP_TIME_MIN.max(patience / 4);
        self.check_claim().await?;
        self.look_for_clone().await?;
        let (random, began_at) = (self.parts.random.next_u64(), self.parts.clock.now());
        let begun = cluster.change(BackupChange::Begin { random, at: began_at }).await?;
        let name = newest(&begun).filter(|name| name.random == random).ok_or(Error::Overtaken)?;

        let mut gaps = Vec::new();
        if begun.restoration().is_some_and(|it| !it.is_finished) {
            gaps.push("the restore of this cluster is not finished".to_owned());
        }
        let (mut groups, mut targets) = if mutant!(Mutant::M78) {
            let targets = self.read_targets(tiered(&self.image()), step_end(), &mut gaps).await;
            (self.read_groups(&begun, step_end(), &mut gaps).await, targets)
        } else {
            let groups = self.read_groups(&begun, step_end(), &mut gaps).await;
            (groups, self.read_targets(tiered(&self.image()), step_end(), &mut gaps).await)
        };

        cluster.change(BackupChange::Upload(name)).await?;
        let mut left = targets.as_slice();
        let reached = self.until(|image| {
            // Remote logs only grow, so those that have reached their target need not be checked again.
            left = &left[left.iter().take_while(|it| !it.is_awaited(image)).count()..];
            left.is_empty() || newest(image) != Some(name)
        });
        let end = (start + patience).max(Instant::now() + STEP_TIME_MIN);
        // A timeout is not an error here. The partitions that are still behind are listed as gaps below.
        let _ = timeout_at(end, reached).await;
        let image = self.image();
        if newest(&image) != Some(name) {
            return Err(Error::Overtaken);
        }
        // A topic that became tiered meanwhile also has records from before the backup began.
        if gaps.is_empty() {
            let (known, mut late) =
                (BTreeSet::from_iter(targets.iter().map(|it| it.id)), tiered(&image));
            late.retain(|(id, _)| !known.contains(id) && begun.partition_by_id(*id).is_some());
            targets.extend(self.read_targets(late, step_end(), &mut gaps).await);
        }
        gaps.extend(targets.iter().filter_map(|target| target.gap(&image)));

        for (_, offsets) in groups.iter_mut().filter(|(group, _)| !group.is_share_group) {
            start_late_partitions(offsets, &begun, &image);
        }

        let schemas = patiently(step_end(), || cluster.schemas()).await;
        let schemas = schemas.inspect_err(|error| gaps.push(format!("the schemas: {error}")));
        let schemas = schemas.unwrap_or_default().0;
        let body = Body { image: Image::clone(&image), groups, schemas, gaps: shortened(gaps) };
        let (finished_at, is_complete) = (self.parts.clock.now(), body.gaps.is_empty());
        let head = Head { cluster: self.own_id(), name, began_at, finished_at, is_complete };
        self.store(head, body).await
    }

    async fn store(&self, head: Head, body: Body) -> Result<proto::CreateBackupResponse, Error> {
        let parts = format::encode(&head, &body);
        let size: usize = parts.iter().map(|part| part.len()).sum();
        if size as u64 > READ_BYTES_MAX {
            return Err(Error::TooLarge(size));
        }
        let Head { cluster, name, finished_at: at, is_complete, .. } = head;
        self.check_claim().await?;
        self.bucket().put(&catalogue::path(cluster, name), parts).await?;
        self.parts.cluster.change(BackupChange::Store { name, at, is_complete }).await?;

        // Losses are not stored in the backup's head, because they may be repaired later, and older backups share them.
        let needed = self.needed(&body.image, &*self.own_marks(Duration::ZERO).await?).await?;
        self.found.lock().broken_count = needed.len();
        if !needed.is_empty() {
            self.repair_wanted.notify_one();
        }
        let lost = |it| format!("{}: the bucket has lost them", in_words(it));
        let lost = shortened(losses(&body.image, &needed).iter().map(lost).collect());
        let backup = Some(catalogue::described(&head, size as u64, !lost.is_empty()));
        Ok(proto::CreateBackupResponse { backup, gaps: [body.gaps, lost].concat() })
    }

    /// Topic ids come from `begun`, which is older than the offsets. So an offset is never attributed to a later topic with the same name.
    async fn read_groups(
        &self,
        begun: &Image,
        end: Instant,
        gaps: &mut Vec<String>,
    ) -> Vec<(Group, Vec<GroupOffset<TopicIdPartition>>)> {
        let cluster = &self.parts.cluster;
        let listed = patiently(end, || cluster.groups()).await;
        let listed = listed.inspect_err(|error| gaps.push(format!("all groups' offsets: {error}")));
        let read = stream::iter(listed.unwrap_or_default())
            .map(|group| async move { (patiently(end, || cluster.offsets(&group)).await, group) });
        let by_id =
            |GroupOffset { at, offset, metadata, share_partition }: GroupOffset<TopicPartition>| {
                let topic_id = begun.topic(at.topic.as_str())?.id;
                let at = TopicIdPartition { topic_id, partition: at.partition };
                Some(GroupOffset { at, offset, metadata, share_partition })
            };
        let (mut read, mut groups) = (read.buffered(CALLS_AT_ONCE), Vec::new());
        while let Some((offsets, group)) = read.next().await {
            match offsets {
                Ok(offsets) => {
                    groups.push((group, offsets.into_iter().filter_map(by_id).collect()))
                }
                Err(error) => gaps.push(format!("the offsets of group {:?}: {error}", group.id)),
            }
        }
        groups
    }

    async fn read_targets(
        &self,
        partitions: Vec<(TopicIdPartition, TopicPartition)>,
        end: Instant,
        gaps: &mut Vec<String>,
    ) -> Vec<Target> {
        let read = stream::iter(partitions).map(|(id, name)| async move {
            let found = patiently(end, || async {
                let image = self.image();
                if !is_backed_up(&image, id.topic_id) {
                    Ok(Offset::ZERO)
                } else if image.mirror(id.topic_id).is_some_and(|it| it.state.admits_copier()) {
                    // Uploads wait for open transactions, and no timeout here ends those of a mirror's source.
                    self.parts.cluster.last_stable_offset(&name).await
                } else {
                    self.parts.cluster.high_watermark(&name).await
                }
            });
            (found.await, id, name)
        });
        let (mut read, mut targets) = (read.buffer_unordered(CALLS_AT_ONCE), Vec::new());
        while let Some((found, id, name)) = read.next().await {
            match found {
                Ok(high_watermark) => targets.push(Target { id, name, high_watermark }),
                Err(error) => gaps.push(format!("the newest records of {name}: {error}")),
            }
        }
        targets
    }
}

impl Target {
    fn is_awaited(&self, image: &Image) -> bool {
        self.gap(image).is_some() && !is_paused(image, self.id.topic_id)
    }

    fn gap(&self, image: &Image) -> Option<String> {
        let Self { id, name, high_watermark } = self;
        let next = image.remote_log(*id).unwrap_or(&RemoteLog::NONE).next_offset();
        (next < *high_watermark && is_backed_up(image, id.topic_id)).then(|| {
            let last = high_watermark.0 - 1;
            let cause = if is_paused(image, id.topic_id) {
                PAUSED
            } else {
                "they were not uploaded in time"
            };
            format!("offsets {next} to {last} of {name}: {cause}")
        })
    }
}

fn tiered(image: &Image) -> Vec<(TopicIdPartition, TopicPartition)> {
    let topics = image.topics().filter(|topic| is_backed_up(image, topic.id));
    let partitions = topics.flat_map(|topic| {
        topic.partitions.keys().map(|&partition| {
            let name = TopicPartition { topic: topic.name.clone(), partition };
            (TopicIdPartition { topic_id: topic.id, partition }, name)
        })
    });
    partitions.collect()
}

/// No backup restores a topic that was deleted.
fn is_backed_up(image: &Image, topic: TopicId) -> bool {
    image.is_tiered(topic) && image.topic_by_id(topic).is_some()
}

fn is_paused(image: &Image, topic: TopicId) -> bool {
    image.config(&ConfigResource::Topic(topic), "remote.log.copy.disable") == Some("true")
}

fn newest(image: &Image) -> Option<BackupName> {
    image.backups().next_back().map(|backup| backup.name)
}

/// Lets a group start at the beginning of the partitions that its topics have gained during the backup.
pub(crate) fn start_late_partitions(
    offsets: &mut Vec<GroupOffset<TopicIdPartition>>,
    begun: &Image,
    ended: &Image,
) {
    let known: BTreeSet<_> = offsets.iter().map(|it| it.at).collect();
    for topic_id in BTreeSet::from_iter(known.iter().map(|at| at.topic_id)) {
        let count = |image: &Image| Some(image.topic_by_id(topic_id)?.partition_count());
        let (Some(before), Some(after)) = (count(begun), count(ended)) else { continue };
        let late =
            (before..after).map(|it| TopicIdPartition { topic_id, partition: PartitionIndex(it) });
        let start = |at| GroupOffset {
            at,
            offset: LOG_START,
            metadata: String::new(),
            share_partition: None,
        };
        offsets.extend(late.filter(|at| !known.contains(at)).map(start));
    }
}
