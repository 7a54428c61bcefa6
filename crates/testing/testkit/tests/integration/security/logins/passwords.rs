//! Passwords that are wrong, replayed, pasted or changed.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac};
use thalweg_auth::scram::salted_password;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, basic};
use thalweg_types::ScramMechanism;

use super::*;

const WRONG: &str = "wrong user name or password";

/// The client's last message of SCRAM-SHA-256. `salt` replaces the one in the challenge.
fn proof(user: &str, password: &str, challenge: &str, salt: Option<&[u8]>) -> String {
    let parts: Vec<_> = challenge.split(',').map(|part| &part[2..]).collect();
    let given = STANDARD.decode(parts[1]).expect("base64");
    let (salt, iterations) = (salt.unwrap_or(&given), parts[2].parse().expect("a number"));
    let mac = |key: &[u8], text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
    };
    let key =
        mac(&salted_password(ScramMechanism::Sha256, password, salt, iterations), "Client Key");
    let signed = format!("c=biws,r={}", parts[0]);
    let stored = digest::digest(&digest::SHA256, &key);
    let signature = mac(stored.as_ref(), &format!("n={user},r=C,{challenge},{signed}"));
    let proof: Vec<_> = key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect();
    format!("{signed},p={}", STANDARD.encode(proof))
}

async fn challenged(secure: &SecureServer, user: &str) -> (Connection, String) {
    let mut connection = begin(secure, "SCRAM-SHA-256").await;
    let challenge = connection.authenticate(&format!("n,,n={user},r=C")).await;
    (connection, challenge.expect("a challenge"))
}

/// Why the server refuses `message`. It must then close the connection.
async fn refusal(mut connection: Connection, message: &str) -> String {
    let refused = connection.authenticate(message).await.expect_err(message);
    assert!(!is_served(&mut connection).await);
    refused.to_string()
}

#[tokio::test]
async fn a_wrong_password_and_an_unknown_user_get_the_same_answer() {
    let Some(secure) = shared("security::logins::wrong") else { return };
    let mut lengths = Vec::new();
    for (user, password) in [(ADMIN, "guess"), ("unknown", ADMIN_PASSWORD)] {
        let (connection, challenge) = challenged(&secure, user).await;
        assert_eq!(refusal(connection, &proof(user, password, &challenge, None)).await, WRONG);
        let plain = format!("\0{user}\0{password}");
        assert_eq!(refusal(begin(&secure, "PLAIN").await, &plain).await, WRONG);
        assert_eq!(grpc_refusal(&secure, &basic(user, password)).await, WRONG);
        lengths.push(challenge.len());
    }
    assert_eq!(lengths[0], lengths[1]);
}

#[tokio::test]
async fn a_replayed_or_foreign_proof_does_not_get_in() {
    let Some(secure) = shared("security::logins::replay") else { return };
    let (mut connection, challenge) = challenged(&secure, ADMIN).await;
    let recorded = proof(ADMIN, ADMIN_PASSWORD, &challenge, None);
    connection.authenticate(&recorded).await.unwrap();
    assert!(is_served(&mut connection).await);

    assert!(refusal(challenged(&secure, ADMIN).await.0, &recorded).await.contains("nonce"));
    let (connection, challenge) = challenged(&secure, ADMIN).await;
    let (nonce, old) = (challenge.split(',').next().unwrap(), recorded.rsplit(',').next().unwrap());
    assert_eq!(refusal(connection, &format!("c=biws,{nonce},{old}")).await, WRONG);
    let (connection, challenge) = challenged(&secure, ADMIN).await;
    let foreign = proof(ADMIN, ADMIN_PASSWORD, &challenge, Some(b"another cluster's salt"));
    assert_eq!(refusal(connection, &foreign).await, WRONG);
}

#[tokio::test]
async fn a_client_cannot_ask_to_be_another_user_or_become_one_later() {
    let Some(secure) = shared("security::logins::authzid") else { return };
    secure.set_password("mallory", "x").await;
    let bearer = format!("n,a=admin,\x01auth=Bearer {}\x01\x01", token("mallory"));
    for (mechanism, message) in [
        ("PLAIN", "admin\0mallory\0x"),
        ("SCRAM-SHA-256", "n,a=admin,n=mallory,r=C"),
        ("OAUTHBEARER", &bearer),
    ] {
        assert!(refusal(begin(&secure, mechanism).await, message).await.contains("own name"));
    }
    let mut connection = secure.log_in("mallory", "x").await;
    connection.choose_mechanism("PLAIN").await.unwrap();
    let admin = format!("\0{ADMIN}\0{ADMIN_PASSWORD}");
    assert!(refusal(connection, &admin).await.contains("cannot change its user"));
    let mut connection = secure.log_in("mallory", "x").await;
    connection.choose_mechanism("SCRAM-SHA-256").await.unwrap_err();
    assert!(!is_served(&mut connection).await);
}

#[tokio::test]
async fn a_pasted_password_is_refused_with_the_cause() {
    let Some(secure) = shared("security::logins::pasted") else { return };
    for (before, after, cause) in
        [("", "\r\n", "line break"), ("\u{feff}", "", "byte-order mark"), ("'", "'", "quotes")]
    {
        let pasted = format!("{before}{ADMIN_PASSWORD}{after}");
        let plain = format!("\0{ADMIN}\0{pasted}");
        assert!(refusal(begin(&secure, "PLAIN").await, &plain).await.contains(cause));
        assert!(grpc_refusal(&secure, &basic(ADMIN, &pasted)).await.contains(cause));
    }
    assert!(grpc_refusal(&secure, "Basic admin:x").await.contains("base64"));
    assert!(grpc_refusal(&secure, &token("al")).await.contains("Basic or Bearer"));
}

#[tokio::test]
async fn a_password_that_was_just_used_is_refused_once_it_has_changed() {
    let Some(secure) = shared("security::logins::changed") else { return };
    secure.set_password("bob", "old").await;
    let channel = secure.files.channel(secure.server.grpc());
    assert_eq!(who(&channel, &basic("bob", "old")).await.unwrap().principal, "User:bob");

    secure.set_password("bob", "new").await;
    assert_eq!(reason(&who(&channel, &basic("bob", "old")).await.unwrap_err()), WRONG);
    assert_eq!(refusal(begin(&secure, "PLAIN").await, "\0bob\0old").await, WRONG);
    who(&channel, &basic("bob", "new")).await.unwrap();
}
