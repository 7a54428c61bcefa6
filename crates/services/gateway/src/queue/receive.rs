//! One Receive: a member of a share group on behalf of a client.
//!
//! All settlements that have arrived go with the next call for records, so that both share one store.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use thalweg_proto::queue::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_share_core::Parting;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::member::Member;
use super::settling::Settling;
use super::worker::Worker;
use super::{BYTES_DEFAULT, RECORDS_MAX};
use crate::consumer::{too_late, unreadable};
use crate::shared::{Shared, stopping_error};
use crate::words;
use proto::receive_request::Message;

type Responses = mpsc::Sender<Result<proto::ReceiveResponse, Status>>;

/// What the client has sent since the last exchange.
struct Inbox {
    requests: Streaming<proto::ReceiveRequest>,
    settlements: Vec<proto::Settlement>,
    is_closed: bool,
}

/// How many more records the client may get.
struct Credit {
    unsettled_max: u32,
    /// Of the stream's limit.
    left: u64,
    /// When each lock ends, by its token.
    unsettled: HashMap<String, Instant>,
    lock: Duration,
}

pub(super) fn deliveries(
    shared: Arc<Shared>,
    requests: Streaming<proto::ReceiveRequest>,
    context: CallContext,
) -> BoxStream<'static, Result<proto::ReceiveResponse, Status>> {
    // Locks run while a response waits here.
    let (responses, stream) = mpsc::channel(1);
    tokio::spawn(async move {
        if let Err(error) = Box::pin(receive(&shared, requests, &context, &responses)).await {
            // Only fails when the client is gone.
            let _ = responses.send(Err(error.into())).await;
        }
    });
    ReceiverStream::new(stream).boxed()
}

async fn receive(
    shared: &Shared,
    mut requests: Streaming<proto::ReceiveRequest>,
    context: &CallContext,
    responses: &Responses,
) -> Result<(), Error> {
    let interrupted = || async {
        tokio::select! {
            () = responses.closed() => Ok(()),
            () = shared.stopped() => Err(stopping_error()),
            () = context.deadline.passed() => Err(too_late()),
        }
    };
    let first = tokio::select! {
        result = interrupted() => return result,
        first = requests.try_next() => first.map_err(unreadable)?,
    };
    let Some(first) = first else { return Ok(()) };
    let Some(Message::Start(start)) = first.message else {
        return Err(Error::invalid_request("the first message must be start"));
    };
    let credit = Credit::new(&start)?;
    let mut worker = Worker::new(shared, context, &start.group_id, &start.topics)?;
    let mut member = Member::new(shared, context, &worker);
    member.join().await?;
    let inbox = Inbox { requests, settlements: Vec::new(), is_closed: false };
    let (parting, result) = tokio::select! {
        biased;
        result = interrupted() => (Parting::Broken, result),
        error = member.stay() => (Parting::Broken, Err(error)),
        result = work((shared, context), &mut worker, inbox, credit, responses) => (if result.is_ok() { Parting::Closed } else { Parting::Broken }, result),
    };
    worker.part(parting).await;
    member.leave().await;
    result
}

/// Returns when the client has closed its side and has all its results.
async fn work(
    (shared, context): (&Shared, &CallContext),
    worker: &mut Worker<'_>,
    mut inbox: Inbox,
    mut credit: Credit,
    responses: &Responses,
) -> Result<(), Error> {
    let mut is_first = true;
    loop {
        // Before anything is granted, so that a client which does not read is given nothing.
        let place =
            responses.reserve().await.map_err(|_| Error::invalid_request("the client has gone"))?;
        let settlements = inbox.drain()?;
        credit.settle(&settlements);
        let records_max = if inbox.is_closed { 0 } else { credit.room() };
        let settling = Settling::new(shared, shared.rights(context)?, settlements);
        let response = worker.exchange(settling, records_max, BYTES_DEFAULT).await?;
        credit.charge(&response);
        let has_records = !response.deliveries.is_empty();
        if has_records || !response.results.is_empty() || is_first && worker.trouble().is_none() {
            is_first = false;
            place.send(Ok(response));
        }
        if inbox.is_closed {
            return Ok(());
        }
        let has_room = credit.room() > 0;
        if !has_records || !has_room {
            let lock_end = credit.unsettled.values().min().copied();
            tokio::select! {
                biased;
                request = inbox.requests.try_next() => inbox.add(request)?,
                () = worker.wait(Duration::MAX), if has_room => {}
                () = sleep_until(lock_end.unwrap_or_else(Instant::now)), if !has_room && lock_end.is_some() => {}
            }
        }
    }
}

impl Inbox {
    fn add(&mut self, request: Result<Option<proto::ReceiveRequest>, Status>) -> Result<(), Error> {
        match request.map_err(unreadable)?.map(|request| request.message) {
            None => self.is_closed = true,
            Some(Some(Message::Settle(mut settle))) => {
                words::at_most(
                    "the number of settlements",
                    settle.settlements.len(),
                    RECORDS_MAX as usize,
                )?;
                self.settlements.append(&mut settle.settlements);
            }
            Some(_) => {
                return Err(Error::invalid_request("every message after the first must be settle"));
            }
        }
        Ok(())
    }

    fn drain(&mut self) -> Result<Vec<proto::Settlement>, Error> {
        while !self.is_closed
            && self.settlements.len() < RECORDS_MAX as usize
            && let Some(request) = self.requests.try_next().now_or_never()
        {
            self.add(request)?;
        }
        Ok(std::mem::take(&mut self.settlements))
    }
}

impl Credit {
    fn new(start: &proto::ReceiveStart) -> Result<Self, Error> {
        Ok(Self {
            unsettled_max: words::at_most("max_unsettled", start.max_unsettled, RECORDS_MAX)?
                .max(1),
            left: if start.limit == 0 { u64::MAX } else { start.limit },
            unsettled: HashMap::new(),
            lock: Duration::ZERO,
        })
    }

    fn settle(&mut self, settlements: &[proto::Settlement]) {
        for settlement in settlements {
            match settlement.verdict() {
                proto::Verdict::Unspecified => {}
                proto::Verdict::Renew => self
                    .unsettled
                    .get_mut(&settlement.token)
                    .into_iter()
                    .for_each(|end| *end = Instant::now() + self.lock),
                _ => drop(self.unsettled.remove(&settlement.token)),
            }
        }
    }

    fn room(&mut self) -> u32 {
        let now = Instant::now();
        self.unsettled.retain(|_, end| *end > now);
        let free = self.unsettled_max.saturating_sub(self.unsettled.len() as u32);
        free.min(u32::try_from(self.left).unwrap_or(u32::MAX))
    }

    fn charge(&mut self, response: &proto::ReceiveResponse) {
        if !response.deliveries.is_empty() {
            self.lock = Duration::from_millis(response.lock_ms.into());
            self.left = self.left.saturating_sub(response.deliveries.len() as u64);
            let end = Instant::now() + self.lock;
            self.unsettled
                .extend(response.deliveries.iter().map(|delivery| (delivery.token.clone(), end)));
        }
    }
}
