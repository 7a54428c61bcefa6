//! One Receive: a member of a share group on behalf of a client.
//!
//! All acknowledgements that have arrived are sent with the next call for records, so that both share one store.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use thalweg_proto::queue::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_routes::Impatient;
use thalweg_rpc::{CallContext, Error};
use thalweg_share_core::SessionEnd;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Status, Streaming};

use super::creation::create_if_missing;
use super::in_flight::{InFlight, renew_locks};
use super::member::Member;
use super::pending_acks::PendingAcks;
use super::results::Results;
use super::worker::Worker;
use super::{BYTES_DEFAULT, RECORDS_MAX};
use crate::convert;
use crate::drain::Draining;
use crate::groups::share::config;
use crate::room::ResponseRoom;
use crate::shared::{Shared, stopping_error};
use crate::streams::{self, Messages, unreadable};
use proto::receive_request::Message;

type Responses = Messages<Encoded<proto::ReceiveResponse>>;

/// What the client has sent since the last exchange.
struct Inbox {
    requests: Streaming<proto::ReceiveRequest>,
    acknowledgements: Vec<proto::Settlement>,
    results: Results,
    is_closed: bool,
    is_draining: bool,
}

pub(super) fn deliveries(
    shared: Arc<Shared>,
    requests: Streaming<proto::ReceiveRequest>,
    context: CallContext,
    room: ResponseRoom,
) -> BoxStream<'static, Result<Encoded<proto::ReceiveResponse>, Status>> {
    // The channel is small because acquisition locks keep running while a response waits in it.
    streams::spawn(1, async move |to| receive(&shared, requests, &context, &room, &to).await)
}

async fn receive(
    shared: &Arc<Shared>,
    mut requests: Streaming<proto::ReceiveRequest>,
    context: &CallContext,
    room: &ResponseRoom,
    responses: &Responses,
) -> Result<(), Error> {
    let pick = |first: proto::ReceiveRequest| match first.message? {
        Message::Start(start) => Some(start),
        _ => None,
    };
    let start = streams::start(shared, context, responses, &mut requests, pick);
    let Some(start) = start.await? else { return Ok(()) };
    let in_flight = Mutex::new(InFlight::new(&start)?);
    let mut worker = Worker::new(shared, context, room, &start.group_id, &start.topics)?;
    let draining = shared.drain.enter().ok_or_else(stopping_error)?;
    let mut member = Member::new(&worker);
    let (group, topics) = (worker.group.clone(), &worker.topics);
    let joining = async {
        create_if_missing(shared, context, &group, topics).await?;
        member.join().await
    };
    tokio::select! {
        biased;
        joined = joining => joined?,
        () = draining.overdue() => return Err(stopping_error()),
    }
    let inbox = Inbox {
        requests,
        acknowledgements: Vec::new(),
        results: Results::default(),
        is_closed: false,
        is_draining: false,
    };
    let (session_end, result) = tokio::select! {
        biased;
        result = streams::interrupted(shared, context, responses) => (SessionEnd::Broken, result),
        () = draining.overdue() => (SessionEnd::Broken, Err(stopping_error())),
        error = member.stay() => (SessionEnd::Broken, Err(error)),
        () = renew_locks(shared, &group, &in_flight) => (SessionEnd::Broken, Ok(())),
        result = work(&mut worker, inbox, &in_flight, responses, &draining) => (if result.is_ok() { SessionEnd::Closed } else { SessionEnd::Broken }, result),
    };
    worker.stop_waiting_for_memory();
    // A worker that outlasts its gateway keeps its records, and can acknowledge them through another one.
    if result != Err(stopping_error()) {
        worker.end_session(in_flight.into_inner().acquisitions(), session_end).await;
    }
    member.leave().await;
    result
}

/// Returns when the client has all its results, after it has closed its side or the stream is drained.
async fn work(
    worker: &mut Worker<'_>,
    mut inbox: Inbox,
    in_flight: &Mutex<InFlight>,
    responses: &Responses,
    draining: &Draining,
) -> Result<(), Error> {
    let Worker { shared, context, room, .. } = *worker;
    let mut is_first = true;
    loop {
        if responses.capacity() == 0 {
            worker.stop_waiting_for_memory();
        }
        // Reserve space for the response first, so that no records are acquired for a client that does not read.
        let place =
            responses.reserve().await.map_err(|_| Error::invalid_request("the client has gone"))?;
        let acknowledgements = inbox.take_acknowledgements()?;
        let lock = Duration::from_millis(config(shared, worker.group.as_str()).lock_ms);
        in_flight.lock().acknowledge(&acknowledgements, lock);
        let is_stopping = draining.has_begun();
        let is_taking = !inbox.is_closed && !inbox.is_draining && !is_stopping;
        let has_room = worker.has_memory_reserved() || !worker.lacks_memory() && room.is_ready();
        let records_max = in_flight.lock().credit() * u32::from(is_taking && has_room);
        let acknowledgements = inbox.results.add(acknowledgements);
        let pending_acks = PendingAcks::new(shared, shared.rights(context)?, acknowledgements);
        let (mut response, mut lease) =
            worker.exchange(pending_acks, records_max, BYTES_DEFAULT).await?;
        response.results = inbox.results.answer(response.results);
        in_flight.lock().add(&response);
        let has_records = !response.deliveries.is_empty();
        if has_records
            || !response.results.is_empty()
            || is_first && has_room && worker.transient_error().is_none()
        {
            is_first = false;
            let message = Encoded::of(&response);
            lease.resize(message.0.len());
            place.send(Ok((message, Some(lease))));
        } else {
            drop(lease);
        }
        // Its records keep their whole batches alive.
        drop(response);
        let has_credit = in_flight.lock().credit() > 0 && is_taking;
        let lock_end = in_flight.lock().first_lock_end();
        let is_settled = inbox.results.len() == 0;
        if is_settled && (inbox.is_closed || inbox.is_draining && lock_end.is_none()) {
            return Ok(());
        }
        if is_settled && is_stopping && lock_end.is_none() {
            return Err(stopping_error());
        }
        if !has_credit {
            worker.stop_waiting_for_memory();
        }
        let more = async {
            if worker.lacks_memory() {
                worker.wait_for_memory().await;
            } else if has_records || !has_room {
                room.ready().await;
            } else {
                worker.wait(Duration::MAX).await;
            }
        };
        let is_listening = !inbox.is_closed && inbox.results.len() < RECORDS_MAX as usize;
        tokio::select! {
            biased;
            request = inbox.requests.try_next(), if is_listening => inbox.add(request)?,
            () = draining.begun(), if !is_stopping => {}
            () = more, if has_credit => {}
            () = sleep(Impatient::RETRY_PAUSE), if !is_settled => {}
            () = sleep_until(lock_end.unwrap_or_else(Instant::now)), if !has_credit && lock_end.is_some() => {}
        }
    }
}

impl Inbox {
    fn add(&mut self, request: Result<Option<proto::ReceiveRequest>, Status>) -> Result<(), Error> {
        match request.map_err(unreadable)?.map(|request| request.message) {
            None => self.is_closed = true,
            Some(Some(Message::Settle(mut settle))) => {
                let count = settle.settlements.len();
                convert::at_most("the number of settlements", count, RECORDS_MAX as usize)?;
                self.acknowledgements.append(&mut settle.settlements);
            }
            Some(Some(Message::Drain(_))) => self.is_draining = true,
            Some(_) => {
                let message = "every message after the first must be settle or drain";
                return Err(Error::invalid_request(message));
            }
        }
        Ok(())
    }

    fn take_acknowledgements(&mut self) -> Result<Vec<proto::Settlement>, Error> {
        while !self.is_closed
            && self.acknowledgements.len() + self.results.len() < RECORDS_MAX as usize
            && let Some(request) = self.requests.try_next().now_or_never()
        {
            self.add(request)?;
        }
        Ok(std::mem::take(&mut self.acknowledgements))
    }
}
