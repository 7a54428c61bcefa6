//! One member before a coordinator that the test leads: what it says and commits when things go wrong at a bad moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use thalweg_access::Authorizer;
use thalweg_env::SimClock;
use thalweg_kafka::messages::consumer_group_heartbeat::{AssignedTopicPartitions, Assignment};
use thalweg_kafka::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, Request, Response,
    offset_commit, offset_fetch,
};
use thalweg_metadata_core::config::Entry;
use thalweg_metadata_core::{ConfigTarget, Image, Position, Record};
use thalweg_metadata_feed::{Feed, Publisher};
use thalweg_proto::admin::v1::ReplicaStatus;
use thalweg_proto::stubs::Encoded;
use thalweg_record::BatchBuilder;
use thalweg_routes::maintenance::MaintenanceCall;
use thalweg_routes::{
    BrokerPort, BrokerStorage, ClientRef, CoordinatorKey, CoordinatorPort, FetchCall, Fetched,
    FetchedPartition, ListedOffset, MarkerAuthor, OffsetQuery, PartitionProducers, ProduceCall,
    Produced, ProducerFilter, RoutedBrokers,
};
use thalweg_rpc::{CallContext, Deadline};
use thalweg_telemetry::Registry;
use thalweg_types::{
    Caller, CompressionType, ControllerEpoch, ErrorCode, IsolationLevel, LeaderEpoch, LogIndex,
    Marker, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp, TopicId,
    TopicName, TopicPartition, Uuid,
};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use super::*;
use crate::budgets::Budgets;
use crate::metrics::Metrics;
use crate::shared::Parts;
use crate::streams::Leased;
use proto::subscribe_response::Message as Told;

const TOPIC_ID: TopicId = TopicId(Uuid::from_bytes([5; 16]));

/// Long enough for a slow machine; reached only when something is broken.
const PATIENCE: Duration = Duration::from_secs(30);

// ------------------------------------------------------------------- Brokers

/// Logs that end where they are said to, and get no records. Those without an end have no leader.
#[derive(Default)]
struct Logs {
    ends: watch::Sender<BTreeMap<i32, i64>>,
    /// Partitions that were read from.
    read: watch::Sender<BTreeSet<i32>>,
    /// The next fetch gets a record all the same, at offset 0.
    has_record: AtomicBool,
}

#[async_trait]
impl BrokerPort for Logs {
    async fn fetch(&self, call: FetchCall) -> Result<Vec<FetchedPartition>, Error> {
        let partitions = call.partitions.iter().map(|asked| asked.partition.0);
        self.read.send_modify(|read| read.extend(partitions));
        if !self.has_record.swap(false, SeqCst) {
            return std::future::pending().await;
        }
        let mut batch = BatchBuilder::new(CompressionType::None);
        batch.push(Timestamp(0), None, None, &[]).unwrap();
        let (batches, end) = (vec![batch.finish().unwrap().freeze()], Offset(1));
        let log =
            Fetched { batches, high_watermark: end, last_stable_offset: end, ..Fetched::NOTHING };
        let (topic, partition) = (call.partitions[0].topic.clone(), call.partitions[0].partition);
        Ok(vec![FetchedPartition { topic, partition, result: Ok(log), origin: None }])
    }

    async fn list_offset(
        &self,
        _: TopicName,
        partition: PartitionIndex,
        _: OffsetQuery,
        _: IsolationLevel,
    ) -> Result<Option<ListedOffset>, Error> {
        let end = self.ends.borrow().get(&partition.0).copied();
        let found = |end| ListedOffset {
            offset: Offset(end),
            timestamp: Timestamp::NONE,
            leader_epoch: LeaderEpoch::NONE,
        };
        end.map(|end| Some(found(end))).ok_or_else(|| ErrorCode::LeaderNotAvailable.into())
    }

    async fn produce(&self, _: ProduceCall) -> Result<Produced, Error> {
        unreachable!("nobody writes")
    }

    async fn write_marker(
        &self,
        _: TopicPartition,
        _: Marker,
        _: MarkerAuthor,
    ) -> Result<(), Error> {
        unreachable!("not asked for here")
    }

    async fn describe_producers(
        &self,
        _: Vec<TopicPartition>,
        _: ProducerFilter,
    ) -> Vec<Result<PartitionProducers, Error>> {
        unreachable!("not asked for here")
    }

    async fn describe_configs(&self, _: ConfigTarget) -> Result<Vec<Entry>, Error> {
        unreachable!("not asked for here")
    }

    async fn served(&self, _: LogIndex) {}

    async fn maintain_replicas(
        &self,
        _: NodeId,
        _: MaintenanceCall,
    ) -> Result<Vec<ReplicaStatus>, Error> {
        unreachable!("not asked for here")
    }

    async fn describe_storage(&self, _: NodeId, _: bool) -> Result<BrokerStorage, Error> {
        unreachable!("not asked for here")
    }

    async fn init_producer(&self) -> Result<(ProducerId, ProducerEpoch), Error> {
        unreachable!("nobody writes")
    }

    fn routed(&self) -> &RoutedBrokers {
        unreachable!("not asked for here")
    }
}

// ------------------------------------------------------------------- Coordinator

/// A group of one member, which gets all of `partitions`.
#[derive(Default)]
struct Group {
    partitions: Vec<i32>,
    /// Of the member; it rises when it joins.
    epoch: i32,
    is_thrown_out: bool,
    /// Of the topic, once it has been created again.
    next_topic_id: Option<TopicId>,
    /// The latest one that the member has shown to know.
    known_epoch: i32,
    committed: BTreeMap<i32, i64>,
    /// Commits in the order in which they came, applied or not.
    commits: Vec<BTreeMap<i32, i64>>,
    /// While set, commits are not answered, and then fail.
    is_stuck: bool,
    /// The next commits fail with these, the last one first.
    failures: Vec<ErrorCode>,
}

#[derive(Default)]
struct Coordinator(watch::Sender<Group>);

impl Coordinator {
    async fn wait_for(&self, what: impl FnMut(&Group) -> bool) {
        let mut group = self.0.subscribe();
        timeout(PATIENCE, group.wait_for(what)).await.expect("in time").unwrap();
    }

    fn heartbeat(&self, asked: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
        let mut answer =
            ConsumerGroupHeartbeatResponse { heartbeat_interval_ms: 1, ..Default::default() };
        self.0.send_modify(|group| {
            let joins = asked.member_epoch == membership::JOINS;
            if joins {
                group.epoch += 1;
                group.is_thrown_out = false;
                let partitions = group.partitions.clone();
                let all = AssignedTopicPartitions {
                    topic_id: group.next_topic_id.unwrap_or(TOPIC_ID).0,
                    partitions,
                };
                answer.assignment = Some(Assignment { topic_partitions: vec![all] });
            } else if group.is_thrown_out {
                answer.error_code = ErrorCode::UnknownMemberId.code();
            } else {
                group.known_epoch = asked.member_epoch;
            }
            answer.member_epoch = group.epoch;
        });
        answer
    }

    fn fetch(&self, mut asked: OffsetFetchRequest) -> OffsetFetchResponse {
        let group = self.0.borrow();
        let asked = asked.groups.pop().unwrap();
        let topics = asked.topics.into_iter().flatten().map(|topic| {
            let partitions = topic.partition_indexes.iter().map(|index| {
                offset_fetch::OffsetFetchResponsePartitions {
                    partition_index: *index,
                    committed_offset: group.committed.get(index).copied().unwrap_or(-1),
                    ..Default::default()
                }
            });
            offset_fetch::OffsetFetchResponseTopics {
                partitions: partitions.collect(),
                topic_id: topic.topic_id,
                ..Default::default()
            }
        });
        let topics = topics.collect();
        let group = offset_fetch::OffsetFetchResponseGroup {
            group_id: asked.group_id,
            topics,
            ..Default::default()
        };
        OffsetFetchResponse { groups: vec![group], ..Default::default() }
    }

    async fn commit(&self, mut asked: OffsetCommitRequest) -> Result<OffsetCommitResponse, Error> {
        let topic = asked.topics.pop().unwrap();
        let one = |one: &offset_commit::OffsetCommitRequestPartition| {
            (one.partition_index, one.committed_offset)
        };
        let offsets: BTreeMap<i32, i64> = topic.partitions.iter().map(one).collect();
        self.0.send_modify(|group| group.commits.push(offsets.clone()));
        let mut failure = None;
        self.0.send_modify(|group| failure = group.failures.pop());
        if let Some(code) = failure {
            return Err(code.into());
        }
        if self.0.borrow().is_stuck {
            self.wait_for(|group| !group.is_stuck).await;
            return Err(Error::from(ErrorCode::UnknownServerError));
        }
        let answers = offsets.keys().map(|index| offset_commit::OffsetCommitResponsePartition {
            partition_index: *index,
            error_code: 0,
        });
        let topic = offset_commit::OffsetCommitResponseTopic {
            partitions: answers.collect(),
            topic_id: topic.topic_id,
            ..Default::default()
        };
        self.0.send_modify(|group| group.committed.extend(offsets));
        Ok(OffsetCommitResponse { topics: vec![topic], ..Default::default() })
    }
}

impl CoordinatorPort for Coordinator {
    fn call(
        &self,
        _key: CoordinatorKey<'_>,
        _client: ClientRef,
        request: Request,
        _version: i16,
    ) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async move {
            match request {
                Request::ConsumerGroupHeartbeat(asked) => Ok(self.heartbeat(asked).into()),
                Request::OffsetFetch(asked) => Ok(self.fetch(asked).into()),
                Request::OffsetCommit(asked) => self.commit(asked).await.map(Response::from),
                other => panic!("not asked for here: {other:?}"),
            }
        })
    }

    fn call_each(
        &self,
        _client: ClientRef,
        _request: Request,
        _version: i16,
    ) -> BoxFuture<'_, Vec<(NodeId, Result<Response, Error>)>> {
        unreachable!("not asked for here")
    }
}

// ------------------------------------------------------------------- Client

/// A client whose requests and messages pass no connection.
struct Client {
    logs: Arc<Logs>,
    coordinator: Arc<Coordinator>,
    requests: mpsc::Sender<Result<proto::SubscribeRequest, Status>>,
    messages: mpsc::Receiver<Result<Leased<Encoded<proto::SubscribeResponse>>, Status>>,
    subscribed: JoinHandle<Result<(), Error>>,
    publisher: Publisher,
    _stop: watch::Sender<bool>,
}

impl Client {
    async fn subscribe(reset: proto::OffsetReset, group: Group, ends: &[(i32, i64)]) -> Self {
        let logs = Arc::new(Logs::default());
        logs.ends.send_modify(|known| known.extend(ends.iter().copied()));
        let coordinator = Arc::new(Coordinator(watch::Sender::new(group)));
        let (feed, publisher) = Feed::manual(Image::default());
        let position = Position { index: LogIndex(1), controller_epoch: ControllerEpoch(1) };
        let name = TopicName::new("orders").unwrap();
        publisher.apply(position, vec![Record::TopicCreated { topic_id: TOPIC_ID, name }]);
        let parts = Parts {
            session: None,
            audit: thalweg_audit::Recorder::new(Arc::new(thalweg_env::SystemClock::new())),
            broker: Arc::clone(&logs) as _,
            coordinators: Arc::clone(&coordinator) as _,
            authorizer: Authorizer::new(feed.clone(), Arc::new(SimClock::default())),
            feed,
            controller: thalweg_rpc::channel("127.0.0.1:1").unwrap().into(),
            clock: Arc::new(SimClock::new(Timestamp(0))),
            metrics: Arc::new(Metrics::register(&Registry::new())),
        };
        let (stop, stopping) = watch::channel(false);
        let options = crate::GatewayOptions { unsent_bytes_max: 1 << 30, ..Default::default() };
        let controller = thalweg_controller_client::ControllerClient::new(parts.controller.clone());
        let shared = Arc::new(Shared::new(parts, PATIENCE, Budgets::new(&options), stopping));
        let registry = Arc::new(crate::registry::Registry::new(Arc::clone(&shared), controller));
        let (requests, asked) = mpsc::channel(16);
        let (told, messages) = mpsc::channel(messages::WAITING_MAX);
        let subscribed = tokio::spawn(async move {
            let deadline = Deadline::at(tokio::time::Instant::now() + 10 * PATIENCE);
            let context = CallContext::new(Arc::new(Caller::local()), deadline);
            subscribe(
                shared,
                registry,
                ReceiverStream::new(asked),
                context,
                ResponseRoom::default(),
                told,
            )
            .await
        });
        let client =
            Self { logs, coordinator, requests, messages, subscribed, publisher, _stop: stop };
        let start = proto::SubscribeStart {
            group_id: "g".to_owned(),
            topics: vec!["orders".to_owned()],
            offset_reset: reset.into(),
            credit_bytes: 1,
            commit_interval_ms: 600_000,
            ..Default::default()
        };
        client.say(Message::Start(start)).await;
        client
    }

    async fn say(&self, message: Message) {
        let request = proto::SubscribeRequest { message: Some(message) };
        self.requests.send(Ok(request)).await.unwrap();
    }

    /// Skips what is not about an assignment.
    async fn assigned(&mut self) -> Vec<(i32, i64)> {
        loop {
            let message = timeout(PATIENCE, self.messages.recv()).await.expect("in time");
            if let Some(Told::Assigned(assigned)) =
                message.unwrap().unwrap().0.decode().unwrap().message
            {
                let one = |one: &proto::PartitionPosition| (one.partition, one.offset);
                return assigned.partitions.iter().map(one).collect();
            }
        }
    }
}

fn group_with(partitions: &[i32]) -> Group {
    Group { partitions: partitions.to_vec(), ..Group::default() }
}

#[tokio::test]
async fn the_end_of_a_log_is_committed_before_it_is_told_as_a_beginning() {
    let group = group_with(&[0]);
    let mut client = Client::subscribe(proto::OffsetReset::Latest, group, &[(0, 100)]).await;
    assert_eq!(client.assigned().await, [(0, 100)]);
    assert_eq!(client.coordinator.0.borrow().committed, BTreeMap::from([(0, 100)]));
}

#[tokio::test]
async fn a_partition_without_a_leader_holds_up_no_other() {
    let group = group_with(&[0, 1]);
    let mut client = Client::subscribe(proto::OffsetReset::Earliest, group, &[(1, 7)]).await;
    assert_eq!(client.assigned().await, [(1, 7)]);
    let mut read = client.logs.read.subscribe();
    timeout(PATIENCE, read.wait_for(|read| read.contains(&1))).await.expect("in time").unwrap();
    client.logs.ends.send_modify(|ends| ends.extend([(0, 3)]));
    assert_eq!(client.assigned().await, [(0, 3)]);
}

#[tokio::test]
async fn what_was_lost_is_not_committed_by_a_member_that_has_not_heard_of_it() {
    for (is_thrown_out, commit_count) in [(false, 2), (true, 1)] {
        let group = Group { committed: BTreeMap::from([(0, 10)]), ..group_with(&[0]) };
        let mut client = Client::subscribe(proto::OffsetReset::Earliest, group, &[]).await;
        assert_eq!(client.assigned().await, [(0, 10)]);
        let coordinator = Arc::clone(&client.coordinator);
        coordinator.0.send_modify(|group| group.is_stuck = true);
        let topic = "orders".to_owned();
        let position = proto::PartitionPosition { topic, partition: 0, offset: 300 };
        client.say(Message::Seek(proto::PartitionPositions { partitions: vec![position] })).await;
        client.say(Message::Commit(proto::CommitNow {})).await;
        coordinator.wait_for(|group| group.commits.len() == 1).await;
        // While the delivery waits for that commit, the membership ends and begins anew.
        if is_thrown_out {
            coordinator.0.send_modify(|group| group.is_thrown_out = true);
            coordinator.wait_for(|group| group.known_epoch == 2).await;
        }
        coordinator.0.send_modify(|group| group.is_stuck = false);
        // A commit that fails so ends the stream, and the last thing a stream does is to commit.
        client.subscribed.await.unwrap().unwrap_err();
        assert_eq!(coordinator.0.borrow().commits.len(), commit_count);
    }
}

#[tokio::test]
async fn a_stream_that_owes_an_ack_for_a_deleted_topic_does_not_read_its_successor() {
    for owes in [false, true] {
        let group = group_with(&[0]);
        let mut client = Client::subscribe(proto::OffsetReset::Earliest, group, &[(0, 0)]).await;
        client.logs.has_record.store(owes, SeqCst);
        assert_eq!(client.assigned().await, [(0, 0)]);
        if owes {
            let told = client.messages.recv().await.unwrap().unwrap().0.decode().unwrap().message;
            assert!(matches!(told, Some(Told::Records(_))), "{told:?}");
        }
        let (topic_id, name) =
            (TopicId(Uuid::from_bytes([6; 16])), TopicName::new("orders").unwrap());
        let facts = vec![
            Record::TopicDeleted { topic_id: TOPIC_ID },
            Record::TopicCreated { topic_id, name },
        ];
        let position = Position { index: LogIndex(2), controller_epoch: ControllerEpoch(1) };
        client.publisher.apply(position, facts);
        client
            .coordinator
            .0
            .send_modify(|it| (it.is_thrown_out, it.next_topic_id) = (true, Some(topic_id)));
        if owes {
            let reading = async { while client.messages.recv().await.is_some() {} };
            timeout(PATIENCE, reading).await.expect("the stream ends");
            let error = client.subscribed.await.unwrap().unwrap_err();
            assert!(error.retriable && error.message.contains("created again"), "{error}");
        } else {
            assert_eq!(client.assigned().await, [(0, 0)]);
        }
    }
}

#[tokio::test]
async fn reading_goes_on_while_a_commit_waits_and_no_second_commit_overtakes_it() {
    let group = Group { committed: BTreeMap::from([(0, 10)]), ..group_with(&[0]) };
    let mut client = Client::subscribe(proto::OffsetReset::Earliest, group, &[]).await;
    assert_eq!(client.assigned().await, [(0, 10)]);
    client.coordinator.0.send_modify(|group| group.is_stuck = true);
    let mut read = client.logs.read.subscribe();
    for offset in [20, 30] {
        let position =
            proto::PartitionPosition { topic: "orders".to_owned(), partition: 0, offset };
        client.logs.read.send_modify(BTreeSet::clear);
        client.say(Message::Seek(proto::PartitionPositions { partitions: vec![position] })).await;
        client.say(Message::Commit(proto::CommitNow {})).await;
        client.coordinator.wait_for(|group| !group.commits.is_empty()).await;
        timeout(PATIENCE / 6, read.wait_for(|read| read.contains(&0))).await.unwrap().unwrap();
    }
    assert_eq!(client.coordinator.0.borrow().commits, [BTreeMap::from([(0, 20)])]);
}

#[tokio::test]
async fn the_last_commit_outlasts_a_lost_connection_and_a_new_epoch() {
    let failures = vec![ErrorCode::StaleMemberEpoch, ErrorCode::NetworkException];
    let group = Group { committed: BTreeMap::from([(0, 10)]), failures, ..group_with(&[0]) };
    let mut client = Client::subscribe(proto::OffsetReset::Earliest, group, &[]).await;
    assert_eq!(client.assigned().await, [(0, 10)]);
    let position =
        proto::PartitionPosition { topic: "orders".to_owned(), partition: 0, offset: 30 };
    client.say(Message::Seek(proto::PartitionPositions { partitions: vec![position] })).await;
    client.say(Message::Drain(proto::Drain {})).await;
    client.subscribed.await.unwrap().unwrap();
    assert_eq!(client.coordinator.0.borrow().committed, BTreeMap::from([(0, 30)]));
}
