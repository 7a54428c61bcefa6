//! Fills a new cluster from another cluster's backup. Each step skips what already exists, so a restore can be repeated.
//!
//! ```text
//!  choose ─► look for the objects ─► holds ─► floor ─► users, rules, configs ─► topics ─► schemas ─► offsets ─► leaders ─► FinishRestore
//! ```

mod choice;
mod facts;
mod queues;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_invariants::{Mutant, mutant};
use thalweg_metadata_core::access::Mode;
use thalweg_metadata_core::{BackupChange, Image, Record, Topic};
use thalweg_proto::admin::v1 as proto;
use thalweg_tiered_storage::{BrokenObject, ManifestRepair, Names};
use thalweg_types::{ClusterId, ErrorCode, Offset, RemoteLog, TopicIdPartition, TopicPartition};
use tokio::time::Instant;

use crate::catalogue::{self, BackupObject};
use crate::cluster::{Group, GroupOffset, LOG_START, Schemas, patiently};
use crate::format::Body;
use crate::marks::{in_words, losses};
use crate::verify::Manifests;
use crate::{Backups, Error, REQUESTS_AT_ONCE, parse_cluster_id, shortened};

/// How long to wait for the leader or coordinator of a topic that has just been created.
const CALL_PATIENCE: Duration = Duration::from_secs(30);
const SCHEMA_BATCH_BYTES: usize = 512 << 10;
const OFFSETS_PER_COMMIT: usize = 100;

impl Backups {
    pub async fn restore_cluster(
        &self,
        request: proto::RestoreClusterRequest,
    ) -> Result<proto::RestoreClusterResponse, Error> {
        let source = parse_cluster_id(&request.cluster_id)?;
        if source == self.own_id() {
            return Err(thalweg_metadata_core::Error::RestoreOfItself.into());
        }
        let here = self.parts.cluster.latest().await?;
        let (chosen, warnings) = self.choose(source, request.choice, &here).await?;
        let begun = here.restoration().filter(|it| (it.source, it.backup) == (source, chosen.name));
        if begun.is_none() {
            here.check_restorable(source)?;
        }
        let (head, body) = self.read(source, chosen.name).await?;
        let backup = Some(catalogue::described(&head, chosen.bytes, false));
        let mut plan = proto::RestoreClusterResponse { backup, warnings, ..plan(&body, &here) };
        plan.warnings.extend(shortened(queues::warnings(&body)));
        let is_finished = begun.is_some_and(|it| it.is_finished);
        let deleted = facts::deleted_here(&body.image, &here, is_finished);
        if is_finished && !deleted.is_empty() {
            return Err(Error::DeletedSince(shortened(deleted).join(", ")));
        } else if is_finished {
            return Ok(proto::RestoreClusterResponse { finished: true, ..plan });
        }
        let left_out =
            |topic| format!("The topic {topic} was deleted here meanwhile, and is left out.");
        plan.warnings
            .extend(shortened(deleted.iter().filter(|_| begun.is_some()).map(left_out).collect()));
        // Every reason to refuse is checked before the hold is written, so that a refused restore does not stop the source's garbage
        // collection.
        self.lacking_schemas(&body.schemas, begun.is_some()).await?;
        self.require_kept(chosen).await?;
        let (broken, folders) = self.look_for_objects(source, &body.image).await?;
        plan.losses = losses(&body.image, &broken);
        plan.backup = Some(catalogue::described(&head, chosen.bytes, !plan.losses.is_empty()));
        if !request.execute {
            return Ok(plan);
        }
        if !plan.losses.is_empty() && !request.accept_data_loss {
            let lost = shortened(plan.losses.iter().map(in_words).collect());
            return Err(Error::RestoreLoses(lost.join(", ")));
        }
        self.check_claim().await?;
        for folder in folders {
            if folder == source || !mutant!(Mutant::M81) {
                self.leave_hold(folder).await?;
            }
        }
        // O7: garbage collection that began before the hold has raised the floor by now. While the source keeps the backup, it holds the
        // other folders.
        self.require_kept(chosen).await?;
        let repaired_log = self.with_repaired_manifests(&body.image, &broken).await?;
        self.execute(chosen, &body, &repaired_log, &here).await?;
        Ok(proto::RestoreClusterResponse { finished: true, ..plan })
    }

    async fn require_kept(
        &self,
        BackupObject { cluster, name, .. }: BackupObject,
    ) -> Result<(), Error> {
        // A cluster with its own hold collects no garbage, and the floor may belong to another copy.
        let is_collected =
            name.number < self.floor(cluster).await? && !self.has_hold(cluster, cluster).await?;
        if is_collected || !self.bucket().exists(&catalogue::path(cluster, name)).await? {
            Err(Error::GarbageCollected(name.number))
        } else {
            Ok(())
        }
    }

    /// Returns the broken objects, sorted, and the folders that need a hold.
    async fn look_for_objects(
        &self,
        source: ClusterId,
        backup: &Image,
    ) -> Result<(Vec<BrokenObject>, BTreeSet<ClusterId>), Error> {
        let marks = &self.marks_of(source).await?;
        let all =
            Vec::from_iter(facts::topics(backup).flat_map(|topic| remote_logs(backup, topic)));
        let looks = stream::iter(all)
            .map(|(id, it)| async move { self.inventory(id, &[it], marks, Manifests::All).await });
        let mut looks = looks.buffer_unordered(REQUESTS_AT_ONCE);
        let (mut broken, mut folders) = (BTreeSet::new(), BTreeSet::from([source]));
        while let Some(inventory) = looks.try_next().await? {
            broken.extend(inventory.broken);
            folders.extend(inventory.folders);
        }
        Ok((broken.into_iter().collect(), folders))
    }

    /// The backup's metadata, with new manifests in this cluster's folder that do not reference the broken objects.
    async fn with_repaired_manifests(
        &self,
        backup: &Image,
        broken: &[BrokenObject],
    ) -> Result<Image, Error> {
        let mut facts = Vec::new();
        for broken in Vec::from_iter(broken.chunk_by(|one, other| one.id == other.id)) {
            let (id, now) = (broken[0].id, self.parts.clock.now());
            let Some((remote_log, state)) = remote_log(backup, id).zip(backup.partition_by_id(id))
            else {
                continue;
            };
            // The restored partition's epoch is far higher, so its leader uses none of these names (O2).
            let names =
                &mut Names::new(self.own_id(), state.leader_epoch, self.parts.random.next_u64());
            let repair = ManifestRepair {
                id,
                remote_log,
                names,
                broken,
                accepts_loss: true,
                local: None,
                now,
            };
            let repaired_log = self.parts.tiered_storage.repair_manifest(repair).await?;
            facts
                .extend(repaired_log.map(|remote_log| Record::RemoteLogChanged { id, remote_log }));
        }
        Ok(backup.with(&facts))
    }

    async fn execute(
        &self,
        chosen: BackupObject,
        body: &Body,
        backup: &Image,
        here: &Image,
    ) -> Result<(), Error> {
        let cluster = &self.parts.cluster;
        for records in facts::calls(backup, here) {
            cluster.restore(chosen.cluster, chosen.name, &records).await?;
        }
        self.restore_schemas(&body.schemas).await?;
        let results = stream::iter(0..body.groups.len()).map(|index| async move {
            let (group, offsets) = &body.groups[index];
            let end = Instant::now() + CALL_PATIENCE;
            let restored = patiently(end, || self.restore_group(group, offsets, &body.image));
            restored.await.err().map(|cause| (group.id.clone(), cause))
        });
        let results: Vec<_> = results.buffered(REQUESTS_AT_ONCE).collect().await;
        let mut failures = results.into_iter().flatten();
        if let Some((group, cause)) = failures.next() {
            return Err(Error::GroupsLeft { count: 1 + failures.count(), group, cause });
        }
        self.await_leaders(backup).await?;
        cluster.change(BackupChange::FinishRestore).await?;
        // A backup that ran during the restore has reported it as unfinished, which is no longer true.
        self.found.lock().gaps.clear();
        tracing::info!(source = %chosen.cluster, backup = chosen.name.number, "cluster restored");
        Ok(())
    }

    /// Waits until each restored partition has a leader that has reached the backup's offsets, because clients start when the restore returns.
    async fn await_leaders(&self, backup: &Image) -> Result<(), Error> {
        let (here, mut partitions) = (self.image(), Vec::new());
        for topic in facts::topics(backup) {
            // A topic that was deleted here meanwhile is left out.
            let Some(name) = here.topic_by_id(topic.id).map(|it| &it.name) else { continue };
            partitions.extend(topic.partitions.keys().map(|&partition| {
                let its = remote_log(backup, TopicIdPartition { topic_id: topic.id, partition });
                let end = its.map_or(Offset::ZERO, |it| it.next_offset());
                (TopicPartition { topic: name.clone(), partition }, end)
            }));
        }
        let waits = stream::iter(partitions).map(|(at, end)| async move {
            let reached = patiently(Instant::now() + CALL_PATIENCE, || async {
                let found = self.parts.cluster.high_watermark(&at).await?;
                (found >= end).then_some(()).ok_or_else(|| {
                    let message = format!("it ends at offset {found}, and the backup at {end}");
                    thalweg_rpc::Error::new(ErrorCode::OffsetNotAvailable, message)
                })
            });
            reached.await.map_err(|cause| Error::NotServed { partition: at.to_string(), cause })
        });
        waits.buffer_unordered(REQUESTS_AT_ONCE).try_collect().await
    }

    /// The records to append, and where the log ends. Settings that were made in this cluster are kept. Once a restore has begun, schemas
    /// that were registered here are kept too, unless they contradict the backup.
    async fn lacking_schemas(
        &self,
        wanted: &Schemas,
        has_begun: bool,
    ) -> Result<(Vec<(Bytes, Bytes)>, Offset), Error> {
        let read = patiently(Instant::now() + CALL_PATIENCE, || self.parts.cluster.schemas());
        let (present, end) = read.await?;
        let is_other = |(key, value): &(&Bytes, &Bytes)| {
            !key.starts_with(b"settings/") && wanted.get(*key).map_or(!has_begun, |it| it != *value)
        };
        if let Some((key, _)) = present.iter().find(is_other).filter(|_| !wanted.is_empty()) {
            return Err(Error::OtherSchemas(String::from_utf8_lossy(key).into_owned()));
        }
        let lacking = wanted.clone().into_iter().filter(|(key, _)| !present.contains_key(key));
        Ok((lacking.collect(), end))
    }

    /// In the order of their keys, so that a schema is there before a version names it.
    async fn restore_schemas(&self, wanted: &Schemas) -> Result<(), Error> {
        let (lacking, mut end) = self.lacking_schemas(wanted, true).await?;
        let size = |(key, value): &(Bytes, Bytes)| key.len() + value.len();
        for batch in packed(lacking, SCHEMA_BATCH_BYTES, size) {
            self.parts.cluster.append_schemas(&batch, end).await?;
            end = Offset(end.0 + batch.len() as i64);
        }
        Ok(())
    }

    async fn restore_group(
        &self,
        group: &Group,
        offsets: &[GroupOffset<TopicIdPartition>],
        backup: &Image,
    ) -> Result<(), thalweg_rpc::Error> {
        let here = self.image();
        let lowered = offsets.iter().filter_map(|it| {
            // A topic that was deleted here meanwhile is left out.
            let topic = here.topic_by_id(it.at.topic_id)?.name.clone();
            let log = remote_log(backup, it.at)?;
            // The restored group first uses the topic with all its partitions, so an added one needs an offset.
            let offset = if it.offset == LOG_START { log.start } else { it.offset };
            let offset = offset.min(log.next_offset());
            let at = TopicPartition { topic, partition: it.at.partition };
            let share_partition =
                it.share_partition.as_ref().map(|it| queues::below(it, log.next_offset()));
            Some(GroupOffset { at, offset, metadata: it.metadata.clone(), share_partition })
        });
        let mut lacking: Vec<_> = lowered.collect();
        if !lacking.is_empty() {
            let present = self.parts.cluster.offsets(group).await?;
            let present: BTreeSet<_> =
                present.into_iter().filter(|it| it.offset != LOG_START).map(|it| it.at).collect();
            lacking.retain(|it| !present.contains(&it.at));
        }
        for offsets in lacking.chunks(OFFSETS_PER_COMMIT) {
            self.parts.cluster.commit(group, offsets).await?;
        }
        Ok(())
    }
}

fn plan(body: &Body, here: &Image) -> proto::RestoreClusterResponse {
    let backup = &body.image;
    let topic = |topic: &Topic| {
        let sum =
            |of: fn(&RemoteLog) -> u64| remote_logs(backup, topic).map(|(_, it)| of(&it)).sum();
        proto::RestoredTopic {
            name: topic.name.to_string(),
            partition_count: topic.partition_count(),
            archived: backup.is_tiered(topic.id),
            offset_count: sum(|it| it.next_offset().0.abs_diff(it.start.0)),
            size_bytes: sum(|it| it.bytes),
        }
    };
    let has_offsets =
        |its: &[GroupOffset<_>]| its.iter().any(|it| remote_log(backup, it.at).is_some());
    let is_kept =
        |user: &&str| here.has_user(user) && here.credentials(user).ne(backup.credentials(user));
    proto::RestoreClusterResponse {
        gaps: body.gaps.clone(),
        topics: facts::topics(backup).map(topic).collect(),
        group_count: body.groups.iter().filter(|(_, its)| has_offsets(its)).count() as u64,
        schema_count: body.schemas.keys().filter(|key| key.starts_with(b"schema/")).count() as u64,
        user_count: backup.users().count() as u64,
        rule_count: backup.access().rule_count() as u64,
        kept_users: backup.users().filter(is_kept).map(str::to_owned).collect(),
        rules_unenforced: backup.access().mode() == Mode::On && here.access().mode() != Mode::On,
        ..Default::default()
    }
}

/// `None` for a partition that comes back empty because its topic is not tiered.
fn remote_log(backup: &Image, id: TopicIdPartition) -> Option<RemoteLog> {
    let is_tiered = backup.is_tiered(id.topic_id) && backup.partition_by_id(id).is_some();
    is_tiered.then(|| backup.remote_log(id).copied().unwrap_or(RemoteLog::NONE))
}

fn remote_logs(
    backup: &Image,
    topic: &Topic,
) -> impl Iterator<Item = (TopicIdPartition, RemoteLog)> {
    topic.partitions.keys().filter_map(|&partition| {
        let id = TopicIdPartition { topic_id: topic.id, partition };
        Some((id, remote_log(backup, id)?))
    })
}

/// Splits `items`, in their order, into runs that weigh at most `weight_max` or have one item.
fn packed<T>(items: Vec<T>, weight_max: usize, weigh: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut runs, mut weight) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        weight += weigh(&item);
        match runs.last_mut() {
            Some(run) if weight <= weight_max => run.push(item),
            _ => {
                weight = weigh(&item);
                runs.push(vec![item]);
            }
        }
    }
    runs
}
