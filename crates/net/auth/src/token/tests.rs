//! Tokens that must get in, and tokens that must not.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::hmac;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;

use super::*;

const NOW: Timestamp = Timestamp(1_000_000);

fn expectations() -> Expectations {
    Expectations {
        issuer: "issuer".to_owned(),
        audience: vec!["log".to_owned()],
        name_claim: "sub".to_owned(),
        groups_claim: Some("realm.roles".to_owned()),
        clock_skew_ms: 30_000,
    }
}

fn pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn jwk(seed: u8) -> Value {
    let x = URL_SAFE_NO_PAD.encode(pair(seed).public_key());
    json!({ "kty": "OKP", "crv": "Ed25519", "kid": seed.to_string(), "x": x })
}

fn token(header: &Value, changes: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let mut claims = json!({ "iss": "issuer", "aud": "log", "sub": "al", "exp": 2000 });
    let all = claims.as_object_mut().unwrap();
    all.extend(changes.as_object().unwrap().clone());
    all.retain(|_, value| !value.is_null());
    let signed = [header, &claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(sign(signed.as_bytes())))
}

fn by(seed: u8) -> impl Fn(&[u8]) -> Vec<u8> {
    move |message| pair(seed).sign(message).as_ref().to_vec()
}

fn verify(token: &str) -> Result<Identity, TokenError> {
    let secret = json!({ "kty": "oct", "kid": "shared", "k": "c2VjcmV0" });
    let keys = Keys::parse(&json!({ "keys": [jwk(1), jwk(2), secret, 7] }).to_string()).unwrap();
    expectations().verify(token, &keys, NOW)
}

fn with(changes: &Value) -> Result<Identity, TokenError> {
    verify(&token(&json!({ "alg": "EdDSA", "kid": "1" }), changes, by(1)))
}

#[test]
fn claims_become_the_principal_its_groups_and_its_end() {
    let changes = json!({ "aud": ["x", "log"], "realm": { "roles": ["a b", "c"] }, "nbf": 1030 });
    let identity = with(&changes).unwrap();
    assert_eq!((&*identity.principal, identity.end), ("User:al", Some(Timestamp(2_030_000))));
    assert_eq!(identity.groups, ["Group:a b".into(), "Group:c".into()]);
    assert_eq!(with(&json!({ "realm.roles": "a b" })).unwrap().groups, ["Group:a b".into()]);
    assert!(with(&json!({ "exp": 970.5 })).is_ok());
}

#[test]
fn wrong_claims_are_refused_with_the_cause() {
    let claim = |name: &str| TokenError::Claim(name.to_owned());
    for (changes, error) in [
        (json!({ "iss": "other" }), TokenError::Issuer),
        (json!({ "iss": null }), claim("iss")),
        (json!({ "aud": ["other"] }), TokenError::Audience),
        (json!({ "aud": [] }), TokenError::Audience),
        (json!({ "aud": null }), claim("aud")),
        (json!({ "exp": null }), claim("exp")),
        (json!({ "exp": 970 }), TokenError::Expired),
        (json!({ "nbf": 1031 }), TokenError::Early),
        (json!({ "sub": null }), claim("sub")),
        (json!({ "sub": "al\nx" }), claim("sub")),
        (json!({ "realm.roles": ["a", 1] }), claim("realm.roles")),
        (json!({ "realm.roles": vec!["a"; 257] }), TokenError::TooManyGroups),
    ] {
        assert_eq!(with(&changes), Err(error), "{changes}");
    }
}

fn groups(path: &str, changes: &Value) -> Result<Vec<String>, TokenError> {
    let keys = Keys::parse(&json!({ "keys": [jwk(1)] }).to_string()).unwrap();
    let expectations = Expectations { groups_claim: Some(path.to_owned()), ..expectations() };
    expectations.check().unwrap();
    let token = token(&json!({ "alg": "EdDSA" }), changes, by(1));
    Ok(expectations.verify(&token, &keys, NOW)?.groups.iter().map(ToString::to_string).collect())
}

#[test]
fn groups_are_found_in_the_usual_notations_and_others_are_refused_at_the_start() {
    let claims = json!({ "a": { "b": ["x"], "my.app": { "roles": ["x"] } } });
    for path in
        ["a.b", "$.a.b", "$.a.b[*]", "a.my.app.roles", "$['a'][\"my.app\"].roles", "$.[a].[b]"]
    {
        assert_eq!(groups(path, &claims).unwrap(), ["Group:x"], "{path}");
    }
    for path in ["$.", "$..b", "$.a.*", "$.a[*].b", "$.a[0]", "$.a[?(@.b)]", "$['a'", "$['a','b']"]
    {
        let expectations = Expectations { groups_claim: Some(path.to_owned()), ..expectations() };
        assert!(expectations.check().is_err(), "{path}");
    }
}

#[test]
fn only_scopes_are_split_at_blanks_in_every_notation() {
    let claims = json!({ "scope": "a b", "scp": "a b", "team": "a b" });
    for path in ["scope", "scp", "$.scope", "$['scope']", "$.[scp]", "$.scp[*]"] {
        assert_eq!(groups(path, &claims).unwrap(), ["Group:a", "Group:b"], "{path}");
    }
    assert_eq!(groups("$.team", &claims).unwrap(), ["Group:a b"]);
}

#[test]
fn a_token_whose_groups_were_left_out_is_refused() {
    for withheld in [json!({ "_claim_names": { "groups": "src1" } }), json!({ "hasgroups": true })]
    {
        for path in ["groups", "$.groups"] {
            assert_eq!(groups(path, &withheld), Err(TokenError::GroupsWithheld), "{withheld}");
        }
        assert_eq!(groups("roles", &withheld), Ok(Vec::new()));
    }
    assert_eq!(groups("groups", &json!({ "hasgroups": false })), Ok(Vec::new()));
}

#[test]
fn a_modulus_may_be_padded() {
    let mut samples: Value = include_str!("samples.json").parse().unwrap();
    for key in samples["keys"].as_array_mut().unwrap() {
        if let Some(modulus) = key["n"].as_str().map(|it| URL_SAFE_NO_PAD.decode(it).unwrap()) {
            key["n"] = STANDARD.encode([&[0], &modulus[..]].concat()).into();
        }
    }
    let keys = Keys::parse(&samples.to_string()).unwrap();
    assert!(
        expectations().verify(samples["tokens"]["RS256"].as_str().unwrap(), &keys, NOW).is_ok()
    );
}

#[test]
fn only_the_issuers_keys_sign_and_only_with_their_own_algorithm() {
    let signed = |header: Value, sign: &dyn Fn(&[u8]) -> Vec<u8>| {
        verify(&token(&header, &json!({}), sign)).err()
    };
    let mac = |key: Vec<u8>| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
        move |message: &[u8]| hmac::sign(&key, message).as_ref().to_vec()
    };
    let (public, shared) = (mac(pair(1).public_key().as_ref().to_vec()), mac(b"secret".to_vec()));
    use TokenError::{Algorithm, Malformed, Signature, UnknownKey};
    assert_eq!(signed(json!({ "alg": "EdDSA" }), &by(2)), None);
    assert_eq!(signed(json!({ "alg": "none", "kid": "1" }), &|_| Vec::new()), Some(Malformed));
    assert_eq!(signed(json!({ "alg": "EdDSA", "kid": "1" }), &|_| Vec::new()), Some(Signature));
    assert_eq!(signed(json!({ "alg": "HS256", "kid": "1" }), &public), Some(Algorithm));
    assert_eq!(signed(json!({ "alg": "HS256", "kid": "shared" }), &shared), Some(UnknownKey));
    assert_eq!(signed(json!({ "alg": "EdDSA", "kid": "1" }), &by(2)), Some(Signature));
    assert_eq!(signed(json!({ "alg": "EdDSA", "kid": "3" }), &by(3)), Some(UnknownKey));
    assert_eq!(signed(json!({ "alg": "EdDSA", "jwk": jwk(3) }), &by(3)), Some(Signature));
    assert_eq!(signed(json!({ "alg": "EdDSA", "crit": ["x"] }), &by(1)), Some(Malformed));
}

#[test]
fn a_pasted_token_works_or_is_refused_with_the_cause() {
    let token = token(&json!({ "alg": "EdDSA" }), &json!({}), by(1));
    assert!(verify(&format!(" {token}\r\n")).is_ok());
    assert_eq!(verify(&format!("\"{token}\"")), Err(TokenError::Pasted("is enclosed in quotes")));
}

/// The file was made with OpenSSL. It has a token for each algorithm, and the keys that signed them.
#[test]
fn tokens_of_every_algorithm_from_another_library_are_accepted() {
    let text = include_str!("samples.json");
    let (keys, samples) = (Keys::parse(text).unwrap(), text.parse::<Value>().unwrap());
    let tokens = samples["tokens"].as_object().unwrap();
    assert_eq!(tokens.len(), 8);
    for (algorithm, token) in tokens {
        let token = token.as_str().unwrap();
        assert!(expectations().verify(token, &keys, NOW).is_ok(), "{algorithm}");
        let forged = token.replacen("ImFs", "ImJv", 1);
        assert_eq!(expectations().verify(&forged, &keys, NOW), Err(TokenError::Signature));
    }
}
