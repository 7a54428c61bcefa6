//! How often the client asks for memory.

use futures_util::StreamExt as _;
use thalweg_allocations as allocations;
use thalweg_client::codec::Json;
use thalweg_client::{Client, Position, Topic};
use thalweg_test_broker::{Call, TestBroker};

const RECORDS: u64 = 20_000;

/// For a batch that is a request of its own: its ticket and handle, the request's pieces and future, and the decoded response. 14 were measured.
const ALLOCATIONS_PER_BATCH_MAX: u64 = 17;

#[global_allocator]
static ALLOCATOR: allocations::Counting = allocations::Counting;

/// The client has this thread for itself, and the broker runs on another.
#[test]
fn the_producer_allocates_for_batches_and_not_for_records() {
    let server = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let server = server.unwrap();
    let broker = server.block_on(TestBroker::start());
    let address = server.block_on(async { broker.address() });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client = Client::connect(&address).await.unwrap();
        let producer = client.producer().set("linger.ms", "60000").unwrap().build().await.unwrap();
        let topic = Topic::new("t").unwrap().keys(Json::<u64>::new());
        let value = vec![7; 100].into();
        producer.partition_count(&topic).await.unwrap();

        for way in ["warming up", "send", "burst"] {
            let before = (allocations::count(), broker.calls(Call::Produce));
            let mut burst = way.ne("send").then(|| producer.burst());
            for key in 0..RECORDS {
                let record = topic.record(&key, &value).header("h", "1");
                match &mut burst {
                    Some(burst) => burst.send(record).unwrap(),
                    None => producer.send(record).await.unwrap(),
                };
            }
            drop(burst);
            producer.flush().await.unwrap();

            let allocations = allocations::count() - before.0;
            let batches = broker.calls(Call::Produce) - before.1;
            println!("{way}: {allocations} allocations for {batches} batches");
            assert!(batches < RECORDS / 500);
            assert!(way == "warming up" || allocations <= batches * ALLOCATIONS_PER_BATCH_MAX);
        }
    });
}

#[test]
fn the_consumer_allocates_for_fetches_and_polls_and_not_for_records() {
    let server = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let server = server.unwrap();
    let broker = server.block_on(TestBroker::start());
    let address = server.block_on(async { broker.address() });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client = Client::connect(&address).await.unwrap();
        let producer = client.producer().set("linger.ms", "60000").unwrap().build().await.unwrap();
        let topic = Topic::new("t").unwrap();
        for _ in 0..RECORDS {
            producer
                .send(topic.encoded(Some(b"key"), Some(&[7; 100])).header("h", "1"))
                .await
                .unwrap();
        }
        producer.flush().await.unwrap();
        let from = [(topic.partition(0), Position::Earliest)];
        let mut consumer = client.reader().partitions(&from).build().await.unwrap();

        for way in ["warming up", "poll", "stream"] {
            let (before, mut count) = (allocations::count(), 0);
            consumer.control().seek(&from[0].0, Position::Earliest).unwrap();
            if way == "stream" {
                count = consumer
                    .stream(&topic)
                    .take(RECORDS as usize)
                    .map(Result::unwrap)
                    .count()
                    .await;
            }
            while count < RECORDS as usize {
                count += consumer.poll().await.unwrap().len();
            }
            let allocations = allocations::count() - before;
            println!("{way}: {allocations} allocations for {count} records");
            assert!(way == "warming up" || allocations < RECORDS / 40);
        }
    });
}
