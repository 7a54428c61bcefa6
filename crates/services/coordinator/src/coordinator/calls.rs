//! Answers Kafka's calls about groups and transactions, which `kafka-coordination` translates for the cores.

use thalweg_coordinator_runtime::Refusal;
use thalweg_group_core as group_core;
use thalweg_kafka::{Request, Response, ServedBy};
use thalweg_kafka_coordination::{answer_group_call, answer_transaction_call};
use thalweg_routes::ClientRef;
use thalweg_types::ErrorCode;

use super::cores::Called;
use crate::coordinator::Coordinator;
use crate::shards::Unserved;

/// Answers a call about groups or transactions; `None` for every other request.
pub(crate) async fn answer(
    coordinator: &Coordinator,
    client: &ClientRef,
    version: i16,
    request: Request,
) -> Option<Response> {
    let called = Called { coordinator, client };
    if request.served_by() != ServedBy::TransactionCoordinator {
        return answer_group_call(&called, version, request).await;
    }
    // Boxed, so that the calls about groups do not carry its size.
    Box::pin(answer_transaction_call(&called, version, request)).await
}

/// The error code for a request that was not served. It depends on the request, because clients do not retry every code for every call.
pub(crate) fn refusal_of(request: &group_core::Request, why: Unserved) -> ErrorCode {
    use group_core::Request as Asked;
    let is_loading = matches!(why, Unserved::Refused(Refusal::Loading | Refusal::Interrupted));
    match request {
        // The uncommitted state of a rebalance is lost, so the members must join again.
        Asked::Sync(_) if is_loading => ErrorCode::RebalanceInProgress,
        // No session expires before the partition is loaded, so the heartbeat can succeed.
        Asked::Heartbeat(_) if is_loading => ErrorCode::None,
        // A read stores nothing, wherever it was interrupted.
        Asked::FetchOffsets(_)
        | Asked::DescribeGroups(_)
        | Asked::ConsumerDescribe(_)
        | Asked::ShareDescribe(_)
        | Asked::StreamsDescribe(_)
            if is_loading =>
        {
            ErrorCode::CoordinatorLoadInProgress
        }
        // Java consumers before 3.9 give up on COORDINATOR_NOT_AVAILABLE.
        Asked::FetchOffsets(_) if why.code() == ErrorCode::CoordinatorNotAvailable => {
            ErrorCode::NotCoordinator
        }
        _ => why.code(),
    }
}
