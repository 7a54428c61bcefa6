//! Nodes with valid certificates that act in another role, or as another node.

use std::fmt::Debug;

use bytes::Bytes;
use thalweg_metadata_core::{Image, NodeRole};
use thalweg_metadata_feed::codec::{node_role_to_proto, uuid_to_proto};
use thalweg_metadata_feed::{Feed, FeedOptions};
use thalweg_proto::internal::broker::v1::{self as broker, broker_client::BrokerClient};
use thalweg_proto::internal::controller::v1::{self as controller, controller_client};
use thalweg_proto::internal::coordinator::v1::{self as coordinator, coordinator_client};
use thalweg_proto::internal::raft::v1::{self as raft, raft_client::RaftClient};
use thalweg_proto::internal::replication::v1::{self as replication, replication_client};
use thalweg_rpc::slices::Slices;
use thalweg_rpc::{Error, LeaderChannel, frames};
use thalweg_types::{LogIndex, NodeId};
use tokio_stream::{StreamExt as _, iter, pending};

use super::*;

const ANOTHER_CERTIFICATE: &str = "with another certificate";

#[test]
fn a_node_acts_only_in_its_role_and_under_its_own_id() {
    let test = "security::nodes::impostors";
    let Some(secrets) = Secrets::new(test) else { return };
    let shape = secrets.requiring(Shape::new(2, 2, 0).coordinators(1));
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    runtime().block_on(async {
        let gateway = secrets.dialer(Role::Gateway);
        let image = image(&gateway, &cluster).await;
        Box::pin(a_gateway_neither_votes_nor_replicates(&gateway, &cluster, &image)).await;
        Box::pin(only_coordinators_write_as_coordinators(&gateway, &cluster)).await;
        Box::pin(a_coordinator_passes_on_no_request(&secrets, &cluster)).await;
        Box::pin(a_broker_is_no_other_broker(&secrets, &cluster, &image)).await;
        Box::pin(a_voter_is_no_other_voter(&secrets, &cluster)).await;
    });
}

async fn a_gateway_neither_votes_nor_replicates(
    gateway: &Dialer,
    cluster: &Cluster,
    image: &Image,
) {
    let mut raft = RaftClient::new(channel(gateway, cluster, Party::Controller(1)));
    assert_refused(raft.vote(raft::VoteRequest::default()).await, "a gateway may not call");
    let [leader, follower] = brokers(image);
    for refusal in replicate(gateway, cluster, image, (follower, leader)).await {
        assert_refused(refusal, "a gateway may not call");
    }
    let posing = controller::RegisterNodeRequest {
        dir_id: Bytes::from_static(&[7; 16]),
        ..registration(image, follower)
    };
    let registered = controllers(gateway, cluster).register_node(posing).await;
    assert_refused(registered, "certificate is for another role");
}

async fn only_coordinators_write_as_coordinators(gateway: &Dialer, cluster: &Cluster) {
    let mut client = BrokerClient::new(channel(gateway, cluster, Party::Broker(1)));
    let condition = broker::append_request::Condition::Coordinator(Default::default());
    let append = broker::AppendRequest { condition: Some(condition), ..Default::default() };
    let answer =
        client.append(iter([append])).await.expect("an answer").into_inner().message().await;
    assert!(
        format!("{answer:?}").contains("a gateway may not append as a coordinator"),
        "{answer:?}"
    );
    let markers =
        vec![broker::MarkerWrite { coordinator_partition: Some(0), ..Default::default() }];
    let answers = client.write_markers(iter([broker::WriteMarkersRequest { markers }])).await;
    let answer = answers.expect("an answer").into_inner().message().await;
    assert!(format!("{answer:?}").contains("may not write a coordinator's marker"), "{answer:?}");
}

async fn a_coordinator_passes_on_no_request(secrets: &Secrets, cluster: &Cluster) {
    let channel = channel(&secrets.dialer(Role::Coordinator), cluster, Party::Coordinator(1));
    let list_groups = coordinator::CallRequest { api_key: 16, ..Default::default() };
    let called = coordinator_client::CoordinatorClient::new(channel).call(list_groups).await;
    assert_refused(called, "a coordinator may not pass on a client's request");
}

/// With the very key of one broker, and all that the metadata tells of the other.
async fn a_broker_is_no_other_broker(secrets: &Secrets, cluster: &Cluster, image: &Image) {
    let [own, other] = brokers(image);
    let dialer = as_party(secrets, cluster, Party::Broker(cluster.broker_with_id(own.0.into())));
    let mut client = controllers(&dialer, cluster);
    let session = |id: NodeId| (id.0, image.node(id).expect("a broker").broker_epoch.0);
    let ids =
        |(node_id, broker_epoch)| controller::AllocateProducerIdsRequest { node_id, broker_epoch };
    client.allocate_producer_ids(ids(session(own))).await.expect("it may speak for itself");

    let (node_id, broker_epoch) = session(other);
    let stop = controller::HeartbeatRequest {
        node_id,
        broker_epoch,
        want_shutdown: true,
        ..Default::default()
    };
    let hold = controller::HoldSessionRequest { node_id, broker_epoch };
    let alter = controller::AlterPartitionsRequest { node_id, broker_epoch, ..Default::default() };
    let unfit =
        controller::ReportUnfitReplicasRequest { node_id, broker_epoch, ..Default::default() };
    let starts = controller::MoveLogStartsRequest { node_id, broker_epoch, ..Default::default() };
    assert_refused(client.move_log_starts(starts).await, ANOTHER_CERTIFICATE);
    assert_refused(client.heartbeat(stop).await, ANOTHER_CERTIFICATE);
    assert_refused(client.hold_session(hold).await, ANOTHER_CERTIFICATE);
    assert_refused(client.alter_partitions(alter).await, ANOTHER_CERTIFICATE);
    assert_refused(client.report_unfit_replicas(unfit).await, ANOTHER_CERTIFICATE);
    assert_refused(client.allocate_producer_ids(ids(session(other))).await, ANOTHER_CERTIFICATE);
    assert_refused(client.register_node(registration(image, other)).await, ANOTHER_CERTIFICATE);
    for refusal in replicate(&dialer, cluster, image, (other, own)).await {
        assert_refused(refusal, ANOTHER_CERTIFICATE);
    }
    for refusal in replicate(&dialer, cluster, image, (NodeId(99), other)).await {
        assert_refused(refusal, "node 99 is not registered");
    }
}

async fn a_voter_is_no_other_voter(secrets: &Secrets, cluster: &Cluster) {
    let (first, second) = (Party::Controller(1), Party::Controller(2));
    let mut impostor = RaftClient::new(channel(&secrets.dialer(Role::Controller), cluster, first));
    let identified =
        impostor.identify(raft::IdentifyRequest {}).await.expect("an answer").into_inner();
    let peers = identified.membership.expect("a quorum").peers;
    // The envelope names the true fingerprint. Without a vote the request changes nothing.
    let envelope =
        raft::Envelope { source: Some(peers[1].clone()), target: Some(peers[0].clone()) };
    let request = raft::VoteRequest { envelope: Some(envelope), ..Default::default() };
    assert_refused(impostor.vote(request.clone()).await, ANOTHER_CERTIFICATE);
    let mut itself = RaftClient::new(channel(&as_party(secrets, cluster, second), cluster, first));
    assert_refused(itself.vote(request).await, "INVALID_REQUEST");
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, impl Into<Error>>, reason: &str) {
    let error: Error = result.map_err(Into::into).expect_err(reason);
    assert!(error.to_string().contains(reason), "{error}");
}

fn as_party(secrets: &Secrets, cluster: &Cluster, party: Party) -> Dialer {
    let kept_key = Some(key_file(cluster, party));
    let files = NodeFiles { kept_key, ..secrets.node_files(role(party).name()) };
    dialer(Node::load(role(party), files).expect("the node's own files"))
}

fn active(dialer: &Dialer, cluster: &Cluster) -> LeaderChannel {
    let address = |number| cluster.internal(Party::Controller(number)).to_string();
    let endpoints = cluster.controllers().into_iter().map(address).collect();
    thalweg_metadata_feed::controllers_through(dialer.clone(), endpoints).expect("addresses")
}

pub(super) fn controllers(
    dialer: &Dialer,
    cluster: &Cluster,
) -> controller_client::ControllerClient<LeaderChannel> {
    controller_client::ControllerClient::new(active(dialer, cluster))
}

/// Once it shows two live brokers.
async fn image(dialer: &Dialer, cluster: &Cluster) -> Arc<Image> {
    let feed = Feed::start(active(dialer, cluster), FeedOptions::default());
    while feed.image().live_brokers().count() < 2 {
        let next = LogIndex(feed.image().position().index.0 + 1);
        feed.wait_for(next).await.expect("the feed goes on");
    }
    feed.image()
}

fn brokers(image: &Image) -> [NodeId; 2] {
    image.live_brokers().map(|node| node.id).collect::<Vec<_>>().try_into().expect("two brokers")
}

/// What that broker would send again if it had missed the answer.
fn registration(image: &Image, id: NodeId) -> controller::RegisterNodeRequest {
    let node = image.node(id).expect("a broker");
    controller::RegisterNodeRequest {
        role: node_role_to_proto(NodeRole::Broker).into(),
        dir_id: uuid_to_proto(node.dir_id.0),
        incarnation: uuid_to_proto(node.incarnation.0),
        features: thalweg_metadata_feed::codec::features_to_proto(&node.features),
        ..Default::default()
    }
}

/// The first answers to a hello over frames and over gRPC.
async fn replicate(
    dialer: &Dialer,
    cluster: &Cluster,
    image: &Image,
    (follower, leader): (NodeId, NodeId),
) -> [Result<(), Error>; 2] {
    let hello = replication::Hello {
        node_id: follower.0,
        broker_epoch: i64::MAX,
        leader_id: leader.0,
        cluster_id: uuid_to_proto(image.cluster_id().expect("a cluster").0),
        ..Default::default()
    };
    let hello = replication::ReplicateRequest { hello: Some(hello), ..Default::default() };
    let party = Party::Broker(cluster.broker_with_id(leader.0.into()));
    let connection =
        frames::connect(dialer, &cluster.internal(party).to_string(), Role::Broker).await;
    let connection = connection.expect("a connection").expect("frames");
    let (mut answers, sender) = connection.split::<replication::ReplicateResponse>(1 << 20);
    tokio::spawn(sender.send_all(iter([Ok(Slices::of(&hello))]).chain(pending())));
    let framed = answers.next().await.expect("an answer").map(drop);
    let mut client = replication_client::ReplicationClient::new(channel(dialer, cluster, party));
    [framed, client.replicate(iter([hello])).await.map(drop).map_err(Error::from)]
}
