//! Transactions: what a producer hears when coordinators refuse, what readers get, and what an operator may abort.

mod operating;
mod producing;
mod reading;

use thalweg_metadata_core::{Record, TRANSACTION_VERSION};
use thalweg_proto::producer::v1 as producer;
use thalweg_routes::{BrokerPort as _, MarkerAuthor};
use thalweg_types::{
    CoordinatorEpoch, Marker, PartitionIndex, ProducerEpoch, ProducerId, TopicName, TopicPartition,
    TransactionProtocol, TransactionResult,
};

use crate::edge::rig::{Rig, values};

fn enable(rig: &Rig) {
    let level = Record::FeatureSet { name: TRANSACTION_VERSION.to_owned(), level: 2 };
    rig.controller.publish(vec![level]);
}

/// With transactions, and a topic `orders` of one partition.
async fn rig() -> Rig {
    let rig = Rig::start(&[("orders", 1)]).await;
    enable(&rig);
    rig
}

fn in_transaction(producer_id: i64, texts: &[&str]) -> producer::ProduceRequest {
    let transactional_id = "pay".to_owned();
    let sequence =
        producer::ProducerSequence { producer_id, transactional_id, ..Default::default() };
    producer::ProduceRequest { producer: Some(sequence), ..values("orders", texts) }
}

/// Writes the marker, as a coordinator would.
async fn end(rig: &Rig, producer_id: i64, result: TransactionResult) {
    let at =
        TopicPartition { topic: TopicName::new("orders").unwrap(), partition: PartitionIndex(0) };
    let marker = Marker {
        producer_id: ProducerId(producer_id),
        producer_epoch: ProducerEpoch(1),
        coordinator_epoch: CoordinatorEpoch(0),
        result,
        protocol: TransactionProtocol::V2,
    };
    rig.broker
        .write_marker(at, marker, MarkerAuthor::Coordinator(PartitionIndex(0)))
        .await
        .unwrap();
}
