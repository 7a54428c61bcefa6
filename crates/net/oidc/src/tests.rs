//! Answers that the real providers of the other tests do not give.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use http::StatusCode;
use serde_json::{Value, json};

use crate::answers::{Discovery, Tokens, parse};
use crate::provider::without_secrets;
use crate::{Claims, DeviceLogin, Error, TokenKind, Verifier};

const ISSUER: &str = "https://login.example";

fn token(claims: &Value) -> String {
    format!("e30.{}.c2ln", BASE64.encode(claims.to_string()))
}

fn answer<T: serde::de::DeserializeOwned>(json: &Value) -> Result<T, Error> {
    parse(ISSUER, StatusCode::OK, &json.to_string())
}

#[test]
fn nothing_in_a_url_reveals_the_verifier_or_repeats_another_value() {
    let verifier = Verifier::random();
    let mut all = vec![
        verifier.expose().to_owned(),
        verifier.state(),
        verifier.nonce(),
        verifier.challenge(),
    ];
    all.sort();
    all.dedup();
    assert_eq!(all.len(), 4);
    assert_eq!(Verifier::parse(verifier.expose()).unwrap().state(), verifier.state());
    assert!(Verifier::parse("").is_none() && Verifier::parse("c2hvcnQ").is_none());
    assert!(!format!("{verifier:?}").contains(verifier.expose()));
}

#[test]
fn a_discovery_document_must_name_the_issuer_and_only_https_endpoints() {
    let check = |issuer: &str, endpoint: &str| {
        let document = json!({ "issuer": issuer, "token_endpoint": ISSUER, "authorization_endpoint": endpoint });
        answer::<Discovery>(&document)?.checked(ISSUER, ISSUER).map(drop)
    };
    assert_eq!(check(ISSUER, "https://other.example/auth?tenant=1"), Ok(()));
    assert!(matches!(check("https://login.example/", ISSUER), Err(Error::OtherIssuer { .. })));
    for endpoint in
        ["http://login.example/auth", "javascript:x", "https://a:b@login.example", "/auth"]
    {
        assert!(matches!(check(ISSUER, endpoint), Err(Error::Unusable { .. })), "{endpoint}");
    }
}

#[test]
fn an_id_token_must_be_for_this_client_and_this_login() {
    let blamed = |name: &str, value: Value| {
        let mut claims = json!({ "iss": ISSUER, "aud": "console", "nonce": "n" });
        claims[name] = value;
        match Claims::of(&token(&claims)).unwrap().check_id_token(ISSUER, "console", "n") {
            Err(Error::IdToken { claim, .. }) => Some(claim),
            other => other.map(|()| None).unwrap(),
        }
    };
    assert_eq!(blamed("aud", json!(["other", "console"])), None);
    assert_eq!(blamed("azp", json!("console")), None);
    for name in ["iss", "aud", "azp", "nonce"] {
        for value in [json!("other"), json!(["other"]), json!(null)] {
            assert_eq!(blamed(name, value), Some(name));
        }
    }
}

#[test]
fn a_token_lasts_no_longer_than_it_says_itself_or_the_provider_does() {
    let lifetime = |kind, expires_in: Value| {
        let id_token = token(&json!({ "iat": 100, "exp": 160 }));
        let tokens =
            json!({ "access_token": "opaque", "id_token": id_token, "expires_in": expires_in });
        answer::<Tokens>(&tokens).unwrap().into_grant(kind).unwrap().lifetime.map(|it| it.as_secs())
    };
    assert_eq!(lifetime(TokenKind::Id, json!(300)), Some(60));
    assert_eq!(lifetime(TokenKind::Id, json!(10)), Some(10), "`iat` is dated back");
    assert_eq!(lifetime(TokenKind::Id, json!(0)), Some(60));
    assert_eq!(lifetime(TokenKind::Access, json!("300")), Some(300));
    assert_eq!(lifetime(TokenKind::Access, json!(-1)), Some(0));
    assert_eq!(lifetime(TokenKind::Access, json!(null)), None);
    assert!(lifetime(TokenKind::Access, json!(1e300)).is_some());
}

#[test]
fn a_device_login_prints_no_control_characters() {
    let codes = json!({ "device_code": "d", "user_code": "AB\u{1b}CD", "verification_url": ISSUER, "interval": 2 });
    let login: DeviceLogin = answer(&codes).unwrap();
    assert_eq!((&*login.user_code, login.interval), ("ABCD", Some(Duration::from_secs(2))));
}

#[test]
fn a_device_login_may_name_its_address_twice_but_must_name_it() {
    let mut codes = json!({ "device_code": "d", "user_code": "ABCD" });
    assert!(matches!(answer::<DeviceLogin>(&codes), Err(Error::Unusable { .. })));
    codes["verification_url"] = json!("https://old.example");
    codes["verification_uri"] = json!(ISSUER);
    assert_eq!(answer::<DeviceLogin>(&codes).unwrap().verification_uri, ISSUER);
}

#[test]
fn a_provider_slows_its_client_down_by_the_status_or_by_the_code() {
    let slow_down = r#"{"error": "slow_down"}"#;
    for (status, body) in [(400, slow_down), (429, slow_down), (503, slow_down), (429, "")] {
        let parsed = parse::<Tokens>(ISSUER, StatusCode::from_u16(status).unwrap(), body);
        assert!(matches!(parsed, Err(Error::Busy { .. })), "{status} {body}");
    }
}

#[test]
fn no_error_repeats_a_token() {
    let secret = "a-refresh-token-that-must-stay-secret";
    let misshapen = answer::<Tokens>(&json!(secret)).err().unwrap();
    assert!(!misshapen.to_string().contains(secret), "{misshapen}");
    let quoting = Error::refused("invalid_grant", &format!("Invalid token: {secret}"));
    let told = without_secrets(quoting, &[("grant_type", "token"), ("refresh_token", secret)]);
    assert_eq!(told.to_string(), "the provider has refused with invalid_grant: Invalid token: ");
}
