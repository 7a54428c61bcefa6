//! The clients of one day. Each has a new name, which is also its client id, does one piece of work on new connections and leaves.

use std::net::SocketAddr;

use thalweg_kafka::Message;
use thalweg_kafka::messages as k;
use thalweg_proto::admin::v1 as a;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::consumer::v1 as c;
use thalweg_proto::producer::v1 as p;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_rpc::Error;
use thalweg_testkit::wire::{Connection, commit_request};
use thalweg_types::ErrorCode;
use tonic::transport::Channel;

use crate::hostile::words::{
    CREATE_TOPICS, FETCH, LIST_OFFSETS, METADATA, end_offset_request, fetch_request,
    metadata_request, new_topic,
};
use crate::likeness::classic::{join, sync};
use crate::retries::calls::{item, retried};
use crate::retries::streams::{Member, Reader, Worker, connect, subscription};
use crate::transactions::requests::{Identity, V1, V2};

/// The one group that lasts. Transactions commit its offsets.
const LASTING_GROUP: &str = "billing";

/// What a client does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    /// Creates a topic of its name, writes to it and deletes it.
    Topic,
    /// Joins a group of its name, and leaves it.
    Group,
    Producer,
    /// Commits or aborts one transaction, with its name as the transactional id.
    Transaction,
    /// Opens a fetch session or stream, and never closes it properly.
    Reader,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Route {
    Grpc(SocketAddr),
    /// A gateway is both the leader and the coordinator.
    Kafka {
        leader: SocketAddr,
        coordinator: SocketAddr,
    },
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) name: String,
    pub(super) work: Work,
    pub(super) route: Route,
    /// A lasting topic, whose one partition the route's leader serves.
    pub(super) topic: &'static str,
    /// Chooses between two ways to do the work.
    pub(super) is_odd: bool,
}

impl Client {
    pub(super) async fn run(self) {
        let done = retried(async || match self.route {
            Route::Grpc(address) => self.over_grpc(connect(address)).await,
            Route::Kafka { leader, coordinator } => self.over_kafka(leader, coordinator).await,
        });
        done.await.unwrap_or_else(|error| panic!("{self:?}: {error:?}"));
    }

    async fn over_grpc(&self, channel: Channel) -> Result<(), Error> {
        let Self { name, topic, .. } = self;
        match self.work {
            Work::Topic => {
                let mut admin = AdminClient::new(channel.clone());
                let topics = vec![with!(a::NewTopic { name: name.clone() })];
                let created = admin.create_topics(with!(a::CreateTopicsRequest { topics })).await?;
                item(created.into_inner().topics.remove(0).error)?;
                retried(async || self.produce_over_grpc(channel.clone(), name).await).await?;
                let request = with!(a::DeleteTopicsRequest { names: vec![name.clone()] });
                item(admin.delete_topics(request).await?.into_inner().topics.remove(0).error)
            }
            Work::Group if self.is_odd => {
                // A group that the worker created would leave its configs and its dead-letter topic behind.
                let request = with!(a::ResetGroupOffsetsRequest {
                    group_id: name.clone(),
                    scopes: vec![with!(a::ResetScope { topic: (*topic).to_owned() })],
                    to: Some(a::reset_group_offsets_request::To::Latest(true)),
                    share_group: true,
                });
                let reset = AdminClient::new(channel.clone()).reset_group_offsets(request).await;
                match reset.map_err(Error::from) {
                    // The worker of an earlier attempt is still a member.
                    Err(error) if error.code == ErrorCode::NonEmptyGroup => {}
                    reset => item(reset?.into_inner().partitions.remove(0).error)?,
                }
                Ok(Worker::open(channel, name, topic).await?.until(|_| Some(())).await?)
            }
            Work::Group => {
                let start = subscription(name, topic);
                let offset_reset = c::OffsetReset::Latest.into();
                let start = c::SubscribeStart { client_id: name.clone(), offset_reset, ..start };
                let mut member = Member::open(channel, start).await?;
                let assigned = member.until(|response| match response.message? {
                    c::subscribe_response::Message::Assigned(_) => Some(()),
                    _ => None,
                });
                Ok(assigned.await?)
            }
            Work::Producer | Work::Transaction => self.produce_over_grpc(channel, topic).await,
            Work::Reader => {
                let start = c::OffsetSpec::Latest.into();
                let partitions = vec![with!(c::FetchPartition { topic: (*topic).into(), start })];
                Ok(Reader::open(channel, partitions).await.map(drop)?)
            }
        }
    }

    async fn produce_over_grpc(&self, channel: Channel, topic: &str) -> Result<(), Error> {
        let mut producer = ProducerClient::new(channel);
        let is_transactional = self.work == Work::Transaction;
        let transactional_id = if is_transactional { self.name.clone() } else { String::new() };
        let init = with!(p::InitProducerRequest { transactional_id, topics: vec![topic.into()] });
        let producer_token = producer.init_producer(init).await?.into_inner().producer_token;
        let records = vec![with!(p::Record { value: Some(self.name.clone().into()) })];
        let request = with!(p::ProduceRequest {
            topic: topic.into(),
            payload: Some(p::produce_request::Payload::Records(p::Records { records })),
            producer_token: producer_token.unwrap(),
            request_number: 1,
        });
        let producer_token = producer.produce(request).await?.into_inner().producer_token;
        if is_transactional {
            let result = if self.is_odd {
                p::TransactionResult::Abort
            } else {
                p::TransactionResult::Commit
            };
            let end = with!(p::EndTransactionRequest { producer_token, result: result.into() });
            producer.end_transaction(end).await?;
        }
        Ok(())
    }

    async fn over_kafka(&self, leader: SocketAddr, coordinator: SocketAddr) -> Result<(), Error> {
        let Self { name, topic, .. } = self;
        let open = async |address| Connection::open(address, name).await.unwrap();
        match self.work {
            Work::Topic => self.create_write_and_delete(&mut open(leader).await).await,
            Work::Group if self.is_odd => self.join_classic(&mut open(coordinator).await).await,
            Work::Group => self.join_by_heartbeat(&mut open(coordinator).await).await,
            Work::Producer => self.produce(&mut open(leader).await, topic).await,
            Work::Transaction => {
                self.transact(&mut open(leader).await, &mut open(coordinator).await).await
            }
            Work::Reader => {
                let leader = &mut open(leader).await;
                let _: k::MetadataResponse =
                    call(leader, METADATA, metadata_request(&[name])).await;
                let end: k::ListOffsetsResponse =
                    call(leader, LIST_OFFSETS, end_offset_request(topic)).await;
                let end = &end.topics[0].partitions[0];
                check(end.error_code)?;
                let fetch =
                    k::FetchRequest { session_epoch: 0, ..fetch_request(topic, end.offset) };
                let fetched: k::FetchResponse = call(leader, FETCH, fetch).await;
                check(fetched.responses[0].partitions[0].error_code)
            }
        }
    }

    async fn create_write_and_delete(&self, gateway: &mut Connection) -> Result<(), Error> {
        let mut topic = new_topic(&self.name);
        topic.replication_factor = -1;
        let create = with!(k::CreateTopicsRequest { topics: vec![topic] });
        let created: k::CreateTopicsResponse = call(gateway, CREATE_TOPICS, create).await;
        check(created.topics[0].error_code)?;
        retried(async || self.produce(gateway, &self.name).await).await?;
        let topic_names = vec![self.name.as_str().into()];
        let delete = with!(k::DeleteTopicsRequest { topic_names, timeout_ms: 60_000 });
        let deleted: k::DeleteTopicsResponse = call(gateway, 5, delete).await;
        check(deleted.responses[0].error_code)
    }

    async fn join_classic(&self, coordinator: &mut Connection) -> Result<(), Error> {
        let mut member = String::new();
        retried(async || {
            self.join_and_leave(coordinator, &mut member).await.map_err(|mut error| {
                // When the group's partition changes its leader, a member joins again, as Kafka's clients do.
                match error.code {
                    ErrorCode::UnknownMemberId => member.clear(),
                    ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => {}
                    _ => return error,
                }
                error.retriable = true;
                error
            })
        })
        .await?;
        self.commit(coordinator).await
    }

    async fn join_and_leave(
        &self,
        coordinator: &mut Connection,
        member: &mut String,
    ) -> Result<(), Error> {
        // Before version 4, a member joins in one step.
        let request =
            k::JoinGroupRequest { session_timeout_ms: 10_000, ..join(&self.name, member) };
        let joined: k::JoinGroupResponse = call(coordinator, 3, request).await;
        check(joined.error_code)?;
        *member = joined.member_id.to_string();
        let request = sync(&self.name, joined.generation_id, member, &[member]);
        check(call::<_, k::SyncGroupResponse>(coordinator, 5, request).await.error_code)?;
        let group_id = self.name.as_str().into();
        let leave = with!(k::LeaveGroupRequest { group_id, member_id: joined.member_id });
        check(call::<_, k::LeaveGroupResponse>(coordinator, 2, leave).await.error_code)
    }

    async fn join_by_heartbeat(&self, coordinator: &mut Connection) -> Result<(), Error> {
        for member_epoch in [0, -1] {
            let heartbeat = with!(k::ConsumerGroupHeartbeatRequest {
                group_id: self.name.as_str().into(),
                member_id: self.name.as_str().into(),
                member_epoch,
                rebalance_timeout_ms: 60_000,
                subscribed_topic_names: Some(vec![self.topic.into()]),
                topic_partitions: Some(Vec::new()),
            });
            let response: k::ConsumerGroupHeartbeatResponse = call(coordinator, 1, heartbeat).await;
            check(response.error_code)?;
        }
        self.commit(coordinator).await
    }

    async fn commit(&self, coordinator: &mut Connection) -> Result<(), Error> {
        let request = commit_request(&self.name, self.topic, 0..1);
        let response: k::OffsetCommitResponse = call(coordinator, 8, request).await;
        check(response.topics[0].partitions[0].error_code)
    }

    async fn produce(&self, leader: &mut Connection, topic: &str) -> Result<(), Error> {
        let producer =
            self.init(leader, with!(k::InitProducerIdRequest { transactional_id: None })).await?;
        send(leader, V2.produce, producer.produce_outside(topic, 0, &self.name)).await
    }

    /// Aborts in the first transaction protocol, or commits with an offset in the second.
    async fn transact(
        &self,
        leader: &mut Connection,
        coordinator: &mut Connection,
    ) -> Result<(), Error> {
        let producer = self.init(coordinator, Identity::new(&self.name).init(60_000)).await?;
        let versions = if self.is_odd { V1 } else { V2 };
        if versions == V1 {
            let add = producer.add_partitions(self.topic, &[0]);
            let added: k::AddPartitionsToTxnResponse = call(coordinator, 3, add).await;
            check(
                added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code,
            )?;
        } else {
            let commit = producer.commit_offset(LASTING_GROUP, self.topic, 0);
            let added: k::TxnOffsetCommitResponse = call(coordinator, V2.offsets, commit).await;
            check(added.topics[0].partitions[0].error_code)?;
        }
        send(leader, versions.produce, producer.produce(self.topic, 0, &self.name)).await?;
        let end = producer.end(versions == V2);
        check(call::<_, k::EndTxnResponse>(coordinator, versions.end, end).await.error_code)
    }

    async fn init(
        &self,
        node: &mut Connection,
        request: k::InitProducerIdRequest,
    ) -> Result<Identity, Error> {
        let response: k::InitProducerIdResponse = call(node, 4, request).await;
        check(response.error_code)?;
        let name = self.name.clone();
        Ok(Identity { name, id: response.producer_id, epoch: response.producer_epoch })
    }
}

async fn send(
    leader: &mut Connection,
    version: i16,
    request: k::ProduceRequest,
) -> Result<(), Error> {
    let response: k::ProduceResponse = call(leader, version, request).await;
    check(response.responses[0].partition_responses[0].error_code)
}

async fn call<Q: Message, A: Message>(node: &mut Connection, version: i16, request: Q) -> A {
    node.call(version, request).await.expect(Q::NAME)
}

fn check(code: i16) -> Result<(), Error> {
    if code == 0 { Ok(()) } else { Err(ErrorCode::from_code(code).unwrap().into()) }
}
