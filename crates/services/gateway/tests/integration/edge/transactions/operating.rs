//! Finding and aborting a transaction that no coordinator knows.

use thalweg_kafka::messages::describe_transactions::{TopicData, TransactionState as Described};
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, NodeId, TRANSACTIONS_TOPIC};

use super::{in_transaction, rig};
use crate::edge::rig::{NOW_MS, Rig, assert_refused};
use proto::TransactionOwner as Owner;

/// Producer 7 has a transaction open in `orders-0`.
async fn staged() -> Rig {
    let rig = rig().await;
    rig.create(&[(TRANSACTIONS_TOPIC, 3)]).await;
    rig.produce(in_transaction(7, &["a", "b"])).await;
    rig
}

/// The coordinator has an ongoing transaction of producer 7 in this partition of `orders`.
fn know(rig: &Rig, partition: i32) {
    *rig.coordinator.transactions.lock().unwrap() = vec![Described {
        transactional_id: "pay".into(),
        transaction_state: "Ongoing".into(),
        transaction_start_time_ms: NOW_MS - 4_000,
        producer_id: 7,
        topics: vec![TopicData { topic: "orders".into(), partitions: vec![partition] }],
        ..Default::default()
    }];
}

async fn blocking(rig: &Rig) -> Vec<(Owner, i64, Option<i64>)> {
    let request = proto::ListBlockingTransactionsRequest::default();
    let listed = rig.admin().list_blocking_transactions(request).await.unwrap().into_inner();
    listed.transactions.iter().map(|one| (one.owner(), one.held_records, one.open_ms)).collect()
}

async fn abort(rig: &Rig, validate_only: bool, accept_data_loss: bool) -> Result<(), Error> {
    let request = proto::AbortHangingTransactionRequest {
        partition: Some(proto::TopicPartition { topic: "orders".to_owned(), partition: 0 }),
        producer_id: 7,
        validate_only,
        accept_data_loss,
    };
    rig.admin().abort_hanging_transaction(request).await.map(drop).map_err(Error::from)
}

#[tokio::test]
async fn a_hanging_transaction_is_listed_and_aborted_only_with_consent() {
    let rig = staged().await;
    // The producer's transaction of now does not cover this partition, so nobody will end the old one.
    know(&rig, 1);
    assert_refused(&abort(&rig, false, false).await.unwrap_err(), ErrorCode::InvalidRequest);
    abort(&rig, true, true).await.unwrap();
    assert_eq!(blocking(&rig).await, [(Owner::None, 2, Some(0))]);

    abort(&rig, false, true).await.unwrap();
    assert_eq!(blocking(&rig).await, []);
    assert_refused(&abort(&rig, false, true).await.unwrap_err(), ErrorCode::InvalidTxnState);
}

#[tokio::test]
async fn nothing_is_aborted_past_a_coordinator_that_knows_the_transaction_or_might() {
    let rig = staged().await;
    *rig.coordinator.lost.lock().unwrap() = Some(NodeId(9));
    assert_eq!(blocking(&rig).await, [(Owner::Unspecified, 2, Some(0))]);
    let unsure = abort(&rig, false, true).await.unwrap_err();
    assert_refused(&unsure, ErrorCode::CoordinatorNotAvailable);
    *rig.coordinator.lost.lock().unwrap() = None;

    // All live coordinators answer the list, but one partition is with none of them.
    rig.coordinator.failures.lock().unwrap().push_back(ErrorCode::NetworkException.into());
    assert_refused(&abort(&rig, false, true).await.unwrap_err(), ErrorCode::NetworkException);

    know(&rig, 0);
    assert_eq!(blocking(&rig).await, [(Owner::Coordinator, 2, Some(4_000))]);
    let known = abort(&rig, false, true).await.unwrap_err();
    assert_refused(&known, ErrorCode::InvalidTxnState);
    assert!(known.message.contains("\"pay\""), "{known}");
    assert_eq!(rig.broker.batches("orders", 0).len(), 1, "no marker was written");
}
