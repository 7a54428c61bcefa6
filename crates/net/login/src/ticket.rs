//! Tickets, which a client keeps after authenticating, to prove its identity again without its password.
//!
//! A ticket holds the client's own secret, so the cluster's metadata is not enough to make one. It is as good as that secret, and must be
//! encrypted before it leaves the process.
//!
//! | first byte | rest |
//! |---|---|
//! | 0 | the token |
//! | a SCRAM mechanism's code | the client key of RFC 5802, then the user's name |

use thalweg_auth::password::Claim;
use thalweg_auth::{Failure, Mechanism, scram};
use thalweg_types::{Caller, Identity, Proof, ScramMechanism};
use zeroize::Zeroizing;

use crate::Authenticator;

const TOKEN: u8 = 0;

const MALFORMED: Failure = Failure::Malformed("not a ticket");

pub type Ticket = Zeroizing<Vec<u8>>;

impl Authenticator {
    /// Authenticates without SASL. It has the same limits as one with PLAIN, and is reported as `Basic`.
    pub async fn ticket_for_password(
        &self,
        caller: &Caller,
        name: &str,
        password: &str,
    ) -> Result<Ticket, Failure> {
        let identity = self.log_in(caller, Claim::new(name, password)).await?;
        let Proof::Password { mechanism, credential } = identity.proof else {
            return Err(Failure::Credentials);
        };
        let password = Zeroizing::new(password.to_owned());
        let derive = move || scram::client_key_of_password(mechanism, &password, &credential);
        let key = self.passwords().compute(caller.peer.map(|peer| peer.ip()), derive).await?;
        Ok([&mechanism.code().to_be_bytes(), &key[..], name.as_bytes()].concat().into())
    }

    /// The same with the limits of OAUTHBEARER, reported as `Bearer`.
    pub async fn ticket_for_token(&self, caller: &Caller, token: &str) -> Result<Ticket, Failure> {
        self.log_in_with_token(caller, token).await?;
        Ok([&[TOKEN], token.as_bytes()].concat().into())
    }

    /// Fails once the password has changed or the token has ended. It is not reported as an authentication attempt.
    pub async fn redeem(&self, caller: &Caller, ticket: &[u8]) -> Result<Identity, Failure> {
        let text = |bytes| str::from_utf8(bytes).map_err(|_| MALFORMED);
        let (&kind, rest) = ticket.split_first().ok_or(MALFORMED)?;
        if kind == TOKEN {
            self.permit(caller, Mechanism::OAuthBearer)?;
            return self.check_token(text(rest)?).await;
        }
        self.permit(caller, Mechanism::Plain)?;
        let mechanism = ScramMechanism::from_code(kind.cast_signed()).ok_or(MALFORMED)?;
        let (key, name) = rest.split_at_checked(mechanism.key_bytes()).ok_or(MALFORMED)?;
        scram::check_client_key(self.accounts()?, text(name)?, mechanism, key)
    }
}
