//! One ProduceStream: requests are handed to the brokers in the order they came, without waiting for each other's answers, and
//! answered in that order.
//!
//! What the stream holds is bounded: beyond so many unanswered requests, or so many bytes of them, it does not read on, and HTTP/2's
//! flow control makes the client wait. The same happens under a quota, and while the gateway's buffer for a leader is full.
//!
//! A client that waits for each response shares batches with others, as unary calls do. Once it pipelines, its requests keep their own
//! batches: waiting would slow it down, and sending the parts of a refused batch again would reorder them.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{BoxFuture, poll_immediate};
use futures_util::stream::{BoxStream, FuturesOrdered, try_unfold};
use futures_util::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use thalweg_kafka::faults::Fault;
use thalweg_metadata_core::access::QuotaKind::ProducerBytes;
use thalweg_proto::producer::v1 as proto;
use thalweg_rpc::{CallContext, Error, Requests};
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::attempt::Attempt;
use super::delivery::{self, Sharer};
use super::plan::{Plan, plan};
use super::request::{self, Unread};
use super::sharing::Sharing;
use super::token::{Ahead, Token};
use crate::faults::{self, Failure, Injector};
use crate::room::ResponseRoom;
use crate::shared::{Shared, stopping_error};
use crate::streams::{self, Messages};
use crate::throttle;
use proto::produce_stream_response::Result as Answer;

/// Requests without an answer. Deep enough to keep a connection of 10 ms and 1 GB/s busy with 64 KiB batches.
const REQUESTS_IN_FLIGHT_MAX: usize = 256;

/// Bytes of requests without an answer. One request is always taken, however large.
const BYTES_IN_FLIGHT_MAX: usize = 32 * 1024 * 1024;

/// Answers made but not yet taken by the connection.
const ANSWERS_WAITING_MAX: usize = 64;

/// How often a stream without unanswered requests looks whether other streams have left room in a leader's buffer.
const ROOM_PAUSE: Duration = Duration::from_millis(20);

/// A stream counts like a reader of so many partitions: 24 KiB, and the first window of 64 KiB, which its client may fill at any time.
const COUNTED_PARTITIONS: usize = 72;

type Delivering<'a> = BoxFuture<'a, Result<proto::ProduceResponse, Error>>;
type Answers = Messages<proto::ProduceStreamResponse>;

/// The answers to a stream of requests. The work goes on in a task of its own until the client is gone, the deadline has passed, or
/// everything has been answered.
pub(super) fn answers(
    shared: Arc<Shared>,
    sharing: Arc<Sharing>,
    requests: Requests,
    (context, attempt): (CallContext, Attempt),
    room: ResponseRoom,
    injector: Option<Arc<Injector>>,
) -> BoxStream<'static, Result<proto::ProduceStreamResponse, Status>> {
    streams::spawn(ANSWERS_WAITING_MAX, async move |answers| {
        let has_waited = AtomicBool::new(false);
        let pipeline = Pipeline {
            shared: &shared,
            context: &context,
            attempt,
            room: &room,
            injector: injector.as_deref(),
            sharer: Some(Sharer { sharing: &sharing, has_waited: &has_waited }),
            delivering: FuturesOrdered::new(),
            begun: VecDeque::new(),
            last_number: None,
            ahead: None,
            has_gap: false,
            bytes_in_flight: 0,
            answered_count: 0,
        };
        tokio::select! {
            biased;
            () = answers.closed() => Ok(()),
            result = pipeline.run(in_turn(requests, &room), &answers) => result,
        }
    })
}

/// The requests, each read only once the client owes no time. So a throttled stream holds no memory for half a request.
fn in_turn(requests: Requests, room: &ResponseRoom) -> impl Stream<Item = Result<Unread, Error>> {
    try_unfold(requests, move |mut requests| async move {
        if let Some(account) = &room.account {
            throttle::turn(account, ProducerBytes).await;
        }
        Ok(requests.next().await?.map(|request| (request, requests)))
    })
}

struct Pipeline<'a> {
    shared: &'a Shared,
    context: &'a CallContext,
    attempt: Attempt,
    room: &'a ResponseRoom,
    injector: Option<&'a Injector>,
    /// `None` once the client has sent a request before it had all responses.
    sharer: Option<Sharer<'a>>,
    /// Unanswered requests, oldest first.
    delivering: FuturesOrdered<Delivering<'a>>,
    begun: VecDeque<Begun>,
    bytes_in_flight: usize,
    answered_count: u64,
    /// Of the last numbered request.
    last_number: Option<u64>,
    /// The token that the last numbered request will get if it succeeds. The next request builds on it.
    ahead: Option<Token>,
    /// The last numbered request that was answered has failed.
    has_gap: bool,
}

/// An unanswered request.
#[derive(Default)]
struct Begun {
    size_bytes: usize,
    is_numbered: bool,
    /// Its sequences assume that the numbered request before it succeeds.
    builds_on_earlier: bool,
    goes_alone: bool,
    fault: Option<Fault>,
}

impl<'a> Pipeline<'a> {
    /// Ends well when the client has closed its side and has all its answers.
    async fn run(
        mut self,
        requests: impl Stream<Item = Result<Unread, Error>>,
        answers: &Answers,
    ) -> Result<(), Error> {
        let (mut held, user) = (None, &self.context.caller.identity.principal);
        self.shared.budgets.hold_partitions(&mut held, user, COUNTED_PARTITIONS)?;
        let mut requests = pin!(requests);
        let mut stopped = pin!(self.shared.stopped());
        let mut expired = pin!(self.context.deadline.passed());
        let mut ending: Option<Result<(), Error>> = None;
        if self.shared.stopped().now_or_never().is_none() {
            self.room.accept();
        }
        loop {
            if self.delivering.is_empty()
                && let Some(ending) = ending
            {
                return ending;
            }
            let reads_on = ending.is_none() && self.has_room();
            tokio::select! {
                biased;
                Some(result) = self.delivering.next(), if !self.delivering.is_empty() => {
                    self.answer(result, answers).await;
                }
                () = &mut expired => {
                    return Err(Error::new(
                        ErrorCode::RequestTimedOut,
                        "the stream's deadline has passed",
                    ));
                }
                () = &mut stopped, if ending.is_none() => {
                    // It follows the responses to all requests that were read.
                    ending = Some(Err(stopping_error().not_applied()));
                }
                request = requests.try_next(), if reads_on => match request {
                    Ok(Some(request)) => {
                        self.keep_order(answers).await;
                        ending = self.begin(request, answers).await.err().map(Err);
                    }
                    Ok(None) => ending = Some(Ok(())),
                    Err(error) => ending = Some(Err(error)),
                }
            }
        }
    }

    fn has_room(&self) -> bool {
        self.delivering.len() < REQUESTS_IN_FLIGHT_MAX
            && self.begun.back().is_none_or(|last| !last.goes_alone && last.fault.is_none())
            && (self.bytes_in_flight < BYTES_IN_FLIGHT_MAX || self.delivering.is_empty())
    }

    /// Makes sure that the next request cannot pass one that waits for a shared batch. That delays a stream at most once.
    async fn keep_order(&mut self, answers: &Answers) {
        let Some(sharer) = self.sharer else { return };
        let has_waited = sharer.has_waited.swap(false, Ordering::Relaxed);
        if self.delivering.is_empty() {
            return;
        }
        self.sharer = None;
        if has_waited && let Some(result) = self.delivering.next().await {
            self.answer(result, answers).await;
        }
    }

    /// Starts a request. On return, its batches are queued ahead of any later request's, or later requests wait for its response. Fails if
    /// the message cannot be read or must not be repeated, which ends the stream.
    async fn begin(&mut self, message: Unread, answers: &Answers) -> Result<(), Error> {
        // The message's memory stands for its batches until they are handed over.
        let (size_bytes, _counted) = (message.bytes.len(), message.bytes.clone());
        let mut request = request::read(message)?;
        self.attempt.admit(&mut request.options)?;
        let number = request.options.request_number;
        let is_numbered = number > 0;
        let fault = self.injector.and_then(Injector::strike);
        let mut begun = Begun { size_bytes, is_numbered, fault, ..Begun::default() };
        let token = self.ahead.take_if(|_| is_numbered);
        let follows = is_numbered && self.last_number.replace(number) == Some(number - 1);
        let ahead = if follows { Ahead::Stream(token.as_ref()) } else { Ahead::Nothing };
        let planned = if faults::is_applied(fault) {
            plan(self.shared, request, self.context, ahead).await
        } else {
            // The fault replaces this error when the request is answered.
            Err(ErrorCode::UnknownServerError.into())
        };
        let delivering: Delivering<'a> = match planned {
            Ok(plan) => {
                self.wait_for_leaders(&plan, answers).await;
                if let Some(turn) = &plan.turn {
                    self.ahead = Some(turn.token().clone());
                    begun.builds_on_earlier = !turn.is_oldest;
                }
                begun.goes_alone = plan.goes_alone;
                let mut delivering =
                    delivery::deliver(self.shared, plan, self.context, self.sharer, None).boxed();
                match poll_immediate(&mut delivering).await {
                    Some(result) => std::future::ready(result).boxed(),
                    None => delivering,
                }
            }
            Err(error) => std::future::ready(Err(error)).boxed(),
        };
        self.delivering.push_back(delivering);
        self.begun.push_back(begun);
        self.bytes_in_flight += size_bytes;
        Ok(())
    }

    /// Waits until the buffers for the plan's leaders have room, and answers earlier requests meanwhile. After the request's own timeout,
    /// it goes on and takes its chance.
    async fn wait_for_leaders(&mut self, plan: &Plan, answers: &Answers) {
        let (broker, topic) = (&self.shared.broker, &plan.order.topic);
        let bytes = plan.parts.iter().map(|part| part.batch.len()).sum();
        let mut until = None;
        while !plan.parts.iter().all(|part| broker.has_room(topic, part.partition, bytes)) {
            let timeout = plan.order.timeout.min(self.context.deadline.remaining());
            if Instant::now() >= *until.get_or_insert_with(|| Instant::now() + timeout) {
                return;
            }
            match self.delivering.next().await {
                Some(result) => self.answer(result, answers).await,
                None => sleep(ROOM_PAUSE).await,
            }
        }
    }

    /// Answers the oldest request.
    async fn answer(
        &mut self,
        mut result: Result<proto::ProduceResponse, Error>,
        answers: &Answers,
    ) {
        let Some(begun) = self.begun.pop_front() else { return };
        self.bytes_in_flight -= begun.size_bytes;
        if let Some(injector) = self.injector {
            match Box::pin(injector.hold(begun.fault)).await {
                Ok(()) => {}
                Err(Failure::Error(error)) => result = Err(error),
                Err(closed) => {
                    // The status ends the stream, and no later request may be read until then.
                    let _ = answers.send(Err(closed.into())).await;
                    return std::future::pending().await;
                }
            }
        }
        if begun.builds_on_earlier && self.has_gap {
            // Its token would claim that the earlier one is stored.
            let message = "an earlier request has failed; repeat from there, with the newest token";
            let error = Error::new(ErrorCode::OutOfOrderSequenceNumber, message).outcome_unknown();
            result = Err(Error { retriable: true, ..error });
        }
        if begun.is_numbered {
            self.has_gap = result.is_err();
            // While others are unanswered, `ahead` may be of a client that has started over.
            self.ahead.take_if(|_| self.has_gap && self.begun.is_empty());
        }
        let answer = proto::ProduceStreamResponse {
            request_index: self.answered_count,
            result: Some(match result {
                Ok(produced) => Answer::Produced(produced),
                Err(error) => Answer::Error(self.attempt.of_all_attempts(error).to_detail()),
            }),
        };
        self.answered_count += 1;
        let lease = self.room.outlet.lease(answer.encoded_len());
        // Fails only when the client is gone; that ends the pipeline from outside.
        let _ = answers.send(Ok((answer, Some(lease)))).await;
    }
}
