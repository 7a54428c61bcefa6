//! An idempotent producer, a member of a group and questions about the ends, as a history for the checker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use thalweg_client::admin::{IsolationLevel, OffsetSpec};
use thalweg_client::{Offset, Position, Record, Topic, TopicPartition};
use thalweg_testkit::history::{End, History, Outcome, Place, Reading, Seen, Send, Value};
use tokio::sync::watch;
use tokio::time::{interval, sleep, timeout};

use super::{PARTITIONS, PATIENCE, Run};

/// Between two records of a partition.
const PACE: Duration = Duration::from_millis(10);

type Ends = BTreeMap<TopicPartition, Offset>;

pub(super) async fn history(run: Arc<Run>) -> History {
    let topic = run.topic("records");
    let (tell_ends, final_ends) = watch::channel(None);
    let written = async {
        let (sends, ends) = tokio::join!(produce(&run, &topic), ask_for_ends(&run, &topic));
        let last = ends_of(&run, &topic).await.expect("the cluster is whole again");
        tell_ends.send_replace(Some(last.clone()));
        (sends, ends, drain(&run, &last).await)
    };
    let ((sends, ends, drains), readings) =
        tokio::join!(Box::pin(written), Box::pin(consume(&run, &topic, final_ends)));
    History { sends, readings, drains, ends }
}

pub(super) fn place(at: &TopicPartition) -> Place {
    Place { topic: at.topic.to_string(), partition: at.partition.0 }
}

async fn produce(run: &Run, topic: &Topic) -> Vec<Send> {
    let producer = run.client.producer().set("compression.type", "lz4").expect("a known setting");
    let producer = producer.build().await.expect("a producer");
    let (mut sends, mut open, mut ticks) = (Vec::new(), FuturesUnordered::new(), interval(PACE));
    let mut number = 0;
    while !run.is_over() {
        tokio::select! {
            Some(send) = open.next() => { sends.push(send); continue }
            _ = ticks.tick() => {}
        }
        for partition in 0..PARTITIONS {
            let value = Value { place: place(&topic.partition(partition)), producer: 0, number };
            let (bytes, begun) = (value.to_bytes(), run.clock.now());
            let delivery =
                producer.send(topic.encoded(None, Some(&bytes)).partition(partition)).await;
            let delivery = delivery.expect("there is room");
            open.push(async move {
                let outcome = match delivery.await {
                    Ok(receipt) => Outcome::Acknowledged(receipt.offset.expect("acks=all").0),
                    Err(error) if error.outcome == thalweg_client::Outcome::Unknown => {
                        Outcome::Unknown
                    }
                    Err(_) => Outcome::Failed,
                };
                run.acknowledged.fetch_add(
                    matches!(outcome, Outcome::Acknowledged(_)).into(),
                    Ordering::Relaxed,
                );
                Send { value, begun, ended: run.clock.now(), outcome }
            });
        }
        number += 1;
    }
    sends.extend(open.collect::<Vec<_>>().await);
    sends
}

async fn ask_for_ends(run: &Run, topic: &Topic) -> Vec<End> {
    let mut ends = Vec::new();
    while !run.is_over() {
        let begun = run.clock.now();
        let found = ends_of(run, topic).await.into_iter().flatten();
        ends.extend(found.map(|(at, offset)| End { place: place(&at), begun, offset: offset.0 }));
        sleep(10 * PACE).await;
    }
    ends
}

pub(super) async fn ends_of(run: &Run, topic: &Topic) -> Option<Ends> {
    let wanted: Vec<_> =
        (0..PARTITIONS).map(|it| (topic.partition(it), OffsetSpec::Latest)).collect();
    let ends =
        run.client.admin().list_offsets(&wanted, IsolationLevel::ReadUncommitted).await.all();
    ends.ok()?.into_iter().map(|(at, end)| Some((at, end?.offset))).collect()
}

/// Reads until the final ends, and checks that closing commits them. Each assignment begins new readings.
async fn consume(
    run: &Run,
    topic: &Topic,
    final_ends: watch::Receiver<Option<Ends>>,
) -> Vec<Reading> {
    let (tell_assignment, assignment) = watch::channel(0);
    let member = run
        .client
        .consumer(run.name)
        .set("auto.offset.reset", "earliest")
        .expect("a known setting");
    let member = member.topics(&[topic.name().as_str()]).on_rebalance(move |_, _| {
        tell_assignment.send_modify(|count| *count += 1);
        std::future::ready(())
    });
    let mut consumer = member.build().await.expect("a consumer");
    let (mut readings, mut reached) = (BTreeMap::<_, Vec<Seen>>::new(), Ends::new());
    while final_ends.borrow().as_ref() != Some(&reached) {
        let Ok(polled) = timeout(10 * PACE, consumer.poll()).await else { continue };
        for record in polled.expect("an outage is no error of a poll") {
            run.consumed.fetch_add(1, Ordering::Relaxed);
            reached.insert(record.partition.clone(), Offset(record.offset.0 + 1));
            readings
                .entry((*assignment.borrow(), record.partition.clone()))
                .or_default()
                .push(seen(&record));
        }
    }
    let admin = run.client.admin();
    let group = admin.describe_groups(&[run.name]).await.all().expect("the group exists");
    let [member] = &group[run.name].members[..] else { panic!("{group:?}") };
    assert!(member.assignment.iter().eq(reached.keys()), "{member:?}");

    consumer.close(PATIENCE).await.expect("the last commit succeeds");
    let committed = admin.list_group_offsets(run.name).await.expect("the group exists");
    assert_eq!(committed.into_iter().map(|(at, it)| (at, it.offset)).collect::<Ends>(), reached);
    readings
        .into_iter()
        .map(|((number, _), seen)| Reading { consumer: format!("assignment {number}"), seen })
        .collect()
}

async fn drain(run: &Run, ends: &Ends) -> Vec<Reading> {
    let mut drains = Vec::new();
    for (at, end) in ends {
        let reader = run.client.reader().partitions(&[(at.clone(), Position::Earliest)]);
        let (mut reader, mut all) = (reader.build().await.expect("a reader"), Vec::<Seen>::new());
        while all.last().is_none_or(|last| last.offset + 1 < end.0) {
            let polled = timeout(PATIENCE, reader.poll()).await.expect("records up to the end");
            all.extend(polled.expect("the cluster is whole again").iter().map(seen));
        }
        drains.push(Reading { consumer: "drain".to_owned(), seen: all });
    }
    drains
}

fn seen(record: &Record) -> Seen {
    let value = record.value.as_deref().and_then(Value::from_bytes);
    Seen { place: place(&record.partition), offset: record.offset.0, value }
}
