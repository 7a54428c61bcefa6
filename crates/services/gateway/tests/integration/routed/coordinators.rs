//! Asking coordinators, who may hesitate or not be there.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, poll_immediate};
use thalweg_controller_client::ControllerClient;
use thalweg_kafka::messages::{
    EndTxnRequest, EndTxnResponse, HeartbeatRequest, InitProducerIdRequest, InitProducerIdResponse,
    ListGroupsRequest, ListTransactionsRequest, OffsetCommitRequest, OffsetCommitResponse,
    offset_commit,
};
use thalweg_kafka::{ApiKey, Reply, Request, Response};
use thalweg_metadata_core::Record;
use thalweg_proto::internal::coordinator::v1::CallRequest;
use thalweg_routes::{ClientRef, CoordinatorKey, CoordinatorPort, RoutedCoordinators};
use thalweg_rpc::{Error, Routes, Server, ServerOptions};
use thalweg_types::{Caller, ErrorCode, NodeId, Outcome};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::nodes::PATIENCE;
use crate::routed::cluster::Cluster;
use crate::routed::kafka::{ask, backend_with};
use crate::routed::kafka_calls::{KafkaCalls, body};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_cannot_be_reached_is_not_looked_for_without_end() {
    let cluster = Cluster::start(1).await;
    // Nobody listens there.
    cluster.coordinate(7, 1);
    let controller = ControllerClient::new(cluster.real.nodes.controller.clone());
    let coordinators = RoutedCoordinators::new(cluster.feed.clone(), controller);
    let client = ClientRef::new("c", "/127.0.0.1", Caller::local().into());
    let request = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
    let asked =
        timeout(PATIENCE, coordinators.call(CoordinatorKey::Group("g"), client, request.into(), 4));
    let error = asked.await.expect("it takes less").unwrap_err();
    assert_eq!(
        (error.code, error.outcome),
        (ErrorCode::CoordinatorNotAvailable, Outcome::NotApplied)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_live_coordinator_lists_fail_unless_there_is_nothing_to_list() {
    let cluster = Cluster::start(1).await;
    let controller = ControllerClient::new(cluster.real.nodes.controller.clone());
    let coordinators = Arc::new(RoutedCoordinators::new(cluster.feed.clone(), controller));
    let backend = backend_with(&cluster, coordinators);
    let code = async |request: Request| match ask(&backend, 0, request).await {
        Reply::Response(Response::ListGroups(answer)) => answer.error_code,
        Reply::Response(Response::ListTransactions(answer)) => answer.error_code,
        other => panic!("{other:?}"),
    };
    assert_eq!(code(ListGroupsRequest::default().into()).await, ErrorCode::None.code());

    cluster.coordinate(7, 1);
    cluster.coordinate_transactions(7);
    cluster.publish(vec![Record::NodeFenced { node_id: NodeId(7) }]);
    let unavailable = ErrorCode::CoordinatorNotAvailable.code();
    assert_eq!(code(ListGroupsRequest::default().into()).await, unavailable);
    assert_eq!(code(ListTransactionsRequest::default().into()).await, unavailable);
}

/// A coordinator that answers with these codes, the last one first.
struct Scripted(Arc<Mutex<Vec<ErrorCode>>>);

impl KafkaCalls for Scripted {
    async fn call(&self, call: CallRequest) -> Result<Bytes, tonic::Status> {
        let error_code = self.0.lock().unwrap().pop().unwrap().code();
        Ok(if call.api_key == i32::from(ApiKey::EndTxn as i16) {
            body(5, EndTxnResponse { error_code, ..Default::default() })
        } else {
            body(5, InitProducerIdResponse { error_code, ..Default::default() })
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_a_replaced_coordinator_may_have_stored_gets_no_definite_refusal() {
    use ErrorCode::{CoordinatorLoadInProgress, NotCoordinator, ProducerFenced};
    let script = Arc::new(Mutex::new(Vec::new()));
    let routes = Routes::new().with(Scripted(Arc::clone(&script)).into_service());
    let address = "127.0.0.1:0".parse().unwrap();
    let server = Server::new(ServerOptions::default()).serve(address, routes).unwrap();
    let cluster = Cluster::start(1).await;
    cluster.coordinate(7, server.local_addr().unwrap().port());
    let controller = ControllerClient::new(cluster.real.nodes.controller.clone());
    let coordinators = Arc::new(RoutedCoordinators::new(cluster.feed.clone(), controller));
    let backend = backend_with(&cluster, coordinators);
    let code = async |request: Request, codes: &[ErrorCode]| {
        *script.lock().unwrap() = codes.iter().rev().copied().collect();
        let code = match ask(&backend, 5, request).await {
            Reply::Response(Response::EndTxn(answer)) => answer.error_code,
            Reply::Response(Response::InitProducerId(answer)) => answer.error_code,
            other => panic!("{other:?}"),
        };
        ErrorCode::from_code(code).unwrap()
    };
    let init = || {
        InitProducerIdRequest { transactional_id: Some("t".into()), ..Default::default() }.into()
    };
    let end = EndTxnRequest { transactional_id: "t".into(), ..Default::default() }.into();
    cluster.coordinate_transactions(7);
    assert_eq!(code(init(), &[CoordinatorLoadInProgress]).await, CoordinatorLoadInProgress);
    let moved = [NotCoordinator, CoordinatorLoadInProgress, ErrorCode::None];
    assert_eq!(code(init(), &moved).await, ErrorCode::None);
    assert_eq!(code(end, &[NotCoordinator, ProducerFenced]).await, NotCoordinator);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_to_a_coordinator_that_stands_still_ends_when_that_is_replaced() {
    // It accepts connections and says nothing.
    let still = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let cluster = Cluster::start(1).await;
    cluster.coordinate(7, still.local_addr().unwrap().port());
    cluster.coordinate_transactions(7);
    let controller = ControllerClient::new(cluster.real.nodes.controller.clone());
    let coordinators = RoutedCoordinators::new(cluster.feed.clone(), controller);
    let (key, end) = (CoordinatorKey::Transaction("t"), EndTxnRequest::default().into());
    let replacing = async {
        let connection = still.accept().await.unwrap();
        cluster.publish(vec![Record::NodeFenced { node_id: NodeId(7) }]);
        connection
    };

    let (answer, _open) =
        tokio::join!(coordinators.call(key, ClientRef::of_node("c"), end, 5), replacing);

    let error = answer.unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::CoordinatorNotAvailable, Outcome::Unknown));
}

/// A coordinator that answers commits when it is told to.
struct Hesitant {
    committed: Mutex<Vec<i64>>,
    answers: Semaphore,
}

impl CoordinatorPort for Hesitant {
    fn call(
        &self,
        _key: CoordinatorKey<'_>,
        _client: ClientRef,
        request: Request,
        _version: i16,
    ) -> BoxFuture<'_, Result<Response, Error>> {
        async move {
            let Request::OffsetCommit(request) = request else { panic!("{request:?}") };
            let offset = request.topics[0].partitions[0].committed_offset;
            self.committed.lock().unwrap().push(offset);
            self.answers.acquire().await.unwrap().forget();
            Ok(OffsetCommitResponse::default().into())
        }
        .boxed()
    }

    fn call_each(
        &self,
        _client: ClientRef,
        _request: Request,
        _version: i16,
    ) -> BoxFuture<'_, Vec<(NodeId, Result<Response, Error>)>> {
        std::future::ready(Vec::new()).boxed()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_is_not_overtaken_by_the_next_one_of_the_same_consumer() {
    let cluster = Cluster::start(1).await;
    let coordinator =
        Arc::new(Hesitant { committed: Mutex::default(), answers: Semaphore::new(0) });
    let backend = backend_with(&cluster, Arc::<Hesitant>::clone(&coordinator));
    let commit = |committed_offset| {
        let partition =
            offset_commit::OffsetCommitRequestPartition { committed_offset, ..Default::default() };
        let topic = offset_commit::OffsetCommitRequestTopic {
            name: "orders".into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request =
            OffsetCommitRequest { group_id: "g".into(), topics: vec![topic], ..Default::default() };
        Box::pin(ask(&backend, 8, request))
    };
    let (mut first, mut second) = (commit(100), commit(110));
    assert!(poll_immediate(&mut first).await.is_none());
    assert!(poll_immediate(&mut second).await.is_none());
    assert_eq!(*coordinator.committed.lock().unwrap(), [100]);
    coordinator.answers.add_permits(2);
    first.await;
    second.await;
    assert_eq!(*coordinator.committed.lock().unwrap(), [100, 110]);
}
