//! Whether a coordinator's response is an answer, or says that the call reached the wrong node or came too early.

use thalweg_kafka::Response;
use thalweg_types::ErrorCode;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It goes to the caller.
    Final,
    /// The node does not coordinate the key, or no longer.
    Elsewhere,
    /// The node is loading the key's partition and has done nothing.
    Loading,
}

pub(super) fn verdict(response: &Response) -> Verdict {
    if has_code(response, ErrorCode::NotCoordinator) {
        Verdict::Elsewhere
    } else if has_code(response, ErrorCode::CoordinatorLoadInProgress) {
        Verdict::Loading
    } else {
        Verdict::Final
    }
}

fn has_code(response: &Response, code: ErrorCode) -> bool {
    let code = code.code();
    match response {
        Response::JoinGroup(answer) => answer.error_code == code,
        Response::SyncGroup(answer) => answer.error_code == code,
        Response::Heartbeat(answer) => answer.error_code == code,
        Response::LeaveGroup(answer) => answer.error_code == code,
        Response::ConsumerGroupHeartbeat(answer) => answer.error_code == code,
        Response::OffsetDelete(answer) => answer.error_code == code,
        Response::OffsetCommit(answer) => {
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|partition| partition.error_code == code)
        }
        Response::OffsetFetch(answer) => {
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            answer.error_code == code
                || answer.groups.iter().any(|group| group.error_code == code)
                || partitions.any(|partition| partition.error_code == code)
        }
        Response::DescribeGroups(answer) => {
            answer.groups.iter().any(|group| group.error_code == code)
        }
        Response::ConsumerGroupDescribe(answer) => {
            answer.groups.iter().any(|group| group.error_code == code)
        }
        Response::DeleteGroups(answer) => {
            answer.results.iter().any(|group| group.error_code == code)
        }
        Response::ShareGroupHeartbeat(answer) => answer.error_code == code,
        Response::ShareGroupDescribe(answer) => {
            answer.groups.iter().any(|group| group.error_code == code)
        }
        Response::DescribeShareGroupOffsets(answer) => {
            answer.groups.iter().any(|group| group.error_code == code)
        }
        Response::AlterShareGroupOffsets(answer) => answer.error_code == code,
        Response::DeleteShareGroupOffsets(answer) => answer.error_code == code,
        Response::LoadWindow(answer) => answer.error_code == code,
        Response::StoreWindows(answer) => answer.error_code == code,
        Response::InitProducerId(answer) => answer.error_code == code,
        Response::AddOffsetsToTxn(answer) => answer.error_code == code,
        Response::AddPartitionsToTxn(answer) => {
            let of_nodes = answer.results_by_transaction.iter().flat_map(|one| &one.topic_results);
            let topics = of_nodes.chain(&answer.results_by_topic_v3_and_below);
            let mut partitions = topics.flat_map(|topic| &topic.results_by_partition);
            partitions.any(|partition| partition.partition_error_code == code)
        }
        Response::TxnOffsetCommit(answer) => {
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|partition| partition.error_code == code)
        }
        Response::DescribeTransactions(answer) => {
            answer.transaction_states.iter().any(|state| state.error_code == code)
        }
        // EndTxn is never resent here. The first attempt may have committed the transaction, and a second one may find the producer fenced:
        // its caller would take that for a definite failure.
        _ => false,
    }
}
