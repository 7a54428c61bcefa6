//! The producer against the test broker, on a paused clock.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use thalweg_client::codec::Utf8;
use thalweg_client::{
    Choice, Delivery, Encoded, Interceptor, Layout, Offset, PartitionIndex, Partitioner, Producer,
    ProducerBuilder, Sent, Timestamp, Topic,
};
use thalweg_test_broker::{Call, Fault, TestBroker};
use tokio::time::Instant;

mod failures;
mod refusals;
mod transactions;

const SECOND: Duration = Duration::from_secs(1);

fn topic() -> Topic<String, String> {
    Topic::new("t").expect("a name").keys(Utf8).values(Utf8)
}

async fn builder(broker: &TestBroker, settings: &[(&str, &str)]) -> ProducerBuilder {
    let builder = broker.client().await.producer();
    settings
        .iter()
        .fold(builder, |builder, (name, value)| builder.set(name, value).expect("a setting"))
}

async fn start(partitions: i32, settings: &[(&str, &str)]) -> (TestBroker, Producer) {
    let broker = TestBroker::start().await;
    broker.create_topic("t", partitions);
    let producer = builder(&broker, settings).await.build().await.expect("a producer");
    (broker, producer)
}

/// To partition 0.
async fn send(producer: &Producer, value: &str) -> Delivery {
    producer.send(topic().encoded(None, Some(value.as_bytes())).partition(0)).await.expect("room")
}

fn values(broker: &TestBroker) -> Vec<String> {
    let values =
        broker.records("t").into_iter().map(|record| record.value.expect("a value").to_vec());
    values.map(|value| String::from_utf8(value).expect("text")).collect()
}

#[tokio::test(start_paused = true)]
async fn every_part_of_a_record_arrives_with_every_codec_and_acks() {
    let codecs = ["none", "gzip", "snappy", "lz4", "zstd"].map(|codec| (codec, "all"));
    for (codec, acks) in codecs.into_iter().chain([("none", "1"), ("none", "0")]) {
        let (broker, producer) = start(1, &[("compression.type", codec), ("acks", acks)]).await;
        let (topic, key, value) = (topic(), "key".to_owned(), "value ".repeat(100));
        let full = topic.record(&key, &value).timestamp(Timestamp(77)).header("h", "1");
        let first = producer.send(full.null_header("n")).await.unwrap();
        let second = producer.send(topic.tombstone(&key)).await.unwrap();

        let (first, second) = (first.await.unwrap(), second.await.unwrap());
        assert_eq!((first.partition, first.timestamp), (topic.partition(0), Timestamp(77)));
        assert_eq!(second.offset, (acks != "0").then_some(Offset(1)));
        producer.close(SECOND).await.unwrap();
        tokio::time::sleep(SECOND).await;
        let stored = broker.records("t");
        assert_eq!(stored[0].value.as_deref(), Some(value.as_bytes()), "{codec} {acks}");
        assert_eq!(stored[0].headers, [("h".into(), Some("1".into())), ("n".into(), None)]);
        assert_eq!((stored[1].key.as_deref(), &stored[1].value), (Some(key.as_bytes()), &None));
        assert_eq!((stored[1].timestamp, broker.calls(Call::Produce)), (second.timestamp, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn keys_go_where_the_java_client_sends_them() {
    let (_broker, producer) = start(12, &[]).await;
    // From the hashes -973932308, -790332482 and 479470107, with the sign bit cleared.
    for (key, partition) in [("21", 0), ("foobar", 6), ("abc", 3)] {
        let delivery = producer.send(topic().tombstone(&key.to_owned())).await.unwrap();
        assert_eq!(delivery.await.unwrap().partition.partition.0, partition, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_lingers_unless_it_is_flushed() {
    let (_broker, producer) = start(1, &[("linger.ms", "5000")]).await;
    let began = Instant::now();
    send(&producer, "a").await.await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 5);

    let called = Arc::new(Mutex::new(None));
    let result = Arc::clone(&called);
    send(&producer, "b").await.then_call(|_| std::panic::resume_unwind(Box::new("a mistake")));
    send(&producer, "c").await.then_call(move |receipt| *result.lock().unwrap() = receipt.ok());
    producer.flush().await.unwrap();
    assert_eq!(called.lock().unwrap().as_ref().unwrap().offset, Some(Offset(2)));
    assert_eq!(began.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_burst_keeps_the_order_of_each_partition_and_its_place_among_sends() {
    let (broker, producer) = start(3, &[("batch.size", "600")]).await;
    let topic = topic();
    producer.partition_count(&topic).await.unwrap();
    let mut deliveries = Vec::new();
    for round in 0..3 {
        let mut burst = producer.burst();
        for number in round * 300..round * 300 + 299 {
            let (key, value) = ((number % 7).to_string(), format!("{number:04}"));
            let record =
                if number % 2 == 0 { topic.record(&key, &value) } else { topic.keyless(&value) };
            deliveries.push((burst.send(record).unwrap(), value));
        }
        let value = format!("{:04}", round * 300 + 299);
        deliveries.push((producer.try_send(topic.keyless(&value)).unwrap(), value));
    }
    producer.flush().await.unwrap();

    let stored = broker.records("t");
    assert_eq!(stored.len(), 900);
    assert!(stored.is_sorted_by_key(|record| (record.partition, record.value.clone())));
    for (delivery, value) in deliveries {
        let receipt = delivery.await.unwrap();
        let place = (receipt.partition.partition.0, receipt.offset.unwrap());
        let record = stored.iter().find(|it| (it.partition, it.offset) == place).unwrap();
        assert_eq!(record.value.as_deref(), Some(value.as_bytes()));
    }
}

#[tokio::test(start_paused = true)]
async fn interceptors_change_records_once_and_hear_of_each_batch() {
    struct Shout(Arc<Mutex<Vec<String>>>);
    impl Interceptor for Shout {
        fn on_send(&self, record: &mut Encoded<'_>) {
            record.add_header("seen", record.headers().count().to_string().as_bytes());
            record.set_value(&[record.value().unwrap(), b"!"].concat());
        }
        fn on_result(&self, batch: &Sent<'_>) {
            self.0.lock().unwrap().push(format!("{} {}", batch.partition, batch.record_count));
        }
    }
    struct Last;
    impl Partitioner for Last {
        fn choose(&self, topic: &Layout<'_>, _: Option<&[u8]>) -> Choice {
            Choice::Partition(PartitionIndex(topic.partition_count as i32 - 1))
        }
    }
    let (broker, _) = start(4, &[]).await;
    let heard = Arc::default();
    let builder = builder(&broker, &[]).await.partitioner(Last);
    let builder = builder.interceptor(Shout(Arc::clone(&heard))).interceptor(Shout(Arc::default()));
    let producer = builder.build().await.unwrap();

    // The first record also waits for the metadata. The second has more headers than fit on the stack.
    let (topic, value) = (topic(), "hi".to_owned());
    producer.send(topic.keyless(&value)).await.unwrap();
    producer.send((0..7).fold(topic.keyless(&value), |it, _| it.header("h", ""))).await.unwrap();
    producer.flush().await.unwrap();

    assert_eq!(values(&broker), ["hi!!", "hi!!"]);
    let last_headers = broker.records("t").into_iter().map(|it| it.headers.last().unwrap().clone());
    assert!(last_headers.eq(["1", "8"].map(|count| ("seen".into(), Some(count.into())))));
    assert_eq!(*heard.lock().unwrap(), ["t-3 2"]);
}

#[tokio::test(start_paused = true)]
async fn the_current_span_travels_in_a_header() {
    use opentelemetry::trace::{SpanContext, TraceContextExt as _, TraceFlags, TraceState};
    let (broker, producer) = start(1, &[]).await;
    send(&producer, "without").await;
    let span = SpanContext::new(1.into(), 2.into(), TraceFlags::SAMPLED, false, TraceState::NONE);
    let attached = opentelemetry::Context::new().with_remote_span_context(span).attach();
    producer.try_send(topic().keyless(&"with".to_owned())).unwrap();
    drop(attached);
    producer.flush().await.unwrap();

    let headers: Vec<_> = broker.records("t").into_iter().map(|record| record.headers).collect();
    let parent = format!("00-{:032x}-{:016x}-01", 1, 2);
    assert_eq!(headers, [vec![], vec![("traceparent".into(), Some(parent.into()))]]);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_producer_still_delivers() {
    let (broker, producer) = start(1, &[("linger.ms", "60000")]).await;
    broker.once(Call::Produce, Fault::Close);
    // The calls can move to another task.
    let delivery = tokio::spawn(async move { Some(send(&producer, "a").await) }).await.unwrap();
    tokio::time::timeout(SECOND, delivery.unwrap()).await.unwrap().unwrap();
    assert_eq!(values(&broker), ["a"]);
}

#[test]
fn deliveries_end_when_the_runtime_does() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (_broker, _producer, delivery) = runtime().block_on(async {
        let (broker, producer) = start(1, &[("linger.ms", "60000")]).await;
        let delivery = send(&producer, "a").await;
        (broker, producer, delivery)
    });
    assert_eq!(runtime().block_on(delivery).unwrap_err().kind, thalweg_client::ErrorKind::Closed);
}
