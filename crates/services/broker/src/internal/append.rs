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
//! A task reads and appends. It leaves the results to the [`outbox`], so that a response need not wake it.

mod outbox;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, stream};
use thalweg_panics::contained;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::{Target, Transaction, wire};
use thalweg_rpc::frames::{Connection, Messages};
use thalweg_rpc::nodes::permissions;
use thalweg_rpc::slices::Slices;
use thalweg_rpc::{Error, Role};
use thalweg_types::{Acks, ErrorCode, Offset, Outcome, TopicPartition};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::{Status, Streaming};

use super::{InternalCalls, convert};
use crate::append::Submitted;
use crate::broker::Broker;
use crate::error::{AppendError, ProduceError};
use crate::partition::Condition;
use outbox::Outbox;

/// Batches that arrive together share a flush and a message to each follower. After this many bytes, those begin without the rest.
const GATHERED_BYTES_MAX: usize = 256 * 1024;

/// A smaller batch is always copied, so that it does not keep the much larger buffer of its connection alive.
const UNCOPIED_BYTES_MIN: usize = 1 << 20;

/// Most partitions closed for their current round. A gateway reopens them as it resends, so only a faulty peer reaches this limit.
const REFUSED_PARTITIONS_MAX: usize = 100_000;

pub(super) async fn serve_frames(calls: InternalCalls, connection: Connection) {
    let role = connection.caller().map(|node| node.role);
    let (frames, sender) = connection.split_requests(wire::appends::FRAME_BYTES_MAX);
    let requests = frames
        .map_ok(|frame: proto::AppendFrame| stream::iter(frame.requests).map(Ok))
        .try_flatten();
    let responses = responses(&calls, role, requests.boxed());
    sender.send_all(responses.map_ok(|response| Slices::of(&response))).await;
}

pub(super) fn serve_call(
    calls: &InternalCalls,
    role: Option<Role>,
    requests: Streaming<proto::AppendRequest>,
) -> impl Stream<Item = Result<proto::AppendResponse, Status>> + Send + use<> {
    responses(calls, role, requests.map_err(unreadable).boxed()).err_into()
}

/// Dropping them ends the reading too.
fn responses(
    calls: &InternalCalls,
    role: Option<Role>,
    requests: Messages<proto::AppendRequest>,
) -> impl Stream<Item = Result<proto::AppendResponse, Error>> + Send + use<> {
    let outbox = Arc::new(Outbox::default());
    let mut appends = Appends {
        broker: Arc::clone(&calls.broker),
        role,
        requests: Some(requests),
        closing: Some(calls.closing.clone()),
        read_count: 0,
        appending: None,
        waiting: FuturesUnordered::new(),
        outbox: Arc::clone(&outbox),
        gathered_bytes: 0,
        refused: HashMap::new(),
    };
    let mut task = JoinSet::new();
    task.spawn(async move {
        let ended = contained(thalweg_inline::scoped(appends.append_all()).boxed()).await;
        appends.outbox.end(ended.unwrap_or_else(|panicked| Err(panicked.into())).err());
    });
    stream::poll_fn(move |context| {
        let _lives_as_long = &task;
        outbox.poll_response(context)
    })
}

struct Appends {
    broker: Arc<Broker>,
    /// The sender's role; `None` without TLS.
    role: Option<Role>,
    /// `None`: the gateway has closed its side.
    requests: Option<Messages<proto::AppendRequest>>,
    /// `None` once the gateway has been asked to stop sending.
    closing: Option<watch::Receiver<bool>>,
    read_count: u64,
    /// The batch being appended. The next request is read when it is done.
    appending: Option<BoxFuture<'static, AppendAttempt>>,
    /// Batches that wait for a coordinator.
    waiting: FuturesUnordered<BoxFuture<'static, AppendAttempt>>,
    outbox: Arc<Outbox>,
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
    Appended(AppendAttempt),
    Request(proto::AppendRequest),
    RequestsEnded,
    Closing,
}

impl Appends {
    /// Until the gateway has closed its side, and every result is in the outbox.
    async fn append_all(&mut self) -> Result<(), Error> {
        while self.requests.is_some() || self.appending.is_some() || !self.waiting.is_empty() {
            let at_once = match self.event().await? {
                StreamEvent::Appended(appended) => self.appended(appended)?,
                StreamEvent::Request(request) => self.begin(request),
                StreamEvent::RequestsEnded => {
                    self.requests = None;
                    None
                }
                StreamEvent::Closing => {
                    self.closing = None;
                    self.outbox.announce_closing();
                    None
                }
            };
            if let Some(result) = at_once {
                self.outbox.add(std::future::ready((result, 0)).boxed(), 0);
            }
        }
        Ok(())
    }

    async fn event(&mut self) -> Result<StreamEvent, Error> {
        let reads_on = self.appending.is_none();
        let Self { requests, closing, appending, waiting, outbox, .. } = self;
        let request = async {
            outbox.room().await;
            maybe(requests.as_mut().map(|requests| requests.try_next()).as_mut()).await
        };
        tokio::select! {
            biased;
            // Before anything is read: a refusal may close the round.
            Some(appended) = waiting.next(), if !waiting.is_empty() => Ok(StreamEvent::Appended(appended)),
            appended = maybe(appending.as_mut()) => {
                *appending = None;
                Ok(StreamEvent::Appended(appended))
            }
            () = closing_requested(closing.as_mut()) => Ok(StreamEvent::Closing),
            request = request, if reads_on => Ok(request?.map_or(StreamEvent::RequestsEnded, StreamEvent::Request)),
        }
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
        self.outbox.add(awaiting.boxed(), bytes);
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
        batch: own(request.batch),
    })
}

/// The log stamps a batch in place, and keeps it.
fn own(batch: Bytes) -> BytesMut {
    let is_large = batch.len() >= UNCOPIED_BYTES_MIN;
    let unshared = if is_large { batch.try_into_mut() } else { Err(batch) };
    unshared.unwrap_or_else(|shared| BytesMut::from(&shared[..]))
}

pub(super) fn acknowledged_result(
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
