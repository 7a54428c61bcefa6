//! The error that clients get while transactions are off.

use thalweg_types::ErrorCode;

/// The code for a transactional id while `transaction.version` is 0. Every client gives up on it.
pub const TRANSACTIONS_OFF_CODE: ErrorCode = ErrorCode::TransactionalIdAuthorizationFailed;

/// The message that goes with it, where a response has room for one.
pub const TRANSACTIONS_OFF: &str = "transactions are off in this cluster (transaction.version=0): \
     once every node is upgraded, run `thalweg cluster features --latest`";
