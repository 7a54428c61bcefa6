//! Tokens that must not get in, tokens that expire, and keys from an https server.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use ring::hmac;
use serde_json::json;
use thalweg_kafka::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use thalweg_testkit::finish;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD};
use thalweg_tls::{Acceptor, Application, ServerFiles};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::*;

const PATIENCE: Duration = Duration::from_mins(1);

fn message(token: &str) -> String {
    format!("n,,\x01auth=Bearer {token}\x01\x01")
}

#[tokio::test]
async fn forged_foreign_and_expired_tokens_are_refused_with_the_cause() {
    let Some(secure) = shared("security::logins::forged") else { return };
    let public = hmac::Key::new(hmac::HMAC_SHA256, &ISSUER.public_key());
    let by_public_key = |signed: &[u8]| hmac::sign(&public, signed).as_ref().to_vec();
    let with = |changes| ISSUER.token("admin", &changes);
    for (token, cause) in [
        (ISSUER.forge("none", "admin", &Value::Null, |_| Vec::new()), "not a JWT signed"),
        (ISSUER.forge("HS256", "admin", &Value::Null, by_public_key), "algorithm"),
        (ISSUER.forge("EdDSA", "admin", &Value::Null, |_| vec![0; 64]), "signature"),
        (Issuer(2).token("admin", &Value::Null), "unknown key"),
        (with(json!({ "iss": "https://other.example.com" })), "another issuer"),
        (with(json!({ "aud": "other" })), "another audience"),
        (with(json!({ "exp": null })), "`exp`"),
        (with(json!({ "exp": Issuer::now() - 1 })), "expired"),
        (with(json!({ "nbf": Issuer::now() + 600 })), "not valid yet"),
        (with(json!({ "hasgroups": true })), "left the groups out"),
        (with(json!({ "_claim_names": { "groups": "elsewhere" } })), "left the groups out"),
        (format!("\"{}\"", token("admin")), "quotes"),
    ] {
        let mut connection = begin(&secure, "OAUTHBEARER").await;
        let challenge = connection.authenticate(&message(&token)).await.unwrap();
        assert_eq!(challenge.parse::<Value>().unwrap()["status"], "invalid_token");
        // A good token in place of the acknowledgement does not undo the refusal.
        let refused = connection.authenticate(&message(&self::token("admin"))).await.unwrap_err();
        assert!(refused.to_string().contains(cause), "{cause}: {refused}");
        assert!(!is_served(&mut connection).await);
        assert!(grpc_refusal(&secure, &format!("Bearer {token}")).await.contains(cause), "{cause}");
    }
}

#[tokio::test]
async fn connections_and_streams_end_with_their_token() {
    let Some(secure) = shared("security::logins::expiry") else { return };
    let channel = secure.files.channel(secure.server.grpc());
    who(&channel, &format!("Bearer {}", token("carol"))).await.unwrap();
    let mut connection = begin(&secure, "OAUTHBEARER").await;

    let token = ISSUER.token("carol", &json!({ "exp": Issuer::now() + 4, "groups": ["a", "b"] }));
    let header = format!("Bearer {token}");
    assert_eq!(connection.authenticate(&message(&token)).await.unwrap(), "");
    assert!(is_served(&mut connection).await);
    assert_eq!(who(&channel, &header).await.unwrap().groups, ["Group:a", "Group:b"]);
    let mut answers = silent_stream(&channel, &header).await;

    let ended = timeout(PATIENCE, answers.message()).await.unwrap().unwrap_err();
    assert!(reason(&ended).starts_with("the token has expired"), "{ended}");
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(reason(&who(&channel, &header).await.unwrap_err()), "the token has expired");
    assert!(!is_served(&mut connection).await);
}

#[tokio::test]
async fn a_token_too_large_for_grpc_is_refused_with_the_cause_and_works_over_kafka() {
    let Some(secure) = shared("security::logins::large") else { return };
    // Base64 makes four bytes of three.
    let of_size = |kib: usize| ISSUER.token("carol", &json!({ "more": "x".repeat(kib * 768) }));
    let channel = secure.files.channel(secure.server.grpc());
    for kib in [16, 60] {
        let refused = who(&channel, &format!("Bearer {}", of_size(kib))).await.unwrap_err();
        assert!(reason(&refused).starts_with("the token is too large for gRPC"), "{refused}");
    }
    who(&channel, &format!("Bearer {}", of_size(15))).await.unwrap();
    let mut other = Request::new(WhoAmIRequest {});
    other.metadata_mut().insert("baggage", "x".repeat(20_000).parse().unwrap());
    let refused = SecurityClient::new(channel).who_am_i(other).await.unwrap_err();
    assert!(refused.message().contains("the limit is 16384"), "{refused}");

    let file = secure.files.write("large.token", &of_size(20));
    let mut whoami = secure.command("unused", "unused", &["whoami", "--token-file", &file]);
    assert!(finish(&mut whoami, b"").expect_failure().contains("too large for gRPC"));
    let mut connection = begin(&secure, "OAUTHBEARER").await;
    assert_eq!(connection.authenticate(&message(&of_size(20))).await.unwrap(), "");
}

#[tokio::test]
async fn a_session_lasts_for_connections_max_reauth_ms_or_until_its_token_expires() {
    let test = "security::logins::reauth";
    let Some(secure) = start(test, &[("sasl.session_ms", "600000")]) else { return };
    for (token_s, session_s) in [(3600, 600), (300, 300)] {
        let token = ISSUER.token("carol", &json!({ "exp": Issuer::now() + token_s }));
        let request = SaslAuthenticateRequest { auth_bytes: message(&token).into() };
        let answer: SaslAuthenticateResponse =
            begin(&secure, "OAUTHBEARER").await.call(2, request).await.unwrap();
        let expected = (session_s - 60) * 1000..=session_s * 1000;
        assert!(expected.contains(&answer.session_lifetime_ms), "{answer:?}");
    }
    let mut describe =
        secure.command(ADMIN, ADMIN_PASSWORD, &["config", "describe", "broker", "1"]);
    let configs = finish(describe.arg("--all"), b"").expect_success();
    let row = configs.lines().find(|row| row.contains("connections.max.reauth.ms"));
    assert!(row.is_some_and(|row| row.contains("600000")), "{configs}");
}

/// Answers every request with the keys of the issuer that `current` names, or with an error for 0.
async fn serve_keys(listener: TcpListener, tls: Acceptor, current: Arc<AtomicU8>) {
    while let Ok((socket, _)) = listener.accept().await {
        let Some(mut stream) = tls.accept(socket, None).await else { continue };
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap_or(0) > 0 {}
        let (status, body) = match current.load(Ordering::SeqCst) {
            number @ 1.. if head.starts_with("GET /keys?v=1 ") => (200, Issuer(number).keys()),
            _ => (503, String::new()),
        };
        let answer = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        let _ = stream.write_all(answer.as_bytes()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_come_from_an_https_server_that_may_be_down_at_first_and_changes_them() {
    let test = "security::logins::https";
    let Some(files) = Files::new(test) else { return };
    let (certificate, key) = (files.path("server.pem").into(), files.path("server.key").into());
    let tls = thalweg_tls::Server::load(ServerFiles { certificate, key, clients: None }).unwrap();
    let (listener, current) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::default());
    let (keys, roots) =
        (format!("https://{}/keys?v=1", listener.local_addr().unwrap()), files.path("ca.pem"));
    let tls = Acceptor::new(tls, Application::Http, 64);
    tokio::spawn(serve_keys(listener, tls, Arc::clone(&current)));
    let own = [
        ("sasl.token.keys", keys.as_str()),
        ("sasl.token.ca_file", &roots),
        ("sasl.token.refresh_interval_ms", "100"),
    ];
    let settings = [&own[..], &Issuer::SETTINGS].concat();
    let Some(secure) = SecureServer::start_with(test, files, &settings) else { return };
    let code = async |issuer| {
        let header = format!("Bearer {}", Issuer(issuer).token("carol", &Value::Null));
        let answer = who(&secure.files.channel(secure.server.grpc()), &header).await;
        answer.map_or_else(|status| status.code(), |_| Code::Ok)
    };

    assert_eq!(code(1).await, Code::Unavailable);
    assert!(secure.server.whole_log().contains("the server answered 503"));
    for issuer in [1, 2] {
        current.store(issuer, Ordering::SeqCst);
        timeout(PATIENCE, async { while code(issuer).await != Code::Ok {} }).await.unwrap();
    }
    assert_eq!(code(1).await, Code::Unauthenticated);
}
