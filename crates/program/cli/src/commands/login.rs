//! `thalweg login` and `logout`: the device flow of RFC 8628, which needs no browser on this machine.

use std::io::Write as _;

use thalweg_notation::hidden;
use thalweg_oidc::{Claims, Error, Verifier};
use thalweg_proto::security::v1::WhoAmIRequest;
use thalweg_types::ErrorCode;

use crate::arguments::connection::Login;
use crate::arguments::connection::stored_login::Account;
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

/// The file goes first, so that a provider that is down cannot prevent it.
pub(crate) async fn log_out(account: &Account) -> Result<(), Failure> {
    let stored = account.remove().map_err(Failure::Incomplete)?;
    if let Some(refresh_token) = stored.and_then(|stored| stored.refresh_token) {
        let revoke = async {
            let provider = account.provider().map_err(Failure::Usage)?;
            Ok::<_, Failure>(provider.discover().await?.revoke(&refresh_token).await?)
        };
        if let Err(failure) = revoke.await {
            eprintln!("thalweg: the refresh token is deleted, but not revoked: {failure}");
        }
    }
    Ok(writeln!(Stdout, "logged out")?)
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
