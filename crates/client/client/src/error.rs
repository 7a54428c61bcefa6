//! The one error type of the client.

use std::fmt;
use std::sync::Arc;

use thalweg_types::{ErrorCode, InvalidTopicName, Outcome, TopicPartition};

/// Why a call failed, and whether it may have taken effect. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Error {
    /// What the client was doing.
    pub operation: Operation,
    /// What went wrong.
    pub kind: ErrorKind,
    /// The server's error code, if a server refused.
    pub code: Option<ErrorCode>,
    /// Whether the call may have taken effect all the same.
    pub outcome: Outcome,
    /// Whether the same call may succeed later. If the outcome is unknown, repeating it may apply it twice.
    pub retriable: bool,
    /// The partition concerned, if there is one.
    pub partition: Option<TopicPartition>,
    message: Arc<str>,
    cause: Option<Arc<dyn std::error::Error + Send + Sync>>,
}

/// What the client was doing when it failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, derive_more::Display)]
#[display(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Operation {
    /// Reading settings or arguments.
    #[display("configuration")]
    Configure,
    /// Opening a connection, which includes TLS and authentication.
    #[display("connection")]
    Connect,
    /// Looking up nodes, topics or coordinators.
    #[display("metadata lookup")]
    Metadata,
    /// Sending records.
    Produce,
    /// Beginning, extending or ending a transaction.
    Transaction,
    /// Reading records.
    Fetch,
    /// Looking up offsets.
    #[display("offset lookup")]
    Offsets,
    /// Committing offsets.
    #[display("offset commit")]
    Commit,
    /// Taking part in a group.
    #[display("group membership")]
    Group,
    /// Working on a record in a listener.
    Work,
    /// An administrative call.
    #[display("admin call")]
    Admin,
}

/// What went wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A setting is unknown, malformed, or contradicts another.
    InvalidSetting,
    /// An argument is malformed.
    InvalidArgument,
    /// The call is not allowed in the current state.
    InvalidState,
    /// A node cannot be reached, or the connection broke.
    Network,
    /// A time limit passed.
    TimedOut,
    /// The TLS handshake failed.
    Tls,
    /// The login failed.
    Authentication,
    /// The user lacks a right.
    Authorization,
    /// The cluster lacks a call or a version that is needed.
    Unsupported,
    /// The server's response is malformed.
    Protocol,
    /// The server refused for another reason. [`Error::code`] names it.
    Refused,
    /// The topic or the partition does not exist.
    UnknownTopic,
    /// The topic's metadata has not arrived yet.
    NotReady,
    /// A record or a batch exceeds a size limit.
    TooLarge,
    /// A codec could not encode or decode a key or a value.
    Codec,
    /// The producer's `buffer.memory` is used up.
    MemoryFull,
    /// An earlier record of the partition failed, and `on.failure` is `hold`.
    Held,
    /// The transaction was aborted, or can only be aborted.
    Aborted,
    /// The partition is not assigned to the consumer, or was taken from it.
    NotAssigned,
    /// There is no valid offset to read from, and `auto.offset.reset` is `none`.
    NoPosition,
    /// A listener's work on a record failed for good, and there is no dead-letter topic.
    Work,
    /// A newer instance with the same id has taken over.
    Fenced,
    /// The producer or consumer is closed.
    Closed,
    /// The leader refused the record's batch because of other records in it.
    Dropped,
}

impl Error {
    /// An error of the client itself. Nothing was applied.
    pub(crate) fn new(operation: Operation, kind: ErrorKind, message: impl Into<Arc<str>>) -> Self {
        Self {
            operation,
            kind,
            code: None,
            outcome: Outcome::NotApplied,
            retriable: matches!(
                kind,
                ErrorKind::Network
                    | ErrorKind::TimedOut
                    | ErrorKind::NotReady
                    | ErrorKind::MemoryFull
            ),
            partition: None,
            message: message.into(),
            cause: None,
        }
    }

    /// A server's refusal.
    pub(crate) fn refused(operation: Operation, code: ErrorCode) -> Self {
        Self {
            code: Some(code),
            outcome: code.outcome(),
            retriable: code.is_retriable(),
            ..Self::new(operation, ErrorKind::of(code), code.name())
        }
    }

    /// Turns the error code and message of a response into a result.
    pub(crate) fn check(
        operation: Operation,
        code: i16,
        message: Option<&str>,
    ) -> Result<(), Self> {
        let error = match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => return Ok(()),
            Some(code) => Self::refused(operation, code),
            None => Self::refused(operation, ErrorCode::UnknownServerError)
                .because(format_args!("error code {code}")),
        };
        match message.filter(|message| !message.is_empty()) {
            Some(message) => Err(error.because(message)),
            None => Err(error),
        }
    }

    /// Appends a reason to the message.
    pub(crate) fn because(self, reason: impl fmt::Display) -> Self {
        Self { message: format!("{}: {reason}", self.message).into(), ..self }
    }

    pub(crate) fn at(self, partition: TopicPartition) -> Self {
        Self { partition: Some(partition), ..self }
    }

    pub(crate) fn during(self, operation: Operation) -> Self {
        Self { operation, ..self }
    }

    pub(crate) fn with_outcome(self, outcome: Outcome) -> Self {
        Self { outcome, ..self }
    }

    /// Keeps `cause` as the error's source and appends its text to the message.
    pub(crate) fn caused_by(
        self,
        cause: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        let cause = cause.into();
        let error = match cause.downcast_ref::<Self>() {
            Some(inner) => Self { code: self.code.or(inner.code), ..self }.because(&inner.message),
            None => self.because(&cause),
        };
        Self { cause: Some(cause.into()), ..error }
    }

    /// The description, without the operation, the partition and the outcome.
    pub fn message(&self) -> &str {
        &self.message
    }
}

impl ErrorKind {
    fn of(code: ErrorCode) -> Self {
        use ErrorCode as Code;
        match code {
            Code::UnknownTopicOrPartition | Code::UnknownTopicId => Self::UnknownTopic,
            Code::MessageTooLarge | Code::RecordListTooLarge => Self::TooLarge,
            Code::RequestTimedOut => Self::TimedOut,
            Code::UnsupportedVersion => Self::Unsupported,
            Code::ProducerFenced | Code::FencedInstanceId => Self::Fenced,
            Code::SaslAuthenticationFailed
            | Code::UnsupportedSaslMechanism
            | Code::IllegalSaslState => Self::Authentication,
            Code::TopicAuthorizationFailed
            | Code::GroupAuthorizationFailed
            | Code::ClusterAuthorizationFailed
            | Code::TransactionalIdAuthorizationFailed => Self::Authorization,
            _ => Self::Refused,
        }
    }
}

impl From<InvalidTopicName> for Error {
    fn from(error: InvalidTopicName) -> Self {
        Self::new(Operation::Configure, ErrorKind::InvalidArgument, error.to_string())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} failed", self.operation)?;
        if let Some(partition) = &self.partition {
            write!(f, " for {partition}")?;
        }
        write!(f, ": {}", self.message)?;
        let writes = matches!(
            self.operation,
            Operation::Produce | Operation::Transaction | Operation::Commit | Operation::Admin
        );
        match self.outcome {
            Outcome::NotApplied if writes => f.write_str(" (not applied)"),
            Outcome::Unknown if writes => f.write_str(" (outcome unknown)"),
            _ => Ok(()),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.cause.as_deref().map(|cause| cause as _)
    }
}
