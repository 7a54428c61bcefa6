//! The same faults, as clients of gRPC and of HTTP see them.

use std::process::Command;
use std::time::{Duration, Instant};

use futures_util::stream;
use serde_json::json;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::consumer::v1::fetch_stream_request::Message;
use thalweg_proto::consumer::v1::{FetchPartition, FetchStreamRequest, FetchStreamStart};
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::produce_stream_response::Result as Answer;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::{ProduceRequest, Record, Records};
use thalweg_rpc::{Error, channel};
use thalweg_testkit::{finish, wait_until};
use thalweg_types::ErrorCode::{NetworkException, NotEnoughReplicas};
use thalweg_types::Outcome::{NotApplied, Unknown};
use tonic::transport::Channel;

use super::{Dev, Place, Signal, curl, with_topic};
use crate::shell::assert_says;

const DELAY_MS: u64 = 200;

impl Dev {
    fn order_once(&self, call: &str, fault: &str) {
        let error = fault.starts_with("error").then_some(NotEnoughReplicas.name());
        let delay_ms = (fault == "delay").then_some(DELAY_MS);
        self.order(&json!({ "call": call, "fault": fault, "count": 1, "error": error, "delay_ms": delay_ms }));
    }

    fn channel(&self) -> Channel {
        channel(&self.address("grpc")).expect("an address")
    }
}

fn request(value: &str) -> ProduceRequest {
    let records = vec![Record { value: Some(value.to_owned().into()), ..Default::default() }];
    let payload = Some(Payload::Records(Records { records }));
    ProduceRequest { topic: "t".into(), payload, ..Default::default() }
}

/// On a stream, the value `next` follows without waiting. Returns the outcome for `value`.
async fn produce(channel: Channel, is_stream: bool, value: &str) -> Result<(), Error> {
    let mut client = ProducerClient::new(channel);
    if !is_stream {
        client.produce(request(value)).await?;
        return Ok(());
    }
    let requests = stream::iter([request(value), request("next")]);
    let mut responses = client.produce_stream(requests).await?.into_inner();
    let first = responses.message().await?.expect("a response");
    responses.message().await.expect("the stream goes on");
    match first.result {
        Some(Answer::Error(detail)) => Err(Error::from_detail(detail)),
        _ => Ok(()),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_fault_strikes_a_call_and_one_request_of_a_stream() {
    for (call, is_stream, stored) in [
        ("Producer/Produce", false, "close-after-applying error-after-applying delay"),
        ("ProduceStream", true, "close-after-applying next error-after-applying next delay next"),
    ] {
        let place = Place::new();
        let mut dev = with_topic(&place);
        dev.order_once("Produce", "close");
        for (fault, expected) in [
            ("close", Err((NetworkException, Unknown))),
            ("close-after-applying", Err((NetworkException, Unknown))),
            ("error", Err((NotEnoughReplicas, NotApplied))),
            ("error-after-applying", Err((NotEnoughReplicas, Unknown))),
            ("delay", Ok(())),
        ] {
            dev.order_once(call, fault);
            let began = Instant::now();
            let outcome = produce(dev.channel(), is_stream, fault).await;
            assert_eq!(outcome.map_err(|it| (it.code, it.outcome)), expected, "{call} {fault}");
            assert!(fault != "delay" || began.elapsed() >= Duration::from_millis(DELAY_MS));
        }
        let silenced = [(6, "silent"), (7, "silent-after-applying")].map(|(at, fault)| {
            dev.order_once(call, fault);
            let task = tokio::spawn(produce(dev.channel(), is_stream, fault));
            wait_until("it has struck", || dev.orders("")[at]["struck"] == 1);
            task
        });
        let read = dev.shell().until("consume t", "silent-after-applying");
        assert_eq!(read.replace('\n', " "), format!("{stored} silent-after-applying "));
        assert!(silenced.iter().all(|task| !task.is_finished()));
        assert_eq!(dev.orders("")[0]["struck"], 0, "that order is for Kafka's call");
        dev.signal(Signal::TERM);
        assert_eq!((dev.exit_code(), place.directories()), (Some(0), 0));
    }
}

#[tokio::test]
async fn a_readers_stream_is_struck_when_it_opens_and_once_for_each_response() {
    let place = Place::new();
    let dev = with_topic(&place);
    let open = async || {
        let partitions = vec![FetchPartition { topic: "t".into(), ..Default::default() }];
        let start = FetchStreamStart { partitions, max_wait_ms: 60_000, ..Default::default() };
        let requests = stream::iter([FetchStreamRequest { message: Some(Message::Start(start)) }]);
        ConsumerClient::new(dev.channel()).fetch_stream(requests).await
    };
    let call = "/thalweg.consumer.v1.Consumer/FetchStream";
    dev.order_once(call, "close");
    assert_eq!(open().await.err().map(|it| Error::from(it).code), Some(NetworkException));

    // A large response is sent in several pieces.
    produce(dev.channel(), false, &"x".repeat(500_000)).await.unwrap();
    dev.order_once(call, "delay");
    dev.order_once(call, "error");
    let mut responses = open().await.unwrap().into_inner();
    assert_eq!(responses.message().await.unwrap().unwrap().partitions[0].records.len(), 1);
    produce(dev.channel(), false, "second").await.unwrap();
    assert_eq!(Error::from(responses.message().await.unwrap_err()).code, NotEnoughReplicas);
    assert_eq!(dev.orders("")[2]["call"], "Consumer/FetchStream");
}

#[test]
fn a_request_over_http_gets_the_fault_of_its_method_and_the_console_gets_none() {
    let place = Place::new();
    let dev = with_topic(&place);
    let url = |path| format!("{}{path}", dev.address("http"));
    dev.order(
        &json!({ "call": "Producer/Produce", "fault": "close-after-applying", "client_id": "app" }),
    );
    let post = |client_id: &str| {
        let mut command = Command::new("curl");
        command.args(["-fsS", &url("/v1/topics/t/records"), "-H", "Content-Type: text/plain"]);
        command.args(["-d", client_id, "-H", &format!("Thalweg-Client-Id: {client_id}")]);
        finish(&mut command, b"")
    };
    assert_says(&post("app").stderr, "Empty reply from server");
    post("other").expect_success();
    assert_eq!(dev.shell().ok("consume t"), "app\nother\n");

    for (call, page, path) in [
        ("Consumer/Fetch", "/topic/records?topic=t", "/v1/topics/t/records"),
        ("Consumer/Search", "/topic/records?topic=t", "/v1/topics/t/records?where=offset%3E0"),
        ("Registry/ListSubjects", "/schemas", "/registry/subjects"),
    ] {
        dev.order_once(call, "error");
        assert_eq!([page, path, path].map(|it| curl(&url(it), &[]).0), [200, 503, 200], "{call}");
    }
    for call in ["Consumer/Read", "Consumer/FetchStream"] {
        dev.order_once(call, "error");
        let events = ["-H", "Accept: text/event-stream"];
        assert_eq!(curl(&url("/v1/topics/t/records"), &events).0, 503, "{call}");
    }
}
