//! The real rules of groups, hosted in memory. The world judges every offset that they store.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_group_core::request::ListGroups;
use thalweg_group_core::response::ListedGroups;
use thalweg_group_core::{
    self as groups, GroupCall, GroupConfig, Groups, Now, Token, TopicFacts, Topics,
};
use thalweg_kafka::{Request, Response};
use thalweg_kafka_coordination::{Cores, answer_group_call, answer_transaction_call};
use thalweg_routes::{ClientRef, CoordinatorKey, CoordinatorPort};
use thalweg_rpc::Error;
use thalweg_txn_core::{self as transactions, Producer, Refusal};
use thalweg_types::{
    ErrorCode, GroupId, Moment, NodeId, Offset, Timestamp, TopicId, TopicName, TopicPartition,
    TransactionProtocol, TransactionalId, Uuid,
};

use super::processors;
use super::report::Event;
use super::world::{Outage, SharedWorld, TOPICS, World};

pub(super) struct Coordinator {
    world: SharedWorld,
    core: Mutex<Groups>,
}

/// One gateway's way to the coordinator.
pub(super) struct Line(pub(super) Arc<Coordinator>, pub(super) Outage);

struct Asking<'a>(&'a Coordinator, groups::Client);

impl Coordinator {
    pub(super) fn new(world: SharedWorld) -> Self {
        let config = GroupConfig { consumer_heartbeat_interval_ms: 1_000, ..Default::default() };
        let mut core = Groups::new(config);
        let locked = world.lock();
        core.start(&*locked, now(&locked));
        drop(locked);
        Self { world, core: Mutex::new(core) }
    }

    pub(super) fn advance(&self) {
        let world = &mut *self.world.lock();
        self.core.lock().handle_metadata(world, now(world));
        self.core.lock().handle_deadline(world, now(world));
        if world.ledger.advance() {
            world.report.meet(Event::TimedOut);
        }
        self.write_markers(world);
    }

    fn write_markers(&self, world: &mut World) {
        for marker in std::mem::take(&mut world.ledger.markers) {
            let client = groups::Client { id: "".into(), host: "".into(), claim: None };
            self.decide(world, client, groups::Request::WriteMarker(marker));
        }
    }

    /// The consumer protocol answers every call at once.
    fn decide(
        &self,
        world: &mut World,
        client: groups::Client,
        request: groups::Request,
    ) -> groups::Response {
        let call = GroupCall { token: Token(0), client, fresh: Uuid::ZERO, request };
        let mut effects = self.core.lock().handle(call, world, now(world));
        for record in effects.records {
            let groups::Record::Offset(key, Some(stored)) = record else { continue };
            let (partition, offset) = (key.partition.0 as usize, stored.offset.0);
            match key.group.as_str() {
                processors::GROUP => world.ledger.offsets[partition] = offset,
                group => world.commit(group, partition, offset),
            }
        }
        effects.answers.pop().unwrap().1
    }
}

fn now(world: &World) -> Now {
    let ms = world.began.elapsed().as_millis();
    Now::assumed(Moment(ms as u64), Timestamp(ms as i64))
}

impl CoordinatorPort for Line {
    fn call<'a>(
        &'a self,
        _: CoordinatorKey<'a>,
        client: ClientRef,
        request: Request,
        version: i16,
    ) -> BoxFuture<'a, Result<Response, Error>> {
        let client = groups::Client { id: "".into(), host: "".into(), claim: client.claim };
        let Self(coordinator, outage) = self;
        let world = &coordinator.world;
        Box::pin(async move {
            outage.travel(world).await;
            if matches!(request, Request::DescribeTransactions(_)) {
                return Err(ErrorCode::TransactionalIdNotFound.into());
            }
            let answer = world.lock().ledger.answer(&request);
            coordinator.write_markers(&mut world.lock());
            let is_lost = (answer.is_some() || matches!(request, Request::TxnOffsetCommit(_)))
                && world.lock().dice.one_in(30);
            let asking = Asking(coordinator, client);
            let response = match answer {
                Some(response) => response,
                None if matches!(request, Request::TxnOffsetCommit(_)) => {
                    Box::pin(answer_transaction_call(&asking, version, request)).await.unwrap()
                }
                None => Box::pin(answer_group_call(&asking, version, request)).await.unwrap(),
            };
            outage.travel(world).await;
            if is_lost {
                world.lock().report.meet(Event::AnswerLost);
                return Err(ErrorCode::NetworkException.into());
            }
            Ok(response)
        })
    }

    fn call_each(
        &self,
        _: ClientRef,
        _: Request,
        _: i16,
    ) -> BoxFuture<'_, Vec<(NodeId, Result<Response, Error>)>> {
        unreachable!()
    }
}

impl Topics for World {
    fn topic(&self, name: &str) -> Option<TopicFacts> {
        let topic = TOPICS.iter().position(|it| *it == name)?;
        let partitions = self.topics[topic].partition_count as i32;
        (partitions > 0).then(|| TopicFacts { id: self.id_of(topic, 0).topic_id, partitions })
    }

    fn name_of(&self, id: TopicId) -> Option<TopicName> {
        let name =
            TOPICS.into_iter().find(|name| self.topic(name).is_some_and(|it| it.id == id))?;
        TopicName::new(name).ok()
    }

    /// No member has a pattern.
    fn for_each_name(&self, _: &mut dyn FnMut(&TopicName)) {}
}

impl Cores for Asking<'_> {
    async fn ask_group(&self, group: &str, request: groups::Request) -> groups::Response {
        let mut world = self.0.world.lock();
        if let groups::Request::FetchOffsets(fetch) = &request
            && let Some(work) = world.groups.get_mut(group)
        {
            for partition in fetch.topics.iter().flatten().flat_map(|topic| &topic.partitions) {
                work.assignments[partition.0 as usize] += 1;
            }
        }
        self.0.decide(&mut world, self.1.clone(), request)
    }

    fn topic(&self, name: &str) -> Option<TopicFacts> {
        self.0.world.lock().topic(name)
    }

    fn offsets_partition(&self, _: &str) -> Option<TopicPartition> {
        let topic = TopicName::new(thalweg_types::OFFSETS_TOPIC).unwrap();
        Some(TopicPartition { topic, partition: thalweg_types::PartitionIndex(0) })
    }

    async fn verify(
        &self,
        id: TransactionalId,
        producer: Producer,
        _: TopicPartition,
        _: TransactionProtocol,
    ) -> Result<(), ErrorCode> {
        self.0.world.lock().ledger.enter(id.as_str(), producer.epoch)
    }

    // Members need none of the rest.

    async fn ask_groups(
        &self,
        _: Vec<GroupId>,
        _: fn(Vec<GroupId>) -> groups::Request,
    ) -> Vec<groups::Response> {
        unreachable!()
    }

    async fn list_groups(&self, _: ListGroups) -> ListedGroups {
        unreachable!()
    }

    fn group_operations(&self, _: bool) -> i32 {
        unreachable!()
    }

    async fn log_end(&self, _: TopicPartition) -> Option<Offset> {
        unreachable!()
    }

    async fn make_offsets_topic(&self) -> i32 {
        unreachable!()
    }

    async fn ask_transaction(&self, _: transactions::Request) -> transactions::Response {
        unreachable!()
    }

    async fn describe_transactions(
        &self,
        _: Vec<TransactionalId>,
    ) -> Vec<(TransactionalId, Result<transactions::response::Described, Refusal>)> {
        unreachable!()
    }

    async fn list_transactions(
        &self,
        _: transactions::request::List,
    ) -> Result<transactions::response::Listed, ErrorCode> {
        unreachable!()
    }
}
