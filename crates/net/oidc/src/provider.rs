//! The calls to a provider.

use std::time::Duration;

use http::header::CONTENT_TYPE;
use serde::de::{DeserializeOwned, IgnoredAny};
use thalweg_http_client::{Error as HttpError, RequestBuilder};
use thalweg_settings::Secret;
use thalweg_tls::ConnectError;
use tokio::time::{Instant, sleep, timeout};

use crate::answers::{self, Discovery, POLL_INTERVAL, Tokens};
use crate::{Claims, DeviceLogin, Error, Grant, Https, Renewal, TokenKind, Verifier, https};

/// A login takes two calls, and a browser that has not logged in is disconnected after ten seconds (S1).
const CALL_TIME_MAX: Duration = Duration::from_secs(4);

/// A refresh token or a device code may work only once, so giving up on its answer loses the login.
const GRANT_TIME_MAX: Duration = Duration::from_secs(30);

const POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);
const DEVICE_LOGIN_TIME_MAX: Duration = Duration::from_secs(1800);

/// How the provider knows this client, and what the client asks for.
#[derive(Debug, Clone)]
pub struct Registration {
    pub issuer: String,
    pub client_id: String,
    pub client_secret: Option<Secret>,
    /// `openid` is added.
    pub scopes: Vec<String>,
    pub token: TokenKind,
}

#[derive(Debug, Clone)]
pub struct Provider {
    pub registration: Registration,
    pub https: Https,
}

/// A provider that has just named its endpoints.
#[derive(Debug)]
pub struct Discovered<'a> {
    provider: &'a Provider,
    document: Discovery,
}

impl Provider {
    /// Nothing is cached, so a person learns here that the provider is down, and not from a browser's error page.
    pub async fn discover(&self) -> Result<Discovered<'_>, Error> {
        let issuer = &self.registration.issuer;
        let address = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let document: Discovery = call(&address, self.https.0.get(&address), CALL_TIME_MAX).await?;
        Ok(Discovered { provider: self, document: document.checked(issuer, &address)? })
    }

    /// Checks the parameter `iss` of a callback, which is empty if the provider sends none (RFC 9207).
    pub fn check_callback_issuer(&self, named: &str) -> Result<(), Error> {
        let issuer = &self.registration.issuer;
        if named.is_empty() || named == issuer {
            Ok(())
        } else {
            Err(Error::other_issuer(named, issuer))
        }
    }

    fn scope(&self) -> String {
        let others =
            self.registration.scopes.iter().map(String::as_str).filter(|it| *it != "openid");
        ["openid"].into_iter().chain(others).collect::<Vec<_>>().join(" ")
    }
}

impl Discovered<'_> {
    /// Where a browser begins the code flow.
    pub fn authorization_url(
        &self,
        verifier: &Verifier,
        redirect_uri: &str,
    ) -> Result<String, Error> {
        let endpoint = self.document.authorization_endpoint.as_ref();
        let endpoint = endpoint.ok_or(Error::Lacks("endpoint for logins in a browser"))?;
        let query = encode(&[
            ("response_type", "code"),
            ("client_id", &self.provider.registration.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", &self.provider.scope()),
            ("state", &verifier.state()),
            ("nonce", &verifier.nonce()),
            ("code_challenge", &verifier.challenge()),
            ("code_challenge_method", "S256"),
        ]);
        Ok(format!("{endpoint}{}{query}", if endpoint.contains('?') { '&' } else { '?' }))
    }

    /// Ends the code flow.
    pub async fn redeem(
        &self,
        code: &str,
        verifier: &Verifier,
        redirect_uri: &str,
    ) -> Result<Grant, Error> {
        let Registration { issuer, client_id, token, .. } = &self.provider.registration;
        let fields = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", verifier.expose()),
        ];
        let endpoint = &self.document.token_endpoint;
        let tokens: Tokens = self.post(endpoint, &fields, CALL_TIME_MAX).await?;
        let claims = tokens.id_token.as_deref().and_then(Claims::of);
        let claims = claims.ok_or(Error::Lacks("readable ID token in its answer"))?;
        claims.check_id_token(issuer, client_id, &verifier.nonce())?;
        tokens.into_grant(*token)
    }

    /// Begins the device flow. Keycloak demands PKCE here too if the client has it, and other providers ignore it.
    pub async fn begin_device_login(&self, verifier: &Verifier) -> Result<DeviceLogin, Error> {
        let endpoint = self.document.device_authorization_endpoint.as_ref();
        let endpoint = endpoint.ok_or(Error::Lacks("endpoint for the device flow (RFC 8628)"))?;
        let (scope, challenge) = (self.provider.scope(), verifier.challenge());
        let fields =
            [("scope", &*scope), ("code_challenge", &challenge), ("code_challenge_method", "S256")];
        self.post(endpoint, &fields, CALL_TIME_MAX).await
    }

    /// Waits until the person has confirmed or denied the login, or its code has expired. It outlasts an outage of the provider.
    pub async fn await_device_login(
        &self,
        login: &DeviceLogin,
        verifier: &Verifier,
    ) -> Result<Grant, Error> {
        let end = Instant::now() + login.expires_in.unwrap_or(DEVICE_LOGIN_TIME_MAX);
        let mut interval = login.interval.unwrap_or(POLL_INTERVAL).max(POLL_INTERVAL_MIN);
        let fields = [
            ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
            ("device_code", login.device_code.expose()),
            ("code_verifier", verifier.expose()),
        ];
        loop {
            sleep(interval).await;
            let is_late = Instant::now() >= end;
            match self.grant(&fields).await {
                Err(Error::Busy { .. }) => interval += POLL_INTERVAL,
                Err(error) if error.has_code("authorization_pending") => {}
                Err(Error::Unreachable { .. }) if !is_late => {}
                outcome => return outcome?.into_grant(self.provider.registration.token),
            }
            if is_late {
                return Err(Error::refused(
                    "expired_token",
                    "nobody has confirmed the code in time",
                ));
            }
        }
    }

    pub async fn refresh(&self, refresh_token: &str) -> Result<Renewal, Error> {
        let fields = [("grant_type", "refresh_token"), ("refresh_token", refresh_token)];
        Ok(self.grant(&fields).await?.into_renewal(self.provider.registration.token))
    }

    /// Makes a refresh token worthless (RFC 7009).
    pub async fn revoke(&self, refresh_token: &str) -> Result<(), Error> {
        let endpoint = self.document.revocation_endpoint.as_ref();
        let endpoint = endpoint.ok_or(Error::Lacks("endpoint that revokes tokens"))?;
        let fields = [("token", refresh_token), ("token_type_hint", "refresh_token")];
        self.post::<IgnoredAny>(endpoint, &fields, CALL_TIME_MAX).await.map(drop)
    }

    async fn grant(&self, fields: &[(&str, &str)]) -> Result<Tokens, Error> {
        self.post(&self.document.token_endpoint, fields, GRANT_TIME_MAX).await
    }

    /// Adds the client's credentials.
    async fn post<T: DeserializeOwned>(
        &self,
        address: &str,
        fields: &[(&str, &str)],
        time_max: Duration,
    ) -> Result<T, Error> {
        let Registration { client_id, client_secret, .. } = &self.provider.registration;
        let secret = client_secret.as_ref().map(Secret::expose);
        let all = [fields, secret.map(|it| ("client_secret", it)).as_slice()].concat();
        let request = self.provider.https.0.post(address);
        let request = match secret.filter(|_| !self.document.wants_secret_in_form(address)) {
            Some(secret) => {
                // Unlike other users of `Basic`, OAuth encodes both parts first (RFC 6749, section 2.3.1).
                let encoded = |text: &str| {
                    form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>()
                };
                request.basic_auth(encoded(client_id), Some(encoded(secret))).body(encode(fields))
            }
            None => request.body(encode(&[&all[..], &[("client_id", client_id)]].concat())),
        };
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        call(address, request, time_max).await.map_err(|error| without_secrets(error, &all))
    }
}

async fn call<T: DeserializeOwned>(
    address: &str,
    request: RequestBuilder,
    time_max: Duration,
) -> Result<T, Error> {
    let unreachable = |reason| Error::Unreachable { address: address.to_owned(), reason };
    match timeout(time_max, https::send(request)).await {
        Ok(Ok((status, body))) => answers::parse(address, status, &body),
        Ok(Err(HttpError::Tls(ConnectError::Untrusted))) => {
            Err(Error::Untrusted { address: address.to_owned() })
        }
        Ok(Err(error)) => Err(unreachable(error.to_string())),
        Err(_) => Err(unreachable(format!("no answer within {time_max:?}"))),
    }
}

/// Some providers quote the code or the token that they refuse (S8).
pub(crate) fn without_secrets(error: Error, fields: &[(&str, &str)]) -> Error {
    const SECRET_FIELDS: [&str; 6] =
        ["code", "code_verifier", "device_code", "refresh_token", "token", "client_secret"];
    /// The description may have been cut within the secret.
    const START_CHARACTERS: usize = 12;
    let Error::Refused { code, mut description } = error else { return error };
    for (_, secret) in
        fields.iter().filter(|(name, it)| SECRET_FIELDS.contains(name) && !it.is_empty())
    {
        let start: String = secret.chars().take(START_CHARACTERS).collect();
        description.truncate(description.find(&start).unwrap_or(description.len()));
    }
    Error::Refused { code, description }
}

fn encode(fields: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
}
