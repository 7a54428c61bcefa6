//! The session stream, which a node keeps open for as long as it lives.
//!
//! When a process dies, its connections close long before its session would time out. So a node whose stream closes gets only a short time
//! to return. This controller also ends streams itself, when it stops or loses leadership; that has no effect on the sessions.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use futures_util::Stream;
use thalweg_metadata_core::{Decision, HoldId, Sender};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_raft::Leadership;
use thalweg_types::{BrokerEpoch, NodeId};
use tokio::sync::{mpsc, watch};
use tonic::Status;

use super::Server;
use crate::task::DecisionQueue;

type Message = Result<proto::HoldSessionResponse, Status>;

/// The response stream. It carries only roll calls. tonic drops it when the call or its connection ends, and that is the signal.
pub struct SessionStream(mpsc::Receiver<Message>);

impl Stream for SessionStream {
    type Item = Message;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        self.0.poll_recv(cx)
    }
}

/// The session that a stream holds.
#[derive(Debug, Clone, Copy)]
struct HeldSession {
    node_id: NodeId,
    broker_epoch: BrokerEpoch,
    hold: HoldId,
}

/// Opens a session stream. Refuses a node that has no session.
pub(super) async fn start(
    server: &Server,
    sender: Option<Sender>,
    request: &proto::HoldSessionRequest,
) -> Result<SessionStream, Status> {
    let hold = HoldId(server.holds.fetch_add(1, Ordering::Relaxed));
    let (node_id, broker_epoch) = (NodeId(request.node_id), BrokerEpoch(request.broker_epoch));
    let held = HeldSession { node_id, broker_epoch, hold };
    let ended = no_longer_leading(server.quorum.leadership());
    let begun = server.calls.decide_in_session(move |image, sessions, _| {
        image.check_certificate(node_id, sender)?;
        image.check_session(node_id, broker_epoch)?;
        sessions.held(node_id, broker_epoch, hold);
        Ok(Decision { records: Vec::new(), response: () })
    });
    begun.await.map_err(|error| server.status(error))?;
    let (sender, receiver) = mpsc::channel(1);
    let (calls, stop) = (server.calls.clone(), server.stop.clone());
    let mut roll_calls = server.roll_calls.called.subscribe();
    tokio::spawn(async move {
        let pass_on = async {
            while roll_calls.changed().await.is_ok() {
                let roll_call = *roll_calls.borrow_and_update();
                // A node that has not read the previous roll call counts as silent.
                let _ = sender.try_send(Ok(proto::HoldSessionResponse { roll_call }));
            }
        };
        tokio::select! {
            biased;
            () = ended => {}
            () = stopped(stop) => {}
            () = sender.closed() => let_go(&calls, held).await,
            () = pass_on => {}
        }
    });
    Ok(SessionStream(receiver))
}

/// Resolves when the leadership changes in any way. Even if this controller leads again, it starts with fresh sessions.
fn no_longer_leading(mut leadership: watch::Receiver<Leadership>) -> impl Future<Output = ()> {
    let began_in = *leadership.borrow_and_update();
    async move {
        let _ = leadership.wait_for(|now| *now != began_in).await;
    }
}

async fn stopped(mut stop: watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

async fn let_go(calls: &DecisionQueue, HeldSession { node_id, broker_epoch, hold }: HeldSession) {
    let recorded = calls.decide_in_session(move |_, sessions, now| {
        sessions.let_go(node_id, broker_epoch, hold, now);
        Ok(Decision { records: Vec::new(), response: () })
    });
    match recorded.await {
        Ok(_) => tracing::info!(%node_id, %broker_epoch, "node's session stream closed"),
        // The new active controller has its own session streams.
        Err(error) => {
            tracing::debug!(%node_id, %error, "cannot record that a node's session stream closed");
        }
    }
}
