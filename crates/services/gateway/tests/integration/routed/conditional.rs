//! A coordinator's conditional appends: in the order of the calls, never held back and never resent.

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::internal::broker::v1::CoordinatorCondition;
use thalweg_routes::LeaderLog;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Offset, Outcome, PartitionIndex, TopicName, TopicPartition};
use tokio::time::{sleep, timeout};

use crate::routed::cluster::{Cluster, PATIENCE, idempotent, numbered};

fn log(cluster: &Cluster) -> LeaderLog {
    let topic = TopicName::new("orders").unwrap();
    let at = TopicPartition { topic, partition: PartitionIndex(0) };
    LeaderLog::new(Arc::clone(&cluster.routed), at)
}

/// The batch is idempotent, so a lane would resend it.
fn append(cluster: &Cluster, number: i32) -> impl Future<Output = Result<(), Error>> + use<> {
    let batch = idempotent("orders", number).batch.freeze();
    let answer = log(cluster).append(CoordinatorCondition::default(), batch, PATIENCE);
    async { timeout(PATIENCE, answer).await.unwrap() }
}

#[tokio::test]
async fn appends_keep_the_order_of_the_calls_even_if_their_answers_are_not_awaited() {
    let cluster = Cluster::start(1, "orders").await;
    cluster.produce(numbered("orders", 0)).await.unwrap();
    (1..49).for_each(|number| drop(append(&cluster, number)));
    append(&cluster, 49).await.unwrap();
    // Producers share the stream, and still get their own answers.
    assert_eq!(cluster.produce(numbered("orders", 50)).await.unwrap().base_offset, Offset(50));
    assert_eq!(cluster.numbers("orders", 0), (0..=50).collect::<Vec<_>>());
    let read = log(&cluster).read(Offset(48), 1 << 20).await.unwrap();
    assert_eq!(read, cluster.logs.of("orders", 0)[48..]);
}

#[tokio::test]
async fn an_append_neither_follows_a_leader_hint_nor_waits_for_a_leader() {
    let mut cluster = Cluster::start(2, "orders").await;
    cluster.script(1).resign("orders", 0);
    cluster.script(1).point_to(2, 2);
    cluster.script(2).lead("orders", 0, 2);
    let error = append(&cluster, 0).await.unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::NotLeaderOrFollower, Outcome::NotApplied));
    cluster.announce("orders", 0, None);
    let error = append(&cluster, 1).await.unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::LeaderNotAvailable, Outcome::NotApplied));
    cluster.announce("orders", 0, Some(2));
    append(&cluster, 2).await.unwrap();
    assert_eq!(cluster.numbers("orders", 0), [2]);
}

#[tokio::test]
async fn an_append_on_a_broken_stream_has_an_unknown_outcome() {
    let mut cluster = Cluster::start(1, "orders").await;
    cluster.script(1).answer(false);
    let unanswered = append(&cluster, 0);
    while cluster.numbers("orders", 0).is_empty() {
        sleep(Duration::from_millis(1)).await;
    }
    let dead = cluster.kill(1);
    cluster.revive(dead);
    assert_eq!(unanswered.await.unwrap_err().outcome, Outcome::Unknown);
    cluster.script(1).answer(true);
    append(&cluster, 1).await.unwrap();
    assert_eq!(cluster.numbers("orders", 0), [0, 1]);
}
