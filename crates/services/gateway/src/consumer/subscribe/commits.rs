//! Applies the results of an offset commit to the slots, and decides which results the client gets.

use std::collections::BTreeMap;

use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

use super::slots::Slots;
use crate::convert::Name;
use crate::groups::offsets::Position;

/// Records successful commits in the slots. Returns all results if the client asked for the commit, and otherwise only lasting errors.
pub(super) fn settle(
    slots: &mut Slots,
    positions: &BTreeMap<Name, Position>,
    results: BTreeMap<Name, Result<(), Error>>,
    is_asked: bool,
) -> Vec<proto::CommittedPartition> {
    let mut told = Vec::new();
    for (name, result) in results {
        if let (Ok(()), Some(position)) = (&result, positions.get(&name)) {
            slots.committed(&name, position.offset);
        }
        let is_news = result.as_ref().is_err_and(|error| !passes(error));
        if is_asked || is_news {
            told.push(proto::CommittedPartition {
                topic: name.0,
                partition: name.1,
                error: result.err().map(|error| error.to_detail()),
            });
        }
    }
    told
}

/// Whether the error is transient, so that the next commit retries: the coordinator is moving, or the member's epoch is out of date.
pub(super) fn passes(error: &Error) -> bool {
    error.retriable
        || matches!(
            error.code,
            ErrorCode::RequestTimedOut
                | ErrorCode::StaleMemberEpoch
                | ErrorCode::FencedMemberEpoch
                | ErrorCode::UnknownMemberId
                | ErrorCode::IllegalGeneration
                | ErrorCode::RebalanceInProgress
        )
}

/// Whether the same member can commit in a moment: another coordinator takes over, or its new epoch is on the way.
pub(super) fn passes_soon(error: &Error) -> bool {
    let is_deleted =
        matches!(error.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
    error.retriable && !is_deleted
        || matches!(error.code, ErrorCode::StaleMemberEpoch | ErrorCode::RebalanceInProgress)
}
