//! This cluster as a mirror's target, through a gateway's gRPC services.

mod groups;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use thalweg_env::{Clock, SystemClock};
use thalweg_metadata_core::{AlterMirror, Ownership, PARTITIONS_PER_REQUEST_MAX};
use thalweg_metadata_feed::codec::mirrors as codec;
use thalweg_mirror_core::Bounds;
use thalweg_mirror_core::configs::{Configs, FOLLOWED};
use thalweg_mirror_core::follow::Append;
use thalweg_mirror_core::round::Offsets;
use thalweg_mirror_core::survey::{Pair, TargetTopic, TargetView};
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::admin::v1::config_change::Change;
use thalweg_proto::common::v1::{ErrorDetail, IsolationLevel};
use thalweg_proto::consumer::v1::{FetchFormat, FetchPartition, FetchRequest};
use thalweg_proto::mirror::v1 as proto;
use thalweg_proto::producer::v1::ProduceRequest;
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::stubs::Transport;
use thalweg_rpc::Clients;
use thalweg_types::{AgreedTime, Offset, Timestamp, TopicId, TopicName, TopicPartition};
use tokio::sync::OnceCell;

use crate::{Cluster, Commit, Error, Group, GroupOffsets, NewTopic, Report, Target, TopicReport};

/// Above the gateway's own limit for an append.
const CALL_TIME_MAX: Duration = Duration::from_secs(20);

/// Partitions or topics in one call.
const ITEMS_PER_CALL: usize = 10_000;

/// For creating topics and describing their configs, which are large.
const TOPICS_PER_CALL: usize = 100;

const FETCH_WAIT_MS: u32 = 500;

#[derive(derive_more::Deref)]
pub struct Gateway<T> {
    #[deref]
    clients: Clients<T>,
    /// Only the caller knows the flags that mend a failed connection.
    explain: Box<dyn Fn(tonic::Status) -> Error + Send + Sync>,
    pub(crate) replication_factor: Option<u16>,
    cluster_id: OnceCell<String>,
    clock: Arc<ClusterTime>,
}

/// The cluster's time as of its last answer (W1). Whether a copy is stale must not depend on the clock of the copier's machine.
#[derive(Debug)]
struct ClusterTime {
    machine: SystemClock,
    /// The cluster's time less the machine's.
    skew_ms: AtomicI64,
}

impl Clock for ClusterTime {
    fn now(&self) -> Timestamp {
        Timestamp(self.machine.now().0.saturating_add(self.skew_ms.load(Ordering::Relaxed)))
    }

    fn monotonic_ns(&self) -> u64 {
        self.machine.monotonic_ns()
    }

    /// A gateway's answer tells one time, and not what a majority of the controllers bears out.
    fn agreed(&self) -> AgreedTime {
        AgreedTime::UNKNOWN
    }
}

impl<T: Transport + Clone + Sync> Gateway<T> {
    pub fn new(
        transport: T,
        explain: impl Fn(tonic::Status) -> Error + Send + Sync + 'static,
        replication_factor: Option<u16>,
    ) -> Self {
        let clock =
            Arc::new(ClusterTime { machine: SystemClock::new(), skew_ms: AtomicI64::new(0) });
        Self {
            clients: Clients(transport),
            explain: Box::new(explain),
            replication_factor,
            cluster_id: OnceCell::new(),
            clock,
        }
    }

    pub fn clock(&self) -> Arc<dyn Clock> {
        self.clock.clone()
    }

    /// Of each live broker.
    pub(crate) async fn free_bytes(&self) -> Result<Vec<u64>, Error> {
        let found = self
            .call(self.admin().describe_storage(admin::DescribeStorageRequest::default()))
            .await?;
        Ok(found.brokers.iter().map(|it| it.usable_bytes.unwrap_or(0)).collect())
    }

    async fn call<R>(
        &self,
        call: impl Future<Output = tonic::Result<tonic::Response<R>>>,
    ) -> Result<R, Error> {
        let silent = |_| Error::new(format!("no answer within {} s", CALL_TIME_MAX.as_secs()));
        let answer = tokio::time::timeout(CALL_TIME_MAX, Box::pin(call)).await.map_err(silent)?;
        answer.map(tonic::Response::into_inner).map_err(&self.explain)
    }

    async fn topics(&self) -> Result<Vec<admin::TopicListing>, Error> {
        Ok(self.call(self.all_topics(admin::ListTopicsRequest::default())).await?.topics)
    }

    async fn logs(&self, pairs: &[Pair]) -> Vec<Result<proto::Log, Error>> {
        let mut all = Vec::new();
        for pairs in pairs.chunks(ITEMS_PER_CALL) {
            let request = proto::DescribeLogsRequest { logs: pairs.iter().map(log_id).collect() };
            let logs = self.call(self.mirror().describe_logs(request)).await.map(|it| it.logs);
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
            let fetched = self.call(self.consumer().fetch(request)).await.map(|it| it.partitions);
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
impl<T: Transport + Clone + Sync> Cluster for Gateway<T> {
    async fn bounds(&self, pairs: &[Pair]) -> Vec<Result<Bounds, Error>> {
        self.logs(pairs).await.into_iter().map(|log| log.map(|log| bounds(&log))).collect()
    }

    async fn log_ends(&self, pairs: &[Pair]) -> Vec<Result<Offset, Error>> {
        self.logs(pairs).await.into_iter().map(|log| Ok(Offset(log?.log_end_offset))).collect()
    }

    async fn read(&self, pair: &Pair, from: Offset, max_bytes: u32) -> Result<Bytes, Error> {
        let request = FetchRequest {
            max_bytes,
            isolation_level: IsolationLevel::ReadUncommitted.into(),
            format: FetchFormat::BatchesAndMarkers.into(),
            ..Default::default()
        };
        Ok(self.fetch(&[(pair.clone(), from)], request).await.remove(0)?.0)
    }

    async fn configs(&self, topics: &[TopicName]) -> Vec<Result<Configs, Error>> {
        let mut all = Vec::new();
        for topics in topics.chunks(TOPICS_PER_CALL) {
            let request =
                admin::DescribeConfigsRequest { resources: topics.iter().map(resource).collect() };
            let described =
                self.call(self.admin().describe_configs(request)).await.map(|it| it.resources);
            all.extend(each(topics.len(), described).map(|described| {
                let described = described?;
                refusal(described.error)?;
                let followed =
                    described.configs.into_iter().filter(|it| FOLLOWED.contains(&it.name.as_str()));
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
}

#[async_trait]
impl<T: Transport + Clone + Sync> Target for Gateway<T> {
    async fn cluster_id(&self) -> Result<String, Error> {
        let ask = async || {
            let described =
                self.call(self.admin().describe_cluster(admin::DescribeClusterRequest {})).await;
            described.map(|it| it.cluster_id)
        };
        self.cluster_id.get_or_try_init(ask).await.cloned()
    }

    async fn describe(&self) -> Result<TargetView, Error> {
        // In this order, a mirror topic that is created in between does not look like an ordinary one.
        let listed = self.topics().await?;
        let mirrors =
            self.call(self.mirror().describe_mirrors(proto::DescribeMirrorsRequest {})).await?;
        // The time of an answer is a little old, which errs on the safe side.
        let skew_ms = mirrors.now_ms - self.clock.machine.now().0;
        self.clock.skew_ms.store(skew_ms, Ordering::Relaxed);
        let ordinary =
            listed.into_iter().map(|it| (it.name, it.topic_id, it.partition_count, None, false));
        let mirrored = mirrors
            .topics
            .into_iter()
            .map(|it| (it.name, it.topic_id, it.partition_count, it.link, it.progress.is_some()));
        let topic = |(name, id, count, link, has_copier): (
            String,
            String,
            u32,
            Option<proto::Link>,
            bool,
        )| {
            let mirror = link
                .map(|link| codec::link_from_proto(Some(link)))
                .transpose()
                .map_err(unexpected)?;
            let topic = TargetTopic {
                id: id.parse().map_err(unexpected)?,
                partition_count: count as usize,
                mirror,
                has_copier,
            };
            Ok((TopicName::new(&name).map_err(unexpected)?, topic))
        };
        let owners = mirrors
            .owners
            .into_iter()
            .map(|it| codec::ownership_from_proto(it).map_err(unexpected));
        Ok(TargetView {
            topics: ordinary.chain(mirrored).map(topic).collect::<Result<_, Error>>()?,
            owners: owners.collect::<Result<_, _>>()?,
            is_filtered: mirrors.filtered == Some(true),
        })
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
                self.call(self.mirror().create_mirrors(request)).await.map(|it| it.topics);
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
        // A mirror follows the other side, where the keys have moved already.
        let request =
            admin::CreatePartitionsRequest { topics, validate_only: false, accept_data_loss: true };
        let grown = self.call(self.admin().create_partitions(request)).await?;
        grown.topics.into_iter().try_for_each(|topic| refusal(topic.error))
    }

    async fn configure(&self, topic: &TopicName, configs: Configs) -> Result<(), Error> {
        let changes = configs
            .into_iter()
            .map(|(name, it)| admin::ConfigChange { name, change: Some(Change::Set(it)) });
        let resource = Some(resource(topic));
        let alterations = vec![admin::ConfigAlteration { resource, changes: changes.collect() }];
        // The source has made the change already, and a mirror keeps what its source keeps.
        let request = admin::AlterConfigsRequest {
            alterations,
            validate_only: false,
            accept_data_loss: true,
        };
        let altered = self.call(self.admin().alter_configs(request)).await?;
        altered.resources.into_iter().try_for_each(|resource| refusal(resource.error))
    }

    async fn alter(&self, changes: &[AlterMirror], owners: &[Ownership]) -> Result<(), Error> {
        let request = proto::AlterMirrorsRequest {
            changes: changes.iter().map(codec::change_to_proto).collect(),
            owners: owners.iter().map(codec::ownership_to_proto).collect(),
        };
        self.call(self.mirror().alter_mirrors(request)).await.map(drop)
    }

    async fn commit(&self, group: &Group, offsets: Offsets) -> Result<Commit, Error> {
        Commit::of(groups::commit(self, group, offsets).await)
    }

    async fn produce(&self, at: &TopicPartition, batch: Bytes) -> Result<(), Error> {
        let request = ProduceRequest {
            topic: at.topic.to_string(),
            partition: Some(at.partition.0),
            payload: Some(Payload::Batch(batch)),
            ..Default::default()
        };
        self.call(self.producer().produce(request)).await.map(drop)
    }

    async fn report(
        &self,
        Report { copier, topics, problems, is_rescue }: Report,
    ) -> Result<BTreeSet<TopicId>, Error> {
        let topic = |it: &TopicReport| proto::TopicReport {
            topic_id: it.times.topic_id.to_string(),
            epoch: it.times.epoch,
            progress: it
                .progress
                .map(|it| proto::Progress { lag: it.lag, time_left_ms: it.time_left_ms }),
            current_at_ms: it.times.current_at.0,
            recovery_point_ms: it.times.recovery_point.map(|point| point.0),
            is_writing_back: it.is_writing_back,
            late_partition_count: it.late_partition_count,
        };
        let problems: Vec<_> =
            problems.iter().map(|text| codec::shortened(text).to_owned()).collect();
        let mut writable = BTreeSet::new();
        // The problems are sent even if there is no topic.
        for topics in topics.chunks(ITEMS_PER_CALL).chain(topics.is_empty().then_some(&[][..])) {
            let (topics, problems) = (topics.iter().map(topic).collect(), problems.clone());
            let request =
                proto::ReportProgressRequest { copier_id: copier, topics, problems, is_rescue };
            let answer = self.call(self.mirror().report_progress(request)).await?;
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
            let logs = self.call(self.mirror().append(request)).await.map(|it| it.logs);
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

fn resource(topic: &TopicName) -> admin::ConfigResource {
    admin::ConfigResource {
        resource: Some(admin::config_resource::Resource::Topic(topic.to_string())),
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
    detail
        .map(thalweg_rpc::Error::from_detail)
        .map_or(Ok(()), |it| Err(Error::coded(it.code, it.to_string())))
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

fn unexpected(reason: impl std::fmt::Display) -> Error {
    Error::new(format!("unexpected response: {reason}"))
}
