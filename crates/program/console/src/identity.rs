//! Who has sent a request: the bearer of a login proxy's token, or else the user of the session, or else of the connection's certificate.

use http::{HeaderMap, HeaderValue, StatusCode, header};
use thalweg_login::{Failure, HttpSession, Mechanism};
use thalweg_oidc::Claims;
use thalweg_telemetry::ops::Client;
use thalweg_types::{Caller, Identity, Proof, Timestamp};

use crate::problem::Problem;
use crate::session::SessionKey;
use crate::{Parts, Shared, cookies, passes};

/// What a request has brought to prove its user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Credential {
    /// A proxy adds it to every request, so the console cannot log that user out.
    Header,
    /// With its end.
    Session(Timestamp),
    /// A session that no longer holds, and why.
    EndedSession(Failure),
    /// A session that its user has ended. It is never renewed.
    LoggedOut,
    None,
}

/// The identity is anonymous if nothing proves another.
pub(crate) async fn identify(
    shared: &Shared,
    client: &Client,
    headers: &HeaderMap,
) -> Result<(Identity, Credential), Problem> {
    // Without tokens, the header is meant for somebody else, such as the proxy itself.
    if let Some(token) = bearer(headers).filter(|_| takes_tokens(&shared.parts, &client.connected))
    {
        return Ok((of_header(&shared.parts, client, token).await?, Credential::Header));
    }
    let credential = match cookies::session(headers, &shared.guard).as_str() {
        "" => Credential::None,
        session => match of_session(&shared.parts, client, session).await {
            Ok((identity, end)) if passes::is_session_void(shared, &identity.principal, end) => {
                Credential::LoggedOut
            }
            Ok((identity, end)) => return Ok((identity, Credential::Session(end))),
            Err(failure) => Credential::EndedSession(failure),
        },
    };
    let has_certificate = client.connected.identity.proof == Proof::Certificate;
    let Some(connection) = client.session.as_ref().filter(|_| has_certificate) else {
        return Ok((Identity::anonymous(), credential));
    };
    let caller = connection.caller(&client.connected, None).await.map_err(|failure| {
        Problem::new(
            StatusCode::FORBIDDEN,
            failure.to_string(),
            "Use another certificate, or none.",
        )
    })?;
    Ok((caller.identity.clone(), credential))
}

pub(crate) fn takes_tokens(parts: &Parts, caller: &Caller) -> bool {
    parts.authenticator.mechanisms(caller).any(|mechanism| mechanism == Mechanism::OAuthBearer)
}

/// Why `token` was refused. Claims are judged only after the signature, so a stranger learns nothing about the settings.
pub(crate) fn refusal(parts: &Parts, token: &str, failure: &Failure) -> String {
    let detail = match (failure, Claims::of(token.trim())) {
        (Failure::Token(error), Some(claims)) => {
            claims.explain(error, &parts.expectations, parts.clock.now())
        }
        _ => None,
    };
    detail.map_or_else(|| failure.to_string(), |detail| format!("{failure}: {detail}"))
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let text = headers.get(header::AUTHORIZATION).map(HeaderValue::to_str)?.ok()?;
    let (scheme, token) = text.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token)
}

async fn of_header(parts: &Parts, client: &Client, token: &str) -> Result<Identity, Problem> {
    // A listener without SASL would ignore the header.
    let own = HttpSession::with_login(parts.authenticator.clone());
    let connection = client.session.as_deref().filter(|it| it.is_login_required()).unwrap_or(&own);
    match connection.caller(&client.connected, Some(format!("Bearer {token}").as_bytes())).await {
        Ok(caller) => Ok(caller.identity.clone()),
        Err(failure) => Err(Problem::new(
            StatusCode::FORBIDDEN,
            refusal(parts, token, &failure),
            "The token came in the header Authorization. Log in again at the proxy, or ask an administrator.",
        )),
    }
}

async fn of_session(
    parts: &Parts,
    client: &Client,
    session: &str,
) -> Result<(Identity, Timestamp), Failure> {
    let opened = SessionKey::of(&parts.feed).open(session, parts.clock.now());
    let (ticket, end) =
        opened.ok_or(Failure::Malformed("the session is over, or another cluster's"))?;
    let identity = parts.authenticator.redeem(&client.connected, &ticket).await?;
    Ok((Identity { end: Some(identity.end.map_or(end, |own| own.min(end))), ..identity }, end))
}
