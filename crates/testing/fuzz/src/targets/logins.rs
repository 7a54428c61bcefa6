//! What a client may send before it is known: SASL messages, tokens and a proxy's header.

use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use thalweg_auth::oauthbearer::Bearer;
use thalweg_auth::password::Claim;
use thalweg_auth::proxy::{self, Start};
use thalweg_auth::scram::{Challenged, credential_from_salted_password};
use thalweg_auth::token::{Expectations, Keys};
use thalweg_auth::{Accounts, Users};
use thalweg_types::{ScramCredential, ScramMechanism, Timestamp};

use super::numbered;
use crate::{Seeds, peak};

/// A message is copied a few times.
const SASL_FACTOR: usize = 32;

/// An object of seven bytes is a node of a tree here.
const JSON_FACTOR: usize = 256;

const NOW: Timestamp = Timestamp(1_000_000);

static ACCOUNTS: LazyLock<Accounts> = LazyLock::new(|| Accounts::new(Arc::new(OneUser)));

static ISSUER: LazyLock<(Ed25519KeyPair, Keys)> = LazyLock::new(|| {
    let pair = Ed25519KeyPair::from_seed_unchecked(&[1; 32]).expect("any seed makes a key");
    let keys = Keys::parse(&key_set(pair.public_key().as_ref())).expect("a key");
    (pair, keys)
});

struct OneUser;

impl Users for OneUser {
    fn credential(&self, name: &str, mechanism: ScramMechanism) -> Option<Arc<ScramCredential>> {
        (name == "al").then(|| Arc::new(credential_from_salted_password(mechanism, b"x", b"y", 1)))
    }

    fn salt_secret(&self) -> Option<Vec<u8>> {
        None
    }
}

/// The input is a first message of any mechanism, a line break, and SCRAM's last message. `%` in that stands for the nonce.
pub(super) fn sasl(input: &[u8]) {
    let mut lines = input.splitn(2, |byte| *byte == b'\n');
    let (first, last) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    let last = String::from_utf8_lossy(last);
    peak::times(SASL_FACTOR, input, || {
        let claims = [Claim::from_plain(first), Claim::from_basic(&String::from_utf8_lossy(first))];
        assert!(claims.iter().flatten().all(|claim| !claim.name().is_empty()));
        let _ = Bearer::parse(first);
        for mechanism in ScramMechanism::ALL {
            let Ok((exchange, challenge)) = Challenged::begin(&ACCOUNTS, mechanism, first) else {
                continue;
            };
            let challenge = String::from_utf8(challenge).expect("text");
            let [nonce, _, _] = challenge.split(',').collect::<Vec<_>>()[..] else {
                panic!("the client has added an attribute: {challenge}");
            };
            let proven = exchange.finish(&ACCOUNTS, last.replacen('%', nonce, 1).as_bytes());
            assert!(proven.is_err(), "a login without the password");
        }
    });
}

pub(super) fn sasl_seeds() -> Seeds {
    let messages = [
        "n,,n=al,r=C\nc=biws,%,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
        "y,a=b=2C,n=b=2C,r=C,tokenauth=true\nc=eSxhPWI9MkMs,%,x=y,p=AAAA",
        "al\0al\0password",
        "YWw6cGFzc3dvcmQ=",
        "n,a=al,\x01auth=Bearer a.b.c\x01x=y\x01\x01",
    ];
    numbered(messages.map(Vec::from))
}

/// The input is tried as a set of keys, as a whole token, and as claims that the issuer has signed.
pub(super) fn token(input: &[u8]) {
    let ((pair, keys), text) = (&*ISSUER, String::from_utf8_lossy(input));
    let expectations = Expectations {
        issuer: "i".to_owned(),
        audience: vec!["a".to_owned()],
        name_claim: "sub".to_owned(),
        groups_claim: Some("realm.roles".to_owned()),
        clock_skew_ms: 1000,
    };
    let signed = unsigned(input);
    let genuine = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(pair.sign(signed.as_bytes())));
    peak::times(JSON_FACTOR, input, || {
        if let Ok(other_keys) = Keys::parse(&text) {
            let _ = expectations.verify(&genuine, &other_keys, NOW);
        }
        assert!(expectations.verify(&text, keys, NOW).is_err(), "a token without the key");
        if let Ok(identity) = expectations.verify(&genuine, keys, NOW) {
            assert!(identity.end.is_some_and(|end| end > NOW));
            let mut names = identity.groups.iter().chain([&identity.principal]);
            assert!(names.all(|name| !name.contains(char::is_control)));
        }
    });
}

pub(super) fn token_seeds() -> Seeds {
    let claims = r#"{"iss":"i","aud":["a"],"sub":"al","exp":2e3,"nbf":1,"realm":{"roles":["r"]}}"#;
    let forged = format!("{}.{}", unsigned(claims.as_bytes()), URL_SAFE_NO_PAD.encode([7; 64]));
    numbered([claims.to_owned(), forged, key_set(&[9; 32])].map(Vec::from))
}

fn unsigned(claims: &[u8]) -> String {
    [br#"{"alg":"EdDSA","kid":"1"}"#, claims].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".")
}

fn key_set(public: &[u8]) -> String {
    let x = URL_SAFE_NO_PAD.encode(public);
    format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","kid":"1","x":"{x}"}}]}}"#)
}

pub(super) fn proxy_header(input: &[u8]) {
    let source = |bytes: &[u8]| {
        let (start, rest) = bytes.split_first_chunk()?;
        let start = Start::parse(start).ok()?;
        start.source(rest.get(..start.rest_bytes())?).ok()?
    };
    if let Some(client) = source(input) {
        assert_eq!(source(&proxy::header(client, client)), Some(client));
    }
}

pub(super) fn proxy_header_seeds() -> Seeds {
    let addresses =
        ["10.0.0.1:9092", "[2001:db8::1]:443"].map(|it| it.parse().expect("an address"));
    numbered(addresses.map(|address| proxy::header(address, address)))
}
