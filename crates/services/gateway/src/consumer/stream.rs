//! One FetchStream: the server sends stored records and then new ones, as long as the client has granted credit.
//!
//! The [`Reader`] fetches and cuts the messages. This file adds the credit, and reports each partition's errors to the client.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_rpc::{CallContext, Error};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout_at};
use tonic::{Status, Streaming};

use super::credit::Credit;
use super::fetched::{InHand, with_pieces};
use super::hands::{Brought, Hands};
use super::reader::{self, Cut, Reader, STARTS_WAIT_MAX, Terms};
use super::unlisted::Unlisted;
use super::{fetch, starts};
use crate::convert;
use crate::decode::Form;
use crate::room::Room;
use crate::shared::{Shared, stopping_error};
use crate::streams::responses_of;
use proto::fetch_stream_request::Message;

const WAIT_MS_DEFAULT: u32 = 500;

type Messages = reader::Messages<proto::FetchStreamResponse>;

/// What a stream has waited for.
enum Step {
    Take(Brought),
    Send,
    /// The client will never grant more credit, or is gone.
    End,
}

/// The messages of one stream. The work is done in a task of its own until the client is gone, the deadline has passed, or nothing
/// is left to follow.
pub(super) fn records(
    shared: Arc<Shared>,
    requests: Streaming<proto::FetchStreamRequest>,
    context: CallContext,
    room: Room,
) -> BoxStream<'static, Result<Encoded<proto::FetchStreamResponse>, Status>> {
    let (messages, stream) = mpsc::channel(reader::MESSAGES_WAITING_MAX);
    let task = tokio::spawn(async move {
        let mut unlisted = Unlisted::default();
        let result = {
            let work = pin!(follow(&shared, &context, room, requests, &messages, &mut unlisted));
            reader::while_open(&shared, &context, &messages, work).await
        };
        if let Err(error) = result {
            // The sends fail only if the client has disconnected.
            if error == stopping_error()
                && let Some(last) = unlisted.into_message()
            {
                let _ = messages.send(Ok((Encoded::of(&last), None))).await;
            }
            let _ = messages.send(Err(error.into())).await;
        }
    });
    responses_of(task, stream)
}

async fn follow(
    shared: &Arc<Shared>,
    context: &CallContext,
    room: Room,
    mut requests: Streaming<proto::FetchStreamRequest>,
    messages: &Messages,
    unlisted: &mut Unlisted,
) -> Result<(), Error> {
    let Some(first) = requests.message().await.map_err(unreadable)? else { return Ok(()) };
    let Some(Message::Start(mut start)) = first.message else {
        return Err(Error::invalid_request("the first message must be start"));
    };
    let mut grants = Grants { requests, credit: Credit::new(start.credit_bytes)?, is_final: false };
    grants.credit.begin_waiting();
    let (caller, starts) = (&context.caller, std::mem::take(&mut start.partitions));
    let mut reader = Reader::new(terms(start, shared)?);
    let mut hands = Hands::new(Arc::clone(shared), Arc::clone(caller), room);
    let starts = fetch::partitions(starts)?;
    let is_looked_up: Vec<_> = starts.iter().map(|start| start.query.is_some()).collect();
    let mut starts = starts::resolving(shared, caller, starts, reader.terms.isolation)?.fuse();
    let mut found: Vec<_> = starts.by_ref().take_until(sleep(STARTS_WAIT_MAX)).collect().await;
    found.sort_by_key(|(place, _)| *place);
    loop {
        for (place, (partition, result)) in found.drain(..) {
            if is_looked_up[place] && result.is_ok() {
                unlisted.add(&partition);
            }
            match result {
                Ok(()) => reader.partitions.push(partition),
                Err(error) => hands.list.push_back(InHand::failed(partition, error)),
            }
        }
        if reader.is_due(&mut hands, grants.credit.left_bytes() > 0 && messages.capacity() > 0) {
            // The place comes first, so that a stop cannot drop a message whose partitions count as listed.
            let Ok(place) = messages.reserve().await else { return Ok(()) };
            let Some(cut) = reader.cut(shared, caller, &mut hands).await? else { continue };
            let Cut { pieces, charged_bytes, mut lease } = cut;
            pieces.iter().for_each(|piece| unlisted.remove(&piece.answer));
            let message = proto::FetchStreamResponse { charged_bytes, ..Default::default() };
            let message = with_pieces(&message, pieces);
            grants.credit.charge(charged_bytes);
            lease.resize(message.0.len());
            place.send(Ok((message, Some(lease))));
            continue;
        }
        let has_work = reader.has_work(&hands);
        tokio::select! {
            biased;
            Some(one) = starts.next() => found.push(one),
            step = wait(shared, &reader, &hands, &mut grants, messages), if has_work => match step? {
                Step::End => return Ok(()),
                Step::Send => {}
                Step::Take(brought) => reader.accept(&mut hands, brought).await?,
            },
            () = hands.overdue(), if has_work => {}
            // Every partition has failed and been reported.
            else => return Ok(()),
        }
    }
}

fn terms(start: proto::FetchStreamStart, shared: &Shared) -> Result<Terms, Error> {
    let min_bytes = convert::at_most("min_bytes", start.min_bytes, fetch::BYTES_MAX)?.max(1);
    let max_bytes = fetch::bytes_or("max_bytes", start.max_bytes, reader::MESSAGE_BYTES_DEFAULT)?;
    let max_wait_ms = match convert::at_most("max_wait_ms", start.max_wait_ms, fetch::WAIT_MS_MAX)?
    {
        0 => WAIT_MS_DEFAULT,
        ms => ms,
    };
    Ok(Terms {
        form: Form::from_wire(start.format)?,
        isolation: convert::isolation_level(start.isolation_level)?,
        rack: convert::rack(start.rack)?,
        min_bytes: min_bytes.min(max_bytes) as usize,
        max_bytes: max_bytes as usize,
        max_wait: Duration::from_millis(max_wait_ms.into()),
        leader_wait_max: shared.leader_wait_max,
    })
}

/// Waits until the records in hand may be sent, or fetches if there are none. The future may be dropped.
async fn wait(
    shared: &Shared,
    reader: &Reader,
    hands: &Hands,
    grants: &mut Grants,
    messages: &Messages,
) -> Result<Step, Error> {
    if !grants.available().await? || messages.reserve().await.is_err() {
        return Ok(Step::End);
    }
    let mut waiting = pin!(reader.wait(shared, hands, grants.credit.left_bytes()));
    loop {
        tokio::select! {
            biased;
            // Polled first. Otherwise a stream that needs no credit and never waits for records would never see a grant.
            granted = grants.granted() => granted?,
            brought = &mut waiting => return Ok(brought.map_or(Step::Send, Step::Take)),
        }
    }
}

// ------------------------------------------------------------------- Grants

/// The client's side of the stream, and what it has granted there.
struct Grants {
    requests: Streaming<proto::FetchStreamRequest>,
    credit: Credit,
    /// The client has closed its side: there will be no more.
    is_final: bool,
}

impl Grants {
    /// Waits for the next grant. Never resolves if no grant can arrive any more.
    async fn granted(&mut self) -> Result<(), Error> {
        if self.is_final {
            return std::future::pending().await;
        }
        match self.requests.message().await.map_err(unreadable)? {
            None => {
                self.is_final = true;
                self.credit.stop_waiting();
                Ok(())
            }
            Some(proto::FetchStreamRequest { message: Some(Message::CreditBytes(bytes)) })
                if bytes > 0 =>
            {
                self.credit.grant(bytes)
            }
            Some(_) => Err(Error::invalid_request(
                "every message after the first must grant credit_bytes of more than 0",
            )),
        }
    }

    /// Waits until something may be sent; false when that will never be.
    async fn available(&mut self) -> Result<bool, Error> {
        loop {
            match (self.credit.waived_at(), self.credit.left_bytes()) {
                (_, 1..) => return Ok(true),
                _ if self.is_final => return Ok(false),
                (Some(moment), _) => timeout_at(moment, self.granted()).await.unwrap_or(Ok(()))?,
                (None, _) => self.granted().await?,
            }
        }
    }
}

pub(crate) fn unreadable(status: Status) -> Error {
    Error::refused_by_library(&status).unwrap_or_else(|| Error::from(status)).not_applied()
}
