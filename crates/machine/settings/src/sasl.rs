//! How clients authenticate on listeners whose protocol has SASL.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Deserializer};

use crate::error::Problem;
use crate::listeners::file;
use crate::sections::list;

/// The authentication settings of all listeners of a process.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sasl {
    /// As SASL names them, in the order they are offered.
    #[serde(deserialize_with = "list")]
    pub mechanisms: Vec<String>,
    /// 0 = no limit.
    pub session_ms: i64,
    pub allow_cleartext: bool,
    pub token: Tokens,
}

/// Which tokens are accepted, and whom they name.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tokens {
    /// `None`: no token is accepted.
    #[serde(deserialize_with = "keys")]
    pub keys: Option<KeysLocation>,
    #[serde(deserialize_with = "file")]
    pub ca_file: Option<PathBuf>,
    pub refresh_interval_ms: u64,
    pub issuer: String,
    #[serde(deserialize_with = "list")]
    pub audience: Vec<String>,
    pub name_claim: String,
    /// Empty = none.
    pub groups_claim: String,
    pub clock_skew_ms: i64,
}

/// Where the issuer's public keys are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeysLocation {
    File(PathBuf),
    Https(String),
}

impl Tokens {
    /// Without these, a token that the issuer made for any other service would be accepted.
    pub(crate) fn missing(&self) -> impl Iterator<Item = Problem> {
        let needed = [
            ("sasl.token.issuer", self.issuer.is_empty()),
            ("sasl.token.audience", self.audience.is_empty()),
            ("sasl.token.name_claim", self.name_claim.is_empty()),
        ];
        let missing = needed.into_iter().filter(|(_, is_empty)| *is_empty && self.keys.is_some());
        missing.map(|(key, _)| Problem::Needed {
            key,
            reason: "`sasl.token.keys` needs it".to_owned(),
        })
    }
}

impl fmt::Display for KeysLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Https(address) => f.write_str(address),
        }
    }
}

/// A path, or an https address without a user and password, which would be printed with the settings (S8).
pub(crate) fn is_location(text: &str) -> bool {
    let is_address = |rest: &str| rest.split('/').next().is_some_and(|host| !host.contains('@'));
    !text.contains(['{', '\0', '\n'])
        && text.strip_prefix("https://").map_or_else(|| !text.contains("://"), is_address)
}

fn keys<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<KeysLocation>, D::Error> {
    String::deserialize(deserializer).map(|text| match text.as_str() {
        "" => None,
        _ if text.starts_with("https://") => Some(KeysLocation::Https(text)),
        _ => Some(KeysLocation::File(text.into())),
    })
}
