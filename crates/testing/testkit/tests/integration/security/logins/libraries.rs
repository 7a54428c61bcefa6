//! Real clients with each mechanism that they have, while their sessions end.

use std::collections::HashSet;
use std::process::Command;
use std::thread;

use serde_json::json;
use thalweg_testkit::documents::repository;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, basic};
use thalweg_testkit::{Client, Grpcurl, Library, finish, kcat};

use super::*;

const PASSWORD_MECHANISMS: [&str; 3] = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"];

/// Each mechanism on each protocol, then a wrong password and a wrong token. The token over TLS is used for longer than a session.
fn try_all(secure: &SecureServer, client: Client) {
    let (server, name) = (&secure.server, format!("{:?}", client.library()));
    let good = ISSUER.token(&name, &json!({ "groups": ["operators"] }));
    let tls = format!("{} SASL_SSL", server.kafka());
    let plain = format!("{} SASL_PLAINTEXT", server.listener("plain"));
    let mut lines = vec![
        format!("right {tls} OAUTHBEARER {name} {good} 9"),
        format!("right {plain} OAUTHBEARER {name} {good} 1"),
        format!("password {plain} SCRAM-SHA-256 {ADMIN} wrong 1"),
        format!("token {plain} OAUTHBEARER {name} {} 1", ISSUER.token(&name, &json!({ "exp": 1 }))),
    ];
    for mechanism in PASSWORD_MECHANISMS {
        let line = |to| format!("right {to} {mechanism} {ADMIN} {ADMIN_PASSWORD} 1");
        lines.extend([&tls, &plain].map(line));
    }
    let mut command = client.command(server.kafka(), "logins", &["orders"]);
    command.env("CLIENT_CA", secure.files.path("ca.pem"));
    command.env("CLIENT_CERTIFICATE", secure.files.path("client-alice.pem"));
    let said = finish(&mut command, lines.join("\n").as_bytes()).expect_success();
    let count = |start: &str, part: &str| {
        said.lines().filter(|line| line.starts_with(start) && line.contains(part)).count()
    };
    let counts =
        [count("right ok", ""), count("password error", "wrong"), count("token error", "")];
    assert_eq!(counts, [8, 1, 1], "{name}: {said}");

    let (log, principal) = (server.whole_log(), format!("User:{name}"));
    let logins = log.lines().filter(|line| line.contains(&principal) && line.contains("logged in"));
    let peers: Vec<_> =
        logins.filter_map(|line| line.split(' ').find(|word| word.starts_with("peer="))).collect();
    let distinct: HashSet<_> = peers.iter().collect();
    assert!(distinct.len() < peers.len(), "{name} never logged in twice on one connection");
}

/// Debian's librdkafka repeats its nonce, and does not know that sessions end.
fn try_kcat(secure: &SecureServer, test: &str) {
    for mechanism in PASSWORD_MECHANISMS {
        let kafka = secure.server.kafka();
        let Some(mut kcat) = secure.files.kcat(kafka, test, ADMIN, ADMIN_PASSWORD) else { return };
        kcat.args(["-X", &format!("sasl.mechanism={mechanism}"), "-P", "-t", "orders"]);
        finish(&mut kcat, b"x\n").expect_success();
    }
}

/// Our own command line, over the Kafka protocol.
fn try_thalweg(secure: &SecureServer) {
    let kafka = format!("--kafka={}", secure.server.kafka());
    let produce = |password| secure.command(ADMIN, password, &["produce", "orders", &kafka]);
    for mechanism in PASSWORD_MECHANISMS {
        let mut command = produce(ADMIN_PASSWORD);
        finish(command.args(["--sasl-mechanism", mechanism]), b"x\n").expect_success();
    }
    let token = ISSUER.token("thalweg", &json!({ "groups": ["operators"] }));
    let mut command = produce(ADMIN_PASSWORD);
    finish(command.args(["--token-file", &secure.files.write("token", &token)]), b"x\n")
        .expect_success();
    let refusal = finish(&mut produce("a guess"), b"x\n").expect_failure();
    assert!(refusal.contains("wrong user name or password"), "{refusal}");
}

#[test]
fn every_library_logs_in_with_every_mechanism_and_renews_its_session() {
    let test = "security::logins::libraries";
    let Some(secure) = start(test, &[("sasl.session_ms", "3000")]) else { return };
    for arguments in
        [&["topic", "create", "orders"][..], &["role", "add", "admin", "Group:operators"]]
    {
        finish(&mut secure.command(ADMIN, ADMIN_PASSWORD, arguments), b"").expect_success();
    }
    thread::scope(|scope| {
        for client in Library::ALL.into_iter().filter_map(|library| Client::find(library, test)) {
            let secure = &secure;
            scope.spawn(move || try_all(secure, client));
        }
        try_kcat(&secure, test);
        try_thalweg(&secure);
    });
}

#[test]
fn grpcurl_and_kcat_are_known_by_password_token_or_mapped_certificate() {
    let test = "security::logins::grpcurl";
    let Some(secure) = shared(test) else { return };
    let (server, files) = (&secure.server, &secure.files);
    let (Some(_), Some(mut kcat)) =
        (Grpcurl::find(server.grpc(), test), kcat(server.listener("certified"), test))
    else {
        return;
    };
    let (roots, alice) = (files.path("ca.pem"), files.path("client-alice.pem"));
    let password = format!("authorization: {}", basic(ADMIN, ADMIN_PASSWORD));
    let token = format!("authorization: Bearer {}", token("carol"));
    for (arguments, principal) in [
        (&["-H", &password][..], "User:admin"),
        (&["-cert", &alice, "-key", &alice], "User:ALICE"),
        (&["-cert", &alice, "-key", &alice, "-H", &token], "User:carol"),
    ] {
        let mut grpcurl = Command::new(repository().join("target/clients/grpcurl"));
        grpcurl.args(["-cacert", &roots]).args(arguments);
        grpcurl.args([&server.grpc().to_string(), "thalweg.security.v1.Security/WhoAmI"]);
        let answer: Value = finish(&mut grpcurl, b"").expect_success().parse().unwrap();
        assert_eq!(answer["principal"], principal);
    }

    kcat.args(["-L", "-X", "security.protocol=SSL"]);
    for (name, path) in [("ca", &roots), ("certificate", &alice), ("key", &alice)] {
        kcat.args(["-X", &format!("ssl.{name}.location={path}")]);
    }
    finish(&mut kcat, b"").expect_success();
    let is_named = |line: &str| line.contains("certified") && line.contains("User:ALICE");
    assert!(server.whole_log().lines().any(is_named));
}
