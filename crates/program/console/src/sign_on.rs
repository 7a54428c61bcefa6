//! Single sign-on: OpenID Connect's code flow with PKCE, which ends in an ordinary session with a token.
//!
//! ```text
//!  /login/provider ─► the provider ─► /login/callback ─► the page that was asked for
//! ```
//!
//! A gateway stores nothing. The login's verifier and that page travel in a cookie, so any gateway can finish what another has begun. No refresh
//! token is kept, because the session's key may be no secret. When a token has expired, the browser goes through the provider again.

use axum::response::{IntoResponse as _, Response};
use http::{HeaderMap, StatusCode, header};
use thalweg_auth::token::TokenError;
use thalweg_login::Failure;
use thalweg_oidc::{Error, Provider, TokenKind, Verifier};
use thalweg_types::{Identity, Timestamp};
use tokio::sync::SemaphorePermit;

use crate::identity::{self, Credential};
use crate::pages::login;
use crate::problem::Problem;
use crate::route::Route;
use crate::server::{self, with_cookies};
use crate::session::{PART_BYTES_MAX, SessionKey, claimed_end};
use crate::visit::Visit;
use crate::{cookies, handover};

/// After so many logins in a row without a page that has accepted the session, a message ends the loop.
const UNUSED_LOGINS_MAX: u8 = 3;

/// Tokens that end this close together come from windows that have renewed at the same time.
const SAME_RENEWAL_MS_MAX: i64 = 10_000;

const ASK: &str = "Try again. If that fails too, show this message to an administrator.";

/// The identity provider at which people log in.
#[derive(Debug)]
pub struct SignOn {
    pub provider: Provider,
    /// Without a slash at its end. It never comes from a request, because a proxy changes the scheme and the host.
    pub console_url: String,
}

impl SignOn {
    /// It names the console's own host, because the login's cookie must be there when the browser returns.
    pub(crate) fn link(&self, next: &str) -> String {
        format!("{}{}", self.console_url, Route::SignOn.address().with("next", next))
    }

    /// The provider's host.
    pub(crate) fn name(&self) -> &str {
        self.provider.registration.issuer.split('/').nth(2).unwrap_or_default()
    }

    /// Sends the browser to the provider.
    pub(crate) async fn begin(&self, visit: &Visit, headers: &HeaderMap) -> Response {
        let guard = &visit.shared.guard;
        if visit.unused_logins >= Some(UNUSED_LOGINS_MAX) {
            let cause = match &visit.credential {
                Credential::EndedSession(failure) => failure.to_string(),
                _ => "the browser does not send its cookie".to_owned(),
            };
            let what = format!(
                "the provider has logged you in, but the session is refused again and again: {cause}"
            );
            let problem = Problem::new(StatusCode::FORBIDDEN, what, ASK);
            return with_cookies(
                [cookies::set_unused_logins(None, guard)],
                failed(visit, &problem),
            );
        }
        let verifier = Verifier::random();
        let url = async {
            let _turn = turn(visit)?;
            let url =
                self.provider.discover().await?.authorization_url(&verifier, &self.callback_url());
            Ok::<_, Problem>(url?)
        };
        match url.await {
            Ok(url) => {
                let next = login::next(visit.text("next"));
                let set = cookies::begin_login(&verifier, &next, headers, guard);
                with_cookies(
                    set,
                    (StatusCode::SEE_OTHER, [(header::LOCATION, url)]).into_response(),
                )
            }
            Err(problem) => failed(visit, &problem),
        }
    }

    /// Answers the browser's return from the provider.
    pub(crate) async fn finish(&self, visit: &Visit, headers: &HeaderMap) -> Response {
        let guard = &visit.shared.guard;
        // A forged callback changes nothing, not even the logins that this browser has begun.
        let Some((verifier, next)) = cookies::login(visit.text("state"), headers, guard) else {
            let what = "this browser has not begun the login with this state, or that login is finished or over ten minutes old";
            let advice = "Allow cookies, and log in again.";
            return failed(visit, &Problem::new(StatusCode::FORBIDDEN, what, advice));
        };
        let used = cookies::end_login(&verifier, guard);
        match self.session(visit, &verifier, continued_end(visit, headers)).await {
            Ok(session) => {
                let count = visit.unused_logins.unwrap_or(0).saturating_add(1);
                let set = [used, cookies::set_unused_logins(Some(count), guard)];
                let next = login::next(&next);
                let response = match session {
                    Some(session) => handover::begin(visit, &session, &next),
                    None => server::redirect(&next),
                };
                with_cookies(set, response)
            }
            Err(problem) => {
                let visit =
                    Visit { address: Route::Login.address().with("next", next), ..visit.clone() };
                with_cookies(
                    [used, cookies::set_unused_logins(None, guard)],
                    failed(&visit, &problem),
                )
            }
        }
    }

    /// `None` if the browser keeps the session that it has.
    async fn session(
        &self,
        visit: &Visit,
        verifier: &Verifier,
        end: Option<Timestamp>,
    ) -> Result<Option<String>, Problem> {
        self.provider.check_callback_issuer(visit.text("iss"))?;
        if !visit.text("error").is_empty() {
            return Err(Error::refused(visit.text("error"), visit.text("error_description")).into());
        }
        let grant = {
            let _turn = turn(visit)?;
            let provider = self.provider.discover().await?;
            provider.redeem(visit.text("code"), verifier, &self.callback_url()).await?
        };
        let (parts, token) = (&visit.shared.parts, grant.token.expose());
        let ticket = parts.authenticator.ticket_for_token(&visit.caller, token).await;
        let ticket = ticket.map_err(|failure| {
            let advice = match (&failure, self.provider.registration.token) {
                (Failure::Token(TokenError::Malformed), TokenKind::Access) => {
                    "An administrator must have the provider issue access tokens as JWTs, or set gateway.sso.token to id."
                }
                _ => ASK,
            };
            Problem::new(StatusCode::FORBIDDEN, identity::refusal(parts, token, &failure), advice)
        })?;
        let session = login::seal(visit, &ticket, end)?;
        // A browser has no session during a handover in parts. Windows that renew at the same time would take it from each other without end.
        if session.len() > PART_BYTES_MAX && matches!(visit.credential, Credential::Session(_)) {
            let new = parts.authenticator.redeem(&visit.caller, &ticket).await;
            if new.is_ok_and(|new| is_as_good(&visit.caller.identity, &new)) {
                return Ok(None);
            }
        }
        Ok(Some(session))
    }

    fn callback_url(&self) -> String {
        format!("{}{}", self.console_url, Route::Callback.path())
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::Unreachable { .. } | Error::Busy { .. } => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::FORBIDDEN,
        };
        let advice = match &error {
            Error::Untrusted { .. } => "An administrator must name its CA in sasl.token.ca_file.",
            Error::OtherIssuer { .. } => "An administrator must check sasl.token.issuer.",
            Error::Refused { code, .. } if code == "invalid_scope" => {
                "An administrator must correct gateway.sso.scopes."
            }
            _ if error.blames_client() => {
                "An administrator must correct gateway.sso.client_id or gateway.sso.client_secret."
            }
            _ => ASK,
        };
        Self::new(status, error.to_string(), advice)
    }
}

/// A new token continues the browser's session. Otherwise windows that renew it at the same time would each get their own, and a logout
/// would end only one.
fn continued_end(visit: &Visit, headers: &HeaderMap) -> Option<Timestamp> {
    let (parts, session) = (&visit.shared.parts, cookies::session(headers, &visit.shared.guard));
    match visit.credential {
        Credential::Session(end) => Some(end),
        Credential::EndedSession(Failure::Token(TokenError::Expired)) => {
            SessionKey::of(&parts.feed).open(&session, parts.clock.now()).map(|(_, end)| end)
        }
        // Another window may be in the middle of its handover.
        Credential::EndedSession(Failure::Malformed(_)) => claimed_end(&session, parts.clock.now()),
        _ => None,
    }
}

fn is_as_good(held: &Identity, new: &Identity) -> bool {
    let gain_ms = new.end.zip(held.end).map(|(new, held)| new.ms_since(held));
    (&held.principal, &held.groups) == (&new.principal, &new.groups)
        && gain_ms.is_some_and(|ms| (0..=SAME_RENEWAL_MS_MAX).contains(&ms))
}

fn turn(visit: &Visit) -> Result<SemaphorePermit<'_>, Problem> {
    visit.shared.sign_ons.try_acquire().map_err(|_| {
        let what = "too many logins are waiting for the provider";
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, what, "Try again in a moment.")
    })
}

fn failed(visit: &Visit, problem: &Problem) -> Response {
    server::page(visit, &login::form(visit, Some(problem)))
}
