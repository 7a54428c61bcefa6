//! What a token says, without a look at its signature.
//!
//! That is enough only for a token that has come from the provider's own endpoint, over TLS (OpenID Connect Core, section 3.1.3.7). Nobody gets an
//! identity from here: `auth` checks the token that becomes a session.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use serde_json::{Map, Value};
use thalweg_auth::token::{Expectations, TokenError};
use thalweg_types::Timestamp;

use crate::Error;
use crate::error::shown;

#[derive(Debug)]
pub struct Claims(Map<String, Value>);

impl Claims {
    /// `None` unless `token` has the form of a signed JSON Web Token.
    pub fn of(token: &str) -> Option<Self> {
        let [_, payload, _] = token.split('.').collect::<Vec<_>>()[..] else { return None };
        serde_json::from_slice(&BASE64.decode(payload).ok()?).ok().map(Self)
    }

    /// A claim's value for a message.
    pub fn shown(&self, claim: &str) -> String {
        self.0.get(claim).map_or_else(|| "missing".to_owned(), |value| shown(&value.to_string()))
    }

    /// The claim that has caused `error`, what it holds, and the setting that it was compared with. `None` if no claim is to blame.
    pub fn explain(
        &self,
        error: &TokenError,
        expected: &Expectations,
        now: Timestamp,
    ) -> Option<String> {
        let compared = |claim, setting, value: &str| {
            format!("its `{claim}` is {}, but sasl.token.{setting} is {value:?}", self.shown(claim))
        };
        let timed = |claim| {
            let (time, now) = (self.shown(claim), now.0 / 1000);
            let skew_ms = expected.clock_skew_ms;
            format!(
                "its `{claim}` is {time}, this gateway's clock says {now}, and sasl.token.clock_skew_ms is {skew_ms}"
            )
        };
        Some(match error {
            TokenError::Issuer => compared("iss", "issuer", &expected.issuer),
            TokenError::Audience => compared("aud", "audience", &expected.audience.join(",")),
            TokenError::Expired => timed("exp"),
            TokenError::Early => timed("nbf"),
            TokenError::Claim(claim) => {
                let setting = match claim.as_str() {
                    _ if *claim == expected.name_claim => "name_claim",
                    _ if Some(claim) == expected.groups_claim.as_ref() => "groups_claim",
                    "aud" => "audience",
                    "iss" => "issuer",
                    _ => return None,
                };
                let names =
                    shown(&self.0.keys().map(String::as_str).collect::<Vec<_>>().join(", "));
                format!("sasl.token.{setting} needs it, and the token has {names}")
            }
            _ => return None,
        })
    }

    pub(crate) fn lifetime_seconds(&self) -> Option<f64> {
        Some(self.0.get("exp")?.as_f64()? - self.0.get("iat")?.as_f64()?)
    }

    /// Whether this ID token answers the login with `nonce`. Its expiry is not checked, because the nonce proves that it is new.
    pub(crate) fn check_id_token(
        &self,
        issuer: &str,
        client_id: &str,
        nonce: &str,
    ) -> Result<(), Error> {
        let is = |claim, value: &str| self.0.get(claim).is_some_and(|it| it == value);
        let audiences = self.0.get("aud").and_then(Value::as_array);
        let is_for_client = is("aud", client_id)
            || audiences.is_some_and(|all| all.iter().any(|it| it == client_id));
        let (claim, expected) = if !is("iss", issuer) {
            ("iss", format!("sasl.token.issuer is {issuer:?}"))
        } else if !is_for_client {
            ("aud", format!("gateway.sso.client_id is {client_id:?}"))
        } else if self.0.contains_key("azp") && !is("azp", client_id) {
            ("azp", format!("gateway.sso.client_id is {client_id:?}"))
        } else if !is("nonce", nonce) {
            ("nonce", "this browser's login has another".to_owned())
        } else {
            return Ok(());
        };
        Err(Error::IdToken { claim, found: self.shown(claim), expected })
    }
}
