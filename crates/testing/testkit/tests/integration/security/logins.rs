//! Logins as clients meet them, and those that must not get in, over Kafka and gRPC.

mod cluster;
mod libraries;
mod passwords;
mod strangers;
mod tokens;

use std::sync::{Arc, Mutex, Weak};

use serde_json::Value;
use thalweg_proto::producer::v1::ProduceStreamResponse;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::security::v1::security_client::SecurityClient;
use thalweg_proto::security::v1::{WhoAmIRequest, WhoAmIResponse};
use thalweg_testkit::secure::{Files, Issuer, SecureServer};
use thalweg_testkit::wire::Connection;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

const ISSUER: Issuer = Issuer(1);

/// With tokens, names from certificates, a secured HTTP listener, and the further listeners `plain` and `certified`.
fn start(test: &str, more: &[(&str, &str)]) -> Option<SecureServer> {
    let files = Files::new(test)?;
    let keys = files.write("keys.json", &format!("\u{feff}{}\r\n", ISSUER.keys()));
    let listeners = "plain=SASL_PLAINTEXT://127.0.0.1:0,certified=SSL://127.0.0.1:0";
    let own = [
        ("sasl.token.keys", keys.as_str()),
        ("tls.principal_mapping_rules", "RULE:CN=(.*)/$1/U"),
        ("broker.kafka.listeners", listeners),
        ("operations.protocol", "SASL_SSL"),
        ("operations.log_filter", "warn,thalweg_login=debug"),
    ];
    SecureServer::start_with(test, files, &[&own, &Issuer::SETTINGS[..], more].concat())
}

/// One server for all tests that run at the same time.
fn shared(test: &str) -> Option<Arc<SecureServer>> {
    static SHARED: Mutex<Weak<SecureServer>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let server = shared.upgrade().or_else(|| start(test, &[]).map(Arc::new))?;
    *shared = Arc::downgrade(&server);
    Some(server)
}

fn authorized<T>(message: T, header: &str) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", header.parse().expect("ASCII"));
    request
}

async fn who(channel: &Channel, header: &str) -> Result<WhoAmIResponse, Status> {
    let request = authorized(WhoAmIRequest {}, header);
    Ok(SecurityClient::new(channel.clone()).who_am_i(request).await?.into_inner())
}

/// Why gRPC refuses `header`.
async fn grpc_refusal(secure: &SecureServer, header: &str) -> String {
    reason(&who(&secure.files.channel(secure.server.grpc()), header).await.expect_err(header))
}

fn reason(status: &Status) -> String {
    assert_eq!(status.code(), Code::Unauthenticated, "{status}");
    status.message().trim_start_matches("SASL_AUTHENTICATION_FAILED: ").to_owned()
}

/// The answers of a stream on which nothing is sent.
async fn silent_stream(channel: &Channel, header: &str) -> Streaming<ProduceStreamResponse> {
    let silent = authorized(tokio_stream::pending(), header);
    ProducerClient::new(channel.clone())
        .produce_stream(silent)
        .await
        .expect("it opens")
        .into_inner()
}

/// A Kafka connection after its SASL handshake.
async fn begin(secure: &SecureServer, mechanism: &str) -> Connection {
    let mut connection = secure.files.connect(secure.server.kafka()).await;
    connection.choose_mechanism(mechanism).await.expect("it is offered");
    connection
}

/// Whether a request that needs no right is answered.
async fn is_served(connection: &mut Connection) -> bool {
    use thalweg_kafka::messages::{MetadataRequest, MetadataResponse};
    connection.call::<_, MetadataResponse>(9, MetadataRequest::default()).await.is_ok()
}

fn token(user: &str) -> String {
    ISSUER.token(user, &Value::Null)
}
