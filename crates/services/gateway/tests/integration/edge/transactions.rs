//! Transactions: what a producer hears when coordinators refuse, what readers get, and what an operator may abort.

mod operating;
mod producing;
mod reading;

use thalweg_proto::producer::v1 as producer;

use crate::edge::rig::{Rig, values};
use crate::edge::subscribing;

/// With a topic `orders` of one partition.
async fn rig() -> Rig {
    subscribing::rig(1).await
}

pub(crate) async fn init(rig: &Rig, transactional_id: &str) -> producer::ProducerSequence {
    let request = producer::InitProducerRequest {
        transactional_id: transactional_id.to_owned(),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let given = rig.producer().init_producer(request).await.unwrap().into_inner();
    producer::ProducerSequence {
        producer_id: given.producer_id,
        producer_epoch: given.producer_epoch,
        base_sequence: 0,
        transactional_id: transactional_id.to_owned(),
    }
}

fn in_transaction(of: &producer::ProducerSequence, texts: &[&str]) -> producer::ProduceRequest {
    producer::ProduceRequest { producer: Some(of.clone()), ..values("orders", texts) }
}

/// Opens a transaction of a new producer with one batch.
async fn begin(rig: &Rig, transactional_id: &str, texts: &[&str]) -> producer::ProducerSequence {
    let producer = init(rig, transactional_id).await;
    rig.produce(in_transaction(&producer, texts)).await;
    producer
}

/// Returns when the marker is in the log.
async fn end(rig: &Rig, of: producer::ProducerSequence, result: producer::TransactionResult) {
    let before = rig.nodes.batches("orders", 0).await.len();
    let request = producer::EndTransactionRequest {
        transactional_id: of.transactional_id,
        producer_id: of.producer_id,
        producer_epoch: of.producer_epoch,
        result: result.into(),
        ..Default::default()
    };
    rig.producer().end_transaction(request).await.unwrap();
    rig.nodes.until_batches("orders", 0, before + 1).await;
}
