//! More members of a group behind one gateway than one connection takes calls.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use thalweg_controller_client::ControllerClient;
use thalweg_kafka::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
};
use thalweg_kafka::{ApiKey, Request};
use thalweg_proto::internal::coordinator::v1 as proto;
use thalweg_routes::{ClientRef, CoordinatorKey, CoordinatorPort as _, RoutedCoordinators};
use thalweg_rpc::{Routes, STREAMS_PER_CONNECTION_MAX, Server, ServerOptions};
use thalweg_testkit::too_slow;
use thalweg_types::Caller;
use tokio::sync::{Barrier, Semaphore};
use tokio::time::timeout;
use tonic::Status;

use crate::nodes::PATIENCE;
use crate::routed::cluster::Cluster;
use crate::routed::kafka_calls::{KafkaCalls, body};

const MEMBERS: usize = STREAMS_PER_CONNECTION_MAX as usize + 10;
const JOIN: i16 = 9;
const HEARTBEAT: i16 = 4;

/// Answers those who join when all of them are there, and everybody else at once.
struct Rebalance {
    everybody: Barrier,
    arrived: Arc<Semaphore>,
}

impl KafkaCalls for Rebalance {
    async fn call(&self, call: proto::CallRequest) -> Result<Bytes, Status> {
        Ok(match call.api_key {
            key if key == i32::from(ApiKey::JoinGroup as i16) => {
                self.arrived.add_permits(1);
                self.everybody.wait().await;
                body(JOIN, JoinGroupResponse::default())
            }
            _ => body(HEARTBEAT, HeartbeatResponse::default()),
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_wait_for_each_other_keep_nobody_out() {
    let arrived = Arc::new(Semaphore::new(0));
    let rebalance = Rebalance { everybody: Barrier::new(MEMBERS), arrived: Arc::clone(&arrived) };
    let routes = Routes::new().with(KafkaCalls::into_service(rebalance));
    let address = "127.0.0.1:0".parse().unwrap();
    let server = Server::new(ServerOptions::default()).serve(address, routes).unwrap();
    let cluster = Cluster::start(1).await;
    cluster.coordinate(7, server.local_addr().unwrap().port());
    let controller = ControllerClient::new(cluster.real.nodes.controller.clone());
    let coordinators = Arc::new(RoutedCoordinators::new(cluster.feed.clone(), controller));
    let call = |version: i16, request: Request| {
        let coordinators = Arc::clone(&coordinators);
        let client = ClientRef::new("c", "/127.0.0.1", Caller::local().into());
        tokio::spawn(async move {
            let answer = coordinators.call(CoordinatorKey::Group("g"), client, request, version);
            timeout(PATIENCE, answer)
                .await
                .unwrap_or_else(|_| too_slow("a member has no answer"))
                .unwrap()
        })
    };
    let join =
        || call(JOIN, JoinGroupRequest { group_id: "g".into(), ..Default::default() }.into());

    let mut joining: Vec<_> = (1..MEMBERS).map(|_| join()).collect();
    let all_but_one = u32::try_from(MEMBERS - 1).unwrap();
    let waiting = timeout(PATIENCE, arrived.acquire_many(all_but_one)).await;
    waiting.unwrap_or_else(|_| too_slow("not all members have arrived")).unwrap().forget();
    let heartbeat = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
    call(HEARTBEAT, heartbeat.into()).await.unwrap();
    joining.push(join());
    assert!(join_all(joining).await.iter().all(Result::is_ok));
}
