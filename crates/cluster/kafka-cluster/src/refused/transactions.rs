//! Calls about transactions that do not reach their coordinator, or that it refuses as a whole.

use thalweg_kafka::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult, AddPartitionsToTxnTransaction,
};
use thalweg_kafka::messages::txn_offset_commit::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};
use thalweg_kafka::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    DescribeTransactionsResponse, EndTxnResponse, InitProducerIdResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse, describe_transactions,
};
use thalweg_kafka::{Request, Response};
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId};

/// The answer with `code` for everything that is named; `None` for a call that names no transactional id.
pub fn refuse_transaction_call(request: &Request, code: ErrorCode) -> Option<Response> {
    let error_code = code.code();
    Some(match request {
        Request::InitProducerId(_) => no_producer_id(code).into(),
        Request::AddPartitionsToTxn(request) => not_added(request, error_code).into(),
        Request::AddOffsetsToTxn(_) => {
            AddOffsetsToTxnResponse { error_code, ..Default::default() }.into()
        }
        Request::EndTxn(_) => EndTxnResponse { error_code, ..Default::default() }.into(),
        Request::TxnOffsetCommit(request) => not_committed(request, error_code).into(),
        Request::DescribeTransactions(request) => {
            let state = |transactional_id| describe_transactions::TransactionState {
                transactional_id,
                error_code,
                ..Default::default()
            };
            let transaction_states = request.transactional_ids.iter().cloned().map(state).collect();
            DescribeTransactionsResponse { transaction_states, ..Default::default() }.into()
        }
        _ => return None,
    })
}

pub(crate) fn no_producer_id(code: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse {
        error_code: code.code(),
        producer_id: ProducerId::NONE.0,
        producer_epoch: ProducerEpoch::NONE.0,
        ..Default::default()
    }
}

/// A request has either the transactions of a node or the topics of a producer, so the response fits its version.
fn not_added(request: &AddPartitionsToTxnRequest, code: i16) -> AddPartitionsToTxnResponse {
    let topic = |topic| topic_not_added(topic, code);
    let transaction = |one: &AddPartitionsToTxnTransaction| AddPartitionsToTxnResult {
        transactional_id: one.transactional_id.clone(),
        topic_results: one.topics.iter().map(|topic| topic_not_added(topic, code)).collect(),
    };
    AddPartitionsToTxnResponse {
        results_by_transaction: request.transactions.iter().map(transaction).collect(),
        results_by_topic_v3_and_below: request.v3_and_below_topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

pub(crate) fn topic_not_added(
    topic: &AddPartitionsToTxnTopic,
    code: i16,
) -> AddPartitionsToTxnTopicResult {
    let partition = |index: &i32| AddPartitionsToTxnPartitionResult {
        partition_index: *index,
        partition_error_code: code,
    };
    AddPartitionsToTxnTopicResult {
        name: topic.name.clone(),
        results_by_partition: topic.partitions.iter().map(partition).collect(),
    }
}

fn not_committed(request: &TxnOffsetCommitRequest, error_code: i16) -> TxnOffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| topic_not_committed(topic, error_code));
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

pub(crate) fn topic_not_committed(
    topic: &TxnOffsetCommitRequestTopic,
    error_code: i16,
) -> TxnOffsetCommitResponseTopic {
    let partition = |one: &TxnOffsetCommitRequestPartition| TxnOffsetCommitResponsePartition {
        partition_index: one.partition_index,
        error_code,
    };
    TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
    }
}
