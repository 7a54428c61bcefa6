//! Records that wait: what they keep in memory, and when they may run again.

use thalweg_client::Acknowledgment;

use super::*;

#[tokio::test(start_paused = true)]
async fn no_record_keeps_the_response_that_brought_it_in_memory() {
    let broker = broker_with(1, 3).await;
    let (sender, mut values) = tokio::sync::mpsc::unbounded_channel();
    let listener = broker.client().await.listener("g", &Topic::new("t").unwrap());
    let listener = listener.set("auto.offset.reset", "earliest").unwrap();
    let work = move |record: Record| fail_if(sender.send(record.value).is_err());
    let running = listener.each(work).await.unwrap();
    let values = [values.recv().await, values.recv().await, values.recv().await];
    running.stop(MINUTE).await.unwrap();
    assert!(values.iter().all(|value| matches!(value, Some(Some(bytes)) if bytes.is_unique())));
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_an_unacknowledged_record_waits_for_the_work_on_its_partition() {
    let broker = broker_with(1, 2).await;
    let seen = Seen::default();
    let noted = seen.clone();
    // Each offset is noted when its work begins and when it ends.
    let work = move |record: Text, acknowledgment: Acknowledgment| {
        let noted = noted.clone();
        async move {
            if noted.add(record.offset) == 1 && record.offset.0 == 0 {
                tokio::spawn(async move {
                    sleep(SECOND).await;
                    drop(acknowledgment);
                });
            } else {
                sleep(10 * SECOND).await;
                acknowledgment.ack();
            }
            noted.add(record.offset);
            Ok(())
        }
    };
    let listener = listener(&broker).await.workers(2, Order::Partition);
    let _running = listener.each_manual(work).await.unwrap();
    until("all is committed", || committed(&broker) == 2).await;
    assert_eq!(seen.get(), [0, 0, 1, 1, 0, 0]);
}
