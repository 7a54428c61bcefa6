//! An error as a page shows it: what failed, and what to do about it.

use http::StatusCode;
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Outcome};

/// Shown in place of a page, or of one of its sections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) what: String,
    pub(crate) advice: &'static str,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, what: impl Into<String>, advice: &'static str) -> Self {
        Self { status, what: what.into(), advice }
    }

    /// Something that the user has typed cannot be used.
    pub(crate) fn input(what: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, what, "Correct it and try again.")
    }

    pub(crate) fn not_found(what: impl Into<String>) -> Self {
        let advice = "Check the address, or choose from the lists above.";
        Self::new(StatusCode::NOT_FOUND, what, advice)
    }

    /// Fails if a part of a response has an error.
    pub(crate) fn check(error: Option<ErrorDetail>) -> Result<(), Self> {
        error.map_or(Ok(()), |detail| Err(Error::from_detail(detail).into()))
    }

    /// The first result of a call that named one thing.
    pub(crate) fn first<T>(results: Vec<T>) -> Result<T, Self> {
        let missing = || Error::new(ErrorCode::UnknownServerError, "the response is empty").into();
        results.into_iter().next().ok_or_else(missing)
    }

    /// Fails unless trying again may help.
    pub(crate) fn pass_if_transient(self) -> Result<(), Self> {
        if self.status == StatusCode::SERVICE_UNAVAILABLE { Ok(()) } else { Err(self) }
    }

    /// Like [`Self::check`], for a change.
    pub(crate) fn check_change(error: Option<ErrorDetail>) -> Result<(), Self> {
        error.map_or(Ok(()), |detail| Err(Self::of_change(Error::from_detail(detail))))
    }

    /// For a change that each partition makes by itself.
    pub(crate) fn check_partitions(
        results: impl ExactSizeIterator<Item = (i32, Option<ErrorDetail>)>,
    ) -> Result<(), Self> {
        let count = results.len();
        let mut failed =
            results.filter_map(|(index, error)| Some((index, Self::check_change(error).err()?)));
        let Some((index, first)) = failed.next() else { return Ok(()) };
        let done = count - 1 - failed.count();
        let what =
            format!("done in {done} of {count} partitions; partition {index}: {}", first.what);
        Err(Self { what, ..first })
    }

    /// For a call that changes something: after some failures it may have been applied.
    pub(crate) fn of_change(error: impl Into<Error>) -> Self {
        let error = error.into();
        match error.outcome {
            Outcome::NotApplied => error.into(),
            Outcome::Unknown => Self {
                advice: "The change may have been applied. Check before you repeat it.",
                ..error.into()
            },
        }
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        use ErrorCode as Code;
        let Error { code, retriable, message, .. } = error;
        match code {
            Code::TopicAuthorizationFailed
            | Code::GroupAuthorizationFailed
            | Code::ClusterAuthorizationFailed
            | Code::TransactionalIdAuthorizationFailed
            | Code::SaslAuthenticationFailed => {
                let advice =
                    "Log in as a user who has this permission, or ask an administrator for it.";
                Self::new(StatusCode::FORBIDDEN, message, advice)
            }
            Code::UnknownTopicOrPartition | Code::GroupIdNotFound | Code::ResourceNotFound => {
                Self::not_found(message)
            }
            _ if retriable => {
                let advice = "Try again in a moment. The Cluster page shows which nodes are down.";
                Self::new(StatusCode::SERVICE_UNAVAILABLE, message, advice)
            }
            Code::UnknownServerError => {
                let advice = "The log of this gateway shows the cause.";
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, message, advice)
            }
            _ => Self::input(message),
        }
    }
}

impl From<tonic::Status> for Problem {
    fn from(status: tonic::Status) -> Self {
        Error::from(status).into()
    }
}
