//! Why a provider gave no usable token.

/// Texts that come from the provider are shortened, and have no control characters.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the provider cannot be reached at {address}: {reason}")]
    Unreachable { address: String, reason: String },
    #[error("the provider's certificate at {address} is not signed by a trusted CA")]
    Untrusted { address: String },
    /// The provider has done nothing with the request.
    #[error("the provider at {address} asks for fewer requests")]
    Busy { address: String },
    #[error("the provider's answer at {address} is unusable: {reason}")]
    Unusable { address: String, reason: String },
    #[error("the provider calls itself {named}, but the issuer is set to {expected:?}")]
    OtherIssuer { named: String, expected: String },
    #[error("the provider has refused with {code}{}{description}", if description.is_empty() { "" } else { ": " })]
    Refused { code: String, description: String },
    #[error("the ID token's claim `{claim}` is {found}, but {expected}")]
    IdToken { claim: &'static str, found: String, expected: String },
    #[error("the provider has no {0}")]
    Lacks(&'static str),
}

impl Error {
    /// For the parameters `error` and `error_description` of RFC 6749.
    pub fn refused(code: &str, description: &str) -> Self {
        Self::Refused { code: shown(code), description: shown(description) }
    }

    /// For a provider that names itself in a way that differs from `expected`.
    pub(crate) fn other_issuer(named: &str, expected: &str) -> Self {
        Self::OtherIssuer { named: format!("{:?}", shown(named)), expected: expected.to_owned() }
    }

    /// Whether the client's id or secret is wrong, or the client may not use this flow.
    pub fn blames_client(&self) -> bool {
        self.has_code("invalid_client") || self.has_code("unauthorized_client")
    }

    pub(crate) fn has_code(&self, wanted: &str) -> bool {
        matches!(self, Self::Refused { code, .. } if code == wanted)
    }
}

pub(crate) fn shown(text: &str) -> String {
    const CHARACTERS_MAX: usize = 300;
    text.chars().filter(|it| !it.is_control()).take(CHARACTERS_MAX).collect()
}
