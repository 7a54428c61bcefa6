//! The coordinator service between the wire and its cores: which partitions it takes, where its markers go, and what other nodes answer.

use std::net::SocketAddr;
use std::time::Duration;

use thalweg_kafka::Message;
use thalweg_kafka::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    DescribeTransactionsResponse, EndTxnResponse, FindCoordinatorResponse, InitProducerIdRequest,
    InitProducerIdResponse, ListTransactionsRequest, ListTransactionsResponse, OffsetFetchResponse,
    TxnOffsetCommitResponse,
};
use thalweg_testkit::cluster::get;
use thalweg_testkit::network::Party;
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Cluster, Server, Shape, finish, wait_until};
use thalweg_types::ErrorCode;

use super::requests::{Identity, V1, V2, Versions, fetch_offset, is_early};

const TIMEOUT_MS: i32 = 60_000;

/// With two partitions and two coordinators, each coordinator has one of these groups.
const GROUPS: [&str; 2] = ["a", "b"];

struct Node(Connection);

impl Node {
    async fn at(address: SocketAddr) -> Self {
        Self(Connection::open(address, "coordinators").await.expect("the node listens"))
    }

    async fn call<A: Message>(&mut self, version: i16, request: impl Message) -> A {
        self.0.call(version, request).await.expect("an answer")
    }

    /// Repeats a call for as long as `is_done` says no, within bounds.
    async fn until<A: Message + std::fmt::Debug>(
        &mut self,
        version: i16,
        request: impl Message + Clone,
        is_done: impl Fn(&A) -> bool,
    ) -> A {
        let mut answer = self.call(version, request.clone()).await;
        for _ in 0..1_000 {
            if is_done(&answer) {
                return answer;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
            answer = self.call(version, request.clone()).await;
        }
        panic!("still {answer:?}");
    }

    async fn init(&mut self, name: &str) -> Identity {
        let new = Identity::new(name);
        let is_found = |it: &FindCoordinatorResponse| it.coordinators[0].error_code == 0;
        self.until(4, new.find(), is_found).await;
        let is_given = |it: &InitProducerIdResponse| it.error_code == 0;
        let given = self.until(5, new.init(TIMEOUT_MS), is_given).await;
        new.with_id(given.producer_id).with_epoch(given.producer_epoch)
    }

    async fn add(&mut self, version: i16, request: AddPartitionsToTxnRequest) -> Vec<ErrorCode> {
        let answer: AddPartitionsToTxnResponse = self.call(version, request).await;
        let topics = answer.results_by_topic_v3_and_below.into_iter();
        let partitions = topics.flat_map(|topic| topic.results_by_partition);
        partitions.map(|partition| code(partition.partition_error_code)).collect()
    }

    async fn commit_offset(
        &mut self,
        versions: Versions,
        producer: &Identity,
        group: &str,
        offset: i64,
    ) -> ErrorCode {
        let error = |it: &TxnOffsetCommitResponse| it.topics[0].partitions[0].error_code;
        let request = producer.commit_offset(group, "t", offset);
        code(error(&self.until(versions.offsets, request, |it| !is_early(error(it))).await))
    }

    async fn commit(&mut self, versions: Versions, producer: &Identity) {
        let is_answered = |it: &EndTxnResponse| !is_early(it.error_code);
        let ended = self.until(versions.end, producer.end(true), is_answered).await;
        assert_eq!(code(ended.error_code), ErrorCode::None);
    }

    /// Waits until no transaction is about to change it.
    async fn stable_offset(&mut self, group: &str) -> i64 {
        let is_stable = |it: &OffsetFetchResponse| {
            it.error_code == 0 && it.topics[0].partitions[0].error_code == 0
        };
        let fetched = self.until(7, fetch_offset(group, "t", true), is_stable).await;
        fetched.topics[0].partitions[0].committed_offset
    }

    async fn await_state(&mut self, producer: &Identity, state: &str) {
        let has_it =
            |it: &DescribeTransactionsResponse| it.transaction_states[0].transaction_state == state;
        self.until(0, producer.describe(), has_it).await;
    }
}

fn code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("a known code")
}

fn standalone(test: &str) -> Option<Server> {
    let server = Server::start_with(test, &[("broker.transactions_topic_partitions", "2")])?;
    finish(&mut server.command(&["topic", "create", "t"]), b"").expect_success();
    Some(server)
}

#[tokio::test]
async fn a_transaction_takes_only_partitions_that_its_markers_can_reach() {
    use ErrorCode::{InvalidTopicException, OperationNotAttempted, UnknownTopicOrPartition};
    let Some(server) = standalone("the partitions of a transaction") else { return };
    let mut node = Node::at(server.kafka()).await;
    let producer = node.init("p").await;
    for (topic, partition, refused) in [
        ("t", 1, UnknownTopicOrPartition),
        ("t", -1, UnknownTopicOrPartition),
        ("missing", 0, UnknownTopicOrPartition),
        ("no/name", 0, UnknownTopicOrPartition),
        ("__transaction_state", 0, InvalidTopicException),
        ("__consumer_offsets", 0, InvalidTopicException),
        ("__audit", 0, InvalidTopicException),
    ] {
        let mut request = producer.add_partitions("t", &[0]);
        let more = producer.add_partitions(topic, &[partition]).v3_and_below_topics;
        request.v3_and_below_topics.extend(more);
        assert_eq!(node.add(3, request).await, [OperationNotAttempted, refused], "{topic}");
    }
    node.await_state(&producer, "Empty").await;

    // The marker for a topic that was deleted meanwhile is given up.
    assert_eq!(node.add(3, producer.add_partitions("t", &[0])).await, [ErrorCode::None]);
    finish(&mut server.command(&["topic", "delete", "t"]), b"").expect_success();
    node.commit(V1, &producer).await;
    node.await_state(&producer, "CompleteCommit").await;
    wait_until("the metrics show the idle coordinator", || {
        let metrics = get(server.http(), "/metrics").expect("the node answers");
        ["transactional_ids 1", "transactions_ending 0", "transactions_committed_total 1"]
            .iter()
            .all(|line| metrics.contains(&format!("thalweg_coordinator_{line}\n")))
    });
}

#[tokio::test]
async fn a_producer_gets_codes_that_its_version_knows_and_no_call_of_nodes() {
    let Some(server) = standalone("the versions of a producer") else { return };
    let mut node = Node::at(server.kafka()).await;
    let fenced = node.init("p").await;
    node.init("p").await;
    let codes = [
        node.add(1, fenced.add_partitions("t", &[0])).await[0],
        node.add(2, fenced.add_partitions("t", &[0])).await[0],
    ];
    assert_eq!(codes, [ErrorCode::InvalidProducerEpoch, ErrorCode::ProducerFenced]);

    let new = || Identity::new("q").init(TIMEOUT_MS);
    for (request, refused) in [
        (InitProducerIdRequest { producer_id: 7, ..new() }, ErrorCode::InvalidRequest),
        (InitProducerIdRequest { keep_prepared_txn: true, ..new() }, ErrorCode::UnsupportedVersion),
        (
            InitProducerIdRequest { enable_2_pc: true, ..new() },
            ErrorCode::TransactionalIdAuthorizationFailed,
        ),
    ] {
        let answer: InitProducerIdResponse = node.call(6, request).await;
        assert_eq!((code(answer.error_code), answer.producer_id), (refused, -1));
    }
    let of_nodes = node.0.call(4, AddPartitionsToTxnRequest::default()).await;
    of_nodes.map(|_: AddPartitionsToTxnResponse| ()).expect_err("the connection is closed");
}

#[tokio::test]
async fn offsets_follow_their_transaction_whichever_coordinator_has_the_group() {
    let shape = Shape::new(1, 1, 1)
        .coordinators(2)
        .with("broker.offsets_topic_partitions", "2")
        .with("broker.transactions_topic_partitions", "2");
    let Some(mut cluster) = Cluster::start("offsets at two coordinators", &shape) else { return };
    finish(&mut cluster.command(&["topic", "create", "t"]), b"").expect_success();
    let mut gateway = Node::at(cluster.gateway_kafka(1)).await;
    let producer = gateway.init("p").await;

    // In the first protocol, the producer must add each group itself.
    for group in GROUPS {
        let unadded = gateway.commit_offset(V1, &producer, group, 1).await;
        assert_eq!(unadded, ErrorCode::TransactionAbortable);
        let added: AddOffsetsToTxnResponse = gateway.call(4, producer.add_group(group)).await;
        assert_eq!(code(added.error_code), ErrorCode::None);
        assert_eq!(gateway.commit_offset(V1, &producer, group, 1).await, ErrorCode::None);
    }
    gateway.commit(V1, &producer).await;
    // The second protocol needs an epoch of its own, or its offsets could join the transaction that is still ending.
    let producer = gateway.init("p").await;

    // An operator's abort drops pending offsets and fences the producer.
    for group in GROUPS {
        assert_eq!(gateway.commit_offset(V2, &producer, group, 2).await, ErrorCode::None);
    }
    finish(&mut cluster.command(&["txn", "abort", "p", "--accept-data-loss"]), b"")
        .expect_success();
    for group in GROUPS {
        assert_eq!(gateway.stable_offset(group).await, 1);
        let late = gateway.commit_offset(V2, &producer, group, 2).await;
        assert_eq!(late, ErrorCode::InvalidProducerEpoch);
    }

    // A broker relays as a gateway does.
    let mut broker = Node::at(cluster.kafka(1)).await;
    let ended: EndTxnResponse = broker.call(5, producer.end(true)).await;
    assert_eq!(code(ended.error_code), ErrorCode::ProducerFenced);
    for node in [&mut broker, &mut gateway] {
        let listed: ListTransactionsResponse =
            node.call(2, ListTransactionsRequest::default()).await;
        assert_eq!((listed.error_code, listed.transaction_states.len()), (0, 1));
    }

    // Pending offsets outlive their coordinator.
    let producer = gateway.init("p").await;
    for group in GROUPS {
        assert_eq!(gateway.commit_offset(V2, &producer, group, 3).await, ErrorCode::None);
    }
    cluster.kill(Party::Coordinator(1));
    gateway.commit(V2, &producer).await;
    for group in GROUPS {
        assert_eq!(gateway.stable_offset(group).await, 3);
    }
}
