//! A producer's calls, and what it hears when a coordinator refuses them.

use thalweg_kafka::messages::txn_offset_commit::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use thalweg_kafka::messages::{EndTxnResponse, TxnOffsetCommitResponse};
use thalweg_proto::consumer::v1::OffsetToCommit;
use thalweg_proto::producer::v1 as proto;
use thalweg_record::{BatchBuilder, BatchHeader};
use thalweg_rpc::Error;
use thalweg_types::ErrorCode::{
    self, InvalidTxnState, NotCoordinator, ProducerFenced, TransactionAbortable,
};
use thalweg_types::Outcome::{NotApplied, Unknown};
use thalweg_types::{CompressionType, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::{in_transaction, init, rig};
use crate::edge::rig::{assert_refused, batch, batch_to};

const OK: ErrorCode = ErrorCode::None;

#[tokio::test]
async fn only_batches_that_are_what_their_request_says_are_written() {
    let rig = rig().await;
    // Producer id 0 in a request means "that of the batch", so the producer here needs another one.
    init(&rig, "first").await;
    let pay = init(&rig, "pay").await;
    let made = |sequence| {
        let (id, epoch) = (ProducerId(pay.producer_id), ProducerEpoch(0));
        let builder = BatchBuilder::new(CompressionType::None);
        let mut builder = builder.producer(id, epoch, Sequence(sequence)).transactional();
        builder.push(Timestamp(1), None, Some(b"a"), &[]).unwrap();
        builder.finish().unwrap().freeze()
    };
    let named = |producer_id, base_sequence, batch| proto::ProduceRequest {
        producer: Some(proto::ProducerSequence { producer_id, base_sequence, ..pay.clone() }),
        ..batch_to("orders", batch)
    };
    for request in
        [in_transaction(&pay, &["a"]), named(pay.producer_id, 1, made(1)), named(0, 0, made(2))]
    {
        rig.produce(request).await;
    }
    let plain = batch(CompressionType::None, &["a"]);
    for request in [named(pay.producer_id + 1, 3, made(3)), named(0, 0, plain)] {
        assert_refused(&rig.refused(request).await, ErrorCode::InvalidRequest);
    }
    let hasty =
        proto::ProduceRequest { acks: proto::Acks::Leader.into(), ..in_transaction(&pay, &["a"]) };
    assert_refused(&rig.refused(hasty).await, ErrorCode::InvalidRequiredAcks);

    let stored = rig.nodes.batches("orders", 0).await;
    assert_eq!(stored.len(), 3);
    assert!(
        stored.iter().all(|batch| BatchHeader::parse(batch).unwrap().attributes.is_transactional())
    );
}

#[tokio::test]
async fn requests_that_make_no_sense_reach_no_coordinator() {
    let rig = rig().await;
    let init = |id: &str, producer_id, producer_epoch| proto::InitProducerRequest {
        transactional_id: id.to_owned(),
        transaction_timeout_ms: 1_000,
        producer_id,
        producer_epoch,
        ..Default::default()
    };
    let long = "x".repeat(1_025);
    for request in [
        init("", None, None),
        init(&long, None, None),
        init("pay", Some(1), None),
        init("pay", Some(-1), Some(0)),
        init("pay", Some(1), Some(40_000)),
    ] {
        let error = rig.producer().init_producer(request).await.unwrap_err().into();
        assert_refused(&error, ErrorCode::InvalidRequest);
    }
    let undecided = proto::EndTransactionRequest { result: 0, ..commit() };
    let error = rig.producer().end_transaction(undecided).await.unwrap_err().into();
    assert_refused(&error, ErrorCode::InvalidRequest);
    assert_eq!(*rig.coordinator.calls.lock(), []);
}

fn commit() -> proto::EndTransactionRequest {
    proto::EndTransactionRequest {
        transactional_id: "pay".to_owned(),
        producer_id: 7,
        producer_epoch: 3,
        result: proto::TransactionResult::Commit.into(),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_commit_fails_definitely_only_if_the_coordinator_knows_that_it_did() {
    let rig = rig().await;
    // After PRODUCER_FENCED the gateway asks whether the transaction was aborted.
    let cases: [(&[ErrorCode], _); 7] = [
        (&[NotCoordinator, ErrorCode::ConcurrentTransactions, OK], Ok(4)),
        (&[NotCoordinator, InvalidTxnState], Err((InvalidTxnState, NotApplied))),
        (&[ProducerFenced, ProducerFenced], Err((ProducerFenced, NotApplied))),
        (&[NotCoordinator, ProducerFenced, ProducerFenced], Err((ProducerFenced, Unknown))),
        (&[ProducerFenced, OK], Err((TransactionAbortable, NotApplied))),
        (&[NotCoordinator, ProducerFenced, OK], Err((TransactionAbortable, NotApplied))),
        (&[ErrorCode::InvalidProducerIdMapping], Err((ProducerFenced, NotApplied))),
    ];
    for (codes, expected) in cases {
        rig.coordinator.script(codes.iter().map(|code| EndTxnResponse {
            error_code: code.code(),
            producer_id: 7,
            producer_epoch: 4,
            ..Default::default()
        }));
        let ended = rig.producer().end_transaction(commit()).await.map_err(Error::from);
        let ended = ended.map(|next| next.get_ref().producer_epoch);
        assert_eq!(ended.map_err(|error| (error.code, error.outcome)), expected, "{codes:?}");
        assert!(rig.coordinator.faults.lock().is_empty(), "{codes:?}");
    }
}

#[tokio::test]
async fn offsets_fail_as_a_whole_with_the_error_that_no_retry_mends() {
    let rig = rig().await;
    let (unknown, too_large) =
        (ErrorCode::UnknownTopicOrPartition, ErrorCode::OffsetMetadataTooLarge);
    let cases: [(&[ErrorCode], _); 5] = [
        (&[OK, OK], Ok(())),
        (&[OK], Err((ErrorCode::UnknownServerError, Unknown))),
        (&[OK, too_large], Err((too_large, Unknown))),
        (&[unknown, too_large], Err((too_large, NotApplied))),
        (&[ErrorCode::InvalidProducerEpoch; 2], Err((TransactionAbortable, NotApplied))),
    ];
    for (codes, expected) in cases {
        let partitions = (0..).zip(codes).map(|(partition_index, code)| {
            TxnOffsetCommitResponsePartition { partition_index, error_code: code.code() }
        });
        let topic =
            TxnOffsetCommitResponseTopic { name: "in".into(), partitions: partitions.collect() };
        rig.coordinator
            .script([TxnOffsetCommitResponse { topics: vec![topic], ..Default::default() }]);
        let offset =
            |partition| OffsetToCommit { topic: "in".to_owned(), partition, ..Default::default() };
        let request = proto::AddOffsetsRequest {
            transactional_id: "pay".to_owned(),
            group_id: "g".to_owned(),
            offsets: vec![offset(0), offset(1)],
            ..Default::default()
        };
        let added = rig.producer().add_offsets(request).await.map(drop).map_err(Error::from);
        assert_eq!(added.map_err(|error| (error.code, error.outcome)), expected, "{codes:?}");
    }
}
