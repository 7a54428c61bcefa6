//! The server's side of an exchange.
//!
//! ```text
//! client   n,[a=NAME],n=NAME,r=CLIENT_NONCE[,KEY=VALUE...]
//! server   r=NONCE,s=SALT,i=ITERATIONS                         NONCE is the client's, then the server's
//! client   c=GS2_HEADER,r=NONCE[,KEY=VALUE...],p=PROOF
//! server   v=SIGNATURE
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq as _;
use thalweg_types::{Identity, ScramCredential, ScramMechanism};

use super::{hash, mac};
use crate::mechanism::{Gs2, text, unescaped};
use crate::users::Account;
use crate::{Accounts, Failure};

/// An exchange after the server's first message.
pub struct Challenged {
    name: String,
    account: Account,
    gs2_header: String,
    client_nonce: String,
    nonce: String,
    /// The first two messages, as both sides sign them.
    transcript: String,
}

impl Challenged {
    /// Answers the client's first message. An unknown user gets an answer too, and fails at the end.
    pub fn begin(
        accounts: &Accounts,
        mechanism: ScramMechanism,
        message: &[u8],
    ) -> Result<(Self, Vec<u8>), Failure> {
        Self::with_nonce(accounts, mechanism, message, &STANDARD.encode(crate::random::<24>()))
    }

    pub(super) fn with_nonce(
        accounts: &Accounts,
        mechanism: ScramMechanism,
        message: &[u8],
        server_nonce: &str,
    ) -> Result<(Self, Vec<u8>), Failure> {
        let Gs2 { header, authzid, rest: bare } = Gs2::parse(message)?;
        let mut attributes = bare.split(',');
        let name = unescaped(next(&mut attributes, "n=", "the user name is missing")?)?;
        let client_nonce = next(&mut attributes, "r=", "the nonce is missing")?;
        if authzid.is_some_and(|authzid| authzid != name) {
            return Err(Failure::OtherUser);
        }
        // The name is then that of a delegation token (KIP-48), and there are none.
        let account = if attributes.any(|one| one.eq_ignore_ascii_case("tokenauth=true")) {
            accounts.decoy(&name, mechanism)
        } else {
            accounts.find(&name, mechanism)
        };
        let nonce = format!("{client_nonce}{server_nonce}");
        let ScramCredential { salt, iterations, .. } = &*account.credential;
        let challenge = format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt));
        let challenged = Self {
            name,
            account,
            gs2_header: header.to_owned(),
            client_nonce: client_nonce.to_owned(),
            nonce,
            transcript: format!("{bare},{challenge}"),
        };
        Ok((challenged, challenge.into_bytes()))
    }

    /// The user that the client claims to be.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Checks the client's proof, and returns the server's own.
    pub fn finish(
        &self,
        accounts: &Accounts,
        message: &[u8],
    ) -> Result<(Identity, Vec<u8>), Failure> {
        let (signed, proof) =
            text(message)?.rsplit_once(",p=").ok_or(Failure::Malformed("the proof is missing"))?;
        let proof =
            STANDARD.decode(proof).map_err(|_| Failure::Malformed("the proof is not base64"))?;
        self.check_echoes(signed)?;

        let Account { mechanism, credential, exists } = &self.account;
        let transcript = format!("{},{signed}", self.transcript);
        let mut client_key = mac(*mechanism, &credential.stored_key, transcript.as_bytes());
        client_key.iter_mut().zip(&proof).for_each(|(key, proof)| *key ^= proof);
        let is_proven = hash(*mechanism, &client_key).ct_eq(&credential.stored_key);
        let identity = self.account.identity(&self.name);
        let is_right = bool::from(is_proven) && proof.len() == client_key.len() && *exists;
        if !is_right || !accounts.is_current(&identity) {
            return Err(Failure::of_credentials(&self.name, ""));
        }
        let signature = mac(*mechanism, &credential.server_key, transcript.as_bytes());
        Ok((identity, format!("v={}", STANDARD.encode(&*signature)).into_bytes()))
    }

    /// The client must repeat its header and this exchange's nonce, or its proof could be a replay.
    fn check_echoes(&self, signed: &str) -> Result<(), Failure> {
        let mut attributes = signed.split(',');
        let header = next(&mut attributes, "c=", "the channel binding is missing")?;
        // franz-go 1.20 leaves the authorization id out, which had to be the user's own.
        let is_bare = self.gs2_header.starts_with("n,") && header == STANDARD.encode("n,,");
        if header != STANDARD.encode(&self.gs2_header) && !is_bare {
            return Err(Failure::Malformed("the channel binding differs from the first message"));
        }
        let nonce = next(&mut attributes, "r=", "the nonce is missing")?;
        // librdkafka before 2.6.1 puts its own nonce in front once more.
        if nonce != self.nonce && nonce.strip_prefix(&self.client_nonce) != Some(&self.nonce) {
            return Err(Failure::Malformed("the nonce is not the one that the server sent"));
        }
        Ok(())
    }
}

/// The value of the next attribute, which must have this `key`.
fn next<'a>(
    attributes: &mut impl Iterator<Item = &'a str>,
    key: &str,
    missing: &'static str,
) -> Result<&'a str, Failure> {
    let value = attributes.next().and_then(|attribute| attribute.strip_prefix(key));
    value.filter(|value| !value.is_empty()).ok_or(Failure::Malformed(missing))
}
