//! The version of a transaction call determines which protocol its producer speaks, and which error codes it knows.

use thalweg_kafka_codec::ApiKey;
use thalweg_types::{ErrorCode, TransactionProtocol};

/// First version of EndTxn and TxnOffsetCommit in the protocol of KIP-890.
const SECOND_PROTOCOL_SINCE: i16 = 5;

/// First version of TxnOffsetCommit whose producers retry after COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
const COMMIT_KNOWS_LOADING_SINCE: i16 = 2;

/// For EndTxn and TxnOffsetCommit.
pub(crate) fn protocol(version: i16) -> TransactionProtocol {
    match version {
        ..SECOND_PROTOCOL_SINCE => TransactionProtocol::V1,
        _ => TransactionProtocol::V2,
    }
}

/// The code that means the same to a client of this version.
pub(crate) fn code(api: ApiKey, version: i16, code: ErrorCode) -> i16 {
    // First versions that know PRODUCER_FENCED (KIP-588) and TRANSACTION_ABORTABLE (KIP-890).
    let (fenced_since, abortable_since) = match api {
        ApiKey::InitProducerId => (4, 5),
        ApiKey::AddPartitionsToTxn => (2, 5),
        ApiKey::TxnOffsetCommit => (i16::MAX, 4),
        _ => (2, 4),
    };
    let known = match code {
        ErrorCode::ProducerFenced if version < fenced_since => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if version < abortable_since => ErrorCode::InvalidTxnState,
        ErrorCode::CoordinatorLoadInProgress
            if api == ApiKey::TxnOffsetCommit && version < COMMIT_KNOWS_LOADING_SINCE =>
        {
            ErrorCode::CoordinatorNotAvailable
        }
        code => code,
    };
    known.code()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_is_sent_from_the_first_version_that_knows_it() {
        let (fenced, abortable) = (ErrorCode::ProducerFenced, ErrorCode::TransactionAbortable);
        let loading = ErrorCode::CoordinatorLoadInProgress;
        for (api, since, new, old) in [
            (ApiKey::InitProducerId, 4, fenced, ErrorCode::InvalidProducerEpoch),
            (ApiKey::AddPartitionsToTxn, 2, fenced, ErrorCode::InvalidProducerEpoch),
            (ApiKey::AddOffsetsToTxn, 2, fenced, ErrorCode::InvalidProducerEpoch),
            (ApiKey::EndTxn, 2, fenced, ErrorCode::InvalidProducerEpoch),
            (ApiKey::AddPartitionsToTxn, 5, abortable, ErrorCode::InvalidTxnState),
            (ApiKey::TxnOffsetCommit, 4, abortable, ErrorCode::InvalidTxnState),
            (ApiKey::TxnOffsetCommit, 2, loading, ErrorCode::CoordinatorNotAvailable),
        ] {
            let sent = [since - 1, since].map(|version| code(api, version, new));
            assert_eq!(sent, [old.code(), new.code()], "{api:?} {new}");
        }
        assert_eq!(
            code(ApiKey::TxnOffsetCommit, 5, fenced),
            ErrorCode::InvalidProducerEpoch.code()
        );
    }
}
