//! Why authentication failed, in words that may be logged and sent to the client.

use crate::Mechanism;
use crate::token::TokenError;

/// No variant reveals whether a user exists, or repeats what the client sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("this listener requires authentication: send a user name and password, or a token")]
    Missing,
    #[error("the mechanism is not enabled; see the server's sasl.mechanisms and sasl.token.keys")]
    Disabled,
    #[error("{0} is refused without TLS, unless the server sets sasl.allow_cleartext")]
    Cleartext(Mechanism),
    #[error("malformed authentication message: {0}")]
    Malformed(&'static str),
    #[error("wrong user name or password")]
    Credentials,
    /// The same, with a likely cause that is seen in the client's own message.
    #[error("wrong user name or password; the {part} {flaw}")]
    Pasted { part: &'static str, flaw: &'static str },
    #[error("the authorization id must be empty or the user's own name")]
    OtherUser,
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error("no rule of tls.principal_mapping_rules gives the client certificate a name")]
    Subject,
    #[error("a connection cannot change its user or mechanism when it re-authenticates")]
    Changed,
    /// The credentials could not be checked. The same attempt may succeed later.
    #[error("cannot check the credentials now: {0}")]
    Unavailable(&'static str),
}

impl Failure {
    /// For a wrong name or password. `password` is empty if the mechanism does not reveal it.
    pub(crate) fn of_credentials(name: &str, password: &str) -> Self {
        let pasted = |part, text| flaw(text).map(|flaw| Self::Pasted { part, flaw });
        let pasted = pasted("user name", name).or_else(|| pasted("password", password));
        pasted.unwrap_or(Self::Credentials)
    }
}

/// Describes a flaw in `text` that usually comes from copying and pasting.
pub(crate) fn flaw(text: &str) -> Option<&'static str> {
    let is_within = |quote| text.len() > 1 && text.starts_with(quote) && text.ends_with(quote);
    match text {
        _ if text.starts_with('\u{feff}') => Some("begins with a byte-order mark"),
        _ if text.ends_with(['\n', '\r']) => Some("ends with a line break"),
        _ if text.trim() != text => Some("begins or ends with a blank"),
        _ if is_within('"') || is_within('\'') => Some("is enclosed in quotes"),
        _ => None,
    }
}
