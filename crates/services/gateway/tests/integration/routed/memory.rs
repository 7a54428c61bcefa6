//! A gateway whose memory for calls and their partitions is used up.

use std::sync::Arc;

use futures_util::stream;
use thalweg_gateway::{GatewayOptions, calls_budget};
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::queue::v1 as queue;
use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_routes::NoCoordinators;
use thalweg_rpc::Error;
use thalweg_types::Outcome;
use tonic::{Code, Status};

use crate::edge::rig::{Rig, gateway};
use crate::nodes::until;

#[track_caller]
fn assert_refused(status: Status) {
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    let error = Error::from(status);
    assert_eq!((error.retriable, error.outcome), (true, Outcome::NotApplied));
    for words in ["calls and their partitions (64 KiB)", "give the gateway more memory"] {
        assert!(error.message.contains(words), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_does_not_fit_is_refused_until_another_has_ended() {
    let rig = Rig::start(&[("wide", 25), ("narrow", 1)]).await;
    let nodes = &rig.nodes;
    // One user has room for one call on each topic.
    let options = GatewayOptions { calls: calls_budget(64 << 10), ..Default::default() };
    let (feed, routed) = (nodes.feed.clone(), Arc::clone(&nodes.direct));
    let (_gateway, channel, _) =
        gateway(nodes, feed, routed, Arc::new(NoCoordinators), options).await;
    let read = async |topic: &str| {
        let request =
            consumer::ReadRequest { topic: topic.into(), follow: true, ..Default::default() };
        let mut responses = ConsumerClient::new(channel.clone()).read(request).await?.into_inner();
        responses.message().await.map(|_| responses)
    };
    let take = async || {
        let (group_id, topics) = ("workers".into(), vec!["wide".into()]);
        let request = queue::TakeRequest { group_id, topics, ..Default::default() };
        QueueClient::new(channel.clone()).take(request).await
    };

    let wide = read("wide").await.unwrap();
    assert_refused(read("wide").await.unwrap_err());
    assert_refused(take().await.unwrap_err());
    let _narrow = read("narrow").await.unwrap();
    // The refusal comes without headers before it, so that gRPC's retry policy applies.
    let writer = ProducerClient::new(channel.clone()).produce_stream(stream::pending()).await;
    assert_refused(writer.unwrap_err());
    let worker = QueueClient::new(channel.clone()).receive(stream::pending()).await;
    assert_refused(async { worker?.into_inner().message().await }.await.unwrap_err());

    drop(wide);
    until(async || read("wide").await.is_ok()).await;
}
