//! X4 to X7: markers end transactions once they are committed, and every replica shows readers the same.

use thalweg_routes::{OffsetQuery, ProducerFilter};
use thalweg_types::TransactionResult::{Abort, Commit};
use tokio::time::timeout;

use super::*;

/// Long enough for a wrong answer to arrive on most machines.
const A_WHILE: Duration = Duration::from_millis(100);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_stop_at_an_open_transaction_and_get_the_aborted_ranges_of_what_they_read() {
    let cluster = Cluster::start(1).await;
    let (one, other) = (Producer::v2(1), Producer::v1(2));
    cluster.plain("orders").await;
    assert_eq!((cluster.begin(one, 0).await, cluster.begin(other, 0).await), (1, 2));
    cluster.end(other, Abort).await.unwrap();
    let held = cluster.read_now(0).await;
    assert_eq!((held.last_stable_offset, held.high_watermark), (Offset(1), Offset(4)));
    assert_eq!((held.end_offset(), held.aborted), (Some(Offset(1)), vec![]));
    let TopicPartition { topic, partition } = at("orders");
    let committed = IsolationLevel::ReadCommitted;
    let latest = cluster.routed.list_offset(topic, partition, OffsetQuery::Latest, committed);
    assert_eq!(latest.await.unwrap().unwrap().offset, Offset(1));
    assert_eq!(cluster.metric(1, "open_transactions"), 1.0);
    assert_eq!(cluster.metric(1, "last_stable_lag_records_max"), 3.0);

    let mut waiting = cluster.read(1, 1 << 20, PATIENCE).boxed();
    assert!(timeout(A_WHILE, &mut waiting).await.is_err());
    let age = cluster.metric(1, "oldest_open_transaction_seconds");
    assert!((0.05..PATIENCE.as_secs_f64()).contains(&age), "{age}");
    cluster.end(one, Abort).await.unwrap();
    let woken = timeout(PATIENCE / 2, waiting).await.expect("the marker wakes it");
    assert_eq!(woken.aborted, [one.aborted(1, 4), other.aborted(2, 3)]);

    assert_eq!(cluster.read(1, 1, Duration::ZERO).await.aborted, [one.aborted(1, 4)], "one batch");
    assert_eq!(cluster.read_now(2).await.aborted, [other.aborted(2, 3)]);
    let uncommitted = cluster.rig.fetch(1, cluster.rig.reading(1, "orders", 0, false)).await;
    assert_eq!(uncommitted.unwrap().aborted, []);
    assert_eq!(cluster.metric(1, "oldest_open_transaction_seconds"), 0.0);
    assert_eq!(cluster.metric(1, "markers_total{result=\"abort\"}"), 2.0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_marker_is_recognised_and_a_late_one_spares_the_next_transaction() {
    let cluster = Cluster::start(1).await;
    let producer = Producer::v2(1);
    cluster.begin(producer, 0).await;
    for _ in 0..2 {
        cluster.end(producer, Commit).await.unwrap();
        assert_eq!(cluster.log_end(1, "orders"), 2);
    }
    cluster.begin(producer.in_epoch(1), 0).await;
    assert_eq!(refusal(cluster.end(producer, Commit).await), ErrorCode::InvalidProducerEpoch);
    assert_eq!(cluster.read_now(0).await.last_stable_offset, Offset(2));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_current_coordinator_commits_and_an_operator_may_only_abort() {
    let mut cluster = Cluster::start(1).await;
    let producer = Producer::v2(1);
    cluster.begin(producer, 0).await;
    let of_former = cluster.marker(producer, Commit);
    let successor = register_coordinator(&cluster.rig, 2).await;
    std::mem::replace(&mut cluster.coordinator, successor).leave().await;
    let is_replaced = || cluster.coordinator_epoch() > of_former.coordinator_epoch;
    cluster.rig.until("replaced", is_replaced).await;
    cluster.routed.served(cluster.rig.image().position().index).await;

    let by_operator = Marker {
        producer_epoch: ProducerEpoch(0),
        coordinator_epoch: CoordinatorEpoch::NONE,
        protocol: TransactionProtocol::V1,
        ..cluster.marker(producer, Abort)
    };
    let (current, operator) = (cluster.marker(producer, Commit), MarkerAuthor::Operator);
    for (topic, marker, author, code) in [
        ("orders", of_former, AUTHOR, ErrorCode::TransactionCoordinatorFenced),
        ("orders", by_operator, AUTHOR, ErrorCode::InvalidRequest),
        ("orders", Marker { result: Commit, ..by_operator }, operator, ErrorCode::InvalidRequest),
        ("orders", Marker { result: Abort, ..current }, operator, ErrorCode::InvalidRequest),
        (
            "orders",
            Marker { producer_id: ProducerId(-1), ..current },
            AUTHOR,
            ErrorCode::InvalidRequest,
        ),
        (TRANSACTIONS_TOPIC, current, AUTHOR, ErrorCode::InvalidTopicException),
        ("deleted", current, AUTHOR, ErrorCode::UnknownTopicOrPartition),
    ] {
        let written = cluster.routed.write_marker(at(topic), marker, author).await;
        assert_eq!(refusal(written), code, "{marker:?}");
    }
    assert_eq!(cluster.log_end(1, "orders"), 1);

    cluster.routed.write_marker(at("orders"), by_operator, operator).await.unwrap();
    assert_eq!(cluster.read_now(0).await.aborted, [producer.aborted(0, 1)]);
    cluster.stop().await;
}

/// M38. The second broker is dead but still in the ISR, so `orders` cannot commit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_marker_is_answered_only_when_committed_and_delays_no_other_partition() {
    let mut cluster = Cluster::start(2).await;
    cluster.rig.create("others", &[1], 1).await;
    let producer = Producer::v2(1);
    cluster.begin(producer, 0).await;
    cluster.rig.kill(2).await;

    let mut first = cluster.end(producer, Commit).boxed();
    assert!(poll_immediate(&mut first).await.is_none());
    let mut again = cluster.end(producer, Commit).boxed();
    assert!(poll_immediate(&mut again).await.is_none());
    let marker = cluster.marker(producer, Commit);
    cluster.routed.write_marker(at("others"), marker, AUTHOR).await.unwrap();

    assert_eq!(cluster.read_now(0).await.last_stable_offset, Offset(0));
    assert!(first.await.is_err() && again.await.is_err());
    cluster.rig.start(2).await;
    cluster.rig.in_sync("orders", 2).await;
    cluster.routed.served(cluster.rig.image().position().index).await;
    cluster.end(producer, Commit).await.unwrap();
    assert_eq!(cluster.read_now(0).await.last_stable_offset, Offset(2));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_hides_what_its_leader_hides_and_goes_on_as_the_next_leader() {
    let mut cluster = Cluster::start(3).await;
    let (aborted, open) = (Producer::v2(1), Producer::v2(2));
    cluster.begin(aborted, 0).await;
    cluster.end(aborted, Abort).await.unwrap();
    assert_eq!(cluster.begin(open, 0).await, 2);
    cluster.rig.converged("orders", &[1, 2, 3]).await;
    let mut at_follower = cluster.rig.reading(2, "orders", 0, true);
    at_follower.bounds.isolation = IsolationLevel::ReadCommitted;
    let at_follower = cluster.rig.fetch(2, at_follower).await.unwrap();
    assert_eq!(at_follower.end_offset(), Some(Offset(2)));
    assert_eq!(at_follower.aborted, [aborted.aborted(0, 1)]);
    assert_eq!(cluster.metric(2, "open_transactions"), 0.0, "only leaders count them");

    cluster.rig.kill(1).await;
    let found =
        cluster.routed.describe_producers(vec![at("orders"), at("none")], ProducerFilter::All);
    let [orders, none] = found.await.try_into().unwrap();
    assert_eq!(refusal(none), ErrorCode::UnknownTopicOrPartition);
    let told = orders.unwrap().producers.into_iter();
    let told: Vec<_> = told.map(|it| (it.id.0, it.epoch.0, it.transaction_start)).collect();
    assert_eq!(told, [(1, 1, None), (2, 0, Some(Offset(2)))]);
    let found = cluster.routed.describe_producers(vec![at("orders")], ProducerFilter::Open).await;
    assert_eq!(found[0].as_ref().unwrap().producers.len(), 1);

    assert_eq!(cluster.send(open.call("orders", 1)).await.await, Ok(3));
    cluster.rig.coordinators.assert_not_asked();
    let late = cluster.send(aborted.call("orders", 1)).await.await;
    assert_eq!(refusal(late), ErrorCode::InvalidProducerEpoch);
    assert_eq!(cluster.read_now(0).await.last_stable_offset, Offset(2));
    cluster.end(open, Abort).await.unwrap();
    assert_eq!(cluster.read_now(0).await.aborted, [aborted.aborted(0, 1), open.aborted(2, 4)]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_broker_reads_aborted_ranges_and_open_transactions_from_its_files() {
    let mut cluster = Cluster::start(1).await;
    let (aborted, open) = (Producer::v2(1), Producer::v2(2));
    cluster.begin(aborted, 0).await;
    cluster.end(aborted, Abort).await.unwrap();
    cluster.begin(open, 0).await;
    cluster.rig.stop_one(1).await;
    cluster.rig.start(1).await;
    let read = cluster.read(0, 1 << 20, PATIENCE).await;
    assert_eq!((read.last_stable_offset, read.aborted), (Offset(2), vec![aborted.aborted(0, 1)]));
    cluster.end(open, Commit).await.unwrap();
    let read = cluster.read_now(2).await;
    assert_eq!((read.last_stable_offset, read.aborted), (Offset(4), vec![]));
    cluster.stop().await;
}
