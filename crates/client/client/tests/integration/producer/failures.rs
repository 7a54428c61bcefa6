//! What becomes of accepted records when the cluster fails.

use thalweg_client::{ErrorCode, ErrorKind, Outcome};

use super::*;

const HASTY: (&str, &str) = ("delivery.timeout.ms", "2000");

#[tokio::test(start_paused = true)]
async fn faults_neither_lose_nor_repeat_nor_reorder_records() {
    let (broker, producer) = start(1, &[("batch.size", "200"), ("buffer.memory", "4096")]).await;
    let faults = [
        Fault::Close,
        Fault::CloseAfterApplying,
        Fault::Silent,
        Fault::SilentAfterApplying,
        Fault::Error(ErrorCode::NotEnoughReplicas),
        Fault::ErrorAfterApplying(ErrorCode::RequestTimedOut),
        Fault::ErrorAfterApplying(ErrorCode::NotLeaderOrFollower),
    ];
    let expected: Vec<_> = (0..3000).map(|number| number.to_string()).collect();
    let mut deliveries = Vec::new();
    for (number, value) in expected.iter().enumerate() {
        let leader = broker.leader("t", 0);
        match (number % 300, number / 300) {
            (150, 7) => broker.move_leader("t", 0),
            (150, 8) => broker.stop_node(leader),
            (150, 9) => broker.disconnect(),
            (150, round) => broker.once(Call::Produce, faults[round]),
            _ => {}
        }
        deliveries.push(send(&producer, value).await);
    }
    for (offset, delivery) in (0..).zip(deliveries) {
        assert_eq!(delivery.await.unwrap().offset, Some(Offset(offset)));
    }
    assert_eq!(values(&broker), expected);
}

/// The new partition refuses the old sequences, so the producer begins at 0 in its next epoch.
#[tokio::test(start_paused = true)]
async fn a_producer_goes_on_in_a_topic_that_was_created_again() {
    let (broker, producer) = start(1, &[("batch.size", "200")]).await;
    send(&producer, "old").await.await.unwrap();
    drop(broker.client().await.admin().delete_topics(&["t"]).await);
    broker.create_topic("t", 1);
    let expected: Vec<_> = (0..100).map(|number| number.to_string()).collect();
    let mut deliveries = Vec::new();
    for value in &expected {
        deliveries.push(send(&producer, value).await);
    }
    for delivery in deliveries {
        delivery.await.unwrap();
    }
    assert_eq!(values(&broker), expected);
}

#[tokio::test(start_paused = true)]
async fn a_delivery_ends_in_time_and_says_whether_it_may_be_applied() {
    for (fault, outcome, stored) in [
        (Fault::Error(ErrorCode::NotEnoughReplicas), Outcome::NotApplied, &["a", "c"][..]),
        (Fault::Silent, Outcome::Unknown, &["a", "c"]),
        (Fault::SilentAfterApplying, Outcome::Unknown, &["a", "b", "c"]),
    ] {
        let (broker, producer) = start(1, &[HASTY]).await;
        send(&producer, "a").await.await.unwrap();
        broker.from_now(Call::Produce, fault);
        let began = Instant::now();
        let error = send(&producer, "b").await.await.unwrap_err();
        assert_eq!(began.elapsed().as_millis() / 10, 200);
        assert_eq!((error.kind, error.outcome), (ErrorKind::TimedOut, outcome), "{error}");
        assert_eq!(error.code.is_some(), outcome == Outcome::NotApplied, "{error}");

        // The next record must not pass for a repetition of the one that was given up.
        broker.heal();
        broker.disconnect();
        send(&producer, "c").await.await.unwrap();
        assert_eq!(values(&broker), stored);
        producer.flush().await.expect("the failure was reported already");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_cluster_is_named_and_found_again() {
    let (broker, producer) = start(1, &[HASTY]).await;
    send(&producer, "a").await.await.unwrap();
    (1..=3).for_each(|node| broker.stop_node(node));
    tokio::time::sleep(SECOND).await;
    let error = send(&producer, "b").await.await.unwrap_err();
    assert!(
        error.to_string().contains("cannot reach") && error.outcome == Outcome::NotApplied,
        "{error}"
    );

    broker.start_node(2);
    tokio::time::sleep(2 * SECOND).await;
    send(&producer, "c").await.await.unwrap();
    assert_eq!(values(&broker), ["a", "c"]);
}

#[tokio::test(start_paused = true)]
async fn records_behind_a_failure_go_on_or_are_held() {
    for (mode, stored) in [("continue", &["a", "c", "d", "e"][..]), ("hold", &["a", "e"])] {
        let (broker, producer) = start(1, &[("batch.size", "0"), ("on.failure", mode)]).await;
        send(&producer, "a").await.await.unwrap();
        broker.once(Call::Produce, Fault::Error(ErrorCode::MessageTooLarge));
        let topic = topic();
        let try_send = |value: &str| producer.try_send(topic.keyless(&value.to_owned()));
        let (refused, behind) = (try_send("b").unwrap(), try_send("c").unwrap());

        let error = refused.await.unwrap_err();
        assert_eq!((error.kind, error.outcome), (ErrorKind::TooLarge, Outcome::NotApplied));
        let held = (mode == "hold").then_some((ErrorKind::Held, Outcome::NotApplied));
        assert_eq!(behind.await.err().map(|it| (it.kind, it.outcome)), held);
        assert_eq!(try_send("d").err().map(|it| (it.kind, it.outcome)), held);
        producer.resume(&topic.partition(0));
        try_send("e").unwrap().await.unwrap();
        assert_eq!(values(&broker), stored);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_that_nobody_awaited_is_reported_by_one_flush() {
    let (broker, producer) = start(1, &[]).await;
    broker.once(Call::Produce, Fault::Error(ErrorCode::TopicAuthorizationFailed));
    drop(send(&producer, "a").await);
    tokio::time::sleep(SECOND).await;
    let error = producer.flush().await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "produce failed for t-0: TOPIC_AUTHORIZATION_FAILED (not applied)"
    );
    producer.flush().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn close_counts_what_it_gives_up() {
    let (broker, producer) = start(1, &[("batch.size", "0")]).await;
    broker.from_now(Call::Produce, Fault::Silent);
    let (sent, waiting) = (send(&producer, "a").await, send(&producer, "b").await);
    let (clone, began) = (producer.clone(), Instant::now());

    let unsent = producer.close(SECOND).await.unwrap_err();

    assert_eq!((unsent.record_count, unsent.unknown_count, began.elapsed().as_secs()), (2, 1, 1));
    assert_eq!(sent.await.unwrap_err().outcome, Outcome::Unknown);
    assert_eq!(waiting.await.unwrap_err().outcome, Outcome::NotApplied);
    let late = clone.send(topic().encoded(None, None)).await.unwrap_err();
    assert_eq!((late.kind, late.outcome), (ErrorKind::Closed, Outcome::NotApplied));
}
