//! Both ends of `ReadReplica`, the call that fetches batches for a repair.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use thalweg_log_core::compaction::State;
use thalweg_metadata_core::Image;
use thalweg_proto::internal::replication::v1 as proto;
use thalweg_record::Batches;
use thalweg_rpc::{Dialer, Error};
use thalweg_storage::{Log, ReadError};
use thalweg_types::{ErrorCode, NodeId, Offset, TopicIdPartition};

use crate::blocking::blocking;
use crate::hosting::Hosted;
use crate::replication::upstream::client;
use crate::replication::wire::{self, Malformed};

/// Size limit of one response, unless its first batch is larger.
const RESPONSE_BYTES: usize = 1 << 20;

const PATIENCE: Duration = Duration::from_secs(10);

/// Batches of another replica.
#[derive(Debug, Clone)]
pub(super) struct Offer {
    pub(super) batches: Bytes,
    pub(super) state: State,
    pub(super) is_damaged: bool,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum NoOffer {
    #[error("its replica is damaged there too, or ends earlier")]
    Missing { to: Offset },
    /// The replica may have the batches.
    #[error("{}", .0.message)]
    Failed(#[from] Error),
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
    dialer: &Dialer,
    image: &Image,
    node: NodeId,
    id: TopicIdPartition,
    offset: Offset,
) -> Result<Offer, NoOffer> {
    let mut client = client(dialer, image, node)?;
    let response = tokio::time::timeout(PATIENCE, client.read_replica(request(id, offset))).await;
    offer(response.map_err(|_| Error::timed_out(PATIENCE))?.map_err(Error::from)?.into_inner())
}

/// Reads from the damaged replica itself, which succeeds while the batches are still in its tail.
pub(super) async fn recall(
    hosted: &Hosted,
    id: TopicIdPartition,
    offset: Offset,
) -> Result<Offer, NoOffer> {
    offer(serve(hosted, request(id, offset)).await?)
}

fn request(id: TopicIdPartition, offset: Offset) -> proto::ReadReplicaRequest {
    proto::ReadReplicaRequest { partition: Some(wire::id_to_proto(id)), offset: offset.0 }
}

fn offer(response: proto::ReadReplicaResponse) -> Result<Offer, NoOffer> {
    if let Some(to) = response.missing_to {
        return Err(NoOffer::Missing { to: Offset(to) });
    }
    let marks = response.marks.ok_or(Malformed("marks")).and_then(wire::marks_from_proto);
    let marks = marks.map_err(Error::from)?;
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
    let missing = |to| proto::ReadReplicaResponse { missing_to: Some(to), ..Default::default() };
    let (log_end, damaged) = (log.offsets().log_end(), log.damaged_ranges());
    if offset >= log_end {
        return Ok(missing(i64::MAX));
    }
    // The state must match the batches, so read again if a segment was swapped in between.
    let (state, slice) = loop {
        let state = log.compaction();
        let slice = log.read(offset, log_end, RESPONSE_BYTES, true).map_err(failed)?;
        if log.compaction() == state {
            break (state, slice);
        }
    };
    let batches = match (slice.load(), damaged.iter().find(|it| it.offsets.contains(&offset))) {
        (Err(_), Some(range)) => return Ok(missing(range.offsets.end.0)),
        (loaded, _) => loaded.map_err(failed)?.concat(),
    };
    if batches.is_empty() {
        return Err(Error::new(ErrorCode::ReplicaNotAvailable, "the replica is being truncated"));
    }
    Ok(proto::ReadReplicaResponse {
        batches: batches.into(),
        marks: Some(wire::marks_to_proto(state.marks)),
        clean_end: state.clean_end.0,
        is_damaged: !damaged.is_empty(),
        missing_to: None,
    })
}
