//! One SASL authentication, step by step, independent of the transport.

use std::sync::Arc;

use thalweg_auth::oauthbearer::{Bearer, error_challenge};
use thalweg_auth::password::Claim;
use thalweg_auth::scram::Challenged;
use thalweg_auth::{Failure, Mechanism};
use thalweg_types::{Caller, Identity};

use crate::Authenticator;

/// Enough for a token with many claims.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024;

/// An authentication that waits for the client's next message.
pub struct Exchange {
    authenticator: Authenticator,
    caller: Arc<Caller>,
    mechanism: Mechanism,
    /// On a connection that reauthenticates, the principal that it must keep (KIP-368).
    principal: Option<Arc<str>>,
    state: State,
}

enum State {
    Begun,
    Challenged(Box<Challenged>),
    /// The client has been sent the reason, and must acknowledge it before the authentication fails (RFC 7628).
    Refused(Failure),
}

/// A successful authentication.
#[derive(Debug, Clone)]
pub struct Login {
    pub mechanism: Mechanism,
    pub identity: Identity,
}

/// What follows a client's message. The bytes are the answer to it.
pub enum Step {
    Continue(Exchange, Vec<u8>),
    Done(Login, Vec<u8>),
    Failed(Failure),
}

impl Exchange {
    /// `caller` is the connection before any authentication, and `earlier` is its latest authentication.
    pub fn begin(
        authenticator: &Authenticator,
        caller: &Arc<Caller>,
        mechanism_name: &str,
        earlier: Option<&Login>,
    ) -> Result<Self, Failure> {
        let asked = Mechanism::from_name(mechanism_name);
        let permitted = match asked {
            _ if earlier.is_some_and(|login| Some(login.mechanism) != asked) => {
                Err(Failure::Changed)
            }
            Some(mechanism) => authenticator.permit(caller, mechanism).map(|()| mechanism),
            None => Err(Failure::Disabled),
        };
        let mechanism = permitted.inspect_err(|failure| {
            authenticator.report(caller, asked.map_or("none", Mechanism::name), None, Err(failure));
        })?;
        Ok(Self {
            authenticator: authenticator.clone(),
            caller: Arc::clone(caller),
            mechanism,
            principal: earlier.map(|login| Arc::clone(&login.identity.principal)),
            state: State::Begun,
        })
    }

    pub async fn step(mut self, message: &[u8]) -> Step {
        let mut claimed = None;
        let checked = match (std::mem::replace(&mut self.state, State::Begun), self.mechanism) {
            (State::Refused(failure), _) => return Step::Failed(failure),
            _ if message.len() > MESSAGE_BYTES_MAX => Err(Failure::Malformed("it is too long")),
            (State::Begun, Mechanism::Scram(mechanism)) => {
                let accounts = self.authenticator.accounts();
                match accounts.and_then(|all| Challenged::begin(all, mechanism, message)) {
                    Ok((challenged, challenge)) => {
                        self.state = State::Challenged(Box::new(challenged));
                        return Step::Continue(self, challenge);
                    }
                    Err(failure) => Err(failure),
                }
            }
            (State::Challenged(challenged), _) => {
                claimed = Some(challenged.name().to_owned());
                self.authenticator.accounts().and_then(|all| challenged.finish(all, message))
            }
            (State::Begun, Mechanism::Plain) => self.plain(message, &mut claimed).await,
            (State::Begun, Mechanism::OAuthBearer) => self.bearer(message).await,
        };
        self.finish(claimed.as_deref(), checked).await
    }

    async fn plain(&self, message: &[u8], claimed: &mut Option<String>) -> Checked {
        let claim = Claim::from_plain(message)?;
        *claimed = Some(claim.name().to_owned());
        Ok((self.authenticator.check_password(&self.caller, claim).await?, Vec::new()))
    }

    async fn bearer(&self, message: &[u8]) -> Checked {
        let bearer = Bearer::parse(message)?;
        Ok((bearer.confirm(self.authenticator.check_token(bearer.token).await?)?, Vec::new()))
    }

    async fn finish(mut self, claimed: Option<&str>, checked: Checked) -> Step {
        let checked = checked.and_then(|(identity, answer)| match &self.principal {
            Some(principal) if *principal != identity.principal => Err(Failure::Changed),
            _ => Ok((self.authenticator.bounded(&self.caller, identity), answer)),
        });
        let (mechanism, outcome) = (self.mechanism, checked.as_ref().map(|(identity, _)| identity));
        self.authenticator.conclude(&self.caller, mechanism.name(), claimed, outcome).await;
        match checked {
            Ok((identity, answer)) => Step::Done(Login { mechanism, identity }, answer),
            Err(failure @ Failure::Token(_)) => {
                let challenge = error_challenge(&failure);
                self.state = State::Refused(failure);
                Step::Continue(self, challenge)
            }
            Err(failure) => Step::Failed(failure),
        }
    }
}

/// The identity, and the server's last message.
type Checked = Result<(Identity, Vec<u8>), Failure>;
