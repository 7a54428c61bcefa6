//! What a site's only broker does with its partitions. It makes the calls that the real one makes, but when a test says so.

use std::ops::Range;

use thalweg_metadata_core::{
    AlterConfigs, ConfigAlteration, ConfigChange, ConfigTarget, RemoteLogProposal, TopicConfig,
};
use thalweg_record::{BatchBuilder, Batches, DecompressLimits, records, stamp};
use thalweg_tiered_storage::{
    BrokenObject, Local, ManifestRepair, Merging, Pass, Retention, RewriteProgress, Source,
    SourceRead, Terms, TieredStorageError,
};
use thalweg_tiered_storage_core::retention::Ages;
use thalweg_types::CompressionType;
use tokio::sync::{MappedMutexGuard, MutexGuard, Notify};

use super::*;
use crate::{Replica, Replicas};

/// Values by their offsets.
pub(super) type Values = BTreeMap<i64, String>;

/// Batches of one record each, by their offsets.
#[derive(Clone, Default)]
pub(super) struct Log {
    batches: BTreeMap<i64, Bytes>,
    pub(super) end: i64,
}

/// A manifest or page that was lost, and made again from the objects in its folder.
#[derive(Clone)]
pub(super) struct Rebuilt {
    pub(super) folder: ClusterId,
    /// Those of its remote log at that time.
    pub(super) offsets: Range<i64>,
}

impl Rebuilt {
    pub(super) fn among(broken: &[BrokenObject], remote_log: &RemoteLog) -> Vec<Self> {
        let lists = broken.iter().filter(|it| !it.path().ends_with(".records"));
        let offsets = remote_log.start.0..remote_log.end.0;
        lists.map(|it| Self { folder: it.object.cluster, offsets: offsets.clone() }).collect()
    }
}

impl Log {
    pub(super) fn start(&self) -> i64 {
        self.batches.keys().next().map_or(self.end, |first| *first)
    }

    fn drop_below(&mut self, offset: i64) {
        self.batches = self.batches.split_off(&offset);
    }
}

#[async_trait]
impl Source for Log {
    async fn read(&self, from: Offset, end: Offset, _: usize) -> Result<SourceRead, String> {
        let batches = self.batches.range(from.0..end.0).map(|(_, batch)| batch.clone()).collect();
        Ok(SourceRead { batches, aborted: Vec::new(), appended_at: Timestamp(0) })
    }
}

impl Nodes {
    pub(super) fn remote_log(&self, id: TopicIdPartition) -> RemoteLog {
        self.publisher.image().remote_log(id).copied().unwrap_or(RemoteLog::NONE)
    }

    fn epoch(&self, id: TopicIdPartition) -> LeaderEpoch {
        self.publisher.image().partition_by_id(id).unwrap().leader_epoch
    }

    /// The log of a restored partition begins at the end of its remote log.
    pub(super) fn log(&self, id: TopicIdPartition) -> Log {
        let empty = || Log { end: self.remote_log(id).next_offset().0, ..Log::default() };
        self.state.lock().logs.get(&id.topic_id).cloned().unwrap_or_else(empty)
    }

    fn change_log(&self, id: TopicIdPartition, change: impl FnOnce(&mut Log)) {
        let mut log = self.log(id);
        change(&mut log);
        self.state.lock().logs.insert(id.topic_id, log);
    }

    async fn names(&self, id: TopicIdPartition) -> MappedMutexGuard<'_, Names> {
        let (backups, epoch) = (self.backups.upgrade().unwrap(), self.epoch(id));
        let new = || Names::new(backups.own_id(), epoch, backups.parts.random.next_u64());
        MutexGuard::map(self.names.lock().await, |it| {
            it.entry((id.topic_id, epoch)).or_insert_with(new)
        })
    }

    fn propose(&self, id: TopicIdPartition, next: Option<RemoteLog>) {
        let (leader_epoch, Some(remote_log)) = (self.epoch(id), next) else { return };
        RemoteLogProposal { id, leader_epoch, remote_log }
            .check(&self.remote_log(id), leader_epoch)
            .unwrap();
        self.apply(vec![Record::RemoteLogChanged { id, remote_log }]);
        self.change_log(id, |log| log.drop_below(remote_log.start.0));
    }

    fn local(&self, id: TopicIdPartition) -> Local {
        let log = self.log(id);
        Local { offsets: Offset(log.start())..Offset(log.end), source: Arc::new(log) }
    }
}

#[async_trait]
impl Replicas for Nodes {
    fn replica(&self, id: TopicIdPartition) -> Option<Replica> {
        let is_hosted = self.publisher.image().is_tiered(id.topic_id);
        is_hosted.then(|| Replica {
            remote_log: self.remote_log(id),
            local: self.local(id),
            is_leader: true,
        })
    }

    async fn repair_manifest(
        &self,
        id: TopicIdPartition,
        broken: Vec<BrokenObject>,
        accepts_loss: bool,
    ) -> Result<(), String> {
        let (backups, names) = (self.backups.upgrade().unwrap(), &mut *self.names(id).await);
        let (remote_log, local, now) = (self.remote_log(id), Some(self.local(id)), Timestamp(0));
        let repair =
            ManifestRepair { id, remote_log, names, broken: &broken, accepts_loss, local, now };
        let repaired = backups.parts.tiered_storage.repair_manifest(repair).await;
        let next = repaired.map_err(|it| it.to_string())?;
        if next.is_some() {
            self.state.lock().rebuilt.extend(Rebuilt::among(&broken, &remote_log));
        }
        self.propose(id, next);
        Ok(())
    }
}

impl Site {
    pub(super) fn config(&self, topic: &str) -> TopicConfig {
        TopicConfig::resolve(
            &self.image(),
            self.partition_id(topic).topic_id,
            None,
            &Default::default(),
        )
    }

    /// Sets configs of the topic `orders`, or of the cluster if the first name begins with `thalweg.`. Returns whether the controller
    /// accepted them.
    pub(super) fn configure(&self, configs: &[(&str, &str)]) -> bool {
        let target = if configs[0].0.starts_with("thalweg.") {
            ConfigTarget::Cluster
        } else {
            ConfigTarget::Topic("orders".to_owned())
        };
        let set = |(name, value): &(&str, &str)| ConfigChange::Set {
            name: (*name).into(),
            value: (*value).into(),
        };
        let resources = vec![ConfigAlteration {
            target,
            changes: configs.iter().map(set).collect(),
            replace: false,
        }];
        let decision = self
            .image()
            .decide_alter_configs(&AlterConfigs { resources, validate_only: false }, &policy());
        self.nodes.apply(decision.records);
        decision.response[0].is_ok()
    }

    /// Appends up to the offset `to`. All values differ and have one size, so only its content tells an object from a clone's.
    pub(super) fn append(&self, topic: &str, to: i64) -> Values {
        let (id, mut values) = (self.partition_id(topic), Values::new());
        self.nodes.change_log(id, |log| {
            for offset in log.end..to {
                let value = format!("{:016x}", self.backups.parts.random.next_u64());
                let mut builder = BatchBuilder::new(CompressionType::None);
                builder.push(Timestamp(offset), None, Some(value.as_bytes()), &[]).unwrap();
                let mut batch = builder.finish().unwrap();
                stamp(&mut batch, Offset(offset), self.nodes.epoch(id));
                log.batches.insert(offset, batch.freeze());
                values.insert(offset, value);
            }
            log.end = log.end.max(to);
        });
        values
    }

    /// A pass of the leader, which is not committed yet.
    pub(super) async fn prepare(&self, topic: &str) -> Result<Option<RemoteLog>, Error> {
        let (id, config) = (self.partition_id(topic), self.config(topic));
        let (mut remote_log, log) = (self.nodes.remote_log(id), self.nodes.log(id));
        if remote_log.manifest.is_none() && remote_log.start.0 < log.start() {
            remote_log = RemoteLog {
                revision: remote_log.revision + 1,
                start: Offset(log.start()),
                ..remote_log
            };
            self.nodes.propose(id, Some(remote_log));
        }
        self.backups.check_claim().await?;
        let is_copying = config.remote_log.is_some_and(|it| it.is_copying);
        let pass = Pass {
            id,
            remote_log,
            names: &mut *self.nodes.names(id).await,
            upload_to: if is_copying { Offset(log.end) } else { remote_log.next_offset() },
            source: Arc::new(log),
            is_urgent: true,
            is_whole: false,
            retention: Retention { ms: None, bytes: config.retention_bytes },
            kept_from: Offset::MAX,
            unuploaded_bytes: 0,
            ages: Ages::assumed(Timestamp(0)),
        };
        Ok(self.backups.parts.tiered_storage.advance(pass).await?)
    }

    pub(super) async fn try_upload(&self, topic: &str) -> Result<(), Error> {
        let (id, next) = (self.partition_id(topic), self.prepare(topic).await?);
        self.nodes.propose(id, next);
        let end = self.nodes.log(id).end;
        self.state().high_watermarks.insert(topic.to_owned(), end);
        Ok(())
    }

    pub(super) async fn upload(&self, topic: &str, to: i64) -> Values {
        let values = self.append(topic, to);
        self.try_upload(topic).await.unwrap();
        values
    }

    /// Merges and copies objects, in so many steps at most.
    pub(super) async fn rewrite_next(&self, topic: &str, step_count: usize) -> Result<(), Error> {
        let (id, mut rewrite_progress) = (self.partition_id(topic), RewriteProgress::default());
        let merging = Some(Merging { retention: Retention::default(), span_ms_max: i64::MAX });
        let terms = Terms { restored: self.image().restoration().map(|_| self.id), merging };
        for _ in 0..step_count {
            let remote_log = self.nodes.remote_log(id);
            if !rewrite_progress.is_due(&remote_log) {
                break;
            }
            let (names, claim_check) =
                (&mut *self.nodes.names(id).await, self.backups.check_claim());
            let next = self.backups.parts.tiered_storage.rewrite_next(
                (id, &remote_log),
                names,
                terms,
                &mut rewrite_progress,
                claim_check,
            );
            self.nodes.propose(id, next.await?);
        }
        Ok(())
    }

    /// Local retention, of all that the remote log has.
    pub(super) async fn drop_local(&self, topic: &str) -> Result<(), Error> {
        let id = self.partition_id(topic);
        let (remote_log, start) = (self.nodes.remote_log(id), Offset(self.nodes.log(id).start()));
        if remote_log.has_records() && start < remote_log.end {
            self.backups.confirm(id, &remote_log, start..remote_log.end).await?;
            self.nodes.change_log(id, |log| log.drop_below(remote_log.end.0));
        }
        Ok(())
    }

    pub(super) fn delete_records(&self, topic: &str, before: i64) {
        let id = self.partition_id(topic);
        let remote_log = self.nodes.remote_log(id);
        let moved =
            RemoteLog { revision: remote_log.revision + 1, start: Offset(before), ..remote_log };
        self.nodes.propose(id, Some(moved).filter(|it| it.start > remote_log.start));
    }

    /// The leader's part of `thalweg erase`.
    pub(super) async fn trim(&self, topic: &str) -> Result<(), Error> {
        self.try_upload(topic).await?;
        let id = self.partition_id(topic);
        let (remote_log, names) = (self.nodes.remote_log(id), &mut *self.nodes.names(id).await);
        self.nodes
            .propose(id, self.backups.parts.tiered_storage.trim(id, &remote_log, names).await?);
        Ok(())
    }

    /// What a consumer gets, past any cache. If it gets stuck, the broker examines the object, and the offset is returned.
    pub(super) async fn consume(&self, topic: &str) -> (Values, Option<(i64, TieredStorageError)>) {
        let (id, mut values) = (self.partition_id(topic), Values::new());
        let (remote_log, log) = (self.nodes.remote_log(id), self.nodes.log(id));
        let mut take = |batches: &[u8], from: Offset| {
            for (_, batch) in Batches::new(batches).flatten() {
                let all = records(batch, &DecompressLimits::default()).unwrap();
                let wanted = all.iter().flatten().filter(|it| it.offset >= from);
                values
                    .extend(wanted.map(|it| {
                        (it.offset.0, String::from_utf8_lossy(it.value.unwrap()).into())
                    }));
            }
        };
        let (reader, waker) =
            (TieredStorage::new(self.backups.bucket().clone(), 64 << 20), Arc::new(Notify::new()));
        let mut from = remote_log.start;
        while remote_log.has_records() && from < remote_log.end.min(Offset(log.start())) {
            match reader.read(id, &remote_log, from, 1 << 20, true, &waker) {
                Ok(None) => waker.notified().await,
                Ok(Some(slice)) => {
                    slice.batches.iter().for_each(|batches| take(batches, from));
                    from = slice.next_offset;
                }
                Err(error) => {
                    if let Ok(suspects) =
                        tokio::time::timeout(Duration::from_secs(1), reader.suspects()).await
                    {
                        drop(self.backups.examine(suspects).await);
                    }
                    return (values, Some((from.0, error)));
                }
            }
        }
        log.batches.values().for_each(|batch| take(batch, Offset::ZERO));
        (values, None)
    }

    pub(super) async fn values(&self) -> Values {
        let (values, stuck) = self.consume("orders").await;
        assert!(stuck.is_none(), "{stuck:?}");
        values
    }
}
