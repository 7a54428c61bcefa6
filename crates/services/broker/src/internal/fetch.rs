//! One fetch of a gateway, answered in pieces.
//!
//! Records are slices of the tail or of buffers read from disk. A piece is sent when the gateway has taken the previous one. Unsent records
//! count against one memory budget for all gateways.

use std::sync::Arc;

use futures_util::{Stream, StreamExt as _, stream};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::wire;
use thalweg_rpc::Error;
use thalweg_types::TopicPartition;
use tonic::Status;

use super::convert;
use crate::broker::Broker;
use crate::fetch::{FetchCall, FetchMemory, FetchPartition, Replicas};

/// A validated fetch whose partitions have been looked up.
pub(super) struct Resolved {
    call: FetchCall,
    names: Vec<TopicPartition>,
}

pub(super) fn resolve(broker: &Broker, request: proto::FetchRequest) -> Result<Resolved, Error> {
    let mut bounds = wire::fetch::decode_bounds(&request)?;
    bounds.max_bytes = bounds.max_bytes.min(broker.options().fetch_bytes_max);
    let mut names = Vec::with_capacity(request.partitions.len());
    let mut partitions = Vec::with_capacity(request.partitions.len());
    for partition in &request.partitions {
        let (target, wanted) = wire::fetch::decode_wanted(partition)?;
        partitions.push(FetchPartition { target: convert::find(broker, &target), wanted });
        names.push(target.at);
    }
    // Gateways choose the replica themselves.
    let replicas = Replicas { followers_too: request.followers_too, ..Replicas::default() };
    Ok(Resolved { call: FetchCall { partitions, first: 0, bounds, replicas }, names })
}

/// The response stream. Polling it starts the fetch, and dropping it cancels the fetch.
pub(super) fn pieces(
    broker: Arc<Broker>,
    memory: Arc<FetchMemory>,
    fetch: Resolved,
) -> impl Stream<Item = Result<proto::FetchResponse, Status>> + Send {
    stream::once(async move {
        let results = broker.fetch_within(&fetch.call, Some(&memory)).await;
        let results = results
            .into_iter()
            .zip(&fetch.names)
            .map(|(result, at)| result.map_err(|error| convert::unreadable(&broker, &error, at)));
        stream::iter(wire::fetch::encode_response(results)).map(Ok)
    })
    .flatten()
}
