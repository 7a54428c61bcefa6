//! The two consumers that read while the load runs, one for each protocol. They retry without end.

use thalweg_client::Consumer;
use thalweg_types::ErrorCode;
use tokio::time::{sleep, timeout};

use super::Partition;
use crate::records::{Protocol, read};
use crate::run::Run;
use crate::step::{BROKER, Fault, Problem};

/// A fetch waits for this much or for its time limit, so that the consumers send only a few requests a second.
const FETCH_BYTES_MIN: u32 = 1 << 20;

pub(super) async fn follow(run: &Run<'_>, partitions: &[Partition]) -> ! {
    let read_by = |reader: Protocol| -> Vec<_> {
        partitions.iter().filter(|partition| partition.writer.other() == reader).collect()
    };
    let (of_grpc, of_kafka) = (read_by(Protocol::Grpc), read_by(Protocol::Kafka));
    tokio::select! {
        never = by_grpc(run, &of_grpc) => never,
        never = by_kafka(run, &of_kafka) => never,
    }
}

/// Waits until the consumers have read all that was acknowledged.
pub(super) async fn await_all(run: &Run<'_>, partitions: &[Partition]) -> Result<(), Problem> {
    for Partition { writer, ledger } in partitions {
        let has_caught_up = async || {
            let ledger = ledger.borrow();
            let (position, end) = (ledger.follower.position.unwrap_or(0), ledger.end);
            let why = ledger.follower.failure.as_deref().unwrap_or("nothing arrives");
            let behind =
                || format!("it is at offset {position} of {end} in {}: {why}", ledger.place);
            (position >= end).then_some(()).ok_or_else(|| Fault::not_yet(behind()))
        };
        let what = format!("bring the {} consumer to the end", writer.other());
        run.steps.retried(BROKER, &what, has_caught_up).await?;
    }
    Ok(())
}

async fn by_grpc(run: &Run<'_>, partitions: &[&Partition]) -> ! {
    loop {
        let from = partitions.iter().map(|partition| {
            let ledger = partition.ledger.borrow();
            read::fetch_from(&ledger.place, ledger.follower.position)
        });
        let fetch = read::fetch(run, from.collect(), FETCH_BYTES_MIN);
        let fetched = timeout(run.steps.time_max / 2, fetch).await;
        let fetched = match fetched.unwrap_or_else(|_| Err(Fault::not_yet("no response"))) {
            Ok(fetched) => fetched,
            Err(fault) => {
                note(partitions, &fault).await;
                continue;
            }
        };
        let mut has_failed = false;
        for (partition, fetched) in partitions.iter().zip(fetched) {
            let mut ledger = partition.ledger.borrow_mut();
            fetched.records.into_iter().for_each(|record| ledger.follow(&record.into()));
            if let Err(fault) = Fault::check(fetched.error) {
                // Like the Kafka consumer, it goes on at the first record. The checker reports the jump.
                ledger.follower.position.take_if(|_| fault.is(ErrorCode::OffsetOutOfRange));
                ledger.follower.failure = Some(fault.to_string());
                has_failed = true;
            }
        }
        if has_failed {
            sleep(read::WAIT).await;
        }
    }
}

async fn by_kafka(run: &Run<'_>, partitions: &[&Partition]) -> ! {
    let mut consumer = loop {
        match open(run, partitions).await {
            Ok(consumer) => break consumer,
            Err(fault) => note(partitions, &fault).await,
        }
    };
    loop {
        match consumer.poll().await {
            Ok(records) => {
                for record in records {
                    let index = record.partition.partition.0;
                    let mut ledgers = partitions.iter().map(|it| it.ledger.borrow_mut());
                    if let Some(mut ledger) = ledgers.find(|it| it.place.partition == index) {
                        ledger.follow(&record.into());
                    }
                }
            }
            Err(error) => note(partitions, &error.into()).await,
        }
    }
}

async fn open(run: &Run<'_>, partitions: &[&Partition]) -> Result<Consumer, Fault> {
    let places: Vec<_> = partitions.iter().map(|it| it.ledger.borrow().place.clone()).collect();
    let reader = run.kafka.reader().set("fetch.min.bytes", &FETCH_BYTES_MIN.to_string())?;
    read::kafka_reader(reader, &places).await
}

/// Keeps the failure for the verdict, and pauses before the next attempt.
async fn note(partitions: &[&Partition], fault: &Fault) {
    for partition in partitions {
        partition.ledger.borrow_mut().follower.failure = Some(fault.to_string());
    }
    sleep(read::WAIT).await;
}
