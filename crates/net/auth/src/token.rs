//! Signed JSON Web Tokens (RFC 7519): whether one is accepted, and whom it names.
//!
//! The key decides the algorithm, never the token. Keys come only from the issuer's set, never from a token's header.

mod claims;
mod keys;
mod signatures;
#[cfg(test)]
mod tests;

use jsonwebtoken::Validation;
use jsonwebtoken::errors::ErrorKind;
use serde_json::Value;
use thalweg_types::{Identity, Proof, Timestamp};

pub use claims::PathError;
pub use keys::{Keys, KeysError};

use crate::failure::flaw;

/// Each group is kept with the connection, and looked up for every first authorization decision.
const GROUPS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 255;

/// What a token must say.
#[derive(Debug, Clone)]
pub struct Expectations {
    pub issuer: String,
    /// It must name one of these.
    pub audience: Vec<String>,
    pub name_claim: String,
    pub groups_claim: Option<String>,
    pub clock_skew_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token is not a JWT signed with RSA, ECDSA or EdDSA")]
    Malformed,
    #[error("the token {0}")]
    Pasted(&'static str),
    #[error("the token is signed with an unknown key")]
    UnknownKey,
    #[error("the token's algorithm is not that of the issuer's key")]
    Algorithm,
    #[error("the token's signature is wrong")]
    Signature,
    #[error("the token is from another issuer")]
    Issuer,
    #[error("the token is for another audience")]
    Audience,
    #[error("the token has expired")]
    Expired,
    #[error("the token is not valid yet")]
    Early,
    #[error("the token's claim `{0}` is missing or unusable")]
    Claim(String),
    #[error("the token has more than {GROUPS_MAX} groups")]
    TooManyGroups,
    #[error("the issuer has left the groups out of the token; have it send fewer groups, or roles")]
    GroupsWithheld,
}

impl Expectations {
    /// Refuses a claim name that could never match, so that no ACL for a group is silently ignored.
    pub fn check(&self) -> Result<(), PathError> {
        self.groups_claim.iter().chain([&self.name_claim]).try_for_each(|it| claims::check(it))
    }

    /// The identity ends when the token would no longer be accepted.
    pub fn verify(&self, token: &str, keys: &Keys, now: Timestamp) -> Result<Identity, TokenError> {
        let claims = self.signed_claims(token.trim(), keys)?;
        let end = time(&claims, "exp")?.saturating_add_ms(self.clock_skew_ms);
        if end <= now {
            return Err(TokenError::Expired);
        }
        if claims.get("nbf").is_some() && time(&claims, "nbf")?.ms_since(now) > self.clock_skew_ms {
            return Err(TokenError::Early);
        }
        let name = claims::find(&claims, &self.name_claim).and_then(Value::as_str).filter(is_name);
        let name = name.ok_or_else(|| TokenError::Claim(self.name_claim.clone()))?;
        let groups = self.groups(&claims)?.into_iter().map(|name| format!("Group:{name}").into());
        let (groups, end) = (groups.collect(), Some(end));
        Ok(Identity { groups, proof: Proof::Token, end, ..Identity::user(name) })
    }

    /// Checks the signature, the issuer and the audience.
    fn signed_claims(&self, token: &str, keys: &Keys) -> Result<Value, TokenError> {
        let header = jsonwebtoken::decode_header(token)
            .map_err(|_| flaw(token).map_or(TokenError::Malformed, TokenError::Pasted))?;
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["iss", "aud"]);
        validation.set_issuer(&[&self.issuer]);
        validation.set_audience(&self.audience);
        // The library would read the clock itself.
        validation.validate_exp = false;
        signatures::install();
        for key in keys.candidates(header.kid.as_deref(), header.alg)? {
            return match jsonwebtoken::decode(token, key, &validation).map_err(|e| e.into_kind()) {
                Ok(token) => Ok(token.claims),
                Err(ErrorKind::InvalidSignature) => continue,
                Err(ErrorKind::InvalidIssuer) => Err(TokenError::Issuer),
                Err(ErrorKind::InvalidAudience) => Err(TokenError::Audience),
                Err(ErrorKind::MissingRequiredClaim(name)) => Err(TokenError::Claim(name)),
                Err(_) => Err(TokenError::Malformed),
            };
        }
        Err(TokenError::Signature)
    }

    /// An unreadable group fails the authentication, because an ACL may deny that group something.
    fn groups<'a>(&self, claims: &'a Value) -> Result<Vec<&'a str>, TokenError> {
        let Some(path) = self.groups_claim.as_deref() else { return Ok(Vec::new()) };
        let groups: Option<Vec<_>> = match claims::find(claims, path) {
            None | Some(Value::Null) if claims::is_withheld(claims, path) => {
                return Err(TokenError::GroupsWithheld);
            }
            None | Some(Value::Null) => Some(Vec::new()),
            // Only scopes are separated by blanks. Elsewhere a blank is part of a name.
            Some(Value::String(scopes)) if claims::is_scope(path) => {
                Some(scopes.split_whitespace().collect())
            }
            Some(Value::String(group)) => Some(vec![group.as_str()]),
            Some(Value::Array(groups)) => groups.iter().map(Value::as_str).collect(),
            Some(_) => None,
        };
        match groups {
            Some(groups) if groups.len() > GROUPS_MAX => Err(TokenError::TooManyGroups),
            Some(groups) if groups.iter().all(is_name) => Ok(groups),
            _ => Err(TokenError::Claim(path.to_owned())),
        }
    }
}

fn time(claims: &Value, name: &str) -> Result<Timestamp, TokenError> {
    let seconds = claims.get(name).and_then(Value::as_f64);
    let seconds = seconds.ok_or_else(|| TokenError::Claim(name.to_owned()))?;
    Ok(Timestamp((seconds * 1000.0) as i64))
}

fn is_name(name: &&str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}
