//! Authentication: PLAIN (RFC 4616), SCRAM and OAUTHBEARER (RFC 7628) inside SaslAuthenticate.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use thalweg_kafka_codec::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use thalweg_types::{ErrorCode, ScramMechanism};
use tokio::time::Instant;

use super::scram::Scram;
use crate::cluster::{Handshake, random};
use crate::settings::{ClientSettings, Mechanism, Secret, invalid, trim};
use crate::{Error, ErrorKind, Operation};

/// A longer session counts as this long.
const SESSION_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// A bearer token for OAUTHBEARER. `Debug` does not show it.
#[derive(Debug, Clone)]
pub struct Token {
    value: Secret,
    extensions: Vec<(String, String)>,
}

pub(crate) type TokenProvider = Arc<
    dyn Fn() -> BoxFuture<'static, Result<Token, Box<dyn std::error::Error + Send + Sync>>>
        + Send
        + Sync,
>;

pub(super) struct Login {
    mechanism: Mechanism,
    proof: Proof,
}

enum Proof {
    Plain { user: String, password: Secret },
    Scram(Scram),
    Token(TokenProvider),
}

impl Token {
    /// Space, quotes and a leading `Bearer` around `token` are dropped.
    pub fn new(token: &str) -> Self {
        let token = trim(token).trim_matches(['"', '\'']);
        let token = token.strip_prefix("Bearer ").unwrap_or(token);
        Self { value: Secret::new(token.trim().to_owned()), extensions: Vec::new() }
    }

    /// Adds a SASL extension, which some hosted clusters require (KIP-342).
    #[must_use]
    pub fn extension(mut self, name: &str, value: &str) -> Self {
        self.extensions.push((name.to_owned(), value.to_owned()));
        self
    }

    fn message(&self) -> Result<String, Error> {
        let token = self.value.expose();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(refusal("the token is empty, or has space or characters outside ASCII"));
        }
        let mut message = format!("n,,\x01auth=Bearer {token}\x01");
        for (name, value) in &self.extensions {
            let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
            if !is_name || name == "auth" || value.contains(char::is_control) {
                return Err(refusal(format_args!("the token's extension {name:?} is malformed")));
            }
            message.extend([name, "=", value, "\x01"]);
        }
        message.push('\x01');
        Ok(message)
    }
}

impl Login {
    pub(super) fn new(
        settings: &ClientSettings,
        tokens: Option<TokenProvider>,
    ) -> Result<Option<Self>, Error> {
        let ClientSettings { protocol, mechanism, user, password, .. } = settings;
        if !protocol.has_sasl() {
            if mechanism.is_none() && user.is_none() && password.is_none() && tokens.is_none() {
                return Ok(None);
            }
            return Err(invalid(format!(
                "credentials are set, but {protocol} has no login: set security.protocol to SASL_SSL"
            )));
        }
        let usual = if tokens.is_some() { Mechanism::OAuthBearer } else { Mechanism::ScramSha512 };
        let mechanism = mechanism.unwrap_or(usual);
        let proof = match (mechanism, tokens, user.clone().zip(password.clone())) {
            (Mechanism::OAuthBearer, Some(tokens), _) => Proof::Token(tokens),
            (Mechanism::OAuthBearer, None, _) => {
                return Err(invalid("OAUTHBEARER needs a token provider"));
            }
            (_, Some(_), _) => return Err(invalid(format!("{mechanism} takes no token provider"))),
            (_, _, None) => {
                return Err(invalid(format!("{mechanism} needs sasl.username and sasl.password")));
            }
            (_, _, Some((user, password)))
                if user.contains('\0') || password.expose().contains('\0') =>
            {
                return Err(invalid("the user or password has a NUL: was it saved as UTF-16?"));
            }
            (Mechanism::Plain, _, Some((user, password))) => Proof::Plain { user, password },
            (Mechanism::ScramSha256, _, Some((user, password))) => {
                Proof::Scram(Scram::new(ScramMechanism::Sha256, &user, password))
            }
            (Mechanism::ScramSha512, _, Some((user, password))) => {
                Proof::Scram(Scram::new(ScramMechanism::Sha512, &user, password))
            }
        };
        Ok(Some(Self { mechanism, proof }))
    }

    /// Authenticates, and returns when to repeat that: after 85 to 95 % of the session, so that connections do not all renew at once.
    pub(super) async fn run(&self, mut server: Handshake<'_>) -> Result<Option<Instant>, Error> {
        self.name_mechanism(&mut server).await?;
        let began = Instant::now();
        let last = match &self.proof {
            Proof::Plain { user, password } => {
                step(&mut server, format!("\0{user}\0{}", password.expose())).await?
            }
            Proof::Scram(scram) => {
                let first = scram.begin()?;
                let challenge = step(&mut server, first.message()).await?;
                let second = scram.prove(&first, &challenge.auth_bytes)?;
                let last = step(&mut server, second.message()).await?;
                second.verify(&last.auth_bytes)?;
                last
            }
            Proof::Token(provide) => present_token(&mut server, provide).await?,
        };
        let session = u64::try_from(last.session_lifetime_ms).ok().filter(|ms| *ms > 0);
        Ok(session.map(|ms| {
            let share = 0.85 + (random() % 100) as f64 / 1000.0;
            began + Duration::from_millis(ms).min(SESSION_MAX).mul_f64(share)
        }))
    }

    async fn name_mechanism(&self, server: &mut Handshake<'_>) -> Result<(), Error> {
        let request = SaslHandshakeRequest { mechanism: self.mechanism.to_string().into() };
        let response = server.call(request).await?;
        Error::check(Operation::Connect, response.error_code, None).map_err(|error| {
            let offered: Vec<&str> = response.mechanisms.iter().map(|name| name.as_str()).collect();
            if offered.is_empty() || error.code == Some(ErrorCode::IllegalSaslState) {
                return error.because("this listener has no SASL");
            }
            error.because(format_args!("set sasl.mechanism to one of {}", offered.join(", ")))
        })
    }
}

async fn present_token(
    server: &mut Handshake<'_>,
    provide: &TokenProvider,
) -> Result<SaslAuthenticateResponse, Error> {
    let token = provide().await.map_err(|cause| {
        // The token's issuer may be back in a moment.
        let mut error = refusal("the token provider failed").caused_by(cause);
        error.retriable = true;
        error
    })?;
    let response = step(server, token.message()?).await?;
    if response.auth_bytes.is_empty() {
        return Ok(response);
    }
    // The server has described an error. It fails the exchange once the client acknowledges that.
    let described = String::from_utf8_lossy(&response.auth_bytes);
    Err(match step(server, "\x01".to_owned()).await {
        Err(error) if error.code.is_some() => error,
        _ => refusal(format_args!("the server rejected the token: {described:.200}")),
    })
}

async fn step(
    server: &mut Handshake<'_>,
    message: String,
) -> Result<SaslAuthenticateResponse, Error> {
    let auth_bytes = Bytes::from_owner(zeroize::Zeroizing::new(message.into_bytes()));
    let response = server.call(SaslAuthenticateRequest { auth_bytes }).await?;
    Error::check(Operation::Connect, response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

pub(super) fn refusal(reason: impl fmt::Display) -> Error {
    Error::new(Operation::Connect, ErrorKind::Authentication, reason.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pasted_token_is_cleaned_and_hidden() {
        let token = Token::new("\"Bearer a.b.c\"\r\n").extension("pool", "p1");
        assert_eq!(token.message().unwrap(), "n,,\x01auth=Bearer a.b.c\x01pool=p1\x01\x01");
        assert!(!format!("{token:?}").contains("a.b.c"));
    }

    #[test]
    fn a_token_cannot_break_out_of_its_message() {
        for token in [Token::new(""), Token::new("a\x01b"), Token::new("a").extension("auth", "x")]
        {
            assert_eq!(token.message().unwrap_err().kind, ErrorKind::Authentication);
        }
    }
}
