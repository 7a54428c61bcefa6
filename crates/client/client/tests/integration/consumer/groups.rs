//! Membership by both protocols.

use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_client::Rebalance;

use super::*;

const PROTOCOLS: [(&str, &str); 2] =
    [("group.protocol", "consumer"), ("group.protocol", "classic")];

type Changes = Arc<Mutex<Vec<Rebalance>>>;

async fn watched(broker: &TestBroker, settings: &[(&str, &str)]) -> (Consumer, Changes) {
    let changes = Changes::default();
    let heard = Arc::clone(&changes);
    let builder = settings
        .iter()
        .fold(member(broker).await, |builder, (name, value)| builder.set(name, value).unwrap());
    let listener = move |change, _| {
        heard.lock().push(change);
        // Long enough for the polls of these tests to be dropped in the middle.
        sleep(Duration::from_millis(300))
    };
    (builder.on_rebalance(listener).build().await.unwrap(), changes)
}

/// Polls all in turn for ten seconds, and returns every record's partition and offset.
async fn poll_all(consumers: &mut [&mut Consumer]) -> Vec<(i32, i64)> {
    let mut seen = Vec::new();
    for _ in 0..100 / consumers.len() {
        for consumer in consumers.iter_mut() {
            if let Ok(records) = timeout(SECOND / 10, consumer.poll()).await {
                seen.extend(
                    records
                        .unwrap()
                        .iter()
                        .map(|record| (record.partition.partition.0, record.offset.0)),
                );
            }
        }
    }
    seen.sort_unstable();
    seen
}

#[tokio::test(start_paused = true)]
async fn partitions_change_hands_without_a_repeat_by_every_assignor() {
    let classic = ["range", "roundrobin", "sticky", "cooperative-sticky"]
        .map(|name| ("partition.assignment.strategy", name));
    for setting in classic.into_iter().chain([PROTOCOLS[0]]) {
        let broker = broker_with(4, 1).await;
        let append_all = || (0..4).for_each(|index| _ = broker.append("t", index, None, None));
        let everywhere = |offset| (0..4).map(|index| (index, offset)).collect::<Vec<_>>();
        let settings = [setting, ("auto.commit.interval.ms", "9999999")];
        let (mut first, changes) = watched(&broker, &settings).await;
        assert_eq!(poll_all(&mut [&mut first]).await, everywhere(0), "{setting:?}");

        let (mut second, _) = watched(&broker, &settings).await;
        append_all();
        assert_eq!(poll_all(&mut [&mut first, &mut second]).await, everywhere(1), "{setting:?}");
        assert_eq!([&first, &second].map(|one| one.control().assignment().len()), [2, 2]);
        let is_eager = !matches!(setting.1, "cooperative-sticky" | "consumer");
        let revoked = changes.lock()[1].clone();
        assert!(
            matches!(revoked, Rebalance::Revoked(all) if all.len() == if is_eager { 4 } else { 2 })
        );

        second.close(MINUTE).await.unwrap();
        append_all();
        assert_eq!(poll_all(&mut [&mut first]).await, everywhere(2), "{setting:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_without_the_consumer_protocol_gets_the_classic_one_or_an_error() {
    let broker =
        TestBroker::start_with(Options { has_consumer_protocol: false, ..Options::default() })
            .await;
    fill(&broker, 1, 1);
    let (mut consumer, _) = watched(&broker, &[PROTOCOLS[0]]).await;
    let items: Vec<_> = consumer.stream(&Topic::new("t").unwrap()).collect().await;
    assert!(
        matches!(&items[..], [Err(ReadError::Failed(error))] if error.kind == ErrorKind::Unsupported),
        "{items:?}"
    );
    read(&mut watched(&broker, &[]).await.0, 1).await;
    assert!(broker.calls(Call::JoinGroup) > 0);

    let either = broker.client().await.consumer("other").topics(&["t"]);
    let either = either.set("group.remote.assignor", "range").unwrap();
    let either = either.set("partition.assignment.strategy", "range").unwrap();
    read(&mut either.set("auto.offset.reset", "earliest").unwrap().build().await.unwrap(), 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_pattern_finds_topics_that_are_created_later() {
    for (name, value) in PROTOCOLS {
        let broker = broker_with(1, 1).await;
        let client = broker
            .client_builder()
            .set("metadata.max.age.ms", "5000")
            .unwrap()
            .connect()
            .await
            .unwrap();
        let builder = client
            .consumer("g")
            .set(name, value)
            .unwrap()
            .set("auto.offset.reset", "earliest")
            .unwrap();
        let mut consumer = builder.matching("new-.*").build().await.unwrap();
        assert_idle(&mut consumer, 5 * SECOND).await;
        broker.create_topic("new-1", 1);
        broker.append("new-1", 0, None, None);
        let records = timeout(MINUTE, consumer.poll()).await.unwrap().unwrap();
        assert_eq!(records[0].partition.to_string(), "new-1-0");
    }
}

#[tokio::test(start_paused = true)]
async fn the_poll_interval_runs_only_while_records_wait() {
    for protocol in PROTOCOLS {
        let broker = broker_with(1, 1).await;
        let (mut consumer, changes) =
            watched(&broker, &[protocol, ("max.poll.interval.ms", "4000")]).await;
        read(&mut consumer, 1).await;
        sleep(10 * SECOND).await;
        assert_eq!(consumer.control().assignment(), [partition(0)]);

        let early = consumer.progress();
        broker.append("t", 0, None, None);
        sleep(6 * SECOND).await;
        assert_eq!(
            consumer.commit(&consumer.progress()).await.unwrap_err().kind,
            ErrorKind::NotAssigned
        );
        assert_eq!(read(&mut consumer, 2).await, [(0, vec![0, 1])].into());
        assert_eq!(consumer.commit(&early).await.unwrap_err().kind, ErrorKind::NotAssigned);
        let all = vec![partition(0)];
        let expected = [
            Rebalance::Assigned(all.clone()),
            Rebalance::Lost(all.clone()),
            Rebalance::Assigned(all),
        ];
        assert_eq!(*changes.lock(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_outlasts_the_loss_of_the_partition() {
    let broker = broker_with(2, 1).await;
    let (mut consumer, changes) = watched(&broker, &[]).await;
    consumer.control().pause(&[partition(0)]);
    assert_eq!(poll_all(&mut [&mut consumer]).await, [(1, 0)]);
    broker.once(Call::ConsumerGroupHeartbeat, Fault::Error(ErrorCode::FencedMemberEpoch));
    assert_eq!(poll_all(&mut [&mut consumer]).await, []);
    assert!(matches!(&changes.lock()[..], [_, Rebalance::Lost(_), Rebalance::Assigned(_)]));
    consumer.control().resume(&[partition(0)]);
    assert_eq!(poll_all(&mut [&mut consumer]).await, [(0, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_static_member_comes_back_without_a_rebalance() {
    for protocol in PROTOCOLS {
        let broker = broker_with(2, 0).await;
        let (mut first, changes) = watched(&broker, &[protocol, ("group.instance.id", "a")]).await;
        let (mut second, _) = watched(&broker, &[protocol, ("group.instance.id", "b")]).await;
        poll_all(&mut [&mut first, &mut second]).await;
        let (had, count) = (second.control().assignment(), changes.lock().len());
        second.close(MINUTE).await.unwrap();
        poll_all(&mut [&mut first]).await;
        let (mut second, _) = watched(&broker, &[protocol, ("group.instance.id", "b")]).await;
        poll_all(&mut [&mut first, &mut second]).await;
        assert_eq!(
            (had.len(), second.control().assignment(), changes.lock().len()),
            (1, had, count)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_that_falls_silent_or_disappears_is_found_again_within_seconds() {
    for (protocol, call) in
        PROTOCOLS.into_iter().zip([Call::ConsumerGroupHeartbeat, Call::JoinGroup])
    {
        let broker = broker_with(1, 1).await;
        broker.once(call, Fault::Silent);
        let (mut consumer, changes) = watched(&broker, &[protocol]).await;
        assert_idle(&mut consumer, SECOND).await;
        broker.move_coordinator();
        assert_eq!(poll_all(&mut [&mut consumer]).await, [(0, 0)], "{protocol:?}");

        broker.stop_node(2);
        broker.append("t", 0, None, None);
        assert_eq!(poll_all(&mut [&mut consumer]).await, [(0, 1)]);
        assert_idle(&mut consumer, 50 * SECOND).await;
        assert_eq!((broker.committed("g", "t", 0), changes.lock().len()), (Some(Offset(2)), 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_takes_the_progress_of_a_member_but_not_after_a_loss() {
    for protocol in PROTOCOLS {
        let broker = broker_with(1, 2).await;
        let settings = [
            protocol,
            ("enable.auto.commit", "false"),
            ("max.poll.records", "1"),
            ("max.poll.interval.ms", "4000"),
        ];
        let (mut consumer, _) = watched(&broker, &settings).await;
        let builder = broker.client().await.producer().set("transactional.id", "x").unwrap();
        let producer = builder.build().await.unwrap();
        read(&mut consumer, 1).await;
        let transaction = producer.begin().await.unwrap();
        transaction.add_offsets(&consumer.progress()).await.unwrap();
        transaction.commit().await.unwrap();

        read(&mut consumer, 1).await;
        broker.append("t", 0, None, None);
        until("the partition is lost", || consumer.control().assignment().is_empty()).await;
        sleep(SECOND).await;
        let transaction = producer.begin().await.unwrap();
        transaction.add_offsets(&consumer.progress()).await.unwrap_err();
        assert!(transaction.commit().await.is_err());
        assert_eq!(broker.committed("g", "t", 0), Some(Offset(1)));
    }
}

#[tokio::test(start_paused = true)]
async fn fetching_goes_on_when_the_partition_with_a_full_buffer_is_revoked() {
    let broker = TestBroker::start_with(Options { nodes: 1, ..Options::default() }).await;
    fill(&broker, 2, 0);
    (0..100).for_each(|_| _ = broker.append("t", 1, None, None));
    let settings = |instance| {
        [
            ("group.instance.id", instance),
            ("group.remote.assignor", "range"),
            ("fetch.memory.bytes", "2048"),
            ("max.poll.records", "1"),
        ]
    };
    let (mut first, _) = watched(&broker, &settings("a")).await;
    read(&mut first, 1).await;
    let _second = watched(&broker, &settings("b")).await;
    sleep(SECOND).await;
    broker.append("t", 0, None, None);
    assert_eq!(read(&mut first, 1).await, [(0, vec![0])].into());
}
