//! What a provider answers: its discovery document, tokens, and the codes of a login on another device.

use std::time::Duration;

use http::StatusCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use thalweg_settings::Secret;

use crate::error::shown;
use crate::{Claims, Error, Https};

/// The default of RFC 8628, and what each `slow_down` adds.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// No number from a provider is believed beyond this, so that sums of times cannot overflow.
const SECONDS_MAX: f64 = 10.0 * 365.0 * 86_400.0;

/// Which token is shown to the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TokenKind {
    #[default]
    Access,
    Id,
}

/// The result of a login or of a refresh.
#[derive(Debug)]
pub struct Grant {
    /// Of the registration's [`TokenKind`].
    pub token: Secret,
    pub refresh_token: Option<Secret>,
    /// `None` if neither the token nor the provider says it.
    pub lifetime: Option<Duration>,
}

/// The answer to a refresh.
#[derive(Debug)]
pub enum Renewal {
    Granted(Grant),
    /// It lacks the wanted token, as it may if that is the ID token (OpenID Connect Core, section 12.2). The old refresh token may be spent all the same.
    Lacking {
        refresh_token: Option<Secret>,
        error: Error,
    },
}

/// A login that waits for a person at another device.
#[derive(Debug, Deserialize)]
pub struct DeviceLogin {
    #[serde(deserialize_with = "secret")]
    pub(crate) device_code: Secret,
    #[serde(deserialize_with = "printable")]
    pub user_code: String,
    #[serde(flatten, deserialize_with = "verification_address")]
    pub verification_uri: String,
    #[serde(default, deserialize_with = "seconds")]
    pub(crate) expires_in: Option<Duration>,
    #[serde(default, deserialize_with = "seconds")]
    pub(crate) interval: Option<Duration>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Discovery {
    issuer: String,
    pub(crate) authorization_endpoint: Option<String>,
    pub(crate) token_endpoint: String,
    pub(crate) device_authorization_endpoint: Option<String>,
    pub(crate) revocation_endpoint: Option<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

#[derive(Deserialize)]
pub(crate) struct Tokens {
    access_token: Option<String>,
    pub(crate) id_token: Option<String>,
    refresh_token: Option<String>,
    #[serde(default, deserialize_with = "seconds")]
    expires_in: Option<Duration>,
}

impl Discovery {
    /// A document that names another issuer could send people and codes anywhere (OpenID Connect Discovery, section 4.3).
    pub(crate) fn checked(self, issuer: &str, address: &str) -> Result<Self, Error> {
        if self.issuer != issuer {
            return Err(Error::other_issuer(&self.issuer, issuer));
        }
        let optional = [
            &self.authorization_endpoint,
            &self.device_authorization_endpoint,
            &self.revocation_endpoint,
        ];
        if !optional
            .into_iter()
            .flatten()
            .chain([&self.token_endpoint])
            .all(|it| Https::is_address(it))
        {
            return Err(unusable(address, "it names an endpoint that is no https address"));
        }
        Ok(self)
    }

    /// Otherwise the secret goes into the header, which is the standard's default. But when a device login begins, Dex reads only the form.
    pub(crate) fn wants_secret_in_form(&self, endpoint: &str) -> bool {
        let has =
            |name: &str| self.token_endpoint_auth_methods_supported.iter().any(|it| it == name);
        let begins_device_login = self.device_authorization_endpoint.as_deref() == Some(endpoint);
        has("client_secret_post") && (begins_device_login || !has("client_secret_basic"))
    }
}

impl Tokens {
    pub(crate) fn into_grant(self, kind: TokenKind) -> Result<Grant, Error> {
        match self.into_renewal(kind) {
            Renewal::Granted(grant) => Ok(grant),
            Renewal::Lacking { error, .. } => Err(error),
        }
    }

    pub(crate) fn into_renewal(self, kind: TokenKind) -> Renewal {
        let (token, lacking) = match kind {
            TokenKind::Access => (self.access_token, "access token in its answer"),
            TokenKind::Id => (self.id_token, "ID token in its answer"),
        };
        let secret = |text: String| Secret::new(&text).ok();
        let refresh_token = self.refresh_token.and_then(secret);
        let Some(token) = token.and_then(secret) else {
            return Renewal::Lacking { refresh_token, error: Error::Lacks(lacking) };
        };
        // A token can overstate its lifetime, because Entra ID dates `iat` back. An `expires_in` of 0 can stand for "unknown".
        let own = Claims::of(token.expose()).and_then(|claims| claims.lifetime_seconds());
        let told = self.expires_in.filter(|it| own.is_none() || !it.is_zero());
        let lifetime = own.map(duration).into_iter().chain(told).min();
        Renewal::Granted(Grant { token, refresh_token, lifetime })
    }
}

/// The parser's own message is left out, because it can quote a token.
pub(crate) fn parse<T: DeserializeOwned>(
    address: &str,
    status: StatusCode,
    body: &str,
) -> Result<T, Error> {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let answered = || format!("it answered {status}");
    if status == StatusCode::TOO_MANY_REQUESTS || json["error"] == "slow_down" {
        return Err(Error::Busy { address: address.to_owned() });
    }
    if status.is_server_error() {
        return Err(Error::Unreachable { address: address.to_owned(), reason: answered() });
    }
    if let Some(code) = json["error"].as_str() {
        return Err(Error::refused(code, json["error_description"].as_str().unwrap_or_default()));
    }
    if !status.is_success() {
        return Err(unusable(address, &answered()));
    }
    T::deserialize(json)
        .map_err(|_| unusable(address, "it is not the JSON that OpenID Connect prescribes"))
}

fn unusable(address: &str, reason: &str) -> Error {
    Error::Unusable { address: address.to_owned(), reason: reason.to_owned() }
}

fn duration(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds.min(SECONDS_MAX)).unwrap_or_default()
}

/// Some providers send numbers as text.
fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    Ok(value.as_f64().or_else(|| value.as_str()?.parse().ok()).map(duration))
}

fn secret<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Secret, D::Error> {
    Secret::new(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

fn printable<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    String::deserialize(deserializer).map(|text| shown(&text))
}

/// A draft of RFC 8628 had another name for it. Google sends that one, and AD FS sends both.
fn verification_address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let fields = Value::deserialize(deserializer)?;
    let address =
        fields["verification_uri"].as_str().or_else(|| fields["verification_url"].as_str());
    address.map(shown).ok_or_else(|| serde::de::Error::missing_field("verification_uri"))
}
