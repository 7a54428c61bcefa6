//! Listeners on the test broker, with a paused clock.

mod key_order;
mod ledger;
mod queue;
mod waiting;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_client::codec::Utf8;
use thalweg_client::{
    Ack, ErrorCode, ErrorKind, ListenerBuilder, Offset, Order, Record, Retry, Topic, WorkError,
};
use thalweg_test_broker::{Call, Fault, Options, TestBroker};
use tokio::time::{Instant, sleep};

use crate::consumer::{MINUTE, SECOND, broker_with, partition, until};

type Text = Record<String, String>;

/// What the work has seen.
#[derive(Clone, Default)]
struct Seen(Arc<Mutex<Vec<i64>>>);

impl Seen {
    /// Returns how often it has been seen now.
    fn add(&self, offset: Offset) -> usize {
        let mut seen = self.0.lock();
        seen.push(offset.0);
        seen.iter().filter(|one| **one == offset.0).count()
    }

    fn get(&self) -> Vec<i64> {
        self.0.lock().clone()
    }
}

fn texts(name: &str) -> Topic<String, String> {
    Topic::new(name).unwrap().keys(Utf8).values(Utf8)
}

async fn listener(broker: &TestBroker) -> ListenerBuilder<String, String> {
    broker.client().await.listener("g", &texts("t")).set("auto.offset.reset", "earliest").unwrap()
}

/// One partition with a record for each character, which is its key.
async fn broker_with_keys(keys: &str) -> TestBroker {
    let broker = broker_with(1, 0).await;
    keys.bytes().for_each(|key| _ = broker.append("t", 0, Some(&[key]), Some(b"v")));
    broker
}

fn committed(broker: &TestBroker) -> i64 {
    broker.committed("g", "t", 0).map_or(-1, |offset| offset.0)
}

fn fail_if(fails: bool) -> std::future::Ready<Result<(), WorkError>> {
    std::future::ready(if fails { Err("no".into()) } else { Ok(()) })
}

#[tokio::test(start_paused = true)]
async fn a_failing_record_holds_up_its_key_alone_and_a_restart_skips_what_was_finished() {
    let broker = broker_with_keys("abcbac").await;
    let run = async |bad: i64| {
        let seen = Seen::default();
        let noted = seen.clone();
        let builder =
            listener(&broker).await.workers(4, Order::Key).retry(Retry::forever(&[MINUTE]));
        let running = builder
            .each(move |record| fail_if(noted.add(record.offset) > 0 && record.offset.0 == bad))
            .await
            .unwrap();
        sleep(10 * SECOND).await;
        running.stop(MINUTE).await.unwrap();
        let mut seen = seen.get();
        seen.sort_unstable();
        (seen, committed(&broker))
    };
    assert_eq!(run(1).await, (vec![0, 1, 2, 4, 5], 1));
    assert_eq!(run(-1).await, (vec![1, 3], 6));
}

#[tokio::test(start_paused = true)]
async fn each_order_allows_its_own_parallelism() {
    for (order, seconds) in [(Order::Partition, 6), (Order::Key, 3), (Order::Any, 2)] {
        let broker = broker_with_keys("aaabbc").await;
        let work = async |_| {
            sleep(10 * SECOND).await;
            Ok(())
        };
        let (began, running) =
            (Instant::now(), listener(&broker).await.workers(3, order).each(work).await.unwrap());
        until("all is committed", || committed(&broker) == 6).await;
        assert_eq!(
            (began.elapsed().as_secs() / 10, running.figures().finished),
            (seconds, 6),
            "{order:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn failures_panics_and_undecodable_records_end_as_dead_letters_before_their_offsets_pass() {
    let broker = broker_with_keys("fpx").await;
    broker.append("t", 0, None, Some(b"\xff"));
    broker.from_now(Call::Produce, Fault::Error(ErrorCode::NotEnoughReplicas));
    let seen = Seen::default();
    let noted = seen.clone();
    let work = move |record: Text| {
        noted.add(record.offset);
        match record.key.as_deref() {
            Some("p") => panic!("on purpose"),
            Some("x") => std::future::ready(Err(WorkError::permanent("never"))),
            _ => fail_if(true),
        }
    };
    let running = listener(&broker)
        .await
        .retry(Retry::in_place(&[SECOND]).dead_letter("dead"))
        .each(work)
        .await
        .unwrap();
    sleep(20 * SECOND).await;
    assert_eq!((seen.get(), committed(&broker)), (vec![0, 0], 0));
    broker.heal();
    until("all is committed", || committed(&broker) == 4).await;
    assert_eq!((seen.get(), running.figures().dead_letters), (vec![0, 0, 1, 1, 2], 4));

    let builder = broker.client().await.reader().set("auto.offset.reset", "earliest").unwrap();
    let letters = builder.topics(&["dead"]).build().await.unwrap().poll().await.unwrap();
    let summary = |letter: &Record| {
        let header = |name| {
            String::from_utf8_lossy(letter.headers.get(&format!("__dlq.errors.{name}")).unwrap())
                .into_owned()
        };
        ["group", "topic", "partition", "offset", "delivery.count", "message"].map(header).join(" ")
    };
    let summaries: Vec<_> = letters.iter().map(summary).collect();
    assert_eq!(
        summaries[..3],
        ["g t 0 0 2 no", "g t 0 1 2 the work panicked: on purpose", "g t 0 2 1 never"]
    );
    assert!(summaries[3].starts_with("g t 0 3 1 cannot decode the value"), "{summaries:?}");
    assert_eq!(letters[3].value.as_deref(), Some(&b"\xff"[..]));
}

#[tokio::test(start_paused = true)]
async fn without_a_dead_letter_topic_the_listener_stops_at_the_record() {
    let broker = broker_with(1, 3).await;
    let running =
        listener(&broker).await.each(|record| fail_if(record.offset.0 == 1)).await.unwrap();
    let error = running.failed().await;
    assert_eq!(error.to_string(), "work failed for t-0: the record at offset 1 was given up: no");
    assert_eq!((running.figures().failures, error.partition), (4, Some(partition(0))));
    assert_eq!(running.stop(MINUTE).await.unwrap_err().kind, ErrorKind::Work);
    assert_eq!(committed(&broker), 1);
}

#[tokio::test(start_paused = true)]
async fn retry_topics_delay_a_record_and_let_the_others_go_on() {
    let broker = broker_with_keys("fa").await;
    let (began, tries) = (Instant::now(), Arc::new(Mutex::new(Vec::new())));
    let noted = Arc::clone(&tries);
    let work = move |record: Text| {
        noted.lock().push(format!(
            "{} {}",
            record.partition.topic,
            (began.elapsed().as_secs() + 5) / 20
        ));
        fail_if(record.key.as_deref() == Some("f"))
    };
    let retry = Retry::topics(&[20 * SECOND, 40 * SECOND]).dead_letter("dead");
    let running = listener(&broker).await.retry(retry).each(work).await.unwrap();
    until("the letter is stored", || broker.records("dead").len() == 1).await;
    running.stop(MINUTE).await.unwrap();
    assert_eq!(*tries.lock(), ["t 0", "t 0", "t-g-retry-1 1", "t-g-retry-2 3"]);
    assert_eq!(broker.committed("g", "t-g-retry-2", 0), Some(Offset(1)));
}

#[tokio::test(start_paused = true)]
async fn a_failed_batch_is_split_so_that_only_the_bad_record_dies() {
    let broker = broker_with(1, 7).await;
    let sizes = Seen::default();
    let noted = sizes.clone();
    let work = move |batch: Vec<Text>| {
        noted.add(Offset(batch.len() as i64));
        fail_if(batch.iter().any(|record| record.offset.0 == 1))
    };
    let builder = listener(&broker).await.set("max.poll.records", "3").unwrap();
    let _running =
        builder.retry(Retry::in_place(&[]).dead_letter("dead")).batches(work).await.unwrap();
    until("all is committed", || committed(&broker) == 7).await;
    assert_eq!((sizes.get(), broker.records("dead").len()), (vec![3, 1, 1, 1, 3, 1], 1));
}

#[tokio::test(start_paused = true)]
async fn each_ack_mode_commits_at_its_own_times() {
    let cases = [
        (Ack::Record, [0, 1, 2, 3, 4, 5]),
        (Ack::Count(2), [0, 0, 2, 2, 4, 4]),
        (Ack::Time(Duration::from_millis(2_700)), [0, 0, 0, 2, 2, 5]),
        (Ack::Batch, [0, 0, 0, 0, 4, 4]),
    ];
    for (ack, expected) in cases {
        let broker = Arc::new(broker_with(1, 6).await);
        let (seen, observed) = (Seen::default(), Arc::clone(&broker));
        let noted = seen.clone();
        let work = move |_| {
            let (noted, broker) = (noted.clone(), Arc::clone(&observed));
            async move {
                sleep(SECOND / 2).await;
                noted.add(Offset(committed(&broker).max(0)));
                sleep(SECOND / 2).await;
                Ok(())
            }
        };
        let builder = listener(&broker).await.set("max.poll.records", "4").unwrap();
        let _running = builder
            .set("auto.commit.interval.ms", "99000")
            .unwrap()
            .ack(ack)
            .each(work)
            .await
            .unwrap();
        until("all is committed", || committed(&broker) == 6).await;
        assert_eq!(seen.get(), expected, "{ack:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_manual_record_is_finished_by_its_acknowledgment_and_retried_without_one() {
    let broker = broker_with(1, 3).await;
    let (sender, mut kept) = tokio::sync::mpsc::unbounded_channel();
    let work = move |record: Text, acknowledgment| {
        fail_if(sender.send((record.offset.0, acknowledgment)).is_err())
    };
    let _running =
        listener(&broker).await.ack(Ack::ManualImmediate).each_manual(work).await.unwrap();
    let [first, second, third] =
        [kept.recv().await, kept.recv().await, kept.recv().await].map(Option::unwrap);
    first.1.ack();
    third.1.ack();
    drop(second);
    let (offset, again) = kept.recv().await.unwrap();
    assert_eq!((offset, committed(&broker)), (1, 1));
    again.ack();
    sleep(SECOND / 10).await;
    assert_eq!(committed(&broker), 3);
}

#[tokio::test(start_paused = true)]
async fn stopping_lets_work_end_and_cancels_what_takes_too_long() {
    let broker = broker_with(1, 4).await;
    let work = async |record: Text| {
        sleep(if record.offset.0 == 1 { 100 * MINUTE } else { 10 * SECOND }).await;
        Ok(())
    };
    let running = listener(&broker).await.workers(2, Order::Any).each(work).await.unwrap();
    sleep(5 * SECOND).await;
    let began = Instant::now();
    let figures = running.stop(20 * SECOND).await.unwrap();
    assert_eq!(
        (figures.finished, figures.cancelled, committed(&broker), began.elapsed().as_secs()),
        (1, 1, 1, 15)
    );
}

#[tokio::test(start_paused = true)]
async fn a_paused_or_busy_listener_stays_in_its_group() {
    let broker = broker_with(1, 2).await;
    let seen = Seen::default();
    let noted = seen.clone();
    let work = move |record: Text| {
        noted.add(record.offset);
        async {
            sleep(10 * SECOND).await;
            Ok(())
        }
    };
    let running = listener(&broker)
        .await
        .set("max.poll.interval.ms", "2000")
        .unwrap()
        .each(work)
        .await
        .unwrap();
    until("work has begun", || !seen.get().is_empty()).await;
    running.pause();
    sleep(30 * SECOND).await;
    assert_eq!((seen.get(), committed(&broker)), (vec![0], 1));
    running.resume();
    until("all is committed", || committed(&broker) == 2).await;
    assert_eq!(seen.get(), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn work_on_a_lost_partition_is_void_and_runs_again() {
    let broker = broker_with(1, 2).await;
    let seen = Seen::default();
    let noted = seen.clone();
    let work = move |record: Text| {
        noted.add(record.offset);
        async {
            sleep(10 * SECOND).await;
            Ok(())
        }
    };
    let running = listener(&broker).await.each(work).await.unwrap();
    sleep(8 * SECOND).await;
    broker.once(Call::ConsumerGroupHeartbeat, Fault::Error(ErrorCode::FencedMemberEpoch));
    sleep(8 * SECOND).await;
    assert_eq!((seen.get(), committed(&broker), running.figures().cancelled), (vec![0, 0], 0, 1));
    until("all is committed", || committed(&broker) == 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_revoked_partition_is_committed_after_its_work_has_ended() {
    for protocol in ["consumer", "classic"] {
        let broker = broker_with(2, 8).await;
        let seen = Seen::default();
        let start = async |members| {
            let noted = seen.clone();
            let work = move |record: Text| {
                noted.add(Offset(i64::from(record.partition.partition.0) * 8 + record.offset.0));
                async {
                    sleep(3 * SECOND).await;
                    Ok(())
                }
            };
            let builder = listener(&broker)
                .await
                .set("group.protocol", protocol)
                .unwrap()
                .ack(Ack::Time(99 * MINUTE));
            builder.concurrency(members).workers(2, Order::Partition).each(work).await.unwrap()
        };
        let first = start(1).await;
        sleep(7 * SECOND).await;
        let second = start(2).await;
        until("all is finished", || first.figures().finished + second.figures().finished >= 16)
            .await;
        let mut seen = seen.get();
        seen.sort_unstable();
        assert_eq!((seen, second.figures().finished > 0), ((0..16).collect(), true), "{protocol}");
    }
}

#[tokio::test(start_paused = true)]
async fn contradicting_choices_are_refused() {
    let without_share_groups = [(Call::ShareGroupHeartbeat, 0)];
    let broker = TestBroker::start_with_versions(Options::default(), &without_share_groups).await;
    let client = broker.client().await;
    let (listener, queue) =
        (|| client.listener("g", &texts("t")), || client.queue("g", &texts("t")));
    let cases = [
        (listener().workers(0, Order::Any), "workers"),
        (listener().concurrency(0), "members"),
        (listener().ack(Ack::Count(0)), "zero"),
        (listener().ack(Ack::Manual), "each_manual"),
        (listener().workers(2, Order::Key).retry(Retry::topics(&[SECOND])), "order by key"),
        (listener().retry(Retry::server()), "only a queue"),
        (listener().retry(Retry::default().dead_letter("t")), "the listener reads"),
        (
            client.listener("a b", &texts("t")).retry(Retry::topics(&[SECOND])),
            "cannot name a retry topic",
        ),
        (queue().workers(2, Order::Key), "no order"),
        (queue(), "does not serve share groups"),
    ];
    for (builder, words) in cases {
        let error = builder.each(|_| fail_if(false)).await.unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_key_that_fills_its_share_of_memory_holds_up_no_other_partition() {
    let broker = broker_with(2, 0).await;
    for index in (0..2).cycle().take(400) {
        broker.append("t", index, Some(b"k"), Some(&[b'v'; 100]));
    }
    let builder =
        listener(&broker).await.set("fetch.memory.bytes", "8000").unwrap().workers(2, Order::Key);
    let (began, builder) = (Instant::now(), builder.retry(Retry::forever(&[SECOND])));
    let work =
        move |record: Text| fail_if(record.partition == partition(0) && began.elapsed() < MINUTE);
    let running = builder.each(work).await.unwrap();
    sleep(MINUTE / 2).await;
    assert_eq!(
        (running.figures().finished, broker.committed("g", "t", 1)),
        (200, Some(Offset(200)))
    );
    until("all is committed", || committed(&broker) == 200).await;
}

#[tokio::test(start_paused = true)]
async fn work_continues_the_trace_of_its_record() {
    use opentelemetry::trace::TraceContextExt as _;
    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    let broker = broker_with(1, 0).await;
    let (producer, topic) = (broker.client().await.producer().build().await.unwrap(), texts("t"));
    let parent = format!("00-{TRACE}-00f067aa0ba902b7-01");
    producer.send(topic.encoded(None, None).header("traceparent", &parent)).await.unwrap();
    let work = |_| {
        fail_if(
            opentelemetry::Context::current().span().span_context().trace_id().to_string() != TRACE,
        )
    };
    let _running = listener(&broker).await.each(work).await.unwrap();
    until("the work has succeeded", || committed(&broker) == 1).await;
}
