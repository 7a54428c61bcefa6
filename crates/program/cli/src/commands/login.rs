//! `thalweg login` and `logout`: the device flow of RFC 8628, which needs no browser on this machine.

use std::io::Write as _;

use thalweg_auth::token::TokenError;
use thalweg_notation::hidden;
use thalweg_oidc::{Claims, Error, Verifier};
use thalweg_proto::security::v1::WhoAmIRequest;
use thalweg_types::ErrorCode;

use crate::arguments::connection::Login;
use crate::arguments::connection::stored_login::{Account, Stored, explained};
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::pipes::Stdout;

/// A token that the cluster refuses is not stored.
pub(crate) async fn log_in(bootstrap: &Bootstrap, account: &Account) -> Result<(), Failure> {
    let (provider, verifier) = (account.provider().map_err(Failure::Usage)?, Verifier::random());
    // A mistake in the profile should show before the person has logged in.
    Server::at(bootstrap)?;
    let provider = provider.discover().await?;
    let login = provider.begin_device_login(&verifier).await?;
    eprintln!(
        "Open {} on any device, and enter the code {}",
        login.verification_uri, login.user_code
    );
    let grant = provider.await_device_login(&login, &verifier).await?;

    let server = Server::at(&Bootstrap {
        login: Some(Login::Token(grant.token.clone())),
        ..bootstrap.clone()
    })?;
    let me = match server.answer(server.security().who_am_i(WhoAmIRequest {}).await) {
        // A retriable error means that the cluster could not judge the token.
        Err(Failure::Refused { error, .. })
            if error.code == ErrorCode::SaslAuthenticationFailed && !error.retriable =>
        {
            let hint = hint(&error.message, grant.token.expose()).map(|hint| format!("; {hint}"));
            return Err(Failure::Incomplete(format!("{error}{}", hint.unwrap_or_default())));
        }
        me => me,
    };
    account.store(&grant).map_err(Failure::Incomplete)?;
    if grant.refresh_token.is_none() {
        eprintln!(
            "thalweg: the provider has sent no refresh token, so this login ends with its token"
        );
    }
    let me = me.map_err(|failure| {
        Failure::Incomplete(format!("the login is stored, but untested: {failure}"))
    })?;
    Ok(writeln!(Stdout, "logged in as {}", hidden::escaped(&me.principal, &[]))?)
}

/// The login ends here first, so that a provider that is down cannot prevent it.
pub(crate) async fn log_out(account: &Account) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for stored in account.retire().map_err(Failure::Incomplete)? {
        match revoke(account, &stored).await {
            Ok(()) => account.forget(&stored).map_err(Failure::Incomplete)?,
            Err(Revocation::Impossible(error)) => {
                account.forget(&stored).map_err(Failure::Incomplete)?;
                failures.push(format!("{error}, so end the session at the provider itself"));
            }
            Err(Revocation::Failed(why)) => failures.push(format!(
                "{why}. Run this again, or delete {} to give up",
                account.retired_file().display()
            )),
        }
    }
    if !failures.is_empty() {
        return Err(Failure::Incomplete(format!(
            "commands no longer use the login, but its refresh token is not revoked: {}",
            failures.join("\n")
        )));
    }
    Ok(writeln!(Stdout, "logged out")?)
}

/// Why a refresh token is still valid.
enum Revocation {
    /// The provider revokes no tokens.
    Impossible(Error),
    Failed(String),
}

async fn revoke(account: &Account, stored: &Stored) -> Result<(), Revocation> {
    let Some(refresh_token) = &stored.refresh_token else { return Ok(()) };
    let provider = account.issuer_of(stored).map_err(Revocation::Failed)?;
    let revoked = async { provider.discover().await?.revoke(refresh_token).await };
    revoked.await.map_err(|error| match error {
        Error::Lacks(_) => Revocation::Impossible(error),
        _ => Revocation::Failed(explained(&error)),
    })
}

/// The claim and the setting behind the cluster's `refusal`. Only the cluster knows the setting's value.
fn hint(refusal: &str, token: &str) -> Option<String> {
    let is = |error: TokenError| refusal.contains(&error.to_string());
    let Some(claims) = Claims::of(token) else {
        let advice = "have the provider issue access tokens as JWTs, or put token_kind = \"id\" into the profile";
        return is(TokenError::Malformed).then(|| advice.to_owned());
    };
    let (claim, setting) = [
        (TokenError::Issuer, ("iss", "sasl.token.issuer")),
        (TokenError::Audience, ("aud", "sasl.token.audience")),
        (TokenError::Claim("aud".to_owned()), ("aud", "sasl.token.audience")),
        (TokenError::Expired, ("exp", "its clock and sasl.token.clock_skew_ms")),
        (TokenError::Early, ("nbf", "its clock and sasl.token.clock_skew_ms")),
        (TokenError::UnknownKey, ("iss", "the keys of sasl.token.keys")),
        (TokenError::Signature, ("iss", "the keys of sasl.token.keys")),
    ]
    .into_iter()
    .find_map(|(error, blamed)| is(error).then_some(blamed))?;
    Some(format!(
        "its `{claim}` is {}, and the cluster checks it by {setting}",
        claims.shown(claim)
    ))
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Incomplete(explained(&error))
    }
}
