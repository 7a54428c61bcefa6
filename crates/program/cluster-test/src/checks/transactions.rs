//! A Kafka producer writes a transaction to two partitions, and commits or aborts it. Both protocols then read with `read_committed`.
//!
//! A plain record follows the transaction in each partition. A reader that has got it has passed the transaction, so it need not wait
//! for a time to know that an aborted record does not come.

use bytes::Bytes;
use thalweg_checker::check_transactions;
use thalweg_checker::history::transactions::{
    Ending, Read, Record, Transaction, TransactionHistory,
};
use thalweg_checker::history::{Clock, Place};
use thalweg_client::Producer;

use super::await_coordinator;
use crate::names::Part;
use crate::records::write::{self, Writer};
use crate::records::{self, Fetched, Protocol, read};
use crate::run::Run;
use crate::step::{BROKER, COORDINATOR, Fault, Problem};

pub(crate) const PARTITIONS: [i32; 2] = [0, 1];

const INSIDE: &str = "inside the transaction";
const AFTER: &str = "after the transaction";

pub(super) async fn check(run: &Run<'_>, ending: Ending) -> Result<(), Problem> {
    await_coordinator(run).await?;
    let part = if ending == Ending::Committed { Part::Committed } else { Part::Aborted };
    let (id, places) = (run.names.of(part), PARTITIONS.map(|index| run.names.place(part, index)));
    run.remains.borrow_mut().transactional_ids.push(id.clone());
    let build = async { write::kafka_producer(run)?.set("transactional.id", &id)?.build().await };
    let producer = run.steps.once(COORDINATOR, "get a transactional producer", build).await?;

    let clock = Clock::new();
    let mut history = transact(run, &producer, &places, ending, clock).await?;
    for place in &places {
        let (mut writer, open_until) = (Writer::open(run, Protocol::Grpc).await?, clock.now());
        let offsets = writer.write(run, BROKER, place, &[Bytes::from(AFTER)]).await?;
        history.transactions.push(Transaction {
            name: "a plain write".to_owned(),
            writes: vec![record(place, AFTER)],
            open_until,
            ending: Ending::Committed,
        });
        // The reader gets there only after the coordinator has written its marker.
        let end = offsets[0] + 1;
        let by_grpc = read::up_to(run, Protocol::Grpc, COORDINATOR, place, end).await?;
        history.drained.extend(reads(Protocol::Grpc, place, &by_grpc, clock));
        let by_kafka = read::up_to(run, Protocol::Kafka, BROKER, place, end).await?;
        history.reads.extend(reads(Protocol::Kafka, place, &by_kafka, clock));
        if by_kafka.len() != by_grpc.len() {
            let (kafka, grpc) = (by_kafka.len(), by_grpc.len());
            return Err(Problem::of(BROKER, format!("Kafka reads {kafka} records, gRPC {grpc}")));
        }
    }
    records::expect_sound(BROKER, &check_transactions(&history))
}

/// Runs the transaction, and reads its partitions while it is open.
async fn transact(
    run: &Run<'_>,
    producer: &Producer,
    places: &[Place],
    ending: Ending,
    clock: Clock,
) -> Result<TransactionHistory, Problem> {
    let transaction = run.steps.once(COORDINATOR, "begin", producer.begin()).await?;
    let send = async {
        let mut deliveries = Vec::new();
        for place in places {
            let topic = records::topic(&place.topic)?;
            let record = topic.encoded(None, Some(INSIDE.as_bytes())).partition(place.partition);
            deliveries.push(transaction.send(record).await?);
        }
        write::offsets_of(deliveries).await
    };
    run.steps.once(BROKER, "write in the transaction", send).await?;

    let mut history = TransactionHistory::default();
    for place in places {
        let peek = async || {
            let mut fetched = read::fetch(run, vec![read::fetch_from(place, None)], 0).await?;
            let fetched = fetched.pop().unwrap_or_default();
            Fault::check(fetched.error)?;
            Ok(fetched.records.into_iter().map(Fetched::from).collect::<Vec<_>>())
        };
        let early = run.steps.retried(BROKER, "read by gRPC", peek).await?;
        history.reads.extend(reads(Protocol::Grpc, place, &early, clock));
    }
    history.transactions.push(Transaction {
        name: "the transaction".to_owned(),
        writes: places.iter().map(|place| record(place, INSIDE)).collect(),
        open_until: clock.now(),
        ending,
    });
    match ending {
        Ending::Committed => run.steps.once(COORDINATOR, "commit", transaction.commit()).await?,
        _ => run.steps.once(COORDINATOR, "abort", transaction.abort()).await?,
    }
    Ok(history)
}

fn record(place: &Place, text: &str) -> Record {
    Record { place: place.clone(), text: text.to_owned() }
}

fn reads(protocol: Protocol, place: &Place, fetched: &[Fetched], clock: Clock) -> Vec<Read> {
    let read = |fetched: &Fetched| Read {
        reader: protocol.to_string(),
        record: record(place, &String::from_utf8_lossy(&fetched.value)),
        offset: fetched.offset,
        time: clock.now(),
    };
    fetched.iter().map(read).collect()
}
