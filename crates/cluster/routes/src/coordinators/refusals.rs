//! Whether a coordinator's response is an answer, or says that the call reached the wrong node or came too early.

use thalweg_kafka::Response;
use thalweg_types::ErrorCode;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It goes to the caller.
    Final,
    /// It refuses all or part of a change of offsets or groups. The refusal is definite only if no other node was asked before.
    Unchanged,
    /// The node does not coordinate the key, or no longer.
    Elsewhere,
    /// The node is loading the key's partition and has done nothing.
    Loading,
}

pub(super) fn verdict(response: &Response) -> Verdict {
    let has = |wanted: ErrorCode| has_code(response, |code| code == wanted.code());
    if has(ErrorCode::NotCoordinator) {
        Verdict::Elsewhere
    } else if has(ErrorCode::CoordinatorLoadInProgress) {
        Verdict::Loading
    } else if is_of_change(response) && has_code(response, |code| code != 0) {
        Verdict::Unchanged
    } else {
        Verdict::Final
    }
}

fn is_of_change(response: &Response) -> bool {
    matches!(
        response,
        Response::OffsetCommit(_)
            | Response::TxnOffsetCommit(_)
            | Response::OffsetDelete(_)
            | Response::DeleteGroups(_)
            | Response::AlterShareGroupOffsets(_)
            | Response::DeleteShareGroupOffsets(_)
    )
}

fn has_code(response: &Response, is: impl Fn(i16) -> bool) -> bool {
    match response {
        Response::JoinGroup(answer) => is(answer.error_code),
        Response::SyncGroup(answer) => is(answer.error_code),
        Response::Heartbeat(answer) => is(answer.error_code),
        Response::LeaveGroup(answer) => is(answer.error_code),
        Response::ConsumerGroupHeartbeat(answer) => is(answer.error_code),
        Response::OffsetDelete(answer) => {
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            is(answer.error_code) || partitions.any(|partition| is(partition.error_code))
        }
        Response::OffsetCommit(answer) => {
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|partition| is(partition.error_code))
        }
        Response::OffsetFetch(answer) => {
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            is(answer.error_code)
                || answer.groups.iter().any(|group| is(group.error_code))
                || partitions.any(|partition| is(partition.error_code))
        }
        Response::DescribeGroups(answer) => answer.groups.iter().any(|group| is(group.error_code)),
        Response::ConsumerGroupDescribe(answer) => {
            answer.groups.iter().any(|group| is(group.error_code))
        }
        Response::DeleteGroups(answer) => answer.results.iter().any(|group| is(group.error_code)),
        Response::ShareGroupHeartbeat(answer) => is(answer.error_code),
        Response::StreamsGroupHeartbeat(answer) => is(answer.error_code),
        Response::StreamsGroupDescribe(answer) => {
            answer.groups.iter().any(|group| is(group.error_code))
        }
        Response::ShareGroupDescribe(answer) => {
            answer.groups.iter().any(|group| is(group.error_code))
        }
        Response::DescribeShareGroupOffsets(answer) => {
            answer.groups.iter().any(|group| is(group.error_code))
        }
        Response::AlterShareGroupOffsets(answer) => {
            let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
            is(answer.error_code) || partitions.any(|partition| is(partition.error_code))
        }
        Response::DeleteShareGroupOffsets(answer) => {
            is(answer.error_code) || answer.responses.iter().any(|topic| is(topic.error_code))
        }
        Response::LoadWindow(answer) => is(answer.error_code),
        Response::StoreWindows(answer) => is(answer.error_code),
        Response::InitProducerId(answer) => is(answer.error_code),
        Response::AddOffsetsToTxn(answer) => is(answer.error_code),
        Response::AddPartitionsToTxn(answer) => {
            let of_nodes = answer.results_by_transaction.iter().flat_map(|one| &one.topic_results);
            let topics = of_nodes.chain(&answer.results_by_topic_v3_and_below);
            let mut partitions = topics.flat_map(|topic| &topic.results_by_partition);
            partitions.any(|partition| is(partition.partition_error_code))
        }
        Response::TxnOffsetCommit(answer) => {
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|partition| is(partition.error_code))
        }
        Response::DescribeTransactions(answer) => {
            answer.transaction_states.iter().any(|state| is(state.error_code))
        }
        // EndTxn is never resent here. The first attempt may have committed the transaction, and a second one may find the producer fenced:
        // its caller would take that for a definite failure.
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use thalweg_kafka::messages::delete_share_group_offsets::DeletedTopic;
    use thalweg_kafka::messages::{
        AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponse, HeartbeatResponse,
    };

    use super::*;

    #[test]
    fn only_a_refused_change_says_that_nothing_was_changed() {
        let change =
            |error_code| AlterShareGroupOffsetsResponse { error_code, ..Default::default() };
        let error_code = ErrorCode::UnknownMemberId.code();
        let heartbeat = HeartbeatResponse { error_code, ..Default::default() };
        let answers = [change(error_code).into(), change(0).into(), heartbeat.into()];
        assert_eq!(
            answers.each_ref().map(verdict),
            [Verdict::Unchanged, Verdict::Final, Verdict::Final]
        );
    }

    #[test]
    fn a_change_is_also_refused_by_one_of_its_parts() {
        let error_code = ErrorCode::UnknownTopicOrPartition.code();
        let responses = vec![DeletedTopic { error_code, ..Default::default() }];
        let answer = DeleteShareGroupOffsetsResponse { responses, ..Default::default() };
        assert_eq!(verdict(&answer.into()), Verdict::Unchanged);
    }
}
