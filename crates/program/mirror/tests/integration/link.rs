//! Calls to one of the clusters. Each takes a while, and may fail before or after it has had its effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use thalweg_env::Clock as _;
use thalweg_log_core::{MirrorError, MirroredBatch, SequenceCheck};
use thalweg_metadata_core::{
    AlterMirror, CreateMirror, CreatePartitions, CreateTopic, GrowTopic, HaltCause, Ownership,
    Policy,
};
use thalweg_mirror::{
    Cluster, Commit, Error, Group, GroupOffsets, NewTopic, Plan, Producer, Report, Setup, Source,
    SourceWrites, Target,
};
use thalweg_mirror_core::configs::{Configs, settle_tombstone_life};
use thalweg_mirror_core::follow::{Append, Fetched};
use thalweg_mirror_core::round::Offsets;
use thalweg_mirror_core::survey::{
    Pair, Registry, SourceTopic, SourceView, TargetTopic, TargetView,
};
use thalweg_mirror_core::way_back::filler_producer;
use thalweg_mirror_core::{Bounds, Halt};
use thalweg_record::{BatchHeader, Batches};
use thalweg_types::{
    ErrorCode, NodeId, Offset, ProducerId, TopicId, TopicName, TopicPartition, TransactionResult,
};
use tokio::time::sleep;

use crate::log::Log;
use crate::world::{INPUT, Side, Topic, World, first_partition};

/// Longer than a real fetch waits, so that a run has fewer calls.
const FETCH_WAIT: Duration = Duration::from_secs(1);

pub(crate) struct Link {
    pub(crate) world: Arc<Mutex<World>>,
    pub(crate) side: Side,
}

impl Link {
    async fn call<T>(
        &self,
        serve: impl FnOnce(&mut World) -> Result<T, Error> + Send,
    ) -> Result<T, Error> {
        self.travel().await?;
        let answer = serve(&mut self.world.lock());
        self.travel().await.and(answer)
    }

    async fn travel(&self) -> Result<(), Error> {
        let (ms, is_lost) = {
            let world = self.world.lock();
            let ms = world.below(if world.one_in(20) { 400 } else { 10 });
            (ms as u64, world.below(200) < world[self.side].failure_percent)
        };
        sleep(Duration::from_millis(ms)).await;
        if is_lost { Err(Error::new("the connection broke")) } else { Ok(()) }
    }

    async fn each<I: Sync, T: Send>(
        &self,
        items: &[I],
        serve: impl Fn(&mut World, &I) -> Result<T, Error> + Send + Sync,
    ) -> Vec<Result<T, Error>> {
        if items.is_empty() {
            return Vec::new();
        }
        let answer =
            self.call(|world| Ok(items.iter().map(|item| serve(world, item)).collect())).await;
        answer.unwrap_or_else(|error| items.iter().map(|_| Err(error.clone())).collect())
    }

    fn log<'a>(&self, world: &'a mut World, pair: &Pair) -> Result<&'a mut Log, Error> {
        let name = pair.at.topic.as_str();
        let (id, is_current) = match self.side {
            Side::Source => (pair.source_topic_id, pair.leader_epoch == world[self.side].epoch()),
            Side::Here => {
                (pair.topic_id, world.mirror(name).is_some_and(|it| it.epoch == pair.epoch))
            }
        };
        let topic = world[self.side].topics.get_mut(name).filter(|it| it.id == id && is_current);
        let log = topic.and_then(|it| it.logs.get_mut(pair.at.partition.0 as usize));
        log.ok_or_else(|| Error::coded(ErrorCode::FencedLeaderEpoch, "the survey is out of date"))
    }

    fn log_from<'a>(
        &self,
        world: &'a mut World,
        pair: &Pair,
        from: Offset,
    ) -> Result<&'a mut Log, Error> {
        let log = self.log(world, pair)?;
        let Bounds { start, end, .. } = log.bounds();
        (start..=end)
            .contains(&from)
            .then_some(log)
            .ok_or_else(|| Error::coded(ErrorCode::OffsetOutOfRange, "out of range"))
    }

    async fn wait_for_records(&self, wanted: &[(Pair, Offset)], end_of: fn(Bounds) -> Offset) {
        let is_idle = |(pair, from): &(Pair, Offset)| {
            self.log(&mut self.world.lock(), pair).is_ok_and(|log| end_of(log.bounds()) == *from)
        };
        if wanted.iter().all(is_idle) {
            sleep(FETCH_WAIT).await;
        }
    }

    async fn store_offsets(&self, group: &Group, offsets: Offsets) -> Result<Commit, Error> {
        self.call(|world| {
            world.judge_commit(self.side, &group.id, &offsets);
            let stored = world[self.side].group(&group.id);
            if stored.has_members {
                return Ok(Commit::HasMembers);
            }
            stored.offsets.extend(offsets);
            world.judge_copied_offset(self.side, &group.id);
            Ok(Commit::Done)
        })
        .await
    }

    fn append_one(&self, world: &mut World, pair: &Pair, append: &Append) -> Result<Bounds, Error> {
        let outdated = |why: String| Error::coded(ErrorCode::InvalidUpdateVersion, why);
        if !world.mirror(pair.at.topic.as_str()).is_some_and(|it| it.state.admits_copier()) {
            return Err(outdated("the topic is not mirroring".to_owned()));
        }
        let (now, mut end) = (world.clock.now(), append.expected_end);
        let log = self.log(world, pair)?;
        for batch in Batches::new(&append.batches) {
            let batch = batch.and_then(|(header, bytes)| MirroredBatch::new(&header, bytes))?;
            let leading = log.core.decide_mirrored(&batch.header, end, append.source_start, now);
            let leading = leading.map_err(|error| match error {
                MirrorError::End { .. } => outdated(error.to_string()),
                MirrorError::MarkerLost { .. } => {
                    Halt { cause: HaltCause::Stale, reason: error.to_string() }.into()
                }
                _ => Halt::diverged(error.to_string()).into(),
            })?;
            end = batch.header.next_offset();
            leading.into_iter().chain([batch]).for_each(|batch| log.push(batch.bytes.freeze()));
        }
        let Bounds { start, stable, .. } = log.bounds();
        log.core.move_log_start(append.source_start.min(stable).max(start));
        Ok(log.bounds())
    }
}

#[async_trait]
impl Cluster for Link {
    async fn bounds(&self, pairs: &[Pair]) -> Vec<Result<Bounds, Error>> {
        self.each(pairs, |world, pair| Ok(self.log(world, pair)?.bounds())).await
    }

    async fn log_ends(&self, pairs: &[Pair]) -> Vec<Result<Offset, Error>> {
        self.bounds(pairs).await.into_iter().map(|bounds| Ok(bounds?.end)).collect()
    }

    async fn read(&self, pair: &Pair, from: Offset, bytes_max: u32) -> Result<Bytes, Error> {
        self.call(|world| {
            Ok(self.log_from(world, pair, from)?.read(from, bytes_max.min(50) as usize))
        })
        .await
    }

    async fn configs(&self, topics: &[TopicName]) -> Vec<Result<Configs, Error>> {
        self.each(topics, |world, name| {
            let mut configs = world[self.side].topics[name.as_str()].configs.clone();
            if self.side == Side::Source {
                settle_tombstone_life(&mut configs, "kafka", None);
            }
            Ok(configs)
        })
        .await
    }

    async fn groups(&self) -> Result<Vec<Group>, Error> {
        self.call(|world| {
            let groups = world[self.side].groups.iter();
            Ok(groups
                .map(|(id, it)| Group {
                    id: id.clone(),
                    is_queue: false,
                    has_members: it.has_members,
                })
                .collect())
        })
        .await
    }

    async fn offsets(&self, group: &Group, must_be_stable: bool) -> Result<GroupOffsets, Error> {
        self.call(|world| {
            let group = world[self.side].group(&group.id);
            Ok(match must_be_stable && group.is_unstable {
                true => {
                    GroupOffsets { offsets: Offsets::new(), unstable: vec![first_partition(INPUT)] }
                }
                false => GroupOffsets { offsets: group.offsets.clone(), unstable: Vec::new() },
            })
        })
        .await
    }
}

#[async_trait]
impl Source for Link {
    async fn describe(&self) -> Result<SourceView, Error> {
        self.call(|world| {
            let site = &world[self.side];
            let topics = site.topics.iter().map(|(name, topic)| {
                let leader = (NodeId(site.leader_epoch % 2), site.epoch());
                (
                    TopicName::new(name).unwrap(),
                    SourceTopic { id: topic.id, leaders: vec![leader; topic.logs.len()] },
                )
            });
            Ok(SourceView { cluster_id: "kafka".to_owned(), topics: topics.collect() })
        })
        .await
    }

    async fn is_deleted(&self, topic: &TopicName) -> Result<bool, Error> {
        self.call(|world| Ok(!world[self.side].topics.contains_key(topic.as_str()))).await
    }

    async fn fetch(&self, wanted: &[(Pair, Offset)], _: u32) -> Vec<Result<Fetched, Error>> {
        self.wait_for_records(wanted, |bounds| bounds.end).await;
        self.each(wanted, |world, (pair, from)| {
            let (count, cut) = (2 + world.below(12), world.below(40));
            let (now, log) = (world.clock.now(), self.log_from(world, pair, *from)?);
            let (Bounds { start, end, .. }, mut batches) =
                (log.bounds(), log.serve(*from, count, now));
            if Batches::new(&batches).count() == count {
                batches.truncate(batches.len() - cut);
            }
            Ok(Fetched { batches, start, end })
        })
        .await
    }

    async fn producers(&self, _: &[TopicPartition]) -> Vec<Producer> {
        Vec::new()
    }

    async fn check_commit(&self, _: &Group) -> Result<(), Error> {
        self.call(|_| Ok(())).await
    }

    async fn check_way_back(&self, _: &[TopicName]) -> Result<(), Error> {
        self.call(|_| Ok(())).await
    }
}

#[async_trait]
impl SourceWrites for Link {
    async fn commit(&self, group: &Group, offsets: Offsets) -> Result<Commit, Error> {
        self.store_offsets(group, offsets).await
    }

    async fn delete_records(&self, before: &[(TopicPartition, Offset)]) -> Result<(), Error> {
        self.call(|world| {
            for (at, start) in before {
                world.judge_deletion(at, *start);
                world[self.side].first_log(at.topic.as_str()).core.move_log_start(*start);
            }
            Ok(())
        })
        .await
    }

    async fn grow(&self, topic: &TopicName, _: usize) -> Result<(), Error> {
        self.world
            .lock()
            .judge
            .fail(format!("N9: {topic} has not grown here, but does at the source"));
        Ok(())
    }

    async fn new_producer(&self) -> Result<ProducerId, Error> {
        self.call(|world| Ok(world[self.side].new_producer())).await
    }

    async fn produce(&self, batches: Vec<(Pair, BytesMut)>) -> Vec<Result<Offset, Error>> {
        self.each(&batches, |world, (pair, batch)| {
            world.judge_write_back();
            let log = self.log(world, pair)?;
            match log.core.producers().check(&BatchHeader::parse(batch)?) {
                Ok(SequenceCheck::New) => Ok(log.append(batch.clone())),
                Ok(SequenceCheck::Duplicate(original)) => Ok(original.base_offset),
                Err(error) => Err(Error::coded(error.code(), error.to_string())),
            }
        })
        .await
    }

    async fn fill(&self, counts: &[(Pair, i64)]) -> Vec<Result<(), Error>> {
        self.each(counts, |world, (pair, count)| {
            world.judge_write_back();
            let now = world.clock.now();
            let log = self.log(world, pair)?;
            (0..*count)
                .for_each(|index| log.mark(filler_producer(index), TransactionResult::Abort, now));
            Ok(())
        })
        .await
    }
}

#[async_trait]
impl Target for Link {
    async fn cluster_id(&self) -> Result<String, Error> {
        Ok("thalweg".to_owned())
    }

    async fn describe(&self) -> Result<TargetView, Error> {
        self.call(|world| {
            let topics = world[self.side].topics.iter().map(|(name, it)| {
                let topic = TargetTopic {
                    id: it.id,
                    partition_count: it.logs.len(),
                    mirror: world.mirror(name).cloned(),
                    has_copier: true,
                };
                (TopicName::new(name).unwrap(), topic)
            });
            Ok(TargetView {
                topics: topics.collect(),
                owners: world.image.owners().collect(),
                is_filtered: false,
            })
        })
        .await
    }

    async fn create(&self, topics: Vec<NewTopic>) -> Vec<Result<(), Error>> {
        self.each(
            &topics,
            |world, NewTopic { name, partition_count, configs, source, replaces }| {
                let id = world.new_topic_id();
                let topic = CreateTopic {
                    name: name.to_string(),
                    partition_count: *partition_count as i32,
                    replication_factor: 1,
                    assignments: BTreeMap::new(),
                    configs: configs
                        .iter()
                        .map(|(name, it)| (name.clone(), Some(it.clone())))
                        .collect(),
                    new_topic_id: id,
                };
                let wanted = [CreateMirror { topic, source: source.clone(), replaces: *replaces }];
                let decided = world.image.decide_create_mirrors(
                    &wanted,
                    0,
                    world.clock.now(),
                    &Policy::default(),
                );
                let mut decision = decided.map_err(refused)?;
                decision.response.remove(0).map_err(refused)?;
                world.store(&decision.records);
                let logs = (0..*partition_count).map(|_| Log::new()).collect();
                world[self.side]
                    .replace(name.as_str(), Topic { id, logs, configs: configs.clone() });
                Ok(())
            },
        )
        .await
    }

    async fn grow(&self, topic: &TopicName, count: usize) -> Result<(), Error> {
        self.call(|world| {
            let topics = vec![GrowTopic {
                name: topic.to_string(),
                partition_count: count as i32,
                assignments: Vec::new(),
            }];
            let request =
                CreatePartitions { topics, now: thalweg_types::Timestamp(0), validate_only: false };
            let mut decision =
                world.image.decide_create_partitions(&request, 0, &Policy::default());
            decision.response.remove(0).map_err(refused)?;
            world.store(&decision.records);
            world[self.side]
                .topics
                .get_mut(topic.as_str())
                .unwrap()
                .logs
                .resize_with(count, Log::new);
            Ok(())
        })
        .await
    }

    async fn configure(&self, topic: &TopicName, configs: Configs) -> Result<(), Error> {
        self.call(|world| {
            world[self.side].topics.get_mut(topic.as_str()).unwrap().configs.extend(configs);
            Ok(())
        })
        .await
    }

    async fn commit(&self, group: &Group, offsets: Offsets) -> Result<Commit, Error> {
        self.store_offsets(group, offsets).await
    }

    async fn produce(&self, at: &TopicPartition, batch: Bytes) -> Result<(), Error> {
        self.call(|world| {
            let topic = world[self.side].topics.get_mut(at.topic.as_str()).unwrap();
            topic.logs[at.partition.0 as usize].append(batch.into());
            Ok(())
        })
        .await
    }

    async fn alter(&self, changes: &[AlterMirror], owners: &[Ownership]) -> Result<(), Error> {
        self.call(|world| {
            let decision = world
                .image
                .decide_alter_mirrors(changes, owners, world.clock.now())
                .map_err(refused)?;
            world.store(&decision.records);
            Ok(())
        })
        .await
    }

    async fn report(
        &self,
        Report { copier, topics, problems, is_rescue }: Report,
    ) -> Result<BTreeSet<TopicId>, Error> {
        self.call(|world| {
            let times: Vec<_> = topics.iter().map(|it| it.times).collect();
            world.store(&world.image.decide_mirror_progress(&times, &Policy::default()).records);
            world.problems = problems;
            world.late.extend(
                topics.iter().filter_map(|it| Some((it.times.topic_id, it.late_partition_count?))),
            );
            let current = topics.iter().filter(|it| {
                world
                    .image
                    .mirror(it.times.topic_id)
                    .is_some_and(|mirror| mirror.epoch == it.times.epoch)
            });
            let wanted: Vec<_> =
                current.map(|it| (it.times.topic_id, it.is_writing_back)).collect();
            let now = world.clock.moment();
            Ok(BTreeSet::from_iter(match is_rescue {
                true => world.leases.claim_rescue(&world.image, copier, &wanted, now),
                false => world.leases.claim(&world.image, copier, &wanted, now),
            }))
        })
        .await
    }

    async fn append(&self, appends: &[(Pair, Append)]) -> Vec<Result<Bounds, Error>> {
        self.each(appends, |world, (pair, append)| self.append_one(world, pair, append)).await
    }

    async fn fetch_committed(
        &self,
        wanted: &[(Pair, Offset)],
    ) -> Vec<Result<(Bytes, Offset), Error>> {
        self.wait_for_records(wanted, |bounds| bounds.stable).await;
        self.each(wanted, |world, (pair, from)| {
            let count = 1 + world.below(20);
            Ok(self.log_from(world, pair, *from)?.read_committed(*from, count))
        })
        .await
    }
}

/// The model has no schemas and no ACLs, but the calls take their time and fail like others.
#[async_trait]
impl Setup for Link {
    fn has_registry(&self) -> bool {
        true
    }

    async fn check(&self, _: &mut Plan) {}

    async fn review_rights(&self, _: &[TopicName], _: bool) -> Vec<String> {
        Vec::new()
    }

    async fn import_schemas(&self, _: Registry, _: bool) -> Result<Vec<String>, Error> {
        self.call(|_| Ok(Vec::new())).await
    }

    async fn open_registry(&self, _: bool) -> Result<(), Error> {
        self.call(|_| Ok(())).await
    }

    async fn copy_rights(
        &self,
        is_first: bool,
        _: BTreeSet<u64>,
    ) -> Result<Option<BTreeSet<u64>>, Error> {
        self.call(|_| Ok(is_first.then(BTreeSet::new))).await
    }

    async fn copy_group_configs(&self, _: &BTreeSet<String>) -> Result<(), Error> {
        self.call(|_| Ok(())).await
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn refused(error: thalweg_metadata_core::Error) -> Error {
    Error::coded(error.code(), error.to_string())
}
