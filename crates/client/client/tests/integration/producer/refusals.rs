//! Records that the producer does not accept.

use thalweg_client::{Bytes, BytesMut, Codec, CodecError, Error, ErrorKind, Outcome};

use super::*;

#[track_caller]
fn assert_refused(result: Result<Delivery, Error>, kind: ErrorKind, text: &str) {
    let error = result.expect_err("a refusal");
    assert_eq!((error.kind, error.outcome), (kind, Outcome::NotApplied), "{error}");
    assert!(error.to_string().contains(text), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_bad_record_is_refused_by_name_and_harms_no_other() {
    struct Broken;
    impl Codec<u8> for Broken {
        fn encode(&self, _: &u8, into: &mut BytesMut) -> Result<(), CodecError> {
            into.extend_from_slice(b"half");
            Err(CodecError::new("no such colour"))
        }
        fn decode(&self, _: &Bytes) -> Result<u8, CodecError> {
            Ok(0)
        }
    }
    let (broker, producer) = start(2, &[("max.request.size", "1000")]).await;
    let (topic, broken, large) = (topic(), topic().values(Broken), "x".repeat(1000));
    let empty = || topic.encoded(None, None);
    send(&producer, "a").await;

    let sent = producer.send(broken.keyless(&1)).await;
    assert_refused(sent, ErrorKind::Codec, "the value of a record for t: no such colour");
    let sent = producer.send(topic.keyless(&large)).await;
    assert_refused(sent, ErrorKind::TooLarge, "max.request.size is 1000");
    let sent = producer.send(empty().header("h", &large)).await;
    assert_refused(sent, ErrorKind::TooLarge, "max.request.size is 1000");
    let sent = producer.send(empty().timestamp(Timestamp(i64::MIN))).await;
    assert_refused(sent, ErrorKind::InvalidArgument, "out of range");
    for partition in [-1, 2] {
        let sent = producer.send(empty().partition(partition)).await;
        assert_refused(sent, ErrorKind::UnknownTopic, "no such partition");
    }
    assert_eq!(producer.begin().await.unwrap_err().kind, ErrorKind::InvalidState);

    send(&producer, "b").await.await.unwrap();
    assert_eq!(values(&broker), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn an_unknown_topic_is_awaited_or_created() {
    let broker = TestBroker::start().await;
    let settings = [("allow.auto.create.topics", "false"), ("max.block.ms", "3000")];
    let producer = builder(&broker, &settings).await.build().await.unwrap();
    let (topic, began) = (topic(), Instant::now());
    assert_refused(producer.try_send(topic.encoded(None, None)), ErrorKind::NotReady, "topic t");
    assert_refused(
        producer.send(topic.encoded(None, None)).await,
        ErrorKind::UnknownTopic,
        "topic t",
    );
    assert_eq!(began.elapsed().as_secs(), 3);

    let creator = builder(&broker, &[]).await.build().await.unwrap();
    let (waited, _) = tokio::join!(send(&producer, "waited"), async {
        tokio::time::sleep(SECOND).await;
        send(&creator, "created").await.await.unwrap()
    });
    waited.await.unwrap();
    assert_eq!(broker.records("t").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn full_memory_makes_send_wait_and_try_send_fail() {
    let settings = [("buffer.memory", "2048"), ("max.block.ms", "5000"), ("linger.ms", "60000")];
    let (broker, producer) = start(1, &settings).await;
    let (topic, value) = (topic(), "x".repeat(1500));
    broker.once(Call::Produce, Fault::Delay(7 * SECOND));
    send(&producer, &value).await;
    let began = Instant::now();

    assert_refused(producer.try_send(topic.keyless(&value)), ErrorKind::MemoryFull, "2048");
    assert_refused(producer.send(topic.keyless(&value)).await, ErrorKind::MemoryFull, "2048");
    assert_eq!(began.elapsed().as_secs(), 5);
    send(&producer, &value).await;
    assert_eq!(began.elapsed().as_secs(), 7);
    let sent = producer.send(topic.keyless(&value.repeat(2))).await;
    assert_refused(sent, ErrorKind::TooLarge, "buffer.memory is 2048");
}
