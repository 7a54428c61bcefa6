//! Quotas on one server. Each case has its own client id or its own quota, and relies only on lower bounds of time.

use std::time::{Duration, Instant, UNIX_EPOCH};

use thalweg_kafka::messages::create_topics::CreatableTopic;
use thalweg_kafka::messages::{
    ApiVersionsRequest, ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    FetchRequest, FetchResponse, MetadataResponse, ProduceResponse,
};
use thalweg_record::BatchBuilder;
use thalweg_testkit::cluster::get;
use thalweg_testkit::documents::script;
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Client, Library, Operator as _, Server, finish};
use thalweg_types::{CompressionType, ErrorCode, Timestamp};

use crate::hostile::words::{fetch_request, metadata_request, new_topic, produce_request};

const VALUE_BYTES: usize = 100_000;

async fn connect(server: &Server, client_id: &str) -> Connection {
    Connection::open(server.kafka(), client_id).await.expect("the node listens")
}

async fn send_a_record(connection: &mut Connection) {
    let mut batch = BatchBuilder::new(CompressionType::None);
    let now = i64::try_from(UNIX_EPOCH.elapsed().expect("after 1970").as_millis()).expect("fits");
    batch.push(Timestamp(now), None, Some(&[7; VALUE_BYTES]), &[]).expect("fits");
    connection
        .send(9, produce_request("t", &[&batch.finish().expect("a record")]))
        .await
        .expect("the node reads");
}

/// Its throttle time.
async fn acknowledged(connection: &mut Connection) -> i32 {
    let response: ProduceResponse = connection.receive(9).await.expect("the node answers");
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    response.throttle_time_ms
}

#[tokio::test]
async fn every_kind_of_quota_holds_its_clients_and_no_others() {
    let Some(server) = Server::start("quotas") else { return };
    server.ok("topic create t");
    let mut free = connect(&server, "free").await;
    send_a_record(&mut free).await;
    assert_eq!(acknowledged(&mut free).await, 0);

    tokio::join!(producing(&server), consuming(&server), mutating(&server), working(&server));
    send_a_record(&mut free).await;
    assert_eq!(acknowledged(&mut free).await, 0);
    over_grpc(&server);
    connecting(&server).await;

    let metrics = get(server.http(), "/metrics").unwrap();
    let exceeded = metrics.lines().filter(|it| it.starts_with("thalweg_quota_exceeded_total{"));
    assert_eq!(exceeded.filter(|it| !it.ends_with(" 0")).count(), 5, "{metrics}");
    for line in script("docs/guides/quotas.md", "quotas").lines() {
        server.ok(&line.replace("thalweg ", "").replace('\'', ""));
    }
}

/// The backlog takes twice the client's request timeout.
#[test]
#[ignore = "takes two minutes"]
fn a_producer_without_idempotence_stores_its_backlog_once_under_a_quota() {
    let Some(client) = Client::find(Library::Librdkafka, "a backlog") else { return };
    let Some(server) = Server::start("a backlog") else { return };
    server.ok("topic create t --partitions 1");
    server.ok("quota set --for-client-id rdkafka producer_byte_rate=100kB");
    assert!(client.command(server.kafka(), "backlog", &["t", "12000"]).status().unwrap().success());
    let stored = server.ok("consume t --from earliest");
    assert!(stored.lines().map(|line| line.trim().parse::<u32>().unwrap()).eq(0..12_000));
}

/// A client that ignores throttle times, with all its requests in the socket.
async fn producing(server: &Server) {
    server.ok("quota set --for-client-id hog producer_byte_rate=200kB");
    let (mut hog, began) = (connect(server, "hog").await, Instant::now());
    for _ in 0..7 {
        send_a_record(&mut hog).await;
    }
    for _ in 0..7 {
        acknowledged(&mut hog).await;
    }
    // Two are the burst, and the last is paid for afterwards.
    assert!(began.elapsed() >= Duration::from_secs(2), "{:?}", began.elapsed());

    server.ok("quota set --for-client-id hog producer_byte_rate=100");
    send_a_record(&mut hog).await;
    assert!((900_000..1_002_000).contains(&acknowledged(&mut hog).await));
    send_a_record(&mut hog).await;
    server.ok("quota delete --for-client-id hog");
    assert_eq!(acknowledged(&mut hog).await, 0);
}

async fn consuming(server: &Server) {
    server.ok("quota set --for-client-id reader consumer_byte_rate=100");
    let bytes = |response: &FetchResponse| -> usize {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.flat_map(|partition| &partition.records).map(|chunk| chunk.len()).sum()
    };
    let (mut reader, began) = (connect(server, "reader").await, Instant::now());
    let opening = FetchRequest { session_epoch: 0, ..fetch_request("t", 0) };
    let first: FetchResponse = reader.call(12, opening).await.expect("the node answers");
    assert_eq!((bytes(&first) / VALUE_BYTES, first.throttle_time_ms), (1, 5000));

    let session_id = first.session_id;
    let again = |session_epoch| FetchRequest {
        session_id,
        session_epoch,
        topics: Vec::new(),
        ..fetch_request("t", 0)
    };
    let second: FetchResponse = reader.call(12, again(1)).await.expect("the node answers");
    assert!(began.elapsed() >= Duration::from_secs(5));
    assert_eq!((second.error_code, bytes(&second), second.throttle_time_ms), (0, 0, 5000));

    server.ok("quota delete --for-client-id reader consumer_byte_rate");
    let third: FetchResponse = reader.call(12, again(2)).await.expect("the node answers");
    assert_eq!((third.error_code, third.session_id, third.throttle_time_ms), (0, session_id, 0));
    assert!(bytes(&third) > VALUE_BYTES);
}

async fn mutating(server: &Server) {
    server.ok("quota set --for-client-id maker controller_mutation_rate=0.01");
    let create = async |version, name, num_partitions| {
        let topics = vec![CreatableTopic { num_partitions, ..new_topic(name) }];
        let request = CreateTopicsRequest { topics, ..Default::default() };
        let response: CreateTopicsResponse =
            connect(server, "maker").await.call(version, request).await.expect("the node answers");
        (response.topics[0].error_code, response.throttle_time_ms)
    };
    assert_eq!(create(7, "t", 50).await, (ErrorCode::TopicAlreadyExists.code(), 0));
    assert_eq!(create(7, "first", 2).await, (0, 5000));
    assert_eq!(create(7, "second", 1).await, (ErrorCode::ThrottlingQuotaExceeded.code(), 5000));
    assert_eq!(create(5, "second", 1).await, (0, 5000));
}

async fn working(server: &Server) {
    server.ok("quota set --for-user ANONYMOUS --for-client-id busy request_percentage=0.000001");
    let mut busy = connect(server, "busy").await;
    let response: MetadataResponse =
        busy.call(9, metadata_request(&["t"])).await.expect("the node answers");
    assert_eq!(response.throttle_time_ms, 5000);
}

fn over_grpc(server: &Server) {
    server.ok("topic create g");
    let rates = "producer_byte_rate=200kB consumer_byte_rate=200kB controller_mutation_rate=0.01";
    assert_eq!(server.json(&format!("quota set --for-user * {rates}")).len(), 3);
    let lines = format!("{}\n", "x".repeat(VALUE_BYTES)).repeat(6);
    let began = Instant::now();
    finish(&mut server.command_of("produce g --batch-bytes 100000"), lines.as_bytes())
        .expect_success();
    assert!(began.elapsed() >= Duration::from_secs(1), "{:?}", began.elapsed());

    server.ok("topic delete g");
    let refused = finish(&mut server.command_of("topic create g"), b"").expect_failure();
    assert!(refused.contains("above its controller_mutation_rate"), "{refused}");
    let refused = finish(&mut server.command_of("quota set --for-ip * producer_byte_rate=1"), b"");
    assert!(refused.expect_failure().contains("does not apply to default ip"));
    assert_eq!(server.json("quota delete --for-user *").len(), 3);
}

/// Of many at once, one is the burst and one waits for a second.
async fn connecting(server: &Server) {
    server.ok("quota set --for-ip 127.0.0.1 connection_creation_rate=1");
    let mut connections = Vec::new();
    for _ in 0..20 {
        connections.push(connect(server, "free").await);
    }
    let mut served = 0;
    for connection in &mut connections {
        let response = connection.call::<_, ApiVersionsResponse>(0, ApiVersionsRequest::default());
        served += usize::from(response.await.is_ok());
    }
    assert!((2..10).contains(&served), "{served}");
}
