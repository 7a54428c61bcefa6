//! Producing while leaders change, freeze and die: each batch once, in order, and no lie about what became of it.

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::StreamExt as _;
use futures_util::future::poll_immediate;
use futures_util::stream::FuturesOrdered;
use thalweg_routes::{BrokerPort as _, ProduceCall, Produced, RoutedOptions};
use thalweg_rpc::{Error, REQUEST_BYTES_MAX};
use thalweg_types::{Acks, ErrorCode, Offset, Outcome, PartitionIndex};
use tokio::time::{Instant, sleep, timeout};

use crate::nodes::PATIENCE;
use crate::routed::cluster::{Cluster, idempotent, numbered};
use crate::tap::Tap;

/// Hands over these batches without waiting for answers, with a pause after every few.
async fn hand_over(cluster: &Cluster, numbers: Range<i32>) -> FuturesOrdered<Verdict<'_>> {
    let mut verdicts = FuturesOrdered::new();
    for number in numbers {
        let mut verdict = Box::pin(cluster.produce(numbered("orders", number)));
        // The first poll hands it over.
        match poll_immediate(&mut verdict).await {
            Some(verdict) => verdicts.push_back(Box::pin(ready(verdict)) as Verdict),
            None => verdicts.push_back(verdict),
        }
        if number % 8 == 7 {
            sleep(Duration::from_millis(3)).await;
        }
    }
    verdicts
}

async fn offsets(verdicts: FuturesOrdered<Verdict<'_>>) -> Vec<i64> {
    verdicts.map(|verdict| verdict.unwrap().base_offset.0).collect().await
}

/// Produces the numbers from 0 to `count`, and expects each at its own offset.
async fn produce_all(cluster: &Cluster, count: i32) {
    assert_eq!(
        offsets(hand_over(cluster, 0..count).await).await,
        Vec::from_iter(0..i64::from(count))
    );
    assert_eq!(cluster.numbers("orders", 0).await, each_once(count));
}

/// Two brokers; a former leader has all the time it needs to answer.
async fn patient() -> Cluster {
    Cluster::with(2, &["orders"], RoutedOptions { drain_time_max: PATIENCE, ..Default::default() })
        .await
}

type Verdict<'a> = std::pin::Pin<Box<dyn Future<Output = Result<Produced, Error>> + 'a>>;

fn each_once(count: i32) -> Vec<i32> {
    (0..count).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_leader_in_the_middle_of_a_stream_costs_neither_a_batch_nor_the_order() {
    let cluster = patient().await;
    let mut given = Vec::new();
    for (first, old, new) in [(0, 1, 2), (100, 2, 1), (200, 1, 2), (300, 2, 1)] {
        let sent = cluster.tap(old).requests::<()>("Append").len();
        let before = hand_over(&cluster, first..first + 20).await;
        cluster.tap(old).until_requests("Append", sent + 20).await;
        cluster.announce("orders", Some(new));
        // The new leader takes over later than the metadata say, and refuses until then.
        let (after, ()) = tokio::join!(hand_over(&cluster, first + 20..first + 100), async {
            given.extend(offsets(before).await);
            cluster.elect("orders", new).await;
        });
        given.extend(offsets(after).await);
    }
    assert_eq!(given, Vec::from_iter(0..400));
    assert_eq!(cluster.numbers("orders", 0).await, each_once(400));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_hesitates_does_not_turn_the_order_round() {
    let cluster = patient().await;
    let sent_to_2 = || cluster.tap(2).requests::<()>("Append").len();
    let mut handed_over = Vec::new();
    // Broker 2 does not lead, so the gateway is refused and accepted in turns.
    for first in (0..300).step_by(30) {
        let refused = sent_to_2();
        cluster.announce("orders", Some(2));
        handed_over.push(hand_over(&cluster, first..first + 15).await);
        cluster.tap(2).until_requests("Append", refused + 1).await;
        cluster.announce("orders", Some(1));
        handed_over.push(hand_over(&cluster, first + 15..first + 30).await);
    }
    let mut given = Vec::new();
    for verdicts in handed_over {
        given.extend(offsets(verdicts).await);
    }
    assert!(sent_to_2() >= 10, "there was a refusal in each turn");
    assert_eq!(given, Vec::from_iter(0..300));
    assert_eq!(cluster.numbers("orders", 0).await, each_once(300));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_is_killed_leaves_unknown_outcomes_but_never_a_wrong_one() {
    let cluster = Cluster::start(1).await;
    produce_all(&cluster, 20).await;

    cluster.tap(1).answer(false);
    let routed = Arc::clone(&cluster.routed);
    let under_way = tokio::spawn(async move { routed.produce(numbered("orders", 20)).await });
    cluster.real.nodes.until_batches("orders", 0, 21).await;
    cluster.kill(1);
    let error = timeout(PATIENCE, under_way).await.unwrap().unwrap().unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::NetworkException, Outcome::Unknown));

    // Nobody is there: surely not applied, when the time is over.
    let call = ProduceCall { timeout: Duration::from_millis(300), ..numbered("orders", 21) };
    let error = cluster.produce(call).await.unwrap_err();
    assert_eq!(error.outcome, Outcome::NotApplied, "{error}");

    cluster.tap(1).answer(true);
    cluster.revive(1);
    cluster.produce(numbered("orders", 22)).await.unwrap();
    let numbers: Vec<i32> = each_once(21).into_iter().chain([22]).collect();
    assert_eq!(cluster.numbers("orders", 0).await, numbers);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_an_idempotent_producer_sent_to_a_killed_broker_is_sent_again() {
    let cluster = Cluster::start(2).await;
    cluster.tap(1).answer(false);
    let routed = Arc::clone(&cluster.routed);
    let under_way = tokio::spawn(async move {
        let calls = (0..50).map(|number| routed.produce(idempotent("orders", number)));
        futures_util::future::join_all(calls).await
    });
    cluster.real.nodes.until_batches("orders", 0, 50).await;
    cluster.kill(1);
    sleep(Duration::from_millis(50)).await;
    cluster.elect("orders", 2).await;
    cluster.announce("orders", Some(2));
    let verdicts = timeout(PATIENCE, under_way).await.unwrap().unwrap();
    // R16: a broker recognises the last five. Of the others the gateway must not say that they are missing.
    let (forgotten, remembered) = verdicts.split_at(45);
    for verdict in forgotten {
        let error = verdict.as_ref().unwrap_err();
        assert_eq!(
            (error.code, error.outcome),
            (ErrorCode::OutOfOrderSequenceNumber, Outcome::Unknown)
        );
    }
    let offsets = remembered.iter().map(|verdict| verdict.as_ref().unwrap().base_offset.0);
    assert_eq!(Vec::from_iter(offsets), Vec::from_iter(45..50));
    assert_eq!(cluster.numbers("orders", 0).await, each_once(50));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_broker_holds_up_its_own_partitions_only_and_not_after_a_new_leader_is_known() {
    let options =
        RoutedOptions { drain_time_max: Duration::from_millis(100), ..RoutedOptions::default() };
    let cluster = Cluster::with(2, &["orders"], options).await;
    cluster.produce(numbered("orders", 2)).await.unwrap();
    cluster.tap(1).freeze(true);
    let routed = Arc::clone(&cluster.routed);
    let produce = move |call: ProduceCall| {
        let routed = Arc::clone(&routed);
        tokio::spawn(async move { routed.produce(call).await })
    };
    let plain = produce(numbered("orders", 1));
    cluster.tap(1).until_requests("Append", 2).await;
    let repeatable = produce(idempotent("orders", 0));
    sleep(Duration::from_millis(100)).await;
    assert!(!plain.is_finished() && !repeatable.is_finished());

    let beside = ProduceCall { partition: PartitionIndex(1), ..numbered("orders", 9) };
    cluster.produce(beside).await.unwrap();

    cluster.elect("orders", 2).await;
    cluster.announce("orders", Some(2));
    let error = timeout(PATIENCE, plain).await.unwrap().unwrap().unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::RequestTimedOut, Outcome::Unknown));
    timeout(PATIENCE, repeatable).await.unwrap().unwrap().unwrap();
    cluster.produce(numbered("orders", 3)).await.unwrap();
    assert_eq!(cluster.numbers("orders", 0).await, [2, 0, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_hint_is_followed_before_the_metadata_say_the_same() {
    let cluster = Cluster::start(2).await;
    cluster.elect("orders", 2).await;
    produce_all(&cluster, 20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_not_sent_is_surely_not_applied_and_what_was_sent_is_unknown() {
    let cluster = Cluster::start(1).await;
    cluster.announce("orders", None);
    let within = |timeout, number| ProduceCall { timeout, ..numbered("orders", number) };
    let error = cluster.produce(within(Duration::from_millis(100), 0)).await.unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::LeaderNotAvailable, Outcome::NotApplied));

    let nowhere = ProduceCall { partition: PartitionIndex(9), ..numbered("orders", 0) };
    let error = cluster.produce(nowhere).await.unwrap_err();
    assert_eq!(
        (error.code, error.outcome),
        (ErrorCode::UnknownTopicOrPartition, Outcome::NotApplied)
    );

    cluster.announce("orders", Some(1));
    // Opens the link, so that the next batch is sent at once.
    cluster.produce(numbered("orders", 1)).await.unwrap();
    cluster.tap(1).answer(false);
    let error = cluster.produce(within(Duration::from_secs(3), 2)).await.unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::RequestTimedOut, Outcome::Unknown));
    cluster.tap(1).answer(true);
    cluster.produce(numbered("orders", 3)).await.unwrap();
    assert_eq!(cluster.numbers("orders", 0).await, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waits_for_a_topic_that_is_deleted_is_told() {
    let cluster = Cluster::start(1).await;
    cluster.announce("orders", None);
    let routed = Arc::clone(&cluster.routed);
    let waiting = tokio::spawn(async move { routed.produce(numbered("orders", 0)).await });
    sleep(Duration::from_millis(50)).await;
    cluster.announce_deletion("orders");
    let error = timeout(PATIENCE, waiting).await.unwrap().unwrap().unwrap_err();
    assert_eq!(
        (error.code, error.outcome),
        (ErrorCode::UnknownTopicOrPartition, Outcome::NotApplied)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_that_gives_up_leaves_no_gap_and_takes_nothing_with_it() {
    let cluster = Cluster::start(1).await;
    cluster.announce("orders", None);
    let began = Instant::now();
    let mut given_up = Box::pin(cluster.routed.produce(numbered("orders", 0)));
    assert!(poll_immediate(&mut given_up).await.is_none());
    drop(given_up);
    let routed = Arc::clone(&cluster.routed);
    let kept = tokio::spawn(async move { routed.produce(numbered("orders", 1)).await });
    sleep(Duration::from_millis(20)).await;
    cluster.announce("orders", Some(1));
    timeout(PATIENCE, kept).await.unwrap().unwrap().unwrap();
    assert_eq!(cluster.numbers("orders", 0).await, [1]);
    assert!(began.elapsed() < PATIENCE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_broker_cannot_take_all_memory_for_batches() {
    let options = RoutedOptions { append_bytes_max: 2_000, ..RoutedOptions::default() };
    let cluster = Cluster::with(2, &["orders"], options).await;
    cluster.tap(1).freeze(true);
    let mut waiting = Vec::new();
    let error = loop {
        let mut verdict = Box::pin(cluster.routed.produce(numbered("orders", 0)));
        match poll_immediate(&mut verdict).await {
            Some(verdict) => break verdict.unwrap_err(),
            None => waiting.push(verdict),
        }
        assert!(waiting.len() < 100);
    };
    assert_eq!(
        (error.code, error.outcome),
        (ErrorCode::ThrottlingQuotaExceeded, Outcome::NotApplied)
    );
    let beside = ProduceCall { partition: PartitionIndex(1), ..numbered("orders", 9) };
    cluster.produce(beside).await.unwrap();
    drop(waiting);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_acks_a_refusal_is_still_acted_upon() {
    let cluster = Cluster::start(2).await;
    // Broker 2 does not lead, and refuses.
    cluster.announce("orders", Some(2));
    let routed = Arc::clone(&cluster.routed);
    let under_way = tokio::spawn(async move {
        routed.produce(ProduceCall { acks: Acks::None, ..numbered("orders", 0) }).await
    });
    cluster.tap(2).until_requests("Append", 1).await;
    cluster.announce("orders", Some(1));
    let produced = timeout(PATIENCE, under_way).await.unwrap().unwrap().unwrap();
    assert_eq!(produced.log_append_time, None);
    assert!(produced.base_offset >= Offset::NONE);
    cluster.real.nodes.until_batches("orders", 0, 1).await;
    assert_eq!(cluster.numbers("orders", 0).await, [0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_no_broker_reads_is_refused_and_others_under_way_are_not_lost_by_it() {
    let cluster = Cluster::start(1).await;
    cluster.tap(1).answer(false);
    let mut under_way = Box::pin(cluster.produce(numbered("orders", 0)));
    assert!(poll_immediate(&mut under_way).await.is_none());
    let batch = BytesMut::zeroed(REQUEST_BYTES_MAX);
    let error = cluster.produce(ProduceCall { batch, ..numbered("orders", 1) }).await.unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::MessageTooLarge, Outcome::NotApplied));
    cluster.tap(1).answer(true);
    under_way.await.unwrap();
    assert_eq!(cluster.numbers("orders", 0).await, [0]);
}

#[tokio::test]
async fn a_new_producers_batch_does_not_overtake_its_first_one_however_often_that_fails() {
    let cluster = Cluster::start(1).await;
    cluster.produce(numbered("orders", 9)).await.unwrap();
    for _round in 0..2 {
        let mut damaged = idempotent("orders", 0);
        *damaged.batch.last_mut().unwrap() ^= 1;
        assert_eq!(cluster.produce(damaged).await.unwrap_err().code, ErrorCode::CorruptMessage);
        let error = cluster.produce(idempotent("orders", 1)).await.unwrap_err();
        assert_eq!(
            (error.code, error.outcome),
            (ErrorCode::NotEnoughReplicas, Outcome::NotApplied)
        );
    }
    for number in 0..2 {
        cluster.produce(idempotent("orders", number)).await.unwrap();
    }
    assert_eq!(cluster.numbers("orders", 0).await, [9, 0, 1]);
}

#[tokio::test]
async fn a_stream_that_is_turned_away_unread_leaves_no_unknown_outcome() {
    let cluster = Cluster::start(1).await;
    // A gateway's listener has no such service.
    cluster.serve(1, &Tap::new(cluster.real.gateway.local_addr()));
    let call = ProduceCall { timeout: Duration::from_millis(300), ..numbered("orders", 0) };
    let error = cluster.produce(call).await.unwrap_err();
    assert_eq!((error.outcome, error.retriable), (Outcome::NotApplied, true), "{error}");
}

/// Only this kind of runtime polls a woken task before those that are ready already.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn batches_of_calls_that_are_ready_together_share_frames() {
    let cluster = Cluster::start(1).await;
    produce_all(&cluster, 1).await;
    let (routed, before) = (Arc::clone(&cluster.routed), cluster.tap(1).frame_count("Append"));
    let call = move |number| {
        let routed = Arc::clone(&routed);
        tokio::spawn(async move { routed.produce(numbered("orders", number)).await.unwrap() })
    };
    for call in tokio::spawn(async { Vec::from_iter((0..50).map(call)) }).await.unwrap() {
        call.await.unwrap();
    }
    let frames = cluster.tap(1).frame_count("Append") - before;
    assert!(frames <= 5, "{frames} frames");
}
