//! SASL on one connection: which frames it may send now, and the responses to those that authenticate it.
//!
//! ```text
//!            SaslHandshake              a message               done
//!   Idle ─────────────────► Awaiting ─────────────► Checking ────────► Idle, logged in
//!                              ▲─────── challenge ─────┘
//! ```
//!
//! After version 0 of the handshake, messages are bare frames (KIP-43). After version 1, they are in SaslAuthenticate (KIP-152), and the
//! client may reauthenticate to extend its session (KIP-368). Any failure ends the connection.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use thalweg_login::{Authenticator, Exchange, Failure, Login, Step, Stranger};
use thalweg_types::{Caller, ErrorCode};
use tokio::time::Instant;

use super::requests::Question;
use crate::messages::{ApiKey, Response, SaslAuthenticateResponse, SaslHandshakeResponse};

pub(super) struct SaslSession {
    authenticator: Authenticator,
    /// The connection's caller before any authentication.
    connected: Arc<Caller>,
    standing: Standing,
    stage: Stage,
}

enum Standing {
    Stranger(Stranger),
    Known { login: Login, end: Option<Instant> },
}

enum Stage {
    Idle,
    Awaiting {
        exchange: Box<Exchange>,
        is_bare: bool,
    },
    /// A bare message has no question.
    Checking {
        question: Option<Question>,
        step: BoxFuture<'static, Step>,
    },
}

/// What the connection must do after a message has been checked.
pub(super) struct Checked {
    /// `None`: the message was bare, and so is its answer.
    pub(super) question: Option<Question>,
    /// `None` if the client should see only the end of the connection.
    pub(super) response: Option<SaslAuthenticateResponse>,
    /// The caller of the following requests, if it has changed.
    pub(super) caller: Option<Arc<Caller>>,
}

/// A frame that the connection may not send now.
#[derive(Debug, thiserror::Error)]
pub(super) enum Forbidden {
    #[error("the client has not authenticated, and this listener requires SASL")]
    Stranger,
    #[error("the client did not log in in time")]
    Late,
    #[error("the client's session has expired, and it did not log in again")]
    Expired,
}

impl SaslSession {
    pub(super) fn new(
        authenticator: Authenticator,
        connected: Arc<Caller>,
        stranger: Stranger,
    ) -> Self {
        Self {
            authenticator,
            connected,
            standing: Standing::Stranger(stranger),
            stage: Stage::Idle,
        }
    }

    /// The time by which the client must have authenticated. `None` once it has.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match &self.standing {
            Standing::Stranger(stranger) => Some(stranger.deadline()),
            Standing::Known { .. } => None,
        }
    }

    /// Nothing is read during a check, and an unauthenticated client has one request in flight.
    pub(super) fn may_read(&self, is_all_answered: bool) -> bool {
        !matches!(self.stage, Stage::Checking { .. })
            && (is_all_answered || self.deadline().is_none())
    }

    /// Whether the next frame is a message without a request around it.
    pub(super) fn expects_bare_message(&self) -> bool {
        matches!(self.stage, Stage::Awaiting { is_bare: true, .. })
    }

    /// Whether a request may even be decoded (S1). A client whose session has expired may still reauthenticate, because an idle one does so
    /// only before its next request.
    pub(super) fn admit(&self, key: Option<ApiKey>, now: Instant) -> Result<(), Forbidden> {
        match (&self.standing, key) {
            // The connection's timer is not enough: it cannot fire while requests use up each turn of the task.
            (Standing::Stranger(stranger), _) if stranger.deadline() <= now => Err(Forbidden::Late),
            (_, Some(ApiKey::SaslHandshake | ApiKey::SaslAuthenticate))
            | (Standing::Stranger(_), Some(ApiKey::ApiVersions)) => Ok(()),
            (Standing::Stranger(_), _) => Err(Forbidden::Stranger),
            (Standing::Known { end: Some(end), .. }, _) if *end <= now => {
                self.authenticator.count_expired_session();
                Err(Forbidden::Expired)
            }
            (Standing::Known { .. }, _) => Ok(()),
        }
    }

    pub(super) fn handshake(&mut self, mechanism: &str, version: i16) -> SaslHandshakeResponse {
        let earlier = match &self.standing {
            Standing::Known { login, .. } => Some(login),
            Standing::Stranger(_) => None,
        };
        let is_bare = version == 0;
        let code = if !matches!(self.stage, Stage::Idle) || is_bare && earlier.is_some() {
            ErrorCode::IllegalSaslState
        } else {
            match Exchange::begin(&self.authenticator, &self.connected, mechanism, earlier) {
                Ok(exchange) => {
                    self.stage = Stage::Awaiting { exchange: Box::new(exchange), is_bare };
                    ErrorCode::None
                }
                Err(Failure::Changed) => ErrorCode::IllegalSaslState,
                Err(_) => ErrorCode::UnsupportedSaslMechanism,
            }
        };
        let offered = self.authenticator.mechanisms(&self.connected);
        let mechanisms = offered.map(|mechanism| mechanism.name().into()).collect();
        SaslHandshakeResponse { error_code: code.code(), mechanisms }
    }

    /// Begins to check a message. False if no handshake came before it.
    pub(super) fn check(&mut self, question: Option<Question>, message: Bytes) -> bool {
        let Stage::Awaiting { exchange, .. } = std::mem::replace(&mut self.stage, Stage::Idle)
        else {
            return false;
        };
        let step = Box::pin(async move { exchange.step(&message).await });
        self.stage = Stage::Checking { question, step };
        true
    }

    /// Pending also while nothing is being checked.
    pub(super) fn poll_check(&mut self, context: &mut Context<'_>) -> Poll<Checked> {
        let Stage::Checking { question, step } = &mut self.stage else { return Poll::Pending };
        let (question, step) = (*question, ready!(step.as_mut().poll(context)));
        self.stage = Stage::Idle;
        let mut caller = None;
        let response = match step {
            Step::Continue(exchange, challenge) => {
                let (exchange, is_bare) = (Box::new(exchange), question.is_none());
                self.stage = Stage::Awaiting { exchange, is_bare };
                Some(SaslAuthenticateResponse {
                    auth_bytes: challenge.into(),
                    ..Default::default()
                })
            }
            Step::Done(login, answer) => {
                let identity = login.identity.clone();
                caller = Some(Arc::new(Caller { identity, ..Caller::clone(&self.connected) }));
                let (session_lifetime_ms, auth_bytes) = (self.begin(login), answer.into());
                Some(SaslAuthenticateResponse {
                    auth_bytes,
                    session_lifetime_ms,
                    ..Default::default()
                })
            }
            // Clients give up after a failed authentication, but retry after a closed connection.
            Step::Failed(Failure::Unavailable(_)) => None,
            Step::Failed(failure) => {
                question.map(|_| failed(ErrorCode::SaslAuthenticationFailed, &failure.to_string()))
            }
        };
        Poll::Ready(Checked { question, response, caller })
    }

    /// Returns the session's length in milliseconds, or 0 if it has no end.
    fn begin(&mut self, login: Login) -> i64 {
        let left = self.authenticator.time_left(&login.identity);
        let end = left.and_then(|left| Instant::now().checked_add(left));
        self.standing = Standing::Known { login, end };
        // Clients turn it into nanoseconds, which must not overflow.
        left.map_or(0, |left| left.as_millis().clamp(1, LIFETIME_MS_MAX) as i64)
    }
}

/// A year.
const LIFETIME_MS_MAX: u128 = 365 * 24 * 3600 * 1000;

/// The response to a SASL request that is not allowed here. Clients report it as a failed authentication, whereas they would retry
/// indefinitely after a closed connection.
pub(super) fn illegal(key: ApiKey, reason: &str) -> Response {
    let code = ErrorCode::IllegalSaslState;
    match key {
        ApiKey::SaslHandshake => {
            SaslHandshakeResponse { error_code: code.code(), mechanisms: Vec::new() }.into()
        }
        _ => failed(code, reason).into(),
    }
}

fn failed(code: ErrorCode, reason: &str) -> SaslAuthenticateResponse {
    let (error_code, error_message) = (code.code(), Some(reason.to_owned().into()));
    SaslAuthenticateResponse { error_code, error_message, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use thalweg_env::SystemClock;
    use thalweg_login::{Options, Policy};

    use super::*;

    #[test]
    fn a_stranger_that_never_stops_sending_is_refused_at_its_deadline() {
        let authenticator = Authenticator::new(Options::default(), Arc::new(SystemClock::new()));
        let policy = Policy::new(authenticator.clone()).with_login(4);
        let stranger = policy.admit(None).unwrap().unwrap();
        let deadline = stranger.deadline();
        let session = SaslSession::new(authenticator, Arc::new(Caller::local()), stranger);
        for key in [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate] {
            assert!(session.admit(Some(key), deadline - Duration::from_millis(1)).is_ok());
            assert!(matches!(session.admit(Some(key), deadline), Err(Forbidden::Late)));
        }
    }
}
