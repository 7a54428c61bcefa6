//! Three nodes of Apache Kafka whose sessions are short, and what only they are asked.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use thalweg_client::admin::{NewCredential, NewTopic, ScramMechanism};
use thalweg_client::{Client, ClientBuilder, ErrorCode, ErrorKind, Outcome, Token, Topic};
use thalweg_testkit::ApacheKafka;
use tokio::net::TcpStream;

use super::{create, eventually};

const USER: &str = "app";
const PASSWORD: &str = "pencil";

const SETTINGS: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:app"),
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
    ("sasl.enabled.mechanisms", "SCRAM-SHA-512,OAUTHBEARER,PLAIN"),
    ("connections.max.reauth.ms", "3000"),
    // Kafka refuses a second renewal within a second.
    ("listener.name.sasl_plaintext.plain.connections.max.reauth.ms", "700"),
    (
        "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config",
        "org.apache.kafka.common.security.scram.ScramLoginModule required;",
    ),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_app="pencil";"#,
    ),
    // Without further settings, Kafka takes unsigned tokens and asks no issuer.
    (
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config",
        r#"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="node";"#,
    ),
];

pub(super) fn start() -> Option<[ApacheKafka; 3]> {
    ApacheKafka::start_cluster("the client's suite", SETTINGS)
}

/// Logs in with SCRAM, after [`add_user`].
pub(super) fn user(logins: &str) -> ClientBuilder {
    let client = with_sasl(logins).set("sasl.username", USER).unwrap();
    client.set("sasl.password", PASSWORD).unwrap()
}

fn with_sasl(logins: &str) -> ClientBuilder {
    Client::builder(logins).set("security.protocol", "SASL_PLAINTEXT").unwrap()
}

/// Ends when every node is live and knows the user.
pub(super) async fn add_user(bootstrap: &str, logins: &str) {
    let admin = eventually("all nodes are live", async || {
        let admin = Client::connect(bootstrap).await.ok()?.admin();
        (admin.describe_cluster().await.ok()?.nodes.len() == 3).then_some(admin)
    });
    let credential = NewCredential::with_iterations(USER, ScramMechanism::Sha512, PASSWORD, 4_096);
    admin.await.set_credentials(&[credential.unwrap()]).await.all().unwrap();
    for node in logins.split(',') {
        eventually("the user can log in", async || user(node).connect().await.ok()).await;
    }
}

pub(super) async fn logins_are_renewed(logins: &str) {
    let topic = Topic::new("logins").unwrap();
    create(&user(logins).connect().await.unwrap(), &topic, 1).await;
    tokio::join!(
        Box::pin(on_the_same_connection(logins, &topic)),
        Box::pin(on_a_new_connection_if_the_node_refuses(logins, &topic))
    );
}

async fn on_the_same_connection(logins: &str, topic: &Topic) {
    let [connections, tokens] = [(); 2].map(|()| Arc::new(AtomicU32::new(0)));
    let (connected, provided) = (Arc::clone(&connections), Arc::clone(&tokens));
    let parts = [r#"{"alg":"none"}"#, r#"{"sub":"app","exp":4102444800}"#, ""];
    let token = parts.map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    let client = with_sasl(logins)
        .connector(move |address| {
            connected.fetch_add(1, Ordering::Relaxed);
            TcpStream::connect(address)
        })
        .token_provider(move || {
            provided.fetch_add(1, Ordering::Relaxed);
            std::future::ready(Ok::<_, !>(Token::new(&token)))
        });
    let producer = client.connect().await.unwrap().producer().build().await.unwrap();
    let mut before = (0, 0);
    eventually("three logins follow each other without a new connection", async || {
        producer.send(topic.encoded(None, None)).await.unwrap().await.unwrap();
        let now = (connections.load(Ordering::Relaxed), tokens.load(Ordering::Relaxed));
        if now.0 != before.0 {
            before = now;
        }
        (now.1 >= before.1 + 3).then_some(())
    })
    .await;
}

async fn on_a_new_connection_if_the_node_refuses(logins: &str, topic: &Topic) {
    let client = user(logins).set("sasl.mechanism", "PLAIN").unwrap();
    let client = eventually("a session outlasts its first call", async || {
        client.clone().connect().await.ok()
    });
    let (producer, begun) = (client.await.producer().build().await.unwrap(), Instant::now());
    while begun.elapsed() < Duration::from_secs(8) {
        producer.send(topic.encoded(None, None)).await.unwrap().await.unwrap();
    }
}

pub(super) async fn invalid_records_are_named(bootstrap: &str) {
    let client = Client::connect(bootstrap).await.unwrap();
    let compacted = NewTopic::new("keyed").config("cleanup.policy", "compact");
    client.admin().create_topics(&[compacted]).await.all().unwrap();
    let producer = client.producer().set("linger.ms", "60000").unwrap().build().await.unwrap();
    let topic = Topic::new("keyed").unwrap();
    let send = async |key| producer.send(topic.encoded(key, Some(b"v"))).await.unwrap();
    // A leader that has not opened its new partition yet answers NOT_LEADER_OR_FOLLOWER, after which a batch's outcome is unknown.
    drop(send(Some(b"k")).await);
    producer.flush().await.unwrap();
    let (good, keyless) = (send(Some(b"k")).await, send(None).await);
    assert_eq!(producer.flush().await.unwrap_err().code, Some(ErrorCode::InvalidRecord));

    let (good, keyless) = (good.await.unwrap_err(), keyless.await.unwrap_err());
    assert_eq!((keyless.kind, keyless.code), (ErrorKind::Refused, Some(ErrorCode::InvalidRecord)));
    assert!(keyless.message().contains("key"), "{keyless}");
    assert_eq!((good.kind, good.outcome), (ErrorKind::Dropped, Outcome::NotApplied), "{good}");
    let again = send(Some(b"k")).await;
    producer.flush().await.unwrap();
    assert_eq!(again.await.unwrap().offset.map(|it| it.0), Some(1));
}
