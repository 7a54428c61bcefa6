//! Fills a new cluster from another one's backup. Each step passes over what is there already, so a restore can be repeated.
//!
//! ```text
//!  plan ─► hold ─► floor ─► manifests ─► users, rules, configs ─► topics ─► schemas ─► offsets ─► FinishRestore
//! ```

mod facts;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_metadata_core::access::Mode;
use thalweg_metadata_core::{BackupChange, Image, SCHEMAS_TOPIC, Topic};
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::restore_cluster_request::Choice;
use thalweg_types::{Archive, ClusterId, Offset, Timestamp, TopicIdPartition, TopicPartition};
use tokio::time::Instant;

use crate::cluster::{Group, GroupOffset, Schemas, patiently};
use crate::format::Body;
use crate::shelf::{self, Shelved};
use crate::{Backups, Error, REQUESTS_AT_ONCE, parse_cluster_id};

/// For a leader or a coordinator of a topic that has just been created.
const CALL_PATIENCE: Duration = Duration::from_secs(30);
const SCHEMA_BATCH_BYTES: usize = 512 << 10;
const OFFSETS_PER_COMMIT: usize = 100;

impl Backups {
    pub async fn restore_cluster(
        &self,
        request: proto::RestoreClusterRequest,
    ) -> Result<proto::RestoreClusterResponse, Error> {
        let source = parse_cluster_id(&request.cluster_id)?;
        self.require_feature()?;
        if source == self.own_id() {
            return Err(Error::RestoreOfItself);
        }
        let here = self.parts.cluster.latest().await?;
        let chosen = self.choose(source, request.choice, &here).await?;
        let begun = here.restoration().filter(|it| (it.source, it.backup) == (source, chosen.name));
        if let Some(topic) = facts::topics(&here).next().filter(|_| begun.is_none()) {
            return Err(Error::HasTopics(topic.name.clone()));
        }
        let (head, body) = self.read(source, chosen.name).await?;
        let mut plan = plan(&body, &here);
        plan.backup = Some(shelf::described(&head, chosen.bytes));
        plan.finished = begun.is_some_and(|it| it.is_finished);
        if plan.finished {
            return Ok(plan);
        }
        if !body.schemas.is_empty() && !here.is_reserved_topic(SCHEMAS_TOPIC) {
            return Err(Error::RegistryOff);
        }
        // Refused before the hold, which would stop the source's sweeps for nothing.
        self.lacking_schemas(&body.schemas, begun.is_some()).await?;
        if request.execute {
            self.leave_hold(source).await?;
        }
        // O7: a sweep that began before the hold has raised the floor by now.
        if chosen.name.number < self.floor(source).await? {
            return Err(Error::Swept(chosen.name.number));
        }
        self.confirm_manifests(&body.image).await?;
        if request.execute {
            self.execute(chosen, &body, &here).await?;
            plan.finished = true;
        }
        Ok(plan)
    }

    /// A backup that cannot be read is an error. Passing over it would lose records without a word.
    async fn choose(
        &self,
        source: ClusterId,
        choice: Option<Choice>,
        here: &Image,
    ) -> Result<Shelved, Error> {
        let begun = here.restoration().filter(|it| it.source == source).map(|it| it.backup);
        for shelved in self.shelved(source).await?.into_iter().rev() {
            let finished_by = match (choice, begun) {
                (Some(Choice::Number(number)), _) if shelved.name.number == number => None,
                (None, Some(name)) if shelved.name == name => None,
                (Some(Choice::Number(_)), _) | (None, Some(_)) => continue,
                (Some(Choice::AtMs(ms)), _) => Some(Timestamp(ms)),
                (None, None) => Some(Timestamp(i64::MAX)),
            };
            let head = self.read_head(shelved).await?;
            if finished_by.is_none_or(|time| head.is_complete && head.finished_at <= time) {
                return Ok(shelved);
            }
        }
        let wanted = match (choice, begun) {
            (Some(Choice::Number(number)), _) => format!("backup {number}"),
            (None, Some(name)) => format!("backup {}", name.number),
            (Some(Choice::AtMs(_)), _) => "complete backup that old".to_owned(),
            (None, None) => "complete backup".to_owned(),
        };
        Err(Error::NoBackup { cluster: source, wanted })
    }

    async fn confirm_manifests(&self, backup: &Image) -> Result<(), Error> {
        let archives = facts::topics(backup).flat_map(|topic| archives(backup, topic));
        let archives: Vec<_> = archives.filter(|(_, it)| it.manifest.is_some()).collect();
        let confirmed = stream::iter(archives)
            .map(|(id, archive)| async move { self.parts.archives.confirm(id, &archive).await });
        Ok(confirmed.buffer_unordered(REQUESTS_AT_ONCE).try_collect().await?)
    }

    async fn execute(&self, chosen: Shelved, body: &Body, here: &Image) -> Result<(), Error> {
        let cluster = &self.parts.cluster;
        for records in facts::calls(&body.image, here) {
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
        cluster.change(BackupChange::FinishRestore).await?;
        tracing::info!(source = %chosen.cluster, backup = chosen.name.number, "cluster restored");
        Ok(())
    }

    /// The records to append, and where the log ends. Settings that were made here stay. Once a restore has begun, so do schemas that
    /// were registered here and contradict none of the backup.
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
            let offset = it.offset.min(archive(backup, it.at)?.next_offset());
            let at = TopicPartition { topic, partition: it.at.partition };
            Some(GroupOffset { at, offset, metadata: it.metadata.clone() })
        });
        let mut lacking: Vec<_> = lowered.collect();
        if !lacking.is_empty() {
            let present = self.parts.cluster.offsets(group).await?;
            let present: BTreeSet<_> = present.into_iter().map(|it| it.at).collect();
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
        let sum = |of: fn(&Archive) -> u64| archives(backup, topic).map(|(_, it)| of(&it)).sum();
        proto::RestoredTopic {
            name: topic.name.to_string(),
            partition_count: topic.partition_count(),
            archived: backup.is_archived(topic.id),
            offset_count: sum(|it| it.next_offset().0.abs_diff(it.start.0)),
            size_bytes: sum(|it| it.bytes),
        }
    };
    let has_offsets =
        |its: &[GroupOffset<_>]| its.iter().any(|it| archive(backup, it.at).is_some());
    let is_kept =
        |user: &&str| here.has_user(user) && here.credentials(user).ne(backup.credentials(user));
    proto::RestoreClusterResponse {
        backup: None,
        gaps: body.gaps.clone(),
        topics: facts::topics(backup).map(topic).collect(),
        group_count: body.groups.iter().filter(|(_, its)| has_offsets(its)).count() as u64,
        schema_count: body.schemas.keys().filter(|key| key.starts_with(b"schema/")).count() as u64,
        user_count: backup.users().count() as u64,
        rule_count: backup.access().rule_count() as u64,
        kept_users: backup.users().filter(is_kept).map(str::to_owned).collect(),
        rules_unenforced: backup.access().mode() == Mode::On && here.access().mode() != Mode::On,
        finished: false,
    }
}

/// `None` for a partition that comes back empty because its topic is not archived.
fn archive(backup: &Image, id: TopicIdPartition) -> Option<Archive> {
    let is_archived = backup.is_archived(id.topic_id) && backup.partition_by_id(id).is_some();
    is_archived.then(|| backup.archive(id).copied().unwrap_or(Archive::NONE))
}

fn archives(backup: &Image, topic: &Topic) -> impl Iterator<Item = (TopicIdPartition, Archive)> {
    topic.partitions.keys().filter_map(|&partition| {
        let id = TopicIdPartition { topic_id: topic.id, partition };
        Some((id, archive(backup, id)?))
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
