//! A coordinator's conditional appends: in the order of the calls, never held back and never resent.

use std::sync::Arc;

use thalweg_controller_client::NodeSession;
use thalweg_proto::internal::broker::v1::CoordinatorCondition;
use thalweg_routes::{LeaderLog, RoutedOptions};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Offset, Outcome};
use tokio::time::timeout;

use crate::nodes::{PATIENCE, at};
use crate::routed::cluster::{Cluster, idempotent, numbered};

const TOPIC: &str = "__consumer_offsets";

/// With the session of a coordinator that is assigned the partition and writes nothing, so that the test can write in its name.
async fn start(brokers: i32) -> (Cluster, NodeSession) {
    let cluster = Cluster::with(brokers, &["orders", TOPIC], RoutedOptions::default()).await;
    // Nobody calls it.
    let session = cluster.seat_coordinator(TOPIC, 1).await;
    (cluster, session)
}

fn log(cluster: &Cluster) -> LeaderLog {
    LeaderLog::new(Arc::clone(&cluster.routed), at(TOPIC, 0))
}

/// Appends a number at the offset of that number. The batch is idempotent, so a lane would resend it.
fn append(cluster: &Cluster, number: i32) -> impl Future<Output = Result<(), Error>> + use<> {
    let condition = CoordinatorCondition {
        leader_epoch: cluster.true_state(TOPIC).leader_epoch.0,
        expected_end: number.into(),
        coordinator_epoch: cluster.coordinator_epoch(TOPIC),
        chain: 1,
        opens_chain: true,
    };
    let answer = log(cluster).append(condition, idempotent(TOPIC, number).batch.freeze(), PATIENCE);
    async { timeout(PATIENCE, answer).await.unwrap() }
}

#[tokio::test]
async fn appends_keep_the_order_of_the_calls_even_if_their_answers_are_not_awaited() {
    let (cluster, _session) = start(1).await;
    cluster.produce(numbered("orders", 0)).await.unwrap();
    (0..49).for_each(|number| drop(append(&cluster, number)));
    append(&cluster, 49).await.unwrap();
    // Producers share the stream, and still get their own answers.
    assert_eq!(cluster.produce(numbered("orders", 1)).await.unwrap().base_offset, Offset(1));
    assert_eq!(cluster.numbers(TOPIC, 0).await, Vec::from_iter(0..50));
    let read = log(&cluster).read(Offset(48), 1 << 20).await.unwrap();
    assert_eq!(read.concat(), cluster.real.nodes.batches(TOPIC, 0).await[48..].concat());
}

#[tokio::test]
async fn an_append_neither_follows_a_leader_hint_nor_waits_for_a_leader() {
    let (cluster, _session) = start(2).await;
    cluster.elect(TOPIC, 2).await;
    let error = append(&cluster, 0).await.unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::NotLeaderOrFollower, Outcome::NotApplied));
    cluster.announce(TOPIC, None);
    let error = append(&cluster, 0).await.unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::LeaderNotAvailable, Outcome::NotApplied));
    cluster.announce(TOPIC, Some(2));
    append(&cluster, 0).await.unwrap();
    assert_eq!(cluster.tap(2).requests::<()>("Append").len(), 1);
}

#[tokio::test]
async fn an_append_on_a_broken_stream_has_an_unknown_outcome() {
    let (cluster, _session) = start(1).await;
    cluster.tap(1).answer(false);
    let unanswered = append(&cluster, 0);
    cluster.real.nodes.until_batches(TOPIC, 0, 1).await;
    cluster.kill(1);
    cluster.revive(1);
    assert_eq!(unanswered.await.unwrap_err().outcome, Outcome::Unknown);
    cluster.tap(1).answer(true);
    append(&cluster, 1).await.unwrap();
    assert_eq!(cluster.tap(1).requests::<()>("Append").len(), 2, "the first is not sent again");
}
