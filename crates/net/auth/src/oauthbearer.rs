//! The messages of OAUTHBEARER (RFC 7628).
//!
//! ```text
//! client   n,[a=NAME], ^A auth=Bearer TOKEN ^A [KEY=VALUE ^A ...] ^A
//! server   nothing if the token is accepted, else {"status": ...}
//! client   ^A, and only then the server fails the authentication
//! ```

use thalweg_types::Identity;

use crate::Failure;
use crate::mechanism::Gs2;

const SEPARATOR: char = '\u{1}';

/// The client's first message.
pub struct Bearer<'a> {
    pub token: &'a str,
    authzid: Option<String>,
}

impl<'a> Bearer<'a> {
    /// Extensions (KIP-342) are ignored: nobody signs them.
    pub fn parse(message: &'a [u8]) -> Result<Self, Failure> {
        let Gs2 { authzid, rest, .. } = Gs2::parse(message)?;
        let auth = rest.split(SEPARATOR).find_map(|pair| pair.strip_prefix("auth="));
        match auth.and_then(|auth| auth.split_once(' ')) {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
                Ok(Self { token, authzid })
            }
            _ => Err(Failure::Malformed("OAUTHBEARER takes auth=Bearer and a token")),
        }
    }

    /// Passes the identity of the token on, unless the client asked to be someone else.
    pub fn confirm(&self, identity: Identity) -> Result<Identity, Failure> {
        match &self.authzid {
            Some(name) if Identity::user(name).principal != identity.principal => {
                Err(Failure::OtherUser)
            }
            _ => Ok(identity),
        }
    }
}

/// The challenge that the server sends before it fails the authentication.
pub fn error_challenge(failure: &Failure) -> Vec<u8> {
    let error =
        serde_json::json!({ "status": "invalid_token", "error_description": failure.to_string() });
    error.to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_is_found_among_extensions_and_names_the_only_user() {
        let bearer =
            Bearer::parse(b"n,a=al,\x01host=h\x01auth=Bearer a.b.c\x01x=y\x01\x01").unwrap();
        assert_eq!(bearer.token, "a.b.c");
        assert!(bearer.confirm(Identity::user("al")).is_ok());
        assert_eq!(bearer.confirm(Identity::user("bo")), Err(Failure::OtherUser));
        for message in ["", "\x01", "n,,\x01auth=Basic x\x01\x01", "n,,\x01auth=\x01\x01"] {
            assert!(Bearer::parse(message.as_bytes()).is_err(), "{message:?}");
        }
    }
}
