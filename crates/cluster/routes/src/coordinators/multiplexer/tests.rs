//! The multiplexer over real sockets, with a peer that the test plays.

use futures_util::FutureExt as _;
use thalweg_rpc::{Routes, Server, ServerHandle, ServerOptions};
use thalweg_types::Outcome;

use super::*;
use crate::wire::multiplexed::METHOD;

/// The coordinator's end of an open connection.
struct Peer {
    calls: Messages<proto::NumberedCalls>,
    answers: mpsc::UnboundedSender<proto::NumberedAnswer>,
    server: ServerHandle,
}

fn open(routes: Routes) -> (Multiplexer, ServerHandle) {
    let server = Server::new(ServerOptions::default());
    let server = server.serve(([127, 0, 0, 1], 0).into(), routes).unwrap();
    (Multiplexer::open(Dialer::default(), server.local_addr().unwrap().to_string()), server)
}

async fn connected() -> (Multiplexer, Peer) {
    let (accept, mut accepted) = mpsc::unbounded_channel();
    let routes = Routes::new().with_frames(METHOD, move |connection| {
        assert!(accept.send(connection).is_ok());
        std::future::ready(())
    });
    let (multiplexer, server) = open(routes);
    let (calls, sender) = accepted.recv().await.unwrap().split(MESSAGE_BYTES_MAX);
    let (answers, mut queued) = mpsc::unbounded_channel();
    let frames = stream::poll_fn(move |context| queued.poll_recv(context))
        .map(|answer| Ok(Slices::of(&proto::NumberedAnswers { answers: vec![answer] })));
    tokio::spawn(sender.send_all(frames));
    drop(multiplexer.places.acquire().await);
    (multiplexer, Peer { calls, answers, server })
}

async fn commit(multiplexer: &Multiplexer, body: &str) -> Option<Result<Bytes, Error>> {
    let request = proto::CallRequest { body: body.to_owned().into(), ..Default::default() };
    multiplexer.call(ApiKey::OffsetCommit, &request).await
}

impl Peer {
    async fn receive(&mut self, count: usize) -> Vec<proto::NumberedCall> {
        let mut calls = Vec::new();
        while calls.len() < count {
            calls.extend(self.calls.try_next().await.unwrap().unwrap().calls);
        }
        calls
    }

    fn echo(&self, call: proto::NumberedCall) {
        let (number, body) = (call.number, call.request.unwrap().body);
        self.answers.send(proto::NumberedAnswer { number, body, error: None }).unwrap();
    }
}

#[tokio::test]
async fn answers_and_errors_reach_their_callers_in_any_order() {
    let (multiplexer, mut peer) = connected().await;
    let coordinator = async {
        let [first, second] = peer.receive(2).await.try_into().unwrap();
        let error = Some(Error::invalid_request("no").to_detail());
        let refusal = proto::NumberedAnswer { number: second.number, body: Bytes::new(), error };
        peer.answers.send(refusal).unwrap();
        peer.echo(first);
    };
    let (first, second, ()) =
        tokio::join!(biased; commit(&multiplexer, "a"), commit(&multiplexer, "b"), coordinator);
    assert_eq!(first.unwrap().unwrap(), "a");
    assert_eq!(second.unwrap().unwrap_err().message, "no");
}

#[tokio::test]
async fn a_lost_connection_leaves_the_outcome_open_and_later_calls_to_grpc() {
    let (multiplexer, mut peer) = connected().await;
    let (lost, ()) = tokio::join!(commit(&multiplexer, "a"), async move {
        peer.receive(1).await;
        drop(peer.server);
    });
    assert_eq!(lost.unwrap().unwrap_err().outcome, Outcome::Unknown);
    assert!(commit(&multiplexer, "b").await.is_none());
}

#[tokio::test]
async fn abandoned_calls_keep_their_places_until_they_are_answered() {
    let (multiplexer, mut peer) = connected().await;
    for _ in 0..CALLS_MAX {
        assert!(commit(&multiplexer, "a").now_or_never().is_none());
    }
    assert!(commit(&multiplexer, "b").await.is_none());
    let call = peer.receive(CALLS_MAX).await.remove(0);
    peer.echo(call);
    drop(multiplexer.places.acquire().await.unwrap());
    assert_eq!(multiplexer.places.available_permits(), 1);
}

#[tokio::test]
async fn large_calls_and_those_that_wait_for_a_rebalance_are_left_to_grpc() {
    let (multiplexer, _peer) = connected().await;
    assert!(commit(&multiplexer, &"x".repeat(CALL_BYTES_MAX)).await.is_none());
    assert!(multiplexer.call(ApiKey::JoinGroup, &Default::default()).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_without_frames_is_left_to_grpc_and_asked_again_after_a_pause() {
    let (multiplexer, _server) = open(Routes::new());
    let begun = tokio::time::Instant::now();
    assert!(commit(&multiplexer, "a").await.is_none());
    assert!(multiplexer.places.acquire().await.is_err());
    assert!(multiplexer.is_spent() && begun.elapsed() >= REOPEN_PAUSE);
}
