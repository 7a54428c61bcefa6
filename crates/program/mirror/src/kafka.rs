//! The source, over Kafka's protocol. It may be Apache Kafka, another Thalweg, or anything else that speaks it.

mod groups;
mod reads;
mod session;
mod throttle;
mod writes;

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use thalweg_client::admin::ConfigResource;
use thalweg_client::raw::{self, Connection, To};
use thalweg_client::{Admin, Client, ClientBuilder};
use thalweg_kafka_codec::messages::metadata::MetadataRequestTopic;
use thalweg_kafka_codec::messages::{MetadataRequest, MetadataResponse};
use thalweg_mirror_core::Bounds;
use thalweg_mirror_core::configs::{self, Configs};
use thalweg_mirror_core::follow::Fetched;
use thalweg_mirror_core::round::Offsets;
use thalweg_mirror_core::survey::{Pair, SourceTopic, SourceView};
use thalweg_mirror_core::way_back::is_filler;
use thalweg_types::{
    ErrorCode, LeaderEpoch, NodeId, Offset, ProducerId, TopicId, TopicName, TopicPartition,
};
use tokio::sync::OnceCell;

use crate::file::MirrorFile;
use crate::{Cluster, Commit, Error, Group, GroupOffsets, Producer, Source, SourceWrites};
use session::SourceSession;
use throttle::Throttle;

/// For every call but a fetch. A write of the way back must end within half of its lease.
pub(crate) const CALL_TIME_MAX: Duration = Duration::from_secs(10);

/// A description has every config of the topic.
const TOPICS_PER_CALL: usize = 200;

/// A result for each partition that a response names.
type ByPartition<T> = BTreeMap<TopicPartition, Result<T, Error>>;

pub struct Kafka {
    builder: ClientBuilder,
    client: OnceCell<Client>,
    /// The connections that are not shared, while nobody uses them.
    idle: Mutex<BTreeMap<(NodeId, Purpose), Connection>>,
    sessions: Mutex<BTreeMap<NodeId, SourceSession>>,
    throttle: Throttle,
    /// See [`configs::settle_tombstone_life`].
    stated_tombstone_life_ms: Option<i64>,
    cluster_id: OnceCell<String>,
}

/// A server answers a connection's requests in order, so calls that wait or write have connections of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    Fetch,
    Produce,
    Fill,
}

impl Kafka {
    /// Connects at the first call, so that a copier can start while its source is away.
    pub fn new(builder: ClientBuilder, file: &MirrorFile) -> Self {
        let (client, idle, sessions, cluster_id) = Default::default();
        let (throttle, stated_tombstone_life_ms) =
            (Throttle::new(file.max_rate), file.source.delete_retention_ms);
        Self { builder, client, idle, sessions, throttle, stated_tombstone_life_ms, cluster_id }
    }

    async fn cluster_id(&self) -> Result<&str, Error> {
        let asked = self.cluster_id.get_or_try_init(async || {
            let id = self.metadata(Some(&[]), false).await?.cluster_id;
            Ok::<_, Error>(id.as_deref().unwrap_or_default().to_owned())
        });
        Ok(asked.await?)
    }

    pub async fn admin(&self) -> Result<Admin, Error> {
        Ok(self.client().await?.admin().within(CALL_TIME_MAX))
    }

    async fn client(&self) -> Result<&Client, Error> {
        Ok(self.client.get_or_try_init(|| Box::pin(self.builder.clone().connect())).await?)
    }

    /// Makes calls on a shared connection.
    async fn ask<T, F: Future<Output = Result<T, thalweg_client::Error>>>(
        &self,
        to: To<'_>,
        calls: impl FnOnce(Connection) -> F,
    ) -> Result<T, Error> {
        let client = self.client().await?;
        limited(async { Ok(calls(raw::connect(client, check_led(to)?).await?).await?) }).await
    }

    /// Makes calls on a connection of their own. It is closed after an error, so that no request of it is left waiting in this process.
    async fn ask_alone<T, F: Future<Output = Result<T, thalweg_client::Error>>>(
        &self,
        key @ (node, _): (NodeId, Purpose),
        calls: impl FnOnce(Connection) -> F,
    ) -> Result<T, Error> {
        let idle = self.idle.lock().remove(&key).filter(|connection| !connection.is_closed());
        let connection = match idle {
            Some(connection) => connection,
            None => raw::connect(self.client().await?, check_led(To::NodeAlone(node))?).await?,
        };
        let answer = calls(connection.clone()).await?;
        self.idle.lock().insert(key, connection);
        Ok(answer)
    }

    /// `None` asks for all topics.
    async fn metadata(
        &self,
        topics: Option<&[TopicName]>,
        with_rights: bool,
    ) -> Result<MetadataResponse, Error> {
        let topic = |name: &TopicName| MetadataRequestTopic {
            name: Some(name.as_str().into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: topics.map(|topics| topics.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: with_rights,
            ..Default::default()
        };
        self.ask(To::Any, async |node| node.call(request).await).await
    }
}

#[async_trait]
impl Cluster for Kafka {
    async fn bounds(&self, pairs: &[Pair]) -> Vec<Result<Bounds, Error>> {
        at_leaders(pairs, &|leader, pairs| Box::pin(reads::bounds(self, leader, pairs))).await
    }

    async fn log_ends(&self, pairs: &[Pair]) -> Vec<Result<Offset, Error>> {
        at_leaders(pairs, &|leader, pairs| Box::pin(reads::log_ends(self, leader, pairs))).await
    }

    async fn read(&self, pair: &Pair, from: Offset, bytes_max: u32) -> Result<Bytes, Error> {
        reads::read(self, pair, from, bytes_max).await
    }

    async fn configs(&self, topics: &[TopicName]) -> Vec<Result<Configs, Error>> {
        let known = async { Ok::<_, Error>((self.admin().await?, self.cluster_id().await?)) };
        let (admin, cluster_id) = match known.await {
            Ok(known) => known,
            Err(error) => return vec![Err(error); topics.len()],
        };
        let mut all = Vec::new();
        for topics in topics.chunks(TOPICS_PER_CALL) {
            let resources: Vec<_> =
                topics.iter().map(|it| ConfigResource::topic(it.as_str())).collect();
            let found = admin.describe_configs(&resources).await;
            all.extend(resources.iter().map(|resource| {
                let entries =
                    found.get(resource).ok_or_else(left_out)?.as_ref().map_err(Clone::clone)?;
                let mut found = configs::of_source(|name| entries.get(name)?.value.clone());
                let stated_ms = self.stated_tombstone_life_ms;
                configs::settle_tombstone_life(&mut found, cluster_id, stated_ms);
                Ok(found)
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
impl Source for Kafka {
    async fn describe(&self) -> Result<SourceView, Error> {
        let response = self.metadata(None, false).await.map_err(|error| match error.code {
            // A message that names a key of the file has its cure already.
            None if !error.message.contains(" source.") => {
                error.advising("check source.bootstrap, and that the source runs")
            }
            _ => error,
        })?;
        let cluster_id =
            response.cluster_id.ok_or_else(|| Error::refusal("the source has no cluster id"))?;
        let listed = response.topics.into_iter().filter(|it| it.error_code == 0 && !it.is_internal);
        let topics = listed.filter(|it| !it.partitions.is_empty()).filter_map(|topic| {
            let mut leaders = vec![(NodeId::NONE, LeaderEpoch::NONE); topic.partitions.len()];
            for partition in topic.partitions.iter().filter(|it| it.leader_id >= 0) {
                let place = leaders.get_mut(usize::try_from(partition.partition_index).ok()?)?;
                *place = (NodeId(partition.leader_id), LeaderEpoch(partition.leader_epoch));
            }
            Some((
                TopicName::new(topic.name.as_deref()?).ok()?,
                SourceTopic { id: TopicId(topic.topic_id), leaders },
            ))
        });
        Ok(SourceView { cluster_id: cluster_id.to_string(), topics: topics.collect() })
    }

    async fn is_deleted(&self, topic: &TopicName) -> Result<bool, Error> {
        let response = self.metadata(Some(std::slice::from_ref(topic)), false).await?;
        match response.topics.first().ok_or_else(left_out)?.error_code {
            code if code == ErrorCode::UnknownTopicOrPartition.code() => Ok(true),
            code => check(code).map(|()| false),
        }
    }

    async fn fetch(
        &self,
        wanted: &[(Pair, Offset)],
        bytes_max: u32,
    ) -> Vec<Result<Fetched, Error>> {
        in_order(wanted.iter().map(|(pair, _)| pair), reads::fetch(self, wanted, bytes_max).await)
    }

    async fn producers(&self, partitions: &[TopicPartition]) -> Vec<Producer> {
        let Ok(admin) = self.admin().await else { return Vec::new() };
        let (described, ids) =
            tokio::join!(admin.describe_producers(partitions), admin.list_transactions());
        let ids = &BTreeMap::from_iter(ids.into_iter().flatten().map(|it| (it.producer_id, it.id)));
        let all = described.into_iter().flat_map(|(at, found)| {
            let real = found.into_iter().flatten().filter(|it| !is_filler(ProducerId(it.id)));
            real.map(move |it| Producer {
                at: at.clone(),
                id: ProducerId(it.id),
                transactional_id: ids.get(&it.id).cloned(),
                last_write: it.last_timestamp,
                has_open_transaction: it.transaction_start.is_some(),
            })
        });
        all.collect()
    }

    async fn check_commit(&self, group: &Group) -> Result<(), Error> {
        groups::check_commit(self, group).await
    }

    async fn check_way_back(&self, topics: &[TopicName]) -> Result<(), Error> {
        writes::check_rights(self, topics).await
    }
}

#[async_trait]
impl SourceWrites for Kafka {
    async fn commit(&self, group: &Group, offsets: Offsets) -> Result<Commit, Error> {
        groups::commit(self, group, offsets).await
    }

    async fn delete_records(&self, before: &[(TopicPartition, Offset)]) -> Result<(), Error> {
        let before = Vec::from_iter(before.iter().map(|(at, offset)| (at.clone(), Some(*offset))));
        Ok(self.admin().await?.delete_records(&before).await.all().map(drop)?)
    }

    async fn grow(&self, topic: &TopicName, partition_count: usize) -> Result<(), Error> {
        let totals = [(topic.as_str(), partition_count.try_into().unwrap_or(i32::MAX))];
        Ok(self.admin().await?.create_partitions(&totals).await.all().map(drop)?)
    }

    async fn new_producer(&self) -> Result<ProducerId, Error> {
        writes::new_producer(self).await
    }

    async fn produce(&self, batches: Vec<(Pair, BytesMut)>) -> Vec<Result<Offset, Error>> {
        let pairs: Vec<_> = batches.iter().map(|(pair, _)| pair.clone()).collect();
        in_order(pairs.iter(), limited(writes::produce(self, batches)).await)
    }

    async fn fill(&self, counts: &[(Pair, i64)]) -> Vec<Result<(), Error>> {
        in_order(counts.iter().map(|(pair, _)| pair), limited(writes::fill(self, counts)).await)
    }
}

type AskLeader<'a, T> =
    dyn Fn(NodeId, Vec<&'a Pair>) -> BoxFuture<'a, Result<ByPartition<T>, Error>> + Sync + 'a;

/// One call to each leader, all at the same time.
async fn at_leaders<'a, T>(pairs: &'a [Pair], ask: &AskLeader<'a, T>) -> Vec<Result<T, Error>> {
    let mut shares = BTreeMap::<_, Vec<_>>::new();
    pairs.iter().for_each(|pair| shares.entry(pair.leader).or_default().push(pair));
    let calls: Vec<_> = shares.iter().map(|(leader, pairs)| ask(*leader, pairs.clone())).collect();
    let mut all = ByPartition::new();
    for (pairs, answer) in shares.values().zip(join_all(calls).await) {
        match answer {
            Ok(answer) => all.extend(answer),
            Err(error) => {
                all.extend(pairs.iter().map(|pair| (pair.at.clone(), Err(error.clone()))))
            }
        }
    }
    in_order(pairs.iter(), Ok(all))
}

fn in_order<'a, T>(
    pairs: impl Iterator<Item = &'a Pair>,
    mut answer: Result<ByPartition<T>, Error>,
) -> Vec<Result<T, Error>> {
    let result = |pair: &Pair| match &mut answer {
        Ok(answer) => answer.remove(&pair.at).unwrap_or_else(|| Err(left_out())),
        Err(error) => Err(error.clone()),
    };
    pairs.map(result).collect()
}

/// Joins neighbours of one topic, as requests list them. Each run comes with its first pair.
fn by_topic<'a, P>(items: impl Iterator<Item = (&'a Pair, P)>) -> Vec<(&'a Pair, Vec<P>)> {
    let mut topics = Vec::<(&Pair, Vec<P>)>::new();
    for (pair, item) in items {
        match topics.last_mut().filter(|(first, _)| first.at.topic == pair.at.topic) {
            Some((_, items)) => items.push(item),
            None => topics.push((pair, vec![item])),
        }
    }
    topics
}

fn partition(topic: &str, index: i32) -> Option<TopicPartition> {
    Some(TopicPartition {
        topic: TopicName::new(topic).ok()?,
        partition: thalweg_types::PartitionIndex(index),
    })
}

async fn limited<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let silent =
        |_| Error::new(format!("the source did not answer within {} s", CALL_TIME_MAX.as_secs()));
    tokio::time::timeout(CALL_TIME_MAX, Box::pin(call)).await.map_err(silent)?
}

fn check_led(to: To<'_>) -> Result<To<'_>, Error> {
    match to {
        To::Node(NodeId::NONE) | To::NodeAlone(NodeId::NONE) => {
            Err(Error::coded(ErrorCode::LeaderNotAvailable, "it has no leader at the source"))
        }
        to => Ok(to),
    }
}

fn check(code: i16) -> Result<(), Error> {
    let (code, cure) = match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => return Ok(()),
        Some(code @ ErrorCode::TopicAuthorizationFailed) => (
            code,
            "; its user needs Read and DescribeConfigs on the topic, and Write for the way back",
        ),
        Some(code @ ErrorCode::GroupAuthorizationFailed) => {
            (code, "; its user needs Describe on the group, and Read for the way back")
        }
        Some(code @ ErrorCode::ClusterAuthorizationFailed) => (
            code,
            "; for the way back, its user needs Alter on the cluster, or ClusterAction where Kafka is too old for that",
        ),
        Some(code) => (code, ""),
        None => return Err(Error::new(format!("the source answers with error code {code}"))),
    };
    Err(Error::coded(code, format!("the source answers {}{cure}", code.name())))
}

fn left_out() -> Error {
    Error::new("the source's answer leaves it out")
}
