//! The one error type of a mirror.

use std::fmt::Display;

use thalweg_metadata_core::HaltCause;
use thalweg_mirror_core::Halt;
use thalweg_record::BatchError;
use thalweg_types::ErrorCode;

/// The client's messages name its settings, but an operator knows only the keys of the mirror's file.
const FILE_KEYS: [(&str, &str); 8] = [
    ("ssl.allow.legacy.certificates", "source.allow_legacy_certificates"),
    ("ssl.ca.location", "source.ca"),
    ("ssl.certificate.location", "source.cert"),
    ("ssl.key.location", "source.key"),
    ("security.protocol", "source.security_protocol"),
    ("sasl.mechanism", "source.sasl_mechanism"),
    ("sasl.username", "source.user"),
    ("sasl.password", "source.password_file"),
];

/// A call or a command has failed. The message is whole.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// Set if a server has refused.
    pub code: Option<ErrorCode>,
    /// Set if the partition must halt (N4).
    pub halt: Option<HaltCause>,
    /// Waiting will not help.
    pub is_final: bool,
    pub message: String,
}

impl Error {
    /// A failure that may pass.
    pub fn new(message: impl Into<String>) -> Self {
        Self { code: None, halt: None, is_final: false, message: message.into() }
    }

    /// A command refuses to go on.
    pub fn refusal(message: impl Into<String>) -> Self {
        Self { is_final: true, ..Self::new(message) }
    }

    /// A server's refusal.
    pub fn coded(code: ErrorCode, message: impl Into<String>) -> Self {
        use ErrorCode::{
            ClusterAuthorizationFailed, GroupAuthorizationFailed, SaslAuthenticationFailed,
            TopicAuthorizationFailed,
        };
        let is_final = matches!(
            code,
            ClusterAuthorizationFailed
                | GroupAuthorizationFailed
                | SaslAuthenticationFailed
                | TopicAuthorizationFailed
        );
        Self { code: Some(code), is_final, ..Self::new(message) }
    }

    /// Puts what failed before the message.
    #[must_use]
    pub fn of(self, what: impl Display) -> Self {
        Self { message: format!("{what}: {}", self.message), ..self }
    }

    /// Puts the cure after the message.
    #[must_use]
    pub fn advising(self, cure: impl Display) -> Self {
        Self { message: format!("{}; {cure}", self.message), ..self }
    }
}

impl From<Halt> for Error {
    fn from(Halt { cause, reason }: Halt) -> Self {
        Self { halt: Some(cause), ..Self::refusal(reason) }
    }
}

impl From<BatchError> for Error {
    fn from(error: BatchError) -> Self {
        Halt::from(error).into()
    }
}

impl From<thalweg_client::Error> for Error {
    fn from(error: thalweg_client::Error) -> Self {
        let in_file = |text: String, (setting, key): &(&str, &str)| text.replace(setting, key);
        let message = FILE_KEYS.iter().fold(format!("at the source: {}", error.message()), in_file);
        match error.code {
            Some(code) => Self::coded(code, message),
            None => Self::new(message),
        }
    }
}
