//! One FetchStream: the server sends stored records and then new ones, as long as the client has granted credit.
//!
//! The [`Reader`] fetches and cuts the messages. This file adds the credit, and reports each partition's errors to the client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_rpc::{CallContext, Error};
use tokio::time::sleep_until;
use tonic::Streaming;

use super::credit::Credit;
use super::fetch;
use super::messages::{self, with_pieces};
use super::reader::{Appetite, Cut, Event, Reader, Terms, or_never};
use crate::convert;
use crate::convert::Name;
use crate::decode::{Form, RECORD_OVERHEAD_BYTES};
use crate::room::ResponseRoom;
use crate::shared::{Shared, stopping_error};
use crate::streams::{self, interrupted, unreadable};
use proto::fetch_stream_request::Message;

const WAIT_MS_DEFAULT: u32 = 500;

type Messages = messages::Messages<proto::FetchStreamResponse>;

/// The starts that were looked up, and that no message has shown yet. Without them, a client that began at the log's end would begin at a
/// later end on its next stream, and miss the records in between.
type Unlisted = BTreeMap<Name, proto::FetchedPartition>;

/// Goes on until the client is gone, the deadline has passed, or nothing is left to follow.
pub(super) async fn stream(
    shared: Arc<Shared>,
    requests: Streaming<proto::FetchStreamRequest>,
    context: CallContext,
    room: ResponseRoom,
    messages: Messages,
) -> Result<(), Error> {
    let mut unlisted = Unlisted::default();
    let result = tokio::select! {
        biased;
        result = interrupted(&shared, &context, &messages) => result,
        result = follow(&shared, &context, room, requests, &messages, &mut unlisted) => result,
    };
    if result == Err(stopping_error()) && !unlisted.is_empty() {
        let charged_bytes = (unlisted.len() * RECORD_OVERHEAD_BYTES) as u64;
        let partitions = unlisted.into_values().collect();
        let last = proto::FetchStreamResponse { partitions, charged_bytes };
        // The send fails only if the client has disconnected.
        let _ = messages.send(Ok((Encoded::of(&last), None))).await;
    }
    result
}

async fn follow(
    shared: &Arc<Shared>,
    context: &CallContext,
    room: ResponseRoom,
    mut requests: Streaming<proto::FetchStreamRequest>,
    messages: &Messages,
    unlisted: &mut Unlisted,
) -> Result<(), Error> {
    let pick = |first: proto::FetchStreamRequest| match first.message? {
        Message::Start(start) => Some(start),
        Message::CreditBytes(_) => None,
    };
    let start = streams::start(shared, context, messages, &mut requests, pick);
    let Some(mut start) = start.await? else { return Ok(()) };
    let mut credit = Credit::new(start.credit_bytes)?;
    credit.begin_waiting();
    let starts = std::mem::take(&mut start.partitions);
    let mut reader = Reader::new(shared, &context.caller, room.clone(), terms(start, shared)?);
    reader.add(fetch::partitions(starts)?.into_iter())?;
    room.accept();
    // The client may close its side, and then grants no more.
    let (mut failures, mut may_grant) = (Vec::new(), true);
    loop {
        let (waived_at, has_place) = (credit.waived_at(), messages.capacity() > 0);
        if has_place && !failures.is_empty() && !reader.has_events() {
            let message = with_pieces(&proto::FetchStreamResponse::default(), failures.drain(..));
            let _ = messages.send(Ok((message, None))).await;
            continue;
        }
        if failures.is_empty() && (reader.is_over() || (!may_grant && credit.left_bytes() == 0)) {
            return Ok(());
        }
        let appetite = Appetite::of(if has_place { credit.left_bytes() } else { 0 });
        let event = tokio::select! {
            biased;
            // Polled first. Otherwise a stream that needs no credit and never waits for records would never see a grant.
            request = requests.message(), if may_grant => {
                may_grant = grant(request.map_err(unreadable)?, &mut credit)?;
                continue;
            }
            _ = messages.reserve(), if !has_place => continue,
            () = or_never(waived_at.map(sleep_until)) => continue,
            event = reader.next(appetite) => event?,
        };
        match event {
            Event::Records => {
                // The place comes first, so that a stop cannot drop a message whose partitions count as listed.
                let Ok(place) = messages.reserve().await else { return Ok(()) };
                let Some(Cut { pieces, mut lease }) =
                    reader.cut(usize::MAX, |_| usize::MAX).await?
                else {
                    continue;
                };
                if !unlisted.is_empty() {
                    pieces.iter().for_each(|piece| drop(unlisted.remove(&piece.name())));
                }
                // A partition that only advances is not free, because clients grant what they were charged, and a grant of 0 is an error.
                let charged_bytes =
                    pieces.iter().map(|it| it.bytes.max(RECORD_OVERHEAD_BYTES) as u64).sum();
                let message = with_pieces(
                    &proto::FetchStreamResponse { charged_bytes, ..Default::default() },
                    pieces,
                );
                credit.charge(charged_bytes);
                lease.resize(message.0.len());
                place.send(Ok((message, Some(lease))));
            }
            Event::Placed(placed) => {
                for (name, _) in placed.into_iter().filter(|(_, query)| query.is_some()) {
                    let answer = reader.tracks()[&name].answer(&name);
                    unlisted.insert((answer.topic.clone(), answer.partition), answer);
                }
            }
            event => {
                if let Some((name, failure)) = fetch::failure(&reader, event) {
                    unlisted.remove(&name);
                    failures.push(failure);
                }
            }
        }
    }
}

/// Returns whether more grants may come.
fn grant(request: Option<proto::FetchStreamRequest>, credit: &mut Credit) -> Result<bool, Error> {
    match request.map(|request| request.message) {
        None => {
            credit.stop_waiting();
            Ok(false)
        }
        Some(Some(Message::CreditBytes(bytes @ 1..))) => credit.grant(bytes).map(|()| true),
        Some(_) => Err(Error::invalid_request(
            "every message after the first must grant credit_bytes of more than 0",
        )),
    }
}

fn terms(start: proto::FetchStreamStart, shared: &Shared) -> Result<Terms, Error> {
    let min_bytes = convert::at_most("min_bytes", start.min_bytes, fetch::BYTES_MAX)?.max(1);
    let max_bytes = fetch::bytes_or("max_bytes", start.max_bytes, messages::BYTES_DEFAULT)?;
    let max_wait_ms = match convert::at_most("max_wait_ms", start.max_wait_ms, fetch::WAIT_MS_MAX)?
    {
        0 => WAIT_MS_DEFAULT,
        ms => ms,
    };
    let (form, isolation) =
        (Form::from_wire(start.format)?, convert::isolation_level(start.isolation_level)?);
    Ok(Terms {
        min_bytes: min_bytes.min(max_bytes) as usize,
        max_wait: Duration::from_millis(max_wait_ms.into()),
        leader_wait_max: shared.leader_wait_max,
        ..Terms::new(form, isolation, convert::rack(start.rack)?, max_bytes as usize)
    })
}
