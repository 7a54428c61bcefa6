//! Calls about transactions: each goes to the coordinator of its transactional id, and offsets go to that of their group.

use thalweg_kafka::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsResponse,
};
use thalweg_kafka::{Reply, Request, Response, served_by};
use thalweg_kafka_cluster::View;
use thalweg_types::{CoordinatorKey, ErrorCode};

use super::forwarder::{Forwarder, Listings, each, each_once};

pub(super) async fn answer(forwarder: &Forwarder<'_>, request: Request) -> Reply {
    let id = match request {
        Request::DescribeTransactions(request) => {
            return describe(forwarder, request).await.into();
        }
        Request::TxnOffsetCommit(ref commit) => {
            let group = commit.group_id.clone();
            return forwarder.forward(CoordinatorKey::Group(&group), request).await;
        }
        Request::InitProducerId(ref init) => init.transactional_id.clone().unwrap_or_default(),
        // The listener offers no later version.
        Request::AddPartitionsToTxn(ref add) => add.v3_and_below_transactional_id.clone(),
        Request::AddOffsetsToTxn(ref add) => add.transactional_id.clone(),
        Request::EndTxn(ref end) => end.transactional_id.clone(),
        Request::ListTransactions(_) | served_by!(not TransactionCoordinator) => {
            return Reply::Close;
        }
    };
    forwarder.forward(CoordinatorKey::Transaction(&id), request).await
}

async fn describe(
    forwarder: &Forwarder<'_>,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let states = each(each_once(request.transactional_ids), |id| async move {
        let one = DescribeTransactionsRequest { transactional_ids: vec![id.clone()] };
        match forwarder.forward(CoordinatorKey::Transaction(&id), one.into()).await {
            Reply::Response(Response::DescribeTransactions(answer)) => answer.transaction_states,
            _ => Vec::new(),
        }
    });
    DescribeTransactionsResponse { transaction_states: states.await, ..Default::default() }
}

/// The transactional ids that the answering node lists.
pub(super) fn share(listings: Listings, view: &View<'_>) -> ListTransactionsResponse {
    let mut whole = ListTransactionsResponse::default();
    for (node, listing) in listings {
        match listing {
            Ok(Response::ListTransactions(mut share)) => {
                let lists = |id: &str| view.lists(node, CoordinatorKey::Transaction(id));
                share.transaction_states.retain(|it| lists(&it.transactional_id));
                whole.transaction_states.extend(share.transaction_states);
                whole.unknown_state_filters = share.unknown_state_filters;
                if whole.error_code == ErrorCode::None.code() {
                    whole.error_code = share.error_code;
                }
            }
            _ => whole.error_code = ErrorCode::CoordinatorNotAvailable.code(),
        }
    }
    whole
}
