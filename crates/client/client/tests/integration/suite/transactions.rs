//! Transactions over all partitions and a reader of committed records, as a history for the checker.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_client::{Client, Error, ErrorKind, Outcome, Producer, ProducerBuilder, Topic};
use thalweg_testkit::history::transactions::{
    Ending, Read, Record, Transaction, TransactionHistory,
};
use tokio::time::sleep;

use super::records::place;
use super::{PARTITIONS, Run};

/// The name of the transaction that tells readers to stop.
const LAST: &str = "last";

pub(super) async fn history(run: Arc<Run>, version: usize) -> TransactionHistory {
    let topic = run.topic(&format!("transactions-{version}"));
    let (transactions, reads) =
        tokio::join!(Box::pin(write(&run, &topic, version)), Box::pin(read(&run, &topic, "live")));
    TransactionHistory { transactions, reads, drained: Box::pin(read(&run, &topic, "drain")).await }
}

/// The topic's name is also the transactional id.
pub(super) fn builder(client: &Client, topic: &Topic, version: usize) -> ProducerBuilder {
    let producer = client.producer().set("transactional.id", topic.name().as_str());
    let producer = producer.and_then(|it| it.set("transaction.version.max", &version.to_string()));
    producer.expect("known settings")
}

async fn write(run: &Run, topic: &Topic, version: usize) -> Vec<Transaction> {
    let producer = builder(&run.client, topic, version).build().await.expect("a producer");
    let mut transactions = Vec::new();
    while !run.is_over() {
        let number = transactions.len();
        let ended = transact(run, &producer, topic, &number.to_string(), number % 3 != 2).await;
        let is_committed = ended.ending == Ending::Committed;
        run.committed[version - 1].fetch_add(is_committed.into(), Ordering::Relaxed);
        transactions.push(ended);
        sleep(Duration::from_millis(50)).await;
    }
    let last = transact(run, &producer, topic, LAST, true).await;
    assert_eq!(last.ending, Ending::Committed, "the cluster is whole again");
    transactions.into_iter().chain([last]).collect()
}

async fn transact(
    run: &Run,
    producer: &Producer,
    topic: &Topic,
    name: &str,
    commits: bool,
) -> Transaction {
    let record = |index| Record { place: place(&topic.partition(index)), text: name.to_owned() };
    let filled = async {
        let transaction = producer.begin().await?;
        let mut deliveries = Vec::new();
        for index in 0..PARTITIONS {
            deliveries.push(
                transaction
                    .send(topic.encoded(None, Some(name.as_bytes())).partition(index))
                    .await?,
            );
        }
        // Records that are in the log before the abort are the ones that a reader must hide.
        for delivery in deliveries {
            delivery.await?;
        }
        Ok::<_, Error>(transaction)
    };
    let filled = Box::pin(filled).await;
    let open_until = run.clock.now();
    let ending = match filled {
        Ok(transaction) if commits => match transaction.commit().await {
            Ok(()) => Ending::Committed,
            Err(error) if error.kind == ErrorKind::Fenced => panic!("without a successor: {error}"),
            Err(error) if error.outcome == Outcome::Unknown => Ending::Unknown,
            Err(_) => Ending::Aborted,
        },
        // Dropping a transaction aborts it.
        _ => Ending::Aborted,
    };
    Transaction {
        name: name.to_owned(),
        writes: (0..PARTITIONS).map(record).collect(),
        open_until,
        ending,
    }
}

async fn read(run: &Run, topic: &Topic, name: &str) -> Vec<Read> {
    let reader = run.client.reader().set("isolation.level", "read_committed");
    let reader =
        reader.and_then(|it| it.set("auto.offset.reset", "earliest")).expect("known settings");
    let mut reader = reader.topics(&[topic.name().as_str()]).build().await.expect("a reader");
    let (mut reads, mut open) = (Vec::new(), PARTITIONS);
    while open > 0 {
        for got in reader.poll().await.expect("an outage is no error of a poll") {
            let text =
                String::from_utf8_lossy(got.value.as_deref().unwrap_or_default()).into_owned();
            open -= i32::from(text == LAST);
            let record = Record { place: place(&got.partition), text };
            reads.push(Read {
                reader: name.to_owned(),
                record,
                offset: got.offset.0,
                time: run.clock.now(),
            });
        }
    }
    reads
}
