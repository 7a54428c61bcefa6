//! Asks the brokers, concurrently, to describe their log directories and the machines that they run on.

use std::collections::BTreeSet;

use futures_util::stream::{self, StreamExt as _};
use thalweg_metadata_core::NodeRole;
use thalweg_proto::admin::v1 as proto;
use thalweg_routes::ReplicaUsage;
use thalweg_rpc::Error;
use thalweg_types::{NodeId, TopicPartition};

use super::backups::live_brokers;
use super::cluster::BROKERS_MAX;
use crate::call::Call;
use crate::convert;

/// Brokers asked at a time.
pub(super) const ASKED_AT_ONCE: usize = 32;

pub(super) async fn describe(
    call: &Call,
    request: proto::DescribeStorageRequest,
) -> Result<proto::DescribeStorageResponse, Error> {
    convert::at_most("the number of node_ids", request.node_ids.len(), BROKERS_MAX)?;
    let named = BTreeSet::from_iter(request.node_ids.into_iter().map(NodeId));
    let wanted = if named.is_empty() { live_brokers(call) } else { Vec::from_iter(named) };
    let asked = wanted.into_iter().map(|id| async move {
        ask(call, id, request.sizes).await.unwrap_or_else(|error| proto::BrokerStorage {
            node_id: id.0,
            error: Some(error.to_detail()),
            ..Default::default()
        })
    });
    let brokers = stream::iter(asked).buffered(ASKED_AT_ONCE).collect().await;
    let version = thalweg_telemetry::VERSION.to_owned();
    Ok(proto::DescribeStorageResponse { brokers, version, now_ms: call.shared.clock.now().0 })
}

async fn ask(call: &Call, id: NodeId, sizes: bool) -> Result<proto::BrokerStorage, Error> {
    if call.image().node(id).is_none_or(|node| node.role != NodeRole::Broker) {
        return Err(Error::invalid_request(format!("there is no broker {id}")));
    }
    let asked_ns = call.shared.clock.monotonic_ns();
    let storage = call.shared.broker.describe_storage(id, sizes).await?;
    let (now_ms, answered_ns) = (call.shared.clock.now().0, call.shared.clock.monotonic_ns());
    // The broker read its clock at some point during the call, so the estimate may be wrong by half the round trip.
    let half_ms = answered_ns.saturating_sub(asked_ns) / 2_000_000;
    let middle_ms = now_ms.saturating_sub(i64::try_from(half_ms).unwrap_or(i64::MAX));
    let size = |(at, usage): (TopicPartition, ReplicaUsage)| proto::ReplicaSize {
        partition: convert::listed_partition(&at),
        size_bytes: usage.size_bytes,
    };
    Ok(proto::BrokerStorage {
        full: storage.is_full(),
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
        stray_count: storage.stray_count,
        stray_bytes: storage.stray_bytes,
        replicas: storage.replicas.into_iter().map(size).collect(),
        version: storage.version,
        clock_ahead_ms: storage.now.0.saturating_sub(middle_ms),
        clock_error_ms: half_ms + 1,
        open_files_max: storage.open_files_max,
    })
}
