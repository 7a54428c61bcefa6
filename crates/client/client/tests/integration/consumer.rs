//! The consumer on the test broker, with a paused clock.

mod groups;
pub(crate) mod servers;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt as _;
use thalweg_client::codec::Utf8;
use thalweg_client::{
    Consumer, ConsumerBuilder, ErrorCode, ErrorKind, Gap, Offset, Outcome, Position, ReadError,
    Timestamp, Topic, TopicPartition,
};
use thalweg_test_broker::{Call, Fault, Options, TestBroker};
use tokio::time::{sleep, timeout};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const MINUTE: Duration = Duration::from_secs(60);

pub(crate) fn partition(index: i32) -> TopicPartition {
    Topic::new("t").unwrap().partition(index)
}

/// Topic `t` with so many records in each partition. A record's value is its offset.
pub(crate) async fn broker_with(partitions: i32, records: i64) -> TestBroker {
    let broker = TestBroker::start().await;
    fill(&broker, partitions, records);
    broker
}

fn fill(broker: &TestBroker, partitions: i32, records: i64) {
    broker.create_topic("t", partitions);
    for (index, offset) in
        (0..partitions).flat_map(|index| (0..records).map(move |offset| (index, offset)))
    {
        broker.append("t", index, None, Some(offset.to_string().as_bytes()));
    }
}

/// Waits for a condition, for two minutes at most.
pub(crate) async fn until(what: &str, holds: impl Fn() -> bool) {
    let waiting = async {
        while !holds() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(2 * MINUTE, waiting).await.unwrap_or_else(|_| panic!("waited in vain until {what}"));
}

async fn member(broker: &TestBroker) -> ConsumerBuilder {
    broker.client().await.consumer("g").topics(&["t"])
}

/// The offsets of each partition, from polls until there are `count` records.
async fn read(consumer: &mut Consumer, count: usize) -> BTreeMap<i32, Vec<i64>> {
    let mut offsets = BTreeMap::<i32, Vec<i64>>::new();
    while offsets.values().map(Vec::len).sum::<usize>() < count {
        for record in timeout(2 * MINUTE, consumer.poll()).await.expect("no records").unwrap() {
            offsets.entry(record.partition.partition.0).or_default().push(record.offset.0);
        }
    }
    offsets
}

async fn assert_idle(consumer: &mut Consumer, time: Duration) {
    let polled = timeout(time, consumer.poll()).await;
    assert!(polled.is_err(), "{polled:?}");
}

#[tokio::test(start_paused = true)]
async fn a_reader_starts_where_it_is_told_and_follows_seeks_and_pauses() {
    let broker = broker_with(3, 4).await;
    let starts = [Position::Earliest, Position::Offset(Offset(3)), Position::Latest];
    let from: Vec<_> = (0..).map(partition).zip(starts).collect();
    let mut consumer = broker.client().await.reader().partitions(&from).build().await.unwrap();
    assert_eq!(read(&mut consumer, 5).await, [(0, vec![0, 1, 2, 3]), (1, vec![3])].into());

    let control = consumer.control();
    assert_eq!(control.position(&partition(2)).await.unwrap(), Offset(4));
    control.pause(&[partition(0)]);
    control.seek(&partition(0), Position::Offset(Offset(2))).unwrap();
    assert_idle(&mut consumer, SECOND).await;
    assert_eq!(control.lag(&partition(0)), Some(2));
    control.resume(&[partition(0)]);
    assert_eq!(read(&mut consumer, 2).await, [(0, vec![2, 3])].into());

    assert_eq!(control.end_offsets(&[partition(1)]).await.unwrap()[&partition(1)], Offset(4));
    let times = [(partition(0), Timestamp(0)), (partition(1), Timestamp(i64::MAX))];
    let found = control.offsets_for_times(&times).await.unwrap();
    assert_eq!(found.into_values().collect::<Vec<_>>(), [Some(Offset(0)), None]);
    assert_eq!(
        control.seek(&partition(7), Position::Latest).unwrap_err().kind,
        ErrorKind::NotAssigned
    );
    assert_eq!(
        control.seek(&partition(0), Position::Offset(Offset(-1))).unwrap_err().kind,
        ErrorKind::InvalidArgument
    );
    assert_eq!(
        consumer.commit(&consumer.progress()).await.unwrap_err().kind,
        ErrorKind::InvalidState
    );
}

#[tokio::test(start_paused = true)]
async fn bad_choices_are_refused_when_the_consumer_is_built() {
    let broker = broker_with(1, 0).await;
    let client = broker.client().await;
    let strict = client.consumer("g").set("allow.auto.create.topics", "false").unwrap();
    let cases = [
        (client.consumer("g"), "exactly one of"),
        (client.consumer("g").topics(&["t"]).matching("t"), "exactly one of"),
        (client.consumer(" ").topics(&["t"]), "must not be blank"),
        (client.consumer("g").topics(&[]), "is empty"),
        (client.consumer("g").topics(&["a b"]), "topic name"),
        (client.consumer("g").matching("("), "invalid pattern"),
        (client.reader().matching("t"), "needs a group"),
        (
            client.reader().partitions(&[(partition(1), Position::Latest)]),
            "t-1: UNKNOWN_TOPIC_OR_PARTITION",
        ),
        (strict.topics(&["typo"]), "UNKNOWN_TOPIC_OR_PARTITION: topic typo"),
    ];
    for (builder, words) in cases {
        let error = builder.build().await.unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_polls_and_faults_neither_lose_nor_repeat_records() {
    let broker = broker_with(2, 0).await;
    let mut consumer =
        member(&broker).await.set("max.poll.records", "3").unwrap().build().await.unwrap();
    let mut offsets = [Vec::new(), Vec::new()];
    for round in 0..300_u64 {
        if round < 100 {
            (0..2).for_each(|index| _ = broker.append("t", index, None, None));
        }
        match round {
            10 => broker.move_leader("t", 0),
            20 => broker.once(Call::Fetch, Fault::CloseAfterApplying),
            30 => broker.once(Call::Fetch, Fault::Error(ErrorCode::NotLeaderOrFollower)),
            40 => broker.stop_node(broker.leader("t", 1)),
            50 => broker.once(Call::Fetch, Fault::Silent),
            60 => broker.disconnect(),
            _ => {}
        }
        if let Ok(records) =
            timeout(Duration::from_millis(round % 3 * round), consumer.poll()).await
        {
            for record in records.unwrap() {
                offsets[record.partition.partition.0 as usize].push(record.offset.0);
            }
        }
        sleep(Duration::from_millis(round)).await;
    }
    let all: Vec<_> = (0..100).collect();
    assert_eq!(offsets, [all.clone(), all]);
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_log_is_reported_unless_it_is_repaired_in_time() {
    for (call, words) in [(Call::Fetch, "corrupt at offset 0"), (Call::ListOffsets, "CORRUPT")] {
        let broker = broker_with(1, 1).await;
        broker.from_now(call, Fault::Error(ErrorCode::CorruptMessage));
        let mut consumer = member(&broker).await.build().await.unwrap();
        assert_idle(&mut consumer, 29 * SECOND).await;
        let error = timeout(5 * SECOND, consumer.poll()).await.unwrap().unwrap_err();
        assert_eq!(error.code, Some(ErrorCode::CorruptMessage));
        assert!(
            error.partition == Some(partition(0)) && error.message().contains(words),
            "{error}"
        );
        broker.heal();
        assert_eq!(read(&mut consumer, 1).await[&0], [0]);

        // Corruption at another offset gets its own time.
        broker.times(10, Call::Fetch, Fault::Error(ErrorCode::CorruptMessage));
        assert_idle(&mut consumer, 10 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_epochs_of_old_metadata_are_not_relied_on() {
    for (version, validates) in [(8, false), (9, true)] {
        let versions = [(Call::Metadata, version)];
        let broker = TestBroker::start_with_versions(Options::default(), &versions).await;
        fill(&broker, 1, 1);
        let reader = broker.client().await.reader();
        let reader = reader.partitions(&[(partition(0), Position::Earliest)]);
        let mut reader = reader.build().await.unwrap();
        read(&mut reader, 1).await;
        broker.move_leader("t", 0);
        broker.append("t", 0, None, None);
        assert_eq!(read(&mut reader, 1).await[&0], [1]);
        assert_eq!(broker.calls(Call::OffsetForLeaderEpoch) > 0, validates);
    }
}

#[tokio::test(start_paused = true)]
async fn auto_commit_takes_only_what_the_next_poll_has_finished() {
    let broker = broker_with(1, 6).await;
    let builder = member(&broker).await.set("max.poll.records", "2").unwrap();
    let mut consumer = builder.clone().build().await.unwrap();
    for finished in [0, 2] {
        read(&mut consumer, 2).await;
        sleep(20 * SECOND).await;
        assert_eq!(broker.committed("g", "t", 0), Some(Offset(finished)));
    }
    drop(consumer);

    let mut consumer = builder.build().await.unwrap();
    let records = timeout(5 * SECOND, read(&mut consumer, 2)).await;
    assert_eq!(records.expect("the dropped consumer has left"), [(0, vec![2, 3])].into());
    consumer.close(MINUTE).await.unwrap();
    assert_eq!(broker.committed("g", "t", 0), Some(Offset(4)));
}

#[tokio::test(start_paused = true)]
async fn a_stream_goes_on_after_an_undecodable_record_and_commits_only_what_it_gave() {
    let broker = broker_with(1, 1).await;
    for value in [&b"\xff"[..], b"2", b"3"] {
        broker.append("t", 0, None, Some(value));
    }
    let mut consumer = member(&broker).await.build().await.unwrap();
    let items: Vec<_> =
        consumer.stream(&Topic::new("t").unwrap().values(Utf8)).take(3).collect().await;
    let [Ok(first), Err(ReadError::Undecodable(bad)), Ok(third)] = &items[..] else {
        panic!("{items:?}")
    };
    assert_eq!(
        (first.value.as_deref(), bad.record.offset, third.value.as_deref()),
        (Some("0"), Offset(1), Some("2"))
    );
    consumer.close(MINUTE).await.unwrap();
    assert_eq!(broker.committed("g", "t", 0), Some(Offset(3)));
}

#[tokio::test(start_paused = true)]
async fn an_error_about_the_committed_offset_is_told_and_resets_nothing() {
    let broker = broker_with(1, 3).await;
    let builder =
        broker.client().await.consumer("g").partitions(&[(partition(0), Position::Committed)]);
    let mut strict =
        builder.clone().set("auto.offset.reset", "none").unwrap().build().await.unwrap();
    let error = strict.poll().await.unwrap_err();
    assert_eq!((error.kind, error.partition), (ErrorKind::NoPosition, Some(partition(0))));
    let mut progress = strict.progress();
    progress.set(partition(0), Offset(1), "note");
    strict.commit(&progress).await.unwrap();
    assert_eq!(
        strict.control().committed(&[partition(0)]).await.unwrap()[&partition(0)],
        (Offset(1), "note".into())
    );
    drop(strict);

    broker.from_now(Call::OffsetFetch, Fault::Error(ErrorCode::GroupAuthorizationFailed));
    let mut consumer = builder.build().await.unwrap();
    assert_eq!(consumer.poll().await.unwrap_err().kind, ErrorKind::Authorization);
    broker.from_now(Call::OffsetFetch, Fault::Error(ErrorCode::CoordinatorLoadInProgress));
    assert_idle(&mut consumer, 10 * SECOND).await;
    broker.heal();
    assert_eq!(read(&mut consumer, 2).await, [(0, vec![1, 2])].into());
}

#[tokio::test(start_paused = true)]
async fn commits_keep_their_order_and_say_whether_they_may_have_been_applied() {
    let broker = broker_with(1, 3).await;
    let mut consumer =
        member(&broker).await.set("enable.auto.commit", "false").unwrap().build().await.unwrap();
    let records = consumer.poll().await.unwrap();
    let mut progress = consumer.progress().cleared();
    broker.times(3, Call::OffsetCommit, Fault::Error(ErrorCode::NotCoordinator));
    for record in &records[..2] {
        progress.finish(record);
        consumer.commit_later(progress.clone()).unwrap();
        sleep(Duration::from_millis(10)).await;
    }
    sleep(5 * SECOND).await;
    assert_eq!(broker.committed("g", "t", 0), Some(Offset(2)));

    broker.once(Call::OffsetCommit, Fault::Error(ErrorCode::OffsetMetadataTooLarge));
    consumer.commit_later(consumer.progress()).unwrap();
    let error = consumer.poll().await.unwrap_err();
    assert_eq!(
        (error.code, error.outcome),
        (Some(ErrorCode::OffsetMetadataTooLarge), Outcome::NotApplied)
    );

    broker.from_now(Call::OffsetCommit, Fault::Silent);
    let error = consumer.commit(&consumer.progress()).await.unwrap_err();
    assert_eq!((error.kind, error.outcome), (ErrorKind::TimedOut, Outcome::Unknown));
    broker.heal();
    consumer.close(MINUTE).await.unwrap();
    assert_eq!(broker.committed("g", "t", 0), Some(Offset(2)));
}

#[tokio::test(start_paused = true)]
async fn read_committed_leaves_out_aborted_records_and_moves_past_markers() {
    let broker = broker_with(1, 0).await;
    let producer = broker
        .client()
        .await
        .producer()
        .set("transactional.id", "x")
        .unwrap()
        .build()
        .await
        .unwrap();
    let topic = Topic::new("t").unwrap();
    for commits in [false, true, false] {
        let transaction = producer.begin().await.unwrap();
        transaction.send(topic.encoded(None, None)).await.unwrap().await.unwrap();
        if commits {
            transaction.commit().await.unwrap()
        } else {
            transaction.abort().await.unwrap()
        }
    }
    let mut consumer = member(&broker).await.build().await.unwrap();
    assert_eq!(read(&mut consumer, 1).await, [(0, vec![2])].into());
    assert_idle(&mut consumer, 10 * SECOND).await;
    assert_eq!(broker.committed("g", "t", 0), Some(Offset(6)));
}

#[tokio::test(start_paused = true)]
async fn the_progress_of_a_deleted_topic_is_not_committed_to_its_successor() {
    // In the second round, the consumer has not noticed the change when it commits.
    for has_noticed in [true, false] {
        let broker = broker_with(1, 5).await;
        let (client, (tell, gaps)) = (broker.client().await, std::sync::mpsc::channel());
        let builder = client.consumer("g").partitions(&[(partition(0), Position::Committed)]);
        let builder = builder.set("enable.auto.commit", "false").unwrap();
        let builder = builder.on_gap(move |_, gap| tell.send(gap).unwrap());
        let mut consumer = builder.build().await.unwrap();
        read(&mut consumer, 5).await;
        let old = consumer.progress();
        consumer.control().pause(&[partition(0)]);
        sleep(SECOND).await;
        broker.client().await.admin().delete_topics(&["t"]).await.all().unwrap();
        fill(&broker, 1, 10);
        if !has_noticed {
            assert_eq!(consumer.commit(&old).await.unwrap_err().kind, ErrorKind::UnknownTopic);
        }
        consumer.control().resume(&[partition(0)]);
        assert_eq!(read(&mut consumer, 10).await[&0], Vec::from_iter(0..10));
        assert_eq!(Vec::from_iter(gaps.try_iter()), [Gap::CreatedAgain]);
        assert_eq!(consumer.commit(&old).await.unwrap_err().kind, ErrorKind::NotAssigned);
        assert_eq!(broker.committed("g", "t", 0), None);
        consumer.commit(&consumer.progress()).await.unwrap();
        assert_eq!(broker.committed("g", "t", 0), Some(Offset(10)));
    }
}
