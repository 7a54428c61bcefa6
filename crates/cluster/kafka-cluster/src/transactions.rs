//! Which calls are about transactions, and what their clients hear while the feature is off.

use thalweg_kafka::{ApiKey, Request};
use thalweg_types::ErrorCode;

/// The code for a transactional id while `transaction.version` is 0. Every client gives up on it.
pub const TRANSACTIONS_OFF_CODE: ErrorCode = ErrorCode::TransactionalIdAuthorizationFailed;

/// The message that goes with it, where a response has room for one.
pub const TRANSACTIONS_OFF: &str = "transactions are off in this cluster (transaction.version=0): \
     once every node is upgraded, run `thalweg cluster features --latest`";

/// The calls about transactions that a coordinator serves.
pub const TRANSACTION_APIS: &[ApiKey] = &[
    ApiKey::InitProducerId,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::EndTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::DescribeTransactions,
    ApiKey::ListTransactions,
];

/// Whether it is one of [`TRANSACTION_APIS`] and needs a coordinator. Any node gives an id to a producer that is only idempotent.
pub fn is_transaction_call(request: &Request) -> bool {
    match request {
        Request::InitProducerId(request) => request.transactional_id.is_some(),
        request => TRANSACTION_APIS.contains(&request.api_key()),
    }
}
