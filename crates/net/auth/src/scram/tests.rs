//! Exchanges against published vectors, and the ways in which one must fail.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;
use thalweg_types::ScramMechanism::{Sha256, Sha512};

use super::*;
use crate::users::listed::Listed;
use crate::{Accounts, Failure};

// The example of RFC 7677.
const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const SIGNED: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

fn users(name: &'static str, iterations: u32) -> (Arc<Listed>, Accounts) {
    let (users, salt) = (Arc::new(Listed::default()), STANDARD.decode(SALT).unwrap());
    for mechanism in ScramMechanism::ALL {
        let salted = salted_password(mechanism, "pencil", &salt, iterations);
        let credential = credential_from_salted_password(mechanism, &salted, &salt, iterations);
        users.0.lock().unwrap().push((name, mechanism, credential));
    }
    (Arc::clone(&users), Accounts::new(users))
}

/// The last message of a client that knows the password of a user with one iteration.
fn proven(first: &str, challenge: &[u8], signed: &str) -> String {
    let salted = salted_password(Sha256, "pencil", &STANDARD.decode(SALT).unwrap(), 1);
    let key = mac(Sha256, &salted, b"Client Key");
    let bare = first.splitn(3, ',').last().unwrap();
    let transcript = format!("{bare},{},{signed}", str::from_utf8(challenge).unwrap());
    let signature = mac(Sha256, &hash(Sha256, &key), transcript.as_bytes());
    let proof: Vec<_> = key.iter().zip(signature.iter()).map(|(a, b)| a ^ b).collect();
    format!("{signed},p={}", STANDARD.encode(proof))
}

fn log_in(accounts: &Accounts, first: &str, signed: &str) -> Result<String, Failure> {
    let (exchange, challenge) = Challenged::with_nonce(accounts, Sha256, first.as_bytes(), "S")?;
    let (identity, _) = exchange.finish(accounts, proven(first, &challenge, signed).as_bytes())?;
    Ok(identity.principal.to_string())
}

#[test]
fn the_example_of_rfc_7677_runs_byte_for_byte_with_both_hashes() {
    let (_, accounts) = users("user", 4096);
    let vectors = [
        (
            Sha256,
            "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
            "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
        ),
        // The RFC has no values for SHA-512. These are computed with Python's hashlib.
        (
            Sha512,
            "gMGXRcevScNtxZ6/8lQYpGtnsNAc3mGcmNomv+xnoOMw+3R2xNJdMNnzMlTN8PPC6wdp6dybEmDYXYTxwnYPJQ==",
            "v=ZQnYEgWQMFmmsM8aQMF0nDDCy/AgCzkwk8CmMZYcMg0vSVlKDanekLtifDSeVGT4+5ZxXnJq199RVG2rR7N7Zw==",
        ),
    ];
    for (mechanism, proof, signature) in vectors {
        let (exchange, challenge) =
            Challenged::with_nonce(&accounts, mechanism, FIRST.as_bytes(), SERVER_NONCE).unwrap();
        let expected = format!("r=rOprNGfwEbeRWgbNEkqO{SERVER_NONCE},s={SALT},i=4096");
        assert_eq!(challenge, expected.as_bytes());
        let last = format!("{SIGNED},p={proof}");
        let (identity, answer) = exchange.finish(&accounts, last.as_bytes()).unwrap();
        assert_eq!((&*identity.principal, &answer[..]), ("User:user", signature.as_bytes()));

        let (replayed, _) = Challenged::begin(&accounts, mechanism, FIRST.as_bytes()).unwrap();
        assert!(replayed.finish(&accounts, last.as_bytes()).is_err());
    }
}

#[test]
fn the_nonce_is_the_one_sent_or_has_the_clients_own_before_it() {
    let (_, accounts) = users("al", 1);
    let with = |nonce: &str| log_in(&accounts, "n,,n=al,r=C", &format!("c=biws,r={nonce}")).is_ok();
    assert!(with("CS") && with("CCS"));
    for nonce in ["S", "C", "XCS", "CCCS", "CSX", ""] {
        assert!(!with(nonce), "{nonce}");
    }
}

#[test]
fn a_client_acts_only_as_itself() {
    let (_, accounts) = users("a,l=", 1);
    let with = |header: &str, extension: &str| {
        let first = format!("{header}n=a=2Cl=3D,r=C{extension}");
        log_in(&accounts, &first, &format!("c={},r=CS", STANDARD.encode(header)))
    };
    for (header, extension) in [("n,,", ""), ("y,,", ",x=y"), ("n,a=a=2Cl=3D,", "")] {
        assert_eq!(with(header, extension).unwrap(), "User:a,l=");
    }
    assert_eq!(with("n,a=admin,", ""), Err(Failure::OtherUser));
    assert_eq!(with("n,,", ",tokenauth=true"), Err(Failure::Credentials));
    assert!(matches!(with("p=tls-unique,,", ""), Err(Failure::Malformed(_))));
    assert!(matches!(with("n,,m=x,", ""), Err(Failure::Malformed(_))));
    let without_the_id = log_in(&accounts, "n,a=a=2Cl=3D,n=a=2Cl=3D,r=C", "c=biws,r=CS");
    assert_eq!(without_the_id.unwrap(), "User:a,l=");
    let other_header = log_in(&accounts, "y,,n=a=2Cl=3D,r=C", "c=biws,r=CS");
    assert!(matches!(other_header, Err(Failure::Malformed(_))));
}

#[test]
fn an_unknown_user_has_one_salt_on_all_nodes_and_fails_like_a_wrong_password() {
    let challenge = |name: &str, mechanism| {
        let (first, (_, node)) = (format!("n,,n={name},r=C"), users("al", 1));
        Challenged::with_nonce(&node, mechanism, first.as_bytes(), "S").unwrap().1
    };
    assert_eq!(challenge("bo", Sha256), challenge("bo", Sha256));
    assert_ne!(challenge("bo", Sha256), challenge("cy", Sha256));
    assert_ne!(challenge("bo", Sha256), challenge("bo", Sha512));
    let (_, accounts) = users("al", 2);
    for first in ["n,,n=al,r=C", "n,,n=bo,r=C"] {
        assert_eq!(log_in(&accounts, first, "c=biws,r=CS"), Err(Failure::Credentials));
    }
}

#[test]
fn a_user_that_is_deleted_during_the_exchange_does_not_get_in() {
    let ((users, accounts), first) = (users("al", 1), "n,,n=al,r=C");
    let (exchange, challenge) =
        Challenged::with_nonce(&accounts, Sha256, first.as_bytes(), "S").unwrap();
    let last = proven(first, &challenge, "c=biws,r=CS");
    assert!(exchange.finish(&accounts, last.as_bytes()).is_ok());
    users.0.lock().unwrap().clear();
    assert_eq!(exchange.finish(&accounts, last.as_bytes()), Err(Failure::Credentials));
}

proptest! {
    #[test]
    fn no_changed_last_message_is_accepted(at in 0..200_usize, byte: u8, is_inserted: bool) {
        let ((_, accounts), first) = (users("al", 1), "n,,n=al,r=C");
        let (exchange, challenge) =
            Challenged::with_nonce(&accounts, Sha256, first.as_bytes(), "S").unwrap();
        let right = proven(first, &challenge, "c=biws,r=CS").into_bytes();
        let (mut changed, at) = (right.clone(), at % right.len());
        if is_inserted { changed.insert(at, byte) } else { changed[at] = byte }
        prop_assert_eq!(exchange.finish(&accounts, &changed).is_ok(), changed == right);
    }
}
