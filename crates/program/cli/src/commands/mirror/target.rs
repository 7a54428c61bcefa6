//! This cluster as a mirror's target, over gRPC.

mod groups;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use thalweg_metadata_core::{AlterMirror, PARTITIONS_PER_REQUEST_MAX};
use thalweg_metadata_feed::codec::mirrors as codec;
use thalweg_mirror::{Cluster, Commit, Error, Group, GroupOffsets, NewTopic, Report, TopicReport};
use thalweg_mirror_core::Bounds;
use thalweg_mirror_core::configs::{Configs, FOLLOWED};
use thalweg_mirror_core::follow::Append;
use thalweg_mirror_core::round::Offsets;
use thalweg_mirror_core::survey::{Pair, TargetTopic};
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::admin::v1::config_change::Change;
use thalweg_proto::common::v1::{ErrorDetail, IsolationLevel};
use thalweg_proto::consumer::v1::{FetchFormat, FetchPartition, FetchRequest};
use thalweg_proto::mirror::v1 as proto;
use thalweg_types::{Offset, TopicId, TopicName};
use tokio::sync::OnceCell;

use crate::client::{Failure, Server};
use crate::commands::config::arguments::Resource;
use crate::commands::{config, topic};

/// Above the gateway's own limit for an append.
const CALL_TIME_MAX: Duration = Duration::from_secs(20);

/// Partitions or topics in one call.
const ITEMS_PER_CALL: usize = 10_000;

/// For creating topics and describing their configs, which are large.
const TOPICS_PER_CALL: usize = 100;

const FETCH_WAIT_MS: u32 = 500;

pub(super) struct Target {
    server: Server,
    replication_factor: Option<u16>,
    cluster_id: OnceCell<String>,
}

impl Target {
    pub(super) fn new(server: Server, replication_factor: Option<u16>) -> Self {
        Self { server, replication_factor, cluster_id: OnceCell::new() }
    }

    async fn call<T>(
        &self,
        call: impl Future<Output = tonic::Result<tonic::Response<T>>>,
    ) -> Result<T, Error> {
        limited(CALL_TIME_MAX, async { self.server.answer(call.await) }).await
    }

    async fn logs(&self, pairs: &[Pair]) -> Vec<Result<proto::Log, Error>> {
        let mut all = Vec::new();
        for pairs in pairs.chunks(ITEMS_PER_CALL) {
            let request = proto::DescribeLogsRequest { logs: pairs.iter().map(log_id).collect() };
            let logs =
                self.call(self.server.mirror().describe_logs(request)).await.map(|it| it.logs);
            all.extend(each(pairs.len(), logs).zip(pairs).map(|(log, pair)| {
                let log = checked(log?)?;
                let stale = || Error::new("the mirror topic's state has just changed");
                (log.epoch == pair.epoch).then_some(log).ok_or_else(stale)
            }));
        }
        all
    }

    /// Each partition's batches, and the offset to go on from. `request` has the limits and the format.
    async fn fetch(
        &self,
        wanted: &[(Pair, Offset)],
        request: FetchRequest,
    ) -> Vec<Result<(Bytes, Offset), Error>> {
        let mut all = Vec::new();
        for wanted in wanted.chunks(ITEMS_PER_CALL) {
            let partition = |(pair, from): &(Pair, Offset)| FetchPartition {
                topic: pair.at.topic.to_string(),
                partition: pair.at.partition.0,
                offset: from.0,
                max_bytes: request.max_bytes,
                ..Default::default()
            };
            let request = FetchRequest {
                partitions: wanted.iter().map(partition).collect(),
                ..request.clone()
            };
            let fetched =
                self.call(self.server.consumer().fetch(request)).await.map(|it| it.partitions);
            all.extend(each(wanted.len(), fetched).map(|fetched| {
                let fetched = fetched?;
                refusal(fetched.error)?;
                Ok((fetched.batches.concat().into(), Offset(fetched.next_offset)))
            }));
        }
        all
    }
}

#[async_trait]
impl Cluster for Target {
    async fn bounds(&self, pairs: &[Pair]) -> Vec<Result<Bounds, Error>> {
        self.logs(pairs).await.into_iter().map(|log| log.map(|log| bounds(&log))).collect()
    }

    async fn log_ends(&self, pairs: &[Pair]) -> Vec<Result<Offset, Error>> {
        self.logs(pairs).await.into_iter().map(|log| Ok(Offset(log?.log_end_offset))).collect()
    }

    async fn read(&self, pair: &Pair, from: Offset, max_bytes: u32) -> Result<Bytes, Error> {
        let request = FetchRequest {
            max_bytes,
            format: FetchFormat::BatchesAndMarkers.into(),
            ..Default::default()
        };
        Ok(self.fetch(&[(pair.clone(), from)], request).await.remove(0)?.0)
    }

    async fn configs(&self, topics: &[TopicName]) -> Vec<Result<Configs, Error>> {
        let mut all = Vec::new();
        for topics in topics.chunks(TOPICS_PER_CALL) {
            let resources: Vec<_> = topics.iter().cloned().map(Resource::Topic).collect();
            let described =
                limited(CALL_TIME_MAX, config::described(&self.server, &resources)).await;
            all.extend(each(topics.len(), described).map(|configs| {
                let configs =
                    configs?.map_err(|error| Error::coded(error.code, error.to_string()))?;
                let followed =
                    configs.into_iter().filter(|it| FOLLOWED.contains(&it.name.as_str()));
                Ok(followed.filter_map(|it| Some((it.name, it.value?))).collect())
            }));
        }
        all
    }

    async fn groups(&self) -> Result<Vec<Group>, Error> {
        groups::list(self).await
    }

    async fn offsets(&self, group: &Group, must_be_stable: bool) -> Result<GroupOffsets, Error> {
        groups::offsets(self, group, must_be_stable).await
    }

    async fn commit(&self, group: &Group, offsets: Offsets) -> Result<Commit, Error> {
        Commit::of(groups::commit(self, group, offsets).await)
    }
}

#[async_trait]
impl thalweg_mirror::Target for Target {
    async fn cluster_id(&self) -> Result<String, Error> {
        let ask = async || {
            let described = self
                .call(self.server.admin().describe_cluster(admin::DescribeClusterRequest {}))
                .await;
            described.map(|it| it.cluster_id)
        };
        self.cluster_id.get_or_try_init(ask).await.cloned()
    }

    async fn describe(&self) -> Result<BTreeMap<TopicName, TargetTopic>, Error> {
        // In this order, a mirror topic that is created in between does not look like an ordinary one.
        let listed = limited(CALL_TIME_MAX, topic::listed(&self.server, false)).await?;
        let mirrors = self
            .call(self.server.mirror().describe_mirrors(proto::DescribeMirrorsRequest {}))
            .await?;
        let ordinary =
            listed.into_iter().map(|it| (it.name, it.topic_id, it.partition_count, None));
        let mirrored = mirrors
            .topics
            .into_iter()
            .map(|it| (it.name, it.topic_id, it.partition_count, it.link));
        let topic = |(name, id, count, link): (String, String, u32, Option<proto::Link>)| {
            let mirror = link
                .map(|link| codec::link_from_proto(Some(link)))
                .transpose()
                .map_err(unexpected)?;
            let topic = TargetTopic {
                id: id.parse().map_err(unexpected)?,
                partition_count: count as usize,
                mirror,
            };
            Ok((TopicName::new(&name).map_err(unexpected)?, topic))
        };
        ordinary.chain(mirrored).map(topic).collect()
    }

    async fn create(&self, topics: Vec<NewTopic>) -> Vec<Result<(), Error>> {
        let widest = topics.iter().map(|topic| topic.partition_count).max().unwrap_or(1).max(1);
        let mut all = Vec::new();
        for topics in topics.chunks((PARTITIONS_PER_REQUEST_MAX / widest).clamp(1, TOPICS_PER_CALL))
        {
            let new = |topic: &NewTopic| proto::NewMirror {
                name: topic.name.to_string(),
                partition_count: topic.partition_count.try_into().unwrap_or(u32::MAX),
                replication_factor: self.replication_factor.map_or(0, u32::from),
                configs: topic.configs.clone().into_iter().collect(),
                source: Some(codec::source_to_proto(&topic.source)),
                replaces_topic_id: topic.replaces.map(|id| id.to_string()).unwrap_or_default(),
            };
            let request = proto::CreateMirrorsRequest { topics: topics.iter().map(new).collect() };
            let created =
                self.call(self.server.mirror().create_mirrors(request)).await.map(|it| it.topics);
            all.extend(each(topics.len(), created).map(|created| refusal(created?.error)));
        }
        all
    }

    async fn grow(&self, topic: &TopicName, partition_count: usize) -> Result<(), Error> {
        let partition_count = partition_count.try_into().unwrap_or(u32::MAX);
        let topics = vec![admin::NewPartitions {
            topic: topic.to_string(),
            partition_count,
            assignments: Vec::new(),
        }];
        let request = admin::CreatePartitionsRequest { topics, validate_only: false };
        let grown = self.call(self.server.admin().create_partitions(request)).await?;
        grown.topics.into_iter().try_for_each(|topic| refusal(topic.error))
    }

    async fn configure(&self, topic: &TopicName, configs: Configs) -> Result<(), Error> {
        let changes = configs
            .into_iter()
            .map(|(name, it)| admin::ConfigChange { name, change: Some(Change::Set(it)) });
        let resource = Some(config::wire(&Resource::Topic(topic.clone())));
        let alterations = vec![admin::ConfigAlteration { resource, changes: changes.collect() }];
        let request = admin::AlterConfigsRequest { alterations, validate_only: false };
        let altered = self.call(self.server.admin().alter_configs(request)).await?;
        altered.resources.into_iter().try_for_each(|resource| refusal(resource.error))
    }

    async fn alter(&self, changes: &[AlterMirror]) -> Result<(), Error> {
        let request = proto::AlterMirrorsRequest {
            changes: changes.iter().map(codec::change_to_proto).collect(),
        };
        self.call(self.server.mirror().alter_mirrors(request)).await.map(drop)
    }

    async fn report(
        &self,
        Report { copier, topics, problems }: Report,
    ) -> Result<BTreeSet<TopicId>, Error> {
        let topic =
            |&TopicReport { times, progress, is_writing_back }: &TopicReport| proto::TopicReport {
                topic_id: times.topic_id.to_string(),
                epoch: times.epoch,
                progress: progress
                    .map(|it| proto::Progress { lag: it.lag, time_left_ms: it.time_left_ms }),
                current_at_ms: times.current_at.0,
                recovery_point_ms: times.recovery_point.map(|point| point.0),
                is_writing_back,
            };
        let problems: Vec<_> =
            problems.iter().map(|text| codec::shortened(text).to_owned()).collect();
        let mut writable = BTreeSet::new();
        // The problems are sent even if there is no topic.
        for topics in topics.chunks(ITEMS_PER_CALL).chain(topics.is_empty().then_some(&[][..])) {
            let (topics, problems) = (topics.iter().map(topic).collect(), problems.clone());
            let request = proto::ReportProgressRequest { copier_id: copier, topics, problems };
            let answer = self.call(self.server.mirror().report_progress(request)).await?;
            writable.extend(
                answer.writable_topic_ids.iter().filter_map(|id| id.parse::<TopicId>().ok()),
            );
        }
        Ok(writable)
    }

    async fn append(&self, appends: &[(Pair, Append)]) -> Vec<Result<Bounds, Error>> {
        let mut all = Vec::new();
        for appends in appends.chunks(ITEMS_PER_CALL) {
            let log = |(pair, append): &(Pair, Append)| proto::LogAppend {
                log: Some(log_id(pair)),
                epoch: pair.epoch,
                expected_end_offset: append.expected_end.0,
                batches: append.batches.clone(),
                source_start_offset: append.source_start.0,
            };
            let request = proto::AppendRequest { logs: appends.iter().map(log).collect() };
            let logs = self.call(self.server.mirror().append(request)).await.map(|it| it.logs);
            all.extend(each(appends.len(), logs).map(|log| Ok(bounds(&checked(log?)?))));
        }
        all
    }

    async fn fetch_committed(
        &self,
        wanted: &[(Pair, Offset)],
    ) -> Vec<Result<(Bytes, Offset), Error>> {
        let request = FetchRequest {
            min_bytes: 1,
            max_wait_ms: FETCH_WAIT_MS,
            isolation_level: IsolationLevel::ReadCommitted.into(),
            format: FetchFormat::Batches.into(),
            ..Default::default()
        };
        self.fetch(wanted, request).await
    }
}

pub(super) async fn limited<T>(
    time_max: Duration,
    call: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Error> {
    let silent = |_| Error::new(format!("no answer within {} s", time_max.as_secs()));
    tokio::time::timeout(time_max, Box::pin(call)).await.map_err(silent)?.map_err(error_of)
}

pub(super) fn error_of(failure: Failure) -> Error {
    let code = match &failure {
        Failure::Refused { error, .. } => Some(error.code),
        Failure::Client { error, .. } => error.code,
        _ => None,
    };
    match (code, failure) {
        (Some(code), failure) => Error::coded(code, failure.to_string()),
        (None, Failure::Usage(why)) => Error::refusal(why),
        (None, failure) => Error::new(failure.to_string()),
    }
}

/// Exactly `count` results, from the answer to a call about so many items.
fn each<T>(count: usize, answer: Result<Vec<T>, Error>) -> impl Iterator<Item = Result<T, Error>> {
    let mut answer = answer.map(Vec::into_iter);
    (0..count).map(move |_| {
        answer
            .as_mut()
            .map_err(|error| error.clone())?
            .next()
            .ok_or_else(|| unexpected("a result is missing"))
    })
}

fn refusal(detail: Option<ErrorDetail>) -> Result<(), Error> {
    detail.map_or(Ok(()), |detail| Err(error_of(Failure::refused("", detail))))
}

fn checked(mut log: proto::Log) -> Result<proto::Log, Error> {
    match (log.error.take(), codec::cause_from_proto(log.halt_cause)) {
        (Some(detail), halt @ Some(_)) => Err(Error { halt, ..Error::refusal(detail.message) }),
        (error, _) => refusal(error).map(|()| log),
    }
}

fn bounds(log: &proto::Log) -> Bounds {
    let [start, stable, end] =
        [log.log_start_offset, log.last_stable_offset, log.high_watermark].map(Offset);
    Bounds { start, stable, end }
}

fn log_id(pair: &Pair) -> proto::LogId {
    proto::LogId { topic_id: pair.topic_id.to_string(), partition: pair.at.partition.0 }
}

fn unexpected(reason: impl ToString) -> Error {
    error_of(Failure::Protocol(reason.to_string()))
}
