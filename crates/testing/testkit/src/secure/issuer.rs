//! An issuer of tokens, with one Ed25519 key.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

/// The number is the key's id, and the key is made from it.
#[derive(Debug, Clone, Copy)]
pub struct Issuer(pub u8);

impl Issuer {
    /// What a server needs beside `sasl.token.keys`.
    pub const SETTINGS: [(&str, &str); 4] = [
        ("sasl.token.issuer", "https://issuer.example.com"),
        ("sasl.token.audience", "thalweg"),
        ("sasl.token.groups_claim", "groups"),
        ("sasl.token.clock_skew_ms", "0"),
    ];

    /// Seconds since 1970, as claims give times.
    pub fn now() -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock after 1970").as_secs()
    }

    /// As a JSON Web Key Set.
    pub fn keys(self) -> String {
        let (id, x) = (self.0.to_string(), URL_SAFE_NO_PAD.encode(self.public_key()));
        json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "kid": id, "x": x }] }).to_string()
    }

    pub fn public_key(self) -> Vec<u8> {
        self.pair().public_key().as_ref().to_vec()
    }

    /// A token for `user` that lasts an hour. `changes` replaces claims, and its nulls remove them.
    pub fn token(self, user: &str, changes: &Value) -> String {
        self.forge("EdDSA", user, changes, |signed| self.pair().sign(signed).as_ref().to_vec())
    }

    /// The same with any algorithm and signature.
    pub fn forge(
        self,
        algorithm: &str,
        user: &str,
        changes: &Value,
        sign: impl FnOnce(&[u8]) -> Vec<u8>,
    ) -> String {
        let [(_, issuer), (_, audience), ..] = Self::SETTINGS;
        let mut claims =
            json!({ "iss": issuer, "aud": audience, "sub": user, "exp": Self::now() + 3600 });
        let all = claims.as_object_mut().expect("an object");
        all.extend(changes.as_object().cloned().unwrap_or_default());
        all.retain(|_, value| !value.is_null());
        let header = json!({ "alg": algorithm, "kid": self.0.to_string() });
        let signed =
            [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(sign(signed.as_bytes())))
    }

    fn pair(self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[self.0; 32]).expect("any seed makes a key")
    }
}
