//! Frequent, small calls to one coordinator, on one connection of [`frames`].
//!
//! A gRPC call costs several thread hand-overs at each end, as much as the offset commit that it carries. Here the calling thread writes
//! the call, and calls that are ready together share a frame. It is only a shortcut: a call goes over gRPC while the connection is
//! not open or is full, and to a coordinator that declines frames.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use prost::Message as _;
use thalweg_kafka::ApiKey;
use thalweg_panics::critical;
use thalweg_proto::internal::coordinator::v1 as proto;
use thalweg_rpc::frames::{self, Connection, Messages};
use thalweg_rpc::slices::Slices;
use thalweg_rpc::{Dialer, Error, MESSAGE_BYTES_MAX, Role};
use thalweg_types::ErrorCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::wire::multiplexed::{CALL_BYTES_MAX, CALLS_MAX, CALLS_PER_FRAME_MAX};

/// These have small answers, and the coordinator bounds their wait. That matters because they cannot be withdrawn.
const APIS: [ApiKey; 9] = [
    ApiKey::OffsetCommit,
    ApiKey::Heartbeat,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::EndTxn,
    ApiKey::StoreWindows,
];

/// After a connection was declined or has ended.
const REOPEN_PAUSE: Duration = Duration::from_secs(10);

/// One attempt at a connection. The connection ends with the last clone.
#[derive(Debug, Clone)]
pub(super) struct Multiplexer {
    queue: mpsc::UnboundedSender<(proto::CallRequest, Caller)>,
    /// One for each call without an answer. There are none before the connection is open, or after it has ended.
    places: Arc<Semaphore>,
}

/// Keeps its place until the answer comes, also if nobody waits for it any more: the coordinator still works on the call.
#[derive(Debug)]
struct Caller {
    answer: oneshot::Sender<Result<Bytes, Error>>,
    _place: OwnedSemaphorePermit,
}

type Queue = mpsc::UnboundedReceiver<(proto::CallRequest, Caller)>;

/// By the numbers of their calls.
type Callers = Arc<Mutex<BTreeMap<u64, Caller>>>;

impl Multiplexer {
    /// Connects in the background. Must be called within a tokio runtime.
    pub(super) fn open(dialer: Dialer, endpoint: String) -> Self {
        let (queue, queued) = mpsc::unbounded_channel();
        let places = Arc::new(Semaphore::new(0));
        let multiplexer = Self { queue, places: Arc::clone(&places) };
        tokio::spawn(critical("a connection to a coordinator", async move {
            if let Ok(Some(connection)) =
                frames::connect(&dialer, &endpoint, Role::Coordinator).await
            {
                places.add_permits(CALLS_MAX);
                carry(connection, queued).await;
            }
            tokio::time::sleep(REOPEN_PAUSE).await;
            places.close();
        }));
        multiplexer
    }

    /// Whether it is time to open another.
    pub(super) fn is_spent(&self) -> bool {
        self.places.is_closed()
    }

    /// The body of the answer. `None` if the call was not sent, and has to go over gRPC.
    pub(super) async fn call(
        &self,
        api: ApiKey,
        request: &proto::CallRequest,
    ) -> Option<Result<Bytes, Error>> {
        if !APIS.contains(&api) || request.encoded_len() > CALL_BYTES_MAX {
            return None;
        }
        let place = Arc::clone(&self.places).try_acquire_owned().ok()?;
        let (answer, answered) = oneshot::channel();
        self.queue.send((request.clone(), Caller { answer, _place: place })).ok()?;
        Some(answered.await.unwrap_or_else(|_| {
            let message = "the connection to the coordinator ended before it answered";
            Err(Error::new(ErrorCode::NetworkException, message).outcome_unknown())
        }))
    }
}

/// Returns when the connection has ended. That closes the queue, and fails the calls that have no answer.
async fn carry(connection: Connection, mut queue: Queue) {
    let (answers, sender) = connection.split(MESSAGE_BYTES_MAX);
    let callers = Callers::default();
    let (waiting, mut number) = (Arc::clone(&callers), 0);
    let calls = stream::poll_fn(move |context| queue.poll_recv(context))
        .map(move |(request, caller)| {
            number += 1;
            waiting.lock().insert(number, caller);
            proto::NumberedCall { number, request: Some(request) }
        })
        .ready_chunks(CALLS_PER_FRAME_MAX)
        .map(|calls| Ok(Slices::of(&proto::NumberedCalls { calls })));
    tokio::select! {
        biased;
        ended = deliver(answers, &callers) => if let Err(error) = ended {
            tracing::debug!(%error, "connection to a coordinator failed");
        },
        () = sender.send_all(calls) => {}
    }
}

async fn deliver(
    mut frames: Messages<proto::NumberedAnswers>,
    callers: &Callers,
) -> Result<(), Error> {
    while let Some(frame) = frames.try_next().await? {
        thalweg_inline::scope(|| {
            for proto::NumberedAnswer { number, body, error } in frame.answers {
                let Some(caller) = callers.lock().remove(&number) else { continue };
                // A copy, so that the connection can use its buffer again at once.
                let body = Bytes::copy_from_slice(&body);
                let _ = caller.answer.send(error.map(Error::from_detail).map_or(Ok(body), Err));
            }
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
