//! Clients that follow the rules for retrying in producer.proto to the letter.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt as _;
use thalweg_gateway::{GatewayHandle, GatewayOptions};
use thalweg_proto::consumer::v1::OffsetToCommit;
use thalweg_proto::producer::v1 as proto;
use thalweg_routes::NoCoordinators;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Outcome};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::edge::faults::Fault;
use crate::edge::numbered::{init, keyed, large, numbered, stored, stream, with_small_batches};
use crate::edge::rig::{Rig, assert_refused, gateway, record, values};
use proto::TransactionResult::{Abort, Commit};
use proto::produce_stream_response::Result as Answer;
use proto::producer_client::ProducerClient;

pub(super) async fn other_gateway(rig: &Rig) -> (GatewayHandle, ProducerClient<Channel>) {
    let (nodes, options) = (&rig.nodes, GatewayOptions::default());
    let (handle, channel, _) =
        gateway(nodes, nodes.feed.clone(), nodes.direct.clone(), Arc::new(NoCoordinators), options)
            .await;
    (handle, ProducerClient::new(channel))
}

fn end(token: &Bytes, result: proto::TransactionResult) -> proto::EndTransactionRequest {
    let (producer_token, result) = (token.clone(), result.into());
    proto::EndTransactionRequest { producer_token, result, ..Default::default() }
}

fn spoilt(token: &Bytes, number: u64) -> proto::ProduceRequest {
    let record = proto::Record { timestamp_ms: Some(i64::MAX), ..record(None, "bad") };
    numbered(token, number, vec![record])
}

/// The coordinator serves the call, and its response is lost. Returns the response to the same call again.
async fn repeated<T>(rig: &Rig, call: impl AsyncFn() -> Result<Response<T>, Status>) -> T {
    rig.coordinator.inject([Fault::LoseAnswer]);
    let error = Error::from(call().await.err().unwrap());
    assert_eq!((error.retriable, error.outcome), (true, Outcome::Unknown), "{error}");
    call().await.unwrap().into_inner()
}

#[tokio::test]
async fn after_a_broken_stream_the_newest_token_stores_each_request_once_and_an_older_one_is_final()
{
    let rig = Rig::start(&[("orders", 3)]).await;
    let first = init(&rig, "").await;
    let from = |number, token| (number..=4).map(|number| keyed(token, number)).collect();
    // Only the first response arrives.
    let newest = stream(&rig, from(1, &first)).await.remove(0).unwrap().producer_token;

    let error = stream(&rig, from(2, &first)).await.remove(0).unwrap_err();
    assert!(!error.retriable && error.message.contains("token of the last response"), "{error}");
    assert!(stream(&rig, from(2, &newest)).await.iter().all(Result::is_ok));
    assert_eq!(stored(&rig, 3).await.concat().len(), 4 * 21);
}

/// The client sends too many requests at once, and some that must be split. It stays on one stream.
#[tokio::test]
async fn repeating_from_the_first_error_of_a_stream_always_gets_further() {
    const SIZES: [usize; 10] = [1, 1, 20, 1, 1, 1, 1, 1, 20, 1];
    let rig = with_small_batches(1).await;
    let (requests, outgoing) = mpsc::unbounded_channel();
    let answers = rig.producer().produce_stream(UnboundedReceiverStream::new(outgoing)).await;
    let mut answers = answers.unwrap().into_inner().map(|answer| answer.unwrap().result.unwrap());
    let (mut token, mut done, mut rounds) = (init(&rig, "").await, 0, Vec::new());
    while done < SIZES.len() && rounds.len() < SIZES.len() {
        for (number, size) in (1..).zip(SIZES).skip(done) {
            requests.send(numbered(&token, number, large(size))).unwrap();
        }
        for answer in answers.by_ref().take(SIZES.len() - done).collect::<Vec<_>>().await {
            match answer {
                Answer::Produced(produced) => (token, done) = (produced.producer_token, done + 1),
                Answer::Error(error) if error.retriable => break,
                Answer::Error(error) => panic!("{error:?}"),
            }
        }
        rounds.push(done);
    }
    assert_eq!(rounds, [2, 7, 8, 10]);
    assert_eq!(stored(&rig, 1).await[0].len(), SIZES.iter().sum::<usize>());
}

#[tokio::test]
async fn a_call_is_repeated_after_a_pause_and_a_producer_starts_over_after_a_final_error() {
    let rig = Rig::start(&[("orders", 1)]).await;
    let token = rig.produce(keyed(&init(&rig, "").await, 1)).await.producer_token;
    let request = proto::ProduceRequest { timeout_ms: 300, ..keyed(&token, 2) };
    rig.broker.answer(false);
    assert!(rig.refused(request.clone()).await.retriable);
    let (_other, mut producer) = other_gateway(&rig).await;
    let token = loop {
        match producer.produce(request.clone()).await.map_err(Error::from) {
            Ok(response) => break response.into_inner().producer_token,
            Err(error) => {
                assert_eq!((error.code, error.retriable), (ErrorCode::RequestTimedOut, true))
            }
        }
    };
    rig.broker.answer(true);

    assert!(!rig.refused(spoilt(&token, 3)).await.retriable);
    rig.produce(keyed(&init(&rig, "").await, 1)).await;
    assert_eq!(stored(&rig, 1).await[0].len(), 3 * 21);
}

#[tokio::test]
async fn what_a_stopping_gateway_has_not_answered_is_sent_elsewhere_and_stored_once() {
    let mut rig = Rig::start(&[("orders", 1)]).await;
    let (other, mut producer) = other_gateway(&rig).await;
    let from =
        |first| tokio_stream::iter(first..300).map(|n: i32| values("orders", &[&n.to_string()]));
    rig.broker.answer(false);
    let endless = from(0).chain(tokio_stream::pending());
    let mut answers = rig.producer().produce_stream(endless).await.unwrap().into_inner();
    rig.broker.until_requests("Append", 256).await;
    // A stream without requests ends as soon as the gateway stops.
    let idle = rig.producer().produce_stream(tokio_stream::pending()).await;
    tokio::spawn(std::mem::replace(&mut rig.gateway, other).shutdown());
    idle.unwrap().into_inner().message().await.unwrap_err();
    rig.broker.answer(true);

    for _ in 0..256 {
        let answer = answers.message().await.unwrap().unwrap();
        assert!(matches!(answer.result, Some(Answer::Produced(_))), "{answer:?}");
    }
    let error = Error::from(answers.message().await.unwrap_err());
    assert_eq!((error.retriable, error.outcome), (true, Outcome::NotApplied), "{error}");
    producer.produce_stream(from(256)).await.unwrap().into_inner().count().await;
    rig.channel = thalweg_rpc::channel(&rig.gateway.local_addr().to_string()).unwrap();
    assert_eq!(stored(&rig, 1).await[0], Vec::from_iter((0..300).map(|n| n.to_string())));
}

#[tokio::test]
async fn a_transactions_calls_are_repeated_or_aborted_until_its_producer_is_fenced() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    let start = proto::InitProducerRequest {
        transactional_id: "pay".to_owned(),
        topics: vec!["orders".to_owned()],
        ..Default::default()
    };
    let offsets = |token: &Bytes| proto::AddOffsetsRequest {
        producer_token: token.clone(),
        group_id: "g".to_owned(),
        offsets: vec![OffsetToCommit { topic: "orders".to_owned(), ..Default::default() }],
        ..Default::default()
    };
    // An earlier run has made the coordinators ready, so each lost response below is that of a call which was served.
    rig.producer().add_offsets(offsets(&init(&rig, "earlier").await)).await.unwrap();
    let first = repeated(&rig, async || rig.producer().init_producer(start.clone()).await).await;
    let (producer_id, producer_epoch) = (Some(first.producer_id), Some(first.producer_epoch));
    let renew = proto::InitProducerRequest { producer_id, producer_epoch, ..start };
    let renewed = repeated(&rig, async || rig.producer().init_producer(renew.clone()).await).await;
    let mut token = renewed.producer_token.unwrap();

    for result in [Abort, Commit] {
        rig.produce(keyed(&token, 1)).await;
        token = rig.produce(keyed(&token, 1)).await.producer_token;
        repeated(&rig, async || rig.producer().add_offsets(offsets(&token)).await).await;
        if result == Abort {
            assert!(!rig.refused(spoilt(&token, 2)).await.retriable);
        }
        let finish = async || rig.producer().end_transaction(end(&token, result)).await;
        let next = repeated(&rig, &finish).await;
        assert_eq!(finish().await.unwrap().into_inner(), next);
        token = next.producer_token.unwrap();
    }
    assert_eq!(stored(&rig, 1).await[0].len(), 2 * 21);

    init(&rig, "pay").await;
    let error = rig.refused(keyed(&token, 1)).await;
    assert_refused(&error, ErrorCode::ProducerFenced);
    assert!(!error.retriable);
}
