//! Rights beyond single Kafka calls, which `likeness::rights` tries: gRPC, open streams, expressions, and every kind of node.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod expressions;
mod methods;
mod streams;

use std::time::Duration;

use bytes::BytesMut;
use thalweg_kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use thalweg_kafka::messages::{
    HeartbeatRequest, HeartbeatResponse, MetadataRequest, MetadataResponse, ProduceRequest,
    ProduceResponse,
};
use thalweg_testkit::network::{Fault, Party};
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, Rules, SecureServer, basic};
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Cluster, Shape, finish};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::{Read, Write};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

const PASSWORD: &str = "the-password-of-alice";
const PATIENCE: Duration = Duration::from_secs(60);

/// A server with the topics `topic` and `secret`, each with records, and the user `alice`.
struct Stage {
    secure: SecureServer,
    rules: Rules,
    channel: Channel,
}

impl Stage {
    async fn bare(test: &str) -> Option<Self> {
        let secure = SecureServer::start(test)?;
        secure.set_password("alice", PASSWORD).await;
        let rules = Rules::new(secure.log_in(ADMIN, ADMIN_PASSWORD).await, "alice");
        Some(Self { channel: secure.files.channel(secure.server.grpc()), secure, rules })
    }

    async fn furnish(&self) {
        for topic in ["topic", "secret"] {
            self.append(topic).await;
        }
    }

    /// As the admin; creates the topic if necessary.
    async fn append(&self, topic: &str) {
        use thalweg_proto::producer::v1::producer_client::ProducerClient;
        let request = thalweg_proto::producer::v1::ProduceRequest {
            create_topic: true,
            ..streams::two_records(topic)
        };
        let mut client = ProducerClient::new(self.channel.clone());
        let produced = client.produce(signed(ADMIN, ADMIN_PASSWORD, request)).await.unwrap();
        assert_eq!(produced.into_inner().partitions[0].error, None);
    }
}

fn signed<T>(user: &str, password: &str, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("authorization", basic(user, password).parse().unwrap());
    request
}

/// The error of a produce request whose batch is not one.
async fn produce(connection: &mut Connection, topic: &str) -> ErrorCode {
    let data = PartitionProduceData { index: 0, records: Some(BytesMut::zeroed(70)) };
    let topic =
        TopicProduceData { name: topic.into(), partition_data: vec![data], ..Default::default() };
    let request = ProduceRequest { acks: 1, topic_data: vec![topic], ..Default::default() };
    let response: ProduceResponse = connection.call(12, request).await.unwrap();
    ErrorCode::from_code(response.responses[0].partition_responses[0].error_code).unwrap()
}

async fn heartbeat(connection: &mut Connection) -> ErrorCode {
    let request = HeartbeatRequest { group_id: "group".into(), ..Default::default() };
    let response: HeartbeatResponse = connection.call(4, request).await.unwrap();
    ErrorCode::from_code(response.error_code).unwrap()
}

#[tokio::test]
async fn every_kind_of_node_checks_its_clients_and_a_gateway_alone_serves_nobody() {
    let test = "security-rights-nodes";
    let Some(files) = Files::new(test) else { return };
    let shape = Shape::new(1, 1, 1).short_sessions().coordinators(1);
    let shape = files.settings().iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    let mut add = cluster.command(&["user", "add", "alice", "--user", ADMIN]);
    add.env("THALWEG_BOOTSTRAP", format!("https://{}", cluster.grpc(1)))
        .env("THALWEG_CA", files.path("ca.pem"))
        .env("THALWEG_PASSWORD_FILE", files.write("password", ADMIN_PASSWORD));
    finish(&mut add, PASSWORD.as_bytes()).expect_success();
    let log_in = async |party, user, password| {
        let mut connection = files.connect(cluster.kafka_itself(party)).await;
        connection.log_in(user, password).await.map(|()| connection)
    };

    for party in [Party::Broker(1), Party::Coordinator(1), Party::Gateway(1)] {
        // Afterwards the node also knows the user.
        let mut rules = Rules::new(log_in(party, ADMIN, ADMIN_PASSWORD).await.unwrap(), "alice");
        rules.set(&[Write.on_topic("none"), Read.on_group("group")], &[]).await;
        let alice = &mut log_in(party, "alice", PASSWORD).await.unwrap();
        let refused = [ErrorCode::TopicAuthorizationFailed, ErrorCode::GroupAuthorizationFailed];
        let allowed = [produce(alice, "none").await, heartbeat(alice).await];
        assert!(allowed.iter().all(|code| !refused.contains(code)), "{party:?}: {allowed:?}");
        rules.set(&[], &[]).await;
        assert_eq!([produce(alice, "none").await, heartbeat(alice).await], refused, "{party:?}");
    }

    let gateway = Party::Gateway(1);
    let is_served = async |expected: bool| loop {
        let request = MetadataRequest { allow_auto_topic_creation: false, ..Default::default() };
        let served = async {
            log_in(gateway, "alice", PASSWORD).await?.call::<_, MetadataResponse>(12, request).await
        };
        if served.await.is_ok() == expected {
            return;
        }
        sleep(Duration::from_millis(200)).await;
    };
    // While nobody reaches a controller, no right can be revoked. The sleep outlasts the gateway's session.
    let cut = |party| cluster.network().set_between(party, Party::Controller(1), Fault::Cut);
    [gateway, Party::Broker(1)].into_iter().for_each(cut);
    sleep(Duration::from_secs(3)).await;
    timeout(PATIENCE, is_served(true)).await.expect("the gateway serves without a quorum");
    cluster.network().heal();
    cut(gateway);
    timeout(PATIENCE, is_served(false)).await.expect("a broker has a controller, so it stops");

    cluster.isolate(gateway, Fault::Cut);
    timeout(PATIENCE, is_served(false)).await.expect("the gateway stops serving");
    assert!(cluster.log(gateway).contains("lost contact with the controllers"));
    cluster.network().heal();
    timeout(PATIENCE, is_served(true)).await.expect("the gateway serves again");
}
