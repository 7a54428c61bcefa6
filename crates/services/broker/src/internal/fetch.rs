//! The fetches of other nodes, answered in pieces. They come on a [`stream`], or each as a gRPC call.
//!
//! Records are slices of the tail, or of buffers read from segments. A piece is sent when the gateway has taken the previous one. Unsent records
//! count against one memory budget for all gateways.

mod outbox;
pub(super) mod stream;

use futures_util::{FutureExt as _, Stream};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::{Fetched, wire};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, TopicPartition};
use tonic::Status;

use super::{InternalCalls, convert};
use crate::broker::Broker;
use crate::error::FetchError;
use crate::fetch::{FetchCall, FetchPartition, Replicas};

type Pieces = Vec<proto::FetchResponse>;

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
    InternalCalls { broker, memory, mut closing }: InternalCalls,
    fetch: Resolved,
) -> impl Stream<Item = Result<proto::FetchResponse, Status>> + Send {
    let answering = async move {
        let pieces = tokio::select! {
            biased;
            results = broker.fetch_within(&fetch.call, Some(&memory)) => {
                fetch.encode(&broker, results).into_iter().map(Ok).collect()
            }
            _ = closing.wait_for(|is_closing| *is_closing) => {
                let error = Error::new(ErrorCode::BrokerNotAvailable, "the broker is shutting down");
                vec![Err(error.not_applied().into())]
            }
        };
        futures_util::stream::iter(pieces)
    };
    answering.flatten_stream()
}

impl Resolved {
    fn encode(
        &self,
        broker: &Broker,
        results: impl IntoIterator<Item = Result<Fetched, FetchError>>,
    ) -> Pieces {
        let results = results.into_iter().zip(&self.names);
        wire::fetch::encode_response(
            results.map(|(result, at)| result.map_err(|it| convert::unreadable(broker, &it, at))),
        )
    }
}
