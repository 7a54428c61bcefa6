//! Finding and aborting a transaction that no coordinator knows.

use thalweg_kafka::Response;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, NodeId};

use super::{begin, rig};
use crate::edge::faults::Fault;
use crate::edge::rig::{NOW_MS, Rig, assert_refused};
use proto::TransactionOwner as Owner;

/// A producer, with this id, has a transaction open in `orders-0`, which its coordinator does not know.
async fn staged() -> (Rig, i64) {
    let rig = rig().await;
    let producer = begin(&rig, "pay", &["a", "b"]).await;
    // The producer's transaction of now does not cover this partition, so nobody will end the old one.
    know(&rig, 1);
    (rig, producer.producer_id)
}

/// The coordinator says that the transaction is in this partition of `orders`, and four seconds old.
fn know(rig: &Rig, partition: i32) {
    *rig.coordinator.edit.lock() = Box::new(move |response| {
        let Response::DescribeTransactions(described) = response else { return };
        for one in &mut described.transaction_states {
            one.transaction_start_time_ms = NOW_MS - 4_000;
            one.topics.iter_mut().for_each(|topic| topic.partitions = vec![partition]);
        }
    });
}

async fn blocking(rig: &Rig) -> Vec<(Owner, i64, Option<i64>)> {
    let request = proto::ListBlockingTransactionsRequest::default();
    let listed = rig.admin().list_blocking_transactions(request).await.unwrap().into_inner();
    listed.transactions.iter().map(|one| (one.owner(), one.held_records, one.open_ms)).collect()
}

async fn abort(
    rig: &Rig,
    producer_id: i64,
    validate_only: bool,
    accept_data_loss: bool,
) -> Result<(), Error> {
    let request = proto::AbortHangingTransactionRequest {
        partition: Some(proto::TopicPartition { topic: "orders".to_owned(), partition: 0 }),
        producer_id,
        validate_only,
        accept_data_loss,
    };
    rig.admin().abort_hanging_transaction(request).await.map(drop).map_err(Error::from)
}

#[tokio::test]
async fn a_hanging_transaction_is_listed_and_aborted_only_with_consent() {
    let (rig, id) = staged().await;
    assert_refused(&abort(&rig, id, false, false).await.unwrap_err(), ErrorCode::InvalidRequest);
    abort(&rig, id, true, true).await.unwrap();
    assert_eq!(blocking(&rig).await, [(Owner::None, 2, Some(0))]);

    abort(&rig, id, false, true).await.unwrap();
    assert_eq!(blocking(&rig).await, []);
    assert_refused(&abort(&rig, id, false, true).await.unwrap_err(), ErrorCode::InvalidTxnState);
}

#[tokio::test]
async fn nothing_is_aborted_past_a_coordinator_that_knows_the_transaction_or_might() {
    let (rig, id) = staged().await;
    *rig.coordinator.lost.lock() = Some(NodeId(9));
    assert_eq!(blocking(&rig).await, [(Owner::Unspecified, 2, Some(0))]);
    let unsure = abort(&rig, id, false, true).await.unwrap_err();
    assert_refused(&unsure, ErrorCode::CoordinatorNotAvailable);
    *rig.coordinator.lost.lock() = None;

    // All live coordinators answer the list, but none answers for a partition, however often the gateway asks.
    rig.coordinator.inject(vec![Fault::Fail(ErrorCode::NetworkException.into()); 1_000]);
    assert_refused(&abort(&rig, id, false, true).await.unwrap_err(), ErrorCode::NetworkException);
    rig.coordinator.faults.lock().clear();

    know(&rig, 0);
    assert_eq!(blocking(&rig).await, [(Owner::Coordinator, 2, Some(4_000))]);
    let known = abort(&rig, id, false, true).await.unwrap_err();
    assert_refused(&known, ErrorCode::InvalidTxnState);
    assert!(known.message.contains("\"pay\""), "{known}");
    assert_eq!(rig.nodes.batches("orders", 0).await.len(), 1, "no marker was written");
}
