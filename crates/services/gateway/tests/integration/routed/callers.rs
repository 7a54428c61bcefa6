//! The caller of a request, over both protocols: it reaches the coordinator, and its listener selects the nodes that are shown.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_controller_client::ControllerClient;
use thalweg_gateway::GatewayOptions;
use thalweg_kafka::messages::{HeartbeatRequest, MetadataRequest};
use thalweg_kafka::{Reply, Response};
use thalweg_metadata_core::NodeRole;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::internal::coordinator::v1::CallRequest;
use thalweg_routes::{NoCoordinators, RoutedCoordinators, wire};
use thalweg_rpc::{Error, Routes, Server, ServerHandle, ServerOptions};
use thalweg_types::{Caller, Identity};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt as _;

use crate::edge::rig::gateway;
use crate::nodes::PATIENCE;
use crate::routed::cluster::Cluster;
use crate::routed::kafka::{ask_as, backend_with};
use crate::routed::kafka_calls::KafkaCalls;

/// A coordinator that reports the caller of each call and rejects the call.
struct Recorder(mpsc::UnboundedSender<Arc<Caller>>);

impl KafkaCalls for Recorder {
    async fn call(&self, call: CallRequest) -> Result<Bytes, tonic::Status> {
        let _ = self.0.send(wire::client::decode(&call)?.caller);
        Err(Error::invalid_request("recorded").into())
    }
}

struct Rig {
    cluster: Cluster,
    coordinators: Arc<RoutedCoordinators>,
    callers: mpsc::UnboundedReceiver<Arc<Caller>>,
    _server: ServerHandle,
}

impl Rig {
    async fn start() -> Self {
        let cluster = Cluster::start(1).await;
        let (recorder, callers) = mpsc::unbounded_channel();
        let routes = Routes::new().with(KafkaCalls::into_service(Recorder(recorder)));
        let address = "127.0.0.1:0".parse().unwrap();
        let server = Server::new(ServerOptions::default()).serve(address, routes).unwrap();
        let address = server.local_addr().unwrap();
        cluster.coordinate(7, address.port());
        let client = ControllerClient::new(cluster.real.nodes.controller.clone());
        let coordinators = Arc::new(RoutedCoordinators::new(cluster.feed.clone(), client));
        Self { cluster, coordinators, callers, _server: server }
    }

    async fn next_caller(&mut self) -> Arc<Caller> {
        timeout(PATIENCE, self.callers.recv()).await.unwrap().unwrap()
    }
}

#[tokio::test]
async fn a_kafka_caller_reaches_the_coordinator() {
    let mut rig = Rig::start().await;
    let backend = backend_with(&rig.cluster, Arc::clone(&rig.coordinators) as _);
    let identity = Identity::user("ada");
    let caller = Caller { listener: "outside".into(), peer: "127.0.0.1:5".parse().ok(), identity };
    let request = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
    ask_as(caller.clone(), &backend, 4, request).await;
    assert_eq!(*rig.next_caller().await, caller);
}

#[tokio::test]
async fn a_grpc_caller_reaches_the_coordinator() {
    let mut rig = Rig::start().await;
    let Cluster { real, feed, routed, .. } = &rig.cluster;
    let options = GatewayOptions { lag_interval: Duration::ZERO, ..Default::default() };
    let (_gateway, channel, _) =
        gateway(&real.nodes, feed.clone(), routed.clone(), rig.coordinators.clone(), options).await;

    let request = admin::DeleteGroupsRequest { group_ids: vec!["g".into()] };
    admin::admin_client::AdminClient::new(channel.clone()).delete_groups(request).await.unwrap();
    let caller = rig.next_caller().await;
    assert_eq!((&*caller.listener, &*caller.identity.principal), ("public", "User:ANONYMOUS"));
    assert!(caller.peer.unwrap().ip().is_loopback());

    let mut client = consumer::consumer_client::ConsumerClient::new(channel);
    let request = consumer::CommittedOffsetsRequest { group_id: "g".into(), ..Default::default() };
    client.committed_offsets(request).await.unwrap_err();
    assert_eq!(rig.next_caller().await, caller);

    let start = consumer::SubscribeStart {
        group_id: "g".into(),
        topics: vec!["orders".into()],
        ..Default::default()
    };
    let message = Some(consumer::subscribe_request::Message::Start(start));
    let requests = tokio_stream::once(consumer::SubscribeRequest { message });
    let _stream = client.subscribe(requests.chain(tokio_stream::pending())).await;
    assert_eq!(rig.next_caller().await, caller);
}

#[tokio::test]
async fn metadata_shows_the_nodes_of_the_listener_that_was_asked() {
    let cluster = Cluster::start(1).await;
    cluster.register(50, 1, NodeRole::Gateway);
    let backend = backend_with(&cluster, Arc::new(NoCoordinators));
    for (listener, is_shown) in [("kafka", false), ("internal", true)] {
        let caller = Caller::anonymous(listener, None);
        let reply = ask_as(caller, &backend, 12, MetadataRequest::default()).await;
        let Reply::Response(Response::Metadata(answer)) = reply else { panic!("{reply:?}") };
        assert_eq!(
            answer.brokers.iter().any(|node| (&*node.host, node.port) == ("127.0.0.1", 1)),
            is_shown
        );
    }
}
