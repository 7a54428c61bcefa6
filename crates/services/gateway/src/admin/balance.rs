//! Admin calls for the controller's planner of moves.

use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;

use super::cluster::{self, BROKERS_MAX, MOVES_MAX};
use crate::call::Call;
use crate::convert;

/// The largest throttle. A broker's configs hold signed numbers.
const THROTTLE_MAX: u64 = i64::MAX as u64;

pub(super) async fn check_reassignment(
    call: &Call,
    request: proto::CheckReassignmentRequest,
) -> Result<proto::CheckReassignmentResponse, Error> {
    let (partitions, moves) = cluster::moves(request.reassignments)?;
    let answer = call.controller().check_moves(moves).await?;
    Ok(proto::CheckReassignmentResponse { results: cluster::results(partitions, answer.items) })
}

pub(super) async fn describe(
    call: &Call,
    request: proto::DescribeBalanceRequest,
) -> Result<proto::DescribeBalanceResponse, Error> {
    call.controller().describe_balance(request).await
}

pub(super) async fn rebalance(
    call: &Call,
    request: proto::RebalanceRequest,
) -> Result<proto::RebalanceResponse, Error> {
    convert::at_most("moves_max", request.moves_max, MOVES_MAX)?;
    convert::at_most("at_once", request.at_once, MOVES_MAX)?;
    if request.throttle_bytes_per_second.is_some_and(|rate| !(1..=THROTTLE_MAX).contains(&rate)) {
        let message = format!("throttle_bytes_per_second must be from 1 to {THROTTLE_MAX}");
        return Err(Error::invalid_request(message).not_applied());
    }
    let only_cancel = proto::RebalanceRequest { cancel: true, ..Default::default() };
    if request.cancel && request != only_cancel {
        return Err(Error::invalid_request("with cancel, no other field may be set").not_applied());
    }
    let index = call.controller().rebalance(&call.context.caller, request).await;
    call.see(index?).await;
    Ok(proto::RebalanceResponse {})
}

pub(super) async fn decommission(
    call: &Call,
    request: proto::DecommissionRequest,
) -> Result<proto::DecommissionResponse, Error> {
    convert::some_but_at_most("node_ids", request.node_ids.len(), BROKERS_MAX)?;
    if request.node_ids.iter().any(|id| *id < 1) {
        return Err(Error::invalid_request("each of node_ids must be at least 1").not_applied());
    }
    let index = call.controller().decommission(&call.context.caller, request).await;
    call.see(index?).await;
    Ok(proto::DecommissionResponse {})
}
