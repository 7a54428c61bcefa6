//! X2: a transaction's first batch waits for its coordinator, and only its own producer waits with it.

use thalweg_types::TransactionResult::{Abort, Commit};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_question_admits_a_transaction_and_its_batches_keep_their_order() {
    let cluster = Cluster::start(1).await;
    let (coordinators, producer) = (&cluster.rig.coordinators, Producer::v2(7));
    let mut sent = Vec::new();
    for sequence in 0..5 {
        sent.push(cluster.send(producer.call("orders", sequence)).await);
    }
    let question = coordinators.next().await;
    assert_eq!((question.id.as_str(), &question.at), ("producer-7", &at("orders")));
    assert_eq!(question.producer, (ProducerId(7), ProducerEpoch(0)));
    assert_eq!(question.protocol, TransactionProtocol::V2);
    assert_eq!(cluster.plain("orders").await, 0, "it passes them");
    assert_eq!(cluster.metric(1, "unverified_batches"), 5.0);

    question.confirm();
    sent.push(cluster.send(producer.call("orders", 5)).await);
    for (offset, sent) in (1..).zip(sent) {
        assert_eq!(sent.await, Ok(offset));
    }
    assert_eq!(cluster.send(producer.call("orders", 5)).await.await, Ok(6), "a duplicate");
    coordinators.assert_not_asked();
    assert_eq!(cluster.metric(1, "unverified_batches"), 0.0);
    assert_eq!(cluster.metric(1, "verifications_total"), 1.0);
    assert_eq!(cluster.metric(1, "batches_in_total"), 7.0);

    cluster.end(producer, Commit).await.unwrap();
    assert_eq!(cluster.begin(producer.in_epoch(1), 0).await, 8, "the next one is asked about");
    cluster.stop().await;
}

/// KAFKA-14884: the transaction is aborted after the coordinator has verified it. Its batch would open a transaction that never ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_marker_between_the_answer_and_the_append_voids_the_answer() {
    let cluster = Cluster::start(1).await;
    let coordinators = &cluster.rig.coordinators;
    let old = Producer::v1(1);
    let sent = cluster.send(old.call("orders", 0)).await;
    let question = coordinators.next().await;
    cluster.end(old, Abort).await.unwrap();
    question.confirm();
    coordinators.next().await.refuse(ErrorCode::InvalidTxnState);
    assert_eq!(refusal(sent.await), ErrorCode::TransactionAbortable);

    let new = Producer::v2(2);
    let sent = cluster.send(new.call("orders", 0)).await;
    let question = coordinators.next().await;
    cluster.end(new, Abort).await.unwrap();
    question.confirm();
    assert_eq!(refusal(sent.await), ErrorCode::InvalidProducerEpoch);

    assert_eq!(cluster.metric(1, "open_transactions"), 0.0);
    cluster.stop().await;
}

/// With protocol 2 this is the usual case: the question waits for the markers of the producer's previous transaction.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_previous_transactions_marker_does_not_refuse_the_next_one() {
    let cluster = Cluster::start(1).await;
    let (coordinators, producer) = (&cluster.rig.coordinators, Producer::v2(1));
    cluster.begin(producer, 0).await;
    let sent = cluster.send(producer.in_epoch(1).call("orders", 0)).await;
    let question = coordinators.next().await;
    cluster.end(producer, Commit).await.unwrap();
    question.confirm();
    assert_eq!(sent.await, Ok(2));
    coordinators.assert_not_asked();
    cluster.stop().await;
}

/// KAFKA-14920: a protocol 1 producer without state may begin at any sequence, so a later batch would be taken and the first one lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_failed_verification_no_later_batch_goes_first() {
    let cluster = Cluster::start(1).await;
    let (coordinators, producer) = (&cluster.rig.coordinators, Producer::v1(1));
    let first = cluster.send(producer.call("orders", 0)).await;
    let second = cluster.send(producer.call("orders", 1)).await;
    cluster.plain("orders").await;
    coordinators.next().await.refuse(ErrorCode::ConcurrentTransactions);
    assert_eq!(refusal(first.await), ErrorCode::NotEnoughReplicas);
    assert_eq!(refusal(second.await), ErrorCode::NotEnoughReplicas);
    let failures = "failed_verifications_total{code=\"CONCURRENT_TRANSACTIONS\"}";
    assert_eq!(cluster.metric(1, failures), 1.0);

    let third = cluster.send(producer.call("orders", 2)).await;
    assert_eq!(refusal(third.await), ErrorCode::OutOfOrderSequenceNumber);

    assert_eq!(cluster.begin(producer, 0).await, 1);
    assert_eq!(cluster.send(producer.call("orders", 1)).await.await, Ok(2));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_of_one_epoch_spares_the_next_in_the_same_line() {
    let cluster = Cluster::start(1).await;
    let (coordinators, zombie) = (&cluster.rig.coordinators, Producer::v2(1));
    let fenced = cluster.send(zombie.call("orders", 0)).await;
    let current = cluster.send(zombie.in_epoch(1).call("orders", 0)).await;
    cluster.plain("orders").await;
    coordinators.next().await.refuse(ErrorCode::ProducerFenced);
    assert_eq!(refusal(fenced.await), ErrorCode::InvalidProducerEpoch);
    let question = coordinators.next().await;
    assert_eq!(question.producer, (ProducerId(1), ProducerEpoch(1)));
    question.confirm();
    assert_eq!(current.await, Ok(1));
    cluster.stop().await;
}

/// The stalled lines hold more batches than a stream may have unanswered, and one of them is full.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_coordinator_stops_only_its_own_transactions() {
    const LINE_BATCHES_MAX: i32 = 4_096;
    let cluster = Cluster::start(1).await;
    cluster.rig.create("others", &[1], 1).await;
    let (coordinators, stalled) = (&cluster.rig.coordinators, Producer::v2(1));
    let mut sent = Vec::new();
    for sequence in 0..LINE_BATCHES_MAX {
        sent.push(cluster.send(stalled.call("orders", sequence)).await);
    }
    let question = coordinators.next().await;
    let elsewhere = cluster.send(stalled.call("others", 0)).await;
    let unanswered = coordinators.next().await;
    let error = cluster.send(stalled.call("orders", LINE_BATCHES_MAX)).await.await.unwrap_err();
    assert!(error.message.contains("the limit is 16777216 bytes"), "{error}");
    assert_eq!(refusal::<()>(Err(error)), ErrorCode::NotEnoughReplicas);

    assert_eq!(cluster.plain("others").await, 0);
    assert_eq!(cluster.begin(Producer::v2(2), 0).await, 0);
    cluster.end(Producer::v2(2), Commit).await.unwrap();

    question.confirm();
    assert_eq!(sent.pop().unwrap().await, Ok(i64::from(LINE_BATCHES_MAX) + 1));
    drop(unanswered);
    assert_eq!(refusal(elsewhere.await), ErrorCode::NotEnoughReplicas);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_that_stops_waiting_is_not_told_that_its_batch_failed() {
    let cluster = Cluster::start(1).await;
    let producer = Producer::v2(1);
    let hasty = ProduceCall { timeout: Duration::from_millis(300), ..producer.call("orders", 0) };
    let sent = cluster.send(hasty).await;
    let question = cluster.rig.coordinators.next().await;
    assert_eq!(sent.await.unwrap_err().outcome, Outcome::Unknown);
    question.confirm();
    assert_eq!(cluster.send(producer.call("orders", 1)).await.await, Ok(1));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_verifies_again_and_appends_the_line_in_order() {
    let mut cluster = Cluster::start(3).await;
    let producer = Producer::v1(1);
    let first = cluster.send(producer.call("orders", 0)).await;
    let second = cluster.send(producer.call("orders", 1)).await;
    assert_eq!(cluster.plain("orders").await, 0);
    let of_old_leader = cluster.rig.coordinators.next().await;
    assert!(cluster.rig.nodes[&1].broker.hand_over(PATIENCE).await);
    of_old_leader.confirm();

    cluster.rig.coordinators.next().await.confirm();
    assert_eq!((first.await, second.await), (Ok(1), Ok(2)));
    cluster.rig.stop_one(1).await;
    assert_eq!(cluster.rig.converged("orders", &[2, 3]).await.len(), 3);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_breaks_the_rules_of_transactions_is_refused_without_a_question() {
    let cluster = Cluster::start(1).await;
    let good = || Producer::v2(1).call("orders", 0);
    let named = |id: String| {
        let transaction = Transaction { id: id.into(), protocol: TransactionProtocol::V2 };
        ProduceCall { transaction: Some(transaction), ..good() }
    };
    for (call, code) in [
        (ProduceCall { transaction: None, ..good() }, ErrorCode::InvalidTxnState),
        (named(String::new()), ErrorCode::InvalidTxnState),
        (named("t".repeat(32_768)), ErrorCode::InvalidRequest),
        (ProduceCall { acks: Acks::Leader, ..good() }, ErrorCode::InvalidRequiredAcks),
        (ProduceCall { acks: Acks::None, ..good() }, ErrorCode::InvalidRequiredAcks),
        (Producer::v2(1).call(TRANSACTIONS_TOPIC, 0), ErrorCode::InvalidTopicException),
    ] {
        assert_eq!(refusal(cluster.send(call).await.await), code);
    }
    let plain = filled(BatchBuilder::new(CompressionType::None), 1);
    assert_eq!(cluster.send(ProduceCall { batch: plain, ..good() }).await.await, Ok(0));
    cluster.rig.coordinators.assert_not_asked();
    cluster.stop().await;
}
