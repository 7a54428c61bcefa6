//! One append stream: batches go to their partitions in arrival order, and each is answered as soon as its outcome is known.
//!
//! ```text
//!  request ─► round already refused? ─► appended (waiting for room, and reading nothing meanwhile) ─► acknowledgement awaited ─► answer
//! ```
//!
//! A gateway sends many batches of a partition without waiting. If this broker becomes the leader in between, it may refuse the first ones
//! and accept the next. Resending the first ones would then reorder them. So a refusal that makes the gateway resend closes the partition
//! for the current round of the stream. A batch of a higher round reopens it.
//!
//! A batch that waits for its transaction's coordinator is set aside and the stream reads on, because that coordinator's own appends may be
//! behind it. The partition keeps the producer's order. Such batches have their own budget and do not count against the stream's limits.
//!
//! Polling the response stream drives everything, so a gateway that does not take responses is not read from.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, Stream, StreamExt as _, stream};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::{Target, Transaction, wire};
use thalweg_rpc::nodes::permissions;
use thalweg_rpc::{Error, Role};
use thalweg_types::{Acks, ErrorCode, Offset, Outcome, TopicPartition};
use tokio::sync::watch;
use tonic::{Status, Streaming};

use super::convert;
use crate::append::Submitted;
use crate::broker::Broker;
use crate::error::{AppendError, ProduceError};
use crate::partition::Condition;

/// Most unanswered batches. Each costs a few hundred bytes here; the log owns their records.
const BATCHES_IN_FLIGHT_MAX: usize = 4_096;

/// Most bytes of unanswered batches. One batch is always accepted, however large.
const BYTES_IN_FLIGHT_MAX: usize = 32 * 1024 * 1024;

/// Batches that arrive together share a flush and a message to each follower. After this many bytes, those begin without the rest.
const GATHERED_BYTES_MAX: usize = 256 * 1024;

/// Most results in one message. Such a message fits into a window of 4 MiB many times.
const ANSWERS_AT_ONCE_MAX: usize = 1_024;

/// Most partitions closed for their current round. A gateway reopens them as it resends, so only a faulty peer reaches this limit.
const REFUSED_PARTITIONS_MAX: usize = 100_000;

pub(super) fn answers(
    broker: Arc<Broker>,
    role: Option<Role>,
    requests: Streaming<proto::AppendRequest>,
    closing: watch::Receiver<bool>,
) -> impl Stream<Item = Result<proto::AppendResponse, Status>> + Send {
    let appends = Appends {
        broker,
        role,
        requests: Some(requests),
        closing: Some(closing),
        read_count: 0,
        appending: None,
        waiting: FuturesUnordered::new(),
        pending: FuturesUnordered::new(),
        bytes_in_flight: 0,
        gathered_bytes: 0,
        refused: HashMap::new(),
    };
    stream::unfold(Some(appends), |appends| async move {
        let mut appends = appends?;
        match thalweg_inline::scoped(appends.next()).await {
            Ok(Some(answer)) => Some((Ok(answer), Some(appends))),
            Ok(None) => None,
            Err(error) => Some((Err(error.into()), None)),
        }
    })
}

struct Appends {
    broker: Arc<Broker>,
    /// The sender's role; `None` without TLS.
    role: Option<Role>,
    /// `None`: the gateway has closed its side.
    requests: Option<Streaming<proto::AppendRequest>>,
    /// `None` once the gateway has been asked to stop sending.
    closing: Option<watch::Receiver<bool>>,
    read_count: u64,
    /// The batch being appended. The next request is read when it is done.
    appending: Option<BoxFuture<'static, AppendAttempt>>,
    /// Batches that wait for a coordinator.
    waiting: FuturesUnordered<BoxFuture<'static, AppendAttempt>>,
    /// Appended batches whose acknowledgement is awaited.
    pending: FuturesUnordered<BoxFuture<'static, (proto::AppendResult, usize)>>,
    bytes_in_flight: usize,
    gathered_bytes: usize,
    /// For each closed partition: the last round that is closed, and the reason.
    refused: HashMap<Target, (u64, Error)>,
}

/// A validated request.
struct ValidAppend {
    target: Target,
    batch: BytesMut,
    acks: Acks,
    wait: Duration,
    round: u64,
    condition: Option<Condition>,
    transaction: Option<Transaction>,
}

/// The result of trying an append.
struct AppendAttempt {
    number: u64,
    bytes: usize,
    target: Target,
    acks: Acks,
    wait: Duration,
    /// `None` for a coordinator, which never resends a batch unchanged.
    round: Option<u64>,
    result: Result<Submitted, ProduceError>,
}

/// What happens next on a stream.
enum StreamEvent {
    Acknowledged(proto::AppendResult, usize),
    Appended(AppendAttempt),
    Request(proto::AppendRequest),
    RequestsEnded,
    Closing,
}

impl Appends {
    /// The next message; `None` after the last.
    async fn next(&mut self) -> Result<Option<proto::AppendResponse>, Error> {
        let mut answer = proto::AppendResponse::default();
        self.gathered_bytes = 0;
        while answer.results.is_empty() && !answer.closing {
            let is_over = self.requests.is_none() && self.appending.is_none();
            if is_over && self.waiting.is_empty() && self.pending.is_empty() {
                return Ok(None);
            }
            match self.event().await? {
                StreamEvent::Acknowledged(result, bytes) => {
                    answer.results.push(self.acknowledged(result, bytes));
                }
                StreamEvent::Appended(appended) => answer.results.extend(self.appended(appended)?),
                StreamEvent::Request(request) => answer.results.extend(self.begin(request)),
                StreamEvent::RequestsEnded => self.requests = None,
                StreamEvent::Closing => {
                    self.closing = None;
                    answer.closing = true;
                }
            }
        }
        // Acknowledgements come in groups, by the flush that covers them.
        while answer.results.len() < ANSWERS_AT_ONCE_MAX
            && let Some(Some((result, bytes))) = self.pending.next().now_or_never()
        {
            answer.results.push(self.acknowledged(result, bytes));
        }
        Ok(Some(answer))
    }

    fn acknowledged(&mut self, result: proto::AppendResult, bytes: usize) -> proto::AppendResult {
        self.bytes_in_flight = self.bytes_in_flight.saturating_sub(bytes);
        result
    }

    async fn event(&mut self) -> Result<StreamEvent, Error> {
        let reads_on = self.appending.is_none() && self.has_room();
        let Self { requests, closing, appending, waiting, pending, .. } = self;
        tokio::select! {
            biased;
            Some((result, bytes)) = pending.next(), if !pending.is_empty() => {
                Ok(StreamEvent::Acknowledged(result, bytes))
            }
            // Before anything is read: a refusal may close the round.
            Some(appended) = waiting.next(), if !waiting.is_empty() => Ok(StreamEvent::Appended(appended)),
            appended = maybe(appending.as_mut()) => {
                *appending = None;
                Ok(StreamEvent::Appended(appended))
            }
            () = closing_requested(closing.as_mut()) => Ok(StreamEvent::Closing),
            request = read(requests.as_mut()), if reads_on => match request {
                Ok(Some(request)) => Ok(StreamEvent::Request(request)),
                Ok(None) => Ok(StreamEvent::RequestsEnded),
                Err(status) => Err(unreadable(status)),
            },
        }
    }

    fn has_room(&self) -> bool {
        self.pending.len() < BATCHES_IN_FLIGHT_MAX
            && (self.bytes_in_flight < BYTES_IN_FLIGHT_MAX || self.pending.is_empty())
    }

    /// Hands a batch to its partition, or refuses it.
    fn begin(&mut self, request: proto::AppendRequest) -> Option<proto::AppendResult> {
        let number = self.read_count;
        self.read_count += 1;
        let append = match check(self.role, request) {
            Ok(append) => append,
            Err(error) => return Some(refused(number, &error)),
        };
        if let Some(error) = self.closed(&append) {
            return Some(refused(number, &error));
        }
        let broker = Arc::clone(&self.broker);
        let appending = async move {
            let round = append.round();
            let ValidAppend { target, batch, acks, wait, condition, transaction, .. } = append;
            let bytes = batch.len();
            let result = match (convert::find(&broker, &target), condition) {
                (Ok(partition), Some(Condition::Coordinator(condition))) if batch.is_empty() => {
                    broker.check_condition(&partition, condition).map(Submitted::Appended)
                }
                (Ok(partition), condition) => {
                    let transaction = transaction.as_ref();
                    broker.submit(&partition, batch, acks, condition.as_ref(), transaction).await
                }
                (Err(unknown), _) => Err(AppendError::from(unknown)),
            };
            let result = result.map_err(ProduceError::from);
            AppendAttempt { number, bytes, target, acks, wait, round, result }
        };
        self.appending = Some(appending.boxed());
        None
    }

    /// The refusal for a batch if the stream is closing or the batch's round is closed.
    fn closed(&mut self, append: &ValidAppend) -> Option<Error> {
        if self.closing.is_none() {
            let message = "this broker is shutting down";
            let error = Error::new(ErrorCode::BrokerNotAvailable, message).not_applied();
            return Some(Error { retriable: true, ..error });
        }
        let given = append.round()?;
        match self.refused.get(&append.target) {
            Some((round, error)) if given <= *round => Some(error.clone()),
            Some(_) => {
                self.refused.remove(&append.target);
                None
            }
            None => None,
        }
    }

    /// Returns the result to send at once, if there is one.
    fn appended(&mut self, appended: AppendAttempt) -> Result<Option<proto::AppendResult>, Error> {
        let AppendAttempt { number, bytes, target, acks, wait, round, result } = appended;
        self.gathered_bytes += bytes;
        if self.gathered_bytes >= GATHERED_BYTES_MAX {
            self.gathered_bytes = 0;
            thalweg_inline::poll_woken();
        }
        let pending = match result {
            Ok(_) if acks == Acks::None => return Ok(Some(without_offsets(number))),
            Ok(Submitted::Appended(pending)) => pending,
            Ok(Submitted::Waiting(waiting)) => {
                let in_line = async move {
                    let (result, wait) = waiting.appended(wait).await;
                    let result = result.map(Submitted::Appended);
                    AppendAttempt { number, bytes, target, acks, wait, round, result }
                };
                self.waiting.push(in_line.boxed());
                return Ok(None);
            }
            Err(error) => {
                let error = convert::not_produced(&self.broker, &error, &target.at);
                if let Some(round) = round.filter(|_| is_sent_again(&error)) {
                    self.close(target, round, error.clone())?;
                }
                return Ok(Some(refused(number, &error)));
            }
        };
        let broker = Arc::clone(&self.broker);
        let awaiting = async move {
            let acknowledged = broker.acknowledged(pending, wait).await;
            (acknowledged_result(&broker, number, &target.at, acknowledged), bytes)
        };
        self.bytes_in_flight += bytes;
        self.pending.push(awaiting.boxed());
        Ok(None)
    }

    fn close(&mut self, target: Target, round: u64, error: Error) -> Result<(), Error> {
        if self.refused.len() >= REFUSED_PARTITIONS_MAX && !self.refused.contains_key(&target) {
            return Err(Error::invalid_request(format!(
                "too many partitions on this stream have rejected batches that were not retried: \
                 the limit is {REFUSED_PARTITIONS_MAX}"
            )));
        }
        self.refused.insert(target, (round, error));
        Ok(())
    }
}

impl ValidAppend {
    /// `None` for a coordinator's batch, whose condition alone keeps the order.
    fn round(&self) -> Option<u64> {
        match self.condition {
            Some(Condition::Coordinator(_)) => None,
            Some(Condition::Offset(_) | Condition::Request { .. }) | None => Some(self.round),
        }
    }
}

/// Whether a gateway resends the batch after this error, here or to another broker.
fn is_sent_again(error: &Error) -> bool {
    let is_about_place = matches!(
        error.code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
    );
    is_about_place && error.outcome == Outcome::NotApplied
}

fn check(role: Option<Role>, request: proto::AppendRequest) -> Result<ValidAppend, Error> {
    if let Some(proto::append_request::Condition::Coordinator(_)) = request.condition {
        permissions::require(role, &[Role::Coordinator], "append as a coordinator")?;
    }
    Ok(ValidAppend {
        target: wire::decode_target(&request.topic, request.partition, &request.topic_id)?,
        acks: wire::decode_acks(request.acks)?,
        wait: Duration::from_millis(request.timeout_ms.into()),
        round: request.round,
        condition: convert::condition(
            request.condition,
            request.partition_count,
            !request.batch.is_empty(),
        )?,
        transaction: request.transaction.map(wire::transactions::decode_transaction).transpose()?,
        // The log stamps the batch in place. It is copied only if another message still shares its buffer.
        batch: request.batch.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..])),
    })
}

fn acknowledged_result(
    broker: &Broker,
    number: u64,
    at: &TopicPartition,
    acknowledged: Result<thalweg_storage::Appended, ProduceError>,
) -> proto::AppendResult {
    match acknowledged {
        Ok(appended) => proto::AppendResult {
            number,
            base_offset: appended.base_offset.0,
            log_start_offset: appended.log_start_offset.0,
            log_append_time_ms: appended.log_append_time.map(|time| time.0),
            refusal: None,
            duplicate: appended.duplicate,
        },
        Err(error) => refused(number, &convert::not_produced(broker, &error, at)),
    }
}

fn without_offsets(number: u64) -> proto::AppendResult {
    proto::AppendResult {
        number,
        base_offset: Offset::NONE.0,
        log_start_offset: Offset::NONE.0,
        log_append_time_ms: None,
        refusal: None,
        duplicate: false,
    }
}

fn refused(number: u64, error: &Error) -> proto::AppendResult {
    proto::AppendResult { refusal: Some(wire::encode_refusal(error)), ..without_offsets(number) }
}

/// The stream broke in the middle of a request, so that request was not applied.
fn unreadable(status: Status) -> Error {
    match Error::refused_by_library(&status) {
        Some(error) => error,
        None => Error::from(status).not_applied(),
    }
}

/// Awaits the future. Never resolves if there is none.
async fn maybe<F: Future + Unpin>(future: Option<&mut F>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

/// Resolves when the streams must end. Never resolves once that has been handled.
async fn closing_requested(closing: Option<&mut watch::Receiver<bool>>) {
    match closing {
        // A dropped sender also means closing.
        Some(closing) => drop(closing.wait_for(|closing| *closing).await),
        None => std::future::pending().await,
    }
}

async fn read(
    requests: Option<&mut Streaming<proto::AppendRequest>>,
) -> Result<Option<proto::AppendRequest>, Status> {
    match requests {
        Some(requests) => {
            poll_fn(|context| match requests.poll_next_unpin(context) {
                Poll::Ready(next) => Poll::Ready(next.transpose()),
                Poll::Pending => Poll::Pending,
            })
            .await
        }
        None => std::future::pending().await,
    }
}
