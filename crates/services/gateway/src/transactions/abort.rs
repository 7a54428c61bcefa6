//! An operator's aborts: of a transaction through its coordinator, or of a hanging one in a single partition.
//!
//! The second kind bypasses the coordinators. If one of them knew the transaction after all, it could commit the other partitions, which
//! would break atomicity. So every partition of `__transaction_state` must have answered before the marker is written.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_metadata_core::{Coordinator, Image};
use thalweg_proto::admin::v1 as proto;
use thalweg_routes::MarkerAuthor;
use thalweg_rpc::Error;
use thalweg_types::{
    CoordinatorEpoch, CoordinatorKey, ErrorCode, Marker, ProducerId, TRANSACTIONS_TOPIC,
    TopicIdPartition, TopicPartition, TransactionProtocol, TransactionResult,
};
use tokio::time::timeout;

use super::{blocking, describe};
use crate::call::Call;
use crate::convert;
use crate::coordinators::{non_member, shown, wait_max};
use proto::{TransactionOwner as Owner, TransactionState as State};

/// Partitions of `__transaction_state` asked at the same time.
const PROBES_IN_FLIGHT_MAX: usize = 16;

/// Ids tried for each partition of `__transaction_state`, to find one that belongs to it.
const PROBE_IDS_PER_PARTITION_MAX: usize = 100;

/// The transaction of `id`, if it can still be aborted.
pub(crate) async fn find_ongoing(
    call: &Call,
    id: &str,
) -> Result<proto::TransactionDescription, Error> {
    let transaction = describe::describe_with_offsets(call, id).await?;
    let why = match transaction.state() {
        State::Ongoing => return Ok(transaction),
        State::PrepareCommit => "has committed its transaction; the markers are being written",
        State::PrepareAbort => "has aborted its transaction; the markers are being written",
        _ => "has no open transaction",
    };
    let message = format!("{} {why}", shown(CoordinatorKey::Transaction(id)));
    Err(Error::new(ErrorCode::InvalidTxnState, message))
}

/// Aborts this transaction, and no later one of another epoch.
pub(crate) async fn abort_ongoing(
    call: &Call,
    transaction: &proto::TransactionDescription,
) -> Result<(), Error> {
    let id = &transaction.transactional_id;
    let seen = convert::producer(transaction.producer_id, transaction.producer_epoch)?;
    let aborting =
        call.shared.coordinators.abort_transaction(id, Some(seen), non_member(&call.context));
    let wait_max = wait_max(&call.context);
    match timeout(wait_max, aborting).await.map_err(|_| Error::timed_out(wait_max))? {
        Err(error)
            if matches!(error.code, ErrorCode::ProducerFenced | ErrorCode::InvalidTxnState) =>
        {
            let key = CoordinatorKey::Transaction(id);
            let message = format!("the transaction of {} has ended meanwhile", shown(key));
            Err(Error { outcome: error.outcome, ..Error::new(ErrorCode::InvalidTxnState, message) })
        }
        aborted => aborted,
    }
}

// ------------------------------------------------------------------- Hanging

/// The producer's open transaction in the partition, if it is certain that no coordinator knows it.
pub(crate) async fn find_hanging(
    call: &Call,
    at: &TopicPartition,
    producer_id: ProducerId,
) -> Result<proto::BlockingTransaction, Error> {
    let not_open = || {
        let message = format!("producer {producer_id} has no open transaction in {at}");
        Error::new(ErrorCode::InvalidTxnState, message)
    };
    let mut open = blocking::open(call, vec![at.clone()]).await;
    if let Some((_, error)) = open.unreached.pop() {
        let message = format!("cannot look for the transaction in {at}: {}", error.message);
        return Err(Error { message, ..error });
    }
    open.transactions.retain(|one| one.producer_id == producer_id.0);
    if open.transactions.is_empty() {
        return Err(not_open());
    }
    let before = serving_coordinators(call).await?;
    let found = blocking::with_owners(call, open.transactions).await.pop();
    let found = found.ok_or_else(not_open)?;
    let why = match found.owner() {
        Owner::Coordinator => {
            let message = format!(
                "the transaction of producer {producer_id} in {at} does not hang: its coordinator \
                 knows it as {}; abort it by that id",
                shown(CoordinatorKey::Transaction(&found.transactional_id))
            );
            return Err(Error::new(ErrorCode::InvalidTxnState, message));
        }
        Owner::Source => {
            let message = format!("{at} mirrors another cluster: abort the transaction there");
            return Err(Error::new(ErrorCode::PolicyViolation, message));
        }
        Owner::Unspecified => "a coordinator or the partition's leader did not respond",
        Owner::None if serving_coordinators(call).await? != before => {
            "the coordinators have changed"
        }
        Owner::None => return Ok(found),
    };
    let message = format!("cannot tell whether a coordinator knows the transaction: {why}");
    Err(Error::new(ErrorCode::CoordinatorNotAvailable, message))
}

pub(crate) async fn abort_hanging(
    call: &Call,
    at: TopicPartition,
    transaction: &proto::BlockingTransaction,
) -> Result<(), Error> {
    let (producer_id, producer_epoch) =
        convert::producer(transaction.producer_id, transaction.producer_epoch)?;
    // Only coordinators give out epochs, so the marker keeps the transaction's, as in the first protocol.
    let marker = Marker {
        producer_id,
        producer_epoch,
        coordinator_epoch: CoordinatorEpoch::NONE,
        result: TransactionResult::Abort,
        protocol: TransactionProtocol::V1,
    };
    call.shared.broker.write_marker(at, marker, MarkerAuthor::Operator).await
}

/// The assignments of `__transaction_state`, once each partition's coordinator has answered for it.
///
/// A coordinator lists only the partitions that it knows it owns, so a listing may silently miss a partition that is moving. The listing is
/// complete if this function returns the same assignments before and after it.
async fn serving_coordinators(call: &Call) -> Result<Vec<Option<Coordinator>>, Error> {
    let ids = probe_ids(&call.image());
    let probes = ids.values().map(|id| async move {
        match describe::describe(call, id).await {
            Err(error) if error.code != ErrorCode::TransactionalIdNotFound => {
                let message = "cannot tell whether a coordinator knows the transaction: not all \
                               partitions of __transaction_state are served";
                Err(Error::new(error.code, message))
            }
            _ => Ok(()),
        }
    });
    let probes: Vec<_> = probes.collect();
    stream::iter(probes).buffer_unordered(PROBES_IN_FLIGHT_MAX).try_collect::<()>().await?;
    let image = call.image();
    Ok(ids.keys().map(|partition| image.coordinator_of(*partition)).collect())
}

/// A transactional id for each partition of `__transaction_state`. Calls to coordinators are routed by id.
fn probe_ids(image: &Image) -> BTreeMap<TopicIdPartition, String> {
    let count = image.topic(TRANSACTIONS_TOPIC).map_or(0, |topic| topic.partitions.len());
    let mut ids = BTreeMap::new();
    for number in 0..count * PROBE_IDS_PER_PARTITION_MAX {
        let id = format!("probe-{number}");
        ids.extend(image.partition_for(CoordinatorKey::Transaction(&id)).map(|at| (at, id)));
        if ids.len() == count {
            break;
        }
    }
    ids
}
