//! `thalweg login` and `logout`: the device flow of RFC 8628, which needs no browser on this machine.

use std::io::Write as _;

use thalweg_notation::hidden;
use thalweg_oidc::{Claims, Error, Verifier};
use thalweg_proto::security::v1::WhoAmIRequest;
use thalweg_types::ErrorCode;

use crate::arguments::connection::Login;
use crate::arguments::connection::stored_login::{Account, Stored};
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
        Err(failure) if failure.is(ErrorCode::SaslAuthenticationFailed) => {
            return Err(Failure::Incomplete(format!(
                "{failure}; {}",
                describe(grant.token.expose())
            )));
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
        _ => Revocation::Failed(error.to_string()),
    })
}

/// Only the cluster knows the values of its settings.
fn describe(token: &str) -> String {
    match Claims::of(token) {
        Some(claims) => format!(
            "its `iss` is {} and its `aud` is {}, which the cluster compares with sasl.token.issuer and sasl.token.audience",
            claims.shown("iss"),
            claims.shown("aud")
        ),
        None => "have the provider issue access tokens as JWTs, or put token_kind = \"id\" into the profile".to_owned(),
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Incomplete(error.to_string())
    }
}
