//! Faults ordered over HTTP, as a Kafka client without retries sees them.

mod grpc;

use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use thalweg_kafka::Request;
use thalweg_kafka::messages::fetch::{FetchPartition, FetchTopic};
use thalweg_kafka::messages::metadata::MetadataRequestTopic;
use thalweg_kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use thalweg_kafka::messages::{
    ConsumerGroupHeartbeatRequest, EndTxnRequest, FetchRequest, FetchResponse, HeartbeatRequest,
    MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse,
};
use thalweg_record::BatchBuilder;
use thalweg_testkit::wire::{Connection, commit_request};
use thalweg_testkit::{Server, finish, wait_until};
use thalweg_types::{CompressionType, ErrorCode, Timestamp};
use tokio::time::timeout;

use super::{Dev, Place, Signal};
use crate::shell::assert_says;

/// The status and the body.
fn curl(url: &str, arguments: &[&str]) -> (u16, String) {
    let mut command = Command::new("curl");
    command.args(["-sS", "--write-out", "%{http_code}", url]).args(arguments);
    let printed = finish(&mut command, b"").expect_success();
    let (body, status) = printed.split_at(printed.len() - 3);
    (status.parse().expect("a status"), body.to_owned())
}

impl Dev {
    fn faults(&self, query: &str, arguments: &[&str]) -> (u16, String) {
        curl(&format!("{}/dev/faults{query}", self.address("http")), arguments)
    }

    fn order(&self, order: &Value) {
        let (status, body) = self.faults("", &["-d", &order.to_string()]);
        assert_eq!(status, 200, "{body}");
    }

    fn orders(&self, query: &str) -> Value {
        let mut listed: Value = serde_json::from_str(&self.faults(query, &[]).1).expect("JSON");
        listed["faults"].take()
    }

    async fn connect(&self, client_id: &str) -> Connection {
        Connection::open(self.address("kafka"), client_id).await.expect("it listens")
    }
}

fn produce(value: &str) -> ProduceRequest {
    let mut batch = BatchBuilder::new(CompressionType::None);
    batch.push(Timestamp(0), None, Some(value.as_bytes()), &[]).expect("it fits");
    let records = Some(batch.finish().expect("a batch"));
    let partition_data = vec![PartitionProduceData { index: 0, records }];
    let topic = TopicProduceData { name: "t".into(), partition_data, ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() }
}

/// The error code, or `None` if the connection closes.
async fn produced(connection: &mut Connection, value: &str) -> Option<i16> {
    let response: ProduceResponse = connection.call(9, produce(value)).await.ok()?;
    Some(response.responses[0].partition_responses[0].error_code)
}

fn with_topic(place: &Place) -> Dev {
    place.write("t.toml", "[[topics]]\nname = \"t\"\nconfigs.\"retention.ms\" = -1");
    place.start("--apply t.toml")
}

#[tokio::test]
async fn each_fault_stores_and_answers_as_its_name_says() {
    let place = Place::new();
    let mut dev = with_topic(&place);
    let error = ErrorCode::NotEnoughReplicas;
    let answered = [
        ("close", None),
        ("close-after-applying", None),
        ("error", Some(error.code())),
        ("error-after-applying", Some(error.code())),
        ("delay", Some(0)),
    ];
    for (fault, expected) in answered {
        let mut order = json!({ "call": "Produce", "fault": fault, "count": 1 });
        match fault {
            "error" | "error-after-applying" => order["error"] = error.name().into(),
            "delay" => order["delay_ms"] = 300.into(),
            _ => {}
        }
        dev.order(&order);
        let (mut connection, began) = (dev.connect("app").await, Instant::now());
        assert_eq!(produced(&mut connection, fault).await, expected, "{fault}");
        assert!(fault != "delay" || began.elapsed() >= Duration::from_millis(300));
    }
    let mut silenced = Vec::new();
    for fault in ["silent", "silent-after-applying"] {
        dev.order(&json!({ "call": "produce", "fault": fault, "client_id": fault }));
        let mut connection = dev.connect(fault).await;
        let answer = timeout(Duration::from_millis(300), produced(&mut connection, fault)).await;
        assert!(answer.is_err(), "{fault} was answered with {answer:?}");
        wait_until("it has struck", || {
            dev.orders(&format!("?client_id={fault}"))[0]["struck"] == 1
        });
        silenced.push(connection);
    }
    dev.shell().until("consume t", "silent-after-applying");
    assert_eq!(produced(&mut dev.connect("app").await, "well").await, Some(0));
    let stored = "close-after-applying\nerror-after-applying\ndelay\nsilent-after-applying\nwell\n";
    assert_eq!(dev.shell().ok("consume t"), stored);

    let third = json!({ "id": 3, "call": "Produce", "fault": "error", "error": error.name(), "count": 1, "struck": 1 });
    assert_eq!(dev.orders("")[2], third);
    dev.faults("?client_id=silent", &["-X", "DELETE"]);
    assert_eq!(produced(&mut dev.connect("silent").await, "cleared").await, Some(0));
    assert_eq!(dev.orders("").as_array().map(Vec::len), Some(6));
    dev.faults("", &["-X", "DELETE"]);
    assert_eq!(dev.orders(""), json!([]));

    // The silenced calls are still open.
    dev.signal(Signal::TERM);
    assert_eq!((dev.exit_code(), place.directories()), (Some(0), 0));
}

#[tokio::test]
async fn an_error_reaches_the_client_of_each_kind_of_call() {
    let place = Place::new();
    let dev = with_topic(&place);
    let mut connection = dev.connect("app").await;
    let error = ErrorCode::PolicyViolation;
    let order = |call: &str| {
        dev.order(&json!({ "call": call, "fault": "error", "error": error.name(), "count": 1 }))
    };
    let calls: [(i16, Request); 4] = [
        (8, commit_request("billing", "t", [5].into_iter()).into()),
        (3, EndTxnRequest::default().into()),
        (4, HeartbeatRequest::default().into()),
        (0, ConsumerGroupHeartbeatRequest::default().into()),
    ];
    for (version, request) in calls {
        order(request.api_key().name());
        let response = connection.ask(version, request).await.unwrap();
        assert_says(&format!("{response:?}"), &format!("error_code: {}", error.code()));
    }

    order("Metadata");
    let topics =
        Some(vec![MetadataRequestTopic { name: Some("new".into()), ..Default::default() }]);
    let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
    let metadata: MetadataResponse = connection.call(12, request).await.unwrap();
    assert_eq!((metadata.brokers.len(), metadata.topics[0].error_code), (1, error.code()));
    dev.shell().fails("topic describe new", 1);

    // A consumer at the end of its partitions names none of them.
    let partitions = vec![FetchPartition { partition_max_bytes: 1000, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
    let full = FetchRequest { session_epoch: 0, topics, ..Default::default() };
    let FetchResponse { session_id, .. } = connection.call(12, full.clone()).await.unwrap();
    order("Fetch");
    let incremental = FetchRequest { session_id, session_epoch: 1, ..Default::default() };
    let lost: FetchResponse = connection.call(12, incremental).await.unwrap();
    assert_eq!(lost.error_code, ErrorCode::FetchSessionIdNotFound.code());
    let fetched: FetchResponse = connection.call(12, full).await.unwrap();
    assert_eq!(fetched.responses[0].partitions[0].error_code, error.code());
}

#[test]
fn bad_orders_and_other_sites_are_refused() {
    let place = Place::new();
    let dev = place.start("");
    for (order, cause) in [
        (r#"{"call": "Produse", "fault": "close"}"#, "such as Produce, Fetch"),
        (r#"{"call": "ApiVersions", "fault": "close"}"#, "no fault can be ordered"),
        (r#"{"call": "Produce", "fault": "explode"}"#, "close-after-applying"),
        (r#"{"call": "Produce", "fault": "error"}"#, r#"needs \"error\""#),
        (r#"{"call": "Produce", "fault": "error", "error": "NONE"}"#, "unknown error"),
        (r#"{"call": "Produce", "fault": "delay"}"#, r#"needs \"delay_ms\""#),
        (r#"{"call": "Produce", "fault": "close", "delay_ms": 5}"#, "only the fault delay"),
        (r#"{"call": "Produce", "fault": "close", "error": "x"}"#, "only the faults error"),
        (r#"{"call": "Produce", "fault": "close", "count": 0}"#, "at least 1"),
        (r#"{"call": "Produce", "fault": "close", "topic": "t"}"#, "unknown field `topic`"),
        (
            r#"{"call": "DescribeTopicPartitions", "fault": "error", "error": "POLICY_VIOLATION"}"#,
            "cannot be answered",
        ),
        ("close", "invalid order"),
    ] {
        let (status, body) = dev.faults("", &["-d", order]);
        assert_eq!(status, 400, "{order}: {body}");
        assert_says(&body, cause);
    }
    let good = r#"{"call": "Produce", "fault": "close"}"#;
    for header in ["Origin: http://site.example", "Host: site.example"] {
        assert_eq!(dev.faults("", &["-d", good, "-H", header]).0, 403, "{header}");
    }
    assert_eq!(dev.faults("?client_id=app", &["-d", good]).0, 400);
    assert_eq!(dev.faults("", &["-d", good, "-X", "PUT"]).0, 405);
    assert_eq!(dev.orders(""), json!([]));
}

#[test]
fn standalone_has_no_route_for_faults() {
    let Some(server) = Server::start("no route for faults") else { return };
    let url = format!("http://{}/dev/faults", server.http());
    for arguments in
        [&[][..], &["-d", r#"{"call": "Produce", "fault": "close"}"#], &["-X", "DELETE"]]
    {
        assert_eq!(curl(&url, arguments).0, 404, "{arguments:?}");
    }
}
