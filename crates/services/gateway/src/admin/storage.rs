//! Asks the brokers, concurrently, to describe their log directories and the machines that they run on.

use futures_util::stream::{self, StreamExt as _};
use thalweg_metadata_core::{Image, NodeRole};
use thalweg_proto::admin::v1 as proto;
use thalweg_routes::{BrokerStorage, ReplicaUsage};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{NodeId, TopicPartition};

use crate::convert;
use crate::shared::Shared;

/// Brokers of one call.
const BROKERS_MAX: usize = 1_000;

/// Brokers asked at a time.
pub(super) const ASKED_AT_ONCE: usize = 32;

pub(super) async fn describe(
    shared: &Shared,
    request: proto::DescribeStorageRequest,
    _: &CallContext,
) -> Result<proto::DescribeStorageResponse, Error> {
    convert::at_most("the number of node_ids", request.node_ids.len(), BROKERS_MAX)?;
    let wanted = wanted(&shared.feed.image(), &request.node_ids);
    let asked = wanted.into_iter().map(|(id, is_broker)| async move {
        if is_broker {
            ask(shared, id, request.sizes).await
        } else {
            refused(id, &Error::invalid_request(format!("there is no broker {id}")))
        }
    });
    let brokers = stream::iter(asked).buffered(ASKED_AT_ONCE).collect().await;
    let version = thalweg_telemetry::VERSION.to_owned();
    Ok(proto::DescribeStorageResponse { brokers, version, now_ms: shared.clock.now().0 })
}

/// The nodes to ask, sorted and without duplicates, each with whether it is a broker. No names means all live brokers.
fn wanted(image: &Image, named: &[i32]) -> Vec<(NodeId, bool)> {
    if named.is_empty() {
        return image.live_brokers().map(|node| (node.id, true)).collect();
    }
    let mut ids: Vec<_> = named.iter().copied().map(NodeId).collect();
    ids.sort_unstable();
    ids.dedup();
    let is_broker = |id| image.node(id).is_some_and(|node| node.role == NodeRole::Broker);
    ids.into_iter().map(|id| (id, is_broker(id))).collect()
}

async fn ask(shared: &Shared, id: NodeId, sizes: bool) -> proto::BrokerStorage {
    let asked_ns = shared.clock.monotonic_ns();
    let answer = shared.broker.describe_storage(id, sizes).await;
    let (now_ms, answered_ns) = (shared.clock.now().0, shared.clock.monotonic_ns());
    match answer {
        Ok(storage) => {
            // The broker read its clock at some point during the call, so the estimate may be wrong by half the round trip.
            let half_ms = answered_ns.saturating_sub(asked_ns) / 2_000_000;
            let middle_ms = now_ms.saturating_sub(i64::try_from(half_ms).unwrap_or(i64::MAX));
            let ahead_ms = storage.now.0.saturating_sub(middle_ms);
            described(id, storage, ahead_ms, half_ms + 1)
        }
        Err(error) => refused(id, &error),
    }
}

fn described(
    id: NodeId,
    storage: BrokerStorage,
    clock_ahead_ms: i64,
    clock_error_ms: u64,
) -> proto::BrokerStorage {
    let size = |(name, usage): (TopicPartition, ReplicaUsage)| proto::ReplicaSize {
        partition: Some(proto::TopicPartition {
            topic: name.topic.to_string(),
            partition: name.partition.0,
        }),
        size_bytes: usage.size_bytes,
    };
    let full = storage.is_full();
    proto::BrokerStorage {
        node_id: id.0,
        error: None,
        log_dir: storage.log_dir,
        failed: storage.failed,
        problems: storage.problems,
        halted: storage.halted,
        topics: storage.topics,
        troubled_replicas: storage.troubled_replicas,
        troubled_replicas_left_out: storage.troubled_replicas_left_out,
        total_bytes: storage.total_bytes,
        usable_bytes: storage.usable_bytes,
        full,
        stray_count: storage.stray_count,
        stray_bytes: storage.stray_bytes,
        replicas: storage.replicas.into_iter().map(size).collect(),
        version: storage.version,
        clock_ahead_ms,
        clock_error_ms,
        open_files_max: storage.open_files_max,
    }
}

fn refused(id: NodeId, error: &Error) -> proto::BrokerStorage {
    let error = Some(error.to_detail());
    proto::BrokerStorage { node_id: id.0, error, ..Default::default() }
}
