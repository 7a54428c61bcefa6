//! The SASL mechanisms, and the header that two of them share.

use thalweg_types::ScramMechanism;

use crate::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("{}", self.name())]
pub enum Mechanism {
    Scram(ScramMechanism),
    Plain,
    OAuthBearer,
}

/// A client's first message of SCRAM or OAUTHBEARER, split after its GS2 header (RFC 5801).
pub(crate) struct Gs2<'a> {
    pub(crate) header: &'a str,
    /// The user that the client wants to act as.
    pub(crate) authzid: Option<String>,
    pub(crate) rest: &'a str,
}

impl Mechanism {
    pub const ALL: [Self; 4] = [
        Self::Scram(ScramMechanism::Sha256),
        Self::Scram(ScramMechanism::Sha512),
        Self::Plain,
        Self::OAuthBearer,
    ];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Scram(mechanism) => mechanism.name(),
            Self::Plain => "PLAIN",
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// Whether an eavesdropper could authenticate with what the client sends.
    pub const fn sends_secret(self) -> bool {
        !matches!(self, Self::Scram(_))
    }
}

impl<'a> Gs2<'a> {
    pub(crate) fn parse(message: &'a [u8]) -> Result<Self, Failure> {
        let message = text(message)?;
        let mut parts = message.splitn(3, ',');
        let (Some(binding), Some(authzid), Some(rest)) = (parts.next(), parts.next(), parts.next())
        else {
            return Err(Failure::Malformed("the first message has no GS2 header"));
        };
        if !matches!(binding, "n" | "y") {
            return Err(Failure::Malformed("channel binding is not supported"));
        }
        let authzid = match authzid.strip_prefix("a=") {
            Some(name) => Some(unescaped(name)?).filter(|name| !name.is_empty()),
            None if authzid.is_empty() => None,
            None => return Err(Failure::Malformed("the authorization id must begin with a=")),
        };
        Ok(Self { header: &message[..message.len() - rest.len()], authzid, rest })
    }
}

pub(crate) fn text(message: &[u8]) -> Result<&str, Failure> {
    str::from_utf8(message).map_err(|_| Failure::Malformed("the message is not UTF-8"))
}

/// A name in which `=2C` stands for a comma and `=3D` for an equals sign.
pub(crate) fn unescaped(name: &str) -> Result<String, Failure> {
    if name.split('=').skip(1).any(|rest| !rest.starts_with("2C") && !rest.starts_with("3D")) {
        return Err(Failure::Malformed("an equals sign in a name must be written as =3D"));
    }
    Ok(name.replace("=2C", ",").replace("=3D", "="))
}
