//! The Fetch call: validates the request, fetches from the brokers, and returns records or batches as requested.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_routes::{Bounds, FetchCall, FetchPartition, FetchedPartition, Wanted};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{LeaderEpoch, Offset};

use super::fetched::{InHand, Piece, with_pieces};
use super::hands::Hands;
use super::starts::{self, Start};
use crate::convert;
use crate::decode::Form;
use crate::room::Room;
use crate::shared::Shared;

pub(super) const PARTITIONS_MAX: usize = 10_000;
pub(super) const PARTITION_BYTES_DEFAULT: u32 = 1024 * 1024;
/// Stays below the 4 MiB that most gRPC clients accept unless told otherwise.
pub(super) const ANSWER_BYTES_DEFAULT: u32 = 3 * 1024 * 1024;
pub(super) const BYTES_MAX: u32 = 32 * 1024 * 1024;
pub(super) const WAIT_MS_MAX: u32 = 60_000;

/// When the caller's deadline ends a wait, the answer still has to come from the brokers and reach the caller. It gets a quarter of the
/// time, within these bounds.
const ANSWER_MARGIN_MIN: Duration = Duration::from_millis(20);
const ANSWER_MARGIN_MAX: Duration = Duration::from_millis(500);

pub(super) async fn fetch(
    shared: &Arc<Shared>,
    request: proto::FetchRequest,
    wants_records: bool,
    context: &CallContext,
    room: Room,
) -> Result<Encoded<proto::FetchResponse>, Error> {
    let form = Form::from_wire(request.format)?;
    let isolation = convert::isolation_level(request.isolation_level)?;
    let max_bytes = bytes_or("max_bytes", request.max_bytes, ANSWER_BYTES_DEFAULT)?;
    let min_bytes = convert::at_most("min_bytes", request.min_bytes, BYTES_MAX)?;
    let max_wait_ms = convert::at_most("max_wait_ms", request.max_wait_ms, WAIT_MS_MAX)?;
    let (rack, starts) = (convert::rack(request.rack)?, partitions(request.partitions)?);
    let starts = starts::resolve(shared, &context.caller, starts, isolation).await?;
    let (mut partitions, mut failed) = (Vec::new(), Vec::new());
    for (place, (mut partition, found)) in starts.into_iter().enumerate() {
        if !wants_records {
            partition.wanted.max_bytes = 0;
        }
        match found {
            Ok(()) => partitions.push(partition),
            Err(error) => failed.push((place, partition, error)),
        }
    }

    let remaining = context.deadline.remaining();
    let margin = (remaining / 4).clamp(ANSWER_MARGIN_MIN, ANSWER_MARGIN_MAX);
    let patience =
        if failed.is_empty() { remaining.saturating_sub(margin) } else { Duration::ZERO };
    let call = FetchCall {
        partitions,
        bounds: Bounds {
            // A minimum above the response's maximum size could never be reached.
            min_bytes: min_bytes.min(max_bytes) as usize,
            max_bytes: max_bytes as usize,
            max_wait: Duration::from_millis(max_wait_ms.into()).min(patience),
            isolation,
        },
        rack,
    };
    let mut hands = Hands::new(Arc::clone(shared), Arc::clone(&context.caller), room);
    let mut lease = None;
    while lease.is_none() && !call.partitions.is_empty() {
        hands.shed(false);
        let brought = hands.fetch(call.clone(), false).await;
        let fetched = call.partitions.iter().zip(hands.accept(brought)?);
        hands.list = fetched.map(|(asked, it)| InHand::new(asked.clone(), it, form)).collect();
        if !wants_records {
            break;
        }
        lease = hands.lease(max_bytes as usize).await;
    }

    let left_bytes = lease.as_ref().map_or(0, |lease| lease.bytes().min(max_bytes as usize));
    // A broker in this process brings its first batch although none was asked for.
    let mut budget = Budget { left_bytes, is_used: !wants_records };
    let mut pieces = Vec::with_capacity(hands.list.len());
    while let Some(mut hand) = hands.list.pop_front() {
        let piece = budget.take(&mut hand).await;
        // Decoded records take more room than their batches, so the response may end before the batches do.
        if piece.answer.error.is_none() {
            hand.give_back(&*shared.broker, Offset(piece.answer.next_offset));
        }
        pieces.push(piece);
    }
    for (place, mut partition, error) in failed {
        partition.wanted.offset = Offset::NONE;
        pieces.insert(place, InHand::failed(partition, error).blank());
    }
    Ok(with_pieces(&proto::FetchResponse::default(), pieces))
}

/// The bytes left in the response for the remaining partitions.
struct Budget {
    left_bytes: usize,
    /// Whether the response has data already. Only its first data may exceed the budget.
    is_used: bool,
}

impl Budget {
    async fn take(&mut self, hand: &mut InHand) -> Piece {
        let mut blank = hand.blank();
        if hand.is_empty() || (self.is_used && self.left_bytes == 0) {
            return blank;
        }
        let bytes_max = self.left_bytes.min(hand.partition.wanted.max_bytes);
        let piece = hand.answer(bytes_max, usize::MAX).await;
        if piece.answer.error.is_some() {
            blank.answer.error = piece.answer.error;
            return blank;
        }
        // The first record, once decompressed, may exceed what the other partitions have left.
        let fits = !self.is_used || piece.bytes <= self.left_bytes;
        self.left_bytes = self.left_bytes.saturating_sub(piece.bytes);
        self.is_used |= piece.bytes > 0;
        if fits { piece } else { blank }
    }
}

pub(super) fn size_bytes(fetched: &FetchedPartition) -> usize {
    let Ok(fetched) = &fetched.result else { return 0 };
    fetched.batches.iter().map(bytes::Bytes::len).sum()
}

/// `given`, or the default for 0; at most 32 MiB.
pub(super) fn bytes_or(field: &str, given: u32, default: u32) -> Result<u32, Error> {
    match given {
        0 => Ok(default),
        _ => convert::at_most(field, given, BYTES_MAX),
    }
}

/// The positions to read from, checked: each partition once.
pub(super) fn partitions(given: Vec<proto::FetchPartition>) -> Result<Vec<Start>, Error> {
    convert::some_but_at_most("partitions", given.len(), PARTITIONS_MAX)?;
    let mut seen = HashSet::with_capacity(given.len());
    let mut partitions = Vec::with_capacity(given.len());
    for given in given {
        let (query, partition) = (starts::query(&given)?, check(given)?);
        if !seen.insert((partition.topic.clone(), partition.partition)) {
            let message = format!("{}-{} is listed twice", partition.topic, partition.partition);
            return Err(Error::invalid_request(message));
        }
        partitions.push(Start { partition, query });
    }
    Ok(partitions)
}

fn check(given: proto::FetchPartition) -> Result<FetchPartition, Error> {
    if given.offset < 0 {
        return Err(Error::new(
            thalweg_types::ErrorCode::OffsetOutOfRange,
            format!(
                "offset must not be negative: {}; for the beginning or the end, set start",
                given.offset
            ),
        ));
    }
    if given.leader_epoch.is_some_and(|epoch| epoch < 0) {
        return Err(Error::invalid_request("leader_epoch must not be negative"));
    }
    Ok(FetchPartition {
        topic: convert::topic_name(&given.topic)?,
        partition: convert::partition(given.partition)?,
        wanted: Wanted {
            offset: Offset(given.offset),
            max_bytes: bytes_or("max_bytes", given.max_bytes, PARTITION_BYTES_DEFAULT)? as usize,
            reader_epoch: given.leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch),
        },
    })
}
