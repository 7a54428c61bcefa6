//! Translates Kafka's group and transaction requests into calls of the cores, and the results back into responses.
//!
//! This crate hides the differences in form between API versions, and passes differences in meaning to the core as request fields. It does
//! not know where the cores run or what stores their records. The coordinator and the test broker each implement [`Cores`].

mod administration;
mod cores;
mod dialect;
mod members;
mod offsets;
mod pending_offsets;
mod share_groups;
mod streams_groups;
mod transaction_reports;
mod transactions;
mod windows;

use std::sync::Arc;

use thalweg_kafka_codec::{KafkaString, Request, Response, served_by};

pub use cores::Cores;
pub use transactions::{ANOTHER_RESPONSE, added_one};

/// Answers a call about groups; `None` for every other request.
pub async fn answer_group_call(
    cores: &impl Cores,
    version: i16,
    request: Request,
) -> Option<Response> {
    let to = To { cores, version };
    Some(match request {
        Request::JoinGroup(request) => to.join(request).await.into(),
        Request::SyncGroup(request) => to.sync(request).await.into(),
        Request::Heartbeat(request) => to.heartbeat(request).await.into(),
        Request::LeaveGroup(request) => to.leave(request).await.into(),
        Request::ConsumerGroupHeartbeat(request) => to.consumer_heartbeat(request).await.into(),
        Request::OffsetCommit(request) => to.commit(request).await.into(),
        Request::OffsetFetch(request) => to.fetch(request).await.into(),
        Request::OffsetDelete(request) => to.delete_offsets(request).await.into(),
        Request::ListGroups(request) => to.list(request).await.into(),
        Request::DescribeGroups(request) => to.describe(request).await.into(),
        Request::ConsumerGroupDescribe(request) => to.describe_consumer(request).await.into(),
        Request::DeleteGroups(request) => to.delete(request).await.into(),
        Request::ShareGroupHeartbeat(request) => to.share_heartbeat(request).await.into(),
        Request::ShareGroupDescribe(request) => to.describe_share(request).await.into(),
        Request::DescribeShareGroupOffsets(request) => {
            to.describe_share_offsets(request).await.into()
        }
        Request::AlterShareGroupOffsets(request) => to.alter_share_offsets(request).await.into(),
        Request::DeleteShareGroupOffsets(request) => to.delete_share_offsets(request).await.into(),
        Request::StreamsGroupHeartbeat(request) => to.streams_heartbeat(request).await.into(),
        Request::StreamsGroupDescribe(request) => to.describe_streams(request).await.into(),
        Request::LoadWindow(request) => to.load_window(request).await.into(),
        Request::StoreWindows(request) => to.store_windows(request).await.into(),
        served_by!(Listener)
        | served_by!(AnyNode)
        | served_by!(Leader)
        | served_by!(TransactionCoordinator) => return None,
    })
}

/// Answers a call about transactions; `None` for every other request. InitProducerId without a transactional id is not such a call.
pub async fn answer_transaction_call(
    cores: &impl Cores,
    version: i16,
    request: Request,
) -> Option<Response> {
    let to = To { cores, version };
    Some(match request {
        Request::InitProducerId(request) => to.init_producer(request).await.into(),
        Request::AddPartitionsToTxn(request) => to.add_partitions(request).await.into(),
        Request::AddOffsetsToTxn(request) => to.add_offsets(request).await.into(),
        Request::TxnOffsetCommit(request) => to.commit_in_transaction(request).await.into(),
        Request::EndTxn(request) => to.end(request).await.into(),
        Request::DescribeTransactions(request) => to.describe_transactions(request).await.into(),
        Request::ListTransactions(request) => to.list_transactions(request).await.into(),
        served_by!(not TransactionCoordinator) => return None,
    })
}

/// The cores that a call goes to, and the call's API version.
struct To<'a, C> {
    cores: &'a C,
    version: i16,
}

// Not derived: that would ask `C` to be `Copy`.
impl<C> Clone for To<'_, C> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<C> Copy for To<'_, C> {}

/// Text that outlives the message.
fn text(text: &KafkaString) -> Arc<str> {
    text.as_str().into()
}
