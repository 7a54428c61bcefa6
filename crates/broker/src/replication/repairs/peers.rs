//! Both ends of `ReadReplica`, the call that fetches batches for a repair.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use thalweg_log_core::compaction::State;
use thalweg_metadata_core::Image;
use thalweg_proto::internal::replication::v1 as proto;
use thalweg_record::Batches;
use thalweg_rpc::Error;
use thalweg_storage::{Log, ReadError};
use thalweg_types::{ErrorCode, NodeId, Offset, TopicIdPartition};

use crate::blocking::blocking;
use crate::hosting::Hosted;
use crate::replication::upstream::client;
use crate::replication::wire::{self, Malformed};

/// Of one response, unless its first batch is larger.
const RESPONSE_BYTES: usize = 1 << 20;

const PATIENCE: Duration = Duration::from_secs(10);

/// Batches of another replica.
#[derive(Debug, Clone)]
pub(super) struct Offer {
    pub(super) batches: Bytes,
    pub(super) state: State,
    pub(super) is_damaged: bool,
}

impl Offer {
    /// The `missing` offsets that the other replica has dropped itself. Where it has compacted, a hole counts only if the records
    /// `were_lost`.
    pub(super) fn dropped_within(
        &self,
        missing: &Range<Offset>,
        were_lost: bool,
    ) -> Vec<Range<Offset>> {
        let cleaned_to = self.state.marks.cleaned.end_offset;
        let start = if were_lost { missing.start } else { missing.start.max(cleaned_to) };
        Batches::new(&self.batches)
            .map_while(Result::ok)
            .filter(|(header, _)| header.is_hole())
            .map(|(hole, _)| hole.base_offset.max(start)..hole.next_offset().min(missing.end))
            .filter(|offsets| !offsets.is_empty())
            .collect()
    }
}

pub(super) async fn fetch(
    image: &Image,
    node: NodeId,
    id: TopicIdPartition,
    offset: Offset,
) -> Result<Offer, Error> {
    let mut client = client(image, node)?;
    let response = tokio::time::timeout(PATIENCE, client.read_replica(request(id, offset))).await;
    offer(response.map_err(|_| Error::timed_out(PATIENCE))??.into_inner())
}

/// From the damaged replica itself, which succeeds while the batches are still in its tail.
pub(super) async fn recall(
    hosted: &Hosted,
    id: TopicIdPartition,
    offset: Offset,
) -> Result<Offer, Error> {
    offer(serve(hosted, request(id, offset)).await?)
}

fn request(id: TopicIdPartition, offset: Offset) -> proto::ReadReplicaRequest {
    proto::ReadReplicaRequest { partition: Some(wire::id_to_proto(id)), offset: offset.0 }
}

fn offer(response: proto::ReadReplicaResponse) -> Result<Offer, Error> {
    let marks = wire::marks_from_proto(response.marks.ok_or(Malformed("marks"))?)?;
    let state = State { marks, clean_end: Offset(response.clean_end), tombstone: None };
    Ok(Offer { batches: response.batches, state, is_damaged: response.is_damaged })
}

pub(in crate::replication) async fn serve(
    hosted: &Hosted,
    request: proto::ReadReplicaRequest,
) -> Result<proto::ReadReplicaResponse, Error> {
    let partition = hosted.get(wire::id_from_proto(request.partition)?).ok_or_else(|| {
        Error::new(ErrorCode::ReplicaNotAvailable, "this broker has no replica of the partition")
    })?;
    let is_suspect = partition.is_damaged();
    let mut response = blocking(move || read(partition.log(), Offset(request.offset))).await?;
    response.is_damaged |= is_suspect;
    Ok(response)
}

fn read(log: &Log, offset: Offset) -> Result<proto::ReadReplicaResponse, Error> {
    let failed = |error: ReadError| Error::new(error.code(), error.to_string());
    let state = log.compaction();
    let slice = log.read(offset, log.offsets().log_end(), RESPONSE_BYTES, true).map_err(failed)?;
    if log.compaction() != state {
        return Err(Error::new(ErrorCode::ReplicaNotAvailable, "the replica is being compacted"));
    }
    let batches = slice.load().map_err(failed)?.concat();
    if batches.is_empty() {
        let message = format!("the replica does not have offset {offset} yet");
        return Err(Error::new(ErrorCode::OffsetOutOfRange, message));
    }
    Ok(proto::ReadReplicaResponse {
        batches: batches.into(),
        marks: Some(wire::marks_to_proto(state.marks)),
        clean_end: state.clean_end.0,
        is_damaged: !log.damaged_ranges().is_empty(),
    })
}
