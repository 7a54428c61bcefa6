//! The Fetch call: one message of a [`Reader`], which lists every partition.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_routes::Position;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

use super::messages::with_pieces;
use super::offsets::offset_query;
use super::reader::{Appetite, Event, Piece, Reader, Start, Terms, Track};
use crate::convert;
use crate::decode::Form;
use crate::room::ResponseRoom;
use crate::shared::Shared;

pub(super) const PARTITIONS_MAX: usize = 10_000;
const PARTITION_BYTES_DEFAULT: u32 = 1024 * 1024;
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
    context: &CallContext,
    room: ResponseRoom,
) -> Result<Encoded<proto::FetchResponse>, Error> {
    let (form, isolation) =
        (Form::from_wire(request.format)?, convert::isolation_level(request.isolation_level)?);
    let max_bytes = bytes_or("max_bytes", request.max_bytes, ANSWER_BYTES_DEFAULT)? as usize;
    let max_wait_ms = convert::at_most("max_wait_ms", request.max_wait_ms, WAIT_MS_MAX)?;
    let terms = Terms {
        min_bytes: convert::at_most("min_bytes", request.min_bytes, BYTES_MAX)? as usize,
        leader_wait_max: Duration::ZERO,
        is_stream: false,
        ..Terms::new(form, isolation, convert::rack(request.rack)?, max_bytes)
    };
    let mut reader = Reader::new(shared, &context.caller, room, terms);
    reader.add(partitions(request.partitions)?.into_iter())?;
    let (mut answers, mut is_idle) = (HashMap::new(), false);
    let cut = loop {
        if reader.is_over() || (is_idle && !reader.has_events()) {
            break None;
        }
        let remaining = context.deadline.remaining();
        let patience =
            remaining.saturating_sub((remaining / 4).clamp(ANSWER_MARGIN_MIN, ANSWER_MARGIN_MAX));
        let max_wait = Duration::from_millis(max_wait_ms.into()).min(patience);
        reader.terms.max_wait = if answers.is_empty() { max_wait } else { Duration::ZERO };
        let bytes = if reader.is_looking() { 0 } else { usize::MAX };
        match reader.next(Appetite::of(bytes)).await? {
            Event::Records => match reader.cut(usize::MAX, |_| usize::MAX).await? {
                None if reader.has_records() => {}
                cut => break cut,
            },
            Event::Idle => is_idle = true,
            event => answers.extend(failure(&reader, event)),
        }
    };
    while reader.has_events() {
        let event = reader.next(Appetite::NONE).await?;
        answers.extend(failure(&reader, event));
    }
    let (pieces, _lease) = cut.map(|cut| (cut.pieces, cut.lease)).unzip();
    for piece in pieces.into_iter().flatten() {
        answers.entry(piece.name()).or_insert(piece);
    }
    let answer = |(name, track): (&TopicPartition, &Track)| {
        let key = (name.topic.to_string(), name.partition.0);
        answers
            .remove(&key)
            .unwrap_or_else(|| Piece { answer: track.answer(name), ..Piece::default() })
    };
    Ok(with_pieces(&proto::FetchResponse::default(), reader.tracks().iter().map(answer)))
}

/// The entry that tells a client why a partition is read no longer, if that is what the event says.
pub(super) fn failure(reader: &Reader, event: Event) -> Option<(convert::Name, Piece)> {
    let (name, error) = match event {
        Event::Failed(name, error) => (name, error),
        Event::Gap(name, gap) => (name.clone(), gap.error(name, "")),
        _ => return None,
    };
    let answer = reader.tracks().get(&name)?.answer(&name);
    let answer = proto::FetchedPartition { error: Some(error.to_detail()), ..answer };
    let piece = Piece { answer, ..Piece::default() };
    Some((piece.name(), piece))
}

/// `given`, or the default for 0; at most 32 MiB.
pub(super) fn bytes_or(field: &str, given: u32, default: u32) -> Result<u32, Error> {
    match given {
        0 => Ok(default),
        _ => convert::at_most(field, given, BYTES_MAX),
    }
}

/// The positions to read from, checked: each partition once.
pub(super) fn partitions(
    given: Vec<proto::FetchPartition>,
) -> Result<Vec<(TopicPartition, Track)>, Error> {
    convert::some_but_at_most("partitions", given.len(), PARTITIONS_MAX)?;
    let mut seen = HashSet::with_capacity(given.len());
    let check = |given: proto::FetchPartition| {
        let track = track(&given)?;
        let (topic, partition) =
            (convert::topic_name(&given.topic)?, convert::partition(given.partition)?);
        let name = TopicPartition { topic, partition };
        if !seen.insert(name.clone()) {
            return Err(Error::invalid_request(format!("{name} is listed twice")));
        }
        Ok((name, track))
    };
    given.into_iter().map(check).collect()
}

fn track(given: &proto::FetchPartition) -> Result<Track, Error> {
    let start = match (given.start, given.offset, given.timestamp_ms) {
        (0, offset @ ..0, 0) => {
            let message = format!(
                "offset must not be negative: {offset}; for the beginning or the end, set start"
            );
            return Err(Error::new(ErrorCode::OffsetOutOfRange, message));
        }
        (0, offset, 0) => Start::At(Position::at(Offset(offset))),
        (0, ..) => {
            return Err(Error::invalid_request(
                "start must be OFFSET_SPEC_TIMESTAMP with timestamp_ms",
            ));
        }
        (start, 0, time_ms) => Start::Query(offset_query("start", start, time_ms)?),
        _ => return Err(Error::invalid_request("set offset or start, but not both")),
    };
    if given.leader_epoch.is_some_and(|epoch| epoch < 0) {
        return Err(Error::invalid_request("leader_epoch must not be negative"));
    }
    let max_bytes = bytes_or("max_bytes", given.max_bytes, PARTITION_BYTES_DEFAULT)?;
    let mut track = Track::new(None, start, max_bytes as usize);
    track.reader_epoch = given.leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch);
    Ok(track)
}
