//! Asking coordinators, who may hesitate or not be there.

use std::sync::{Arc, Mutex};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, poll_immediate};
use thalweg_controller_client::ControllerClient;
use thalweg_kafka::messages::{
    HeartbeatRequest, OffsetCommitRequest, OffsetCommitResponse, offset_commit,
};
use thalweg_kafka::{Request, Response};
use thalweg_routes::{ClientRef, CoordinatorKey, CoordinatorPort, RoutedCoordinators};
use thalweg_rpc::{Error, channel};
use thalweg_types::{Caller, ErrorCode, NodeId, Outcome};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::routed::cluster::{Cluster, PATIENCE};
use crate::routed::kafka::{ask, backend_with};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_cannot_be_reached_is_not_looked_for_without_end() {
    let cluster = Cluster::start(1, "orders").await;
    // Nobody listens there.
    cluster.coordinate(7, 1);
    let controller = ControllerClient::new(channel("127.0.0.1:1").unwrap());
    let coordinators = RoutedCoordinators::new(cluster.feed(), controller);
    let client =
        ClientRef { id: "c".into(), host: "/127.0.0.1".into(), caller: Caller::local().into() };
    let request = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
    let asked =
        timeout(PATIENCE, coordinators.call(CoordinatorKey::Group("g"), client, request.into(), 4));
    let error = asked.await.expect("it takes less").unwrap_err();
    assert_eq!(
        (error.code, error.outcome),
        (ErrorCode::CoordinatorNotAvailable, Outcome::NotApplied)
    );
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
    let cluster = Cluster::start(1, "orders").await;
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
