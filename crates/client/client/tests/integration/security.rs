//! TLS and every login, against a real server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde_json::json;
use thalweg_client::{Client, ClientBuilder, Error, ErrorKind, Outcome, Token, Topic};
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, Issuer, SecureServer};

const ISSUER: Issuer = Issuer(1);
const SESSION: Duration = Duration::from_secs(2);

fn with(client: ClientBuilder, settings: &[(&str, &str)]) -> ClientBuilder {
    settings.iter().fold(client, |it, (name, value)| it.set(name, value).expect("a setting"))
}

fn trusting(server: &SecureServer) -> ClientBuilder {
    let roots = server.files.path("ca.pem");
    let client = Client::builder(&server.server.kafka().to_string());
    with(client, &[("security.protocol", "SASL_SSL"), ("ssl.ca.location", &roots)])
}

fn admin(server: &SecureServer, more: &[(&str, &str)]) -> ClientBuilder {
    with(
        with(trusting(server), &[("sasl.username", ADMIN), ("sasl.password", ADMIN_PASSWORD)]),
        more,
    )
}

fn with_token(server: &SecureServer, token: String) -> ClientBuilder {
    trusting(server).token_provider(move || std::future::ready(Ok::<_, !>(Token::new(&token))))
}

async fn produce(client: ClientBuilder) -> Result<(), Error> {
    let producer = client.connect().await?.producer().build().await?;
    let value = vec![7; 100_000];
    producer.send(Topic::new("t")?.encoded(None, Some(&value))).await?.await.map(drop)
}

async fn assert_fails(client: ClientBuilder, kind: ErrorKind, text: &str) {
    let error = produce(client).await.expect_err(text);
    assert!(error.kind == kind && error.message().contains(text), "{text}: {error:?}");
    assert!(error.outcome == Outcome::NotApplied && !format!("{error:?}").contains(ADMIN_PASSWORD));
}

#[tokio::test]
async fn every_login_works_and_every_mistake_is_named() {
    let test = "every_login_works_and_every_mistake_is_named";
    let Some(files) = Files::new(test) else { return };
    let (keys, session) = (files.write("keys", &ISSUER.keys()), SESSION.as_millis().to_string());
    let more = [
        ("sasl.token.keys", keys.as_str()),
        ("sasl.session_ms", &session),
        ("sasl.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"),
    ];
    let settings = [&more[..], &Issuer::SETTINGS].concat();
    let Some(server) = SecureServer::start_with(test, files, &settings) else { return };

    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        produce(admin(&server, &[("sasl.mechanism", mechanism)])).await.unwrap();
        let wrong = admin(&server, &[("sasl.mechanism", mechanism), ("sasl.password", "wrong")]);
        assert_fails(wrong, ErrorKind::Authentication, "SASL_AUTHENTICATION_FAILED").await;
    }
    tokens(&server).await;
    certificates(&server).await;
    mismatches(&server).await;
}

async fn tokens(server: &SecureServer) {
    let foreign = with_token(server, Issuer(2).token(ADMIN, &json!({})));
    assert_fails(foreign, ErrorKind::Authentication, "SASL_AUTHENTICATION_FAILED").await;
    let stranger = with_token(server, ISSUER.token("stranger", &json!({})));
    assert_fails(stranger, ErrorKind::Authorization, "AUTHORIZATION_FAILED").await;
    let failing = trusting(server).token_provider(|| async { Err::<Token, _>("issuer is down") });
    assert_fails(failing, ErrorKind::Authentication, "issuer is down").await;

    // Without retries, a connection that the server closed at the session's end would fail a record.
    let logins = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&logins);
    let client = trusting(server).token_provider(move || {
        counted.fetch_add(1, Ordering::Relaxed);
        std::future::ready(Ok::<_, !>(Token::new(&ISSUER.token(ADMIN, &json!({})))))
    });
    let producer = client.connect().await.expect("a login").producer().set("retries", "0");
    let producer = producer.expect("a setting").build().await.expect("a producer");
    let topic = Topic::new("t").expect("a name");
    let mut logins_before = None;
    while logins_before.is_none_or(|before| logins.load(Ordering::Relaxed) < before + 2) {
        let delivery = producer.send(topic.encoded(None, None)).await.expect("room");
        delivery.await.expect("an open connection");
        logins_before.get_or_insert_with(|| logins.load(Ordering::Relaxed));
        tokio::time::sleep(SESSION / 40).await;
    }
}

async fn certificates(server: &SecureServer) {
    let path = |name| server.files.path(name);
    let text = |name| std::fs::read_to_string(path(name)).expect("a file");
    let (roots, both) = (text("ca.pem").replace('\n', "\r\n"), text("client-alice.pem"));
    let as_text = [("ssl.ca.location", ""), ("ssl.ca.pem", &roots), ("ssl.certificate.pem", &both)];
    produce(admin(server, &as_text)).await.expect("PEM as text");

    let other = Files::new("certificates").expect("the program is there");
    let key = other.path("client-alice.pem");
    let foreign = [("ssl.certificate.location", key.as_str())];
    assert_fails(admin(server, &foreign), ErrorKind::Tls, "refused the TLS connection").await;
    let mixed =
        [("ssl.certificate.location", &*path("client-alice.pem")), ("ssl.key.location", &key)];
    assert_fails(admin(server, &mixed), ErrorKind::InvalidSetting, "with its key").await;
    let untrusted = admin(server, &[("ssl.ca.location", &other.path("ca.pem"))]);
    assert_fails(untrusted, ErrorKind::Tls, "no trusted CA").await;
    let missing = admin(server, &[("ssl.ca.location", &path("missing.pem"))]);
    assert_fails(missing, ErrorKind::InvalidSetting, "cannot read ssl.ca.location").await;

    let address = server.server.kafka();
    let other_host = Client::builder("other.invalid:1")
        .connector(move |_| tokio::net::TcpStream::connect(address));
    let other_host = with(other_host, &[("security.protocol", "SSL"), ("ssl.ca.pem", &roots)]);
    assert_fails(other_host, ErrorKind::Tls, "other.invalid").await;
}

async fn mismatches(server: &SecureServer) {
    let plain = Client::builder(&server.server.kafka().to_string());
    assert!(produce(plain).await.expect_err("TLS is required").message().contains("TLS"));
    let no_login = with(trusting(server), &[("security.protocol", "SSL")]);
    assert_fails(no_login, ErrorKind::Network, "requires a login").await;
    let unused = admin(server, &[("security.protocol", "SSL")]);
    assert_fails(unused, ErrorKind::InvalidSetting, "SSL has no login").await;
    let unencrypted = admin(server, &[("security.protocol", "SASL_PLAINTEXT")]);
    assert_fails(unencrypted, ErrorKind::InvalidSetting, "has no TLS").await;
    assert_fails(trusting(server), ErrorKind::InvalidSetting, "needs sasl.username").await;
}
