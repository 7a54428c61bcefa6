//! A queue on Apache Kafka, which has share groups.

use std::collections::BTreeMap;

use thalweg_client::Client;
use thalweg_client::admin::NewTopic;
use thalweg_testkit::ApacheKafka;

use super::*;

#[tokio::test]
#[ignore = "starts Apache Kafka"]
async fn records_are_accepted_released_and_given_up() {
    let Some(kafka) = ApacheKafka::start("client queue", &[]) else { return };
    let client = Client::connect(&kafka.bootstrap()).await.unwrap();
    client.admin().create_topics(&[NewTopic::new("t").partitions(2)]).await.all().unwrap();
    let deliveries = Arc::new(Mutex::new(BTreeMap::<String, Vec<u16>>::new()));
    let start = async || {
        let deliveries = Arc::clone(&deliveries);
        let work = move |record: Text| {
            let (value, count) = (record.value.unwrap(), record.delivery_count.unwrap());
            deliveries.lock().entry(value.clone()).or_default().push(count);
            match value.as_str() {
                "13" => std::future::ready(Err(WorkError::permanent("never"))),
                _ => fail_if(value.ends_with('7') && count < 3),
            }
        };
        let builder = client.queue("g", &texts("t")).concurrency(2).workers(4, Order::Any);
        builder.retry(Retry::server().dead_letter("dead")).each(work).await.unwrap()
    };
    let (producer, topic) = (client.producer().build().await.unwrap(), texts("t"));
    // A new share group starts at the end, so records are sent to each partition until one arrives.
    let await_service = async |name: &str| {
        for index in 0..2 {
            let (probe, began) = (format!("{name} {index}"), Instant::now());
            while !deliveries.lock().contains_key(&probe) {
                assert!(began.elapsed() < 2 * MINUTE, "no {probe}");
                producer.send(topic.keyless(&probe).partition(index)).await.unwrap().await.unwrap();
                sleep(SECOND).await;
            }
        }
    };
    let running = start().await;
    await_service("first").await;

    let sender = client.producer().set("transactional.id", "x").unwrap().build().await.unwrap();
    let transaction = sender.begin().await.unwrap();
    for value in (0..200).map(|number| number.to_string()) {
        drop(transaction.send(topic.record(&value, &value)).await.unwrap());
    }
    transaction.commit().await.unwrap();
    let expected = |number: u32| if number % 10 == 7 { vec![1, 2, 3] } else { vec![1] };
    let is_complete = || {
        (0..200).all(|number| deliveries.lock().get(&number.to_string()) == Some(&expected(number)))
    };
    until("every record was delivered as often as it should", is_complete).await;
    assert_eq!(running.stop(MINUTE).await.unwrap().dead_letters, 1);

    // Records without an acknowledgement would come again before these.
    let running = start().await;
    await_service("second").await;
    running.stop(MINUTE).await.unwrap();
    assert!(is_complete());
}
