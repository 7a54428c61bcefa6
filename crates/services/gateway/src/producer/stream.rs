//! One ProduceStream: requests are handed to the brokers in the order they came, without waiting for each other's answers, and
//! answered in that order.
//!
//! What the stream holds is bounded: beyond so many unanswered requests, or so many bytes of them, it does not read on, and HTTP/2's
//! flow control makes the client wait.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::future::poll_immediate;
use futures_util::stream::{BoxStream, FuturesOrdered};
use futures_util::{FutureExt as _, StreamExt as _};
use prost::Message as _;
use thalweg_proto::producer::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::ErrorCode;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use super::delivery;
use super::plan::plan;
use super::token::{Ahead, Token};
use crate::shared::{Shared, stopping_error};
use crate::streams::responses_of;
use proto::produce_stream_response::Result as Answer;

/// Requests without an answer. Deep enough to keep a connection of 10 ms and 1 GB/s busy with 64 KiB batches.
const REQUESTS_IN_FLIGHT_MAX: usize = 256;

/// Bytes of requests without an answer. One request is always taken, however large.
const BYTES_IN_FLIGHT_MAX: usize = 32 * 1024 * 1024;

/// Answers made but not yet taken by the connection.
const ANSWERS_WAITING_MAX: usize = 64;

type Delivering = Pin<Box<dyn Future<Output = Result<proto::ProduceResponse, Error>> + Send>>;
type Answers = mpsc::Sender<Result<proto::ProduceStreamResponse, Status>>;

/// The answers to a stream of requests. The work goes on in a task of its own until the client is gone, the deadline has passed, or
/// everything has been answered.
pub(super) fn answers(
    shared: Arc<Shared>,
    requests: Streaming<proto::ProduceRequest>,
    context: CallContext,
) -> BoxStream<'static, Result<proto::ProduceStreamResponse, Status>> {
    let (answers, stream) = mpsc::channel(ANSWERS_WAITING_MAX);
    let pipeline = Pipeline {
        shared,
        context: Arc::new(context),
        delivering: FuturesOrdered::new(),
        begun: VecDeque::new(),
        ahead: None,
        has_gap: false,
        bytes_in_flight: 0,
        answered_count: 0,
    };
    let task = tokio::spawn(async move {
        tokio::select! {
            biased;
            () = answers.closed() => {}
            result = pipeline.run(requests, &answers) => {
                if let Err(error) = result {
                    // The send fails only if the client has disconnected.
                    let _ = answers.send(Err(error.into())).await;
                }
            }
        }
    });
    responses_of(task, stream)
}

struct Pipeline {
    shared: Arc<Shared>,
    context: Arc<CallContext>,
    /// Unanswered requests, oldest first.
    delivering: FuturesOrdered<Delivering>,
    begun: VecDeque<Begun>,
    bytes_in_flight: usize,
    answered_count: u64,
    /// The token that the last numbered request will get if it succeeds. The next request builds on it.
    ahead: Option<Token>,
    /// The last numbered request that was answered got no token.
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
}

impl Pipeline {
    /// Ends well when the client has closed its side and has all its answers.
    async fn run(
        mut self,
        mut requests: Streaming<proto::ProduceRequest>,
        answers: &Answers,
    ) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        let mut stopped = std::pin::pin!(shared.stopped());
        let mut ending: Option<Result<(), Error>> = None;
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
                () = self.context.deadline.passed() => {
                    return Err(Error::new(
                        ErrorCode::RequestTimedOut,
                        "the stream's deadline has passed",
                    ));
                }
                () = &mut stopped, if ending.is_none() => ending = Some(Err(stopping_error())),
                request = requests.message(), if reads_on => match request {
                    Ok(Some(request)) => self.begin(request).await,
                    Ok(None) => ending = Some(Ok(())),
                    Err(status) => ending = Some(Err(unreadable(status))),
                }
            }
        }
    }

    fn has_room(&self) -> bool {
        self.delivering.len() < REQUESTS_IN_FLIGHT_MAX
            && self.begun.back().is_none_or(|last| !last.goes_alone)
            && (self.bytes_in_flight < BYTES_IN_FLIGHT_MAX || self.delivering.is_empty())
    }

    /// Starts a request. On return, its batches are queued ahead of any later request's, or later requests wait for its response.
    async fn begin(&mut self, request: proto::ProduceRequest) {
        let (size_bytes, is_numbered) = (request.encoded_len(), request.request_number > 0);
        let mut begun = Begun { size_bytes, is_numbered, ..Begun::default() };
        let ahead = self.ahead.take_if(|_| is_numbered);
        let planned = plan(&self.shared, request, &self.context, Ahead::Stream(ahead.as_ref()));
        let delivering: Delivering = match planned.await {
            Ok(plan) => {
                if let Some(turn) = &plan.turn {
                    self.ahead = Some(turn.token().clone());
                    begun.builds_on_earlier = !turn.is_oldest;
                }
                begun.goes_alone = plan.goes_alone;
                let shared = Arc::clone(&self.shared);
                let mut delivering =
                    delivery::deliver(shared, plan, Arc::clone(&self.context)).boxed();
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
    }

    /// Answers the oldest request.
    async fn answer(
        &mut self,
        mut result: Result<proto::ProduceResponse, Error>,
        answers: &Answers,
    ) {
        let Some(begun) = self.begun.pop_front() else { return };
        self.bytes_in_flight -= begun.size_bytes;
        if begun.builds_on_earlier && self.has_gap {
            // Its token would claim that the earlier one is stored.
            let message = "an earlier request has failed; repeat the requests from there";
            let error = Error::new(ErrorCode::OutOfOrderSequenceNumber, message).outcome_unknown();
            result = Err(Error { retriable: true, ..error });
        }
        if begun.is_numbered {
            self.has_gap = result.as_ref().map_or(true, |it| it.producer_token.is_empty());
            // While others are unanswered, `ahead` may be of a client that has started over.
            self.ahead.take_if(|_| self.has_gap && self.begun.is_empty());
        }
        let answer = proto::ProduceStreamResponse {
            request_index: self.answered_count,
            result: Some(match result {
                Ok(produced) => Answer::Produced(produced),
                Err(error) => Answer::Error(error.to_detail()),
            }),
        };
        self.answered_count += 1;
        // Fails only when the client is gone; that ends the pipeline from outside.
        let _ = answers.send(Ok(answer)).await;
    }
}

/// The stream broke in the middle of a request, which therefore was not begun.
fn unreadable(status: Status) -> Error {
    match Error::refused_by_library(&status) {
        Some(error) => error,
        None => Error::from(status).not_applied(),
    }
}
