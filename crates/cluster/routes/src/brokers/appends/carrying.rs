//! The task that carries a link's requests to its broker and the responses back: in frames, or by gRPC if the broker declines those.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::{Stream, TryStreamExt as _, stream};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_proto::internal::broker::v1::append_request::Condition;
use thalweg_rpc::frames::{self, Connection, Protocol};
use thalweg_rpc::{Dialer, Error, MESSAGE_BYTES_MAX, Role};
use thalweg_types::ErrorCode;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Shared;
use super::lanes::Lanes;
use super::link::{LinkId, Taken};
use crate::brokers::nodes::Client;
use crate::wire;

/// The sending side of the stream, as the connection takes it.
struct Outbound {
    shared: Arc<Shared>,
    id: LinkId,
    /// `None` once the broker has accepted the stream. Nothing is sent before that, because a stopping broker drops a new stream unread,
    /// and its batches would have an unknown outcome.
    accepted: Option<oneshot::Receiver<()>>,
    /// The last poll found nothing to send.
    was_idle: bool,
}

impl Stream for Outbound {
    type Item = proto::AppendRequest;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(accepted) = &mut self.accepted {
            let is_refused = ready!(Pin::new(accepted).poll(context)).is_err();
            self.accepted = None;
            if is_refused {
                return Poll::Ready(None);
            }
        }
        let was_idle = std::mem::take(&mut self.was_idle);
        let take = |lanes: &mut Lanes| {
            let gives_way = was_idle && lanes.is_busy(self.id);
            (!gives_way).then(|| lanes.take(self.id, context.waker()))
        };
        let Some(taken) = self.shared.with(take) else {
            // The runtime polls a woken task next. This lets the other ready calls run first, so that their batches share a frame.
            context.waker().wake_by_ref();
            return Poll::Pending;
        };
        match taken {
            Taken::Finished => Poll::Ready(None),
            Taken::Nothing => {
                self.was_idle = true;
                Poll::Pending
            }
            Taken::Once(request) => Poll::Ready(Some(request)),
            Taken::Batch {
                target,
                bytes,
                acks,
                deadline,
                expected_offset,
                transaction,
                partition_count,
                round,
            } => {
                let left = deadline.saturating_duration_since(Instant::now());
                Poll::Ready(Some(proto::AppendRequest {
                    topic: target.at.topic.as_str().to_owned(),
                    partition: target.at.partition.0,
                    batch: bytes,
                    acks: wire::encode_acks(acks).into(),
                    timeout_ms: u32::try_from(left.as_millis()).unwrap_or(u32::MAX),
                    round,
                    condition: expected_offset.map(|offset| Condition::ExpectedOffset(offset.0)),
                    topic_id: target.wire_topic_id(),
                    transaction: transaction.as_ref().map(wire::transactions::encode_transaction),
                    partition_count,
                }))
            }
        }
    }
}

/// Keeps the stream until it ends, for whatever reason. A broker in this process has no `address`.
pub(super) async fn run(
    shared: Arc<Shared>,
    id: LinkId,
    address: Option<(Dialer, String)>,
    client: Client,
) {
    let carrying = async {
        if let Some((dialer, address)) = &address
            && let Some(connection) =
                frames::connect_for(Protocol::Appends, dialer, address, Role::Broker).await?
        {
            return in_frames(&shared, id, connection).await;
        }
        by_grpc(&shared, id, client).await
    };
    let why =
        carrying.await.map_or_else(|it| it.message, |()| "the broker ended the stream".into());
    tracing::debug!(error = why, "append stream to a broker ended");
    let error = Error::new(ErrorCode::NetworkException, why);
    shared.with(|lanes| lanes.lost(id, &error, Instant::now()));
}

async fn in_frames(shared: &Arc<Shared>, id: LinkId, connection: Connection) -> Result<(), Error> {
    let (mut responses, sender) = connection.split(MESSAGE_BYTES_MAX);
    let mut outbound = Outbound { shared: Arc::clone(shared), id, accepted: None, was_idle: false };
    let frames = stream::poll_fn(move |context| {
        match ready!(wire::appends::poll_frame(&mut outbound, context)) {
            // The broker would take the end of the frames for the end of the connection.
            None if !outbound.shared.with(|lanes| lanes.is_done(id)) => Poll::Pending,
            frame => Poll::Ready(frame.map(Ok)),
        }
    });
    let sending = async {
        sender.send_all(frames).await;
        // After a failed write, the responses that have arrived still count.
        std::future::pending().await
    };
    let receiving = async {
        while let Some(response) = responses.try_next().await? {
            if receive(shared, id, response) {
                break;
            }
        }
        Ok(())
    };
    // The sender comes first, so that a flood of responses cannot use up the task's turn before any request is written.
    tokio::select! {
        biased;
        never = sending => never,
        received = receiving => received,
    }
}

async fn by_grpc(shared: &Arc<Shared>, id: LinkId, mut client: Client) -> Result<(), Error> {
    let (accept, accepted) = oneshot::channel();
    let outbound =
        Outbound { shared: Arc::clone(shared), id, accepted: Some(accepted), was_idle: false };
    let mut responses = client.append(outbound).await?.into_inner();
    // If the stream has broken already, its responses say so.
    let _ = accept.send(());
    while let Some(response) = responses.message().await? {
        receive(shared, id, response);
    }
    Ok(())
}

/// Returns whether the link is done.
fn receive(shared: &Shared, id: LinkId, response: proto::AppendResponse) -> bool {
    let now = Instant::now();
    shared.with(|lanes| {
        for result in response.results {
            lanes.answered(id, result.number, wire::decode_produced(result), now);
        }
        if response.closing {
            lanes.retire(id);
        }
        lanes.is_done(id)
    })
}
