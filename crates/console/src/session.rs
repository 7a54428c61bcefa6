//! The console's two cookies: the session of a user who has logged in, and the token that forms send back.
//!
//! A session is `base64(claims).base64(signature)`. The key comes from a secret in the cluster's metadata, so every gateway accepts it. The
//! signature also covers the user's credential, so a new password ends all sessions (S4).

use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use http::{HeaderMap, HeaderValue, header};
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::{Deserialize, Serialize};
use thalweg_types::{Identity, Proof, ScramCredential, ScramMechanism, Timestamp};

use crate::Options;

/// A working day. The end of a token can make it shorter.
const SESSION_MS_MAX: i64 = 12 * 3_600_000;

/// Browsers drop larger cookies.
const COOKIE_BYTES_MAX: usize = 4000;

const TOKEN_BYTES: usize = 24;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Cookie {
    Session,
    Token,
}

/// Signs and checks sessions.
pub(crate) struct SessionKey(hmac::Key);

#[derive(Serialize, Deserialize)]
struct Claims {
    principal: String,
    groups: Vec<String>,
    /// Of the credential that checked the password. `None` after a login with a token.
    mechanism: Option<i8>,
    end_ms: i64,
}

impl Cookie {
    pub(crate) fn read(self, headers: &HeaderMap, options: Options) -> Option<&str> {
        let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
        let mut pairs =
            lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.split_once('='));
        pairs.find(|(name, _)| name.trim() == self.name(options)).map(|(_, value)| value.trim())
    }

    /// The header that sets it, or deletes it if `value` is empty. `Lax` lets a link from a colleague open with the session.
    pub(crate) fn set(self, value: &str, options: Options) -> HeaderValue {
        let secure = if options.has_tls { "; Secure" } else { "" };
        let age = if value.is_empty() { "; Max-Age=0" } else { "" };
        format!("{}={value}; Path=/; HttpOnly; SameSite=Lax{secure}{age}", self.name(options))
            .parse()
            .expect("the values are base64")
    }

    /// Browsers let no other host set a cookie with the prefix `__Host-`.
    fn name(self, options: Options) -> &'static str {
        match (self, options.has_tls) {
            (Self::Session, true) => "__Host-thalweg-session",
            (Self::Session, false) => "thalweg-session",
            (Self::Token, true) => "__Host-thalweg-token",
            (Self::Token, false) => "thalweg-token",
        }
    }
}

impl SessionKey {
    pub(crate) fn new(cluster_secret: &[u8]) -> Self {
        // Strangers can get signatures with the secret as the key: the salts of unknown users. So here it is the message.
        let label = hmac::Key::new(hmac::HMAC_SHA256, b"thalweg console session");
        Self(hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&label, cluster_secret).as_ref()))
    }

    /// `None` if the identity is too large for a cookie.
    pub(crate) fn sign(&self, identity: &Identity, now: Timestamp) -> Option<String> {
        let password = match &identity.proof {
            Proof::Password { mechanism, credential } => Some((*mechanism, &**credential)),
            _ => None,
        };
        let latest = now.saturating_add_ms(SESSION_MS_MAX);
        let claims = Claims {
            principal: identity.principal.to_string(),
            groups: identity.groups.iter().map(ToString::to_string).collect(),
            mechanism: password.map(|(mechanism, _)| mechanism.code()),
            end_ms: identity.end.map_or(latest, |end| end.min(latest)).0,
        };
        let claims = BASE64.encode(serde_json::to_vec(&claims).ok()?);
        let signature = hmac::sign(&self.0, &signed(&claims, password.map(|(_, it)| it)));
        Some(format!("{claims}.{}", BASE64.encode(signature)))
            .filter(|session| session.len() <= COOKIE_BYTES_MAX)
    }

    /// `None` if the session is forged or over, or if its password has changed.
    pub(crate) fn open(
        &self,
        session: &str,
        now: Timestamp,
        credential_of: impl FnOnce(&str, ScramMechanism) -> Option<Arc<ScramCredential>>,
    ) -> Option<Identity> {
        let (encoded, signature) = session.split_once('.')?;
        let claims: Claims = serde_json::from_slice(&BASE64.decode(encoded).ok()?).ok()?;
        let password = match claims.mechanism {
            Some(code) => {
                let mechanism = ScramMechanism::from_code(code)?;
                Some((
                    mechanism,
                    credential_of(claims.principal.strip_prefix("User:")?, mechanism)?,
                ))
            }
            None => None,
        };
        let message = signed(encoded, password.as_ref().map(|(_, credential)| &**credential));
        hmac::verify(&self.0, &message, &BASE64.decode(signature).ok()?).ok()?;
        (now.0 < claims.end_ms).then(|| Identity {
            principal: claims.principal.into(),
            groups: claims.groups.into_iter().map(Into::into).collect(),
            proof: password.map_or(Proof::Token, |(mechanism, credential)| Proof::Password {
                mechanism,
                credential,
            }),
            end: Some(Timestamp(claims.end_ms)),
        })
    }
}

fn signed(claims: &str, credential: Option<&ScramCredential>) -> Vec<u8> {
    [claims.as_bytes(), b".", credential.map_or(&[], |credential| &credential.stored_key)].concat()
}

pub(crate) fn new_token() -> String {
    let mut bytes = [0; TOKEN_BYTES];
    SystemRandom::new().fill(&mut bytes).expect("the operating system has random numbers");
    BASE64.encode(bytes)
}

pub(crate) fn is_token(text: &str) -> bool {
    BASE64.decode(text).is_ok_and(|bytes| bytes.len() == TOKEN_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000);

    fn credential(byte: u8) -> Arc<ScramCredential> {
        let key = vec![byte; 32];
        Arc::new(ScramCredential {
            salt: vec![1],
            iterations: 4096,
            stored_key: key.clone(),
            server_key: key,
        })
    }

    fn alice() -> Identity {
        let proof =
            Proof::Password { mechanism: ScramMechanism::Sha256, credential: credential(1) };
        Identity { proof, ..Identity::user("alice") }
    }

    #[test]
    fn a_session_holds_on_every_gateway_until_its_time_or_password_ends() {
        let session = SessionKey::new(b"secret").sign(&alice(), NOW).unwrap();
        let open = |secret: &[u8], now, current| {
            SessionKey::new(secret).open(&session, now, |_, _| current)
        };
        let end = NOW.saturating_add_ms(SESSION_MS_MAX);
        assert_eq!(
            open(b"secret", NOW, Some(credential(1))),
            Some(Identity { end: Some(end), ..alice() })
        );
        assert_eq!(open(b"secret", end, Some(credential(1))), None);
        assert_eq!(open(b"secret", NOW, Some(credential(2))), None);
        assert_eq!(open(b"secret", NOW, None), None);
        assert_eq!(open(b"another cluster", NOW, Some(credential(1))), None);
    }

    #[test]
    fn a_session_ends_with_its_token_and_keeps_the_groups() {
        let key = SessionKey::new(b"secret");
        let (groups, end) = (vec!["Group:ops".into()], Some(NOW.saturating_add_ms(5)));
        let identity = Identity { groups, end, proof: Proof::Token, ..Identity::user("bob") };
        let session = key.sign(&identity, NOW).unwrap();
        assert_eq!(key.open(&session, NOW, |_, _| None), Some(identity));
        assert_eq!(key.open(&session, NOW.saturating_add_ms(5), |_, _| None), None);
    }

    #[test]
    fn changed_claims_are_refused() {
        let key = SessionKey::new(b"secret");
        let session = key.sign(&alice(), NOW).unwrap();
        let (claims, signature) = session.split_once('.').unwrap();
        let claims = String::from_utf8(BASE64.decode(claims).unwrap()).unwrap();
        for changed in [claims.replace("alice", "admin"), claims.replace(":1,", ":null,")] {
            assert_ne!(changed, claims);
            let forged = format!("{}.{signature}", BASE64.encode(changed));
            assert_eq!(key.open(&forged, NOW, |_, _| Some(credential(1))), None);
        }
    }
}
